//! Proves the digest of a past state. The log is folded again into a separate store, from LSN 1, or from a snapshot
//! if the log does not go back so far or cannot be read.
use std::sync::Arc;

use dfs_log::{Batch, Event, Follow, Follower};
use dfs_wire::{Code, Refusal, v1};

use super::config::TURN;
use super::hub::RoleHub;
use super::open::view_failed;
use super::scratch_store;
use super::snapshots::load;
use super::streams::{Body, Reply};
use crate::fold::{Folder, Halt};
use crate::replay::up_to;
use crate::state;
use crate::state::values::AgreedValue;
use crate::view::{Share, View};

pub(crate) async fn answer(hub: Arc<RoleHub>, lsn: u64, reply: Reply) {
    match digest_at(&hub, lsn).await {
        Ok(digest) => {
            let body = v1::DigestAnswer {
                lsn,
                digest: digest.0,
                refolded: true,
            };
            reply.answer(lsn, digest.1, Body::Digest(body));
        }
        Err(refusal) => reply.refuse(refusal),
    }
}

/// Returns (digest, log time) after `lsn`.
async fn digest_at(hub: &Arc<RoleHub>, lsn: u64) -> Result<(u64, u64), Refusal> {
    let Ok(_one) = hub.refolds.try_acquire() else {
        return Err(Refusal::new(Code::Busy, "refold", "another one is running"));
    };
    let end = hub.end().await?;
    if lsn >= end.next_lsn {
        let why = format!(
            "it is in the future: the last record is {}",
            end.next_lsn - 1
        );
        return Err(Refusal::new(Code::Invalid, format!("LSN {lsn}"), why));
    }
    let refolded = refold(hub, lsn, lsn, lsn).await?.0.stamp();
    let live = hub.published.folded(lsn).await?;
    let held = hub.on_store(move || state::digest(&*live, lsn)).await?;
    match held.map_err(view_failed)? {
        Some(held) if held != refolded.digest => {
            let why = format!(
                "its digest is {held:016x}, but folding the log gives {:016x}",
                refolded.digest
            );
            Err(Refusal::new(
                Code::Corrupt,
                format!(
                    "the state of materializer/{} at LSN {lsn}",
                    hub.owner.node_id
                ),
                why,
            ))
        }
        _ => Ok((refolded.digest, refolded.log_time_us)),
    }
}

/// FOLD-X4b: folds the log up to `lsn` beside the store, and returns the digest. Begins from a snapshot that leads to the
/// state that all replicas agreed on.
pub(crate) async fn aside(
    hub: &Arc<RoleHub>,
    lsn: u64,
    agreed: AgreedValue,
) -> Result<u64, Refusal> {
    let Ok(_one) = hub.refolds.try_acquire() else {
        return Err(Refusal::new(Code::Busy, "refold", "another one is running"));
    };
    let mut snapshot_max = agreed.lsn;
    loop {
        // A store keeps only its last digests, so this one is read before the rest is folded.
        let (folder, begun_lsn) = refold(hub, snapshot_max, agreed.lsn.min(lsn), lsn).await?;
        let at_agreed = folder.digest_at(agreed.lsn).map_err(view_failed)?;
        if begun_lsn == 0 || at_agreed == Some(agreed.digest) {
            return Ok(fold_frames_to(hub, folder, lsn, lsn).await?.stamp().digest);
        }
        tracing::warn!(
            begun_lsn,
            "a snapshot does not lead to the state that all replicas agreed on; trying an older one"
        );
        snapshot_max = begun_lsn - 1;
    }
}

/// Folds into a new store, as far as `fold_frames_to` does. Begins from a snapshot at or below `snapshot_max` if the log
/// does not go back to LSN 1, if it was trimmed in the meantime, or if a part of it is lost. Also returns the LSN of that
/// snapshot, or 0.
async fn refold(
    hub: &Arc<RoleHub>,
    snapshot_max: u64,
    least_lsn: u64,
    lsn: u64,
) -> Result<(Folder, u64), Refusal> {
    let (folder, begun_lsn) = begin(hub, snapshot_max).await?;
    let refusal = match fold_frames_to(hub, folder, least_lsn, lsn).await {
        Err(it) if it.code() == Code::Trimmed || begun_lsn == 0 && is_unreadable(&it) => it,
        folded => return Ok((folded?, begun_lsn)),
    };
    let view = scratch_store::open(hub).await;
    let history = load::history(hub).await?;
    let loaded = load_into(hub, &view, &history, snapshot_max, &held(hub)?).await;
    let begun_lsn = loaded.ok().flatten().ok_or(refusal)?;
    let folder = Folder::new(view).map_err(view_failed)?;
    let folder = fold_frames_to(hub, folder, least_lsn, lsn).await?;
    Ok((folder, begun_lsn))
}

/// Returns whether no unit that answers has the records.
fn is_unreadable(refusal: &Refusal) -> bool {
    matches!(refusal.code(), Code::Lost | Code::Unavailable)
}

/// Begins from LSN 1. If the log does not go back so far, begins from a snapshot at or below `snapshot_max`, and
/// returns its LSN.
async fn begin(hub: &Arc<RoleHub>, snapshot_max: u64) -> Result<(Folder, u64), Refusal> {
    let view = scratch_store::open(hub).await;
    let history = load::history(hub).await?;
    let mut begun_lsn = None;
    if history.trim_lsn > 1 {
        begun_lsn = load_into(hub, &view, &history, snapshot_max, &held(hub)?).await?;
    }
    let folder = Folder::new(view).map_err(view_failed)?;
    Ok((folder, begun_lsn.unwrap_or(0)))
}

/// A second fold that begins from a snapshot stores the same slices and buckets as the first.
fn held(hub: &RoleHub) -> Result<Share, Refusal> {
    Ok(hub.published.newest()?.part().share())
}

/// Loads a snapshot. A store that has failed a write refuses to sync, which tells its errors from those of the units.
pub(super) async fn load_into(
    hub: &Arc<RoleHub>,
    view: &Arc<dyn View>,
    history: &v1::HistoryAnswer,
    lsn_max: u64,
    share: &Share,
) -> Result<Option<u64>, Refusal> {
    let share = Some(share);
    let (loaded, view) = (
        load::newest(hub, load::Target { view, share }, history, lsn_max).await,
        view.clone(),
    );
    let has_failed = loaded.is_err() && hub.env.blocking(move || view.persist()).await.is_err();
    scratch_store::check_disk(hub, has_failed)?;
    loaded
}

/// Folds at least up to `least_lsn`, and at most up to `lsn`. It stops within a frame only at the latter.
pub(super) async fn fold_frames_to(
    hub: &Arc<RoleHub>,
    mut folder: Folder,
    least_lsn: u64,
    lsn: u64,
) -> Result<Folder, Refusal> {
    let begun = folder.stamp();
    if begun.lsn >= least_lsn {
        return Ok(folder);
    }
    let mut follower = hub.log.follow(begun.lsn + 1, Follow::default()).await?;
    while folder.stamp().lsn < least_lsn {
        let batch = next_batch(hub, &mut follower).await?;
        let folded = hub
            .env
            .blocking(move || fold_batch(folder, batch, lsn))
            .await;
        scratch_store::check_disk(hub, matches!(&folded, Err(it) if it.code() != Code::State))?;
        folder = folded?;
    }
    Ok(folder)
}

/// Blocks on the disk.
fn fold_batch(mut folder: Folder, batch: Batch, lsn: u64) -> Result<Folder, Refusal> {
    for event in batch.events {
        let Event::Frame(at) = event else { continue };
        folder
            .fold(&up_to(at, lsn)?)
            .map_err(|halt| halted(&halt))?;
        if folder.stamp().lsn >= lsn {
            break;
        }
        if folder.is_full() {
            folder.commit().map_err(view_failed)?;
        }
    }
    Ok(folder)
}

/// Returns the next batch. Does not wait for units that are away, because the client can ask again.
async fn next_batch(hub: &RoleHub, follower: &mut Follower) -> Result<Batch, Refusal> {
    loop {
        match hub.env.timeout(TURN, follower.next()).await {
            Ok(batch) => return batch,
            Err(_) => match follower.waits_for() {
                Some(waits) => return Err(waits),
                None => continue,
            },
        }
    }
}

pub(crate) fn halted(halt: &Halt) -> Refusal {
    if let Halt::View(error) = halt {
        return view_failed(error.clone()); // the store failed, not the log
    }
    Refusal::new(Code::State, "the fold", halt.to_string())
        .advice("Run a build that knows this record; none was skipped")
}
