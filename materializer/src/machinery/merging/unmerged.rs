//! Counts the short extents that a merge leaves out, and names the first of their files (FOLD-B17).
use std::collections::BTreeMap;

use bytes::Bytes;
use dfs_wire::limits::PATH_BYTES_MAX;
use dfs_wire::v1;

use crate::state::{LeftOut, Obstacle, walk};
use crate::view::{Read, ViewError};

/// The number of files that are named for each reason. Every status has these paths.
const NAMED_MAX: usize = 10;

fn why(obstacle: Obstacle) -> &'static str {
    match obstacle {
        Obstacle::Shared => "a copy or a branch may share bytes with them",
        Obstacle::Redundancy => "their redundancies differ",
        Obstacle::Damaged => "some of their bytes could not be read or verified",
        Obstacle::Locked => "a locked object without a checksum would lose its lock",
        Obstacle::Changed => "clients changed the files during the merge",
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
    /// The extents of a file must be added one after the other.
    pub(super) fn add(&mut self, left_out: LeftOut) {
        let tally = self.0.entry(left_out.obstacle).or_default();
        tally.extents += left_out.extents as u64;
        let file = left_out.path;
        if tally.last.as_ref() != Some(&file) {
            tally.files += 1;
            if tally.named.len() < NAMED_MAX {
                tally.named.push(file.clone());
            }
            tally.last = Some(file);
        }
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
                why: why(*obstacle).into(),
                extents: tally.extents,
                files: tally.files,
                paths,
            });
        }
        Ok(report)
    }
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
