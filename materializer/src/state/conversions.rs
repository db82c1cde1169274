//! Reads the conversions that are under way, and finds the extents that they still have to move (FOLD-B13).
use super::control::value;
use super::extent_groups::ExtentGroups;
use super::holds::{ExtentKey, extent};
use super::job_files::JobFiles;
use super::keys::{self, letter};
use super::rows::value_of;
use super::values::CancelledValue;
use crate::view::{Keyspace, Read, ViewError};
use dfs_wire::v1;
use dfs_wire::v1::redundancy::Rule;
use std::collections::BTreeMap;

/// Returns the conversions and merges in the order in which they began, each with the LSN of its record.
pub(crate) fn conversions(read: &dyn Read) -> Result<Vec<(u64, v1::ConversionBegun)>, ViewError> {
    let (from, to) = keys::all(letter::CONVERSION);
    let rows = read.scan(Keyspace::Control, &from, &to);
    rows.map(|row| {
        let (key, row) = row?;
        Ok((keys::last_number(&key), value_of(row)?))
    })
    .collect()
}

/// Returns the conversion or merge that began at this LSN, unless it is over.
pub(crate) fn conversion(
    read: &dyn Read,
    lsn: u64,
) -> Result<Option<v1::ConversionBegun>, ViewError> {
    value(read, &keys::control(letter::CONVERSION, &[lsn]))
}

/// Returns whether some files are to get another redundancy.
pub(crate) fn is_converting(read: &dyn Read) -> Result<bool, ViewError> {
    Ok(conversions(read)?.iter().any(|(_, begun)| !begun.merges))
}

/// Returns the LSNs of the last conversions and merges that were cancelled.
pub(crate) fn cancelled(read: &dyn Read) -> Result<Vec<u64>, ViewError> {
    let row = value::<CancelledValue>(read, &keys::control(letter::CANCELLED, &[]))?;
    Ok(row.unwrap_or_default().begun_lsns)
}

/// An extent in a group whose redundancy is not the wanted one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Convertible {
    pub(crate) id: ExtentKey,
    pub(crate) group: u64,
    pub(crate) length: u32,
    pub(crate) crc32c: u32,
}

/// The result of one step.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Found {
    pub(crate) extents: Vec<Convertible>,
    /// The bytes of the files that were searched, and the part of them that has the wanted redundancy.
    pub(crate) total_bytes: u64,
    pub(crate) done_bytes: u64,
    /// The search is over.
    pub(crate) is_last: bool,
}

/// Goes through the files of a conversion. The current content counts. Extents that were first used after the
/// conversion began stay as they were written, so that a conversion ends even if clients go on writing.
#[derive(Clone, Debug)]
pub(crate) struct Search {
    pub(crate) begun_lsn: u64,
    pub(crate) begun: v1::ConversionBegun,
    pub(crate) files: JobFiles,
}

impl Search {
    /// Searches the next entries and extents.
    pub(crate) fn next(&mut self, read: &dyn Read) -> Result<Found, ViewError> {
        let mut found = Found::default();
        let mut judge = Judge {
            read,
            begun_lsn: self.begun_lsn,
            begun: &self.begun,
            groups: ExtentGroups::new(read),
            fits: BTreeMap::new(),
        };
        let limit_ns = self.begun.modified_before_ns;
        found.is_last = self.files.next(read, |file, part| {
            let mtime_ns = file.value.attr.unwrap_or_default().mtime_ns;
            if limit_ns.is_some_and(|limit_ns| mtime_ns >= limit_ns) {
                return Ok(());
            }
            let mut extents = part.extents.iter();
            extents.try_for_each(|extent| judge.add(extent, &mut found))
        })?;
        Ok(found)
    }
}

/// Decides which extents have to move.
struct Judge<'a> {
    read: &'a dyn Read,
    begun_lsn: u64,
    begun: &'a v1::ConversionBegun,
    groups: ExtentGroups<'a>,
    /// True if the extents of a group stay there.
    fits: BTreeMap<u64, bool>,
}

impl Judge<'_> {
    fn add(&mut self, named: &v1::ExtentRef, found: &mut Found) -> Result<(), ViewError> {
        let Some(id) = named.extent else {
            return Ok(()); // a hole
        };
        let id = (id.session, id.counter);
        let group = self.groups.get(id)?.map_or(named.group, |at| at.group);
        let bytes = named.stored_share();
        if self.fits(group)? {
            found.done_bytes += bytes;
            found.total_bytes += bytes;
            return Ok(());
        }
        let made_before = |made| made <= self.begun_lsn;
        if extent(self.read, id)?.is_some_and(|extent| made_before(extent.made)) {
            found.total_bytes += bytes;
            found.extents.push(Convertible {
                id,
                group,
                length: named.stored_length,
                crc32c: named.crc32c,
            });
        }
        Ok(())
    }

    fn fits(&mut self, group: u64) -> Result<bool, ViewError> {
        if let Some(fits) = self.fits.get(&group) {
            return Ok(*fits);
        }
        let redundancy = super::group(self.read, group)?.and_then(|group| group.redundancy);
        let is_encoded = matches!(redundancy.and_then(|it| it.rule), Some(Rule::Rs(_)));
        let fits = redundancy == self.begun.redundancy || self.begun.only_copies && is_encoded;
        self.fits.insert(group, fits);
        Ok(fits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alone::{Alone, make, path, put};
    use crate::plan::control;
    use crate::plan::moves::{self, Move};
    use crate::plan::{Planning, Unplanned};
    use dfs_wire::Code;
    use dfs_wire::format::{CONVERTS, FORMAT};
    use dfs_wire::v1::mutate::Op;

    fn file(alone: &mut Alone, at: &str, counters: std::ops::Range<u64>) {
        let extents: Vec<_> = counters.map(|counter| alone.extent(counter, 10)).collect();
        let content = v1::Content {
            size: extents.len() as u64 * 10,
            extents,
            ..v1::Content::default()
        };
        alone.act(put(at, content)).unwrap();
    }

    fn redundancy(rule: Rule) -> Option<v1::Redundancy> {
        Some(v1::Redundancy { rule: Some(rule) })
    }

    fn convert(at: &str, rule: Rule) -> Op {
        Op::Convert(v1::Convert {
            path: path(at),
            redundancy: redundancy(rule),
            only_copies: false,
        })
    }

    /// Searches everything for the only conversion.
    fn search(alone: &Alone) -> Found {
        let read = alone.snapshot();
        let (begun_lsn, begun) = conversions(read).unwrap().remove(0);
        let files = JobFiles::begin(read, &begun).unwrap().unwrap();
        let mut search = Search {
            begun_lsn,
            begun,
            files,
        };
        let mut all = Found::default();
        while !all.is_last {
            let found = search.next(read).unwrap();
            all.extents.extend(found.extents);
            all.total_bytes += found.total_bytes;
            all.done_bytes += found.done_bytes;
            all.is_last = found.is_last;
        }
        all
    }

    fn counters(found: &Found) -> Vec<u64> {
        let mut counters: Vec<u64> = found.extents.iter().map(|extent| extent.id.1).collect();
        counters.sort_unstable();
        counters
    }

    fn planning(alone: &Alone) -> Planning<'_> {
        Planning {
            overlay: &alone.overlay,
            folded: alone.snapshot(),
        }
    }

    /// Moves the first extents of the session to a group with this redundancy.
    fn move_to(alone: &mut Alone, rule: Rule, extents: u32) {
        let from_group = alone.group;
        let wanted = v1::Group {
            redundancy: redundancy(rule),
            ..v1::Group::default()
        };
        let mut ids = alone.ids.clone();
        let (to_group, opened) = control::open_group(&alone.context(), &mut ids, wanted);
        alone.ids = ids;
        alone.fly(opened);
        let closed = control::close_group(&alone.context(), from_group);
        alone.fly(closed);
        alone.land_all();
        let frozen = alone.freeze(from_group);
        alone.fly(frozen);
        alone.land_all();
        let moved = Move {
            from_group,
            to_group,
            extents: vec![v1::ExtentRun {
                session: alone.session,
                first_counter: 0,
                extents,
            }],
        };
        let moved = moves::move_extents(planning(alone), moved, &alone.context());
        alone.fly(moved.unwrap());
        alone.land_all();
    }

    #[test]
    fn a_conversion_finds_what_was_below_its_directory() {
        let mut alone = Alone::in_format(FORMAT);
        alone.act(make("d/e")).unwrap();
        file(&mut alone, "d/a", 0..100);
        file(&mut alone, "d/e/b", 100..102);
        file(&mut alone, "c", 102..104);
        let lsn = alone.act(convert("d", Rule::Replicated(2))).unwrap();
        file(&mut alone, "d/late", 104..105);
        let rename = v1::Rename {
            from: path("d"),
            to: path("x"),
            no_replace: true,
        };
        alone.act(Op::Rename(rename)).unwrap();
        let found = search(&alone);
        assert_eq!(counters(&found), (0..102).collect::<Vec<_>>());
        assert_eq!((found.done_bytes, found.total_bytes), (0, 1020));
        move_to(&mut alone, Rule::Replicated(2), 100);
        let found = search(&alone);
        assert_eq!(counters(&found), [100, 101]);
        assert_eq!((found.done_bytes, found.total_bytes), (1000, 1020));
        let ended = control::conversion_ended(&alone.context(), lsn);
        alone.fly(ended);
        alone.land_all();
        assert!(conversions(alone.snapshot()).unwrap().is_empty());
    }

    #[test]
    fn the_last_request_for_a_file_counts() {
        let mut alone = Alone::in_format(FORMAT);
        file(&mut alone, "f", 0..2);
        alone.act(convert("f", Rule::Replicated(2))).unwrap();
        let lsn = alone.act(convert("f", Rule::Replicated(4))).unwrap();
        let left = conversions(alone.snapshot()).unwrap();
        assert_eq!((left.len(), left[0].0), (1, lsn));
        move_to(&mut alone, Rule::Replicated(4), 2);
        assert!(search(&alone).extents.is_empty());
    }

    #[test]
    fn files_that_were_modified_lately_stay_if_only_cold_ones_are_wanted() {
        let mut alone = Alone::in_format(FORMAT);
        file(&mut alone, "cold", 0..2);
        alone.now_ns += 1;
        file(&mut alone, "hot", 2..4);
        let cold = v1::ConvertCold {
            convert: Some(v1::Convert {
                redundancy: redundancy(Rule::Replicated(2)),
                ..v1::Convert::default()
            }),
            modified_before_ns: alone.now_ns,
        };
        alone.act(Op::ConvertCold(cold.clone())).unwrap();
        let found = search(&alone);
        assert_eq!((counters(&found), found.total_bytes), (vec![0, 1], 20));
        let all = alone.act(convert("", Rule::Replicated(2))).unwrap();
        let again = alone.act(Op::ConvertCold(cold)).unwrap();
        let left = conversions(alone.snapshot()).unwrap();
        assert!(left.iter().map(|(lsn, _)| *lsn).eq([all, again]));
    }

    #[test]
    fn older_builds_and_impossible_policies_are_respected() {
        let mut alone = Alone::in_format(CONVERTS - 1);
        file(&mut alone, "f", 0..2);
        let mut refused = |rule| match alone.act(convert("f", rule)) {
            Err(Unplanned::Refused(refusal)) => refusal.code(),
            other => panic!("{other:?}"),
        };
        assert_eq!(refused(Rule::Replicated(2)), Code::State);
        alone.raise_format(FORMAT);
        let mut refused = |rule| match alone.act(convert("f", rule)) {
            Err(Unplanned::Refused(refusal)) => refusal.code(),
            other => panic!("{other:?}"),
        };
        assert_eq!(refused(Rule::Replicated(0)), Code::Invalid);
    }
}
