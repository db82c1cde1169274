//! The state that all calls of a mount share.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use dfs_cli::disks::Disks;
use dfs_env::{Env, Task};
use dfs_fs::{Address, Consistency, Fs, Watcher, When};
use dfs_wire::Refusal;
use fuser::Errno;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, watch};

use crate::accounts::Missed;
use crate::errno::Answered;
use crate::metrics::Metrics;
use crate::noting::Noting;
use crate::ops::arriving::Arriving;
use crate::ops::callers::Openers;
use crate::ops::forgotten::Forgotten;
use crate::ops::let_go::Releases;
use crate::ops::list::Listing;
use crate::ops::locks::{LockOwner, LockState};
use crate::ops::quota::Reservation;
use crate::ops::read::{BLOCKS_AHEAD_MAX, Reader};
use crate::rules::owners::Owners;
use crate::rules::retries::Retries;
use crate::rules::room::Room;
use crate::rules::table::{Node, Past, Step, Table};
use crate::rules::unsaved::Unsaved;
use crate::running::Running;

/// The properties of a mount that never change.
pub(crate) struct Options {
    /// The path of the mounted directory.
    pub(crate) root: Address,
    pub(crate) is_read_only: bool,
    /// Otherwise the kernel keeps locks for this machine alone.
    pub(crate) shares_locks: bool,
    /// The mount has the role `machine`, and acts for its callers.
    pub(crate) is_machine: bool,
    /// The user, if permissions limit the mount. Otherwise the kernel checks them.
    pub(crate) restricted: Option<u32>,
    /// The user who has mounted.
    pub(crate) local_user: u32,
    /// All users may use the mount, but not `.at`.
    pub(crate) allows_others: bool,
    pub(crate) inodes_max: usize,
    pub(crate) file_bytes_max: u64,
}

pub(crate) struct Mount {
    pub(crate) env: Env,
    pub(crate) fs: Fs,
    pub(crate) watcher: Watcher,
    pub(crate) options: Options,
    pub(crate) metrics: Metrics,
    pub(crate) noting: Arc<Noting>,
    /// The calls that run, by the ids of their requests.
    pub(crate) calls: Mutex<HashMap<u64, Running>>,
    pub(crate) names: Lane,
    pub(crate) inodes: Lane,
    pub(crate) blocks_ahead: Arc<Semaphore>,
    pub(crate) missed: Missed,
    pub(crate) releases: Releases,
    pub(crate) forgotten: Forgotten,
    /// Orders the requests that replace reservations.
    pub(crate) reserving: tokio::sync::Mutex<()>,
    /// Orders the measurements of free space.
    pub(crate) measuring: tokio::sync::Mutex<()>,
    runtime: Handle,
    state: Mutex<State>,
}

pub(crate) struct State {
    pub(crate) table: Table,
    pub(crate) retries: Retries,
    pub(crate) files: HashMap<u64, OpenFile>,
    /// The files whose holds wait for their release.
    pub(crate) closed: BTreeSet<u64>,
    pub(crate) listings: HashMap<u64, Arc<tokio::sync::Mutex<Listing>>>,
    /// No handle so far is above this number.
    pub(crate) handles: u64,
    /// Handles up to this number were opened by earlier processes.
    pub(crate) adopted_until: u64,
    /// The files that the keeper has to get again (MOUNT-M5).
    pub(crate) unnoted: Vec<u64>,
    /// Writes to these files wait for a call that replaces or cuts their bytes (MOUNT-M4).
    pub(crate) rewritten: BTreeSet<u64>,
    /// Writes wait, because this process is about to leave them to the next one.
    pub(crate) is_leaving: bool,
    /// The reason why the cluster denies the stream of changes. It then denies all calls too.
    pub(crate) denied: Option<String>,
    /// A call has failed as it would if the whole mount were unusable.
    pub(crate) is_suspect: bool,
    /// The refusal that then showed that the credentials are not accepted, or that the mounted directory no longer exists.
    pub(crate) unusable: Option<Refusal>,
    /// The memory of the unsaved bytes of all files.
    pub(crate) unsaved_bytes: u64,
    pub(crate) owners: Arc<Owners>,
    /// The groups of a restricted user, as they were last read.
    pub(crate) groups: Vec<u32>,
    /// Counts how often the stream of changes was reset or lost. A change of the user's groups does that too.
    pub(crate) resets: u64,
    /// The value of `resets` before `groups` were read.
    pub(crate) groups_after: u64,
    /// The space of the cluster, and when it was read.
    pub(crate) space: Option<(u64, Disks)>,
    pub(crate) room: Room,
    /// By the inodes of their directories.
    pub(crate) reservations: HashMap<u64, Reservation>,
}

/// The state that all handles of one file share.
#[derive(Default)]
pub(crate) struct OpenFile {
    pub(crate) handles: usize,
    pub(crate) openers: Openers,
    /// The handles from earlier processes, with the requests that have opened them.
    pub(crate) adopted: BTreeMap<u64, u64>,
    /// A kill has cost it bytes, and no rename or link was refused for that yet.
    pub(crate) is_incomplete: bool,
    /// The request of the last write that was taken. Pages of mappings do not count, because they may be written twice.
    pub(crate) last_write: u64,
    /// Change it only with [`State::edit`].
    pub(crate) unsaved: Unsaved,
    /// When the oldest write arrived that no store has taken.
    pub(crate) since_us: u64,
    pub(crate) is_store_queued: bool,
    pub(crate) has_failed: bool,
    /// When its stores began to fail, and when the next one may begin if no program asks for it.
    pub(crate) failed_us: u64,
    pub(crate) retry_us: u64,
    pub(crate) was_stored: bool,
    /// The kernel may have the page at the end of the file.
    pub(crate) was_read: bool,
    /// The session that holds it.
    pub(crate) held_in: Option<u64>,
    /// The cluster has found no object lock on it, and it has been open since.
    pub(crate) was_found_writable: bool,
    /// A hold from before its last `close`, or an unanswered one, is not released yet.
    pub(crate) is_releasing: bool,
    /// The nearest directory above it that has a quota of bytes; 0: there is none.
    pub(crate) quota: u64,
    /// Handles up to this number have lost bytes or locks, and answer EIO.
    pub(crate) lost_until: u64,
    /// The owners of locks, and the session of these locks.
    pub(crate) locks: BTreeMap<LockOwner, LockState>,
    pub(crate) session: u64,
    /// The owners whose lock or unlock is in flight, so that the next process can end their locks too.
    pub(crate) changing_locks: BTreeMap<LockOwner, LockState>,
    pub(crate) waits: Arc<Waits>,
}

/// Orders the calls of one file.
#[derive(Default)]
pub(crate) struct Waits {
    /// For changes of its bytes in the cluster.
    pub(crate) turn: tokio::sync::Mutex<()>,
    /// For holding and releasing it.
    pub(crate) holding: tokio::sync::Mutex<()>,
    pub(crate) reader: tokio::sync::Mutex<Option<Reader>>,
    pub(crate) arriving: Arriving,
    /// Wakes writers that wait for room.
    pub(crate) room: Notify,
    /// The number of closed handles whose locks have not ended yet.
    pub(crate) closing: watch::Sender<usize>,
}

/// The way to a thread that invalidates.
#[derive(Default)]
pub(crate) struct Lane {
    pub(crate) wake: Notify,
    pub(crate) done: watch::Sender<u64>,
}

impl Lane {
    /// Waits until the kernel has carried out an invalidation. Mind MOUNT-M3.
    pub(crate) async fn reach(&self, ticket: u64) {
        let mut done = self.done.subscribe();
        let _ = done.wait_for(|done| *done >= ticket).await; // the sender is in `self`
    }
}

/// How to reach an inode.
pub(crate) struct Place {
    pub(crate) at: Address,
    pub(crate) inode: u64,
    pub(crate) past: Option<Past>,
    /// A client whose reads show at least all changes of the inode that the mount knows.
    pub(crate) fs: Fs,
}

impl Place {
    pub(crate) fn when(&self) -> When {
        self.past.map_or(When::Head, |past| When::Lsn(past.lsn))
    }
}

impl State {
    pub(crate) fn node(&self, ino: u64) -> Answered<&Node> {
        self.table.node(ino).ok_or(Errno::ESTALE)
    }

    pub(crate) fn file(&mut self, ino: u64) -> Answered<&mut OpenFile> {
        self.files.get_mut(&ino).ok_or(Errno::EBADF)
    }

    /// Returns a file for a change that the keeper has to know.
    pub(crate) fn noted_file(&mut self, ino: u64) -> Answered<&mut OpenFile> {
        self.unnoted.push(ino);
        self.file(ino)
    }

    /// Changes the unsaved bytes of a file, if it is open.
    pub(crate) fn edit<T>(&mut self, ino: u64, edit: impl FnOnce(&mut Unsaved) -> T) -> Option<T> {
        let unsaved = &mut self.files.get_mut(&ino)?.unsaved;
        let before = unsaved.weight();
        let value = edit(unsaved);
        self.unsaved_bytes = self.unsaved_bytes - before + unsaved.weight();
        if (before == 0) != (unsaved.weight() == 0) {
            self.unnoted.push(ino);
        }
        Some(value)
    }

    /// Returns an even number, so that its last bit can be a flag.
    pub(crate) fn new_handle(&mut self) -> u64 {
        self.handles = (self.handles + 2) | 1;
        self.handles - 1
    }
}

impl Mount {
    /// Call it on the runtime that will serve the mount.
    pub(crate) fn new(
        fs: Fs,
        watcher: Watcher,
        table: Table,
        options: Options,
        noting: Arc<Noting>,
    ) -> Mount {
        Mount {
            env: fs.env().group("mount"),
            fs,
            watcher,
            options,
            metrics: Metrics::default(),
            noting,
            calls: Mutex::default(),
            names: Lane::default(),
            inodes: Lane::default(),
            blocks_ahead: Arc::new(Semaphore::new(BLOCKS_AHEAD_MAX)),
            missed: Missed::default(),
            releases: Releases::default(),
            forgotten: Forgotten::default(),
            reserving: tokio::sync::Mutex::default(),
            measuring: tokio::sync::Mutex::default(),
            runtime: Handle::current(),
            state: Mutex::new(State {
                table,
                retries: Retries::default(),
                files: HashMap::new(),
                closed: BTreeSet::new(),
                listings: HashMap::new(),
                handles: 0,
                adopted_until: 0,
                unnoted: Vec::new(),
                rewritten: BTreeSet::new(),
                is_leaving: false,
                denied: None,
                is_suspect: false,
                unusable: None,
                unsaved_bytes: 0,
                owners: Arc::default(),
                groups: Vec::new(),
                resets: 0,
                groups_after: 0,
                space: None,
                room: Room::default(),
                reservations: HashMap::new(),
            }),
        }
    }

    /// Uses the state, and passes on what the table then asks for. `act` must not call this again.
    pub(crate) fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let value = act(&mut state);
        if !(state.unnoted.is_empty() && state.table.unnoted.is_empty()) {
            self.note_changed(&mut state);
        }
        for step in state.table.steps.drain(..) {
            match step {
                Step::Inode {
                    inode,
                    parent,
                    name,
                    lsn,
                } => self.watcher.watch_inode(inode, parent, &name, lsn),
                Step::Names { directory, lsn } => self.watcher.watch_names(directory, lsn),
                Step::End(inode) => self.watcher.unwatch(inode),
            }
        }
        if !state.table.names.is_empty() {
            self.names.wake.notify_one();
        }
        if !state.table.inodes.is_empty() {
            self.inodes.wake.notify_one();
        }
        value
    }

    /// Starts a task, also from the thread that reads the requests of the kernel.
    pub(crate) fn spawn<F>(&self, name: &'static str, task: F) -> Task<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let _entered = self.runtime.enter();
        self.env.spawn(name, task)
    }

    /// Runs a task on this thread until it has to wait. If it never has to, no other thread is woken.
    pub(crate) fn spawn_unless_ready(&self, name: &'static str, mut task: BoxFuture<'static, ()>) {
        let _entered = self.runtime.enter();
        if (&mut task).now_or_never().is_none() {
            self.env.spawn(name, task);
        }
    }

    /// Keeps caught signals from ending a call, because the program would make its change again.
    pub(crate) fn forbid_interrupt(&self, id: u64) {
        if let Some(running) = self.calls.lock().get_mut(&id) {
            running.is_repeatable = false;
        }
    }

    pub(crate) fn now_ns(&self) -> i64 {
        self.env.wall_us() as i64 * 1000
    }

    /// Returns the main tree, or the branch that is mounted.
    pub(crate) fn tree(&self) -> u64 {
        self.options.root.tree()
    }

    pub(crate) fn place_of(&self, table: &Table, node: &Node) -> Place {
        let least = table.least_lsn(node).map(Consistency::AtLeast);
        Place {
            at: Address::of_entry(self.tree(), &node.entry),
            inode: node.entry.inode,
            past: node.past,
            fs: self.fs.with_consistency(least.unwrap_or_default()),
        }
    }

    pub(crate) fn place(&self, ino: u64) -> Answered<Place> {
        self.with(|state| Ok(self.place_of(&state.table, state.node(ino)?)))
    }

    /// Returns the place of an inode that is about to be changed.
    pub(crate) fn changeable(&self, ino: u64) -> Answered<Place> {
        let place = self.place(ino)?;
        match self.options.is_read_only || place.past.is_some() {
            true => Err(Errno::EROFS),
            false => Ok(place),
        }
    }

    pub(crate) fn waits(&self, ino: u64) -> Option<Arc<Waits>> {
        self.with(|state| state.files.get(&ino).map(|file| file.waits.clone()))
    }
}
