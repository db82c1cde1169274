//! Joins the rows of one store with those of others, so that reads and plans need not know about the division (FOLD-D3, FOLD-H3).
use crate::state::values::DirectoryValue;
use crate::state::{buckets, keys, rows, slices};
use crate::view::{
    Divided, FirstRows, Keys, Keyspace, Lender, Part, ROWS_MAX, Read, Scan, Snapshot, ViewError,
    Wanted, all_keys, merged,
};
use bytes::Bytes;
use std::sync::Arc;

/// Most directories fit into the first page of a scan. Each further page is `GROWTH` times as long.
const FIRST_ENTRIES: u32 = 64;
/// Most scans of the versions of a name need one of them, or also the one before it.
const FIRST_VERSIONS: u32 = 2;
const GROWTH: u32 = 16;
/// Counting this many subdirectories in the own store costs less than a round trip.
const COUNTED_MAX: u64 = 16;

/// Returns the whole state.
pub(crate) fn joined(part: Part, lender: Arc<dyn Lender>) -> Snapshot {
    Snapshot::around(Divided { part, lender })
}

/// Returns the inode if all keys of a range begin with the same one.
fn inode_of(from: &[u8], to: &[u8]) -> Option<u64> {
    (from.get(..16)? == to.get(..16)?).then(|| keys::parent_of(from))
}

/// Returns false if a range has only rows that every store has, such as chunks and the versions of an own row.
fn may_be_divided(space: Keyspace, from: &[u8], to: &[u8]) -> bool {
    let has_no_names = |inode| {
        let (chunks, chunks_end) = keys::chunks(0, inode);
        keys::name_of(to) <= keys::FIRST_NAME || (from >= &chunks[..] && to <= &chunks_end[..])
    };
    matches!(space, Keyspace::Head | Keyspace::History)
        && from < to.min(&all_keys().end)
        && !inode_of(from, to).is_some_and(has_no_names)
}

/// Returns the LSN if a range has the versions of one key from that LSN backwards.
fn newest_lsn_of(space: Keyspace, range: &Keys) -> Option<u64> {
    let (key, lsn) = keys::split_history(&range.start).filter(|_| space == Keyspace::History)?;
    let (from, to) = keys::history_until(key, lsn);
    (from == range.start && to == range.end).then_some(lsn)
}

struct Directory {
    inode: u64,
    own: Option<DirectoryValue>,
}

impl Divided {
    fn stored(&self) -> &dyn Read {
        self.part.rows.stored()
    }

    /// Returns true if the own store is enough for a whole range.
    fn has_all(&self, space: Keyspace, from: &[u8], to: &[u8]) -> bool {
        if buckets::is_divided(space, from) {
            let bucket = buckets::of_range(from, to);
            return self.part.has_all_buckets()
                || bucket.is_some_and(|it| self.part.buckets.contains(&it));
        }
        !may_be_divided(space, from, to) || !self.lender.confirms() && self.part.has_all_entries()
    }

    fn lacks_bucket(&self, space: Keyspace, key: &[u8]) -> bool {
        buckets::is_divided(space, key) && !self.part.buckets.contains(&buckets::of_key(key))
    }

    fn lent(&self, wanted: &Wanted) -> Result<Option<Bytes>, ViewError> {
        let mut lent = self.lender.page(wanted)?.rows.into_iter();
        Ok(lent
            .find(|row| row.key == wanted.keys.start)
            .map(|row| row.value))
    }

    /// Returns the rows from the beginning of a range on that one source has, and the key at which they end.
    fn stretch(&self, wanted: &Wanted) -> Result<(Scan<'_>, Bytes), ViewError> {
        let (space, Keys { start, end }) = (wanted.space, &wanted.keys);
        let own = |end: &Bytes| Ok((self.stored().scan(space, start, end), end.clone()));
        if self.has_all(space, start, end) {
            return own(end);
        }
        if space == Keyspace::Blocks {
            let page = self.lender.page(wanted)?;
            let lent = page.rows.into_iter().map(|row| Ok((row.key, row.value)));
            return Ok((Box::new(lent), page.end));
        }
        if let Some(held) = self
            .part
            .held
            .get(start)
            .filter(|_| !self.lender.confirms())
        {
            return own(end.min(&held.end));
        }
        if let Some(directory) = self.directory_of(wanted)?
            && (self.is_empty(space, &directory)?
                || space == Keyspace::Head && self.has_only_directories(&directory)?)
        {
            return own(end);
        }
        if let Some(after) = self.after_directory(wanted)? {
            return own(&after);
        }
        let page = self.lender.page(wanted)?;
        let lent = page.rows.into_iter().map(|row| (row.key, Some(row.value)));
        let own = self.stored().scan(space, start, &page.end);
        Ok((merged::scan(lent, own), page.end))
    }

    /// If a name was a directory at an LSN, no other store has a later version up to that LSN. So paths of the past need no
    /// requests. Returns the key after that version.
    fn after_directory(&self, wanted: &Wanted) -> Result<Option<Bytes>, ViewError> {
        let (space, Keys { start, end }) = (wanted.space, &wanted.keys);
        if let Some(lsn) = newest_lsn_of(space, &wanted.keys)
            && let Some((key, row)) = self.stored().scan(space, start, end).next().transpose()?
            && rows::until(&row)? > lsn
            && !slices::is_divided(space, &key, &row)?
        {
            return Ok(Some([&key[..], &[0]].concat().into()));
        }
        Ok(None)
    }

    /// Returns the directory that has the whole range.
    fn directory_of(&self, wanted: &Wanted) -> Result<Option<Directory>, ViewError> {
        let Some(inode) = inode_of(&wanted.keys.start, &wanted.keys.end) else {
            return Ok(None);
        };
        let own = rows::current(self.stored(), Keyspace::Head, &keys::own(0, inode))?
            .map(|row| row.value);
        Ok(Some(Directory { inode, own }))
    }

    /// Every store has the own row of each directory, which shows whether it has entries or may have had some. This saves
    /// requests. A plan also relies on it, because the directories that it makes get other inodes in each attempt.
    fn is_empty(&self, space: Keyspace, directory: &Directory) -> Result<bool, ViewError> {
        let Directory { inode, own } = directory;
        if space == Keyspace::History {
            let (from, to) = keys::history_until(&keys::own(0, *inode), u64::MAX);
            let earlier = || self.stored().scan(space, &from, &to).next().transpose();
            return Ok(own.is_none() && earlier()?.is_none());
        }
        let is_empty = own.as_ref().is_none_or(|own| own.children == 0);
        if is_empty {
            self.lender.note_empty(*inode);
        }
        Ok(is_empty)
    }

    /// Returns true for a small directory without files, such as those on a deep path. Every store has all its entries.
    fn has_only_directories(&self, directory: &Directory) -> Result<bool, ViewError> {
        let own = directory.own.as_ref();
        let Some(own) =
            own.filter(|it| it.children == it.subdirectories && it.children <= COUNTED_MAX)
        else {
            return Ok(false);
        };
        // The number of subdirectories may not be complete yet (FOLD-N4), so it is only a hint.
        let ((from, to), mut found) = (keys::names_from(0, directory.inode, &[]), 0);
        for row in self
            .stored()
            .scan(Keyspace::Head, &from, &to)
            .take(own.children as usize)
        {
            let (key, row) = row?;
            found += u64::from(!slices::is_divided(Keyspace::Head, &key, &row)?);
        }
        Ok(found == own.children)
    }

    fn holds(&self, key: &[u8]) -> bool {
        self.part.held.contains(&Bytes::copy_from_slice(key))
    }

    fn wanted(&self, space: Keyspace, keys: Keys) -> Wanted {
        Wanted {
            space,
            rows_max: newest_lsn_of(space, &keys).map_or(FIRST_ENTRIES, |_| FIRST_VERSIONS),
            keys,
            lsn: self.part.rows.stamp.lsn,
        }
    }
}

impl Read for Divided {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        if self.lacks_bucket(space, key) {
            return self.lent(&self.wanted(space, slices::only(key)));
        }
        let own = self.stored().get(space, key)?;
        let is_enough = match &own {
            Some(row) => !self.lender.confirms() || !slices::is_divided(space, key, row)?,
            None if !slices::is_entry(space, key) => true,
            // A planner also notes the empty directories of its own slices, because these may move while they grow.
            None => !self.lender.confirms() && self.holds(key),
        };
        if is_enough {
            return Ok(own);
        }
        let wanted = self.wanted(space, slices::only(key));
        let is_empty = self
            .directory_of(&wanted)?
            .map_or(Ok(false), |it| self.is_empty(space, &it))?;
        if is_empty || own.is_none() && self.holds(key) {
            return Ok(own);
        }
        self.lent(&wanted)
    }

    fn get_remembered(&self, space: Keyspace, key: &[u8]) -> Option<Option<Bytes>> {
        let own = self
            .stored()
            .get_remembered(space, key)
            .filter(|_| !self.lacks_bucket(space, key))?;
        (own.is_some() || !slices::is_entry(space, key) || self.holds(key)).then_some(own)
    }

    fn scan<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        if self.has_all(space, from, to) {
            return self.stored().scan(space, from, to);
        }
        let keys = Bytes::copy_from_slice(from)..Bytes::copy_from_slice(to);
        let mut rest = self.wanted(space, keys);
        let stretches = std::iter::from_fn(move || {
            if rest.keys.is_empty() {
                return None;
            }
            let (rows, end) = self.stretch(&rest).unwrap_or_else(|error| {
                (Box::new(std::iter::once(Err(error))), rest.keys.end.clone())
            });
            rest.keys.start = end;
            rest.rows_max = (rest.rows_max * GROWTH).min(ROWS_MAX);
            Some(rows)
        });
        Box::new(stretches.flatten())
    }

    fn scan_remembered<'a>(
        &'a self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Option<FirstRows<'a>> {
        let keys = Bytes::copy_from_slice(from)..Bytes::copy_from_slice(to);
        let is_own = self.has_all(space, from, to)
            || space != Keyspace::Blocks && slices::covers(&self.part.held, &keys);
        is_own.then(|| self.stored().scan_remembered(space, from, to))?
    }

    fn last(
        &self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<(Bytes, Bytes)>, ViewError> {
        match self.has_all(space, from, to) {
            false => self
                .scan(space, from, to)
                .try_fold(None, |_, row| row.map(Some)),
            true => self.stored().last(space, from, to),
        }
    }
}
