//! Keeps the events of one kind until they are written. If too many wait, it counts the new ones and drops them.
use dfs_wire::v1::AuditEvent;
use prost::Message;

/// About 25,000 usual events, which is more than a process answers between two writes.
pub(super) const QUEUE_BYTES_MAX: usize = 8 << 20;

#[derive(Default)]
pub(super) struct Queue {
    events: Vec<AuditEvent>,
    bytes: usize,
    /// The number of events that are lost, and that no file counts yet.
    dropped: u64,
    /// The time of the newest event.
    last_us: u64,
}

/// Everything that was in a queue.
pub(super) struct Taken {
    pub(super) events: Vec<AuditEvent>,
    pub(super) dropped: u64,
    pub(super) last_us: u64,
}

impl Queue {
    /// Gives the event its time, which never goes back, because readers search and merge by it.
    pub(super) fn push(&mut self, mut event: AuditEvent, now_us: u64) {
        self.last_us = self.last_us.max(now_us);
        event.time_us = self.last_us;
        let bytes = self.bytes + size_of::<AuditEvent>() + event.encoded_len();
        if bytes > QUEUE_BYTES_MAX {
            self.dropped += 1;
            return;
        }
        self.bytes = bytes;
        self.events.push(event);
    }

    pub(super) fn take(&mut self) -> Taken {
        self.bytes = 0;
        Taken {
            events: std::mem::take(&mut self.events),
            dropped: std::mem::take(&mut self.dropped),
            last_us: self.last_us,
        }
    }

    /// Counts events that were taken, but could not be written.
    pub(super) fn lose(&mut self, events: u64) {
        self.dropped += events;
    }

    pub(super) fn dropped(&self) -> u64 {
        self.dropped
    }

    pub(super) fn last_us(&self) -> u64 {
        self.last_us
    }
}
