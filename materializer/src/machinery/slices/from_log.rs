//! Computes slices from a snapshot and the log, if no materializer has them or the own ones may be damaged (FOLD-D5, D8).
use std::sync::Arc;

use bytes::Bytes;
use dfs_wire::{Code, Refusal, v1};

use crate::fold::{Folder, PartChange};
use crate::machinery::hub::RoleHub;
use crate::machinery::open::view_failed;
use crate::machinery::snapshots::load;
use crate::machinery::{refold, scratch_store};
use crate::slices::{ROWS_MAX, agree, page};
use crate::state::{row_sum, slices};
use crate::view::{KeySet, Keyspace, Part, STAMP_KEY, ViewError, Wanted, all_keys};

/// Returns a separate store that has these keys as they were at the LSN.
pub(super) async fn compute(hub: &Arc<RoleHub>, keys: &KeySet, lsn: u64) -> Result<Part, Refusal> {
    let computing = async {
        let _one = hub.refolds.acquire().await;
        let (view, history) = (scratch_store::open(hub).await, load::history(hub).await?);
        refold::load_into(hub, &view, &history, lsn, keys).await?;
        let mut folder = Folder::new(view).map_err(view_failed)?;
        let others: KeySet = keys.gaps(&all_keys()).collect();
        // A snapshot from before the first map has given it all entries. From that map on, it needs no further ones.
        let first_lsn = hub
            .slices
            .map
            .load()
            .as_ref()
            .map_or(lsn, |map| map.first_lsn);
        for until_lsn in [first_lsn.clamp(folder.stamp().lsn, lsn), lsn] {
            folder = refold::fold_frames_to(hub, folder, until_lsn, lsn).await?;
            let others = others.clone();
            let committed = hub.env.blocking(move || {
                folder.commit()?;
                folder
                    .change_part(PartChange::GiveUp(others))
                    .map(|()| folder)
            });
            folder = committed.await.map_err(view_failed)?;
        }
        Ok(folder.part())
    };
    // Damage of a snapshot or of the separate store says nothing about the own store.
    computing.await.map_err(|refusal: Refusal| {
        tracing::warn!(%refusal, "slices cannot be computed from the log now");
        Refusal::new(
            Code::Unavailable,
            "cannot compute slices",
            refusal.to_string(),
        )
    })
}

pub(super) async fn page_of(
    hub: &RoleHub,
    part: &Part,
    wanted: &Wanted,
) -> Result<v1::RowsPage, Refusal> {
    let (part, request) = (part.clone(), wanted.request());
    let page = hub.on_store(move || page(&part, &request)).await?;
    Ok(page
        .map_err(view_failed)?
        .expect("the store has these keys"))
}

/// Compares the own store with the log.
///
/// # Errors
/// CORRUPT if they differ.
pub(super) async fn check(hub: &Arc<RoleHub>) -> Result<(), Refusal> {
    tracing::warn!("a materializer has met a damaged entry; comparing the own slices with the log");
    let own = hub.published.newest()?.part();
    let lsn = own.rows.stamp.lsn;
    let computed = compute(hub, &own.held, lsn).await?;
    if undivided_sum(hub, &own).await? != undivided_sum(hub, &computed).await? {
        return Err(view_failed(ViewError::Damaged));
    }
    for space in [Keyspace::Head, Keyspace::History] {
        for keys in own.held.iter().cloned() {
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
    }
    Ok(())
}

/// Adds up the rows that every store has, as a snapshot does (FOLD-X4c).
async fn undivided_sum(hub: &RoleHub, part: &Part) -> Result<u64, Refusal> {
    let mut sum = 0u64;
    for space in Keyspace::ALL.into_iter().filter(|it| row_sum::covers(*it)) {
        let mut next = Some(Bytes::new());
        while let Some(from) = next {
            let state = part.rows.clone();
            let step = move || {
                for (seen, row) in (0..).zip(state.stored().scan(space, &from, STAMP_KEY)) {
                    let (key, row) = row?;
                    if seen == ROWS_MAX {
                        return Ok((sum, Some(key)));
                    }
                    if !slices::is_divided(space, &key, &row)? {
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
