//! Lists the changes that an undo selects, the newest first (FOLD-U2).
use super::feed::changes::{self, Change};
use super::feed::route::{Places, Route, Sides};
use super::version::directory_at;
use super::{At, FeedSight, Logged};
use crate::state::detached::is_due;
use crate::state::undone::is_undone;
use crate::state::walk::{self, Operation, store_failed};
use crate::state::{self, branches, keys, pins, rows};
use crate::view::{Keyspace, Read, Snapshot, ViewError};
use bytes::Bytes;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::v1::{FeedAction, UndoKind};
use dfs_wire::{Code, Refusal, v1};
use prost::Message;
use std::ops::Range;

/// The most records of a page or of an `Undo`. One answer about void frames covers as many.
pub(crate) const UNDO_RECORDS_MAX: u64 = 4096;
/// The fewest records that a page tries to cover, because each page begins a read of the log.
const RECORDS_MIN: u64 = 64;
/// A page ends after this many bytes of steps, so that it fits into a message.
const PAGE_BYTES_MAX: usize = 512 << 10;
/// A page ends after this many names were looked up, so that deep paths do not delay it for long.
const NAMES_MAX: usize = 32_768;

/// Successive records of the log.
pub(crate) struct Window {
    pub(crate) first_lsn: u64,
    /// All records from `first_lsn` on, without those of frames that are known to be void.
    pub(crate) records: Vec<Logged>,
    /// The LSNs whose void frames are known (FOLD-G5).
    pub(crate) known: Range<u64>,
}

impl Window {
    /// Returns whether this verified user has asked for the record.
    pub(crate) fn is_of_user(&self, lsn: u64, name: &str) -> bool {
        let found = self.records.binary_search_by_key(&lsn, |it| it.lsn);
        let record = found.map(|n| &self.records[n].record);
        record.is_ok_and(|it| it.verified.is_some() && it.actor == name)
    }

    /// Returns whether a record is known to have taken effect, and the states before and after it can be read.
    pub(super) fn can_undo(&self, snapshot: &Snapshot, lsn: u64) -> Result<bool, Refusal> {
        Ok(self.known.contains(&lsn)
            && readable(snapshot, lsn - 1)?.is_some()
            && readable(snapshot, lsn)?.is_some())
    }
}

/// Returns `None` if the state at this LSN is no longer kept.
pub(super) fn readable(snapshot: &Snapshot, lsn: u64) -> Result<Option<At<'_>>, Refusal> {
    match At::lsn(snapshot, lsn) {
        Err(refusal) if refusal.code() == Code::Trimmed => Ok(None),
        at => at.map(Some),
    }
}

/// A user whom permissions limit.
pub(crate) struct Lister<'a, S> {
    pub(crate) sight: S,
    pub(crate) name: &'a str,
}

/// A request for a page, after it was checked.
pub(crate) struct UndoQuery {
    request: v1::UndoListRequest,
    /// The names in the path of the filter.
    top: Vec<Bytes>,
    /// The page has only steps before this LSN and index.
    before: (u64, u32),
}

impl UndoQuery {
    /// `snapshot` has all acknowledged records.
    pub(crate) fn new(
        snapshot: &Snapshot,
        request: &v1::UndoListRequest,
    ) -> Result<UndoQuery, Refusal> {
        let path = &v1::Path {
            path: request.path.clone(),
            ..v1::Path::default()
        };
        let verb = "undo the changes of";
        let top = walk::names(Operation { verb, path })?;
        let end = (snapshot.stamp.lsn + 1, 0);
        let before = request.before.map_or(end, |id| (id.lsn, id.index));
        let first = (request.from_lsn, 0);
        let why = if request.from_lsn == 0 {
            "the first LSN is 1".to_owned()
        } else if first.max(before) > end {
            let last = snapshot.stamp.lsn;
            format!("they are in the future, or of another cluster: the last record is {last}")
        } else if first > before {
            "their range ends before it begins".to_owned()
        } else {
            let request = request.clone();
            return Ok(UndoQuery {
                request,
                top,
                before,
            });
        };
        Err(Refusal::new(Code::Invalid, "cannot undo the changes", why))
    }

    /// Returns the records that the page should cover. It may leave out the oldest of them.
    pub(crate) fn lsns(&self) -> Range<u64> {
        let end = self.before.0 + u64::from(self.before.1 > 0);
        let records = match self.request.records {
            0 => UNDO_RECORDS_MAX,
            records => u64::from(records).clamp(RECORDS_MIN, UNDO_RECORDS_MAX),
        };
        end.saturating_sub(records).max(self.request.from_lsn)..end
    }

    /// Explains that the log no longer has the oldest record of the request.
    pub(crate) fn trimmed(&self, snapshot: &Snapshot) -> Result<Refusal, Refusal> {
        let lsn = self.request.from_lsn - 1;
        let what = format!("cannot undo the changes after LSN {lsn}");
        let why = "the log no longer has their records";
        Ok(match readable(snapshot, lsn)? {
            Some(_) => {
                let why = format!("{why}, but the state before them can still be read");
                let advice = format!(
                    "Restore what they changed, which also reverts later changes there: dfsctl restore PATH --at {lsn}"
                );
                Refusal::new(Code::Trimmed, what, why).advice(advice)
            }
            None => Refusal::new(Code::Trimmed, what, why).advice(
                "If a snapshot has the earlier state, use it: dfsctl restore PATH --at snap/NAME",
            ),
        })
    }

    pub(crate) fn page(
        &self,
        snapshot: &Snapshot,
        window: &Window,
        lister: Option<&Lister<'_, impl FeedSight>>,
    ) -> Result<v1::UndoPage, Refusal> {
        let (mut page, mut bytes, mut names) = (v1::UndoPage::default(), 0, 0);
        let (mut next, mut places) = ((window.first_lsn, 0), Places::default());
        let (records, mut has_begun) = (window.records.iter().rev(), false);
        'records: for logged in records.filter(|it| self.selects_record(&it.record)) {
            if !branches::exists(snapshot, logged.record.tree()).map_err(store_failed)? {
                continue;
            }
            let (lsn, changes) = (logged.lsn, changes::of(&logged.record));
            let can_undo = !changes.is_empty() && window.can_undo(snapshot, lsn)?;
            for (index, change) in changes.iter().enumerate().rev() {
                let index = index as u32;
                if (lsn, index) >= self.before || !self.selects_kind(change) {
                    continue;
                }
                if bytes >= PAGE_BYTES_MAX
                    || names >= NAMES_MAX
                    || has_begun && snapshot.has_waited_long()
                {
                    next = (lsn, index + 1);
                    break 'records;
                }
                has_begun = true;
                let kept_lsn = match can_undo {
                    true => before_collection(snapshot, lsn, change)?,
                    false => last_pinned(snapshot, lsn, change).map_err(store_failed)?,
                };
                let Some(seen_lsn) = can_undo.then_some(lsn).or(kept_lsn) else {
                    page.too_old += 1;
                    continue;
                };
                let at = At::lsn(snapshot, seen_lsn)?;
                let sides = Sides::of(at, change, &mut places)?;
                names += sides.names();
                let Some(mut step) = self.step(at, logged, change, &sides)? else {
                    continue;
                };
                if !self.is_visible(at, logged, &sides, lister)? {
                    page.hidden += u64::from(self.counts_hidden());
                    continue;
                }
                step.id = Some(v1::UndoStepId { lsn, index });
                step.kept_lsn = kept_lsn.filter(|_| !step.is_undone).unwrap_or(0);
                bytes += step.encoded_len();
                page.steps.push(step);
            }
        }
        let (lsn, index) = next;
        page.next = (next > (self.request.from_lsn, 0)).then_some(v1::UndoStepId { lsn, index });
        let covered = self.lsns().end - lsn;
        page.records = (covered + covered / 4).max(RECORDS_MIN) as u32;
        Ok(page)
    }

    fn selects_record(&self, record: &v1::Record) -> bool {
        let request = &self.request;
        let is_any_tree = request.tree == 0 && request.operation.is_some() && self.top.is_empty();
        (request.operation.is_none() || request.operation == record.operation)
            && (is_any_tree || request.tree == record.tree())
            && request.user.as_ref().is_none_or(|it| *it == record.actor)
    }

    fn selects_kind(&self, change: &Change<'_>) -> bool {
        let kinds = &self.request.kinds;
        kinds.is_empty() || kinds.contains(&(kind_of(change.action) as i32))
    }

    /// A count that depends on a guessed path or user would reveal who has changed which name.
    fn counts_hidden(&self) -> bool {
        let request = &self.request;
        let is_of_tree = request.in_force_below != 0 && request.user.is_none();
        self.top.is_empty() && (request.operation.is_some() || is_of_tree)
    }

    /// Returns the step without its id, or `None` if its place is not selected.
    fn step(
        &self,
        at: At<'_>,
        logged: &Logged,
        change: &Change<'_>,
        sides: &Sides,
    ) -> Result<Option<v1::UndoStep>, Refusal> {
        let is_below_top = |route: &Route| route.names.starts_with(&self.top);
        // A file without a name ends when it is released, so its creation needs no undo.
        let is_unnamed = change.action == FeedAction::Create && sides.is_empty();
        if is_unnamed || !(self.top.is_empty() || sides.routes().any(is_below_top)) {
            return Ok(None);
        }
        let is_undone = is_undone(at.snapshot, logged.lsn, change.inode).map_err(store_failed)?;
        let directory = self.request.in_force_below;
        if directory != 0 {
            let undoes = undone_by(&logged.record, change.inode) >= Some(self.request.from_lsn);
            if is_undone || undoes || !is_below(at.snapshot, sides, directory)? {
                return Ok(None);
            }
        }
        Ok(Some(v1::UndoStep {
            kind: kind_of(change.action) as i32,
            path_before: sides.before.as_ref().map(Route::path).unwrap_or_default(),
            path_after: sides.after.as_ref().map(Route::path).unwrap_or_default(),
            inode: change.inode,
            other_inode: Some(change.other_inode),
            tree: change.tree,
            is_undone,
            with_entries: change.action == FeedAction::Restore,
            ..v1::UndoStep::default()
        }))
    }

    /// Users see their own changes, and those that the feed would show with all paths (FOLD-U7).
    fn is_visible(
        &self,
        at: At<'_>,
        logged: &Logged,
        sides: &Sides,
        lister: Option<&Lister<'_, impl FeedSight>>,
    ) -> Result<bool, Refusal> {
        let record = &logged.record;
        let Some(lister) = lister.filter(|it| record.verified.is_none() || record.actor != it.name)
        else {
            return Ok(true);
        };
        for route in sides.routes() {
            let pairs = route.names.iter().zip(&self.top);
            let known = pairs.take_while(|(name, asked)| name == asked).count();
            if !lister
                .sight
                .sees_path(at, route.tree, &route.directories, known)?
            {
                return Ok(false);
            }
        }
        Ok(!sides.is_empty())
    }
}

/// Returns false if a directory was empty at its removal. The same record may have emptied it (FOLD-O2), so only the state
/// `after` that record shows this.
pub(super) fn left_entries(after: At<'_>, removal: &Change<'_>) -> Result<bool, Refusal> {
    Ok(after.place_row(removal.tree, removal.inode)?.is_some())
}

/// Returns the LSN before the removal of a directory, if the present state may no longer have its entries (FOLD-U9).
fn before_collection(
    snapshot: &Snapshot,
    lsn: u64,
    change: &Change<'_>,
) -> Result<Option<u64>, Refusal> {
    if change.action != FeedAction::Remove || change.kind != Some(v1::Kind::Directory as i32) {
        return Ok(None);
    }
    if !left_entries(At::lsn(snapshot, lsn)?, change)? {
        return Ok(None);
    }
    let own = directory_at(At::lsn(snapshot, lsn - 1)?, change.tree, change.inode)?;
    let place = At::head(snapshot).place_row(change.tree, change.inode)?;
    let retention_lsn = state::retention_lsn(snapshot).map_err(store_failed)?;
    let is_gone = place.is_none_or(|place| is_due(&place, retention_lsn));
    Ok((is_gone && own.is_some_and(|own| own.children > 0)).then_some(lsn - 1))
}

/// Returns the last pinned LSN before a removal, if the record has ended the row that the name had there. That also proves
/// that the record was not void (FOLD-U9).
fn last_pinned(
    snapshot: &Snapshot,
    lsn: u64,
    change: &Change<'_>,
) -> Result<Option<u64>, ViewError> {
    let (FeedAction::Remove, Some(at)) = (change.action, change.before) else {
        return Ok(None);
    };
    let points = pins::points(snapshot)?.unwrap_or_default();
    let Some(pinned) = points.into_iter().rfind(|pinned| *pinned < lsn) else {
        return Ok(None);
    };
    let (from, to) = keys::history_until(&keys::entry(change.tree, at.parent, at.name), pinned);
    let row = snapshot
        .scan(Keyspace::History, &from, &to)
        .next()
        .transpose()?;
    let until = row.map(|(_, row)| rows::until(&row)).transpose()?;
    Ok((until == Some(lsn)).then_some(pinned))
}

fn kind_of(action: FeedAction) -> UndoKind {
    match action {
        FeedAction::Create | FeedAction::Link | FeedAction::Restore => UndoKind::Create,
        FeedAction::Write => UndoKind::Write,
        FeedAction::Attributes => UndoKind::Attributes,
        FeedAction::Rename | FeedAction::Exchange => UndoKind::Rename,
        FeedAction::Remove => UndoKind::Delete,
        FeedAction::Unspecified | FeedAction::Existing => UndoKind::Unspecified,
    }
}

/// Returns the LSN of the change of this inode that the record undoes, if there is one.
fn undone_by(record: &v1::Record, inode: u64) -> Option<u64> {
    let mut kinds = record.mutations.iter().rev().map(|it| &it.kind);
    let changes = kinds.find_map(|kind| match kind {
        Some(Kind::Undone(undone)) => Some(&undone.changes),
        _ => None,
    })?;
    changes.iter().find(|it| it.inode == inode).map(|it| it.lsn)
}

/// Returns whether the place of a change was below a directory, or is now. An undone rename may have taken it back there.
fn is_below(snapshot: &Snapshot, sides: &Sides, directory: u64) -> Result<bool, Refusal> {
    let head = At::lsn(snapshot, snapshot.stamp.lsn)?;
    for route in sides.routes() {
        let Some(parent) = route.directories.last() else {
            continue;
        };
        if route.directories.contains(&directory)
            || walk::above(&head, route.tree, *parent)?.is_some_and(|it| it.contains(&directory))
        {
            return Ok(true);
        }
    }
    Ok(false)
}
