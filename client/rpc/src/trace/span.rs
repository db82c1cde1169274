//! A step of a sampled request. It begins when it is made, can get fields, and ends when it is dropped.
use super::ring::{self, Row};
use super::streamed::Streamed;
use super::{For, TraceContext, Within, current};
use dfs_env::Env;
use dfs_wire::Refusal;
use futures::StreamExt;
use futures::stream::BoxStream;
use std::fmt::Display;
use std::future::Future;
use std::sync::OnceLock;
use tokio::time::Instant;

/// The role and the process that do the work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Who {
    pub role: &'static str,
    /// 0 for a process that is not a member.
    pub node_id: u64,
}

impl Who {
    pub const CLI: Who = Who {
        role: "cli",
        node_id: 0,
    };
    pub const CLIENT: Who = Who {
        role: "client",
        node_id: 0,
    };

    pub const fn materializer(node_id: u64) -> Who {
        Who {
            role: "materializer",
            node_id,
        }
    }

    pub const fn log_unit(node_id: u64) -> Who {
        Who {
            role: "log unit",
            node_id,
        }
    }

    /// A sequencer, by the id of its voter.
    pub const fn sequencer(voter: u64) -> Who {
        Who {
            role: "sequencer",
            node_id: voter,
        }
    }
}

/// Sets the reason why the current step of the running task is waiting.
pub fn waits_for(what: impl FnOnce() -> String) {
    if let Some(context) = current() {
        let what = what();
        ring::change(context.span, |row| row.waits_for = what);
    }
}

/// A span ends when it is dropped. If the request is not sampled, it has no effect and no cost.
#[derive(Debug, Default)]
#[must_use = "a span that is dropped at once has no length"]
pub struct Span {
    parent: For,
    open: Option<Box<Open>>,
}

#[derive(Debug)]
struct Open {
    env: Env,
    context: TraceContext,
    name: &'static str,
    who: Who,
    /// Made at its first use, because its fields are formatted at once and most steps log nothing.
    log_span: OnceLock<tracing::Span>,
    /// Saved at the start, because the log span may first be used during another request.
    log_parent: tracing::Span,
    ends: Option<Instant>,
}

impl Open {
    /// Returns the fields for every line that is logged during the span. Its level is ERROR, so that they appear at
    /// every log level.
    fn log_span(&self) -> &tracing::Span {
        self.log_span.get_or_init(|| {
            tracing::error_span!(
                parent: &self.log_parent,
                "request",
                request_id = %format_args!("{:032x}", self.context.trace_id),
                role = self.who.role,
                node = self.who.node_id,
                step = self.name,
            )
        })
    }
}

impl Span {
    /// Begins the first span of a request.
    pub fn root(env: &Env, trace_id: u128, name: &'static str, who: Who) -> Span {
        let parent = TraceContext { trace_id, span: 0 };
        Span::begin(env, Some(parent), name, who)
    }

    /// Marks a request as not sampled, so that none of its steps is sampled later.
    pub fn left_out() -> Span {
        Span {
            parent: For::LeftOut,
            open: None,
        }
    }

    /// Begins a span below the current one of the running task.
    pub fn here(env: &Env, name: &'static str, who: Who) -> Span {
        Span::begin(env, current(), name, who)
    }

    pub fn begin(env: &Env, parent: Option<TraceContext>, name: &'static str, who: Who) -> Span {
        let Some(parent) = parent else {
            return Span::default();
        };
        Span::opened(env, parent, name, who, env.now())
    }

    /// Begins a span that started earlier.
    pub fn begin_at(
        env: &Env,
        parent: Option<TraceContext>,
        name: &'static str,
        who: Who,
        since: Instant,
    ) -> Span {
        let Some(parent) = parent else {
            return Span::default();
        };
        Span::opened(env, parent, name, who, since)
    }

    fn opened(
        env: &Env,
        parent: TraceContext,
        name: &'static str,
        who: Who,
        since: Instant,
    ) -> Span {
        let context = TraceContext {
            span: env.random_u64().max(1),
            ..parent
        };
        let ago = env.now().saturating_duration_since(since).as_micros() as u64;
        let row = Row::new(context, parent.span, name, who, since)
            .starting(env.wall_us().saturating_sub(ago));
        let is_kept = ring::begin(row);
        let open = is_kept.then(|| {
            Box::new(Open {
                env: env.clone(),
                context,
                name,
                who,
                log_span: OnceLock::new(),
                log_parent: tracing::Span::current(),
                ends: None,
            })
        });
        Span {
            parent: For::Sampled(parent),
            open,
        }
    }

    /// Returns the context for calls that are made during this span. If the span was not kept, that of its parent.
    pub fn context(&self) -> Option<TraceContext> {
        let own = self.open.as_ref().map(|open| open.context);
        own.or(self.parent.sampled())
    }

    pub fn is_kept(&self) -> bool {
        self.open.is_some()
    }

    pub fn with(self, field: &'static str, value: impl Display) -> Span {
        self.set(field, value);
        self
    }

    pub fn set(&self, field: &'static str, value: impl Display) {
        if let Some(open) = &self.open {
            ring::change(open.context.span, |row| row.set(field, value.to_string()));
        }
    }

    /// Sets the reason why the span is waiting now.
    pub fn waits_for(&self, what: impl FnOnce() -> String) {
        if let Some(open) = &self.open {
            let what = what();
            ring::change(open.context.span, |row| row.waits_for = what);
        }
    }

    /// Notes that the step failed. Roles also log this, with the id of the request.
    pub fn refused(&self, refusal: &Refusal) {
        if let Some(open) = &self.open {
            let why = refusal.to_string();
            open.log_span()
                .in_scope(|| tracing::info!(%refusal, "refused"));
            ring::change(open.context.span, |row| row.refusal = why);
        }
    }

    /// Ends the span at this time.
    pub fn end_at(mut self, ends: Instant) {
        if let Some(open) = &mut self.open {
            open.ends = Some(ends);
        }
    }

    /// Removes the span, because the work for which it began did not happen.
    pub fn discard(mut self) {
        if let Some(open) = self.open.take() {
            ring::discard(open.context.span);
        }
    }

    /// Runs `work` as a part of this span.
    pub fn run<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        let (asker, log_span) = self.for_work();
        Within::new(asker, log_span, work)
    }

    /// Returns the request for work in this span, and the fields of its log lines.
    pub(super) fn for_work(&self) -> (For, tracing::Span) {
        match &self.open {
            None => (self.parent, tracing::Span::none()),
            Some(open) => (For::Sampled(open.context), open.log_span().clone()),
        }
    }

    /// Keeps the span open until the last of `items` was taken, or the stream is dropped.
    pub fn streams<T: 'static>(self, items: BoxStream<'static, T>) -> BoxStream<'static, T> {
        match self.parent {
            For::Nobody => items,
            For::LeftOut | For::Sampled(_) => Streamed::new(self, items).boxed(),
        }
    }

    /// Keeps the span open as long as `work` runs, and notes its refusal.
    pub async fn covers<T>(
        self,
        work: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        let done = self.run(work).await;
        done.inspect_err(|refusal| self.refused(refusal))
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        if let Some(open) = self.open.take() {
            let ends = open.ends.unwrap_or_else(|| open.env.now());
            ring::end(open.context.span, ends);
        }
    }
}
