//! Goes through the extents of the files that a conversion or a merge names, in steps of bounded work.
use super::content::{self, Part};
use super::detached::{Below, Descent, Directory};
use super::values::EntryValue;
use super::{keys, rows, walk};
use crate::view::{Keyspace, Read, Snapshot, ViewError};
use dfs_wire::limits::PART_EXTENTS;
use dfs_wire::v1;

/// The number of entries and extents that are read in one step. This takes some milliseconds.
const ROWS_PER_STEP: usize = 4096;
/// The number of entries of a directory that are read together.
const ENTRIES: usize = 256;

/// The name under which a search has met a file.
#[derive(Clone, Debug)]
pub(super) struct FileName {
    parent: u64,
    name: Box<[u8]>,
    inode: u64,
}

impl FileName {
    pub(super) fn of(file: &Below) -> FileName {
        FileName {
            parent: file.parent,
            name: Box::from(&file.name[..]),
            inode: file.value.inode,
        }
    }

    /// Returns `None` if the file no longer has this name.
    fn entry(&self, read: &dyn Read, tree: u64) -> Result<Option<EntryValue>, ViewError> {
        let key = keys::entry(tree, self.parent, &self.name);
        let entry = rows::current::<EntryValue>(read, Keyspace::Head, &key)?;
        Ok(entry.map(|it| it.value).filter(|it| it.inode == self.inode))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct JobFiles {
    pub(super) tree: u64,
    /// The file or directory that the job names.
    inode: u64,
    /// Everything below a directory.
    below: Option<Descent>,
    /// The files that come next, each with the first byte whose extents were not visited yet.
    files: Vec<(Below, u64)>,
}

impl JobFiles {
    /// Returns `None` if the entry is not where the record names it, or if it has been removed.
    pub(crate) fn begin(
        read: &dyn Read,
        begun: &v1::ConversionBegun,
    ) -> Result<Option<JobFiles>, ViewError> {
        let (tree, inode) = (begun.tree, begun.inode);
        let everything = JobFiles {
            tree,
            inode,
            below: Some(Descent::new(Directory { tree, inode })),
            files: Vec::new(),
        };
        let key = keys::entry(tree, begun.parent, &begun.name);
        let entry = rows::current::<EntryValue>(read, Keyspace::Head, &key)?;
        match entry
            .map(|entry| entry.value)
            .filter(|entry| entry.inode == inode)
        {
            Some(value) if value.kind() != v1::Kind::Directory => {
                let (parent, name) = (begun.parent, begun.name.clone());
                let file = whole(
                    read,
                    tree,
                    Below {
                        parent,
                        name,
                        value,
                    },
                )?;
                let files = file.into_iter().map(|file| (file, 0)).collect();
                Ok(Some(JobFiles {
                    tree,
                    inode,
                    below: None,
                    files,
                }))
            }
            Some(_) => Ok(Some(everything)),
            None => {
                // The skeleton has the place of each directory.
                let place = walk::current_place(read, tree, inode)?;
                Ok(place.filter(|place| !place.detached).map(|_| everything))
            }
        }
    }

    /// Visits the next parts of files, and says whether each file still has its name. If not, its extents may have been
    /// reaped. Returns true at the end.
    pub(crate) fn next(
        &mut self,
        read: &Snapshot,
        mut visit: impl FnMut(&Below, Part, bool) -> Result<(), ViewError>,
    ) -> Result<bool, ViewError> {
        if let Some(below) = &mut self.below {
            below.leave_moved(read)?;
        }
        let (mut seen, mut left_over, mut is_there) = (0, self.files.len(), true);
        while seen < ROWS_PER_STEP {
            let Some((mut file, offset)) = self.files.pop() else {
                if seen > 0 && read.has_waited_long() {
                    break;
                }
                let below = self.below.as_mut();
                let entries = below.map(|below| below.next(read, ENTRIES)).transpose()?;
                let entries = entries.unwrap_or_default();
                if entries.is_empty() {
                    return Ok(true);
                }
                (seen, is_there) = (seen + entries.len(), true);
                for entry in entries {
                    self.files
                        .extend(whole(read, self.tree, entry)?.map(|file| (file, 0)));
                }
                continue;
            };
            if self.files.len() < left_over {
                left_over = self.files.len();
                is_there = self.refresh(read, &mut file)?;
            }
            let extents = PART_EXTENTS as usize;
            let wanted = content::Wanted { offset, extents };
            let part = content::part(read, self.tree, &file.value, None, wanted)?;
            seen += part.extents.len();
            let next = part.offset + content::length(&part.extents);
            let size = file
                .value
                .content
                .as_ref()
                .map_or(0, |content| content.size);
            visit(&file, part, is_there)?;
            if offset < next && next < size {
                self.files.push((file, next));
            }
        }
        Ok(false)
    }

    /// Returns whether a file that was visited still has that name, and the name still lies below the directory of the job.
    /// A job for a single file follows it everywhere.
    pub(super) fn still_has(&self, read: &dyn Read, file: &FileName) -> Result<bool, ViewError> {
        let (tree, inode) = (self.tree, self.inode);
        if file.inode == inode {
            return Ok(true);
        }
        let top = Directory { tree, inode };
        Ok(top.contains(read, file.parent)? && file.entry(read, tree)?.is_some())
    }

    /// Reads a file that is left from an earlier step again, because its chunk rows may have changed since. One that was
    /// renamed or removed stays as it was seen, and the result is false.
    fn refresh(&self, read: &dyn Read, file: &mut Below) -> Result<bool, ViewError> {
        if let Some(entry) = FileName::of(file).entry(read, self.tree)? {
            file.value = with_shared(read, self.tree, entry)?;
            return Ok(true);
        }
        Ok(false)
    }
}

/// Returns the file with what it shares with its other names; `None` if it has no extents.
fn whole(read: &dyn Read, tree: u64, entry: Below) -> Result<Option<Below>, ViewError> {
    let value = with_shared(read, tree, entry.value)?;
    let is_file = value.kind() == v1::Kind::File && content::is_in_extents(&value);
    Ok(is_file.then_some(Below { value, ..entry }))
}

fn with_shared(read: &dyn Read, tree: u64, entry: EntryValue) -> Result<EntryValue, ViewError> {
    if !entry.linked {
        return Ok(entry);
    }
    let own = rows::current(read, Keyspace::Head, &keys::own(tree, entry.inode))?;
    Ok(own.map_or(entry, |own| own.value))
}
