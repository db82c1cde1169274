//! Reads directories page by page. All pages are from the LSN of the first one.
use crate::failure::Outcome;
use crate::place::ResolvedAddress;
use dfs_fs::{Entry, Page, Refusal, Seen};
use futures::TryStreamExt;

/// Names in a page: one round trip for each page, and bounded memory for directories of any size.
const PAGE_ENTRIES: u32 = 1000;

/// A directory that is being read.
pub struct Listing {
    place: ResolvedAddress,
    after: Vec<u8>,
    /// The number of entries that may still be returned.
    left: u64,
    ended: bool,
    /// The LSN of the first page; 0 before it is read.
    lsn: u64,
    /// The first page, if [`Listing::begin`] has read it and `next` has not returned it yet.
    first: Option<Vec<Entry>>,
}

impl Listing {
    pub fn new(place: &ResolvedAddress) -> Listing {
        Listing {
            place: place.clone(),
            after: Vec::new(),
            left: u64::MAX,
            ended: false,
            lsn: 0,
            first: None,
        }
    }

    pub fn after(mut self, name: &[u8]) -> Listing {
        self.after = name.to_vec();
        self
    }

    pub fn limit(mut self, limit: Option<u64>) -> Listing {
        self.left = limit.unwrap_or(u64::MAX);
        self
    }

    pub fn lsn(&self) -> u64 {
        self.lsn
    }

    /// Returns true if there are names after the last one returned.
    pub fn more(&self) -> bool {
        !self.ended
    }

    /// Reads the directory itself and its first page in one request, even if the moment is a time. A symlink to a
    /// directory is refused with `WrongKind`, as a file is.
    pub async fn begin(&mut self) -> Result<Seen<Entry>, Refusal> {
        let (place, limit) = (&self.place, self.page_limit());
        let asked = place
            .fs
            .list_itself(&place.at, place.when, &self.after, limit)
            .await;
        let page = asked?;
        let directory = Seen {
            lsn: page.lsn,
            log_time_us: page.log_time_us,
            value: page.directory.clone(),
        };
        self.first = Some(self.taken(page));
        Ok(directory)
    }

    fn page_limit(&self) -> u32 {
        self.left.clamp(1, u64::from(PAGE_ENTRIES)) as u32
    }

    /// Returns the next page, or `None` after the last. The first call always reads, so that a missing directory or a
    /// file is refused.
    pub async fn next(&mut self) -> Outcome<Option<Vec<Entry>>> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        if self.lsn > 0 && (self.ended || self.left == 0) {
            return Ok(None);
        }
        let (place, limit) = (&self.place, self.page_limit());
        let asked = place
            .fs
            .list(&place.at, place.when, &self.after, limit)
            .await;
        let page = asked?;
        Ok(Some(self.taken(page)))
    }

    fn taken(&mut self, page: Seen<Page>) -> Vec<Entry> {
        let Seen { lsn, value, .. } = page;
        if self.lsn == 0 {
            self.lsn = lsn;
            self.place = self.place.pinned(lsn);
        }
        self.ended = !value.more;
        if let Some(last) = value.entries.last() {
            self.after = last.name.to_vec();
        }
        self.left = self.left.saturating_sub(value.entries.len() as u64);
        value.entries
    }

    /// Returns all entries at once, for commands that must know all of them before they show the first.
    pub async fn all(&mut self) -> Outcome<Vec<Entry>> {
        let mut all = Vec::new();
        while let Some(page) = self.next().await? {
            all.extend(page);
        }
        Ok(all)
    }
}

/// Counts the entries below a place, until there are more than `enough`.
pub async fn count_below(place: &ResolvedAddress, enough: u64) -> Outcome<u64> {
    let mut count = 0;
    let mut walk = place.fs.walk_deep(&place.at, place.when, usize::MAX);
    while count <= enough && walk.try_next().await?.is_some() {
        count += 1;
    }
    Ok(count)
}
