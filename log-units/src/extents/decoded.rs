//! Keeps the extents that were decoded last, because a client that reads short ranges asks for the same extent again and
//! again.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use dfs_wire::{Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::extents::index::Entry;

/// The bytes that are kept: at least four extents.
const KEPT_BYTES: usize = 32 << 20;

/// An extent, and its copy on this unit. The id alone is not enough, because a mirror gives it to other bytes (MIRROR-M9).
type Source = (v1::ExtentId, Entry);

/// The decoded bytes of extents, the one that was used last at the end.
#[derive(Default)]
pub(crate) struct Decoded {
    kept: Mutex<VecDeque<Kept>>,
}

#[derive(Clone)]
struct Kept {
    source: Source,
    /// Empty while the first request decodes the extent.
    bytes: Arc<OnceCell<Bytes>>,
}

impl Kept {
    fn length(&self) -> usize {
        self.bytes.get().map_or(0, Bytes::len)
    }
}

impl Decoded {
    /// Returns the bytes of the extent. Runs `decoding` only if they are not kept. If another request is decoding the
    /// same extent, waits for its result, and tries it only if the other one has failed.
    pub(crate) async fn get(
        &self,
        source: Source,
        decoding: impl Future<Output = Result<Bytes, Refusal>>,
    ) -> Result<Bytes, Refusal> {
        let bytes = self.entry(source);
        let decoded = bytes.get_or_try_init(|| decoding).await.cloned();
        drop(bytes);
        self.shrink();
        decoded
    }

    fn entry(&self, source: Source) -> Arc<OnceCell<Bytes>> {
        let mut kept = self.kept.lock();
        let found = kept.iter().position(|it| it.source == source);
        let entry = found.and_then(|at| kept.remove(at));
        let entry = entry.unwrap_or_else(|| Kept {
            source,
            bytes: Arc::default(),
        });
        let bytes = entry.bytes.clone();
        kept.push_back(entry);
        bytes
    }

    /// Forgets what was used longest ago, until the rest is short enough, and extents that nobody is decoding any more.
    fn shrink(&self) {
        let mut kept = self.kept.lock();
        kept.retain(|it| it.bytes.initialized() || Arc::strong_count(&it.bytes) > 1);
        let mut bytes: usize = kept.iter().map(Kept::length).sum();
        while bytes > KEPT_BYTES
            && let Some(oldest) = kept.pop_front()
        {
            bytes -= oldest.length();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use dfs_wire::Code;
    use futures::future::{join_all, poll_immediate};

    use super::*;

    fn id(counter: u64) -> Source {
        let session = 1;
        (v1::ExtentId { session, counter }, Entry::default())
    }

    #[tokio::test]
    async fn requests_at_the_same_time_decode_an_extent_once() {
        let (decoded, runs) = (Decoded::default(), AtomicUsize::new(0));
        let (decoded, runs) = (&decoded, &runs);
        let ask = |fails_first: bool| {
            decoded.get(id(1), async move {
                tokio::task::yield_now().await;
                let run = runs.fetch_add(1, Ordering::Relaxed);
                match fails_first && run == 0 {
                    true => Err(Refusal::new(Code::Unavailable, "a test", "fails once")),
                    false => Ok(Bytes::from_static(b"decoded")),
                }
            })
        };
        let answers = join_all((0..5).map(|_| ask(true))).await;
        assert_eq!(answers.iter().filter(|it| it.is_err()).count(), 1);
        assert!(answers.iter().flatten().all(|it| *it == "decoded"));
        assert_eq!(runs.load(Ordering::Relaxed), 2);
        // A client that goes away while its extent is decoded leaves nothing.
        let never = decoded.get(id(2), std::future::pending());
        assert!(poll_immediate(never).await.is_none());
        assert_eq!(ask(false).await, Ok(Bytes::from_static(b"decoded")));
        assert_eq!(decoded.kept.lock().len(), 1);
    }

    #[tokio::test]
    async fn the_bytes_that_are_kept_are_bounded() {
        let (decoded, extent) = (Decoded::default(), Bytes::from(vec![0; 8 << 20]));
        for counter in [1, 2, 3, 4, 1, 5] {
            let decoding = async { Ok(extent.clone()) };
            assert_eq!(decoded.get(id(counter), decoding).await, Ok(extent.clone()));
            let bytes: usize = decoded.kept.lock().iter().map(Kept::length).sum();
            assert!(bytes <= KEPT_BYTES);
        }
        let kept: Vec<u64> = decoded
            .kept
            .lock()
            .iter()
            .map(|it| it.source.0.counter)
            .collect();
        assert_eq!(kept, [3, 4, 1, 5]);
    }
}
