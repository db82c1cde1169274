//! Traces requests, so that `dfsctl why` can explain a request id (deploy/TRACES.md).
use crate::visit::Visit;
use dfs_env::Env;
use dfs_rpc::trace::{Span, TraceContext, Who, ring};
use hyper::StatusCode;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// More would cost time in every process, and push older traces out of their memory.
const TRACED_PER_SECOND: u32 = 100;
/// From this duration on people ask for the reason.
const SLOW: Duration = Duration::from_millis(100);
const HANDED_OVER_AT_ONCE: usize = 4;
const HANDED_OVER_WITHIN: Duration = Duration::from_secs(1);

pub(crate) struct Traces {
    /// The beginning of this second, and the requests that were traced in it.
    second: Mutex<(Instant, u32)>,
    handing_over: Arc<Semaphore>,
}

/// The trace of one request.
pub(super) struct Trace {
    pub(super) id: u128,
    pub(super) began: Instant,
    pub(super) span: Span,
}

fn root(env: &Env, trace_id: u128, since: Instant) -> Span {
    let parent = Some(TraceContext { trace_id, span: 0 });
    Span::begin_at(env, parent, "s3.request", Who::CLIENT, since)
}

impl Traces {
    pub(crate) fn new(env: &Env) -> Traces {
        Traces {
            second: Mutex::new((env.now(), 0)),
            handing_over: Arc::new(Semaphore::new(HANDED_OVER_AT_ONCE)),
        }
    }

    pub(super) fn begin(&self, env: &Env) -> Trace {
        let (id, began) = (env.random_u128(), env.now());
        let mut second = self.second.lock();
        if second.0 + Duration::from_secs(1) <= began {
            *second = (began, 0);
        }
        second.1 = second.1.saturating_add(1);
        let is_traced = second.1 <= TRACED_PER_SECOND;
        drop(second);
        let span = if is_traced {
            root(env, id, began)
        } else {
            Span::left_out()
        };
        Trace { id, began, span }
    }

    /// Hands the spans to the cluster if the request was slow or has failed, also if its steps were not traced.
    pub(super) fn end(&self, visit: &Visit, trace: Trace, operation: &str, status: StatusCode) {
        let (env, Trace { id, began, span }) = (visit.gateway.env.clone(), trace);
        let has_failed = status.is_server_error() || status == StatusCode::FORBIDDEN;
        let client = visit
            .client
            .get()
            .filter(|_| has_failed || began + SLOW <= env.now());
        let span = match client {
            Some(_) if !span.is_kept() => root(&env, id, began),
            _ => span,
        };
        drop(
            span.with("operation", operation)
                .with("status", status.as_u16()),
        );
        let Some(connector) = client.map(|client| client.connector.clone()) else {
            return;
        };
        let Ok(permit) = self.handing_over.clone().try_acquire_owned() else {
            return;
        };
        let spans = ring::last_spans_of(id, env.now());
        visit.gateway.env.spawn("s3 spans", async move {
            let leaving = Box::pin(connector.leave_spans(id, &spans));
            let _ = env.timeout(HANDED_OVER_WITHIN, leaving).await;
            drop(permit);
        });
    }
}
