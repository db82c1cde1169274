//! Checks that the path of a call still leads where the kernel has followed it. Otherwise the call gets ESTALE, and the
//! kernel looks the path up again. Call [`Mount::hear_all`] first.

use dfs_fs::{Address, Entry, Seen, When};
use dfs_wire::Code;
use fuser::Errno;
use futures::future::join_all;

use crate::errno::{Answered, errno};
use crate::mount::{Mount, Place, State};
use crate::rules::table::{Cause, Doubt, Found, Name, ROOT};
use crate::running::is_call_abandoned;

/// The answer of the cluster to a doubt, from the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    /// The names are valid, and their next change will be reported.
    Watched,
    /// They are valid for this call.
    Valid,
    /// A name has changed, or the cluster has not answered.
    Doubtful,
}

impl Mount {
    /// Answers ESTALE if a name on the way to an inode has changed, or a directory there was closed.
    pub(super) async fn check_path(&self, pid: u32, ino: u64) -> Answered {
        self.expire_closed_above(ino).await;
        let Some(ticket) = self.must_repeat(pid, ino, Some(ino)).await else {
            return Ok(());
        };
        self.names.reach(ticket).await;
        Err(Errno::ESTALE)
    }

    /// Does the same for a directory in which a look-up has just found nothing.
    pub(crate) async fn check_directory(&self, pid: u32, directory: u64) -> Answered {
        match self.must_repeat(pid, directory, None).await {
            Some(_) => Err(Errno::ESTALE),
            None => Ok(()),
        }
    }

    /// Returns the error for a name that its directory lacks. `mkdir` and `link` pass ESTALE on to the program, so it is
    /// only given if the path may lead to an entry in another directory now.
    pub(super) async fn miss(&self, pid: u32, at: &Name) -> Errno {
        let doubted = self.with(|state| {
            state.table.note_look_up(at.parent, true);
            let links = state.retries.links(pid).iter().map(|link| link.ino);
            let ends = std::iter::once(at.parent).chain(links);
            let doubted = ends.filter(|ino| !state.table.doubts(*ino).is_empty());
            Vec::from_iter(doubted.filter_map(|ino| state.table.path_through(ino, at)))
        });
        for path in doubted {
            if Box::pin(self.may_exist(path)).await {
                let checked = self.check_directory(pid, at.parent).await;
                return checked.err().unwrap_or(Errno::ENOENT);
            }
        }
        self.with(|state| state.retries.found_nothing(pid));
        Errno::ENOENT
    }

    async fn may_exist(&self, path: Vec<u8>) -> bool {
        let below = |root: Place| Address::below(self.tree(), root.inode, path).ok();
        let Some(address) = self.place(ROOT).ok().and_then(below) else {
            return true;
        };
        match self.fs.find(&address, When::Head).await {
            Ok(found) => found.is_some(),
            // The program may work inside a directory that denies access from the root. ESTALE would not help it.
            Err(refusal) => refusal.code() != Code::Denied,
        }
    }

    /// Returns the ticket of the newest change if the call gets ESTALE. `opened` is `None` for a name that a directory
    /// lacks. Doubts that arise from now on are younger than the call, and do not count.
    async fn must_repeat(&self, pid: u32, ino: u64, opened: Option<u64>) -> Option<u64> {
        let doubts = self.with(|state| state.table.doubts_through(ino, state.retries.links(pid)));
        let tickets = match doubts.is_empty() {
            true => Vec::new(),
            false => Box::pin(self.remaining(&doubts)).await,
        };
        // The thread gets ESTALE only once, and needs it for the call that it repeats after EINTR.
        if is_call_abandoned() {
            return None;
        }
        let newest = tickets.iter().copied().max();
        let must_repeat = self.with(|state| {
            state.retries.forget_links(pid);
            state.retries.must_repeat(pid, opened, tickets)
        });
        newest.filter(|_| must_repeat)
    }

    /// Asks the cluster about unwatched names, and returns the tickets of the doubts that remain. The kernel repeats a call
    /// only once, so ESTALE for each restart or failover would reach the program if there were two during its call.
    async fn remaining(&self, doubts: &[Doubt]) -> Vec<u64> {
        let mut asked = Vec::new();
        for doubt in doubts {
            asked.push(self.ask_about(doubt));
        }
        let verdicts = join_all(asked).await;
        // Other calls skip this check once a doubt has ended, so the new watches have to catch up first.
        let is_heard = verdicts.contains(&Verdict::Watched) && self.hear_all().await.is_some();
        let mut tickets = Vec::new();
        for (doubt, verdict) in doubts.iter().zip(verdicts) {
            match verdict {
                Verdict::Doubtful => tickets.push(doubt.ticket),
                Verdict::Watched if is_heard => self.with(|state| state.table.confirm(doubt)),
                _ => {}
            }
        }
        tickets
    }

    async fn ask_about(&self, doubt: &Doubt) -> Verdict {
        let Cause::Unwatched(names) = &doubt.cause else {
            return Verdict::Doubtful;
        };
        let mut verdict = Verdict::Watched;
        for at in names {
            let Ok(entry) = self.find_newest(at).await else {
                return Verdict::Doubtful;
            };
            let same = entry.filter(|entry| entry.inode == doubt.inode);
            let found = same.map(|entry| Found::at(at.clone(), None, entry));
            verdict = verdict.max(self.with(|state| match found {
                Some(found) if state.table.watch_again(&found) => Verdict::Watched,
                Some(_) => Verdict::Valid,
                None => {
                    state.table.refute(doubt, at);
                    Verdict::Doubtful
                }
            }));
        }
        verdict
    }

    async fn find_newest(&self, at: &Name) -> Answered<Option<Seen<Entry>>> {
        let directory = self.place(at.parent)?.inode;
        let address = Address::below(self.tree(), directory, &at.name[..]).map_err(errno)?;
        self.fs.find(&address, When::Head).await.map_err(errno)
    }

    /// Does the same as [`Mount::hear_all`], unless no name on the way to the directory can change.
    pub(super) async fn hear_all_above(&self, pid: u32, directory: u64) {
        let can_change = |state: &mut State| {
            let node = state.table.node(directory);
            node.is_some_and(|node| node.past.is_none() && node.at.parent != directory)
                || state.retries.has_followed(pid)
        };
        if self.with(can_change) {
            self.hear_all().await;
        }
    }

    /// Waits until the table has the notices of all changes so far. Returns their LSN; `None`: there is no stream.
    pub(crate) async fn hear_all(&self) -> Option<u64> {
        let heard = Box::pin(self.watcher.catch_up()).await.ok();
        self.with(|state| match heard {
            Some(lsn) => state.table.caught_up(lsn),
            // The news of the loss may still be on their way.
            None if state.table.has_stream() => state.table.reset(true),
            None => {}
        });
        heard
    }
}
