//! `TotalsCounted`, `RulesSet` and `Reserved`: give a directory totals, rules and reservations (FOLD-Q2, FOLD-Q6).
use super::totals::{Difference, add, add_buckets, change};
use crate::fold::Stage;
use crate::state::totals::{self, DEPTH_MAX, TotalsValue, Weighed};
use crate::state::{keys, rows};
use crate::view::{Keyspace, Layer, Read, ViewError};
use bytes::Bytes;
use dfs_wire::v1;

/// Limits the step of the fold, even if a record names more entries.
const COUNTED_MAX: u32 = 4096;

/// The entries that a count has read, with their keys.
type Passed = Vec<(Bytes, Weighed)>;

/// Makes a count on trial, as if its record were the next one.
pub(crate) fn passed_by(
    folded: &dyn Read,
    counted: v1::TotalsCounted,
) -> Result<Passed, ViewError> {
    let (mut written, mut digest) = (Layer::default(), 0);
    count(
        &mut Stage::new(&mut written, folded, 0, 0, &mut digest),
        counted,
    )
}

/// Continues where the last count has stopped. A subdirectory is added to its parent once all of it is counted.
pub(super) fn count(
    stage: &mut Stage<'_>,
    counted: v1::TotalsCounted,
) -> Result<Passed, ViewError> {
    // Plans wait for the result.
    if stage.is_overlay() || totals::place(&stage.read(), counted.directory)?.is_none() {
        return Ok(Vec::new());
    }
    if !stage.has_totals {
        stage.has_totals = true;
        stage.put(Keyspace::Control, totals::USED, Some(&()))?;
    }
    let mut count = Count {
        left: counted.entries.clamp(1, COUNTED_MAX),
        links: Vec::new(),
        passed: Vec::new(),
    };
    let mut path = vec![counted.directory];
    while let Some(&directory) = path.last() {
        let mut row = match totals::of(&stage.read(), directory)? {
            Some(row) => row,
            None if count.takes_one() => TotalsValue::default().uncounted(),
            None => break,
        };
        let below = count.advance(&stage.read(), directory, &mut row)?;
        stage.put(Keyspace::Control, &totals::key(directory), Some(&row))?;
        match below {
            Some(below) if path.len() < DEPTH_MAX => path.push(below),
            None if row.is_exact() => path.truncate(path.len() - 1),
            _ => break,
        }
    }
    for key in count.links {
        stage.put(Keyspace::Control, &key, Some(&()))?;
    }
    Ok(count.passed)
}

/// The work of one record.
struct Count {
    left: u32,
    /// The keys for the names of linked files that it has passed.
    links: Vec<Vec<u8>>,
    passed: Passed,
}

impl Count {
    fn takes_one(&mut self) -> bool {
        let has_one = self.left > 0;
        self.left -= u32::from(has_one);
        has_one
    }

    /// Adds the next entries of a directory to its row. Returns a subdirectory that must be counted first.
    fn advance(
        &mut self,
        read: &dyn Read,
        directory: u64,
        row: &mut TotalsValue,
    ) -> Result<Option<u64>, ViewError> {
        let Some(next) = &row.next_name else {
            return Ok(None);
        };
        let (from, to) = keys::names_from(0, directory, next);
        for found in read.scan(Keyspace::Head, &from, &to) {
            let (key, value) = found?;
            let (name, entry) = (keys::name_of(&key), rows::decode::<Weighed>(&value)?.value);
            let (inode, is_linked) = (entry.inode, entry.linked);
            self.passed.push((key.clone(), entry.clone()));
            row.next_name = Some(Bytes::copy_from_slice(name));
            let Some(weight) = totals::weight(read, entry)? else {
                return Ok(Some(inode));
            };
            if !self.takes_one() {
                return Ok(None);
            }
            row.sums = totals::combine(row.sums, weight, u64::wrapping_add);
            if is_linked {
                self.links.push(totals::link_key(inode, directory, name));
            }
        }
        row.next_name = None;
        Ok(None)
    }
}

pub(super) fn set(stage: &mut Stage<'_>, set: &v1::RulesSet) -> Result<(), ViewError> {
    let Some(mut row) = totals::of(&stage.read(), set.directory)? else {
        return Ok(());
    };
    let (old, new) = (row.rules, set.rules.unwrap_or_default());
    row.rules = v1::DirectoryRules {
        object_lock: new.object_lock.or(old.object_lock),
        ..new
    };
    stage.put(Keyspace::Control, &totals::key(set.directory), Some(&row))?;
    let is_new_bucket = old.object_lock.is_none() && new.object_lock.is_some();
    match totals::place(&stage.read(), set.directory)? {
        Some(place) if is_new_bucket && !place.detached => {
            let one_more = Difference::between(totals::of_entries(0), totals::of_entries(1));
            add_buckets(stage, place.parent, one_more)
        }
        _ => Ok(()),
    }
}

pub(super) fn reserve(stage: &mut Stage<'_>, reserved: v1::Reserved) -> Result<(), ViewError> {
    let (session, directory) = (reserved.session, reserved.directory);
    let old = totals::reservation(&stage.read(), session, directory)?;
    let row = totals::of(&stage.read(), directory)?;
    let new = match (&row, reserved.is_spent) {
        (None, _) => 0,
        (Some(_), true) => old.saturating_sub(reserved.bytes),
        (Some(_), false) => reserved.bytes,
    };
    let between =
        |old, new| Difference::between(totals::of_reserved(old), totals::of_reserved(new));
    let reservation = TotalsValue {
        sums: totals::of_reserved(old),
        ..TotalsValue::default()
    };
    let key = totals::reservation_key(session, directory);
    change(stage, key, reservation, between(old, new))?;
    let Some(mut row) = row else {
        return Ok(());
    };
    // An undo may have brought the directory back without its reservations.
    let before = row.reserved_here;
    row.reserved_here = before.saturating_add(new).saturating_sub(old);
    stage.put(Keyspace::Control, &totals::key(directory), Some(&row))?;
    add(stage, directory, between(before, row.reserved_here))
}
