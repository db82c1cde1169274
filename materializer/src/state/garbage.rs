//! Finds extents that nothing refers to any more (FOLD-B3). The planner and the fold use the same check.
use super::Kept;
use super::control::session;
use super::holds::{ExtentKey, id_of};
use super::keys::{self, HOLDS_END};
use super::rows::value_of;
use super::values::HoldValue;
use crate::view::{Keyspace, Read, ViewError};
use bytes::Bytes;
use dfs_wire::v1;

/// The first format in which extents are removed from the block map. Below it, nothing is deleted.
pub(crate) const REAPED: u32 = 5;

/// An extent that no reader can reach, and that no writer can use again.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Garbage {
    pub(crate) id: ExtentKey,
    pub(crate) length: u32,
    /// The keys of its rows in the block map.
    pub(crate) holds: Vec<Bytes>,
}

/// The result of searching a part of the block map.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Found {
    pub(crate) garbage: Vec<Garbage>,
    /// The extent to continue from, or `None` at the end.
    pub(crate) next: Option<ExtentKey>,
    /// True if more extents will become garbage when their sessions end.
    pub(crate) awaits_sessions: bool,
}

struct Judge<'a> {
    read: &'a dyn Read,
    kept: &'a Kept,
    /// True if snapshots that were replaced are not needed either.
    with_snapshots: bool,
    /// The last session that was read, and whether it is open.
    session: Option<(u64, bool)>,
}

impl<'a> Judge<'a> {
    fn new(read: &'a dyn Read, kept: &'a Kept, with_snapshots: bool) -> Judge<'a> {
        Judge {
            read,
            kept,
            with_snapshots,
            session: None,
        }
    }

    /// Returns true if this row no longer makes the extent necessary for any state that can be read.
    fn is_over(&self, key: &[u8], hold: &HoldValue) -> bool {
        #[cfg(test)]
        if crate::mutants::on(crate::mutants::Mutant::FloorIgnored) {
            return hold.released != 0;
        }
        match keys::is_of_snapshot(key) {
            true => hold.released != 0 && self.with_snapshots,
            false => !self.kept.needs(hold),
        }
    }

    /// Returns whether a record may still name the extent, because its session is open.
    fn may_be_named(&mut self, id: u64) -> Result<bool, ViewError> {
        if let Some((known, is_open)) = self.session
            && known == id
        {
            return Ok(is_open);
        }
        let is_open = session(self.read, id)?.is_some();
        self.session = Some((id, is_open));
        Ok(is_open)
    }

    fn end(&mut self, over: Option<Garbage>, found: &mut Found) -> Result<(), ViewError> {
        let Some(extent) = over else { return Ok(()) };
        if self.may_be_named(extent.id.0)? {
            found.awaits_sessions = true;
        } else {
            found.garbage.push(extent);
        }
        Ok(())
    }
}

/// Searches about this many rows of the block map, beginning with an extent. The extents of replaced snapshots are garbage,
/// too.
pub(crate) fn garbage(read: &dyn Read, from: ExtentKey, rows: usize) -> Result<Found, ViewError> {
    let (session, counter) = from;
    let kept = Kept::of(read)?;
    let judge = Judge::new(read, &kept, true);
    find(judge, &first_row(session, counter), HOLDS_END, rows)
}

/// Returns the extents of a run that are garbage.
pub(crate) fn garbage_in(
    read: &dyn Read,
    kept: &Kept,
    run: &v1::ExtentRun,
    with_snapshots: bool,
) -> Result<Vec<Garbage>, ViewError> {
    let end = run.first_counter.saturating_add(run.extents.into());
    let (from, to) = (
        first_row(run.session, run.first_counter),
        first_row(run.session, end),
    );
    let judge = Judge::new(read, kept, with_snapshots);
    Ok(find(judge, &from, &to, usize::MAX)?.garbage)
}

fn first_row(session: u64, counter: u64) -> Vec<u8> {
    keys::hold(&v1::ExtentId { session, counter }, 0, 0)
}

fn find(mut judge: Judge<'_>, from: &[u8], to: &[u8], rows: usize) -> Result<Found, ViewError> {
    let read = judge.read;
    let mut found = Found::default();
    // The extent of the last rows, and its garbage unless one of these rows is still needed.
    let (mut last, mut over): (Option<ExtentKey>, Option<Garbage>) = (None, None);
    for (count, row) in read.scan(Keyspace::Blocks, from, to).enumerate() {
        let (key, row) = row?;
        let (id, hold) = (id_of(&key)?, value_of::<HoldValue>(row)?);
        let is_over = judge.is_over(&key, &hold);
        if last == Some(id) {
            match &mut over {
                Some(extent) if is_over => extent.holds.push(key),
                _ => over = None,
            }
            continue;
        }
        judge.end(over.take(), &mut found)?;
        if count >= rows {
            found.next = Some(id);
            return Ok(found);
        }
        last = Some(id);
        over = is_over.then(|| Garbage {
            id,
            length: hold.stored_length,
            holds: vec![key],
        });
    }
    judge.end(over, &mut found)?;
    Ok(found)
}
