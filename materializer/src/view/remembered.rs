//! Keeps rows and pages of the namespace in memory that were recently read or written. Reading them never waits for
//! the disk.
use super::pages::{Page, Pages};
use super::written::Written;
use super::{FirstRows, Keyspace, Scan, ViewError};
use bytes::Bytes;
use foldhash::quality::RandomState;
use quick_cache::Weighter;
use quick_cache::sync::{Cache, DefaultLifecycle};
use std::sync::Arc;

/// The maximum size of all keys and values, including the memory that is needed to find them.
const BYTES_MAX: u64 = 24 << 20;
/// The same for the results of slots: those of 300 clients that use all their slots.
const SLOT_BYTES_MAX: u64 = 4 << 20;
/// The same for rows of control: mostly the places of some thousand directories.
const CONTROL_BYTES_MAX: u64 = 2 << 20;
/// The usual size of a name with the row of a file.
const BYTES_USUAL: u64 = 256;
/// The memory that the cache itself needs for a row.
const BYTES_BESIDE: usize = 96;
/// A larger row would displace hundreds of other rows.
const ROW_BYTES_MAX: usize = 16 << 10;
/// The length of the tree and the inode. All keys of a directory begin with them.
const DIRECTORY_BYTES: usize = 16;

type Rows = Cache<Bytes, Row, ByBytes, RandomState>;

pub(super) struct Remembered {
    rows: Rows,
    /// The rows of [`Keyspace::Slots`]. Their keys may be the same as those of other rows.
    slots: Rows,
    /// The same for [`Keyspace::Control`].
    control: Rows,
    pages: Pages,
    /// The last writes by key, and by directory for pages.
    written: Written,
}

#[derive(Clone)]
struct Row {
    seen_in: u64,
    /// `None` if there is no row with this key.
    value: Option<Bytes>,
}

#[derive(Clone)]
struct ByBytes;

impl Weighter<Bytes, Row> for ByBytes {
    fn weight(&self, key: &Bytes, row: &Row) -> u64 {
        let value = row.value.as_ref().map_or(0, Bytes::len);
        (key.len() + value + BYTES_BESIDE) as u64
    }
}

fn directory_of(key: &[u8]) -> &[u8] {
    &key[..key.len().min(DIRECTORY_BYTES)]
}

impl Remembered {
    pub(super) fn new() -> Remembered {
        let rows = |bytes: u64| {
            let items = (bytes / BYTES_USUAL) as usize;
            let (hasher, lifecycle) = (RandomState::default(), DefaultLifecycle::default());
            Cache::with(items, bytes, ByBytes, hasher, lifecycle)
        };
        Remembered {
            rows: rows(BYTES_MAX),
            slots: rows(SLOT_BYTES_MAX),
            control: rows(CONTROL_BYTES_MAX),
            pages: Pages::new(),
            written: Written::new(),
        }
    }

    /// The entries of other stores are never remembered, so a share of the memory keeps as many of the own ones.
    pub(super) fn set_share(&self, share: f64) {
        let bytes = BYTES_MAX as f64 * share;
        self.rows.set_capacity(bytes as u64);
    }

    fn rows(&self, space: Keyspace) -> &Rows {
        match space {
            Keyspace::Slots => &self.slots,
            Keyspace::Control => &self.control,
            _ => &self.rows,
        }
    }

    /// Returns the row of `key` in `version`, or `Some(None)` if there was no row. Returns `None` if this is not
    /// remembered.
    pub(super) fn get(&self, space: Keyspace, key: &[u8], version: u64) -> Option<Option<Bytes>> {
        let row = self.rows(space).get(key)?;
        let is_same = self.written.is_same(key, row.seen_in, version);
        is_same.then_some(row.value)
    }

    /// Remembers a value from a snapshot of `version`. The value is copied, because it may be a part of a large
    /// block.
    pub(super) fn saw(&self, space: Keyspace, key: &[u8], value: Option<&[u8]>, version: u64) {
        let is_small = value.is_none_or(|value| value.len() <= ROW_BYTES_MAX);
        if is_small && self.written.is_newest(key, version) {
            let row = Row {
                seen_in: version,
                value: value.map(Bytes::copy_from_slice),
            };
            let key = Bytes::copy_from_slice(key);
            self.rows(space).insert(key, row);
        }
    }

    /// Returns the first rows of [`from`, `to`) in `version`. Returns `None` if they are not remembered.
    pub(super) fn scan(&self, from: &[u8], to: &[u8], version: u64) -> Option<FirstRows<'static>> {
        let page = self.page(from, to, version)?;
        Some(FirstRows {
            is_whole: page.is_whole,
            rows: Box::new(page.rows()),
        })
    }

    fn page(&self, from: &[u8], to: &[u8], version: u64) -> Option<Arc<Page>> {
        let page = self.pages.get(from)?;
        let is_same = self
            .written
            .is_same(directory_of(from), page.seen_in, version);
        (is_same && page.to == to).then_some(page)
    }

    /// Returns the items of `rows`, which are the rows of [`from`, `to`) in `version`, and remembers those that are
    /// read.
    pub(super) fn watch<'a, I>(&'a self, rows: I, from: &[u8], to: &[u8], version: u64) -> Scan<'a>
    where
        I: Iterator<Item = Result<(Bytes, Bytes), ViewError>> + 'a,
    {
        let directory = directory_of(from);
        if directory != directory_of(to) || !self.written.is_newest(directory, version) {
            return Box::new(rows);
        }
        // A read of only the first row must not replace a complete page.
        let known = self.page(from, to, version);
        let known = known.map_or(0, |page| page.count());
        Box::new(self.pages.watch(rows, Page::new(to, version), from, known))
    }

    /// Notes writes. Must be called before anybody can see `version`.
    pub(super) fn note<'a>(&self, keys: impl Iterator<Item = &'a Bytes>, version: u64) {
        let mut noted: &[u8] = &[];
        for key in keys {
            self.written.note(key, version);
            // The keys of a batch are sorted, so those of one directory follow each other.
            if directory_of(key) != noted {
                noted = directory_of(key);
                self.written.note(noted, version);
            }
        }
    }

    /// Notes that every row may have changed.
    pub(super) fn note_all(&self, version: u64) {
        self.written.note_all(version);
    }

    /// Updates the remembered rows. Must be called after [`Remembered::note`].
    pub(super) fn renew(&self, rows: Vec<(Keyspace, Bytes, Option<Bytes>)>, version: u64) {
        for (space, key, value) in rows {
            if value.as_ref().is_none_or(|it| it.len() <= ROW_BYTES_MAX) {
                let row = Row {
                    seen_in: version,
                    value,
                };
                let _ = self.rows(space).replace(key, row, true); // rows that are not remembered are returned
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{BYTES_MAX, Keyspace, ROW_BYTES_MAX, Remembered};
    use bytes::Bytes;

    const HEAD: Keyspace = Keyspace::Head;
    const A: Bytes = Bytes::from_static(b"a");

    fn bytes(text: &'static str) -> Option<Bytes> {
        Some(Bytes::from_static(text.as_bytes()))
    }

    fn write(remembered: &Remembered, value: Option<Bytes>, version: u64) {
        remembered.note([A].iter(), version);
        remembered.renew(vec![(HEAD, A, value)], version);
    }

    #[test]
    fn a_row_holds_from_the_last_write_before_it_was_seen() {
        let remembered = Remembered::new();
        remembered.note([A].iter(), 5);
        remembered.saw(HEAD, b"a", Some(b"five"), 7);
        assert_eq!(remembered.get(HEAD, b"a", 4), None, "it was written later");
        for version in [5, 6, 7, 100] {
            assert_eq!(remembered.get(HEAD, b"a", version), Some(bytes("five")));
        }
        assert_eq!(remembered.get(HEAD, b"b", 7), None);
    }

    #[test]
    fn a_reader_of_an_old_state_does_not_bring_it_back() {
        let remembered = Remembered::new();
        remembered.saw(HEAD, b"a", None, 1);
        assert_eq!(remembered.get(HEAD, b"a", 1), Some(None));
        remembered.note([A].iter(), 2);
        assert_eq!(remembered.get(HEAD, b"a", 2), None);
        remembered.renew(vec![(HEAD, A, bytes("new"))], 2);
        assert_eq!(remembered.get(HEAD, b"a", 2), Some(bytes("new")));
        remembered.saw(HEAD, b"a", None, 1);
        assert_eq!(remembered.get(HEAD, b"a", 2), Some(bytes("new")));
        // This reader checked the last write, and then another write came before it inserted the row.
        let late = super::Row {
            seen_in: 1,
            value: None,
        };
        remembered.rows.insert(A, late);
        assert_eq!(remembered.get(HEAD, b"a", 2), None);
    }

    #[test]
    fn the_memory_follows_the_share_of_the_store() {
        let remembered = Remembered::new();
        for (share, quarters) in [(1.0, 4), (0.5, 2), (0.25, 1), (1.0, 4)] {
            remembered.set_share(share);
            let limit = BYTES_MAX / 4 * quarters;
            assert!(remembered.rows.weight() <= limit, "{share}");
            for key in 0..8000_u32 {
                remembered.saw(HEAD, &key.to_be_bytes(), Some(&[0; 4000]), 1);
            }
            let used = remembered.rows.weight();
            assert!((limit * 3 / 4..=limit).contains(&used), "{share}: {used}");
        }
    }

    #[test]
    fn what_nobody_read_and_what_is_large_is_not_remembered() {
        let remembered = Remembered::new();
        write(&remembered, bytes("new"), 2);
        assert_eq!(remembered.get(HEAD, b"a", 2), None);
        let large = vec![0; ROW_BYTES_MAX + 1];
        remembered.saw(HEAD, b"a", Some(&large), 2);
        assert_eq!(remembered.get(HEAD, b"a", 2), None);
        remembered.saw(HEAD, b"a", Some(b"small"), 2);
        assert_eq!(remembered.get(HEAD, b"a", 2), Some(bytes("small")));
        write(&remembered, Some(large.into()), 3);
        assert_eq!(remembered.get(HEAD, b"a", 3), None);
        write(&remembered, bytes("small"), 4);
        assert_eq!(remembered.get(HEAD, b"a", 4), Some(bytes("small")));
        remembered.note_all(5);
        assert_eq!(remembered.get(HEAD, b"a", 5), None);
    }
}
