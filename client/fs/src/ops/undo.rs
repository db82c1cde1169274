//! Undoes the changes of an operation or of a range of the log, the newest first (FOLD-U2, FOLD-U3).
//!
//! It has one page of steps in memory. After a skipped removal, it also has a summary of each such file, and the inodes that
//! the steps have made. The cluster remembers what is undone, so a new `Undo` continues an interrupted one.

mod forecast;
mod missing;

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use dfs_wire::limits::UNDO_STEPS_MAX;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::v1::{UndoOutcome, mutate};
use dfs_wire::{Code, Refusal, v1};
use futures::TryStreamExt;

use super::restore_path::{RestoreChange, may_be_copy};
use super::safeguard::{Safeguard, Threatened, unless_refused};
use super::unexpected_answer;
use crate::address::Address;
use crate::entry::Entry;
use crate::fs::Fs;
use crate::when::When;
use forecast::Forecast;
use missing::{Hiding, Missing, address_of, is_removal};

const WHAT: &str = "cannot continue the undo";
/// The fewest steps that a request offers. The primary reads all of them, also those that it then leaves for later.
const OFFERED_MIN: usize = 8;
/// A kept copy can block another removal, so the dry run before an undo is repeated, at most this often.
const TRIALS_MAX: usize = 8;

/// The records to undo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UndoTarget {
    Operation(v1::OperationId),
    Lsns(RangeInclusive<u64>),
}

/// Selects some changes of these records. The default selects all.
#[derive(Clone, Debug, Default)]
pub struct UndoFilter {
    /// The entry was at or below this path, before or after the change. The address must begin at the root.
    /// A range of LSNs is undone only in its tree.
    pub path: Option<Address>,
    pub kinds: Vec<v1::UndoKind>,
    pub user: Option<String>,
}

/// Successive steps with their outcomes.
#[derive(Clone, Debug)]
pub struct UndoneSteps {
    pub steps: Vec<(v1::UndoStep, UndoOutcome)>,
    /// The record that has undone them; 0 if there is none.
    pub lsn: u64,
}

/// An undo that is under way.
pub struct Undo {
    fs: Fs,
    /// The request for the next page; `None` after the last one.
    request: Option<v1::UndoListRequest>,
    steps: VecDeque<v1::UndoStep>,
    /// No step was undone since the page was read, so its `is_undone` fields are still right.
    is_fresh: bool,
    offered: usize,
    /// Only in a dry run.
    forecast: Option<Forecast>,
    hidden: u64,
    too_old: u64,
    safeguard: Safeguard,
    missing: Missing,
    hiding: Hiding,
    has_looked_ahead: bool,
    /// The last step that was skipped to keep a copy of a missing file, or to keep it hidden.
    kept: Option<v1::UndoStepId>,
}

impl Fs {
    /// Begins to undo. Conflicts with later changes are skipped. With [`Fs::with_operation`], the undo can be undone by
    /// its id. In a dry run, the outcome of a step that depends on a newer one is `Depends`.
    pub fn undo(&self, target: &UndoTarget, filter: &UndoFilter) -> Undo {
        let mut request = v1::UndoListRequest {
            path: filter
                .path
                .as_ref()
                .map(|it| it.to_wire().path)
                .unwrap_or_default(),
            tree: filter.path.as_ref().map_or(0, Address::tree),
            kinds: filter.kinds.iter().map(|kind| *kind as i32).collect(),
            user: filter.user.clone(),
            ..v1::UndoListRequest::default()
        };
        match target {
            UndoTarget::Operation(id) => {
                (request.from_lsn, request.operation) = (id.after_lsn.saturating_add(1), Some(*id));
            }
            UndoTarget::Lsns(lsns) => {
                let lsn = lsns.end().saturating_add(1);
                request.from_lsn = *lsns.start();
                request.before = Some(v1::UndoStepId { lsn, index: 0 });
            }
        }
        Undo {
            fs: self.with_if_lsn(None),
            missing: Missing::new(request.clone()),
            request: Some(request),
            steps: VecDeque::new(),
            is_fresh: true,
            offered: UNDO_STEPS_MAX,
            forecast: self.dry_run.then(Forecast::new),
            hidden: 0,
            too_old: 0,
            safeguard: Safeguard::default(),
            hiding: Hiding::default(),
            has_looked_ahead: false,
            kept: None,
        }
    }

    /// Returns the page, and the request for the next one if there is any.
    async fn undo_page(
        &self,
        request: v1::UndoListRequest,
    ) -> Result<(v1::UndoPage, Option<v1::UndoListRequest>), Refusal> {
        let op = Op::UndoList(Box::new(request.clone()));
        let page = self.ask(WHAT, op, |body| match body {
            Body::UndoPage(page) => Some(page),
            _ => None,
        });
        let page = page.await?.value;
        let next = page.next.map(|next| v1::UndoListRequest {
            before: Some(next),
            records: page.records,
            ..request
        });
        Ok((page, next))
    }

    /// Returns whether anything below a directory that has come back was changed since, and is not undone (FOLD-U6).
    async fn is_changed_below(&self, step: &v1::UndoStep) -> Result<bool, Refusal> {
        let mut next = Some(v1::UndoListRequest {
            from_lsn: step.id.unwrap_or_default().lsn + 1,
            in_force_below: step.inode,
            tree: step.tree,
            ..v1::UndoListRequest::default()
        });
        while let Some(request) = next {
            let (page, following) = self.undo_page(request).await?;
            if !page.steps.is_empty() || page.hidden > 0 || page.too_old > 0 {
                return Ok(true);
            }
            next = following;
        }
        Ok(false)
    }

    /// Makes a removed entry again from an LSN that is still kept (FOLD-U9). An earlier attempt may have made a part of a directory, so
    /// an existing one gets the entries that it lacks.
    async fn undo_from_snapshot(&self, step: &v1::UndoStep) -> Result<Run, Refusal> {
        let at = Address::in_tree(step.tree, &step.path_before)?;
        let when = When::Lsn(step.kept_lsn);
        let mut restore = match self.restore(&at, when, &at).await {
            Ok(restore) => restore.only_missing(),
            Err(refusal) => {
                return match refusal.code() {
                    Code::NotFound | Code::WrongKind => {
                        Ok(Run::skipped(1, UndoOutcome::NoDirectory))
                    }
                    Code::Trimmed => Ok(Run::skipped(1, UndoOutcome::Collected)),
                    _ if refusal.denies_object() => Ok(Run::skipped(1, UndoOutcome::Denied)),
                    _ => Err(refusal),
                };
            }
        };
        let past = self.stat(&at, when).await?.value;
        if self.is_directory_elsewhere(&at, &past).await? {
            return Ok(Run::skipped(1, UndoOutcome::NoDirectory));
        }
        let present = self.find(&at, When::Head).await?;
        if present.is_some_and(|present| !may_be_copy(&present, &past)) {
            return Ok(Run::skipped(1, UndoOutcome::NameTaken));
        }
        let mut run = Run::skipped(1, UndoOutcome::Already);
        while let Some(steps) = restore.next_steps().await? {
            for step in steps {
                run.lsn = run.lsn.max(step.lsn);
                run.outcome = match (step.change, run.outcome) {
                    (RestoreChange::Skipped(it), _) if it.code() == Code::Denied => {
                        UndoOutcome::Denied
                    }
                    (RestoreChange::Skipped(it), _) if it.code() == Code::Trimmed => {
                        UndoOutcome::Collected
                    }
                    (RestoreChange::Skipped(_), _) => UndoOutcome::Changed,
                    (_, UndoOutcome::Already) => UndoOutcome::Undone,
                    (_, outcome) => outcome,
                };
            }
        }
        if restore.has_met_others
            && matches!(run.outcome, UndoOutcome::Undone | UndoOutcome::Already)
        {
            run.outcome = UndoOutcome::NameTaken;
        }
        Ok(run)
    }

    /// Returns whether the former directory of an entry still exists, while another one has its path.
    async fn is_directory_elsewhere(&self, at: &Address, past: &Entry) -> Result<bool, Refusal> {
        let Some(parent) = at.parent() else {
            return Ok(false);
        };
        if self.stat(&parent, When::Head).await?.inode == past.parent {
            return Ok(false);
        }
        match self
            .find(&Address::below(at.tree(), past.parent, "")?, When::Head)
            .await
        {
            Err(refusal) if refusal.denies_object() => Ok(true),
            found => Ok(found?.is_some()),
        }
    }
}

impl Undo {
    /// Returns how many changes of the operation were left out so far, because the user may not see their paths.
    pub fn hidden(&self) -> u64 {
        self.hidden
    }

    /// Returns how many changes were left out so far, because the state before them can no longer be read.
    pub fn too_old(&self) -> u64 {
        self.too_old
    }

    /// Returns the snapshot that keeps the present files where history is off. The end of the undo deletes it, unless a change
    /// was skipped.
    pub fn snapshot(&self) -> Option<&str> {
        self.safeguard.name()
    }

    /// Returns whether a step of the last [`Undo::next_steps`] was skipped for the sake of a copy of a removed file that cannot
    /// come back. The step has made or written that copy, or has closed or moved it or a directory above it. Its outcome is
    /// `Changed`.
    pub fn keeps_copy(&self, step: &v1::UndoStep) -> bool {
        self.kept.is_some() && self.kept == step.id
    }

    /// Undoes or skips the next steps. Returns `None` after the last one.
    ///
    /// # Errors
    /// `Trimmed`: the log no longer has the records. `Invalid`: an LSN is in the future. `State`: the cluster is in safe
    /// mode, or below data format 12.
    pub async fn next_steps(&mut self) -> Result<Option<UndoneSteps>, Refusal> {
        if !self.has_steps().await? {
            self.safeguard.has_skipped |= self.hidden + self.too_old > 0;
            return Box::pin(self.safeguard.end(&self.fs)).await.map(|()| None);
        }
        if !self.has_looked_ahead && self.steps.iter().any(releases) {
            Box::pin(self.look_ahead()).await?;
            self.has_looked_ahead = true;
        }
        self.take_steps().await.map(Some)
    }

    /// Reads pages until one has steps. Returns false after the last one.
    async fn has_steps(&mut self) -> Result<bool, Refusal> {
        while self.steps.is_empty() {
            let Some(request) = self.request.clone() else {
                return Ok(false);
            };
            let (page, next) = self.fs.undo_page(request).await?;
            let threatened = Box::pin(threatened(&self.fs, &page.steps)).await?;
            Box::pin(self.safeguard.cover(&self.fs, "undo", threatened)).await?;
            self.hidden += page.hidden;
            self.too_old += page.too_old;
            (self.steps, self.request, self.is_fresh) = (page.steps.into(), next, true);
        }
        Ok(true)
    }

    /// Finds the removals that will be skipped, if their turn comes only after that of their copies (FOLD-U11).
    async fn look_ahead(&mut self) -> Result<(), Refusal> {
        if !self.has_late_removal().await? {
            return Ok(());
        }
        for _ in 0..TRIALS_MAX {
            let mut trial = Undo {
                fs: self.fs.with_dry_run(true),
                request: self.request.clone(),
                steps: self.steps.clone(),
                forecast: Some(self.forecast.clone().unwrap_or_else(Forecast::new)),
                safeguard: Safeguard::default(),
                missing: self.missing.clone(),
                hiding: self.hiding.clone(),
                ..*self
            };
            // The undo itself reports a refusal when it gets there.
            unless_refused(trial.run_to_end().await)?;
            trial.missing.read(&self.fs).await?;
            let has_grown = trial.missing.known() > self.missing.known();
            self.missing = trial.missing;
            if !has_grown {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether a removal follows a step that releases contents. The page has such a step.
    async fn has_late_removal(&self) -> Result<bool, Refusal> {
        let is_open = |step: &v1::UndoStep| is_removal(step) && !step.is_undone;
        let first = self.steps.iter().position(releases).unwrap_or(0);
        let mut is_found = self.steps.range(first..).any(is_open);
        let rest = self.request.clone();
        let mut next = rest.and_then(|it| only_of_kinds(it, &[v1::UndoKind::Delete]));
        while !is_found && let Some(request) = next.take() {
            let (page, following) = self.fs.undo_page(request).await?;
            (is_found, next) = (page.steps.iter().any(is_open), following);
        }
        Ok(is_found)
    }

    async fn run_to_end(&mut self) -> Result<(), Refusal> {
        while self.has_steps().await? {
            let Err(refusal) = self.take_steps().await else {
                continue;
            };
            if refusal.state_cause() != v1::StateCause::QuotaExceeded {
                return Err(refusal);
            }
            // The newer steps may make room.
            if let (Some(step), Some(forecast)) = (self.steps.pop_front(), &mut self.forecast) {
                forecast.judge(&step, UndoOutcome::Undone);
            }
        }
        Ok(())
    }

    /// Returns whether a dry run has met a new directory with an entry that the newer steps would leave there.
    async fn stays_filled(&self, step: &v1::UndoStep) -> Result<bool, Refusal> {
        let Some(forecast) = self.forecast.as_ref().filter(|_| !step.with_entries) else {
            return Ok(false);
        };
        let at = Address::below(step.tree, step.inode, "")?;
        let mut entries = self.fs.list_all(&at, When::Head);
        while let Some(entry) = unless_refused(entries.try_next().await)?.flatten() {
            if !forecast.takes_away(entry.inode) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether the newer steps of a dry run would free the name of a step, but know its directory by another path.
    async fn is_freed_elsewhere(&self, step: &v1::UndoStep) -> Result<bool, Refusal> {
        let (Some(forecast), Some(id)) = (&self.forecast, step.id) else {
            return Ok(false);
        };
        if forecast.depends(step, UndoOutcome::NameTaken)
            || !forecast.frees_name_of(&step.path_before)
        {
            return Ok(false);
        }
        let occupant = async {
            let at = Address::in_tree(step.tree, &step.path_before)?;
            let past = self.fs.stat(&at, When::Lsn(id.lsn - 1)).await?;
            self.fs
                .stat(&Address::place_of(step.tree, &past), When::Head)
                .await
        };
        let occupant = unless_refused(occupant.await)?;
        Ok(occupant.is_some_and(|it| it.links <= 1 && forecast.takes_away(it.inode)))
    }

    /// Undoes or skips the first steps of the page.
    async fn take_steps(&mut self) -> Result<UndoneSteps, Refusal> {
        self.kept = None;
        let run = self.next_run().await?;
        self.is_fresh &= run.lsn == 0;
        let mut steps = Vec::with_capacity(run.steps);
        for step in Vec::from_iter(self.steps.drain(..run.steps)) {
            let is_sure = self.kept.is_some()
                || (run.outcome == UndoOutcome::NotEmpty
                    && Box::pin(self.stays_filled(&step)).await?);
            let is_freed = run.outcome == UndoOutcome::NameTaken
                && Box::pin(self.is_freed_elsewhere(&step)).await?;
            let outcome = match &mut self.forecast {
                Some(forecast) if is_freed => forecast.judge(&step, UndoOutcome::Depends),
                Some(forecast) if !is_sure => forecast.judge(&step, run.outcome),
                _ => run.outcome,
            };
            self.missing.note(&step, outcome);
            self.safeguard.has_skipped |=
                !matches!(outcome, UndoOutcome::Undone | UndoOutcome::Already);
            self.safeguard.has_released |= outcome == UndoOutcome::Undone && releases(&step);
            steps.push((step, outcome));
        }
        let lsn = run.lsn;
        Ok(UndoneSteps { steps, lsn })
    }

    async fn next_run(&mut self) -> Result<Run, Refusal> {
        let undone = self.steps.iter().take_while(|it| it.is_undone).count();
        if undone > 0 && self.is_fresh {
            return Ok(Run::skipped(undone, UndoOutcome::Already));
        }
        let first = &self.steps[0];
        if first.kept_lsn > 0 {
            return Box::pin(self.fs.undo_from_snapshot(first)).await;
        }
        if first.with_entries && self.fs.is_changed_below(first).await? {
            return Ok(Run::skipped(1, UndoOutcome::NotEmpty));
        }
        if Box::pin(self.hiding.needs(&self.fs, first)).await? {
            return Box::pin(self.keep_first()).await;
        }
        let hiding = &self.hiding;
        let is_plain = |step: &&v1::UndoStep| {
            !step.with_entries && step.kept_lsn == 0 && !hiding.may_need(step)
        };
        let others = self.steps.iter().skip(1).take_while(is_plain);
        let offered = std::iter::once(first).chain(others).take(self.offered);
        let mut offered: Vec<&v1::UndoStep> = offered.collect();
        let copy = Box::pin(self.missing.first_copy(&self.fs, &offered)).await?;
        match copy {
            Some(0) => return Box::pin(self.keep_first()).await,
            Some(copy) => offered.truncate(copy),
            None => {}
        }
        let steps: Vec<v1::UndoStepId> = offered.iter().filter_map(|step| step.id).collect();
        let (most, op) = (steps.len(), mutate::Op::Undo(v1::Undo { steps }));
        let done = self.fs.mutate_there(&WHAT, op).await?;
        let (steps, outcome) = (done.entries as usize, done.undo_outcome);
        if !(1..=most).contains(&steps) {
            return Err(unexpected_answer(WHAT));
        }
        self.offered = (2 * steps)
            .max(self.offered / 2)
            .clamp(OFFERED_MIN, UNDO_STEPS_MAX);
        Ok(match outcome {
            UndoOutcome::Undone => Run {
                steps,
                outcome,
                lsn: done.lsn,
            },
            _ => Run::skipped(steps, outcome),
        })
    }

    /// Skips a step for the sake of a copy of a missing file. If the primary would skip it too, its reason is the better one.
    async fn keep_first(&mut self) -> Result<Run, Refusal> {
        let id = self.steps[0].id;
        let steps = Vec::from_iter(id);
        let (fs, op) = (
            self.fs.with_dry_run(true),
            mutate::Op::Undo(v1::Undo { steps }),
        );
        let planned = unless_refused(fs.mutate_there(&WHAT, op).await)?;
        let outcome = planned.map_or(UndoOutcome::Undone, |done| done.undo_outcome);
        // In a dry run, a conflict may be one with a newer step.
        let is_skipped = outcome != UndoOutcome::Undone && !self.fs.dry_run;
        if is_skipped || outcome == UndoOutcome::Already {
            return Ok(Run::skipped(1, outcome));
        }
        if releases(&self.steps[0]) {
            self.hiding.add(&self.fs, &self.steps[0]).await?;
        }
        self.kept = id;
        Ok(Run::skipped(1, UndoOutcome::Changed))
    }
}

/// Returns the request for the steps of these kinds, or `None` if it selects none of them.
fn only_of_kinds(
    mut request: v1::UndoListRequest,
    kinds: &[v1::UndoKind],
) -> Option<v1::UndoListRequest> {
    let mut kinds: Vec<i32> = kinds.iter().map(|kind| *kind as i32).collect();
    kinds.retain(|kind| request.kinds.is_empty() || request.kinds.contains(kind));
    request.kinds = kinds;
    (!request.kinds.is_empty()).then_some(request)
}

/// Returns whether the inverse of a step may release contents.
fn releases(step: &v1::UndoStep) -> bool {
    matches!(step.kind(), v1::UndoKind::Create | v1::UndoKind::Write)
}

/// Returns the entries whose contents the inverses of these steps may release.
async fn threatened(fs: &Fs, steps: &[v1::UndoStep]) -> Result<Vec<Threatened>, Refusal> {
    let mut entries = Vec::new();
    for step in steps {
        let Some(id) = step.id.filter(|_| releases(step)) else {
            continue;
        };
        let when = When::Lsn(id.lsn);
        if let Some(at) = address_of(fs, step.tree, &step.path_after, when).await? {
            entries.push(Threatened {
                at,
                path: step.path_after.clone(),
                is_directory: step.with_entries,
                when,
            });
        }
    }
    Ok(entries)
}

/// The first steps of the page, which have the same outcome.
struct Run {
    steps: usize,
    outcome: UndoOutcome,
    lsn: u64,
}

impl Run {
    fn skipped(steps: usize, outcome: UndoOutcome) -> Run {
        Run {
            steps,
            outcome,
            lsn: 0,
        }
    }
}
