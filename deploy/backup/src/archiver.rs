//! Carries out one schedule. Three loops run beside each other, because a base or a verification may take hours: one
//! archives the log, one makes bases and prunes, and one verifies.
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use dfs_env::{Backoff, Env};
use dfs_fs::{Fs, When};
use dfs_keys::MasterKeys;
use dfs_log::SharedLog;
use dfs_materializer::replay::Replay;
use dfs_node::config::EncryptionConfig;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;

use crate::archive::Archive;
use crate::base::{self, Sharing};
use crate::catalog::{Backup, Catalog, base_name, last_check, mark_name};
use crate::chain::{Chain, Handover};
use crate::messages::{Check, Schedule};
use crate::packing::Packer;
use crate::prune::{Prune, Surplus};
use crate::store::{IfMissing, Store, Target};
use crate::verify::{Snapshots, verify};

/// The pause between chunks. It is the age of the newest restorable moment, and limits the number of files.
const CHUNK_EVERY: Duration = Duration::from_secs(2);
/// The pause between looks at what is due. These need no request.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// A verification by hand is noticed after this time.
const CHECKS_EVERY: Duration = Duration::from_secs(60);
/// The pauses after a failed base, prune or verification, each of which is much work.
const AFTER_FAILURE: Backoff = Backoff {
    first: Duration::from_secs(2),
    longest: Duration::from_secs(600),
};
/// The pin also passes records that change nothing once there are this many, so that the log can be trimmed.
const UNPINNED_RECORDS_MAX: u64 = 4096;

/// The loops, in the order in which their troubles are shown.
#[derive(Clone, Copy)]
enum Job {
    Log,
    Bases,
    Checks,
}

/// The backup to which the log is written.
#[derive(Clone, Copy)]
struct Following {
    number: u64,
    created_us: u64,
    has_changes: bool,
}

/// The state that the loops share.
#[derive(Default)]
pub(crate) struct Progress {
    report: v1::ArchiveReport,
    troubles: [String; 3],
    /// Present once this backup has caught up with the log.
    following: Option<Following>,
    /// The newest backup, if the log cannot continue it; 0 if the archive has none.
    broken: Option<u64>,
    /// The first backup whose missing packs have stopped a prune, since the last prune that has succeeded. Only this one
    /// gets an early successor, so a store that loses all packs does not cause bases without end.
    incomplete: Option<u64>,
    /// The backup that is being made, or was made last. The pin waits for it.
    wanted: u64,
    check: Option<Check>,
}

impl Progress {
    pub(crate) fn new(pin: &v1::NamedPin, schedule: &Schedule, pinned_us: u64) -> Progress {
        let report = v1::ArchiveReport {
            name: pin.name.clone(),
            target: pin.target.clone(),
            schedule_id: schedule.id,
            current_us: pinned_us,
            verify_every_us: schedule.verify_every_us,
            scheduled_us: pin.created_us,
            ..v1::ArchiveReport::default()
        };
        Progress {
            report,
            ..Progress::default()
        }
    }

    pub(crate) fn report(&self) -> v1::ArchiveReport {
        let check = self.check.clone().unwrap_or_default();
        let trouble = self.troubles.iter().find(|it| !it.is_empty());
        v1::ArchiveReport {
            trouble: trouble.cloned().unwrap_or_default(),
            verified_us: check.time_us,
            damage: check.damage,
            ..self.report.clone()
        }
    }

    /// Notes why the archiver cannot begin.
    pub(crate) fn cannot_begin(&mut self, refusal: &Refusal) {
        self.note(Job::Log, Some(refusal));
    }

    fn note(&mut self, job: Job, refusal: Option<&Refusal>) {
        let trouble = refusal
            .map(|it| format!("{it}. {}", it.get().advice))
            .unwrap_or_default();
        let (archive, known) = (self.report.name.as_str(), &mut self.troubles[job as usize]);
        if known.is_empty() && !trouble.is_empty() {
            tracing::warn!(
                archive,
                trouble = trouble.as_str(),
                "archiving has failed, and is tried again"
            );
        }
        *known = trouble;
    }
}

/// The ways to the cluster.
pub(crate) struct Cluster {
    pub(crate) fs: Fs,
    /// Its time-out is long enough for a snapshot of a large state.
    pub(crate) patient: Fs,
    pub(crate) log: Arc<dyn SharedLog>,
}

pub(crate) struct Archiver {
    pub(crate) env: Env,
    pub(crate) pin: v1::PinId,
    pub(crate) schedule: Schedule,
    pub(crate) cluster: Cluster,
    pub(crate) archive: Archive,
    /// States are kept below it while they are read.
    pub(crate) work_dir: PathBuf,
    pub(crate) progress: Arc<Mutex<Progress>>,
}

/// Opens the archive of a schedule. It is made only until it has its first backup: later, a missing archive means
/// that this machine does not reach it.
pub(crate) async fn open(
    fs: &Fs,
    pin: &v1::NamedPin,
    schedule: &Schedule,
) -> Result<Archive, Refusal> {
    let (lineage, what) = (
        fs.lineage().await?,
        format!("cannot write to {}", pin.target),
    );
    if schedule.cluster_id != lineage.cluster_id() {
        let why = "the schedule belongs to the cluster that this one was restored from";
        let advice = format!(
            "Begin a new archive: dfsctl backup schedule NEW_TARGET --name {}",
            pin.name
        );
        return Err(Refusal::new(Code::State, what, why).advice(advice));
    }
    let target: Target = pin
        .target
        .parse()
        .map_err(|why: String| Refusal::new(Code::Invalid, what, why))?;
    let keys = read_keys(fs.env(), schedule).await?;
    let if_missing = if pin.first_lsn == 0 {
        IfMissing::Create
    } else {
        IfMissing::Refuse
    };
    let store = Store::open(fs.env(), &target, if_missing).await?;
    Archive::open_for(store, keys.as_ref(), &lineage, if_missing).await
}

async fn read_keys(env: &Env, schedule: &Schedule) -> Result<Option<MasterKeys>, Refusal> {
    let source = EncryptionConfig {
        key_file: (!schedule.key_file.is_empty()).then(|| PathBuf::from(&schedule.key_file)),
        ..EncryptionConfig::default()
    };
    let keys = source.read(env).await;
    keys.map_err(|refusal| refusal.naming("the key of the archive"))
}

impl Archiver {
    /// Runs until it is dropped.
    pub(crate) async fn run(&self) {
        self.progress.lock().report.is_open = true;
        futures::join!(
            Box::pin(self.logs()),
            Box::pin(self.bases()),
            Box::pin(self.checks())
        );
    }

    fn note(&self, job: Job, outcome: &Result<(), Refusal>) {
        self.progress.lock().note(job, outcome.as_ref().err());
    }

    /// Returns the pin. If its policy has acted, the pin begins again at the present, and keeps its note of the loss.
    async fn active_pin(&self) -> Result<v1::NamedPin, Refusal> {
        let fs = &self.cluster.fs;
        loop {
            let pin = fs.pin(&self.pin).await?.value.pin.unwrap_or_default();
            if pin.state() == v1::PinState::Active {
                return Ok(pin);
            }
            let lost = pin.lost_range().unwrap_or_default();
            tracing::warn!(pin = %self.pin, "the archive has exceeded its budget, and may lack {lost}");
            fs.seek_pin(&self.pin, When::Head, Default::default())
                .await?;
        }
    }

    async fn logs(&self) {
        let (mut chain, mut is_settled) = (None, false);
        loop {
            let outcome = Box::pin(self.archive_log(&mut chain, is_settled)).await;
            match &outcome {
                // Another archiver was faster. The next turn continues after its chunk.
                Err(refusal) if refusal.code() == Code::Conflict => {}
                _ => self.note(Job::Log, &outcome),
            }
            is_settled = outcome.is_ok();
            self.env.sleep(CHUNK_EVERY).await;
        }
    }

    /// `is_settled`: the last turn has succeeded. The chain outlives most failures, because it knows the packs that
    /// were written before them.
    async fn archive_log(
        &self,
        chain: &mut Option<Box<Chain>>,
        is_settled: bool,
    ) -> Result<(), Refusal> {
        let asked_us = self.env.wall_us();
        let head = self.cluster.fs.resolve(When::Head).await?.lsn;
        let wanted = self.progress.lock().wanted;
        if chain
            .as_ref()
            .is_some_and(|it| is_settled && it.end.lsn >= head && it.backup.number >= wanted)
        {
            self.progress.lock().report.current_us = asked_us;
            return Ok(());
        }
        if let Err(refusal) = self.archive.check_present().await {
            *chain = None;
            return Err(refusal);
        }
        let number = match chain.as_ref().map(|it| it.backup.number) {
            Some(own) if self.is_newest(own).await? => own,
            _ => Catalog::read(&self.archive).await?.newest,
        };
        if number == 0 || self.progress.lock().broken == Some(number) {
            self.progress.lock().broken = Some(number);
            return Ok(());
        }
        match Box::pin(self.continue_backup(chain, number)).await {
            Err(refusal) if matches!(refusal.code(), Code::Conflict | Code::Mismatch) => {
                // No base is due until this log is known to continue the backup.
                self.progress.lock().following = None;
                *chain = None;
                Err(refusal)
            }
            Err(refusal) if matches!(refusal.code(), Code::Trimmed | Code::Lost) => {
                *chain = None;
                tracing::warn!(%refusal, "backup {number} ends here, and a new one begins");
                let mut progress = self.progress.lock();
                (progress.broken, progress.following) = (Some(number), None);
                Err(refusal)
            }
            Ok(lsn) if lsn >= head => {
                self.progress.lock().report.current_us = asked_us;
                Ok(())
            }
            outcome => outcome.map(drop),
        }
    }

    /// The next base is missing if it was never made, or if it was pruned.
    async fn is_newest(&self, number: u64) -> Result<bool, Refusal> {
        let store = &self.archive.store;
        let has_base = store.size(&base_name(number + 1)).await?.is_some();
        Ok(!has_base && store.size(&mark_name(number + 1)).await?.is_none())
    }

    /// Archives the log up to the present, and returns the last LSN.
    async fn continue_backup(
        &self,
        slot: &mut Option<Box<Chain>>,
        number: u64,
    ) -> Result<u64, Refusal> {
        let fs = &self.cluster.fs;
        if slot.as_ref().is_none_or(|it| it.backup.number != number) {
            let handover = Handover {
                archive: &self.archive,
                fs,
                log: &*self.cluster.log,
                pin: &self.pin,
            };
            let pinned_lsn = self.active_pin().await?.lsn;
            Box::pin(handover.close_gaps(slot, number, pinned_lsn)).await?;
        }
        let chain = match slot.take().filter(|it| it.backup.number == number) {
            Some(chain) => chain,
            None => Box::new(Box::pin(Chain::resume(&self.archive, number, fs, &self.pin)).await?),
        };
        let chain = slot.insert(chain);
        // After a failover, the first chunk may take long.
        self.report_end(chain);
        let until = fs.digest(None).await?;
        let mut reader = chain.reader(&*self.cluster.log).await?;
        loop {
            if chain.end.lsn < until.lsn {
                Box::pin(chain.extend(&mut reader, until)).await?;
            }
            Box::pin(self.confirm(chain)).await?;
            if chain.end.lsn >= until.lsn {
                break;
            }
        }
        let mut progress = self.progress.lock();
        progress.broken = None;
        progress.following = Some(Following {
            number,
            created_us: chain.backup.base.created_us,
            has_changes: chain.end.changed_lsn > 0,
        });
        Ok(chain.end.lsn)
    }

    fn report_end(&self, chain: &Chain) {
        let (end, report) = (&chain.end, &mut self.progress.lock().report);
        (report.backup, report.lost_extents) = (chain.backup.number, end.lost_extents);
        (report.lsn, report.log_time_us) = (end.lsn, end.time_us);
    }

    /// Reports the end of a backup, and moves the pin there unless only bookkeeping lies between them.
    async fn confirm(&self, chain: &Chain) -> Result<(), Refusal> {
        self.archive.check_present().await?;
        let (end, pin) = (&chain.end, self.active_pin().await?);
        self.report_end(chain);
        let wanted = self.progress.lock().wanted;
        let needed_lsn = end.changed_lsn.max(chain.backup.base.snapshot.lsn);
        let is_due = pin.lsn < needed_lsn || pin.lsn + UNPINNED_RECORDS_MAX <= end.lsn;
        if is_due && chain.backup.number >= wanted {
            let to = v1::MovePin {
                lsn: end.lsn,
                position: Default::default(),
            };
            self.cluster
                .fs
                .advance_pin(&self.pin, pin.version, to)
                .await?;
        }
        Ok(())
    }

    /// Returns the number of the base that is due.
    fn due_base(&self) -> Option<u64> {
        let (progress, now_us) = (self.progress.lock(), self.env.wall_us());
        let is_over = |it: &Following| {
            let is_old = now_us.abs_diff(it.created_us) >= self.schedule.base_every_us;
            it.has_changes && is_old || progress.incomplete == Some(it.number)
        };
        let last = progress
            .broken
            .or(progress.following.filter(is_over).map(|it| it.number))?;
        (progress.wanted <= last).then_some(last + 1)
    }

    async fn bases(&self) {
        let (mut failures, mut pruned_after, mut awaits_safe_mode) = (0, 0, false);
        loop {
            self.env.sleep(LOOK_EVERY).await;
            let following = self.progress.lock().following.map_or(0, |it| it.number);
            let prunes = following > pruned_after
                || awaits_safe_mode && self.is_in_safe_mode().await == Ok(false);
            let is_due = prunes || self.due_base().is_some();
            if !is_due || !self.is_present(Job::Bases).await {
                continue;
            }
            // A prune comes first, because it may free the space that a base lacks.
            let mut outcome = Ok(());
            if prunes {
                match Box::pin(self.prune()).await {
                    Ok(is_put_off) => (pruned_after, awaits_safe_mode) = (following, is_put_off),
                    Err(refusal) => outcome = Err(refusal),
                }
            }
            if let Some(number) = self.due_base() {
                outcome = Box::pin(self.make_base(number)).await.and(outcome);
            }
            self.note(Job::Bases, &outcome);
            self.pause_after(&outcome, &mut failures).await;
        }
    }

    /// Pauses if the archive is away. This costs little, so the pauses do not grow.
    async fn is_present(&self, job: Job) -> bool {
        let present = self.archive.check_present().await;
        if present.is_err() {
            self.note(job, &present);
            self.env.sleep(CHUNK_EVERY).await;
        }
        present.is_ok()
    }

    async fn pause_after(&self, outcome: &Result<(), Refusal>, failures: &mut u32) {
        if outcome.is_ok() {
            *failures = 0;
            return;
        }
        self.env.sleep(AFTER_FAILURE.pause(*failures)).await;
        *failures = failures.saturating_add(1);
    }

    async fn make_base(&self, number: u64) -> Result<(), Refusal> {
        self.active_pin().await?;
        let before = std::mem::replace(&mut self.progress.lock().wanted, number);
        let packer = Packer {
            archive: self.archive.clone(),
            backup: number,
            fs: self.cluster.patient.clone(),
            pin: self.pin.clone(),
        };
        let dir = Replay::fresh_dir(&self.env, self.work_dir.join("base")).await;
        let made = Box::pin(base::make(&packer, Sharing::Allowed, Some(dir))).await;
        Replay::fresh_dir(&self.env, self.work_dir.join("base")).await;
        match made {
            Ok(made) => {
                tracing::info!(pin = %self.pin, lsn = made.base.snapshot.lsn, "made the base of backup {number}")
            }
            Err(refusal) if refusal.code() == Code::Conflict => {}
            Err(refusal) => {
                self.progress.lock().wanted = before;
                return Err(refusal);
            }
        }
        Ok(())
    }

    async fn is_in_safe_mode(&self) -> Result<bool, Refusal> {
        Ok(self.cluster.fs.safe_mode().await?.value.is_some())
    }

    /// Also tells the pin where the archive begins, for reads of a past that the cluster no longer has.
    /// Returns true if safe mode has put the deletions off.
    async fn prune(&self) -> Result<bool, Refusal> {
        // While damage is known, or an operator looks for a fault, an older backup may be the only sound one.
        let check = last_check(&self.archive).await?;
        let mut is_in_safe_mode = self.is_in_safe_mode().await?;
        let may_delete = !is_in_safe_mode && check.is_none_or(|it| it.damage.is_empty());
        let keep = if may_delete {
            self.schedule.keep
        } else {
            u32::MAX
        };
        let mut prune = Prune::plan(&self.archive, Surplus::Beyond(keep)).await?;
        if may_delete {
            Box::pin(self.check_kept(&prune)).await?;
            is_in_safe_mode = self.is_in_safe_mode().await?; // the check reads the indexes of all backups
            if is_in_safe_mode {
                prune.deleted.clear();
            } else {
                Box::pin(prune.run_after_check()).await?;
            }
        }
        let Some(oldest) = prune.kept().first().copied() else {
            return Ok(is_in_safe_mode);
        };
        let first_lsn = Backup::read(&self.archive, oldest).await?.base.snapshot.lsn;
        if self.active_pin().await?.first_lsn != first_lsn {
            let options = v1::PinOptions {
                first_lsn: Some(first_lsn),
                ..v1::PinOptions::default()
            };
            self.cluster.fs.set_pin(&self.pin, options).await?;
        }
        Ok(is_in_safe_mode)
    }

    /// Makes a base due if the newest backup lacks packs, because that base copies their extents again.
    async fn check_kept(&self, prune: &Prune) -> Result<(), Refusal> {
        let Err(refusal) = Box::pin(prune.check_kept()).await else {
            self.progress.lock().incomplete = None;
            return Ok(());
        };
        if refusal.code() == Code::Corrupt && Box::pin(prune.missing_pack()).await?.is_some() {
            let mut progress = self.progress.lock();
            progress.incomplete = progress.incomplete.or(prune.kept().pop());
        }
        Err(refusal)
    }

    async fn checks(&self) {
        let (mut failures, mut read_again) = (0, self.env.now());
        loop {
            let is_due = self.env.now() >= read_again || self.due_check().is_some();
            if is_due && self.is_present(Job::Checks).await {
                read_again = self.env.now() + CHECKS_EVERY;
                let outcome = Box::pin(self.check()).await;
                let outcome = outcome.and(Box::pin(self.check_key()).await);
                self.note(Job::Checks, &outcome);
                self.pause_after(&outcome, &mut failures).await;
                if outcome.is_err() {
                    read_again = self.env.now();
                }
            }
            self.env.sleep(LOOK_EVERY).await;
        }
    }

    /// Returns the backup whose verification is due. After damage, each new backup is verified at once.
    fn due_check(&self) -> Option<u64> {
        let (progress, every_us) = (self.progress.lock(), self.schedule.verify_every_us);
        let number = progress.following?.number;
        let is_due = progress.check.as_ref().is_none_or(|check| {
            let is_old = self.env.wall_us().abs_diff(check.time_us) >= every_us;
            is_old || !check.damage.is_empty() && check.backup < number
        });
        (every_us > 0 && is_due).then_some(number)
    }

    /// Checks that the key file still opens the archive. The archiver itself has the key in memory.
    async fn check_key(&self) -> Result<(), Refusal> {
        if let Some(keys) = read_keys(&self.env, &self.schedule).await? {
            Archive::open(self.archive.store.clone(), Some(&keys)).await?;
        }
        Ok(())
    }

    async fn check(&self) -> Result<(), Refusal> {
        let last = last_check(&self.archive).await?;
        self.progress.lock().check = last;
        let Some(number) = self.due_check() else {
            return Ok(());
        };
        let dir = Replay::fresh_dir(&self.env, self.work_dir.join("verify")).await;
        let verified = Box::pin(verify(
            &self.archive,
            Some(number),
            Some(dir),
            Snapshots::LeftOut,
        ))
        .await;
        Replay::fresh_dir(&self.env, self.work_dir.join("verify")).await;
        let verified = verified?;
        self.archive.check_present().await?;
        let check = verified.record(&self.archive).await?;
        if !check.damage.is_empty() {
            let damage = check.damage.as_str();
            tracing::error!(pin = %self.pin, damage, "the archive is damaged: run dfsctl backup verify");
        }
        self.progress.lock().check = Some(check);
        Ok(())
    }
}

/// Removes a directory of states. If this fails, the next attempt removes it.
pub(crate) fn remove(dir: &Path) {
    let _ = std::fs::remove_dir_all(dir);
}
