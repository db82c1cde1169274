//! A state to read: a snapshot, and an LSN that it contains.
use super::{DirectoryCache, check_readable};
use crate::state::branches::{self, BranchValue};
use crate::state::keys::{self, letter};
use crate::state::rows::{self, Row, Versioned};
use crate::state::scan_at::{self, ScanAt};
use crate::state::values::{EntryValue, PlaceValue};
use crate::state::walk::{Names, store_failed};
use crate::state::{content, extent_groups, linked};
use crate::view::{Read, Snapshot, ViewError};
use dfs_wire::limits::PART_EXTENTS;
use dfs_wire::{Code, Refusal, v1};
use prost::Message;
use std::sync::Arc;

/// The state of `snapshot` at `lsn`, which is at most the LSN of its stamp.
#[derive(Clone, Copy)]
pub struct At<'a> {
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) lsn: u64,
    cache: Option<&'a DirectoryCache>,
}

impl<'a> At<'a> {
    /// Returns the newest folded state.
    pub fn head(snapshot: &'a Snapshot) -> At<'a> {
        At::unchecked(snapshot, snapshot.stamp.lsn)
    }

    /// Returns a state that is known to be readable.
    pub(super) fn unchecked(snapshot: &'a Snapshot, lsn: u64) -> At<'a> {
        At {
            snapshot,
            lsn,
            cache: None,
        }
    }

    /// `cache` must be used for no other state.
    pub(crate) fn with_cache(self, cache: Option<&'a DirectoryCache>) -> At<'a> {
        At { cache, ..self }
    }

    /// Returns a past state. Refuses with NOT_YET above the folded LSN, and with TRIMMED below the floor (FOLD-X3),
    /// unless the LSN has a point pin.
    pub fn lsn(snapshot: &'a Snapshot, lsn: u64) -> Result<At<'a>, Refusal> {
        let folded = snapshot.stamp.lsn;
        if lsn <= folded {
            check_readable(snapshot, lsn)?;
            return Ok(At::unchecked(snapshot, lsn));
        }
        let why = format!("this materializer has folded the log up to LSN {folded}");
        Err(Refusal::new(Code::NotYet, format!("read at LSN {lsn}"), why).at(folded))
    }

    /// Returns the state before the last record, if it can still be read.
    pub(crate) fn before(self) -> Option<At<'a>> {
        At::lsn(self.snapshot, self.lsn.checked_sub(1)?).ok()
    }

    pub(super) fn is_head(&self) -> bool {
        self.lsn == self.snapshot.stamp.lsn
    }

    pub(crate) fn row<V: Message + Default>(
        &self,
        kind: Versioned,
        key: &[u8],
    ) -> Result<Option<Row<V>>, ViewError> {
        if self.is_head() {
            return rows::current(self.snapshot, kind.space(), key);
        }
        let Some(row) = rows::at(self.snapshot, kind, key, self.lsn)? else {
            return Ok(None);
        };
        let Row {
            lsn,
            log_time_us,
            value,
        } = row;
        Ok(Some(Row {
            lsn,
            log_time_us,
            value: rows::value_of(value)?,
        }))
    }

    /// Returns the place of a directory with its version.
    pub(crate) fn place_row(
        &self,
        tree: u64,
        inode: u64,
    ) -> Result<Option<Row<PlaceValue>>, Refusal> {
        let key = keys::control(letter::PLACE, &[tree, inode]);
        self.row(Versioned::Skeleton, &key).map_err(store_failed)
    }

    /// Returns the rows of head in [`from`, `to`) as they were at this LSN.
    pub(crate) fn scan(&self, from: &[u8], to: &[u8]) -> ScanAt<'a> {
        self.scan_in(self.snapshot, from, to)
    }

    /// Does the same through another reader of the snapshot.
    pub(super) fn scan_in<'r>(&self, read: &'r dyn Read, from: &[u8], to: &[u8]) -> ScanAt<'r> {
        if self.is_head() {
            return scan_at::now(read, from, to);
        }
        scan_at::past(read, from, to, self.lsn)
    }

    /// Returns an entry, including what it shares with other names.
    pub(crate) fn whole(
        &self,
        tree: u64,
        entry: Row<EntryValue>,
    ) -> Result<Row<EntryValue>, ViewError> {
        let own = |inode| self.row(Versioned::Namespace, &keys::own(tree, inode));
        linked::whole(entry, own)
    }

    /// Returns a content with the groups that contain its extents now, even if it is a past content (FOLD-B7).
    pub(crate) fn content(&self, tree: u64, entry: &EntryValue) -> Result<v1::Content, ViewError> {
        let mut content = match self.is_head() {
            true => content::current(self.snapshot, tree, entry)?,
            false => content::at(self.snapshot, tree, entry, self.lsn)?,
        };
        self.add_groups(&mut content.extents)?;
        Ok(content)
    }

    pub(crate) fn content_part(
        &self,
        tree: u64,
        entry: &EntryValue,
        asked: &v1::ContentPart,
    ) -> Result<content::Part, ViewError> {
        let lsn = (!self.is_head()).then_some(self.lsn);
        let mut part = match asked.last {
            true => content::last_part(self.snapshot, tree, entry, lsn)?,
            false => {
                let wanted = content::Wanted {
                    offset: asked.offset,
                    extents: match asked.extents {
                        0 => PART_EXTENTS as usize,
                        extents => extents.min(PART_EXTENTS) as usize,
                    },
                };
                content::part(self.snapshot, tree, entry, lsn, wanted)?
            }
        };
        self.add_groups(&mut part.extents)?;
        Ok(part)
    }

    /// FOLD-K8: an extent without history has no group once it is collected. That is no fault of the store, so the
    /// content is returned without groups, and `forgotten::check` refuses it with the true reason.
    pub(super) fn add_groups(&self, extents: &mut [v1::ExtentRef]) -> Result<(), ViewError> {
        match extent_groups::add(self.snapshot, extents) {
            Err(ViewError::Format(_)) if super::forgotten::is_any_gone(*self, extents)? => Ok(()),
            added => added,
        }
    }
}

impl Names for At<'_> {
    type Stop = Refusal;

    fn entry(
        &self,
        tree: u64,
        parent: u64,
        name: &[u8],
    ) -> Result<Option<Row<EntryValue>>, Refusal> {
        let entry = self
            .row(Versioned::Namespace, &keys::entry(tree, parent, name))
            .map_err(store_failed)?;
        let whole = entry.map(|entry| self.whole(tree, entry)).transpose();
        whole.map_err(store_failed)
    }

    fn pass(
        &self,
        tree: u64,
        parent: u64,
        name: &[u8],
    ) -> Result<Option<Arc<EntryValue>>, Refusal> {
        let read = || {
            Ok(self
                .entry(tree, parent, name)?
                .map(|row| Arc::new(row.value)))
        };
        match self.cache {
            Some(cache) => cache.get_or_read(tree, parent, name, read),
            None => read(),
        }
    }

    fn place(&self, tree: u64, inode: u64) -> Result<Option<PlaceValue>, Refusal> {
        Ok(self.place_row(tree, inode)?.map(|row| row.value))
    }

    fn branch(&self, tree: u64) -> Result<Option<BranchValue>, Refusal> {
        branches::live(self.snapshot, tree).map_err(store_failed)
    }
}
