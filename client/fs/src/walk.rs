//! Lists everything below a directory at one LSN. Directories come before their entries, and are listed in parallel.
//! `sorted.rs` has a walk with a fixed order.

pub(crate) mod sorted;

use std::collections::VecDeque;

use bytes::Bytes;
use dfs_env::Task;
use dfs_rpc::trace::carried;
use dfs_wire::{Code, Refusal};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};

use crate::address::Address;
use crate::entry::{Entry, Page, Seen};
use crate::fs::Fs;
use crate::ops::list::Contents;
use crate::when::When;

/// Directories that are listed at the same time.
const LISTINGS_MAX: usize = 16;
/// The number of entries in one page. With 16 listings, this takes a few MiB in all.
const PAGE_ENTRIES: u32 = 1024;

/// An entry of a walk.
#[derive(Clone, Debug)]
pub struct Walked {
    pub address: Address,
    pub entry: Entry,
    /// The LSN of the whole walk.
    pub lsn: u64,
}

/// An entry of [`Fs::walk_deep`].
#[derive(Clone, Debug)]
pub struct Reached {
    /// If the path is too long for an address, this one begins at the inode of a directory above the entry.
    pub walked: Walked,
    /// The path of that directory; otherwise empty.
    base_path: Bytes,
}

impl Reached {
    /// Returns the whole path, in the form of [`Address::path`]. It begins where the address of the walk begins.
    pub fn path(&self) -> Vec<u8> {
        self.shared_path().into()
    }

    /// Does the same without a copy, unless the path is too long for an address.
    pub fn shared_path(&self) -> Bytes {
        whole_path(&self.base_path, self.walked.address.to_wire().path)
    }
}

/// Appends names to a path, which may be empty or too long for an address.
fn whole_path(base_path: &[u8], names: Bytes) -> Bytes {
    match base_path.is_empty() {
        true => names,
        false => [base_path, &names[..]].join(&b'/').into(),
    }
}

/// Says what a walk does at a path that is too long for an address. A rename of a directory can make such paths.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LongPaths {
    Refused,
    ByInode,
}

/// A directory that is still to be listed, or the rest of it after a name.
#[derive(Clone)]
struct Todo {
    directory: Address,
    /// As in [`Reached`].
    base_path: Bytes,
    after: Vec<u8>,
    /// The depth of its entries.
    depth: usize,
}

type Listing = (Todo, Result<Seen<Page>, Refusal>);

struct Walk {
    fs: Fs,
    when: When,
    /// The directories that are still to be listed, the newest first. Their number is bounded by the directories of
    /// the tree, and in practice by its depth times its breadth.
    todo: Vec<Todo>,
    /// The greatest depth: names at a greater distance from the root are not listed.
    depth_max: usize,
    contents: Contents,
    long_paths: LongPaths,
    listing: VecDeque<Task<Listing>>,
    ready: VecDeque<Reached>,
    /// The refusal of the first directory that the user may not list.
    denied: Option<Refusal>,
}

impl Fs {
    /// Returns all entries below `at`, without `at` itself; nothing if it is no directory. A directory comes before
    /// its entries. Apart from that, the order is not defined. If the user may not list a directory, the stream ends with
    /// `Denied` after all other entries. It ends with `Invalid` at a path that is too long for an address.
    pub fn walk(&self, at: &Address, when: When) -> BoxStream<'static, Result<Walked, Refusal>> {
        self.walk_to(at, when, usize::MAX)
    }

    /// Does the same down to this depth: 1 returns the direct entries of `at`.
    pub fn walk_to(
        &self,
        at: &Address,
        when: When,
        depth_max: usize,
    ) -> BoxStream<'static, Result<Walked, Refusal>> {
        let walk = self.walk_with(at, when, depth_max, Contents::Nothing, LongPaths::Refused);
        walk.map_ok(|it| it.walked).boxed()
    }

    /// Does the same with the extents of files in [`Entry::content`]. Files in thousands of extents come without it: ask
    /// for each of them with [`Fs::stat_with_content`]. So a search for extents needs no request for each file.
    pub fn walk_with_extents(
        &self,
        at: &Address,
        when: When,
        depth_max: usize,
    ) -> BoxStream<'static, Result<Walked, Refusal>> {
        let walk = self.walk_with(at, when, depth_max, Contents::Extents, LongPaths::Refused);
        walk.map_ok(|it| it.walked).boxed()
    }

    /// Does the same as [`Fs::walk_to`], but also reaches the entries whose paths are too long for an address. The cluster finds
    /// a directory by its inode only in the first 4,096 levels, so an even deeper tree can end the stream with `NotFound`.
    pub fn walk_deep(
        &self,
        at: &Address,
        when: When,
        depth_max: usize,
    ) -> BoxStream<'static, Result<Reached, Refusal>> {
        self.walk_with(at, when, depth_max, Contents::Nothing, LongPaths::ByInode)
    }

    /// Does the same with the extents of files, like [`Fs::walk_with_extents`].
    pub fn walk_deep_with_extents(
        &self,
        at: &Address,
        when: When,
        depth_max: usize,
    ) -> BoxStream<'static, Result<Reached, Refusal>> {
        self.walk_with(at, when, depth_max, Contents::Extents, LongPaths::ByInode)
    }

    fn walk_with(
        &self,
        at: &Address,
        when: When,
        depth_max: usize,
        contents: Contents,
        long_paths: LongPaths,
    ) -> BoxStream<'static, Result<Reached, Refusal>> {
        let begun = (self.clone(), at.clone(), when);
        let walk = stream::once(async move {
            let (fs, at, when) = begun;
            let when = match when {
                When::Lsn(_) => when,
                _ => fs.resolve(when).await?.when(), // FS-F6
            };
            let walk = Walk {
                fs,
                when,
                todo: vec![Todo {
                    directory: at,
                    base_path: Bytes::new(),
                    after: Vec::new(),
                    depth: 1,
                }],
                depth_max,
                contents,
                long_paths,
                listing: VecDeque::new(),
                ready: VecDeque::new(),
                denied: None,
            };
            Ok::<_, Refusal>(stream::try_unfold(walk, |mut walk| async move {
                Ok(walk.next().await?.map(|reached| (reached, walk)))
            }))
        });
        walk.try_flatten().boxed()
    }
}

impl Walk {
    async fn next(&mut self) -> Result<Option<Reached>, Refusal> {
        loop {
            if let Some(reached) = self.ready.pop_front() {
                return Ok(Some(reached));
            }
            self.start();
            let Some(first) = self.listing.front_mut() else {
                return self.denied.take().map_or(Ok(None), Err);
            };
            let listed = first.await;
            self.listing.pop_front();
            let stopped =
                |_| Refusal::new(Code::Unavailable, "the walk", "this client is stopping");
            let (listed, page) = listed.map_err(stopped)?;
            match page {
                Err(refusal) if refusal.denies_object() => {
                    self.denied.get_or_insert(refusal);
                }
                page => self.take(listed, page?)?,
            }
        }
    }

    fn start(&mut self) {
        while self.listing.len() < LISTINGS_MAX {
            let Some(todo) = self.todo.pop() else {
                return;
            };
            let (fs, when, contents) = (self.fs.clone(), self.when, self.contents);
            self.listing.push_back(self.fs.env().spawn(
                "walk",
                carried(async move {
                    let (at, after) = (&todo.directory, &todo.after);
                    let asked = fs.list_with(at, when, after, PAGE_ENTRIES, contents);
                    let page = asked.await;
                    (todo, page)
                }),
            ));
        }
    }

    fn take(&mut self, listed: Todo, page: Seen<Page>) -> Result<(), Refusal> {
        if let (true, Some(last)) = (page.more, page.entries.last()) {
            self.todo.push(Todo {
                after: last.name.to_vec(),
                ..listed.clone()
            });
        }
        let (lsn, directory) = (page.lsn, &listed.directory);
        // The entries of the page share it, because it can be very long.
        let mut own_path: Option<Bytes> = None;
        for entry in page.value.entries {
            let (address, base_path) = match directory.join(&entry.name) {
                Err(_) if self.long_paths == LongPaths::ByInode => {
                    let path = own_path.get_or_insert_with(|| {
                        whole_path(&listed.base_path, directory.to_wire().path)
                    });
                    (directory.join_entry(&entry)?, path.clone())
                }
                joined => (joined?, listed.base_path.clone()),
            };
            if entry.is_directory() && entry.children > 0 && listed.depth < self.depth_max {
                self.todo.push(Todo {
                    directory: address.clone(),
                    base_path: base_path.clone(),
                    after: Vec::new(),
                    depth: listed.depth + 1,
                });
            }
            let walked = Walked {
                address,
                entry,
                lsn,
            };
            self.ready.push_back(Reached { walked, base_path });
        }
        Ok(())
    }
}

impl Drop for Walk {
    fn drop(&mut self) {
        self.listing.iter().for_each(Task::abort);
    }
}
