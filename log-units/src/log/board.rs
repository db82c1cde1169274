//! Holds the credits for one appender. There is only the newest credit of each lane, and no queue.
//!
//! No caller waits for a credit that only reports progress (LOG-A6). So it is delayed, and covers many frames.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Env;
use dfs_wire::{Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A credit is sent at once if it reports this many bytes. That is a small part of an appender's window, and of the
/// frames that it keeps (LOG-A3).
const DELAYED_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
struct Posted {
    /// The number is bounded by the lanes of one stream.
    credits: BTreeMap<u64, v1::Credit>,
    /// The bytes that were staged since the last batch, plus those that became durable.
    bytes: usize,
    /// The credits must not be delayed.
    is_due: bool,
    /// The last credit only reported progress. False at first, because the appender does not know its window yet.
    was_progress: bool,
    refusal: Option<Refusal>,
    /// The unit sends no more credits.
    ended: bool,
    /// The appender no longer listens.
    closed: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Board {
    posted: Mutex<Posted>,
    some: Notify,
    closing: Notify,
}

impl Board {
    /// Replaces the credit if it was not fetched yet. A flag that was set stays set until it is fetched.
    /// `bytes`: the size of the frames that it reports as newly staged or durable.
    pub(crate) fn post(&self, credit: v1::Credit, bytes: usize) {
        let is_progress = !(credit.gap || credit.unknown_lane || credit.full);
        let mut posted = self.posted.lock();
        let was_progress = std::mem::replace(&mut posted.was_progress, is_progress);
        posted.bytes += bytes;
        if !is_progress || !was_progress || posted.bytes >= DELAYED_BYTES_MAX {
            posted.is_due = true;
        }
        let wakes = posted.is_due || posted.credits.is_empty();
        let before = posted.credits.insert(credit.lane, credit);
        if let (Some(before), Some(now)) = (before, posted.credits.get_mut(&credit.lane)) {
            now.gap |= before.gap;
            now.unknown_lane |= before.unknown_lane;
        }
        drop(posted);
        if wakes {
            self.some.notify_one();
        }
    }

    /// Ends the stream after all credits that were posted.
    pub(crate) fn refuse(&self, refusal: Refusal) {
        let mut posted = self.posted.lock();
        posted.refusal.get_or_insert(refusal);
        posted.ended = true;
        drop(posted);
        self.some.notify_one();
    }

    pub(crate) fn end(&self) {
        self.posted.lock().ended = true;
        self.some.notify_one();
    }

    pub(crate) fn is_refused(&self) -> bool {
        self.posted.lock().refusal.is_some()
    }

    pub(crate) fn close(&self) {
        self.posted.lock().closed = true;
        self.closing.notify_one();
    }

    /// Waits until the appender no longer listens.
    pub(crate) async fn closed(&self) {
        while !self.posted.lock().closed {
            self.closing.notified().await;
        }
    }

    /// Returns the next batch, at most `delay` after its first credit; `None` at the end.
    pub(crate) async fn next(
        &self,
        env: &Env,
        delay: Duration,
    ) -> Option<Result<v1::CreditBatch, Refusal>> {
        self.until(Posted::has_news).await;
        if !delay.is_zero() {
            let _late = env.timeout(delay, self.until(Posted::is_urgent)).await;
        }
        let mut posted = self.posted.lock();
        if posted.credits.is_empty() {
            return posted.refusal.take().map(Err);
        }
        posted.bytes = 0;
        posted.is_due = false;
        let credits = std::mem::take(&mut posted.credits).into_values().collect();
        Some(Ok(v1::CreditBatch { credits }))
    }

    async fn until(&self, is_met: fn(&Posted) -> bool) {
        while !self.meets(is_met) {
            self.some.notified().await;
        }
    }

    fn meets(&self, is_met: fn(&Posted) -> bool) -> bool {
        is_met(&self.posted.lock())
    }
}

impl Posted {
    fn has_news(&self) -> bool {
        self.ended || !self.credits.is_empty()
    }

    fn is_urgent(&self) -> bool {
        self.ended || self.is_due
    }
}

/// Closes a board when the stream that reads it is dropped.
#[derive(Debug)]
pub(crate) struct Listening(pub(crate) Arc<Board>);

impl Drop for Listening {
    fn drop(&mut self) {
        self.0.close();
    }
}
