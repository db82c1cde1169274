//! The primary signs the log: from time to time, before a trim, and on request (FOLD-Z1, FOLD-Z2).
//!
//! It reads the records from the log units again, so the loop that plans and folds does nothing for it. All progress is in
//! CONTROL, so a new primary continues where the last one stopped.
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_log::proof::{Effects, RECORDS_MAX, Records, Statement, Unsigned};
use dfs_wire::format::CHECKPOINTS;
use dfs_wire::{Code, Refusal, settings, v1};
use prost::Message;
use tokio::time::Instant;

use super::checkpoint_key::signer;
use super::file_jobs::{AGAIN, EVERY, look};
use super::gathered::Read;
use super::hub::RoleHub;
use super::inventory::is_control_primary;
use super::own_extents::ask;
use super::reads::records_too_late;
use super::streams::Body;
use crate::control::{Duty, placing};
use crate::fold::kinds::is_control;
use crate::shard::Work;
use crate::view::{Snapshot, ViewError};
use crate::{read, state};

/// A checkpoint is due after this many bytes of the log, long before the next snapshot.
const DUE_BYTES: u64 = 64 << 20;
/// A snapshot waits this long for a checkpoint. It may be needed to free the disks, which matters more.
const BEFORE_TRIM_MAX: Duration = Duration::from_secs(5);

/// The facts of one state that decide about the next checkpoint.
struct Facts {
    format: u32,
    /// Zero: checkpoints are only made on request.
    every: Duration,
    retention: Duration,
    /// The folded records after the newest checkpoint.
    unsigned: Range<u64>,
    unsigned_bytes: u64,
}

impl Facts {
    fn of(folded: &Snapshot) -> Result<Facts, ViewError> {
        let in_force = state::settings(folded)?;
        let signed_lsn = state::checkpoints::newest(folded)?.map_or(0, |it| it.last_lsn);
        let seconds = settings::of(v1::Setting::CheckpointSeconds).get(&in_force);
        Ok(Facts {
            format: state::format(folded)?,
            every: Duration::from_secs(seconds),
            retention: Duration::from_micros(in_force.retention_us),
            unsigned: signed_lsn + 1..folded.stamp.lsn + 1,
            unsigned_bytes: state::log_bytes_since(folded, signed_lsn.max(state::floor(folded)?))?,
        })
    }

    /// Returns true if checkpoints are made without a request.
    fn is_on(&self) -> bool {
        self.format >= CHECKPOINTS && !self.every.is_zero()
    }

    fn is_much(&self) -> bool {
        self.unsigned.end - self.unsigned.start >= RECORDS_MAX || self.unsigned_bytes >= DUE_BYTES
    }

    /// Returns the time between two checkpoints. The state forgets void frames at the end of the retention.
    fn period(&self) -> Duration {
        match self.retention.is_zero() {
            true => self.every,
            false => self.every.min(self.retention / 2),
        }
    }
}

/// The task that makes checkpoints without a request.
struct Schedule {
    hub: Arc<RoleHub>,
    /// The facts, and the LSN for which they were read.
    known: Option<(u64, Facts)>,
    /// When the last period ended; `None` during the first.
    period_ended: Option<Instant>,
    /// The unsigned records below this LSN have no changes of files or by users.
    quiet_until: u64,
}

/// Runs until the role ends.
pub(crate) async fn run(hub: Arc<RoleHub>) {
    let mut schedule = Schedule {
        hub: hub.clone(),
        known: None,
        period_ended: None,
        quiet_until: 0,
    };
    let (mut rest, mut has_warned) = (EVERY, false);
    loop {
        hub.env.sleep(rest).await;
        let begun = hub.env.now();
        rest = match Box::pin(schedule.turn()).await {
            // More may be due. Clients get at least half of the time.
            Ok(true) => {
                has_warned = false;
                hub.env.now().saturating_duration_since(begun)
            }
            Ok(false) => EVERY,
            Err(refusal) => {
                if !has_warned && !refusal.is_retryable() {
                    tracing::warn!(%refusal, "the log cannot be signed now");
                    has_warned = true;
                }
                AGAIN
            }
        };
    }
}

impl Schedule {
    /// Makes a checkpoint if one is due. Returns true if it did.
    async fn turn(&mut self) -> Result<bool, Refusal> {
        let hub = &*self.hub;
        if !is_control_primary(hub) {
            return Ok(false);
        }
        let lsn = hub.published.applied_lsn();
        if self.known.as_ref().is_none_or(|known| known.0 != lsn) {
            self.known = Some((lsn, look(hub, Facts::of).await?));
        }
        let Some((_, facts)) = self.known.as_ref().filter(|known| known.1.is_on()) else {
            return Ok(false);
        };
        let first_lsn = facts.unsigned.start;
        if facts.is_much() {
            return sign_through(hub, first_lsn).await.map(|()| true);
        }
        let now = hub.env.now();
        let ends = match self.period_ended {
            Some(ended) => ended + facts.period(),
            None => hub.time_at(0) + facts.every,
        };
        if now < ends {
            return Ok(false);
        }
        let unseen = first_lsn.max(self.quiet_until)..facts.unsigned.end;
        let is_due = match has_changes(hub, unseen).await {
            Err(refusal) if refusal.code() == Code::Lost => true,
            found => found?,
        };
        match is_due {
            true => sign_through(hub, facts.unsigned.end - 1).await?,
            false => self.quiet_until = facts.unsigned.end,
        }
        self.period_ended = Some(now);
        Ok(is_due)
    }
}

/// Returns true if a user has asked for one of these records, or if one changes files. An idle cluster writes neither.
async fn has_changes(hub: &RoleHub, lsns: Range<u64>) -> Result<bool, Refusal> {
    if lsns.is_empty() {
        return Ok(false);
    }
    let first_lsn = lsns.start.max(hub.log.history().await?.trim_lsn);
    let mut records = Records::open(&*hub.log, first_lsn..lsns.end).await?;
    while let Some(stored) = records.read().await? {
        let record = v1::Record::decode(stored.bytes).unwrap_or_default();
        let mut kinds = record.mutations.iter().filter_map(|it| it.kind.as_ref());
        if record.slot.is_some() || !kinds.all(is_control) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Signs the records that the next snapshot allows to trim. Like the schedule, this waits for the end of the first period.
pub(super) async fn before_trim(hub: &RoleHub) {
    let shard = hub.shard;
    let sign = async {
        let read = move |folded: &Snapshot| -> Result<(Facts, u64), ViewError> {
            let newest = state::snapshots(folded, shard)?.pop();
            Ok((Facts::of(folded)?, newest.map_or(0, |taken| taken.lsn)))
        };
        let (facts, lsn) = look(hub, read).await?;
        match facts.is_on() && hub.env.now() >= hub.time_at(0) + facts.every {
            true => sign_through(hub, lsn).await,
            false => Ok::<(), Refusal>(()),
        }
    };
    let signed = hub.env.timeout(BEFORE_TRIM_MAX, sign).await;
    if let Err(refusal) = signed.unwrap_or_else(|_| Err(records_too_late())) {
        tracing::info!(%refusal, "records may be trimmed before they are signed");
    }
}

/// Answers a request to sign the log through this LSN. The answer has the key of this materializer.
pub(super) async fn answer(hub: Arc<RoleHub>, through_lsn: u64, read: Read) {
    let wait = read.deadline.saturating_duration_since(hub.env.now());
    let signed = Box::pin(on_request(&hub, through_lsn));
    let signed = hub.env.timeout(wait, signed).await;
    let stamp = hub.published.newest().map(|newest| newest.stamp);
    let stamp = stamp.unwrap_or_default();
    match signed.unwrap_or_else(|_| Err(records_too_late())) {
        Ok(key) => {
            let body = Body::Checkpoints(v1::Checkpoints {
                checkpoints: Vec::new(),
                public_keys: vec![key],
            });
            read.reply.answer(stamp.lsn, stamp.log_time_us, body);
        }
        Err(refusal) => read.reply.refuse(refusal.at(stamp.lsn)),
    }
}

async fn on_request(hub: &RoleHub, through_lsn: u64) -> Result<Bytes, Refusal> {
    if !is_control_primary(hub) {
        return Err(not_primary(hub));
    }
    let facts = look(hub, Facts::of).await?;
    placing::require_format("a checkpoint", CHECKPOINTS, facts.format)?;
    if through_lsn >= facts.unsigned.end {
        let why = format!("the last record is {}", facts.unsigned.end - 1);
        let what = format!("there is no record at LSN {through_lsn}");
        return Err(Refusal::new(Code::NotFound, what, why));
    }
    if through_lsn >= facts.unsigned.start {
        sign_through(hub, through_lsn).await?;
    }
    let key = signer(hub).await?.public_key();
    Ok(Bytes::copy_from_slice(key.bytes()))
}

fn not_primary(hub: &RoleHub) -> Refusal {
    let owner = hub.standing.load().term.map(|term| term.owner.node_id);
    let other = owner.filter(|node_id| *node_id != hub.owner.node_id);
    let members = hub.members();
    let primary = members.members.iter().find(|it| Some(it.node_id) == other);
    let what = "a checkpoint";
    match primary {
        Some(primary) => Refusal::new(Code::Moved, what, "only the primary materializer signs")
            .primary(primary.address.clone()),
        None => Refusal::new(Code::Unavailable, what, "there is no primary yet"),
    }
}

/// Makes checkpoints until one ends at this folded LSN or later. Each takes as many records as it can.
async fn sign_through(hub: &RoleHub, lsn: u64) -> Result<(), Refusal> {
    let _alone = hub.signing.lock().await;
    loop {
        let previous = look(hub, |read| state::checkpoints::newest(read)).await?;
        if previous.as_ref().map_or(0, |it| it.last_lsn) >= lsn {
            return Ok(());
        }
        let signed = Box::pin(sign_next(hub, previous)).await?;
        let duty = Duty::RecordCheckpoint(Box::new(signed));
        let recorded = ask(hub, Work::Control(duty)).await?;
        hub.published.at_least(recorded.lsn).await?;
    }
}

async fn sign_next(
    hub: &RoleHub,
    previous: Option<v1::Checkpoint>,
) -> Result<v1::Checkpoint, Refusal> {
    let unusable = |why: &str| Refusal::new(Code::State, "a checkpoint", why);
    let statement = previous.as_ref().and_then(Statement::of);
    if previous.is_some() && statement.is_none() {
        return Err(unusable("the one before it is not valid"));
    }
    let signer = signer(hub).await?;
    let history = hub.log.history().await?;
    let mut first_lsn = history
        .trim_lsn
        .max(previous.map_or(0, |it| it.last_lsn) + 1);
    let (leaves, effects) = loop {
        // A state that may be wrong must not be signed.
        hub.published.at_least(first_lsn).await?;
        let (end_lsn, effects) = look(hub, move |folded| next_range(folded, first_lsn)).await?;
        let records = Records::open(&*hub.log, first_lsn..end_lsn).await?;
        match records.leaves().await {
            Ok(leaves) => break (leaves, effects),
            Err(refusal) => first_lsn = after_loss(&history, first_lsn, &refusal).ok_or(refusal)?,
        }
    };
    let cluster = look(hub, |read| state::cluster(read)).await?;
    let cluster_id = cluster.unwrap_or_default().cluster_id;
    let signed = hub.env.blocking(move || {
        let unsigned = Unsigned {
            cluster_id: &cluster_id,
            previous: statement.as_ref(),
            leaves: &leaves,
            effects,
        };
        unsigned.sign(&signer).map(|signed| signed.to_wire())
    });
    signed.await.ok_or_else(|| unusable("there are no records"))
}

/// Returns the LSN of the first snapshot after lost records. The chain continues there, as it would after the trim.
pub(super) fn after_loss(
    history: &v1::HistoryAnswer,
    first_lsn: u64,
    refusal: &Refusal,
) -> Option<u64> {
    let lost_lsn = first_lsn.max(refusal.get().lsn);
    let saved = history.snapshots.iter().map(|it| it.lsn);
    let next = saved.filter(|lsn| *lsn > lost_lsn).min();
    next.filter(|_| refusal.code() == Code::Lost)
}

/// Returns where the checkpoint that begins at this LSN ends, and the effects of its records. It ends early if there are
/// more void frames than one answer about them holds.
fn next_range(folded: &Snapshot, first_lsn: u64) -> Result<(u64, Effects), ViewError> {
    let until_lsn = (first_lsn + RECORDS_MAX).min(folded.stamp.lsn + 1);
    let request = v1::VoidsRequest {
        from_lsn: first_lsn,
        until_lsn,
    };
    let voids = read::voids(folded, &request)?;
    if voids.known_from_lsn >= voids.known_until_lsn {
        let none_known = Effects {
            known_from_lsn: until_lsn,
            voids: Vec::new(),
        };
        return Ok((until_lsn, none_known));
    }
    let run = |frame: &v1::VoidFrame| v1::VoidRun {
        first_lsn: frame.first_lsn,
        records: frame.records,
    };
    let effects = Effects {
        known_from_lsn: voids.known_from_lsn,
        voids: voids.frames.iter().map(run).collect(),
    };
    Ok((voids.known_until_lsn, effects))
}
