//! Spans of what the shard does for sampled requests. They do not affect any decision.
use std::collections::BTreeMap;

use dfs_env::Env;
use dfs_rpc::trace::{Span, TraceContext, Who};
use tokio::time::Instant;

use super::lanes::{Lanes, NewRecord};
use crate::shard::{Appended, OpId, Step};

pub(super) struct Traces {
    pub(super) env: Env,
    pub(super) who: Who,
    pub(super) shard: u64,
    /// The current span of each sampled request.
    pub(super) current: BTreeMap<OpId, Span>,
}

impl Traces {
    /// Notes a step of a request. `heard`: when the loop received what it is folding now.
    pub(super) fn step(&mut self, id: OpId, step: Step, heard: Instant) {
        let (who, env, shard) = (self.who, &self.env, self.shard);
        match step {
            Step::Queued(trace) => {
                let span = Span::begin(env, Some(trace), "materializer.plan", who);
                let span = span.with("shard", shard);
                span.waits_for(|| format!("its turn in shard {shard}"));
                self.current.insert(id, span);
            }
            // The loop learned of the cut a moment ago.
            Step::Folded { trace, lsn } => {
                if let Some(span) = self.current.remove(&id) {
                    span.end_at(heard);
                }
                let name = "materializer.fold";
                let span = Span::begin_at(env, Some(trace), name, who, heard);
                drop(span.with("shard", shard).with("lsn", lsn));
            }
            Step::Ended => drop(self.current.remove(&id)),
        }
    }

    /// Appends the record of an op. For a sampled request, this ends the span of the plan and begins the span of the
    /// record.
    pub(super) fn append(
        &mut self,
        lanes: &mut Lanes,
        id: OpId,
        trace: Option<TraceContext>,
        mut record: NewRecord,
    ) -> Appended {
        if trace.is_none() {
            return lanes.append(record, true);
        }
        let log_lane = lanes.log_lane(record.lane);
        let span = Span::begin(&self.env, trace, "materializer.append", self.who)
            .with("shard", self.shard)
            .with("term", record.draft.order.map_or(0, |(_, term)| term))
            .with("lane", log_lane);
        span.waits_for(|| format!("a cut of lane {log_lane}"));
        record.draft.trace = span.context();
        let appended = lanes.append(record, true);
        match appended {
            Appended::Taken { .. } => _ = self.current.insert(id, span),
            Appended::Full => span.discard(),
            Appended::Refused(_) => drop(span),
        }
        appended
    }
}
