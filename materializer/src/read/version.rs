//! An earlier version of an entry, with everything that a plan needs to bring it back (FOLD-U3, FOLD-U8).
use super::same_bytes::Compared;
use super::undo::readable;
use super::{At, forgotten};
use crate::state::content::{self, EXTENTS_PER_RECORD, RELEASED_AT_ONCE, Wanted};
use crate::state::copying;
use crate::state::keys;
use crate::state::rows::Versioned;
use crate::state::values::{DirectoryValue, EntryValue, PlaceValue};
use crate::state::walk::{self, Located, Names, Operation, store_failed};
use crate::view::Snapshot;
use bytes::Bytes;
use dfs_wire::contents::{extents_in, patches_in};
use dfs_wire::{Code, Refusal, v1};
use prost::Message;
use std::ops::Range;

/// A name in a directory. It is empty for the root, and for a file that is named by its inode.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name {
    pub(crate) tree: u64,
    pub(crate) parent: u64,
    pub(crate) name: Bytes,
}

impl Name {
    pub(crate) fn of(located: &Located) -> Name {
        Name {
            tree: located.tree,
            parent: located.parent,
            name: located.name.clone(),
        }
    }

    /// Returns the name of the row that the names of a file share.
    pub(crate) fn of_inode(tree: u64, inode: u64) -> Name {
        Name {
            tree,
            parent: inode,
            name: Bytes::new(),
        }
    }

    /// Returns the place, without its entry.
    pub(crate) fn located(&self) -> Located {
        Located {
            tree: self.tree,
            parent: self.parent,
            name: self.name.clone(),
            entry: None,
            above: None,
        }
    }
}

/// An entry as it was at one LSN.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) lsn: u64,
    /// The newest state when it was read.
    pub(crate) folded_lsn: u64,
    pub(crate) at: Name,
    /// A directory has the mtime of its own row here.
    pub(crate) entry: EntryValue,
    pub(crate) has_entries: bool,
    pub(crate) bytes: OldBytes,
    pub(super) compared: Option<Compared>,
    /// The same bytes after their patches have moved to extents, if a comparison has needed them.
    pub(super) settled: Option<Box<Version>>,
}

/// The bytes of a version, as far as they were read.
#[derive(Clone, Debug)]
pub(crate) enum OldBytes {
    Unread,
    /// The extents of a large content are not listed (FOLD-W5).
    Whole {
        content: v1::Content,
        source: Option<v1::ContentSource>,
    },
    /// The bytes that splices have replaced by `length` others.
    Range {
        offset: u64,
        length: u64,
        content: v1::Content,
    },
}

impl Version {
    /// Reads the entry without its bytes. Refuses if the name has none.
    pub(super) fn read(state: At<'_>, at: Name) -> Result<Version, Refusal> {
        let row = state.entry(at.tree, at.parent, &at.name)?;
        let lsn = state.lsn;
        let missing = || {
            let name = String::from_utf8_lossy(&at.name);
            let what = format!("the entry `{name}` of directory {}", at.parent);
            Refusal::new(
                Code::NotFound,
                what,
                format!("it did not exist at LSN {lsn}"),
            )
        };
        let mut entry = row.ok_or_else(missing)?.value;
        let mut has_entries = false;
        if entry.kind() == v1::Kind::Directory
            && let Some(own) = directory_at(state, at.tree, entry.inode)?
        {
            entry.attr.get_or_insert_default().mtime_ns = own.mtime_ns;
            has_entries = own.children > 0;
        }
        Ok(Version {
            lsn,
            folded_lsn: state.snapshot.stamp.lsn,
            at,
            entry,
            has_entries,
            bytes: OldBytes::Unread,
            compared: None,
            settled: None,
        })
    }

    /// Reads the entry at a path, with its bytes.
    pub(crate) fn of_path(state: At<'_>, path: &v1::Path) -> Result<Version, Refusal> {
        let verb = "restore";
        let operation = Operation { verb, path };
        let located = walk::locate(&state, operation)?;
        if located.entry.is_none() {
            return Err(operation.not_found().at(state.lsn));
        }
        let version = Version::read(state, Name::of(&located))?.with_bytes(state)?;
        version.check_kept(state.snapshot, path)?;
        Ok(version)
    }

    /// Refuses if its bytes were read, and are no longer kept because history is off (FOLD-K8).
    pub(super) fn check_kept(&self, snapshot: &Snapshot, path: &v1::Path) -> Result<(), Refusal> {
        if matches!(self.bytes, OldBytes::Unread) || !content::is_in_extents(&self.entry) {
            return Ok(());
        }
        forgotten::check_whole_file(At::lsn(snapshot, self.lsn)?, path, &self.entry)
    }

    pub(super) fn with_bytes(mut self, state: At<'_>) -> Result<Version, Refusal> {
        let entry = &self.entry;
        if entry.kind() != v1::Kind::File || entry.special.is_some() {
            return Ok(self);
        }
        self.bytes = match self.is_large(state)? {
            true => self.large_bytes(),
            false => OldBytes::Whole {
                content: state.content(self.at.tree, entry).map_err(store_failed)?,
                source: None,
            },
        };
        Ok(self)
    }

    /// Returns all bytes of a large file.
    pub(crate) fn large_bytes(&self) -> OldBytes {
        OldBytes::Whole {
            content: self.entry.content.clone().unwrap_or_default(),
            source: Some(copying::source(self.at.tree, &self.entry, self.lsn)),
        }
    }

    /// Reads only the range that splices have replaced, if the file is large, so that the undo costs as much as the
    /// change (FOLD-W1). `written` is the number of bytes that are there instead.
    pub(super) fn with_replaced(
        mut self,
        state: At<'_>,
        range: Range<u64>,
        written: u64,
    ) -> Result<Version, Refusal> {
        if !self.is_large(state)? {
            return self.with_bytes(state);
        }
        let (offset, size) = (range.start, range.end - range.start);
        let mut extents = Vec::new();
        if size > 0 {
            let wanted = Wanted {
                offset,
                extents: EXTENTS_PER_RECORD + 1,
            };
            let part = content::part(
                state.snapshot,
                self.at.tree,
                &self.entry,
                Some(state.lsn),
                wanted,
            );
            let part = part.map_err(store_failed)?;
            extents = extents_in(&part.extents, offset - part.offset..range.end - part.offset);
            state.add_groups(&mut extents).map_err(store_failed)?;
        }
        if content::length(&extents) != size {
            return self.with_bytes(state);
        }
        let mut patches = patches_in(content::patches(&self.entry), range);
        for patch in &mut patches {
            patch.offset -= offset;
        }
        let mut content = v1::Content {
            size,
            extents,
            ..v1::Content::default()
        };
        content.set_patches(patches);
        self.bytes = OldBytes::Range {
            offset,
            length: written,
            content,
        };
        Ok(self)
    }

    fn is_large(&self, state: At<'_>) -> Result<bool, Refusal> {
        content::is_released_later(state.snapshot, &self.entry).map_err(store_failed)
    }

    /// Returns the last version of this directory, if it is detached now. Its entries come back as they were then, so
    /// it must get the permissions that protected them then (FOLD-U6).
    pub(crate) fn before_removal(&self, snapshot: &Snapshot) -> Result<Option<Version>, Refusal> {
        if self.entry.kind() != v1::Kind::Directory {
            return Ok(None);
        }
        let tree = self.at.tree;
        let place = At::head(snapshot).place_row(tree, self.entry.inode)?;
        let Some(place) = place.filter(|place| place.value.detached) else {
            return Ok(None);
        };
        let PlaceValue { parent, name, .. } = place.value;
        let state = readable(snapshot, place.lsn - 1)?;
        let last = state.map(|state| Version::read(state, Name { tree, parent, name }));
        last.transpose()
    }

    pub(super) fn weight(&self) -> usize {
        let range = match &self.bytes {
            OldBytes::Range { content, .. } => content.encoded_len(),
            _ => 0,
        };
        let settled = self
            .settled
            .as_ref()
            .map_or(0, |it| it.weight() + it.entry.chunked_extents as usize);
        weight_of(&self.entry) + range + settled + self.compared.map_or(0, |it| it.extents)
    }
}

/// Returns about how many bytes a record needs for an entry. The work of its fold grows in the same way.
fn weight_of(entry: &EntryValue) -> usize {
    const EXTENT_BYTES: usize = 48;
    entry.encoded_len() + entry.chunked_extents.min(RELEASED_AT_ONCE) as usize * EXTENT_BYTES
}

pub(super) fn directory_at(
    state: At<'_>,
    tree: u64,
    inode: u64,
) -> Result<Option<DirectoryValue>, Refusal> {
    let own = state.row::<DirectoryValue>(Versioned::Namespace, &keys::own(tree, inode));
    Ok(own.map_err(store_failed)?.map(|row| row.value))
}
