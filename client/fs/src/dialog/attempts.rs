//! Keeps the unanswered attempts of one read, so that a late answer counts.
//!
//! On a narrow link, a second answer on the same stream would wait behind the first one, and be late too.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use dfs_wire::v1;
use dfs_wire::v1::request::Op;
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::link_cell::LinkCell;
use super::{Dialog, Failed};

type Answered = Result<v1::Answer, Failed>;

struct Attempt<'a> {
    address: String,
    link: Arc<LinkCell>,
    sent: Instant,
    answer: BoxFuture<'a, Answered>,
}

/// Holds at most one attempt for each materializer, the oldest first.
#[derive(Default)]
pub(super) struct Attempts<'a>(Vec<Attempt<'a>>);

impl<'a> Attempts<'a> {
    /// Adds an attempt, unless this materializer still has one.
    pub(super) fn add(&mut self, dialog: &'a Dialog, address: &str, op: Op, deadline: Instant) {
        if self.0.iter().any(|it| it.address == address) {
            return;
        }
        let (link, address) = (dialog.link_cell(address), address.to_owned());
        self.0.push(Attempt {
            address: address.clone(),
            link: link.clone(),
            sent: dialog.env.now(),
            answer: Box::pin(
                async move { dialog.ask_on(&link, &address, op, None, deadline).await },
            ),
        });
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &String> {
        self.0.iter().map(|it| &it.address)
    }

    /// Removes an attempt that has ended, and returns its address and its result.
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<(String, Answered)> {
        for (index, attempt) in self.0.iter_mut().enumerate() {
            if let Poll::Ready(answered) = attempt.answer.as_mut().poll(cx) {
                return Poll::Ready((self.0.remove(index).address, answered));
            }
        }
        Poll::Pending
    }

    /// Drops old attempts. Also drops those whose stream is not open: it may never open, and other requests wait for it.
    pub(super) fn prune(&mut self, dialog: &Dialog, age_max: Duration) {
        self.0
            .retain(|it| it.link.get().is_some() && dialog.env.now() - it.sent < age_max);
    }
}
