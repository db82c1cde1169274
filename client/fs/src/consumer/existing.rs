//! Makes one event for each entry that exists at one LSN. The order is fixed, so the last path is enough to continue:
//! by names, and a directory directly before its entries.

use std::collections::VecDeque;

use bytes::Bytes;
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::entry::Entry;
use crate::fs::Fs;
use crate::when::When;

/// The walk keeps one such page for each level of the tree.
const LISTED_ENTRIES: u32 = 512;
/// As in the feed, a page ends after this many bytes of paths.
const PAGE_BYTES_MAX: usize = 512 << 10;

pub(super) struct Existing {
    fs: Fs,
    top: Address,
    /// The feed continues here, so the entries are those of the LSN before it.
    cursor: v1::FeedCursor,
    /// The directories that are being listed, from the top down.
    levels: Vec<Level>,
    /// The next page. It is kept if a listing is refused.
    ready: Vec<v1::FeedEvent>,
    ready_bytes: usize,
}

struct Level {
    directory: Address,
    entries: VecDeque<Entry>,
    /// The next listing begins after this name. `None`: the directory has no further entries.
    after: Option<Bytes>,
}

impl Level {
    fn new(directory: Address, after: &[u8]) -> Level {
        Level {
            directory,
            entries: VecDeque::new(),
            after: Some(Bytes::copy_from_slice(after)),
        }
    }
}

impl Existing {
    /// Continues after the path of a position. If that path was cut, some entries are returned again.
    pub(super) async fn at(
        fs: &Fs,
        top: &Address,
        position: &v1::ConsumerPosition,
    ) -> Result<Existing, Refusal> {
        let mut existing = Existing {
            fs: fs.clone(),
            top: top.clone(),
            cursor: position.next.unwrap_or_default(),
            levels: Vec::new(),
            ready: Vec::new(),
            ready_bytes: 0,
        };
        let entry = match fs.stat_itself(top, existing.when()).await {
            Err(refusal) if is_absent(&refusal) => return Ok(existing),
            found => found?.value,
        };
        // The cut may have left a name that no entry can have.
        let names = position.after.split(|byte| *byte == b'/').skip(1);
        let names = names.take_while(|name| !matches!(*name, b"" | b"." | b".."));
        let mut last = Address::in_tree(top.tree(), names.collect::<Vec<_>>().join(&b'/'))?;
        if !top.contains(&last) {
            existing.push(top, b"", &entry);
            last = top.clone();
        }
        if entry.is_directory() {
            let mut directory = top.clone();
            for name in last.names().skip(top.names().count()) {
                existing.levels.push(Level::new(directory.clone(), name));
                directory = directory.join(name)?;
            }
            existing.levels.push(Level::new(directory, b""));
        }
        Ok(existing)
    }

    pub(super) fn is_ended(&self) -> bool {
        self.levels.is_empty() && self.ready.is_empty()
    }

    /// Returns the next events. Only the last page can be empty.
    pub(super) async fn next_page(&mut self, limit: u32) -> Result<Vec<v1::FeedEvent>, Refusal> {
        while self.ready.len() < limit as usize && self.ready_bytes < PAGE_BYTES_MAX {
            let Some(level) = self.levels.last_mut() else {
                break;
            };
            let directory = level.directory.clone();
            if let Some(entry) = level.entries.front() {
                let has_entries = entry.is_directory() && entry.children > 0;
                let below = has_entries.then(|| directory.join(&entry.name));
                let below = below.transpose()?;
                let entry = level.entries.pop_front().expect("it has a first one");
                self.push(&directory, &entry.name, &entry);
                self.levels.extend(below.map(|it| Level::new(it, b"")));
            } else if let Some(after) = level.after.clone() {
                let listed = self.list(directory, &after).await?;
                self.levels.pop();
                self.levels.extend(listed);
            } else {
                self.levels.pop();
            }
        }
        self.ready_bytes = 0;
        Ok(std::mem::take(&mut self.ready))
    }

    fn when(&self) -> When {
        When::Lsn(self.cursor.lsn - 1)
    }

    /// Returns `None` for a directory that the user may not list, as the feed leaves out its changes. The path of a
    /// position may also lead to a file, or to nothing.
    async fn list(&self, directory: Address, after: &[u8]) -> Result<Option<Level>, Refusal> {
        let (fs, when) = (&self.fs, self.when());
        let listed = fs.list_itself(&directory, when, after, LISTED_ENTRIES);
        let page = match listed.await {
            Err(refusal) if is_absent(&refusal) => return Ok(None),
            Err(refusal) if refusal.code() == Code::Denied && directory != self.top => {
                // Credentials that have expired must not look like a closed directory.
                Box::pin(fs.list_itself(&self.top, when, b"", 1)).await?;
                return Ok(None);
            }
            page => page?.value,
        };
        let last = page.entries.last().filter(|_| page.more);
        Ok(Some(Level {
            directory,
            after: last.map(|entry| entry.name.clone()),
            entries: page.entries.into(),
        }))
    }

    /// Adds the event of the entry with this name in `at`, or of `at` itself if the name is empty.
    fn push(&mut self, at: &Address, name: &[u8], entry: &Entry) {
        let mut path = Vec::new();
        for part in [at.path(), name].into_iter().filter(|it| !it.is_empty()) {
            path.push(b'/');
            path.extend_from_slice(part);
        }
        self.ready_bytes += path.len();
        self.ready.push(v1::FeedEvent {
            lsn: self.cursor.lsn - 1,
            log_time_us: self.cursor.log_time_us,
            lineage: self.cursor.lineage,
            action: v1::FeedAction::Existing as i32,
            path_after: path.into(),
            inode: entry.inode,
            kind: v1::Kind::from(entry.kind) as i32,
            size: entry.size.max(entry.link_target.len() as u64),
            crc32c: entry.crc32c,
            ..v1::FeedEvent::default()
        });
    }
}

fn is_absent(refusal: &Refusal) -> bool {
    matches!(refusal.code(), Code::NotFound | Code::WrongKind)
}
