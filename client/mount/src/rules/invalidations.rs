//! Queues what the kernel has to drop from its caches.

use std::collections::VecDeque;

use bytes::Bytes;

/// Repetitions for one tick. Beyond it, the time limit of cached answers has to do.
const REPEATED_MAX: usize = 1 << 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Invalidation {
    /// The attributes, and the pages from this offset on.
    Bytes {
        ino: u64,
        from: u64,
    },
    Attributes {
        ino: u64,
    },
    /// The kernel looks the name up again at its next use. Mounts below it stay.
    Name {
        parent: u64,
        name: Bytes,
    },
    /// The kernel drops the name, and forgets its inode if nothing else uses it.
    Evicted {
        parent: u64,
        name: Bytes,
    },
}

/// Each invalidation has a ticket: its position in the queue, from 1.
#[derive(Default)]
pub(crate) struct Queue {
    waiting: VecDeque<Invalidation>,
    /// The last ticket that has left the queue, and the last one that the kernel has carried out.
    taken: u64,
    pub(crate) done: u64,
    /// Repetitions for the next tick, and for the one after it.
    due: Vec<Invalidation>,
    later: Vec<Invalidation>,
}

impl Queue {
    /// Returns the ticket.
    pub(crate) fn push(&mut self, invalidation: Invalidation) -> u64 {
        self.waiting.push_back(invalidation);
        self.last()
    }

    /// Queues an invalidation in a tick or two. The kernel applies an answer on the thread of its caller, which may be
    /// after the first invalidation.
    pub(crate) fn repeat(&mut self, invalidation: Invalidation) {
        if self.later.len() < REPEATED_MAX {
            self.later.push(invalidation);
        }
    }

    pub(crate) fn tick(&mut self) {
        let due = std::mem::replace(&mut self.due, std::mem::take(&mut self.later));
        self.waiting.extend(due);
    }

    pub(crate) fn pop(&mut self) -> Option<Invalidation> {
        let next = self.waiting.pop_front()?;
        self.taken += 1;
        Some(next)
    }

    pub(crate) fn last(&self) -> u64 {
        self.taken + self.waiting.len() as u64
    }

    pub(crate) fn is_waiting(&self, ticket: u64) -> bool {
        ticket > self.taken
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}
