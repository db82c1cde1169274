//! Limits the memory of downloads. A reader keeps a whole extent until its client has taken it, however slow that is.
use dfs_rpc::metrics::Tally;
use dfs_wire::limits::EXTENT_BYTES_MAX;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The memory of all downloads that load whole extents.
const EXTENTS_BYTES_MAX: usize = 512 << 20;
/// Further downloads load this much at a time. They do not wait, so slow clients cannot stop the others.
const STEP_BYTES: u64 = 256 << 10;

pub(crate) struct Downloads(Arc<Semaphore>);

/// Keeps its share of the memory until it is dropped.
pub(crate) struct Download {
    share: Option<OwnedSemaphorePermit>,
    sent_bytes: Arc<Tally>,
}

impl Downloads {
    pub(crate) fn new() -> Downloads {
        Downloads(Arc::new(Semaphore::new(EXTENTS_BYTES_MAX)))
    }

    pub(crate) fn begin(&self, length: u64, sent_bytes: &Arc<Tally>) -> Download {
        let bytes = length.min(EXTENT_BYTES_MAX as u64) as u32;
        let share = match length > STEP_BYTES {
            true => self.0.clone().try_acquire_many_owned(bytes).ok(),
            false => None,
        };
        let sent_bytes = sent_bytes.clone();
        Download { share, sent_bytes }
    }
}

impl Download {
    pub(crate) fn step_bytes(&self) -> u64 {
        self.share.as_ref().map_or(STEP_BYTES, |_| u64::MAX)
    }

    pub(crate) fn count(&self, bytes: &[u8]) {
        self.sent_bytes.add(bytes.len() as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn downloads_beyond_the_limit_take_small_steps() {
        let (downloads, sent) = (Downloads::new(), std::sync::Arc::default());
        let begin = || downloads.begin(1 << 40, &sent);
        let mut running: Vec<_> = (0..64).map(|_| begin()).collect();
        assert!(running.iter().all(|it| it.step_bytes() == u64::MAX));
        assert_eq!(begin().step_bytes(), STEP_BYTES);
        running.pop();
        assert_eq!(begin().step_bytes(), u64::MAX);
    }
}
