//! The state that a plan sees: rows through the overlay. If a row is locked, these functions return the plan to wait
//! for.
use super::{PlanId, Planning, Unplanned};
use crate::fold::PROVISIONAL_LSN;
use crate::state::branches::{self, BranchValue};
use crate::state::content::Stretch;
use crate::state::keys::{self, letter};
use crate::state::rows::{self, Row, Versioned};
use crate::state::values::{DirectoryValue, EntryValue, HoldValue, PlaceValue, SettingValue};
use crate::state::walk::{Located, Names, store_failed};
use crate::state::{self, content, copying, linked};
use crate::view::{Keyspace, Read, ViewError};
use bytes::Bytes;
use dfs_wire::{Code, Refusal, v1};

impl From<ViewError> for Unplanned {
    fn from(error: ViewError) -> Unplanned {
        Unplanned::Refused(store_failed(error))
    }
}

impl Names for Planning<'_> {
    type Stop = Unplanned;

    fn entry(
        &self,
        tree: u64,
        parent: u64,
        name: &[u8],
    ) -> Result<Option<Row<EntryValue>>, Unplanned> {
        let entry = self.row(Versioned::Namespace, &keys::entry(tree, parent, name))?;
        let own = |inode| {
            if tree == 0 {
                self.overlay.note_shared_read();
            }
            self.row(Versioned::Namespace, &keys::own(tree, inode))
        };
        entry.map(|entry| linked::whole(entry, own)).transpose()
    }

    fn place(&self, tree: u64, inode: u64) -> Result<Option<PlaceValue>, Unplanned> {
        let key = keys::control(letter::PLACE, &[tree, inode]);
        Ok(self.row(Versioned::Skeleton, &key)?.map(|row| row.value))
    }

    fn branch(&self, tree: u64) -> Result<Option<BranchValue>, Unplanned> {
        Ok(branches::live(&self.overlay.over(self.folded), tree)?)
    }
}

impl Planning<'_> {
    fn row<V: prost::Message + Default>(
        &self,
        kind: Versioned,
        key: &[u8],
    ) -> Result<Option<Row<V>>, Unplanned> {
        self.unlocked(self.overlay.lock(kind.space(), key))?;
        Ok(rows::current(
            &self.overlay.over(self.folded),
            kind.space(),
            key,
        )?)
    }

    fn unlocked(&self, lock: Option<PlanId>) -> Result<(), Unplanned> {
        lock.map_or(Ok(()), |ticket| Err(Unplanned::Blocked(ticket)))
    }

    /// Returns whether a directory has no entries.
    pub(crate) fn is_empty(&self, tree: u64, inode: u64) -> Result<bool, Unplanned> {
        if tree != 0 {
            // A scan would pass all inherited entries that the branch has removed.
            return Ok(self.children(tree, inode)? == 0);
        }
        let (from, to) = keys::names_from(tree, inode, &[]);
        let seen = self.overlay.over(self.folded);
        let first = seen.scan(Keyspace::Head, &from, &to).next().transpose()?;
        // A locked frame that adds or removes entries here may still become void.
        self.unlocked(match &first {
            Some((key, _)) => self.overlay.lock(Keyspace::Head, key),
            None => self.overlay.lock_within(from, to),
        })?;
        Ok(first.is_none())
    }

    /// Returns the number of entries of a directory. This is a derived value, so it is known only if no plan in
    /// flight changes it (FOLD-P1).
    pub(crate) fn children(&self, tree: u64, inode: u64) -> Result<u64, Unplanned> {
        let own = self.own_row(tree, inode)?;
        Ok(own.map_or(0, |own| own.value.children))
    }

    /// Returns true if it is known that a directory has no subdirectories (FOLD-N4).
    pub(crate) fn is_leaf(&self, tree: u64, inode: u64) -> Result<bool, Unplanned> {
        match self.own_row(tree, inode) {
            Ok(own) => {
                Ok(own.is_some_and(|own| own.value.is_counted && own.value.subdirectories == 0))
            }
            Err(Unplanned::Blocked(_)) => Ok(false),
            Err(refused) => Err(refused),
        }
    }

    /// Returns the first entries of a directory with their names, without those that locked frames add.
    pub(crate) fn entries(
        &self,
        tree: u64,
        inode: u64,
        most: usize,
    ) -> Result<Vec<(Bytes, EntryValue)>, Unplanned> {
        let (from, to) = keys::names_from(tree, inode, &[]);
        let seen = self.overlay.over(self.folded);
        let own = |inode| self.row(Versioned::Namespace, &keys::own(tree, inode));
        let mut entries = Vec::new();
        for row in seen.scan(Keyspace::Head, &from, &to).take(most) {
            let (key, row) = row?;
            let entry = linked::whole(rows::decode::<EntryValue>(&row)?, own)?;
            entries.push((Bytes::copy_from_slice(keys::name_of(&key)), entry.value));
        }
        Ok(entries)
    }

    /// Returns the time of the last change. For a directory, this is a derived value, like its number of entries.
    pub(crate) fn mtime_ns(&self, tree: u64, entry: &EntryValue) -> Result<i64, Unplanned> {
        let of_entry = entry.attr.unwrap_or_default().mtime_ns;
        if entry.kind() != v1::Kind::Directory {
            return Ok(of_entry);
        }
        let own = self.own_row(tree, entry.inode)?;
        Ok(own.map_or(of_entry, |own| own.value.mtime_ns))
    }

    /// Returns the folded number of entries, without the plans in flight.
    pub(crate) fn children_folded(&self, tree: u64, inode: u64) -> Result<u64, ViewError> {
        let key = keys::own(tree, inode);
        let own = rows::current::<DirectoryValue>(self.folded, Keyspace::Head, &key)?;
        Ok(own.map_or(0, |own| own.value.children))
    }

    /// Returns the LSN of the last change of a setting, or 0 if it was never changed.
    pub(crate) fn setting_version(&self, number: u32) -> Result<u64, Unplanned> {
        let (kind, key) = (Versioned::Settings, state::setting_key(number));
        self.unlocked(self.overlay.writer(kind.space(), &key))?;
        let row = rows::current::<SettingValue>(self.folded, kind.space(), &key)?;
        Ok(row.map_or(0, |row| row.lsn))
    }

    /// Returns a directory's own row, if no plan in flight changes it.
    fn own_row(&self, tree: u64, inode: u64) -> Result<Option<Row<DirectoryValue>>, Unplanned> {
        let (from, to) = keys::names_from(tree, inode, &[]);
        self.unlocked(self.overlay.lock_within(from, to))?;
        let key = keys::own(tree, inode);
        self.unlocked(self.overlay.writer(Keyspace::Head, &key))?;
        Ok(rows::current(self.folded, Keyspace::Head, &key)?)
    }

    /// Returns the LSN of the current version, or 0 if there is none. It is known only if no plan in flight changes
    /// the entry. But versions only increase. If a version after `if_lsn` is already folded, this version is
    /// returned, so that a request need not wait for a directory that changes all the time.
    pub(crate) fn version(&self, located: &Located, if_lsn: u64) -> Result<u64, Unplanned> {
        let folded = self.version_folded(located)?;
        if if_lsn > 0 && folded > if_lsn {
            return Ok(folded);
        }
        let key = keys::entry(located.tree, located.parent, &located.name);
        self.unlocked(self.overlay.writer(Keyspace::Head, &key))?;
        let Some(entry) = &located.entry else {
            return Ok(0);
        };
        if entry.value.linked {
            let own = keys::own(located.tree, entry.value.inode);
            self.unlocked(self.overlay.writer(Keyspace::Head, &own))?;
        }
        debug_assert_ne!(entry.lsn, PROVISIONAL_LSN);
        if entry.value.kind() != v1::Kind::Directory {
            return Ok(entry.lsn);
        }
        // For readers, each entry that is added or removed also makes a new version of the directory.
        let own = self.own_row(located.tree, entry.value.inode)?;
        Ok(own.map_or(entry.lsn, |own| own.lsn.max(entry.lsn)))
    }

    /// Returns the folded version at that name, without the plans in flight. For a directory, this includes the
    /// entries that were added and removed.
    fn version_folded(&self, located: &Located) -> Result<u64, ViewError> {
        let key = keys::entry(located.tree, located.parent, &located.name);
        let entry = rows::current::<EntryValue>(self.folded, Keyspace::Head, &key)?;
        let Some(entry) = entry else {
            return Ok(0);
        };
        if entry.value.kind() != v1::Kind::Directory {
            return Ok(entry.lsn);
        }
        let own = keys::own(located.tree, entry.value.inode);
        let own = rows::current::<DirectoryValue>(self.folded, Keyspace::Head, &own)?;
        Ok(own.map_or(entry.lsn, |own| own.lsn.max(entry.lsn)))
    }

    /// Returns the content of a file: its bytes, or the extents that contain them.
    pub(crate) fn content(&self, tree: u64, entry: &EntryValue) -> Result<v1::Content, Unplanned> {
        Ok(content::current(
            &self.overlay.over(self.folded),
            tree,
            entry,
        )?)
    }

    /// Returns whether extents are released after the record that removes or replaces this content.
    pub(crate) fn is_released_later(&self, entry: &EntryValue) -> Result<bool, Unplanned> {
        Ok(content::is_released_later(self.folded, entry)?)
    }

    /// Refuses while the extents of a content are still being copied into it (FOLD-W5). The client then retries.
    pub(crate) fn check_copied(
        &self,
        tree: u64,
        content_id: u64,
        offset: u64,
    ) -> Result<(), Unplanned> {
        let read = self.overlay.over(self.folded);
        let copying = copying::into(&read, tree, content_id)?;
        let source = copying.and_then(|copying| copying.source);
        if source.is_none_or(|source| source.bytes <= offset) {
            return Ok(());
        }
        let why = "the list of its extents is still being copied";
        Err(Refusal::new(Code::Busy, "the file", why).into())
    }

    /// Returns the extents of a file that contain a part of the range.
    pub(crate) fn stretch(
        &self,
        tree: u64,
        entry: &EntryValue,
        offset: u64,
        end: u64,
    ) -> Result<Stretch, Unplanned> {
        self.check_copied(tree, entry.content_key(), offset)?;
        let read = self.overlay.over(self.folded);
        Ok(content::stretch(&read, tree, entry, offset, end)?)
    }

    /// Returns the last extent of a file, if it has extents.
    pub(crate) fn last_extent(
        &self,
        tree: u64,
        entry: &EntryValue,
    ) -> Result<Option<v1::ExtentRef>, Unplanned> {
        let content = entry.content.as_ref();
        let last = content.and_then(|content| content.extents.last().copied());
        match (last, content) {
            (None, Some(content)) if entry.chunked_extents > 0 => {
                let end = content.size;
                let stretch = self.stretch(tree, entry, end.saturating_sub(1), end)?;
                Ok(stretch.extents.last().copied())
            }
            _ => Ok(last),
        }
    }

    /// Returns the format that the record may use (FOLD-X6).
    pub(crate) fn format(&self) -> Result<u32, Unplanned> {
        Ok(state::format(self.folded)?)
    }

    pub(crate) fn session_is_open(&self, session: u64) -> Result<bool, Unplanned> {
        Ok(state::session(&self.overlay.over(self.folded), session)?.is_some())
    }

    /// Returns the verified user who opened a session.
    pub(crate) fn session_user(&self, session: u64) -> Result<Option<u32>, Unplanned> {
        Ok(state::session_user(
            &self.overlay.over(self.folded),
            session,
        )?)
    }

    /// Returns whether a file refers to an extent now.
    pub(crate) fn has_extent(
        &self,
        tree: u64,
        file: &EntryValue,
        extent: &v1::ExtentId,
    ) -> Result<bool, Unplanned> {
        let key = keys::hold(extent, tree, file.content_key());
        let hold = self.overlay.over(self.folded).get(Keyspace::Blocks, &key)?;
        let hold = hold.map(rows::value_of::<HoldValue>).transpose()?;
        Ok(hold.is_some_and(|hold| hold.released == 0))
    }

    pub(crate) fn group(&self, group: u64) -> Result<Option<v1::Group>, Unplanned> {
        Ok(state::group(&self.overlay.over(self.folded), group)?)
    }

    /// Returns the session of a nonce. The plan is blocked while the session is being opened.
    pub(crate) fn session_of_nonce(&self, client_nonce: &[u8]) -> Result<Option<u64>, Unplanned> {
        self.unlocked(
            self.overlay
                .writer(Keyspace::Control, &keys::nonce(client_nonce)),
        )?;
        Ok(state::session_of_nonce(self.folded, client_nonce)?)
    }
}
