//! Makes changes of single entries from the events of a record. A directory that enters or leaves the directory of the
//! stream has a change for each entry below it. Cursors count these changes, so their order must never change.

use bytes::Bytes;
use dfs_wire::v1::{FeedAction, FeedCursor, FeedEvent, StreamPlace};
use dfs_wire::{Code, Refusal, v1};

use super::backlog::{Change, Parts, Route};
use super::end::{End, address, lost, place_of};
use crate::address::{Address, MAIN_TREE};
use crate::when::When;

/// The entries that are listed at a time.
const PAGE_ENTRIES: u32 = 1024;

/// An entry that gets or loses a name. A name outside the directory of the stream is `None`.
struct Move {
    inode: u64,
    has_entries: bool,
    from: Option<StreamPlace>,
    to: Option<StreamPlace>,
}

impl Move {
    fn change(self) -> Change {
        Change {
            inode: self.inode,
            parts: self.from.as_ref().map_or(Parts::ALL, |_| Parts::NAMES),
            from: self.from,
            to: self.to,
            ..Change::default()
        }
    }
}

impl End {
    /// Numbers the changes of one record, and adds those that are not handled.
    pub(super) fn add(&mut self, changes: Vec<Change>) {
        for (index, mut change) in (1u32..).zip(changes) {
            change.after.index = index;
            if (change.lsn(), index) > (self.cursor.lsn, self.cursor.index) {
                self.backlog.push(change);
            }
        }
    }

    /// Returns the entries that existed when the stream was made. They count as earlier than all other changes, and those
    /// of the target as earlier than those of the source.
    pub(super) async fn existing(&self) -> Result<Vec<Change>, Refusal> {
        let entries = self.entries_below(self.top_inode, self.created_lsn).await?;
        let after = FeedCursor {
            lsn: self.created_lsn,
            log_time_us: self.created_us,
            ..FeedCursor::default()
        };
        let changes = entries.into_iter().map(|entry| Change {
            after,
            order_us: u64::from(!self.settings.is_target),
            ..entry.change()
        });
        Ok(changes.collect())
    }

    /// `events` are all events of one record.
    pub(super) async fn changes_of(&self, events: &[FeedEvent]) -> Result<Vec<Change>, Refusal> {
        let Some(first) = events.first() else {
            return Ok(Vec::new());
        };
        let origin = first.origin.as_deref().cloned().unwrap_or_default();
        let route = match self.sends() && !origin.via.contains(&self.peer_cluster) {
            true => Route::Sent,
            false if origin.stream == self.name => Route::Own,
            false => Route::Kept,
        };
        let mut changes = Vec::new();
        for event in events {
            self.check_top(event)?;
            Box::pin(self.add_event(event, &mut changes)).await?;
        }
        for change in &mut changes {
            change.after = FeedCursor {
                lsn: first.lsn,
                index: 0,
                log_time_us: first.log_time_us,
                lineage: first.lineage,
            };
            (change.order_us, change.route) = (first.log_time_us, route);
            change.via.clone_from(&origin.via);
        }
        Ok(changes)
    }

    /// Refuses an event that takes the directory of the stream away. Sending it would empty the other directory.
    fn check_top(&self, event: &FeedEvent) -> Result<(), Refusal> {
        let paths: &[&Bytes] = match event.action() {
            FeedAction::Rename | FeedAction::Remove => &[&event.path_before],
            FeedAction::Exchange => &[&event.path_before, &event.path_after],
            _ => &[],
        };
        let is_above = |path: &&Bytes| {
            !path.is_empty() && Address::new(path).is_ok_and(|it| it.contains(&self.top))
        };
        if !paths.iter().any(is_above) {
            return Ok(());
        }
        let why = format!("{} was moved or removed at LSN {}", self.top, event.lsn);
        Err(lost(&self.name, Code::State, why))
    }

    /// Returns the place at the end of a path, if it is below the directory of the stream.
    fn inside(&self, path: &[u8], parent: u64) -> Option<StreamPlace> {
        let mut names = path.split(|byte| *byte == b'/').filter(|it| !it.is_empty());
        if !self.top.names().all(|name| names.next() == Some(name)) {
            return None;
        }
        let name = Bytes::copy_from_slice(names.next_back()?);
        Some(StreamPlace { parent, name })
    }

    async fn add_event(&self, event: &FeedEvent, changes: &mut Vec<Change>) -> Result<(), Refusal> {
        let Some(details) = event.details.as_deref() else {
            let what = format!("cannot continue stream/{}", self.name);
            let refusal = Refusal::new(Code::Denied, what, "the user is no administrator");
            return Err(refusal.advice("Sign in to both clusters as an administrator"));
        };
        let action = event.action();
        let mut moved = Move {
            inode: event.inode,
            has_entries: event.kind() == v1::Kind::Directory && action != FeedAction::Create,
            from: self.inside(&event.path_before, details.parent_before),
            to: self.inside(&event.path_after, details.parent_after),
        };
        match action {
            FeedAction::Write | FeedAction::Attributes => {
                // A change without a path may be about a file of the stream.
                if moved.to.is_some() || event.path_after.is_empty() {
                    changes.extend(in_place(event, details, moved.to));
                }
            }
            FeedAction::Link => {
                let is_known = moved.from.take().is_some();
                changes.extend(moved.to.is_some().then(|| Change {
                    is_link: true,
                    parts: if is_known { Parts::NAMES } else { Parts::ALL },
                    ..moved.change()
                }));
            }
            FeedAction::Exchange => self.add_exchange(event, moved, changes).await?,
            _ => {
                let is_rename = moved.from.is_some() && moved.to.is_some() && !moved.has_entries;
                let is_replaced = |last: &mut Change| last.to.is_none() && last.from == moved.to;
                // The rename comes first, so that it can replace the file in the other cluster too.
                let replaced = changes.pop_if(|last| is_rename && is_replaced(last));
                self.add_move(event.lsn, moved, changes).await?;
                if let (Some(replaced), Some(rename)) = (&replaced, changes.last_mut()) {
                    rename.replaced = replaced.inode;
                }
                changes.extend(replaced);
            }
        }
        Ok(())
    }

    /// `first` is the entry that the event describes.
    async fn add_exchange(
        &self,
        event: &FeedEvent,
        first: Move,
        changes: &mut Vec<Change>,
    ) -> Result<(), Refusal> {
        let place = StreamPlace {
            parent: event.details.as_ref().map_or(0, |it| it.parent_before),
            name: (event.path_before.rsplit(|byte| *byte == b'/').next())
                .map_or_else(Bytes::new, Bytes::copy_from_slice),
        };
        let at = address(&place)?;
        let entry = Box::pin(self.fs.stat_itself(&at, When::Lsn(event.lsn))).await?;
        let second = Move {
            inode: entry.inode,
            has_entries: entry.is_directory(),
            from: first.to.clone(),
            to: first.from.clone(),
        };
        let mut both = [first, second];
        // An entry that leaves makes room for one that enters.
        both.sort_by_key(|it| it.from.is_none());
        for moved in both {
            self.add_move(event.lsn, moved, changes).await?;
        }
        Ok(())
    }

    async fn add_move(&self, lsn: u64, moved: Move, all: &mut Vec<Change>) -> Result<(), Refusal> {
        let (inode, has_entries) = (moved.inode, moved.has_entries);
        match (moved.from.is_some(), moved.to.is_some()) {
            (false, false) => {}
            (false, true) if has_entries => {
                all.push(moved.change());
                let below = self.entries_below(inode, lsn).await?;
                all.extend(below.into_iter().map(Move::change));
            }
            (true, false) if has_entries => {
                for mut entry in self.entries_below(inode, lsn - 1).await?.into_iter().rev() {
                    entry.from = entry.to.take();
                    all.push(entry.change());
                }
                all.push(moved.change());
            }
            _ => all.push(moved.change()),
        }
        Ok(())
    }

    /// Returns all entries below a directory as new ones, each after its own directory.
    async fn entries_below(&self, top: u64, lsn: u64) -> Result<Vec<Move>, Refusal> {
        let (mut all, mut unlisted) = (Vec::new(), vec![(top, Bytes::new())]);
        while let Some((directory, after)) = unlisted.pop() {
            let at = Address::below(MAIN_TREE, directory, "")?;
            let listed = self
                .fs
                .list_itself(&at, When::Lsn(lsn), &after, PAGE_ENTRIES);
            let page = match Box::pin(listed).await {
                // The same record has made and removed the directory.
                Err(refusal) if refusal.code() == Code::NotFound => continue,
                page => page?.value,
            };
            let last = page.entries.last().filter(|_| page.more);
            unlisted.extend(last.map(|entry| (directory, entry.name.clone())));
            for entry in &page.entries {
                if entry.is_directory() {
                    unlisted.push((entry.inode, Bytes::new()));
                }
                all.push(Move {
                    inode: entry.inode,
                    has_entries: false,
                    from: None,
                    to: Some(place_of(entry)),
                });
            }
        }
        Ok(all)
    }
}

/// Returns `None` if the event changes nothing that streams send.
fn in_place(
    event: &FeedEvent,
    details: &v1::ChangeDetails,
    to: Option<StreamPlace>,
) -> Option<Change> {
    let parts = Parts {
        names: false,
        bytes: event.action() == FeedAction::Write,
        time: details.sets_time && event.kind() != v1::Kind::Directory,
        access: details.sets_access,
    };
    let written = details.written_from..details.written_until;
    (parts != Parts::default()).then(|| Change {
        inode: event.inode,
        parts,
        to,
        written: (!written.is_empty()).then_some(written),
        ..Change::default()
    })
}
