//! Records which version of a store last wrote to each part of the keys.
//!
//! Every write makes a new version of the store, and a snapshot contains one version. A row that was remembered for
//! one version is also valid for another version, unless something was written between them. So if a reader of an old
//! snapshot remembers a row too late, this is noticed without a lock between readers and the writer.
use std::sync::atomic::{AtomicU64, Ordering};
use xxhash_rust::xxh3::xxh3_64;

/// The number of parts. A write invalidates all keys of its part. At 50,000 writes per second, each part is written
/// about once per second.
const PARTS: usize = 1 << 16;

pub(super) struct Written {
    last: Box<[AtomicU64]>,
}

impl Written {
    pub(super) fn new() -> Written {
        Written {
            last: (0..PARTS).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    /// The hash needs no secret: keys of the same part only make each other be read from the store once more.
    fn last(&self, key: &[u8]) -> &AtomicU64 {
        &self.last[xxh3_64(key) as usize % PARTS]
    }

    /// Notes a write. Must be called before anybody can see `version`.
    pub(super) fn note(&self, key: &[u8], version: u64) {
        self.last(key).store(version, Ordering::Release);
    }

    /// Notes that everything may have changed.
    pub(super) fn note_all(&self, version: u64) {
        for last in &self.last {
            last.store(version, Ordering::Release);
        }
    }

    /// Returns whether nothing was written at `key` after `version`.
    pub(super) fn is_newest(&self, key: &[u8], version: u64) -> bool {
        self.last(key).load(Ordering::Acquire) <= version
    }

    /// Returns whether the value at `key` in the version `seen_in` is the same in `version`. This must be called
    /// after the lookup, because the writer notes a write here before it updates the remembered rows.
    pub(super) fn is_same(&self, key: &[u8], seen_in: u64, version: u64) -> bool {
        self.is_newest(key, seen_in.min(version))
    }
}
