//! Fills an empty store from the newest complete snapshot. If there is none, the log is folded from LSN 1.
use std::sync::Arc;
use std::sync::atomic::Ordering;

use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;

use super::own_rows::OwnRows;
use crate::machinery::config::TURN;
use crate::machinery::hub::RoleHub;
use crate::machinery::open::view_failed;
use crate::machinery::own_extents::{self, Listed};
use crate::snapshot::{Decoder, Piece, damaged, list_of, location_of};
use crate::view::{Share, Stamp, View, ViewError};

/// Work that blocks on the disk.
type OnView = Box<dyn FnOnce(&dyn View) -> Result<(), ViewError> + Send>;

/// The store that a snapshot is loaded into.
#[derive(Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) view: &'a Arc<dyn View>,
    /// The slices and buckets that it needs. `None`: the other materializers are asked (FOLD-D5).
    pub(crate) share: Option<&'a Share>,
}

const UNREADABLE: &str = "If a primary runs, take a new snapshot: dfsctl log snapshot --keep-log. Otherwise start a \
    materializer that has its directory, or restore the units that had the snapshot. As a last resort, restore a backup \
    or see dfsctl offline log salvage --help";

/// Fills `view` if it is empty.
///
/// # Errors
/// The log begins after LSN 1, and no snapshot can be loaded now.
pub(crate) async fn bootstrap(hub: &Arc<RoleHub>, view: &Arc<dyn View>) -> Result<(), Refusal> {
    let stands = view.clone();
    let stamp = hub.on_store(move || stands.snapshot().stamp).await?;
    if stamp.lsn > 0 || hub.units.is_none() {
        return Ok(());
    }
    let history = loop {
        match history(hub).await? {
            restoring if restoring.restoring.is_some() => hub.env.sleep(TURN).await, // LOG-Y1
            history => break history,
        }
    };
    if !history.snapshots.is_empty() {
        hub.begin_from(u64::MAX).await?; // if the role ends now, this is not its own state
    }
    if hub
        .suspect()
        .is_some_and(|it| it.predates(&history.renewals))
    {
        hub.end_suspicion();
        hub.stepped_down.store(false, Ordering::Relaxed);
    }
    let suspect = hub.suspect();
    let lsn_max = suspect.map_or(u64::MAX, |suspect| suspect.snapshot_max());
    let target = Target { view, share: None };
    let loaded = match newest(hub, target, &history, lsn_max).await {
        // FOLD-X4b: if this snapshot contains the same mistake, the majority of the replicas decides.
        Err(_) if suspect.is_some_and(|suspect| suspect.by_majority) => {
            let lsns = history.snapshots.iter().map(|row| row.lsn);
            newest(hub, target, &history, lsns.min().unwrap_or(0)).await
        }
        loaded => loaded,
    };
    let loaded = loaded?;
    hub.begin_from(loaded.unwrap_or(0)).await?;
    match loaded {
        Some(lsn) => hub.durable_lsn.fetch_max(lsn, Ordering::Relaxed),
        None => 0,
    };
    Ok(())
}

/// Fills a store from the newest complete snapshot at or below `lsn_max`, and returns its LSN. Returns `None` if there
/// is no snapshot and the log goes back to LSN 1.
pub(crate) async fn newest(
    hub: &Arc<RoleHub>,
    target: Target<'_>,
    history: &v1::HistoryAnswer,
    lsn_max: u64,
) -> Result<Option<u64>, Refusal> {
    let mut failed = None;
    let usable = |row: &&v1::SnapshotRow| row.shard == hub.shard && row.lsn <= lsn_max;
    for row in history.snapshots.iter().rev().filter(usable) {
        match read(hub, Some(target), row).await {
            Ok(()) => {
                tracing::info!(lsn = row.lsn, "loaded a snapshot");
                return Ok(Some(row.lsn));
            }
            Err(refusal) => {
                tracing::warn!(%refusal, "cannot load a snapshot; try an older one, or the log");
                failed = Some(refusal);
            }
        }
    }
    if history.trim_lsn > 1 {
        let failed = failed.map(|it| match it.is_data_loss() {
            true => it.advice(UNREADABLE),
            false => it,
        });
        return Err(failed.unwrap_or_else(|| {
            let why = format!("the log begins at LSN {}", history.trim_lsn);
            Refusal::new(Code::Trimmed, "the state at that time", why).at(history.trim_lsn)
        }));
    }
    if failed.is_some() {
        empty(hub, target.view).await?;
    }
    Ok(None)
}

/// Removes everything from a store.
pub(crate) async fn empty(hub: &RoleHub, view: &Arc<dyn View>) -> Result<(), Refusal> {
    let view = view.clone();
    let emptied = move || {
        view.begin_load()?;
        view.end_load(Stamp::default())
    };
    hub.on_store(emptied).await?.map_err(view_failed)
}

/// Waits until the sequencer answers. Without it, nothing is folded either.
pub(crate) async fn history(hub: &RoleHub) -> Result<v1::HistoryAnswer, Refusal> {
    loop {
        match hub.log.history().await {
            Err(refusal) if refusal.is_retryable() => hub.env.sleep(TURN).await,
            answered => return answered,
        }
    }
}

/// Reads a complete snapshot without storing it, to find out whether a state may be given up for it.
pub(super) async fn check(hub: &Arc<RoleHub>, row: &v1::SnapshotRow) -> Result<(), Refusal> {
    read(hub, None, row).await
}

/// Reads a snapshot into a store, if there is one.
async fn read(
    hub: &Arc<RoleHub>,
    target: Option<Target<'_>>,
    row: &v1::SnapshotRow,
) -> Result<(), Refusal> {
    let list = list(hub, row).await?;
    let view = target.map(|it| it.view);
    let mut own = OwnRows::new(target.and_then(|it| it.share.cloned()), list.has_slices);
    let placer = Listed {
        hub: hub.clone(),
        groups: list.groups,
    };
    let extents = own_extents::extents(hub, Arc::new(placer), false)?;
    let mut stream = extents.read(&list.extents, 0..list.bytes);
    let on_view = |work: OnView| {
        let done = view.cloned().map(|view| hub.on_store(move || work(&*view)));
        async {
            match done {
                Some(done) => done.await?.map_err(view_failed),
                None => Ok(()),
            }
        }
    };
    on_view(Box::new(|view| view.begin_load())).await?;
    let (mut decoder, mut stamp) = (Decoder::default(), Stamp::default());
    while let Some(bytes) = stream.next().await {
        decoder.push(&bytes?);
        while let Some(piece) = decoder.next().map_err(|e| damaged(row, e.to_string()))? {
            match piece {
                Piece::Head(head) => {
                    stamp = head.stamp;
                    let registered = (row.shard, row.lsn, row.digest);
                    if (head.shard, stamp.lsn, stamp.digest) != registered {
                        return Err(damaged(row, "its state is not the one that was registered"));
                    }
                }
                Piece::Rows(_) if view.is_none() => {}
                Piece::Rows(rows) => {
                    let rows = own.of(hub, rows).await.map_err(view_failed)?;
                    on_view(Box::new(|view| view.load(rows))).await?;
                }
                Piece::End => {}
            }
        }
    }
    decoder.finish().map_err(|e| damaged(row, e.to_string()))?;
    on_view(Box::new(move |view| view.load(own.notes()))).await?;
    on_view(Box::new(move |view| view.end_load(stamp))).await
}

pub(crate) async fn list(
    hub: &Arc<RoleHub>,
    row: &v1::SnapshotRow,
) -> Result<v1::SnapshotList, Refusal> {
    let location = location_of(row)?;
    let placer = Listed {
        hub: hub.clone(),
        groups: location.groups,
    };
    let extents = own_extents::extents(hub, Arc::new(placer), false)?;
    let mut bytes = Vec::with_capacity(location.list_bytes as usize);
    let mut stream = extents.read(&location.list, 0..location.list_bytes);
    while let Some(part) = stream.next().await {
        bytes.extend_from_slice(&part?);
    }
    list_of(row, &bytes)
}
