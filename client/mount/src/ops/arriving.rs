//! Makes a read wait for the earlier writes of its range that the mount has not taken yet.
//!
//! The kernel unlocks a page before it sends a write of it. If the page is invalidated and read again just then, the new
//! page would lack these bytes, and a mapping would write its older ones over them. The mount cannot prevent that if the
//! kernel sends the read first, so it also avoids invalidations for its own changes of bytes.

use std::ops::Range;

use tokio::sync::watch;

/// The writes of one file, with the ids of their requests.
#[derive(Clone, Default)]
pub(crate) struct Arriving(watch::Sender<Vec<(u64, Range<u64>)>>);

/// Reads wait for a write until this is dropped.
pub(crate) struct Arrival {
    all: Arriving,
    request: u64,
}

impl Arriving {
    pub(crate) fn add(&self, request: u64, range: Range<u64>) -> Arrival {
        self.0.send_modify(|all| all.push((request, range)));
        let all = self.clone();
        Arrival { all, request }
    }

    pub(crate) async fn wait_for(&self, read: &Range<u64>) {
        let overlaps = |it: &&(u64, Range<u64>)| it.1.start < read.end && read.start < it.1.end;
        let earlier = Vec::from_iter(self.0.borrow().iter().filter(overlaps).cloned());
        if !earlier.is_empty() {
            let mut all = self.0.subscribe();
            let taken = all.wait_for(|all| !all.iter().any(|it| earlier.contains(it)));
            let _ = Box::pin(taken).await; // the sender is in `self`
        }
    }
}

impl Drop for Arrival {
    fn drop(&mut self) {
        let is_other = |(request, _): &(u64, Range<u64>)| *request != self.request;
        self.all.0.send_modify(|all| all.retain(is_other));
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_read_waits_only_for_earlier_writes_of_its_range() {
        let (all, page) = (Arriving::default(), 0..4096);
        let earlier = all.add(1, 1024..1032);
        assert!(all.wait_for(&(1032..4096)).now_or_never().is_some());
        let mut reading = Box::pin(all.wait_for(&page));
        assert!((&mut reading).now_or_never().is_none());
        let _later = all.add(2, 0..8);
        drop(earlier);
        assert!(reading.now_or_never().is_some());
    }
}
