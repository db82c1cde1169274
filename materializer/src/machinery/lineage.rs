//! Begins the log of a restored cluster with `LineageStarted` (FOLD-Y3), and finds the lineage of the log (FOLD-Y5).
use std::sync::Arc;

use dfs_log::{Batch, Draft, Event, Follow};
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

use super::config::TURN;
use super::hub::RoleHub;
use super::open::view_failed;
use super::other_history::foreign_store;
use super::refold::halted;
use super::snapshots::load;
use crate::fold::{FoldFrame, Folder};
use crate::plan::lineage::first_record;
use crate::snapshot::location_of;
use crate::state;
use crate::view::{Snapshot, View};

/// Refuses the store of another cluster. One that has only loaded the restored state is emptied, because the log may
/// no longer continue from there.
pub(super) async fn check_store(
    hub: &RoleHub,
    view: &Arc<dyn View>,
    cluster_id: &[u8],
) -> Result<(), Refusal> {
    let Some(origin) = foreign(hub, view, cluster_id).await? else {
        return Ok(());
    };
    match origin.is_continued_by(&load::history(hub).await?.renewals) {
        true => load::empty(hub, view).await,
        false => Err(of_another_cluster(hub)),
    }
}

/// If the store has the state that this cluster was restored from, folds the first record of this cluster, and writes
/// it first if no other materializer has. So the role never acts on the terms and the groups of the former cluster.
pub(super) async fn start(
    hub: &Arc<RoleHub>,
    view: &Arc<dyn View>,
    cluster_id: &[u8],
) -> Result<(), Refusal> {
    let Some(origin) = foreign(hub, view, cluster_id).await? else {
        return Ok(());
    };
    let history = load::history(hub).await?;
    if !origin.is_continued_by(&history.renewals) {
        return Err(of_another_cluster(hub));
    }
    let row = history.snapshots.iter().find(|row| row.lsn == origin.lsn);
    let Some(row) = row else {
        let why = "newer snapshots have replaced it";
        return Err(Refusal::new(Code::Trimmed, "the restored state", why));
    };
    let store = view.clone();
    let opened = hub.on_store(move || Folder::new(store)).await?;
    let mut folder = opened.map_err(view_failed)?;
    loop {
        let (former, next_lsn) = (folder.snapshot().clone(), folder.stamp().lsn + 1);
        let batch = match next_batch(hub, row, former, next_lsn).await {
            Ok(batch) => batch,
            Err(refusal) if refusal.is_retryable() => {
                hub.env.sleep(TURN).await;
                continue;
            }
            Err(refusal) => return Err(refusal),
        };
        let folded = hub.on_store(move || fold_until_started(folder, batch));
        match folded.await?? {
            Some(unfinished) => folder = unfinished,
            None => return Ok(()),
        }
    }
}

/// Returns the cluster, the LSN and the digest of the state, if it belongs to another cluster than this one.
async fn foreign(
    hub: &RoleHub,
    view: &Arc<dyn View>,
    cluster_id: &[u8],
) -> Result<Option<v1::RestoreOrigin>, Refusal> {
    let view = view.clone();
    let looked = hub.on_store(move || {
        let folded = view.snapshot();
        (folded.stamp, state::cluster(&folded))
    });
    let (stamp, cluster) = looked.await?;
    let cluster = cluster.map_err(view_failed)?;
    let other = cluster.filter(|cluster| cluster.cluster_id[..] != *cluster_id);
    Ok(other.map(|other| v1::RestoreOrigin {
        cluster_id: other.cluster_id,
        lsn: stamp.lsn,
        digest: stamp.digest,
        ..v1::RestoreOrigin::default()
    }))
}

fn of_another_cluster(hub: &RoleHub) -> Refusal {
    foreign_store(hub, "it belongs to another cluster")
}

/// Returns the frames from `next_lsn` on. Appends the first record if there are none.
async fn next_batch(
    hub: &Arc<RoleHub>,
    row: &v1::SnapshotRow,
    former: Snapshot,
    next_lsn: u64,
) -> Result<Batch, Refusal> {
    if hub.log.end(true).await?.next_lsn <= next_lsn {
        let draft = draft(hub, row, former).await?;
        let appender = hub.log.appender(hub.owner).await?;
        appender.append(draft).await?.committed().await?;
    }
    let mut follower = hub.log.follow(next_lsn, Follow::default()).await?;
    follower.next().await
}

async fn draft(
    hub: &Arc<RoleHub>,
    row: &v1::SnapshotRow,
    former: Snapshot,
) -> Result<Draft, Refusal> {
    let (list, location) = (load::list(hub, row).await?, location_of(row)?);
    let shard = hub.shard;
    let term = hub.on_store(move || state::term(&former, shard)).await?;
    let term = term.map_err(view_failed)?.map_or(0, |term| term.lsn);
    let taken = v1::SnapshotTaken {
        shard,
        lsn: row.lsn,
        digest: row.digest,
        extents: [list.extents, location.list.clone()].concat(),
        location: Some(location),
        bytes: list.bytes,
    };
    let planned = first_record(list.first_mutations, term, hub.owner, taken);
    Ok(Draft {
        tags: planned.tags,
        guards: planned.guards_encoded,
        order: None,
        record: planned.encoded,
        privileged: true, // FOLD-T5
        trace: None,
    })
}

/// Commits only together with `LineageStarted`, and then returns `None`. Frames before it are void.
fn fold_until_started(mut folder: Folder, batch: Batch) -> Result<Option<Folder>, Refusal> {
    for event in batch.events {
        let Event::Frame(at) = event else { continue };
        let folded = folder.fold(&FoldFrame {
            first_lsn: at.first_lsn,
            log_time_us: at.log_time_us,
            cut_seq: at.cut_seq,
            frame: at.frame,
        });
        let folded = folded.map_err(|halt| halted(&halt))?;
        let mut kinds = folded.control.iter().map(|(_, mutation)| &mutation.kind);
        if kinds.any(|kind| matches!(kind, Some(Kind::LineageStarted(_)))) {
            folder.commit().map_err(view_failed)?;
            return Ok(None);
        }
    }
    Ok(Some(folder))
}

/// Returns the lineage of the log. Only the first call asks the sequencer.
pub(super) async fn of(
    hub: &RoleHub,
    folded: &Arc<Snapshot>,
) -> Result<Arc<v1::LogLineage>, Refusal> {
    let known = hub.lineage.lock().clone();
    if let Some(known) = known {
        return Ok(known);
    }
    let folded = folded.clone();
    let cluster = hub.on_store(move || state::cluster(&*folded)).await?;
    let Some(cluster) = cluster.map_err(view_failed)? else {
        return Ok(Arc::default()); // the log has no record yet
    };
    let renewals = hub.log.history().await?.renewals;
    let lineage = Arc::new(v1::LogLineage::of(&cluster.cluster_id, &renewals));
    *hub.lineage.lock() = Some(lineage.clone());
    Ok(lineage)
}
