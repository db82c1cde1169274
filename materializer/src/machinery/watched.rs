//! Passes the changes of the fold to the streams of caches, and counts these streams and their watches (FOLD-R9).
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::fold::Changed;
use crate::read::{Recent, Watches};

#[derive(Default)]
pub(crate) struct Watched {
    streams: AtomicUsize,
    watches: AtomicUsize,
    recent: Mutex<Recent>,
}

impl Watched {
    /// Returns whether the fold has to note its changes.
    pub(crate) fn has_streams(&self) -> bool {
        self.streams.load(Ordering::Relaxed) > 0
    }

    /// Must be called for every state before it is published. `None`: the changes that led to it were not noted.
    pub(crate) fn add(&self, last_lsn: u64, changes: Option<Vec<Changed>>) {
        self.recent.lock().add(last_lsn, changes);
    }

    /// Returns a copy, so that no stream delays the fold.
    pub(crate) fn recent(&self) -> Recent {
        self.recent.lock().clone()
    }
}

/// Counts a stream and its watches, until it is dropped.
pub(crate) struct Share {
    watched: Arc<Watched>,
    watches: usize,
}

impl Share {
    pub(crate) fn new(watched: Arc<Watched>) -> Share {
        watched.streams.fetch_add(1, Ordering::Relaxed);
        Share {
            watched,
            watches: 0,
        }
    }

    /// Counts the watches of the stream again, and lets it forget them if they are too many.
    pub(crate) fn limit(&mut self, watches: &mut Watches) {
        let all = &self.watched.watches;
        watches.limit(all.load(Ordering::Relaxed) - self.watches);
        all.fetch_add(watches.count(), Ordering::Relaxed);
        all.fetch_sub(self.watches, Ordering::Relaxed);
        self.watches = watches.count();
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let watched = &self.watched;
        watched.watches.fetch_sub(self.watches, Ordering::Relaxed);
        watched.streams.fetch_sub(1, Ordering::Relaxed);
    }
}
