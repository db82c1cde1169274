//! Computes slices and buckets from a snapshot and the log, if others lack them or the own may be damaged (FOLD-D5, D8, H4).
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use dfs_wire::{Code, Refusal, v1};

use crate::buckets::BucketMove;
use crate::fold::{Folder, PartChange};
use crate::machinery::hub::RoleHub;
use crate::machinery::open::view_failed;
use crate::machinery::snapshots::load;
use crate::machinery::{refold, scratch_store};
use crate::slices::{agree, page};
use crate::state::{buckets, row_sum, slices};
use crate::view::{
    ALL_BUCKETS, Keyspace, Part, ROWS_MAX, STAMP_KEY, Share, ViewError, Wanted, all_keys,
};

/// Returns a fold into a separate store, which has this share as it was at the LSN.
pub(super) async fn compute(
    hub: &Arc<RoleHub>,
    share: &Share,
    lsn: u64,
) -> Result<Folder, Refusal> {
    let computing = async {
        let _one = hub.refolds.acquire().await;
        let (view, history) = (scratch_store::open(hub).await, load::history(hub).await?);
        refold::load_into(hub, &view, &history, lsn, share).await?;
        let mut folder = Folder::new(view).map_err(view_failed)?;
        // A snapshot from before a first map has given it all rows. From that map on, it needs no further ones.
        let first_lsn = |map: Option<Arc<v1::SliceMap>>| map.map_or(u64::MAX, |it| it.first_lsn);
        let mut steps = [
            (
                first_lsn(hub.slices.map.load_full()),
                PartChange::GiveUp(share.keys.gaps(&all_keys()).collect()),
            ),
            (
                first_lsn(hub.slices.buckets.map.load_full()),
                PartChange::Buckets(BucketMove::GiveUp(&**ALL_BUCKETS - &share.buckets)),
            ),
            (lsn, PartChange::Renew),
        ];
        steps.sort_by_key(|(at_lsn, _)| *at_lsn);
        for (at_lsn, change) in steps.into_iter().filter(|(at_lsn, _)| *at_lsn <= lsn) {
            folder = refold::fold_frames_to(hub, folder, at_lsn, lsn).await?;
            folder = committed(hub, folder, change).await?;
        }
        Ok(folder)
    };
    computing.await.map_err(put_off)
}

/// Continues such a fold up to a later LSN.
pub(super) async fn continued(
    hub: &Arc<RoleHub>,
    folder: Folder,
    lsn: u64,
) -> Result<Folder, Refusal> {
    let _one = hub.refolds.acquire().await;
    let folded = refold::fold_frames_to(hub, folder, lsn, lsn)
        .await
        .map_err(put_off)?;
    committed(hub, folded, PartChange::Renew)
        .await
        .map_err(put_off)
}

async fn committed(
    hub: &RoleHub,
    mut folder: Folder,
    change: PartChange,
) -> Result<Folder, Refusal> {
    let committed = hub.env.blocking(move || {
        folder.commit()?;
        folder.change_part(change).map(|()| folder)
    });
    committed.await.map_err(view_failed)
}

/// Damage of a snapshot or of the separate store says nothing about the own store.
fn put_off(refusal: Refusal) -> Refusal {
    tracing::warn!(%refusal, "a part of the state cannot be computed from the log now");
    Refusal::new(
        Code::Unavailable,
        "cannot compute a part of the state",
        refusal.to_string(),
    )
}

pub(super) async fn page_of(
    hub: &RoleHub,
    part: &Part,
    wanted: &Wanted,
) -> Result<v1::RowsPage, Refusal> {
    let (part, wanted) = (part.clone(), wanted.clone());
    let read = move || match wanted.space {
        Keyspace::Blocks => crate::buckets::page(&part, &wanted, &part.buckets),
        _ => Ok(page(&part, &wanted.request())?.expect("the store has these keys")),
    };
    hub.on_store(read).await?.map_err(view_failed)
}

/// Compares the own store with the log.
///
/// # Errors
/// CORRUPT if they differ.
pub(super) async fn check(hub: &Arc<RoleHub>) -> Result<(), Refusal> {
    tracing::warn!("a materializer has met a damaged row; comparing the own store with the log");
    let own = hub.published.newest()?.part();
    let lsn = own.rows.stamp.lsn;
    let computed = compute(hub, &own.share(), lsn).await?.part();
    // The snapshot of an older build may have a damaged row of CONTROL, which must not replace all healthy ones.
    let mut spaces = vec![Keyspace::Head, Keyspace::Slots, Keyspace::Blocks];
    if hub
        .slices
        .has_failed_snapshot
        .swap(false, Ordering::Relaxed)
    {
        spaces.push(Keyspace::Control);
    }
    if undivided_sum(hub, &own, &spaces).await? != undivided_sum(hub, &computed, &spaces).await? {
        return Err(view_failed(ViewError::Damaged));
    }
    let entries = own
        .held
        .iter()
        .flat_map(|keys| [Keyspace::Head, Keyspace::History].map(|space| (space, keys.clone())));
    for (space, keys) in Vec::from_iter(entries.chain([(Keyspace::Blocks, buckets::all_rows())])) {
        let mut rest = Wanted {
            space,
            keys,
            lsn,
            rows_max: ROWS_MAX,
        };
        while !rest.keys.is_empty() {
            let stored = page_of(hub, &own, &rest).await?;
            let equal = agree(space, stored, page_of(hub, &computed, &rest).await?);
            rest.keys.start = equal.ok_or_else(|| view_failed(ViewError::Damaged))?.end;
        }
    }
    Ok(())
}

/// Adds up the rows that every store has, as a snapshot does (FOLD-X4c).
async fn undivided_sum(hub: &RoleHub, part: &Part, spaces: &[Keyspace]) -> Result<u64, Refusal> {
    let mut sum = 0u64;
    for &space in spaces {
        let mut next = Some(Bytes::new());
        while let Some(from) = next {
            let state = part.rows.clone();
            let step = move || {
                for (seen, row) in (0..).zip(state.stored().scan(space, &from, STAMP_KEY)) {
                    let (key, row) = row?;
                    if seen == ROWS_MAX {
                        return Ok((sum, Some(key)));
                    }
                    if !slices::is_divided(space, &key, &row)? && !buckets::is_divided(space, &key)
                    {
                        sum = sum.wrapping_add(row_sum::share(space, &key, &row));
                    }
                }
                Ok((sum, None))
            };
            (sum, next) = hub.on_store(step).await?.map_err(view_failed)?;
        }
    }
    Ok(sum)
}
