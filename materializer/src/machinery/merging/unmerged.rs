//! Counts the short extents that a merge leaves out, and names the first of their files (FOLD-B17).
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dfs_wire::limits::PATH_BYTES_MAX;
use dfs_wire::v1;

use crate::state::{JobFiles, ShortRun, extent_groups, group_redundancy, is_short, walk};
use crate::view::{Read, ViewError};

/// The number of files that are named for each reason. Every status has these paths.
const NAMED_MAX: usize = 10;

/// The reason why short extents are not merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    Shared,
    Redundancy,
    Damaged,
    Locked,
    Changed,
}

impl Obstacle {
    fn why(self) -> &'static str {
        match self {
            Obstacle::Shared => "a copy or a branch may share bytes with them",
            Obstacle::Redundancy => "their redundancies differ",
            Obstacle::Damaged => "some of their bytes could not be read or verified",
            Obstacle::Locked => "a locked object without a checksum would lose its lock",
            Obstacle::Changed => "clients changed the files during the merge",
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Unmerged(BTreeMap<Obstacle, Tally>);

#[derive(Clone, Debug, Default)]
struct Tally {
    extents: u64,
    files: u64,
    named: Vec<v1::Path>,
    last: Option<v1::Path>,
}

impl Unmerged {
    /// `file` is a directory and a name. The extents of a file must be added one after the other.
    pub(super) fn add(&mut self, obstacle: Obstacle, file: v1::Path, extents: usize) {
        let tally = self.0.entry(obstacle).or_default();
        tally.extents += extents as u64;
        if tally.last.as_ref() != Some(&file) {
            tally.files += 1;
            if tally.named.len() < NAMED_MAX {
                tally.named.push(file.clone());
            }
            tally.last = Some(file);
        }
    }

    /// Adds the extents that the next step of the search has passed over. `runs` are those that it has found in the same state.
    pub(super) fn add_passed(
        &mut self,
        read: &dyn Read,
        tree: u64,
        mut files: JobFiles,
        runs: &[ShortRun],
    ) -> Result<(), ViewError> {
        let mut in_runs = BTreeSet::new();
        for run in runs {
            let offsets = offsets(run.offset, &run.extents);
            in_runs.extend(offsets.map(|at| (run.path.base_inode, run.path.path.clone(), at)));
        }
        let searched = files.next(read, |file, mut part| {
            let is_passed = |at| !in_runs.contains(&(file.parent, file.name.clone(), at));
            let passed: Vec<bool> = offsets(part.offset, &part.extents).map(is_passed).collect();
            for obstacle in obstacles(read, &mut part.extents, &passed)? {
                let path = v1::Path {
                    tree,
                    base_inode: file.parent,
                    path: file.name.clone(),
                };
                self.add(obstacle, path, 1);
            }
            Ok(())
        });
        searched.map(drop)
    }

    /// Returns a row for each reason. `lsn` is the record that began the merge.
    pub(super) fn report(
        &self,
        read: &dyn Read,
        lsn: u64,
    ) -> Result<Vec<v1::UnmergedExtents>, ViewError> {
        let mut report = Vec::new();
        for (obstacle, tally) in &self.0 {
            let mut paths = Vec::new();
            for file in &tally.named {
                paths.extend(whole_path(read, file)?);
            }
            paths.sort();
            report.push(v1::UnmergedExtents {
                lsn,
                why: obstacle.why().into(),
                extents: tally.extents,
                files: tally.files,
                paths,
            });
        }
        Ok(report)
    }
}

/// Returns the first byte of each extent.
fn offsets(first: u64, extents: &[v1::ExtentRef]) -> impl Iterator<Item = u64> {
    extents.iter().scan(first, |next, extent| {
        let begins = *next;
        *next += u64::from(extent.length);
        Some(begins)
    })
}

/// Returns a reason for each extent that is in no run (`passed`), although it is a patch, or would fit into one extent with
/// its neighbor. Only sharing and different redundancies keep such extents out of a run.
fn obstacles(
    read: &dyn Read,
    extents: &mut [v1::ExtentRef],
    passed: &[bool],
) -> Result<Vec<Obstacle>, ViewError> {
    let mut found = BTreeMap::new();
    for at in (0..extents.len()).filter(|at| passed[*at]) {
        if extents[at].is_patch() {
            found.insert(at, Obstacle::Shared);
        }
        if at == 0 || !passed[at - 1] || !extents[at - 1..=at].iter().all(is_short) {
            continue;
        }
        let pair = &mut extents[at - 1..=at];
        extent_groups::add(read, pair)?;
        let redundancy = |extent: &v1::ExtentRef| group_redundancy(read, extent.group);
        let obstacle = match redundancy(&pair[0])? == redundancy(&pair[1])? {
            true => Obstacle::Shared,
            false => Obstacle::Redundancy,
        };
        found.entry(at - 1).or_insert(obstacle);
        found.insert(at, obstacle);
    }
    Ok(found.into_values().collect())
}

/// Returns `None` if a directory above the file was removed, or if the path is too long.
fn whole_path(read: &dyn Read, file: &v1::Path) -> Result<Option<Bytes>, ViewError> {
    let place = |at: u64| walk::current_place(read, file.tree, at);
    let Some(mut names) = walk::names_to(file.base_inode, place)? else {
        return Ok(None);
    };
    names.push(file.path.clone());
    let path: Vec<u8> = names.join(&b'/');
    Ok((path.len() <= PATH_BYTES_MAX).then(|| [&b"/"[..], &path[..]].concat().into()))
}
