//! Ends the followers of a user who may not read the log. Otherwise they would wait for cuts that never come.
use std::task::{Context, Poll};

use dfs_wire::Refusal;
use futures::FutureExt;

use crate::follower::Source;
use crate::outcome::Wait;
use crate::shared_log::Batch;

/// Passes the batches of a source on until the sequencer refuses the user.
pub(super) struct UntilDenied<S> {
    pub(super) source: S,
    pub(super) denied: Option<Wait<Refusal>>,
}

impl<S: Source> Source for UntilDenied<S> {
    fn poll_batch(&mut self, cx: &mut Context<'_>) -> Poll<Result<Batch, Refusal>> {
        match self.denied.as_mut().map(|denied| denied.poll_unpin(cx)) {
            Some(Poll::Ready(refusal)) => Poll::Ready(Err(refusal)),
            Some(Poll::Pending) | None => self.source.poll_batch(cx),
        }
    }

    fn waits_for(&self) -> Option<Refusal> {
        self.source.waits_for()
    }
}
