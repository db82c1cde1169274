//! Computes slices from a snapshot and the log, if no materializer has them or the own ones may be damaged (FOLD-D5, D8).
use std::sync::Arc;

use dfs_wire::{Code, Refusal, v1};

use crate::fold::Folder;
use crate::machinery::hub::RoleHub;
use crate::machinery::open::view_failed;
use crate::machinery::snapshots::load;
use crate::machinery::{refold, scratch_store};
use crate::slices::{ROWS_MAX, Wanted, agree, page};
use crate::view::{KeySet, Keyspace, Part, ViewError};

/// Returns a separate store that has these keys as they were at the LSN.
pub(super) async fn compute(hub: &Arc<RoleHub>, keys: &KeySet, lsn: u64) -> Result<Part, Refusal> {
    let computing = async {
        let _one = hub.refolds.acquire().await;
        let (view, history) = (scratch_store::open(hub).await, load::history(hub).await?);
        refold::load_into(hub, &view, &history, lsn, keys).await?;
        let folder = Folder::new(view).map_err(view_failed)?;
        let mut folder = refold::fold_to(hub, folder, lsn).await?;
        let committed = hub
            .env
            .blocking(move || folder.commit().map(|_| folder.part()));
        committed.await.map_err(view_failed)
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

/// Compares the entries of the own store with the log.
///
/// # Errors
/// CORRUPT if they differ.
pub(super) async fn check(hub: &Arc<RoleHub>) -> Result<(), Refusal> {
    tracing::warn!("a materializer has met a damaged entry; comparing the own slices with the log");
    let own = hub.published.newest()?.part();
    let lsn = own.rows.stamp.lsn;
    let computed = compute(hub, &own.held, lsn).await?;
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
