//! Decides when a call gets ESTALE, so that the kernel looks its path up again. The kernel does that only once for each
//! system call, and passes a second ESTALE to the program.

use std::collections::HashMap;

use super::table::Name;

/// Threads that are remembered. The mount does not learn when one ends.
const THREADS_MAX: usize = 1 << 16;
/// The symlinks that are remembered for a thread: as many as Linux follows in one path.
const LINKS_MAX: usize = 40;

#[derive(Default)]
pub(crate) struct Retries {
    threads: HashMap<u32, Thread>,
    /// The symlinks that each thread has read since its path was last checked, the newest first.
    links: HashMap<u32, Vec<Link>>,
}

pub(crate) struct Link {
    pub(crate) ino: u64,
    pub(crate) names: Vec<Name>,
}

struct Thread {
    /// The doubts that caused its last ESTALE. Those above its working directory are never looked up again.
    doubts: Vec<u64>,
    /// While it repeats an `open`: the last inode that it has looked up.
    reached: Option<u64>,
}

impl Retries {
    pub(crate) fn followed(&mut self, pid: u32, link: Link) {
        if self.links.len() >= THREADS_MAX {
            self.links.clear();
        }
        let links = self.links.entry(pid).or_default();
        links.retain(|other| other.ino != link.ino);
        links.truncate(LINKS_MAX - 1);
        links.insert(0, link);
    }

    pub(crate) fn has_followed(&self, pid: u32) -> bool {
        self.links.contains_key(&pid)
    }

    pub(crate) fn links(&self, pid: u32) -> &[Link] {
        self.links.get(&pid).map(Vec::as_slice).unwrap_or_default()
    }

    pub(crate) fn forget_links(&mut self, pid: u32) {
        self.links.remove(&pid);
    }

    pub(crate) fn looked_up(&mut self, pid: u32, ino: u64) {
        if let Some(thread) = self.threads.get_mut(&pid) {
            thread.reached = thread.reached.map(|_| ino);
        }
    }

    /// Ends a repetition that has found no entry.
    pub(crate) fn found_nothing(&mut self, pid: u32) {
        if let Some(thread) = self.threads.get_mut(&pid) {
            thread.reached = None;
        }
    }

    /// Returns true if the call gets ESTALE. `opened` is `None` for a name that was not found. `doubts` identify the
    /// changes of names on its path.
    pub(crate) fn must_repeat(&mut self, pid: u32, opened: Option<u64>, doubts: Vec<u64>) -> bool {
        if let Some(thread) = self.threads.get_mut(&pid) {
            // The path led to this inode during the system call, so later changes do not matter.
            let is_repeated = thread.reached.take().is_some_and(|it| Some(it) == opened);
            if is_repeated || doubts.iter().all(|doubt| thread.doubts.contains(doubt)) {
                return false;
            }
        }
        if doubts.is_empty() {
            return false;
        }
        if self.threads.len() >= THREADS_MAX {
            self.threads.clear();
        }
        let reached = opened;
        self.threads.insert(pid, Thread { doubts, reached });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_is_repeated_once_even_if_the_name_keeps_changing() {
        let mut retries = Retries::default();
        assert!(!retries.must_repeat(1, Some(10), vec![]));
        assert!(retries.must_repeat(1, Some(10), vec![1]));
        assert!(retries.must_repeat(2, Some(10), vec![1]), "another thread");
        retries.looked_up(1, 11);
        assert!(!retries.must_repeat(1, Some(11), vec![2]));
        assert!(retries.must_repeat(1, Some(11), vec![2]), "the next call");
    }

    #[test]
    fn a_repetition_that_finds_nothing_does_not_excuse_the_next_open() {
        let mut retries = Retries::default();
        assert!(retries.must_repeat(1, Some(10), vec![1, 2]));
        assert!(!retries.must_repeat(1, None, vec![2]));
        assert!(!retries.must_repeat(1, None, vec![2]));
        retries.looked_up(1, 11);
        assert!(retries.must_repeat(1, Some(11), vec![3, 2]));
    }
}
