//! Follows the source while this materializer is the copier: stores the extents of new frames, and then writes the frames
//! into the journal (MIRROR-M1). Between batches it writes bases, deletes garbage, completes units, and moves the pin.
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_env::{Backoff, Env, Tasks};
use dfs_fs::Digest;
use dfs_log::{Event, Follow, Follower, FrameAt};
use dfs_materializer::replay::Replay;
use dfs_wire::{Code, Refusal, v1};
use futures::future::try_join;
use tokio::time::Instant;

use crate::base::{self, NextBase, Seed};
use crate::batch::{Draft, FRAME_BYTES_MAX};
use crate::completion::Completion;
use crate::hub::{Hub, Job, LOOK_EVERY, Mirrored, RETRY_EVERY, changed};
use crate::journal::{Batch, Entry, Facts, SourceFrame};
use crate::placement::usable;
use crate::purge::Purge;
use crate::rounds::Rounds;
use crate::seed;
use crate::source::{Source, diverged};
use crate::units::{self, Lacking, Missing, Storer};
use crate::unrepaired::Damage;

/// The pause after the end of the source is reached. It makes batches larger, so the source answers fewer questions.
const BATCH_EVERY: Duration = Duration::from_millis(50);
/// After this time without a frame that must exist, the log units of the source count as away.
const READ_WITHIN: Duration = Duration::from_secs(15);
/// The extents of a batch have at most this many bytes, or those of a second at the limit. A failure repeats no more.
const EXTENT_BYTES_MAX: u64 = 256 << 20;
/// On a narrow link that would take minutes. So the bound begins here, and doubles while batches take less than this time.
const EXTENT_BYTES_FIRST: u64 = 8 << 20;
const BATCH_WITHIN: Duration = Duration::from_secs(5);
/// The pin moves after this many records or this time. Each move is a record, so it must not follow every other one.
const PIN_RECORDS: u64 = 4096;
const PIN_EVERY: Duration = Duration::from_secs(60);
/// The pauses between passes through the units: if there is garbage, and if there may only be damage.
const PURGE_EVERY: Duration = Duration::from_secs(30);
const CHECK_EVERY: Duration = Duration::from_secs(3600);
/// The pause after a refusal that only a person can end.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);
/// The pauses after failed seeds, each of which costs the source a snapshot.
const AFTER_SEED: Backoff = Backoff {
    first: Duration::from_secs(1),
    longest: Duration::from_secs(300),
};

/// Runs until the role ends.
pub(crate) async fn run(hub: Arc<Hub>) {
    let (mut failed_seeds, mut next_base) = (0, NextBase::default());
    loop {
        let mirror = hub.mirror();
        if !is_wanted(&hub, &mirror) {
            next_base.give_up();
            hub.note(Job::Copier, None);
            hub.env.sleep(LOOK_EVERY).await;
            continue;
        }
        let tasks = Tasks::new(&hub.env, "copier");
        let outcome = tokio::select! {
            biased;
            () = unwanted(&hub, &mirror) => Ok(()),
            outcome = Box::pin(copy(&hub, tasks.env().clone(), mirror.clone(), &mut failed_seeds, &mut next_base)) => outcome,
        };
        drop(tasks);
        // The store of a failed or interrupted seed may fill the disk, and this process may never seed again.
        Replay::fresh_dir(&hub.env, hub.dir.join("seed")).await;
        let Err(refusal) = outcome else { continue };
        // The state from which the base is written may have caused the failure.
        if !refusal.is_retryable() {
            next_base.give_up();
        }
        if refusal.code() != Code::Conflict {
            hub.note(Job::Copier, Some(&refusal));
        }
        let pause = match refusal.code() {
            // Each attempt fetches its extents again.
            Code::NoSpace => REFUSED_PAUSE,
            code if code == Code::Conflict || refusal.is_retryable() => RETRY_EVERY,
            _ => REFUSED_PAUSE,
        };
        let _ = hub.env.timeout(pause, unwanted(&hub, &mirror)).await;
    }
}

/// Returns whether this materializer is to copy with these settings. No former primary may still delete extents.
fn is_wanted(hub: &Hub, mirror: &v1::Mirror) -> bool {
    let (now, members) = (hub.mirror(), hub.members());
    let folds_own_log = |it: &v1::Member| !it.gone && !it.replica_of.is_empty();
    let is_same = (&now.name, &now.source) == (&mirror.name, &mirror.source);
    // Extents that wait for the former limit would hold up all others.
    let is_same = is_same && now.bytes_per_s == mirror.bytes_per_s;
    now.version != 0
        && is_same
        && !now.is_closed
        && hub.is_copier()
        && !members.members.iter().any(folds_own_log)
}

async fn unwanted(hub: &Hub, mirror: &v1::Mirror) {
    while is_wanted(hub, mirror) {
        hub.env.sleep(LOOK_EVERY).await;
    }
}

/// Follows the source until a new epoch is needed, and begins that.
async fn copy(
    hub: &Arc<Hub>,
    env: Env,
    mirror: v1::Mirror,
    failed_seeds: &mut u32,
    next_base: &mut NextBase,
) -> Result<(), Refusal> {
    let source = Box::pin(Source::open(hub.clone(), env, mirror.clone())).await?;
    source.check_security().await?;
    let Some(base) = mirror.base else {
        return reseed(hub, &source, None, failed_seeds).await;
    };
    if Seed::of(base).is_some() {
        Box::pin(purge_before_claim(hub, base.epoch)).await?;
    }
    // After this entry, nothing of an earlier attempt is on its way.
    let claim_lsn = hub.journal.append(Entry::claim(base.epoch)).await?;
    let mut damage = Damage::new();
    if let Some(mirrored) = loaded(hub, base.epoch, claim_lsn).await? {
        match Box::pin(follow(hub, &source, mirrored, claim_lsn, next_base)).await {
            Err(refusal) if matches!(refusal.code(), Code::Trimmed | Code::Lost) => {
                tracing::warn!(%refusal, "the mirror catches up from a snapshot of the source");
            }
            outcome => damage = outcome?,
        }
    }
    next_base.give_up();
    let former = base::of_epoch(&hub.mirror(), base.epoch)?;
    reseed(hub, &source, Some(former), failed_seeds).await?;
    hub.unrepaired.lock().note_seed(damage, hub.env.now());
    Ok(())
}

/// MIRROR-M9: the claim follows this pass, so the next copier repeats a pass that was interrupted.
async fn purge_before_claim(hub: &Hub, epoch: u64) -> Result<(), Refusal> {
    let is_claimed = |it: Mirrored| it.epoch == epoch && it.unclaimed.is_none();
    if hub.mirrored().is_some_and(is_claimed) {
        return Ok(());
    }
    let lsn = hub.journal.append(Entry::filler()).await?;
    let folded = loaded(hub, epoch, lsn).await?;
    match folded.filter(|it| it.unclaimed.is_some()) {
        Some(mirrored) => Purge::after_seed(hub, &mirrored, lsn).await,
        None => Ok(()),
    }
}

async fn reseed(
    hub: &Arc<Hub>,
    source: &Arc<Source>,
    former: Option<v1::MirrorBase>,
    failed_seeds: &mut u32,
) -> Result<(), Refusal> {
    let refusal = match Box::pin(seed::run(hub, source, former)).await {
        Ok(()) => {
            *failed_seeds = 0;
            return Ok(());
        }
        Err(refusal) => refusal,
    };
    hub.note(Job::Copier, Some(&refusal));
    hub.env.sleep(AFTER_SEED.pause(*failed_seeds)).await;
    *failed_seeds = failed_seeds.saturating_add(1);
    hub.step_down(&refusal); // after the pause, because the next copier begins at once
    Err(refusal)
}

/// Waits until the journal is folded up to an LSN. Returns `None` if that has failed, and a person has asked for a repair.
async fn loaded(hub: &Hub, epoch: u64, journal_lsn: u64) -> Result<Option<Mirrored>, Refusal> {
    loop {
        match hub.env.timeout(LOOK_EVERY, hub.folded(journal_lsn)).await {
            Ok(mirrored) if mirrored.epoch == epoch => return Ok(Some(mirrored)),
            // The replica is about to load the new base.
            Ok(_) => hub.env.sleep(BATCH_EVERY).await,
            Err(_) if hub.fails(Job::Replica) && hub.mirror().wants_repair => return Ok(None),
            Err(_) => {}
        }
        base::of_epoch(&hub.mirror(), epoch)?;
    }
}

/// Returns without a refusal if the units need a repair, and with their damage if that is the reason.
async fn follow(
    hub: &Arc<Hub>,
    source: &Arc<Source>,
    mirrored: Mirrored,
    claim_lsn: u64,
    next_base: &mut NextBase,
) -> Result<Damage, Refusal> {
    let end = source.end_after(&mirrored).await?;
    let pin = source.pin_at(mirrored.lsn()).await?;
    // MIRROR-M5: from now on the units refuse what an earlier copier has judged.
    for unit in usable(&hub.members()) {
        if unit.live {
            units::list(hub, &unit, None, claim_lsn).await?;
        }
    }
    let following = source.log.follow(mirrored.lsn() + 1, Follow::default());
    let follower = hub.env.timeout(READ_WITHIN, following).await;
    let mut copier = Box::new(Copier {
        hub: hub.clone(),
        source: source.clone(),
        follower: follower.map_err(|_| unread())??,
        frames: VecDeque::new(),
        extent_bytes: EXTENT_BYTES_FIRST,
        lineage: end.lineage,
        pinned: (pin.lsn.max(pin.version), hub.env.now()),
        claim_lsn,
        next_base,
        purge: Some(Purge::new(hub, claim_lsn)),
        purged: hub.env.now(),
        has_garbage: false,
        completion: None,
        complete_at: hub.env.now(),
        rounds: Rounds::new(hub.env.now(), hub.compared_unit.load(Ordering::Relaxed)),
        judged_units: 0,
        mirrored,
    });
    loop {
        if Box::pin(copier.judge_units()).await? || hub.mirror().wants_repair {
            return Ok(Damage::new());
        }
        let is_behind = Box::pin(copier.copy_batch()).await?;
        hub.note(Job::Copier, None);
        Box::pin(copier.move_pin()).await?;
        Box::pin(copier.next_base.advance(hub, &copier.mirrored)).await?;
        #[cfg(feature = "testing")]
        if hub.hooks.fails_after_batches.load(Ordering::Relaxed) {
            return Err(unread());
        }
        if let Some(damage) = Box::pin(copier.purge()).await? {
            tracing::warn!("a unit has a damaged copy, which is fetched from the source again");
            return Ok(damage);
        }
        Box::pin(copier.complete()).await;
        if !is_behind && !copier.next_base.is_begun() && copier.completion.is_none() {
            hub.env.sleep(BATCH_EVERY).await;
        }
    }
}

fn unread() -> Refusal {
    let (what, why) = ("cannot read the log of the source", "no log unit answers");
    let advice = "Check that the mirror reaches all log units of the source";
    Refusal::new(Code::Unavailable, what, why).advice(advice)
}

struct Copier<'a> {
    hub: Arc<Hub>,
    source: Arc<Source>,
    follower: Follower,
    /// The frames that were read and are not in the journal yet.
    frames: VecDeque<FrameAt>,
    /// The bound for the extents of the next batch.
    extent_bytes: u64,
    /// The lineage of the log that `follower` reads.
    lineage: v1::LogLineage,
    mirrored: Mirrored,
    /// The record that has last moved the pin, and when.
    pinned: (u64, Instant),
    claim_lsn: u64,
    next_base: &'a mut NextBase,
    purge: Option<Purge>,
    purged: Instant,
    has_garbage: bool,
    completion: Option<Box<Completion>>,
    /// No completion begins before this time.
    complete_at: Instant,
    rounds: Rounds,
    /// The number of units with which no group could have a safer redundancy.
    judged_units: usize,
}

impl Copier<'_> {
    /// Returns true if the groups need other units. Otherwise lets the sequencer remove those that leave (LOG-M4).
    async fn judge_units(&mut self) -> Result<bool, Refusal> {
        let members = self.hub.members();
        let units = usable(&members);
        if self.mirrored.placement.is_outdated(&units) {
            return Ok(true);
        }
        let count = units.len();
        if std::mem::replace(&mut self.judged_units, count) < count {
            let Mirrored {
                placement, state, ..
            } = self.mirrored.clone();
            let judging = move || placement.could_be_safer(count, |id| state.group(id));
            if self.hub.env.blocking(judging).await? {
                return Ok(true);
            }
        }
        let is_complete =
            |it: &v1::UnitRef| it.live && !self.hub.incomplete.lock().contains(&it.unit_id);
        let is_compared = self.hub.env.now() < self.rounds.next_at && self.completion.is_none();
        if is_compared && units.iter().filter(|it| it.live).all(is_complete) {
            self.hub.fills_new_units.store(false, Ordering::Relaxed);
        }
        if is_compared && units.iter().all(is_complete) && self.mirrored.lost_extents == 0 {
            self.hub
                .judged_index
                .store(members.raft_index, Ordering::Relaxed);
        }
        Ok(false)
    }

    /// Returns true if the source has more.
    async fn copy_batch(&mut self) -> Result<bool, Refusal> {
        let (hub, source) = (self.hub.clone(), self.source.clone());
        let lsn = self.mirrored.lsn();
        let until = source.fs.digest(None).await?;
        let Some(goal) = self.goal(&until).await? else {
            return Ok(false);
        };
        let mirrored = self.mirrored.clone();
        // The frames of another log may never come, or may seem to continue the state.
        let reading = try_join(source.check_last_record(&mirrored), self.read_until(goal));
        Box::pin(reading).await?;
        let draft = Box::pin(self.draft(goal)).await?;
        if draft.changes_access {
            source.check_security().await?;
        }
        let last_lsn = draft.frames.last().map_or(lsn, FrameAt::last_lsn);
        let missing = Box::pin(self.copy_extents(&draft, last_lsn)).await?;
        if missing.lost > 0 {
            if draft
                .lacking
                .iter()
                .any(|it| matches!(it, Lacking::Moved { .. }))
            {
                // The source has just read it, so a seed can fetch it.
                let why = "the mirror has no intact copy";
                return Err(Refusal::new(Code::Lost, "an extent that has moved", why));
            }
            tracing::warn!(
                extents = missing.lost,
                "extents are lost, and mirroring continues"
            );
        }
        if missing.deleted > 0 {
            source.pin_at(lsn).await?; // then only a void frame has named these extents
        }
        // The first check has protected the extents. The source may have been set back since, even during the read.
        let (end, ()) =
            Box::pin(try_join(source.end(), source.check_last_record(&mirrored))).await?;
        if end.lineage != self.lineage {
            return Err(changed("the log of the source was promoted"));
        }
        let digest = |at: &FrameAt| (at.last_lsn() == until.lsn).then_some(until.digest);
        let frames = draft
            .frames
            .iter()
            .map(|at| SourceFrame::of(at, digest(at)));
        let frames: Vec<SourceFrame> = frames.collect();
        let batch = Some(Batch {
            epoch: self.mirrored.epoch,
            frames,
            facts: Some(Facts {
                lineage: Some(self.lineage.clone()),
                groups: draft.placed.clone(),
                lost_extents: missing.lost,
                proven_lsn: 0,
            }),
        });
        let journal_lsn = hub.journal.append(Entry { batch, part: None }).await?;
        let folded = loaded(&hub, self.mirrored.epoch, journal_lsn).await?;
        let folded = folded.filter(|it| it.lsn() == last_lsn);
        self.mirrored = folded.ok_or_else(|| changed("the last batch was not folded"))?;
        self.next_base.frame_bytes += draft.frame_bytes as u64;
        self.has_garbage |= draft.leaves_garbage;
        Ok(last_lsn < goal)
    }

    /// Returns the LSN that the source has reached, or `None` if it has no new records. `answer` is its newest digest.
    async fn goal(&mut self, answer: &Digest) -> Result<Option<u64>, Refusal> {
        let own = self.mirrored.state.stamp();
        if answer.lsn > own.lsn {
            return Ok(Some(answer.lsn));
        }
        if answer.lsn == own.lsn && answer.digest != own.digest {
            self.source.check_last_record(&self.mirrored).await?;
        }
        // The replica that has answered may be behind. The batch then has no digest.
        let heard_lsn = self.hub.lag.lock().source_lsn();
        Ok((heard_lsn > own.lsn).then_some(heard_lsn))
    }

    /// Also fits the bound for the next batch to the time that this one takes.
    async fn copy_extents(&mut self, draft: &Draft, last_lsn: u64) -> Result<Missing, Refusal> {
        let due = self.hub.env.now() + BATCH_WITHIN;
        let storer = Storer::new(&self.hub, &self.source, draft.placement.clone());
        let missing = Box::pin(storer.copy(draft.lacking.clone(), last_lsn)).await?;
        if self.hub.env.now() > due {
            self.extent_bytes = EXTENT_BYTES_FIRST.max(self.extent_bytes / 2);
        } else if draft.lacking_bytes >= self.extent_bytes {
            self.extent_bytes = EXTENT_BYTES_MAX.min(self.extent_bytes * 2);
        }
        Ok(missing)
    }

    /// Reads frames up to an LSN that the source has, or enough for a batch.
    async fn read_until(&mut self, lsn: u64) -> Result<(), Refusal> {
        loop {
            let bytes: usize = self.frames.iter().map(|at| at.frame.bytes().len()).sum();
            let has_all = self.frames.back().is_some_and(|at| at.last_lsn() >= lsn);
            if has_all || bytes >= FRAME_BYTES_MAX {
                return Ok(());
            }
            let Ok(batch) = self
                .hub
                .env
                .timeout(READ_WITHIN, self.follower.next())
                .await
            else {
                return Err(self.follower.waits_for().unwrap_or_else(unread));
            };
            let mut bytes = 0;
            for event in batch?.events {
                if let Event::Frame(at) = event {
                    bytes += at.frame.bytes().len() as u64;
                    self.frames.push_back(at);
                }
            }
            self.source.count_fetched(bytes);
            self.source.pay(bytes).await;
        }
    }

    /// Takes the frames of the next batch. It ends at `lsn` if it can, because the digest there is known.
    async fn draft(&mut self, lsn: u64) -> Result<Box<Draft>, Refusal> {
        let first_lsn = self.frames.front().map(|at| at.first_lsn);
        if first_lsn != Some(self.mirrored.lsn() + 1) {
            let why = format!(
                "no frame of its log begins after LSN {}",
                self.mirrored.lsn()
            );
            return Err(diverged(why));
        }
        let count = self.frames.partition_point(|at| at.first_lsn <= lsn);
        let mut frames: VecDeque<FrameAt> = self.frames.drain(..count.max(1)).collect();
        let (mirrored, units) = (self.mirrored.clone(), usable(&self.hub.members()));
        let bytes_max = match self.hub.mirror().bytes_per_s {
            0 => self.extent_bytes,
            limit => limit.min(self.extent_bytes),
        };
        let format = self.hub.members().format;
        let drafting = move || {
            (
                Draft::of(mirrored, units, format, &mut frames, bytes_max),
                frames,
            )
        };
        let (draft, mut rest) = self.hub.env.blocking(drafting).await;
        rest.append(&mut self.frames);
        self.frames = rest;
        draft
    }

    /// Lets the source give up what the journal has (MIRROR-M4).
    async fn move_pin(&mut self) -> Result<(), Refusal> {
        let (lsn, now) = (self.mirrored.lsn(), self.hub.env.now());
        let (moved_lsn, moved) = self.pinned;
        if lsn <= moved_lsn || lsn < moved_lsn + PIN_RECORDS && now < moved + PIN_EVERY {
            return Ok(());
        }
        let source = self.source.clone();
        let version = source.pin_at(lsn).await?.version;
        let to = v1::MovePin {
            lsn,
            position: bytes::Bytes::new(),
        };
        let advancing = Box::pin(source.fs.advance_pin(&source.pin, version, to));
        self.pinned = (advancing.await?.lsn, now);
        Ok(())
    }

    /// Continues to give units the copies that they have missed. A failure does not keep the mirror from following.
    async fn complete(&mut self) {
        let (hub, now) = (self.hub.clone(), self.hub.env.now());
        let units = usable(&hub.members());
        if self.completion.is_none() && now >= self.complete_at {
            let unit = self.rounds.next(now, &units, &mut hub.incomplete.lock());
            self.completion = unit.map(|unit| Completion::new(unit, self.claim_lsn));
        }
        let Some(mut completion) = self.completion.take() else {
            return;
        };
        hub.compared_unit
            .store(completion.unit.unit_id, Ordering::Relaxed);
        match Box::pin(completion.step(&hub, &self.source, self.mirrored.clone())).await {
            Ok(true) => {}
            Ok(false) => self.completion = Some(completion),
            Err(refusal) => {
                let unit = completion.unit.unit_id;
                tracing::warn!(unit, %refusal, "a unit may still lack copies; trying again later");
                hub.incomplete.lock().insert(unit);
                self.complete_at = hub.env.now() + PURGE_EVERY;
            }
        }
    }

    /// Continues the pass through the units. At its end, returns the damage if a seed may repair it.
    async fn purge(&mut self) -> Result<Option<Damage>, Refusal> {
        let (hub, now) = (self.hub.clone(), self.hub.env.now());
        let pause = if self.has_garbage {
            PURGE_EVERY
        } else {
            CHECK_EVERY
        };
        if self.purge.is_none() && now >= self.purged + pause {
            (self.purge, self.has_garbage) = (Some(Purge::new(&hub, self.claim_lsn)), false);
        }
        let Some(mut purge) = self.purge.take() else {
            return Ok(None);
        };
        if Box::pin(purge.step(&hub, self.mirrored.clone())).await? {
            self.purged = now;
            let mut unrepaired = hub.unrepaired.lock();
            let needs_seed = unrepaired.note_pass(&purge.damage, self.mirrored.lost_extents, now);
            return Ok(needs_seed.then_some(purge.damage));
        }
        self.purge = Some(purge);
        Ok(None)
    }
}
