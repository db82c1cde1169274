//! Sends spans of sampled requests to a collector over OTLP. The collector may be away, and nothing waits for it.
//!
//! Spans get their ids, parents and ends in `dfs_rpc::trace`, even if no collector is configured. So they are sent
//! directly as messages of the protocol. A second tracer would create its own ids.
use anyhow::Context;
use dfs_env::{Backoff, Env, Task};
use dfs_rpc::trace::ring::{self, Row, Sink};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tonic::transport::{Channel, Endpoint};
use tonic_types::StatusExt;

/// The number of spans that wait to be sent, which is also the number of ended spans that a process keeps. Further
/// ones are dropped and counted.
const QUEUED_MAX: usize = ring::SPANS_KEPT;
/// The number of spans in one message: about 256 KiB.
const BATCH_MAX: usize = 512;
/// Spans that end within this time go into one message.
const GATHER: Duration = Duration::from_millis(200);
/// A collector that takes longer counts as away.
const SEND_WITHIN: Duration = Duration::from_secs(5);

/// The pause after a message that the collector did not accept. The longest one applies even if the collector asks for
/// more.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_secs(1),
    longest: Duration::from_secs(60),
};

static DROPPED: AtomicU64 = AtomicU64::new(0);

/// Returns the number of spans that were not delivered to a collector since the start of the process.
pub fn dropped() -> u64 {
    DROPPED.load(Ordering::Relaxed)
}

struct Queue {
    spans: mpsc::Sender<Row>,
    /// Notified when there are enough spans for a message.
    enough: Arc<Notify>,
}

impl Sink for Queue {
    fn ended(&self, row: &Row) {
        if self.spans.try_send(row.clone()).is_err() {
            DROPPED.fetch_add(1, Ordering::Relaxed);
        }
        if QUEUED_MAX - self.spans.capacity() >= BATCH_MAX {
            self.enough.notify_one();
        }
    }
}

/// Sends the spans of this process as long as it exists.
pub struct Traces {
    env: Env,
    enough: Arc<Notify>,
    sending: Task<()>,
}

impl Traces {
    /// Sends spans to `endpoint`, in the form `http://host:4317`. `service`: the name of this process in traces.
    ///
    /// # Errors
    /// If the address is invalid or requires TLS. It is no error if the collector does not answer.
    pub fn start(env: &Env, endpoint: &str, service: &str) -> anyhow::Result<Traces> {
        let wants_tls = endpoint
            .get(..8)
            .is_some_and(|scheme| scheme.eq_ignore_ascii_case("https://"));
        anyhow::ensure!(
            !wants_tls,
            "{endpoint} requires TLS, which is not supported yet: use a local collector as http://HOST:4317, which can \
             pass spans on over TLS"
        );
        let channel = Endpoint::from_shared(endpoint.to_owned())
            .with_context(|| format!("traces = \"{endpoint}\" is not the address of a collector"))?
            .connect_timeout(SEND_WITHIN)
            .timeout(SEND_WITHIN)
            .connect_lazy();
        let (spans, queued) = mpsc::channel(QUEUED_MAX);
        let enough = Arc::new(Notify::new());
        let queued = Queued {
            spans: queued,
            enough: enough.clone(),
        };
        let sending = env.spawn("traces", send(env.clone(), channel, service.into(), queued));
        ring::send_to(Some(Arc::new(Queue {
            spans,
            enough: enough.clone(),
        })));
        Ok(Traces {
            env: env.clone(),
            enough,
            sending,
        })
    }

    /// Sends the remaining spans, but stops after `within`.
    pub async fn stop(self, within: Duration) {
        ring::send_to(None); // this closes the queue after its last span
        self.enough.notify_one();
        if self.env.timeout(within, self.sending).await.is_err() {
            tracing::info!("the trace collector does not answer");
        }
    }
}

struct Queued {
    spans: mpsc::Receiver<Row>,
    enough: Arc<Notify>,
}

impl Queued {
    /// Returns the spans for the next message; none at the end. Waits for several spans, because waking the task for
    /// each would cost more than the span itself.
    async fn next(&mut self, env: &Env) -> Vec<Row> {
        let mut rows = Vec::new();
        if self.spans.recv_many(&mut rows, BATCH_MAX).await == 0 {
            return rows;
        }
        if rows.len() < BATCH_MAX {
            let _ = env.timeout(GATHER, self.enough.notified()).await; // later spans are missing
        }
        while rows.len() < BATCH_MAX
            && let Ok(row) = self.spans.try_recv()
        {
            rows.push(row);
        }
        rows
    }
}

async fn send(env: Env, channel: Channel, service: String, mut queued: Queued) {
    let mut client = TraceServiceClient::new(channel);
    let (mut logged, mut pause) = (Logged::default(), BACKOFF.first);
    loop {
        let rows = queued.next(&env).await;
        if rows.is_empty() {
            return;
        }
        let request = request(&service, &rows);
        let sent = env.timeout(SEND_WITHIN, client.export(request)).await;
        let (why, wished) = match sent {
            Ok(Ok(answer)) => {
                logged.answered(answer.get_ref());
                pause = BACKOFF.first;
                continue;
            }
            Ok(Err(status)) => {
                let wished = status.get_details_retry_info();
                let wished = wished.and_then(|info| info.retry_delay);
                (status.message().to_owned(), wished)
            }
            Err(_) => ("it does not answer in time".to_owned(), None),
        };
        logged.failed(&why, rows.len() as u64);
        // OTLP: a sender has to pause before a retry, and as long as the collector requests.
        env.sleep(wished.unwrap_or(pause).min(BACKOFF.longest))
            .await;
        pause = BACKOFF.after(pause);
    }
}

/// The messages about the collector that were logged. Each is logged once, and not for each request.
#[derive(Default)]
struct Logged {
    away: bool,
    refuses: bool,
    remarks: bool,
}

impl Logged {
    /// Logs the collector's remarks. OTLP answers OK even if the collector accepts only a part (`rejected_spans` is
    /// the number of the others), or if it accepts everything and has a remark.
    fn answered(&mut self, answer: &ExportTraceServiceResponse) {
        if std::mem::take(&mut self.away) {
            tracing::info!("the trace collector answers again");
        }
        let Some(partial) = &answer.partial_success else {
            return;
        };
        let (spans, why) = (partial.rejected_spans, &partial.error_message);
        if spans > 0 {
            DROPPED.fetch_add(spans.unsigned_abs(), Ordering::Relaxed);
            if !std::mem::replace(&mut self.refuses, true) {
                tracing::warn!(spans, %why, "the trace collector refuses some spans; they are dropped");
            }
        } else if !why.is_empty() && !std::mem::replace(&mut self.remarks, true) {
            tracing::warn!(%why, "the trace collector accepted all spans, with a remark");
        }
    }

    fn failed(&mut self, why: &str, spans: u64) {
        DROPPED.fetch_add(spans, Ordering::Relaxed);
        if !std::mem::replace(&mut self.away, true) {
            tracing::warn!(%why, "the trace collector accepts nothing; spans are dropped");
        }
    }
}

fn request(service: &str, rows: &[Row]) -> ExportTraceServiceRequest {
    let resource = Resource {
        attributes: vec![
            text("service.name", service),
            text("service.version", env!("CARGO_PKG_VERSION")),
        ],
        ..Resource::default()
    };
    let scope = InstrumentationScope {
        name: "dfs".into(),
        ..InstrumentationScope::default()
    };
    let spans = ScopeSpans {
        scope: Some(scope),
        spans: rows.iter().map(span).collect(),
        ..ScopeSpans::default()
    };
    ExportTraceServiceRequest {
        resource_spans: vec![ResourceSpans {
            resource: Some(resource),
            scope_spans: vec![spans],
            ..ResourceSpans::default()
        }],
    }
}

fn span(row: &Row) -> Span {
    let parent = match row.parent {
        0 => Vec::new(),
        parent => parent.to_be_bytes().to_vec(),
    };
    let ends_us = row.start_us + row.duration_us.unwrap_or_default();
    let mut attributes = vec![text("dfs.role", row.who.role)];
    attributes.push(text("dfs.node", &row.who.node_id.to_string()));
    let fields = row.fields.iter();
    attributes.extend(fields.map(|(name, value)| text(&format!("dfs.{name}"), value)));
    let failed = (!row.refusal.is_empty()).then(|| Status {
        message: row.refusal.clone(),
        code: StatusCode::Error as i32,
    });
    Span {
        trace_id: row.context.trace_id.to_be_bytes().to_vec(),
        span_id: row.context.span.to_be_bytes().to_vec(),
        parent_span_id: parent,
        name: row.name.into(),
        kind: SpanKind::Internal as i32,
        start_time_unix_nano: row.start_us * 1000,
        end_time_unix_nano: ends_us * 1000,
        attributes,
        status: failed,
        ..Span::default()
    }
}

fn text(key: &str, value: &str) -> KeyValue {
    KeyValue {
        key: key.into(),
        value: Some(AnyValue {
            value: Some(Value::StringValue(value.into())),
        }),
        ..KeyValue::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use opentelemetry_proto::tonic::collector::trace::v1::ExportTracePartialSuccess;

    #[test]
    fn a_remark_of_the_collector_does_not_hide_a_later_refusal() {
        let answer = |rejected_spans, error_message: &str| ExportTraceServiceResponse {
            partial_success: Some(ExportTracePartialSuccess {
                rejected_spans,
                error_message: error_message.into(),
            }),
        };
        let mut logged = Logged::default();
        let before = dropped();
        logged.answered(&ExportTraceServiceResponse::default());
        logged.answered(&answer(0, ""));
        assert!(!logged.remarks && !logged.refuses);
        logged.answered(&answer(0, "use the newer address"));
        assert!(logged.remarks && !logged.refuses);
        assert_eq!(dropped(), before);
        logged.answered(&answer(3, "too old"));
        assert!(logged.refuses);
        assert_eq!(dropped(), before + 3);
    }
}
