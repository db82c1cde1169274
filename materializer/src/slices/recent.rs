//! Keeps the last pages of one state, and reads ahead for a reader that moves through the keys in their order (FOLD-D3).
use crate::state::buckets;
use crate::view::{Keys, Keyspace, Lender, ViewError, Wanted, all_keys};
use bytes::Bytes;
use dfs_wire::v1;
use parking_lot::Mutex;
use std::collections::VecDeque;

/// The limits for each keyspace. They are enough for two full pages, or for the entries of many requests at a time.
const PAGES_MAX: usize = 128;
const BYTES_MAX: u64 = 3 << 20;
/// Random keys seldom rise this many times in a row.
const RISES_MIN: u32 = 5;
/// Reading this many extra rows costs about one round trip.
const ROWS_AHEAD: u32 = 64;
/// Reading ahead grows up to 1,024 holds, which take about 50 kB.
const DOUBLINGS_MAX: u32 = 4;

/// Saves requests to another lender.
pub(crate) struct RecentPages<L> {
    others: L,
    spaces: [Mutex<Pages>; Keyspace::ALL.len()],
}

#[derive(Default)]
struct Pages {
    /// Each with its first key, the newest first.
    kept: VecDeque<(Bytes, v1::RowsPage)>,
    bytes: u64,
    /// The number of consecutive requests with ascending keys.
    rises: u32,
    /// The keys that the last request has read ahead, until one of them is used.
    unused: Option<Keys>,
}

impl<L> RecentPages<L> {
    pub(crate) fn of(others: L) -> RecentPages<L> {
        let spaces = Default::default();
        RecentPages { others, spaces }
    }
}

impl Pages {
    fn with(&mut self, key: &Bytes) -> Option<&v1::RowsPage> {
        let mut all = self.kept.iter();
        let (_, page) = all.find(|(first, page)| (first..&page.end).contains(&key))?;
        self.unused.take_if(|keys| keys.contains(key));
        Some(page)
    }

    fn widened(&mut self, mut wanted: Wanted) -> Wanted {
        let has_helped = self.unused.take().is_none();
        self.rises = match self.kept.front() {
            Some((last, _)) if has_helped && *last < wanted.keys.start => {
                self.rises.saturating_add(1)
            }
            _ => 0,
        };
        if self.rises >= RISES_MIN {
            let (end, rows) = match wanted.space {
                // Holds are small, and those of a large file follow each other.
                Keyspace::Blocks => (
                    buckets::all_rows().end,
                    ROWS_AHEAD << (self.rises - RISES_MIN).min(DOUBLINGS_MAX),
                ),
                _ => (all_keys().end, ROWS_AHEAD),
            };
            self.unused = Some(wanted.keys.end..end.clone());
            wanted.keys.end = end;
            wanted.rows_max = wanted.rows_max.max(rows);
        }
        wanted
    }

    fn keep(&mut self, first: Bytes, page: v1::RowsPage) {
        self.bytes += page.bytes;
        self.kept.push_front((first, page));
        while (self.kept.len() > PAGES_MAX || self.bytes > BYTES_MAX)
            && let Some((_, oldest)) = self.kept.pop_back()
        {
            self.bytes -= oldest.bytes;
        }
    }
}

impl<L: Lender> Lender for RecentPages<L> {
    fn page(&self, wanted: &Wanted) -> Result<v1::RowsPage, ViewError> {
        let pages = &self.spaces[wanted.space as usize];
        if let Some(page) = pages.lock().with(&wanted.keys.start) {
            return Ok(wanted.part_of(page));
        }
        let asked = pages.lock().widened(wanted.clone());
        let page = match asked.space == Keyspace::Blocks && asked != *wanted {
            // The following holds may be in a bucket that is away.
            true => self
                .others
                .pages(std::slice::from_ref(&asked))
                .map(|mut all| all.remove(0))
                .or_else(|_| self.others.page(wanted))?,
            false => self.others.page(&asked)?,
        };
        let part = wanted.part_of(&page);
        pages.lock().keep(asked.keys.start, page);
        Ok(part)
    }

    fn pages(&self, all: &[Wanted]) -> Result<Vec<v1::RowsPage>, ViewError> {
        self.others.pages(all)
    }

    fn has_waited_long(&self) -> bool {
        self.others.has_waited_long()
    }
}
