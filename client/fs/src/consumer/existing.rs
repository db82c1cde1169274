//! Makes one event for each entry that exists at one LSN. The order is fixed, so the last path is enough to continue:
//! by names, and a directory directly before its entries.

use dfs_wire::{Refusal, v1};

use crate::address::Address;
use crate::entry::Entry;
use crate::fs::Fs;
use crate::walk::sorted::{SortedWalk, is_absent};
use crate::when::When;

/// As in the feed, a page ends after this many bytes of paths.
const PAGE_BYTES_MAX: usize = 512 << 10;

pub(super) struct Existing {
    /// The feed continues here, so the entries are those of the LSN before it.
    cursor: v1::FeedCursor,
    walk: SortedWalk,
    /// The next page. It is kept if a listing is refused.
    ready: Vec<v1::FeedEvent>,
    ready_bytes: usize,
}

impl Existing {
    /// Continues after the path of a position. If that path was cut, some entries are returned again.
    pub(super) async fn at(
        fs: &Fs,
        top: &Address,
        position: &v1::ConsumerPosition,
    ) -> Result<Existing, Refusal> {
        let cursor = position.next.unwrap_or_default();
        let when = When::Lsn(cursor.lsn - 1);
        let mut existing = Existing {
            cursor,
            walk: SortedWalk::new(fs, top, when),
            ready: Vec::new(),
            ready_bytes: 0,
        };
        let entry = match fs.stat_itself(top, when).await {
            Err(refusal) if is_absent(&refusal) => return Ok(existing),
            found => found?.value,
        };
        // The cut may have left a name that no entry can have.
        let names = position.after.split(|byte| *byte == b'/').skip(1);
        let names = names.take_while(|name| !matches!(*name, b"" | b"." | b".."));
        let mut last = Address::in_tree(top.tree(), names.collect::<Vec<_>>().join(&b'/'))?;
        if !top.contains(&last) {
            existing.push(top.path(), b"", &entry);
            last = top.clone();
        }
        if entry.is_directory() {
            existing.walk.begin_after(&last)?;
        }
        Ok(existing)
    }

    pub(super) fn is_ended(&self) -> bool {
        self.walk.is_ended() && self.ready.is_empty()
    }

    /// Returns the next events. Only the last page can be empty.
    pub(super) async fn next_page(&mut self, limit: u32) -> Result<Vec<v1::FeedEvent>, Refusal> {
        while self.ready.len() < limit as usize && self.ready_bytes < PAGE_BYTES_MAX {
            let Some((directory, entry)) = self.walk.next_entry().await? else {
                break;
            };
            self.push(&directory, &entry.name, &entry);
        }
        self.ready_bytes = 0;
        Ok(std::mem::take(&mut self.ready))
    }

    /// Adds the event of the entry with this name in the directory `at`, or of `at` itself if the name is empty.
    fn push(&mut self, at: &[u8], name: &[u8], entry: &Entry) {
        let mut path = Vec::new();
        for part in [at, name].into_iter().filter(|it| !it.is_empty()) {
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
