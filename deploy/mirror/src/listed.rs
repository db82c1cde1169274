//! Keeps the lists of the units in a temporary file while a seed compares them with a state, because they grow with the
//! data. Everything here blocks on the disk.
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use dfs_wire::{Code, Refusal, v1};

use crate::placement::Counts;

const ROW_BYTES: u64 = 32;

/// The intact copies of some units.
pub(crate) struct Listed {
    file: File,
    /// The rows of each unit. They are sorted, as its list is.
    rows: BTreeMap<u64, Range<u64>>,
    /// By group.
    pub(crate) counts: BTreeMap<u64, Counts>,
}

/// Only a whole copy has a checksum that a record knows.
fn row_of(copy: &v1::ReportedExtent) -> Vec<u8> {
    let id = copy.extent.unwrap_or_default();
    let crc32c = if copy.shard == 0 { copy.crc32c } else { 0 };
    let mut row = [id.session.to_be_bytes(), id.counter.to_be_bytes()].concat();
    row.extend(copy.shard.to_be_bytes());
    row.extend(copy.group.to_be_bytes());
    row.extend(crc32c.to_be_bytes());
    row
}

fn failed(error: io::Error) -> Refusal {
    let what = "cannot keep the lists of the log units";
    let advice = "Check the disk of the materializer, and its free space";
    Refusal::new(Code::Unavailable, what, error.to_string()).advice(advice)
}

impl Listed {
    /// The file has no name, so nothing is left of it after a crash.
    pub(crate) fn new(dir: &Path) -> Result<Listed, Refusal> {
        std::fs::create_dir_all(dir).map_err(failed)?;
        Ok(Listed {
            file: tempfile::tempfile_in(dir).map_err(failed)?,
            rows: BTreeMap::new(),
            counts: BTreeMap::new(),
        })
    }

    /// Adds the next part of a list. The list of one unit must end before that of the next one begins.
    pub(crate) fn add(&mut self, unit: u64, part: &v1::ExtentReport) -> Result<(), Refusal> {
        let end = self.rows.values().map(|rows| rows.end).max().unwrap_or(0);
        let rows = self.rows.entry(unit).or_insert(end..end);
        if part.begins {
            rows.end = rows.start;
        }
        let mut bytes = Vec::new();
        for copy in part
            .list
            .iter()
            .filter(|it| it.state() == v1::ExtentState::Held)
        {
            bytes.extend(row_of(copy));
            let of_group = self.counts.entry(copy.group).or_default();
            *of_group.entry((unit, copy.shard)).or_default() += 1;
        }
        self.file
            .write_all_at(&bytes, rows.end * ROW_BYTES)
            .map_err(failed)?;
        rows.end += bytes.len() as u64 / ROW_BYTES;
        Ok(())
    }

    /// Returns whether the unit has this copy; `None` if it was not asked.
    pub(crate) fn has(
        &self,
        unit: u64,
        copy: &v1::ReportedExtent,
    ) -> Result<Option<bool>, Refusal> {
        let Some(mut rows) = self.rows.get(&unit).cloned() else {
            return Ok(None);
        };
        let (wanted, mut row) = (row_of(copy), vec![0; ROW_BYTES as usize]);
        while !rows.is_empty() {
            let middle = rows.start.midpoint(rows.end);
            self.file
                .read_exact_at(&mut row, middle * ROW_BYTES)
                .map_err(failed)?;
            match row.cmp(&wanted) {
                std::cmp::Ordering::Equal => return Ok(Some(true)),
                std::cmp::Ordering::Less => rows.start = middle + 1,
                std::cmp::Ordering::Greater => rows.end = middle,
            }
        }
        Ok(Some(false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(counter: u64, crc32c: u32) -> v1::ReportedExtent {
        v1::ReportedExtent {
            extent: Some(v1::ExtentId {
                session: 1,
                counter,
            }),
            state: v1::ExtentState::Held as i32,
            group: 2,
            crc32c,
            ..v1::ReportedExtent::default()
        }
    }

    fn part(counters: &[u64], begins: bool) -> v1::ExtentReport {
        v1::ExtentReport {
            begins,
            list: counters.iter().map(|it| copy(*it, 7)).collect(),
            ..v1::ExtentReport::default()
        }
    }

    #[test]
    fn a_unit_has_the_copies_of_its_last_list_with_their_checksums() {
        let dir = tempfile::tempdir().unwrap();
        let mut listed = Listed::new(dir.path()).unwrap();
        listed.add(5, &part(&[1, 2, 3, 4, 5], true)).unwrap();
        listed.add(5, &part(&[2, 4], true)).unwrap();
        listed.add(5, &part(&[256], false)).unwrap();
        listed.add(3, &part(&[1], true)).unwrap();
        let held = |unit: u64, crc32c: u32| -> Vec<u64> {
            let all = 0..300;
            all.filter(|it| listed.has(unit, &copy(*it, crc32c)).unwrap() == Some(true))
                .collect()
        };
        assert_eq!((held(5, 7), held(3, 7)), (vec![2, 4, 256], vec![1]));
        assert!(held(5, 8).is_empty());
        assert_eq!(listed.has(4, &copy(1, 7)).unwrap(), None);
    }
}
