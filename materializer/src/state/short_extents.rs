//! Finds successive short extents of a file that one extent can replace (FOLD-B17).
use super::content::{self, Part};
use super::detached::Below;
use super::extent_groups;
use super::holds::is_shared;
use super::job_files::JobFiles;
use crate::view::{Read, ViewError};
use dfs_wire::limits::EXTENT_BYTES_MAX;
use dfs_wire::v1;
use std::collections::BTreeMap;

/// Longer extents stay as they are. Any two shorter ones fit into one extent.
const SHORT_BYTES: u32 = EXTENT_BYTES_MAX as u32 / 2;
/// With the other extents of their first and last chunk row, these are fewer than one record releases (FOLD-W4).
const EXTENTS_PER_RUN: usize = content::EXTENTS_PER_RECORD / 2;

/// Two or more extents that follow each other in a file, or a single patch.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ShortRun {
    /// The directory and the name of the file.
    pub(crate) path: v1::Path,
    pub(crate) offset: u64,
    /// The extents, with their current groups.
    pub(crate) extents: Vec<v1::ExtentRef>,
    /// The patches of the file. Some of the extents may stand for them.
    pub(crate) patches: Vec<v1::Patch>,
    /// All of them have this redundancy.
    pub(crate) redundancy: Option<v1::Redundancy>,
    /// The newest fork when the run was found, or 0.
    pub(crate) fork_lsn: u64,
}

impl ShortRun {
    pub(crate) fn bytes(&self) -> u64 {
        content::length(&self.extents)
    }

    /// Returns the codec of the compressed extents among them. The others may have been too short to be compressed.
    pub(crate) fn codec(&self) -> v1::Codec {
        let compressed = self.extents.iter().rfind(|extent| extent.is_compressed());
        compressed.map_or(v1::Codec::None, v1::ExtentRef::codec)
    }
}

/// The result of one step.
#[derive(Debug, Default)]
pub(crate) struct ShortRuns {
    pub(crate) runs: Vec<ShortRun>,
    /// The search is over.
    pub(crate) is_last: bool,
}

/// Returns the newest fork of any branch, or 0.
pub(crate) fn newest_fork(read: &dyn Read) -> Result<u64, ViewError> {
    let branches = super::pins::of_kinds(read, |kind| kind == v1::NamedPinKind::Branch)?;
    Ok(branches.iter().map(|pin| pin.lsn).max().unwrap_or(0))
}

/// Searches the next entries and extents.
pub(crate) fn short_runs(read: &dyn Read, files: &mut JobFiles) -> Result<ShortRuns, ViewError> {
    let mut finder = Finder {
        read,
        tree: files.tree,
        fork_lsn: newest_fork(read)?,
        redundancies: BTreeMap::new(),
        runs: Vec::new(),
    };
    let is_last = files.next(read, |file, part| finder.add(file, part))?;
    let runs = finder.runs;
    Ok(ShortRuns { runs, is_last })
}

struct Finder<'a> {
    read: &'a dyn Read,
    tree: u64,
    fork_lsn: u64,
    redundancies: BTreeMap<u64, Option<v1::Redundancy>>,
    runs: Vec<ShortRun>,
}

impl Finder<'_> {
    fn add(&mut self, file: &Below, mut part: Part) -> Result<(), ViewError> {
        let patches = content::patches(&file.value);
        let mut pairs = part.extents.windows(2);
        if patches.is_empty() && !pairs.any(|pair| pair.iter().all(is_short)) {
            return Ok(());
        }
        extent_groups::add(self.read, &mut part.extents)?;
        let moves_patches = !patches.is_empty() && self.is_in_no_branch(&part.extents)?;
        let (mut run, mut offset) = (None::<ShortRun>, part.offset);
        // A patch gets the redundancy of the stored extent before it, or else of the first one.
        let first = part.extents.iter().find(|extent| extent.extent.is_some());
        let mut group = first.map_or(0, |first| first.group);
        for extent in part.extents {
            let (begins, length) = (offset, u64::from(extent.length));
            offset += length;
            if extent.extent.is_some() {
                group = extent.group;
            }
            if !self.may_merge(&extent, moves_patches)? {
                self.end(run.take());
                continue;
            }
            let redundancy = self.redundancy(group)?;
            self.end(run.take_if(|run| {
                run.redundancy != redundancy
                    || run.extents.len() == EXTENTS_PER_RUN
                    || offset - run.offset > EXTENT_BYTES_MAX as u64
            }));
            let run = run.get_or_insert_with(|| ShortRun {
                path: v1::Path {
                    tree: self.tree,
                    base_inode: file.parent,
                    path: file.name.clone(),
                },
                offset: begins,
                extents: Vec::new(),
                patches: patches.to_vec(),
                redundancy,
                fork_lsn: self.fork_lsn,
            });
            run.extents.push(extent);
        }
        self.end(run);
        Ok(())
    }

    fn end(&mut self, run: Option<ShortRun>) {
        let gains = |run: &ShortRun| {
            run.extents.len() > 1 || run.extents.iter().any(v1::ExtentRef::is_patch)
        };
        self.runs.extend(run.filter(gains));
    }

    /// An extent that another file needs would stay, so its bytes would then be stored twice.
    fn may_merge(&self, extent: &v1::ExtentRef, moves_patches: bool) -> Result<bool, ViewError> {
        match extent.extent {
            Some(id) if is_short(extent) => Ok(!is_shared(
                self.read,
                (id.session, id.counter),
                self.fork_lsn,
            )?),
            _ => Ok(moves_patches && extent.is_patch()),
        }
    }

    /// Returns whether it is certain that no branch has this version of a file. Its merge would take moved patches for a write
    /// (FOLD-J6). Patches have no holds, so only an extent that nothing else has can show this.
    fn is_in_no_branch(&self, extents: &[v1::ExtentRef]) -> Result<bool, ViewError> {
        if self.fork_lsn == 0 {
            return Ok(true);
        }
        for id in extents.iter().filter_map(|it| it.extent) {
            if !is_shared(self.read, (id.session, id.counter), self.fork_lsn)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn redundancy(&mut self, group: u64) -> Result<Option<v1::Redundancy>, ViewError> {
        if let Some(known) = self.redundancies.get(&group) {
            return Ok(*known);
        }
        let found = group_redundancy(self.read, group)?;
        self.redundancies.insert(group, found);
        Ok(found)
    }
}

/// Groups of data formats below 4 name no redundancy. Each of their units has a copy.
pub(crate) fn group_redundancy(
    read: &dyn Read,
    group: u64,
) -> Result<Option<v1::Redundancy>, ViewError> {
    Ok(super::group(read, group)?.map(|group| {
        let rule = Some(v1::redundancy::Rule::Replicated(group.unit_ids.len() as u32));
        group.redundancy.unwrap_or(v1::Redundancy { rule })
    }))
}

/// Holes are not stored, so they are never short.
pub(crate) fn is_short(extent: &v1::ExtentRef) -> bool {
    extent.extent.is_some() && extent.length < SHORT_BYTES
}
