//! The tasks that run beside the calls of a mount.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Task;
use dfs_fs::{News, Notices};
use dfs_wire::Code;
use fuser::{Errno, INodeNo, Notifier};

use crate::mount::{Lane, Mount, State};
use crate::ops::locks::NO_HANDLE;
use crate::ops::open::Opened;
use crate::rules::invalidations::{Invalidation, Queue};

/// The name of the threads that invalidate. The keeper of any build recognizes them by it (MOUNT-M6).
pub(crate) const INVALIDATING: &str = "invalidate";
/// Grants are renewed by their use, and expire after hours. Requests that the kernel sends again arrive at once.
const TIDY_NOTES_EVERY: Duration = Duration::from_secs(600);
const TICK: Duration = Duration::from_secs(1);
/// A store begins within a tick after this, which leaves it a second of the five that are promised.
const UNSAVED_FOR_US: u64 = 3_000_000;

pub(crate) async fn listen(mount: Arc<Mount>, mut notices: Notices) {
    loop {
        let news = notices.next().await;
        let denied = match &news {
            News::Lost(refusal) if refusal.code() == Code::Denied => Some(refusal.to_string()),
            _ => None,
        };
        if !matches!(news, News::Changed { .. }) {
            mount.with(|state| (state.denied, state.resets) = (denied, state.resets + 1));
        }
        mount.with(|state| match news {
            News::Changed { notices, lsn } => {
                for notice in notices {
                    state.table.hear(notice);
                }
                state.table.heard_until(lsn);
            }
            News::Reset => state.table.reset(true),
            News::Lost(refusal) if state.table.has_stream() => {
                tracing::warn!(%refusal, "nothing is cached until the stream is open again");
                state.table.reset(false);
            }
            News::Lost(_) => {}
        });
    }
}

#[derive(Clone, Copy)]
enum Cache {
    Names,
    Inodes,
}

impl Cache {
    fn lane(self, mount: &Mount) -> &Lane {
        match self {
            Cache::Names => &mount.names,
            Cache::Inodes => &mount.inodes,
        }
    }

    fn queue(self, state: &mut State) -> &mut Queue {
        match self {
            Cache::Names => &mut state.table.names,
            Cache::Inodes => &mut state.table.inodes,
        }
    }
}

/// Starts the threads that invalidate (MOUNT-M3).
pub(crate) fn start_invalidating(mount: &Arc<Mount>, kernel: &Notifier) -> [Task<()>; 2] {
    [Cache::Names, Cache::Inodes].map(|cache| {
        let task = invalidate(mount.clone(), kernel.clone(), cache);
        mount.env.spawn_thread(INVALIDATING, task)
    })
}

async fn invalidate(mount: Arc<Mount>, kernel: Notifier, cache: Cache) {
    let lane = cache.lane(&mount);
    loop {
        let Some(invalidation) = mount.with(|state| cache.queue(state).pop()) else {
            lane.wake.notified().await;
            continue;
        };
        if let Err(error) = send(&kernel, &invalidation) {
            tracing::debug!(%error, ?invalidation, "the kernel has refused an invalidation");
        }
        mount.with(|state| cache.queue(state).done += 1);
        lane.done.send_modify(|done| *done += 1);
        // This wakes the calls that wait, before the next invalidation can block.
        tokio::task::yield_now().await;
    }
}

fn send(kernel: &Notifier, invalidation: &Invalidation) -> std::io::Result<()> {
    match invalidation {
        Invalidation::Bytes { ino, from } => kernel.inval_inode(INodeNo(*ino), *from as i64, 0),
        Invalidation::Attributes { ino } => kernel.inval_inode(INodeNo(*ino), -1, 0),
        Invalidation::Evicted { parent, name } => {
            kernel.inval_entry(INodeNo(*parent), OsStr::from_bytes(name))
        }
        Invalidation::Name { parent, name } => {
            let (parent, name) = (INodeNo(*parent), OsStr::from_bytes(name));
            match kernel.expire_entry(parent, name) {
                // Linux before 6.2 can only drop a name.
                Err(error) if error.raw_os_error() == Some(libc::ENOTSUP) => {
                    kernel.inval_entry(parent, name)
                }
                expired => expired,
            }
        }
    }
}

pub(crate) async fn tick(mount: Arc<Mount>) {
    loop {
        mount.env.sleep(TICK).await;
        mount.with(|state| {
            let is_open = |ino: u64| state.files.contains_key(&ino);
            state.table.tick(mount.options.inodes_max, is_open);
            for ino in state.files.keys().copied().collect::<Vec<u64>>() {
                tend(&mount, state, ino);
            }
            let unchecked = state.table.take_unchecked();
            if mount.options.restricted.is_some() && !unchecked.is_empty() {
                let own = mount.clone();
                mount.spawn("closed", async move { own.expire_closed(unchecked).await });
            }
            mount.release_idle(state);
            mount.measure_if_due(state);
        });
    }
}

pub(crate) async fn tidy_notes(mount: Arc<Mount>) {
    loop {
        mount.env.sleep(TIDY_NOTES_EVERY).await;
        let running: Vec<u64> = mount.calls.lock().keys().copied().collect();
        mount.noting.end_earlier_requests(&running);
        mount.with(|state| state.unnoted.extend(state.files.keys()));
    }
}

/// Tries again to end the locks of closed handles, as the release of one more handle.
fn end_left_locks(mount: &Arc<Mount>, state: &mut State, ino: u64) {
    let Some(file) = state.files.get_mut(&ino) else {
        return;
    };
    let handle = NO_HANDLE;
    if !file.locks.values().any(|it| it.handle == handle) || *file.waits.closing.borrow() > 0 {
        return;
    }
    file.handles += 1;
    file.waits.closing.send_modify(|count| *count += 1);
    let (own, opened) = (mount.clone(), Opened { ino, handle });
    mount.spawn("unlock", async move { own.release(opened).await });
}

/// Keeps an open file usable. A hold ends with its session, and a rename can be followed only within the retention.
fn keep_held(mount: &Arc<Mount>, state: &mut State, ino: u64) {
    let (Some(file), Some(node)) = (state.files.get_mut(&ino), state.table.node(ino)) else {
        return;
    };
    let own = mount.clone();
    if let Some(session) = file.held_in.take_if(|it| mount.fs.has_session_ended(*it)) {
        mount.spawn("hold", async move {
            let has_failed = own.hold(ino).await.is_err_and(|it| it != Errno::ENOENT);
            own.with(|state| match state.file(ino) {
                // The next tick finds the ended session, and tries again.
                Ok(file) if has_failed && file.handles > 0 => {
                    file.held_in.get_or_insert(session);
                }
                _ => {}
            });
        });
    } else if state.table.has_stream()
        && !(node.is_watched() || node.is_gone || node.past.is_some())
    {
        mount.spawn("follow", async move { own.fetch(ino).await });
    }
}

fn tend(mount: &Arc<Mount>, state: &mut State, ino: u64) {
    end_left_locks(mount, state, ino);
    mount.check_session(state, ino);
    keep_held(mount, state, ino);
    if !state.table.has_stream() && state.node(ino).is_ok_and(|node| node.past.is_none()) {
        state.table.invalidate(ino);
    }
    let Some(file) = state.files.get_mut(&ino) else {
        return;
    };
    let now_us = mount.env.elapsed_us();
    let is_due = match file.has_failed {
        true => now_us >= file.retry_us,
        false => now_us >= file.since_us + UNSAVED_FOR_US && file.unsaved.open_weight() > 0,
    };
    if is_due {
        mount.store_later(ino, file);
    }
    if let Ok(mut slot) = file.waits.reader.try_lock()
        && let Some(reader) = slot.as_mut()
    {
        reader.rest();
    }
}
