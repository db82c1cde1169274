//! Makes changes of single entries from the events of a record. A directory that enters or leaves the directory of the
//! stream has a change for each entry below it. Cursors count these changes, so their order must never change.

use bytes::Bytes;
use dfs_wire::objects::names::hidden_key_below;
use dfs_wire::v1::{FeedAction, FeedCursor, FeedEvent, StreamPlace};
use dfs_wire::{Code, Refusal, v1};
use futures::future::join_all;

use super::Side;
use super::backlog::{Change, Parts, Route, ranges_of};
use super::end::{End, address, place_of};
use super::explain::{advice, diff_command, lost};
use crate::address::{Address, MAIN_TREE};
use crate::entry::Page;
use crate::when::When;

/// The time of the entries that the source has at the start. Those of the target are earlier.
pub(super) const FIRST_COPY_US: u64 = 1;
/// The entries that are listed at a time.
const PAGE_ENTRIES: u32 = 1024;
/// A page also ends with the symlink that brings its targets to this size. Stored cursors depend on both values.
const PAGE_TARGET_BYTES: usize = 512 << 10;
/// The directories that are listed in one round trip, and the entries of each. Together they are one page, which fits a narrow link.
const DIRECTORIES_AT_ONCE: usize = 32;
const SHORT_ENTRIES: u32 = PAGE_ENTRIES / DIRECTORIES_AT_ONCE as u32;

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

/// A part of the changes of a record.
enum Item {
    One(Box<Change>),
    /// The entries below a directory at an LSN, which all enter or leave the directory of the stream.
    Below {
        top: u64,
        lsn: u64,
        leaves: bool,
    },
}

impl Item {
    fn one(change: Change) -> Item {
        Item::One(Box::new(change))
    }
}

/// The next step of a walk through a tree.
enum Due {
    /// The entries of a directory that was not listed yet.
    Directory(u64),
    /// All entries of a small directory.
    Listed { directory: u64, page: Box<Page> },
    /// The entries of a directory after a name.
    Page { directory: u64, after: Bytes },
    /// The change of a directory that leaves, after those of its entries.
    Leave(Move),
}

impl End {
    /// Adds the next change of a record, unless it is handled. `shared` has what all changes of the record share, and counts
    /// them.
    async fn add(&mut self, shared: &mut Change, own: Change) -> Result<(), Refusal> {
        shared.after.index += 1;
        if (shared.lsn(), shared.after.index) <= (self.cursor.lsn, self.cursor.index) {
            return Ok(());
        }
        let change = Change {
            after: shared.after,
            order_us: shared.order_us,
            route: shared.route,
            via: shared.via.clone(),
            ..own
        };
        Box::pin(self.backlog.push(change)).await
    }

    /// Adds the entries that existed when the stream was made. They count as earlier than all other changes, and those of the
    /// target as earlier than those of the source.
    pub(super) async fn add_existing(&mut self) -> Result<(), Refusal> {
        let (top, lsn) = (self.top_inode, self.created_lsn);
        let mut shared = Change {
            after: FeedCursor {
                lsn,
                log_time_us: self.created_us,
                ..FeedCursor::default()
            },
            order_us: FIRST_COPY_US - u64::from(self.settings.is_target),
            ..Change::default()
        };
        Box::pin(self.add_below(&mut shared, top, lsn, false)).await
    }

    /// `events` are all events of one record.
    pub(super) async fn add_record(&mut self, events: &[FeedEvent]) -> Result<(), Refusal> {
        let Some(first) = events.first() else {
            return Ok(());
        };
        let origin = first.origin.as_deref().cloned().unwrap_or_default();
        let route = match self.sends() && !origin.via.contains(&self.peer_cluster) {
            true => Route::Sent,
            false if origin.stream == self.name => Route::Own,
            false => Route::Kept,
        };
        let mut items = Vec::new();
        for event in events {
            self.check_top(event)?;
            if may_move_directory(event) {
                self.renamed_lsn = event.lsn;
            }
            Box::pin(self.add_event(event, &mut items)).await?;
        }
        // Older builds do not count these, so they come last.
        items.extend(
            events
                .iter()
                .filter_map(|it| self.through_other_name(it))
                .map(Item::one),
        );
        for event in events.iter().filter(|_| route == Route::Sent) {
            self.note_hidden_key(event, &mut items);
        }
        let mut shared = Change {
            after: FeedCursor {
                lsn: first.lsn,
                index: 0,
                log_time_us: first.log_time_us,
                lineage: first.lineage,
            },
            order_us: first.log_time_us,
            route,
            via: origin.via,
            ..Change::default()
        };
        for item in items {
            match item {
                Item::One(change) => self.add(&mut shared, *change).await?,
                Item::Below { top, lsn, leaves } => {
                    Box::pin(self.add_below(&mut shared, top, lsn, leaves)).await?;
                }
            }
        }
        Ok(())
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
        let (top, side, lsn) = (&self.top, Side::of(&self.settings).word(), event.lsn);
        let why = format!("{top} was moved or removed in the {side} at LSN {lsn}");
        let diff = diff_command(b"NEW_PATH", &self.settings);
        Err(lost(&self.name, Code::State, why).advice(advice(&self.name, diff, None)))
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

    /// Returns a change that was made outside the directory of the stream, to a file that may have a name in it too.
    fn through_other_name(&self, event: &FeedEvent) -> Option<Change> {
        let (details, path) = (event.details.as_deref()?, &event.path_after);
        let is_in_place = matches!(event.action(), FeedAction::Write | FeedAction::Attributes);
        let is_outside = !path.is_empty() && self.inside(path, details.parent_after).is_none();
        match is_in_place && is_outside && event.kind() != v1::Kind::Directory {
            true => in_place(event, details, None),
            false => None,
        }
    }

    /// FS-F21: marks the removal of a file that has gone to `.s3/keys`, or else adds a change without parts for it.
    fn note_hidden_key(&self, event: &FeedEvent, items: &mut Vec<Item>) {
        let is_new_name = matches!(
            event.action(),
            FeedAction::Create | FeedAction::Rename | FeedAction::Link
        );
        if !is_new_name || event.kind() != v1::Kind::File {
            return;
        }
        let hidden_key = hidden_key_below(self.top.path(), &event.path_after);
        if hidden_key.is_none() {
            return;
        }
        for item in items.iter_mut() {
            if let Item::One(change) = item
                && change.inode == event.inode
                && change.from.is_some()
                && change.to.is_none()
            {
                change.hidden_key = hidden_key;
                return;
            }
        }
        items.push(Item::one(Change {
            inode: event.inode,
            hidden_key,
            ..Change::default()
        }));
    }

    async fn add_event(&self, event: &FeedEvent, items: &mut Vec<Item>) -> Result<(), Refusal> {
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
                    items.extend(in_place(event, details, moved.to).map(Item::one));
                }
            }
            FeedAction::Link => {
                let is_known = moved.from.take().is_some();
                let linked = moved.to.is_some().then(|| Change {
                    is_link: true,
                    parts: if is_known { Parts::NAMES } else { Parts::ALL },
                    ..moved.change()
                });
                items.extend(linked.map(Item::one));
            }
            FeedAction::Exchange => self.add_exchange(event, moved, items).await?,
            _ => {
                let is_rename = moved.from.is_some() && moved.to.is_some() && !moved.has_entries;
                let is_replaced = |last: &mut Item| matches!(last, Item::One(it) if it.to.is_none() && it.from == moved.to);
                // The rename comes first, so that it can replace the file in the other cluster too.
                let replaced = items.pop_if(|last| is_rename && is_replaced(last));
                add_move(event.lsn, moved, items);
                if let (Some(Item::One(replaced)), Some(Item::One(rename))) =
                    (&replaced, items.last_mut())
                {
                    rename.replaced = replaced.inode;
                }
                items.extend(replaced);
            }
        }
        Ok(())
    }

    /// `first` is the entry that the event describes.
    async fn add_exchange(
        &self,
        event: &FeedEvent,
        first: Move,
        items: &mut Vec<Item>,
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
            add_move(event.lsn, moved, items);
        }
        Ok(())
    }

    /// Adds the entries below a directory: each after its own directory, or before it if they leave. Memory grows only with
    /// the depth of the tree.
    async fn add_below(
        &mut self,
        shared: &mut Change,
        top: u64,
        lsn: u64,
        leaves: bool,
    ) -> Result<(), Refusal> {
        let mut due = vec![Due::Directory(top)];
        while let Some(next) = due.pop() {
            let (directory, listed) = match next {
                Due::Directory(_) => {
                    due.push(next);
                    Box::pin(self.list_small_directories(&mut due, lsn)).await;
                    continue;
                }
                Due::Listed { directory, page } => (directory, Ok(*page)),
                Due::Page { directory, after } => (
                    directory,
                    self.list(directory, lsn, &after, PAGE_ENTRIES).await,
                ),
                Due::Leave(moved) => {
                    self.add(shared, moved.change()).await?;
                    continue;
                }
            };
            let mut page = match listed {
                // The same record has made and removed the top, or a directory below it is too deep.
                Err(refusal) if refusal.code() == Code::NotFound => {
                    if directory != top && shared.route == Route::Sent && !leaves {
                        return Err(too_deep(top, &refusal));
                    }
                    continue;
                }
                page => page?,
            };
            let count = page_length(page.entries.iter().map(|it| it.link_target.len()));
            page.more |= count < page.entries.len();
            page.entries.truncate(count);
            if let Some(last) = page.entries.last().filter(|_| page.more) {
                let after = last.name.clone();
                due.push(Due::Page { directory, after });
            }
            for entry in &page.entries {
                let moved = Move {
                    inode: entry.inode,
                    has_entries: false,
                    from: leaves.then(|| place_of(entry)),
                    to: (!leaves).then(|| place_of(entry)),
                };
                match leaves && entry.is_directory() {
                    true => due.push(Due::Leave(moved)),
                    false => self.add(shared, moved.change()).await?,
                }
                due.extend(entry.is_directory().then_some(Due::Directory(entry.inode)));
            }
        }
        Ok(())
    }

    /// Lists the next directories at once, because the cluster may be far away. Those that are large, or fail, are listed again
    /// one by one.
    async fn list_small_directories(&self, due: &mut [Due], lsn: u64) {
        let mut listings = Vec::new();
        // In a tree that leaves, every second step is the change of a directory.
        for step in due.iter_mut().rev().take(2 * DIRECTORIES_AT_ONCE) {
            if let Due::Directory(directory) = *step
                && listings.len() < DIRECTORIES_AT_ONCE
            {
                listings.push(async move {
                    *step = match self.list(directory, lsn, b"", SHORT_ENTRIES).await {
                        Ok(page) if !page.more => Due::Listed {
                            directory,
                            page: Box::new(page),
                        },
                        _ => Due::Page {
                            directory,
                            after: Bytes::new(),
                        },
                    };
                });
            }
        }
        join_all(listings).await;
    }

    async fn list(
        &self,
        directory: u64,
        lsn: u64,
        after: &[u8],
        limit: u32,
    ) -> Result<Page, Refusal> {
        let at = Address::below(MAIN_TREE, directory, "")?;
        let listed = self.fs.list_itself(&at, When::Lsn(lsn), after, limit);
        Ok(Box::pin(listed).await?.value)
    }
}

/// Returns the entries that belong to a page, from the sizes of their targets. The order of the changes depends on the ends of
/// pages, and a listing of the past is longer if the server has interrupted it.
fn page_length(targets: impl Iterator<Item = usize>) -> usize {
    let mut bytes = 0;
    let has_room = |target: &usize| {
        let before = bytes;
        bytes += target;
        before < PAGE_TARGET_BYTES
    };
    targets.take_while(has_room).count()
}

fn too_deep(top: u64, cause: &Refusal) -> Refusal {
    let what = format!("cannot send the directory with inode {top}");
    let why = format!("a stream lists at most 4,096 levels of directories ({cause})");
    Refusal::new(Code::Invalid, what, why)
        .advice("Move its deepest directories up, delete the stream, and create it again")
}

/// An exchange describes only one of its entries, and a removed directory can come back in another place.
fn may_move_directory(event: &FeedEvent) -> bool {
    match event.action() {
        FeedAction::Exchange => true,
        FeedAction::Rename | FeedAction::Remove => event.kind() == v1::Kind::Directory,
        _ => false,
    }
}

fn add_move(lsn: u64, moved: Move, items: &mut Vec<Item>) {
    let (top, leaves) = (moved.inode, moved.to.is_none());
    if let Some(Item::One(last)) = items.last_mut()
        && moved.from.is_none()
        && !leaves
        && last.from == moved.to
    {
        last.successor = moved.inode;
    }
    match (moved.from.is_some(), moved.to.is_some()) {
        (false, false) => {}
        (false, true) if moved.has_entries => {
            items.extend([Item::one(moved.change()), Item::Below { top, lsn, leaves }]);
        }
        (true, false) if moved.has_entries => {
            let lsn = lsn - 1;
            items.extend([Item::Below { top, lsn, leaves }, Item::one(moved.change())]);
        }
        _ => items.push(Item::one(moved.change())),
    }
}

/// Returns `None` if cursors do not count the event.
fn in_place(
    event: &FeedEvent,
    details: &v1::ChangeDetails,
    to: Option<StreamPlace>,
) -> Option<Change> {
    let is_sent = details.sets_access && !details.is_access_local;
    let parts = Parts {
        names: false,
        bytes: event.action() == FeedAction::Write,
        time: details.sets_time && event.kind() != v1::Kind::Directory,
        access: is_sent && !details.keeps_permissions,
        xattrs: is_sent && !details.keeps_xattrs,
    };
    let written = match &details.written_bounds[..] {
        [] => ranges_of(&[details.written_from, details.written_until]),
        bounds => ranges_of(bounds),
    };
    (parts != Parts::default() || details.sets_access).then(|| Change {
        inode: event.inode,
        parts,
        to,
        written,
        sets_object: details.sets_object,
        ..Change::default()
    })
}

#[cfg(test)]
mod tests {
    use super::page_length;

    #[test]
    fn a_page_ends_at_the_same_symlink_however_long_the_listing_is() {
        let length = |entries, target| page_length(std::iter::repeat_n(target, entries));
        assert_eq!([511, 512, 912].map(|it| length(it, 1024)), [511, 512, 512]);
        assert_eq!(length(1024, 0), 1024);
    }
}
