//! Reads the change feed. The cursor is in the client, so any replica can answer for the next page (FOLD-R6).

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};

use super::unexpected_answer;
use crate::address::Address;
use crate::fs::Fs;

const WHAT: &str = "the change feed";

/// The changes at and below one path, in the order of the log.
pub struct Feed {
    fs: Fs,
    /// The request for the next page.
    request: v1::FeedRequest,
    is_ended: bool,
    passed: u64,
}

impl Fs {
    /// Begins to read the changes from this LSN on. `top` need not exist, and symlinks in it are not followed.
    pub fn feed(&self, top: &Address, from_lsn: u64) -> Feed {
        let from = v1::FeedCursor {
            lsn: from_lsn,
            ..v1::FeedCursor::default()
        };
        self.resume_feed(top, from)
    }

    /// Continues at a cursor that [`Feed::cursor`] has returned, also in another process.
    pub fn resume_feed(&self, top: &Address, from: v1::FeedCursor) -> Feed {
        let request = v1::FeedRequest {
            path: Some(top.to_wire()),
            from: Some(from),
            // The wait for news must not look like a replica that has failed.
            wait_us: (self.config().attempt_timeout / 3).as_micros() as u64,
            ..v1::FeedRequest::default()
        };
        Feed {
            fs: self.clone(),
            request,
            is_ended: false,
            passed: 0,
        }
    }
}

impl Feed {
    /// Ends the feed after the events of this LSN.
    pub fn until(mut self, lsn: u64) -> Feed {
        self.request.until_lsn = Some(lsn);
        self
    }

    /// Sets the most events in a page.
    pub(crate) fn limit(mut self, events: u32) -> Feed {
        self.request.limit = events;
        self
    }

    /// Asks for [`v1::FeedEvent::details`], and for changes through names outside the directory (FOLD-V3).
    pub(crate) fn for_stream(mut self) -> Feed {
        self.request.with_details = true;
        self.request.with_linked_files = true;
        self
    }

    pub(crate) fn is_ended(&self) -> bool {
        self.is_ended
    }

    /// Returns how many pages have passed changes that the path does not select.
    pub(crate) fn passed(&self) -> u64 {
        self.passed
    }

    /// Returns the place after all events that were returned so far.
    pub fn cursor(&self) -> v1::FeedCursor {
        self.request.from.unwrap_or_default()
    }

    /// Returns the next events, or `None` after the LSN of [`Feed::until`]. A page is empty if nothing has matched, or
    /// if nothing has happened for a moment. The cursor moves only when a page is returned, so the call can be dropped
    /// or repeated after a refusal.
    ///
    /// # Errors
    /// `Trimmed`: the changes are no longer kept. `Invalid`: the cursor is in the future. `Mismatch`: the log does not
    /// continue the cursor, or the materializer has no feed. `Denied`: the user may not list the path.
    pub async fn next_page(&mut self) -> Result<Option<Vec<v1::FeedEvent>>, Refusal> {
        if self.is_ended {
            return Ok(None);
        }
        let op = Op::Feed(Box::new(self.request.clone()));
        let page = self.fs.ask(WHAT, op, |body| match body {
            Body::Feed(page) => Some(page),
            _ => None,
        });
        let page = page.await?.value;
        let next = page.next.ok_or_else(|| unexpected_answer(WHAT))?;
        self.request.from = Some(next);
        self.passed += u64::from(page.has_passed_changes);
        self.is_ended = self.request.until_lsn.is_some_and(|last| next.lsn > last);
        Ok(Some(page.events))
    }
}
