//! `Env` provides the clocks, random numbers, tasks and disks that a role uses.
#![allow(
    clippy::disallowed_methods,
    reason = "this file is the replacement that the ban names"
)]

use std::any::Any;
use std::future::Future;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::{Instant, Timeout};

use crate::directory::Directory;
use crate::disk::{Disk, stale_handle};
#[cfg(feature = "sim")]
use crate::sim::Node;
use crate::task::{InGroup, Task, Work};

/// The environment of a role: the machine or a simulated node, and a group of tasks. Cloning is cheap, and the clone
/// belongs to the same group.
#[derive(Clone)]
pub struct Env {
    group: Arc<Group>,
}

struct Group {
    name: String,
    place: Place,
    crashed: AtomicBool,
    members: Mutex<Members>,
    /// A crash reaches this group through its parent, so that must live as long, even if nothing else uses it.
    _parent: Option<Arc<Group>>,
}

#[derive(Clone)]
enum Place {
    Machine,
    #[cfg(feature = "sim")]
    Node(Arc<Node>),
}

#[derive(Default)]
struct Members {
    tasks: Vec<AbortHandle>,
    groups: Vec<Weak<Group>>,
    disks: Vec<Weak<Directory>>,
    prune_at: usize,
}

/// Ended tasks and groups are removed from the lists when these have doubled since the last removal and have at least
/// this many entries.
const PRUNE_FROM: usize = 64;

impl Members {
    fn prune(&mut self) {
        if self.tasks.len() + self.groups.len() < self.prune_at.max(PRUNE_FROM) {
            return;
        }
        self.tasks.retain(|task| !task.is_finished());
        self.groups.retain(|group| group.strong_count() > 0);
        self.disks.retain(|disk| disk.strong_count() > 0);
        self.prune_at = 2 * (self.tasks.len() + self.groups.len());
    }
}

impl Group {
    fn crash(&self) -> usize {
        let (tasks, groups, disks) = {
            let members = self.members.lock();
            self.crashed.store(true, Ordering::SeqCst);
            (
                members.tasks.clone(),
                members.groups.clone(),
                members.disks.clone(),
            )
        };
        let live = tasks.iter().filter(|task| !task.is_finished()).count();
        tasks.iter().for_each(AbortHandle::abort);
        disks
            .iter()
            .filter_map(Weak::upgrade)
            .for_each(|disk| disk.close());
        live + groups
            .iter()
            .filter_map(Weak::upgrade)
            .map(|group| group.crash())
            .sum::<usize>()
    }

    fn live_tasks(&self) -> usize {
        let members = self.members.lock();
        let own = members
            .tasks
            .iter()
            .filter(|task| !task.is_finished())
            .count();
        let groups: Vec<_> = members.groups.iter().filter_map(Weak::upgrade).collect();
        drop(members);
        own + groups.iter().map(|group| group.live_tasks()).sum::<usize>()
    }
}

impl Env {
    fn new(name: String, place: Place, parent: Option<Arc<Group>>) -> Env {
        let (crashed, members) = (AtomicBool::new(false), Mutex::default());
        Env {
            group: Arc::new(Group {
                name,
                place,
                crashed,
                members,
                _parent: parent,
            }),
        }
    }

    /// Returns the environment of the real machine, with a new group of tasks.
    pub fn real() -> Env {
        Env::new("process".into(), Place::Machine, None)
    }

    #[cfg(feature = "sim")]
    pub(crate) fn on_node(node: Arc<Node>) -> Env {
        Env::new(node.name().into(), Place::Node(node), None)
    }

    /// Makes a child group. Its tasks end when it or one of its ancestors crashes. A child of a crashed group is
    /// crashed from the start.
    pub fn group(&self, name: impl Into<String>) -> Env {
        let parent = Some(self.group.clone());
        let child = Env::new(name.into(), self.group.place.clone(), parent);
        let mut members = self.group.members.lock();
        child
            .group
            .crashed
            .store(self.is_crashed(), Ordering::SeqCst);
        members.prune();
        members.groups.push(Arc::downgrade(&child.group));
        child
    }

    /// The name given to this group.
    pub fn name(&self) -> &str {
        &self.group.name
    }

    /// Returns true in a simulated world.
    pub fn is_simulated(&self) -> bool {
        !matches!(self.group.place, Place::Machine)
    }

    /// The wall clock, in µs since the Unix epoch. It may jump, also backwards.
    pub fn wall_us(&self) -> u64 {
        match &self.group.place {
            Place::Machine => {
                let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
                since.map_or(0, |d| d.as_micros() as u64)
            }
            #[cfg(feature = "sim")]
            Place::Node(node) => node.wall_us(),
        }
    }

    /// The monotonic clock.
    pub fn now(&self) -> Instant {
        Instant::now()
    }

    /// µs since some moment before the start. They never go back. Unlike `now`, they include time in which the
    /// machine was suspended.
    pub fn elapsed_us(&self) -> u64 {
        match &self.group.place {
            Place::Machine => machine_elapsed_us(),
            #[cfg(feature = "sim")]
            Place::Node(node) => node.elapsed_us(),
        }
    }

    /// Waits for `d` on the monotonic clock.
    pub async fn sleep(&self, d: Duration) {
        tokio::time::sleep(d).await;
    }

    /// Runs `f` for at most `d`, counted from this call. An `async fn` would hold `f` twice.
    pub fn timeout<F: Future>(&self, d: Duration, f: F) -> Timeout<F> {
        tokio::time::timeout(d, f)
    }

    /// Returns 64 random bits: from the operating system, or from the seed of the simulated world.
    pub fn random_u64(&self) -> u64 {
        match &self.group.place {
            Place::Machine => rand::random(),
            #[cfg(feature = "sim")]
            Place::Node(node) => node.random_u64(),
        }
    }

    /// Returns 128 random bits, for nonces and incarnations.
    pub fn random_u128(&self) -> u128 {
        (u128::from(self.random_u64()) << 64) | u128::from(self.random_u64())
    }

    /// Starts a task in this group. Dropping the `Task` does not stop it. In a crashed group the task never runs, and
    /// joining it returns `TaskEnd`.
    pub fn spawn<F>(&self, name: &'static str, f: F) -> Task<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.spawn_boxed(name, Box::pin(f))
    }

    fn spawn_boxed<T: Send + 'static>(&self, name: &'static str, work: Work<T>) -> Task<T> {
        let mut members = self.group.members.lock();
        let handle = tokio::spawn(InGroup::new(self.clone(), work));
        if self.is_crashed() {
            handle.abort();
        } else {
            members.prune();
            members.tasks.push(handle.abort_handle());
        }
        Task::new(name, handle)
    }

    /// Runs `f`, which may block, on a thread of tokio's pool. In a simulated world it runs at once on this thread.
    pub async fn blocking<T, F>(&self, f: F) -> T
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        if self.is_simulated() {
            return f();
        }
        let value = run_blocking(Box::new(move || Box::new(f()))).await;
        *value.downcast().expect("it is the result of `f`")
    }

    /// Ends every task of this group and of its child groups at its next await, and closes their disks. Returns how
    /// many tasks were running. The group stays crashed; restart in a new one.
    pub fn crash(&self) -> usize {
        self.group.crash()
    }

    /// Does `crash`, then waits until every task has really ended. A task of the group must not call it.
    pub async fn stop(&self) -> usize {
        let live = self.crash();
        while self.group.live_tasks() > 0 {
            self.sleep(Duration::from_millis(1)).await;
        }
        live
    }

    /// Returns true after `crash` was called on this group or on an ancestor.
    pub fn is_crashed(&self) -> bool {
        self.group.crashed.load(Ordering::SeqCst)
    }

    /// Returns true if the simulated world delays this poll (ENV-E6).
    pub(crate) fn puts_poll_off(&self) -> bool {
        match &self.group.place {
            Place::Machine => false,
            #[cfg(feature = "sim")]
            Place::Node(node) => node.puts_poll_off(),
        }
    }

    /// Returns the time until which the simulated world has paused this process.
    pub(crate) fn paused_until(&self) -> Option<Instant> {
        match &self.group.place {
            Place::Machine => None,
            #[cfg(feature = "sim")]
            Place::Node(node) => node.paused_until(),
        }
    }

    /// Opens the directory `dir` as a disk, and makes it if it is missing. This group becomes its owner.
    ///
    /// On the machine, this takes an flock on the directory. The result is `ResourceBusy` if another process or
    /// incarnation still owns it after 2 s (ENV-E2). In a simulated world, the disk outlives the group: a later
    /// incarnation of the node finds it by its name.
    pub fn disk(&self, dir: &Path) -> io::Result<Arc<dyn Disk>> {
        if self.is_crashed() {
            return Err(stale_handle());
        }
        match &self.group.place {
            Place::Machine => {
                let disk = Directory::open(dir)?;
                self.group.members.lock().disks.push(Arc::downgrade(&disk));
                if self.is_crashed() {
                    disk.close();
                }
                Ok(Arc::new(disk))
            }
            #[cfg(feature = "sim")]
            Place::Node(node) => Ok(node.disk(dir, self.clone())),
        }
    }
}

/// The types are erased, so that tokio's code for blocking tasks is compiled once.
fn run_blocking(f: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>) -> Work<Box<dyn Any + Send>> {
    Box::pin(async {
        match tokio::task::spawn_blocking(f).await {
            Ok(value) => value,
            Err(e) if e.is_panic() => std::panic::resume_unwind(e.into_panic()),
            Err(_) => std::future::pending().await, // the runtime is shutting down
        }
    })
}

fn machine_elapsed_us() -> u64 {
    #[cfg(target_os = "linux")]
    let clock = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = rustix::time::ClockId::Monotonic;
    let time = rustix::time::clock_gettime(clock);
    time.tv_sec as u64 * 1_000_000 + time.tv_nsec as u64 / 1_000
}

impl std::fmt::Debug for Env {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Env")
            .field("group", &self.group.name)
            .finish_non_exhaustive()
    }
}
