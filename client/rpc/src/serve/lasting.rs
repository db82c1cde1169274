//! Ends the streams of a call when its caller would no longer be admitted.
use super::admit::{Needs, reconnect};
use super::{Call, Outbound, inbound, outbound};
use crate::access::Gate;
use crate::audit::note_denial;
use crate::caller::Caller;
use crate::roles::{Answers, Requests};
use crate::status::to_status;
use dfs_wire::v1::Security;
use dfs_wire::{Code, Refusal};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;
use tonic::{Response, Status, Streaming};

/// Credentials that expire end their streams within a second. A change of the table ends them at once.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// The reason why a call was admitted, if that reason can end.
pub(super) enum Admission {
    User(Arc<UserAdmission>),
    Stranger { gate: Gate, until: Security },
}

pub(super) struct UserAdmission {
    needs: Needs,
    action: &'static str,
    /// Both directions of a call notice its end, and only the first writes the audit event.
    has_ended: AtomicBool,
}

impl Admission {
    pub(super) fn of_user(needs: Needs, action: &'static str) -> Admission {
        Admission::User(Arc::new(UserAdmission {
            needs,
            action,
            has_ended: AtomicBool::new(false),
        }))
    }
}

impl Call {
    /// Returns a future that resolves when the caller is no longer admitted; `None` if that cannot happen.
    fn end(&self) -> Option<BoxFuture<'static, Status>> {
        Some(match self.admission.as_ref()? {
            Admission::User(admission) => {
                let gate = self.caller.verified()?.gate.clone();
                end_of_user(gate, self.caller.clone(), admission.clone()).boxed()
            }
            Admission::Stranger { gate, until } => end_of_stranger(gate.clone(), *until).boxed(),
        })
    }

    /// Returns the messages of the client, until its admission ends. They have their own check, because a client
    /// that reads no answers would not notice the end of these.
    pub(super) fn inbound<T: Send + 'static>(&self, messages: Streaming<T>) -> Requests<T> {
        match self.end() {
            Some(end) => inbound(messages).take_until(end).boxed(),
            None => inbound(messages),
        }
    }

    /// Returns the answers of a role, for as long as the caller is admitted. The reason for the end comes last.
    pub(super) fn outbound<T: Send + 'static>(
        &self,
        answers: Result<Answers<T>, Refusal>,
    ) -> Result<Response<Outbound<T>>, Status> {
        let Some(end) = self.end() else {
            return outbound(answers);
        };
        let mut open = Some((end, outbound(answers)?.into_inner()));
        let answers = stream::poll_fn(move |cx| {
            let Some((end, answers)) = &mut open else {
                return Poll::Ready(None);
            };
            let Poll::Ready(status) = end.poll_unpin(cx) else {
                return answers.poll_next_unpin(cx);
            };
            open = None;
            Poll::Ready(Some(Err(status)))
        });
        Ok(Response::new(answers.boxed()))
    }

    /// Waits for work that reads messages of the client, until its admission ends.
    pub(super) async fn during<T>(
        &self,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let Some(end) = self.end() else {
            return work.await;
        };
        tokio::select! {
            biased;
            status = end => Err(status),
            done = work => done,
        }
    }
}

async fn end_of_user(gate: Gate, mut caller: Caller, admission: Arc<UserAdmission>) -> Status {
    let (needs, action) = (admission.needs, admission.action);
    let mut changes = gate.changes();
    loop {
        let renewed = caller.renewed();
        caller = match renewed.and_then(|it| needs.check(&it, action).map(|()| it)) {
            Ok(renewed) => renewed,
            Err(refusal) => {
                if !admission.has_ended.swap(true, Ordering::Relaxed) {
                    note_denial(&caller, action, &refusal);
                }
                return to_status(refusal);
            }
        };
        let _changed = gate.env().timeout(CHECK_EVERY, changes.changed()).await;
    }
}

/// The caller may have credentials by now, so it is asked to connect again.
async fn end_of_stranger(gate: Gate, until: Security) -> Status {
    let mut changes = gate.changes();
    while gate.access().security() < until {
        let _changed = changes.changed().await; // it never fails while `gate` exists
    }
    let why = "the cluster checks credentials now";
    reconnect(to_status(Refusal::new(Code::Denied, "the stream", why)))
}
