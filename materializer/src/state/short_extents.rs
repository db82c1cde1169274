//! Finds successive short extents of a file that one extent can replace (FOLD-B17).
use super::content::{self, Part};
use super::detached::Below;
use super::fetched_holds::with_holds;
use super::job_files::JobFiles;
use super::values::EntryValue;
use super::{extent_groups, holds, keys, rows, walk};
use crate::view::{Keyspace, Read, Snapshot, ViewError};
use dfs_wire::limits::EXTENT_BYTES_MAX;
use dfs_wire::{redundancy, v1};
use std::collections::BTreeMap;
use std::ops::Range;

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

/// The reason why short extents are not merged. `Damaged` and `Locked` show only when a run is merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Obstacle {
    Shared,
    Redundancy,
    Damaged,
    Locked,
    Changed,
}

/// Extents of one file that are not merged.
#[derive(Debug)]
pub(crate) struct LeftOut {
    /// The directory and the name of the file.
    pub(crate) path: v1::Path,
    pub(crate) extents: usize,
    pub(crate) obstacle: Obstacle,
}

/// The result of one step.
#[derive(Debug, Default)]
pub(crate) struct ShortRuns {
    pub(crate) runs: Vec<ShortRun>,
    pub(crate) left_out: Vec<LeftOut>,
    /// The search is over.
    pub(crate) is_last: bool,
}

/// Returns the newest fork of any branch, or 0.
pub(crate) fn newest_fork(read: &dyn Read) -> Result<u64, ViewError> {
    let branches = super::pins::of_kinds(read, |kind| kind == v1::NamedPinKind::Branch)?;
    Ok(branches.iter().map(|pin| pin.lsn).max().unwrap_or(0))
}

/// Searches the next entries and extents.
pub(crate) fn short_runs(read: &Snapshot, files: &mut JobFiles) -> Result<ShortRuns, ViewError> {
    let (tree, mut parts, mut found) = (files.tree, Vec::new(), ShortRuns::default());
    found.is_last = files.next(read, |file, part, is_there| {
        let mut pairs = part.extents.windows(2);
        if !content::patches(&file.value).is_empty() || pairs.any(|pair| pair.iter().all(is_short))
        {
            match is_there {
                true => parts.push((file.clone(), part)),
                false => found.left_out.push(LeftOut {
                    path: path_of(tree, file),
                    extents: part
                        .extents
                        .iter()
                        .filter(|it| is_short(it) || it.is_patch())
                        .count(),
                    obstacle: Obstacle::Changed,
                }),
            }
        }
        Ok(())
    })?;
    let ids = parts
        .iter()
        .flat_map(|(file, part)| {
            let has_patches = !content::patches(&file.value).is_empty();
            part.extents
                .iter()
                .filter(move |it| has_patches || is_short(it))
        })
        .filter_map(|it| it.extent);
    let mut finder = Finder {
        read: &with_holds(read, ids.map(|id| (id.session, id.counter))),
        tree,
        fork_lsn: newest_fork(read)?,
        redundancies: BTreeMap::new(),
        found,
    };
    for (file, part) in parts {
        finder.add(&file, part)?;
    }
    Ok(finder.found)
}

fn path_of(tree: u64, file: &Below) -> v1::Path {
    v1::Path {
        tree,
        base_inode: file.parent,
        path: file.name.clone(),
    }
}

/// Successive short extents and patches that one extent can replace, or a single one that is shared.
struct Piece {
    bytes: Range<u64>,
    extents: Vec<v1::ExtentRef>,
    redundancy: Option<v1::Redundancy>,
    is_shared: bool,
}

impl Piece {
    fn obstacle_to(&self, next: &Piece) -> Option<Obstacle> {
        if self.redundancy != next.redundancy {
            return Some(Obstacle::Redundancy);
        }
        (self.is_shared || next.is_shared).then_some(Obstacle::Shared)
    }

    fn has_room_for(&self, next: &Piece) -> bool {
        self.bytes.end == next.bytes.start
            && self.extents.len() + next.extents.len() <= EXTENTS_PER_RUN
            && next.bytes.end - self.bytes.start <= EXTENT_BYTES_MAX as u64
    }

    /// A merge of only this piece would gain nothing.
    fn is_one_extent(&self) -> bool {
        matches!(&self.extents[..], [only] if !only.is_patch())
    }
}

/// Returns a reason for each shared patch, and for each extent that stays alone beside another such one.
fn obstacles(pieces: &[Piece]) -> Vec<Obstacle> {
    let of_patch = |it: &Piece| (it.is_shared && !it.is_one_extent()).then_some(Obstacle::Shared);
    let mut found: Vec<Option<Obstacle>> = pieces.iter().map(of_patch).collect();
    for (at, pair) in pieces.windows(2).enumerate() {
        if pair.iter().all(Piece::is_one_extent) && pair[0].has_room_for(&pair[1]) {
            let obstacle = pair[0].obstacle_to(&pair[1]);
            found[at] = found[at].or(obstacle);
            found[at + 1] = obstacle;
        }
    }
    found.into_iter().flatten().collect()
}

struct Finder<'a> {
    read: &'a dyn Read,
    tree: u64,
    fork_lsn: u64,
    redundancies: BTreeMap<u64, Option<v1::Redundancy>>,
    found: ShortRuns,
}

impl Finder<'_> {
    fn add(&mut self, file: &Below, part: Part) -> Result<(), ViewError> {
        let patches = content::patches(&file.value);
        let pieces = self.pieces(file, part)?;
        let path = path_of(self.tree, file);
        for same in obstacles(&pieces).chunk_by(|one, other| one == other) {
            self.found.left_out.push(LeftOut {
                path: path.clone(),
                extents: same.len(),
                obstacle: same[0],
            });
        }
        let gains = |piece: &Piece| !piece.is_shared && !piece.is_one_extent();
        for piece in pieces.into_iter().filter(gains) {
            self.found.runs.push(ShortRun {
                path: path.clone(),
                offset: piece.bytes.start,
                extents: piece.extents,
                patches: patches.to_vec(),
                redundancy: piece.redundancy,
                fork_lsn: self.fork_lsn,
            });
        }
        Ok(())
    }

    /// Joins the short extents and the patches of a part as far as possible.
    fn pieces(&mut self, file: &Below, mut part: Part) -> Result<Vec<Piece>, ViewError> {
        extent_groups::add(self.read, &mut part.extents)?;
        let moves_patches =
            !content::patches(&file.value).is_empty() && self.is_in_no_branch(&part.extents)?;
        let (mut pieces, mut offset) = (Vec::<Piece>::new(), part.offset);
        // A patch gets the redundancy of the stored extent before it, or else of the first one, or else of its directory.
        let first = part.extents.iter().find(|extent| extent.extent.is_some());
        let mut redundancy = match first {
            Some(first) => self.redundancy(first.group)?,
            None => self.policy(file.parent)?,
        };
        for extent in part.extents {
            let bytes = offset..offset + u64::from(extent.length);
            offset = bytes.end;
            if extent.extent.is_some() {
                redundancy = self.redundancy(extent.group)?;
            }
            let is_shared = match extent.extent {
                Some(id) if is_short(&extent) => self.is_shared(id)?,
                None if extent.is_patch() => !moves_patches,
                _ => continue,
            };
            let next = Piece {
                bytes,
                extents: vec![extent],
                redundancy,
                is_shared,
            };
            match pieces.last_mut() {
                Some(last) if last.has_room_for(&next) && last.obstacle_to(&next).is_none() => {
                    last.bytes.end = next.bytes.end;
                    last.extents.extend(next.extents);
                }
                _ => pieces.push(next),
            }
        }
        Ok(pieces)
    }

    /// An extent that another file needs would stay, so its bytes would then be stored twice.
    fn is_shared(&self, id: v1::ExtentId) -> Result<bool, ViewError> {
        holds::is_shared(self.read, (id.session, id.counter), self.fork_lsn)
    }

    /// Returns whether it is certain that no branch has this version of a file. Its merge would take moved patches for a write
    /// (FOLD-J6). Patches have no holds, so only an extent that nothing else has can show this.
    fn is_in_no_branch(&self, extents: &[v1::ExtentRef]) -> Result<bool, ViewError> {
        if self.fork_lsn == 0 {
            return Ok(true);
        }
        for id in extents.iter().filter_map(|it| it.extent) {
            if !self.is_shared(id)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the redundancy that a directory has or inherits.
    fn policy(&self, directory: u64) -> Result<Option<v1::Redundancy>, ViewError> {
        for (_, place) in walk::current_way_up(self.read, self.tree, directory)? {
            let key = keys::entry(self.tree, place.parent, &place.name);
            let row = rows::current::<EntryValue>(self.read, Keyspace::Head, &key)?;
            let mut xattrs = row.iter().flat_map(|row| &row.value.xattrs);
            if let Some(policy) = xattrs.find(|it| it.name == redundancy::ATTRIBUTE) {
                return Ok(v1::Redundancy::by_name(&String::from_utf8_lossy(&policy.value)).ok());
            }
        }
        Ok(None)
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
fn group_redundancy(read: &dyn Read, group: u64) -> Result<Option<v1::Redundancy>, ViewError> {
    Ok(super::group(read, group)?.map(|group| {
        let rule = Some(v1::redundancy::Rule::Replicated(group.unit_ids.len() as u32));
        group.redundancy.unwrap_or(v1::Redundancy { rule })
    }))
}

/// Holes are not stored, so they are never short.
fn is_short(extent: &v1::ExtentRef) -> bool {
    extent.extent.is_some() && extent.length < SHORT_BYTES
}
