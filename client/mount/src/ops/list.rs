//! Lists a directory as it was at one LSN. A position is the number of entries before it, so it stays valid.

use std::collections::BTreeMap;

use bytes::Bytes;
use dfs_fs::{Entry, Seen, When};
use dfs_wire::Code;

use super::past::{MOMENTS, is_moments};
use crate::errno::{Answered, errno};
use crate::keeper::records;
use crate::mount::{Mount, Place};
use crate::rules::table::{Found, Name};

/// The entries that an open directory keeps in memory.
const PAGE_ENTRIES: u32 = 1024;
/// The further pages that it keeps if its reader jumps between them.
const LEFT_PAGES_MAX: usize = 7;
/// The positions of `.` and `..`.
pub(crate) const DOTS: u64 = 2;

#[derive(Default)]
pub(crate) struct Listing {
    /// `None` until the first page was read.
    lsn: Option<u64>,
    page: Page,
    /// For each page that was read: the number of entries before it, and the last of their names.
    starts: BTreeMap<u64, Bytes>,
    /// The pages that a `seekdir` has left, the oldest first.
    left: Vec<Page>,
}

#[derive(Default)]
struct Page {
    entries: Vec<Entry>,
    /// The number of entries before it, and its last name.
    before: u64,
    last: Bytes,
    is_complete: bool,
}

impl Listing {
    /// Moves to the last known page that begins at or before an entry. If it is not in memory, it is read next.
    fn seek(&mut self, index: u64) {
        let start = self.starts.range(..=index).next_back();
        let before = start.map_or(0, |(before, _)| *before);
        if (before..=index).contains(&self.page.before) {
            return;
        }
        let page = match self.left.iter().position(|page| page.before == before) {
            Some(at) => self.left.remove(at),
            None => Page {
                before,
                last: start.map(|(_, name)| name.clone()).unwrap_or_default(),
                ..Page::default()
            },
        };
        if self.left.len() == LEFT_PAGES_MAX {
            self.left.remove(0);
        }
        self.left.push(std::mem::replace(&mut self.page, page));
    }

    /// Continues a listing of an earlier process.
    pub(crate) fn at(lsn: u64) -> Listing {
        Listing {
            lsn: Some(lsn),
            ..Listing::default()
        }
    }
}

pub(crate) struct OpenedDirectory(pub(crate) u64);

/// The entries from a position on. There are none at the end.
pub(crate) struct Listed {
    pub(crate) directory: u64,
    pub(crate) position: u64,
    pub(crate) entries: Vec<Found>,
}

/// Says which entries are wanted.
pub(crate) struct Wanted {
    pub(crate) directory: u64,
    pub(crate) handle: u64,
    pub(crate) position: u64,
    pub(crate) count: usize,
}

impl Mount {
    pub(crate) async fn open_directory(&self, pid: u32, ino: u64) -> Answered<OpenedDirectory> {
        if self.place(ino)?.past.is_none() {
            self.hear_all_above(pid, ino).await;
            self.check_path(pid, ino).await?;
        }
        self.check_access(ino, 4).await?;
        self.check_opening(ino, 4).await?;
        Ok(OpenedDirectory(self.with(|state| state.new_handle())))
    }

    pub(crate) fn close_directory(&self, handle: u64) {
        self.with(|state| state.listings.remove(&handle));
        self.noting.delete::<records::Listing>(handle);
    }

    pub(crate) async fn list(&self, wanted: Wanted) -> Answered<Listed> {
        let Wanted {
            directory,
            position,
            ..
        } = wanted;
        let place = self.place(directory)?;
        let listing = self.with(|state| state.listings.entry(wanted.handle).or_default().clone());
        let mut listing = listing.lock().await;
        let noted = listing.lsn;
        let index = position.saturating_sub(DOTS);
        if position == 0 || noted.is_none() {
            *listing = Listing::default();
            listing.page.is_complete = place.past == Some(MOMENTS);
        }
        listing.seek(index);
        while !listing.page.is_complete
            && index >= listing.page.before + listing.page.entries.len() as u64
        {
            Box::pin(self.next_page(directory, &place, &mut listing)).await?;
        }
        let lsn = listing.lsn.unwrap_or(0);
        if listing.lsn != noted {
            // The entries of the answer flush it, and a listing without entries has no positions.
            self.noting.put(wanted.handle, &records::Listing { lsn });
        }
        let found = |entry: &Entry| Found {
            at: name_of(directory, entry),
            lsn,
            past: place.past,
            entry: Seen {
                lsn,
                log_time_us: 0,
                value: entry.clone(),
            },
        };
        let rest = listing
            .page
            .entries
            .iter()
            .skip((index - listing.page.before) as usize);
        Ok(Listed {
            directory,
            position,
            entries: rest.take(wanted.count).map(found).collect(),
        })
    }

    async fn next_page(&self, directory: u64, place: &Place, listing: &mut Listing) -> Answered {
        let (at, last) = (&place.at, listing.page.last.clone());
        let when = listing.lsn.map_or(place.when(), When::Lsn);
        let page = match self.fs.list_itself(at, when, &last, PAGE_ENTRIES).await {
            // The retention has passed, so the rest is listed from the present.
            Err(refusal) if refusal.code() == Code::Trimmed && place.past.is_none() => {
                self.fs
                    .list_itself(at, When::Head, &last, PAGE_ENTRIES)
                    .await
            }
            page => page,
        };
        let page = page.map_err(errno)?;
        if listing.lsn.replace(page.lsn) != Some(page.lsn) {
            listing.starts.clear();
            listing.left.clear();
        }
        listing.page.before += listing.page.entries.len() as u64;
        if listing.page.before > 0 {
            // A slice would keep the whole page in memory.
            let name = Bytes::copy_from_slice(&last);
            listing.starts.insert(listing.page.before, name);
        }
        listing.page.is_complete = !page.more;
        listing.page.last = page.entries.last().map_or(last, |it| it.name.clone());
        listing.page.entries = page.value.entries;
        let is_shown = |entry: &Entry| !is_moments(&name_of(directory, entry));
        listing.page.entries.retain(is_shown);
        Ok(())
    }
}

fn name_of(parent: u64, entry: &Entry) -> Name {
    let name = entry.name.clone();
    Name { parent, name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seek_returns_to_a_kept_page_or_to_the_name_before_another() {
        let mut listing = Listing::at(1);
        let name = |before: u64| Bytes::from(before.to_string());
        listing.starts = (1..10).map(|it| (it * 10, name(it * 10))).collect();
        (listing.page.before, listing.page.is_complete) = (90, true);
        listing.seek(25);
        assert_eq!((listing.page.before, &listing.page.last), (20, &name(20)));
        assert!(!listing.page.is_complete);
        listing.seek(1000);
        assert!(listing.page.before == 90 && listing.page.is_complete);
        for index in (0..90).rev() {
            listing.seek(index);
            assert_eq!(listing.page.before, index - index % 10);
        }
        assert!(listing.page.last.is_empty() && listing.left.len() == LEFT_PAGES_MAX);
    }
}
