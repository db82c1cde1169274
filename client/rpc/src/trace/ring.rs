//! The spans that this process keeps: all open ones, and those that ended last.
//!
//! All roles of a process share this store, as they share its log.
use super::span::Who;
use super::{TraceContext, names};
use dfs_wire::v1;
use foldhash::fast::FixedState;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The most ended spans, and the most open ones. They take about 2 MiB each, and cover some minutes of commands that
/// people type.
pub const SPANS_KEPT: usize = 4096;
/// The most spans of one trace, open and ended, so that a `put` of a whole tree leaves space for others. Beyond that,
/// the oldest ended ones are dropped.
pub const SPANS_OF_A_TRACE: usize = 1024;
/// The most spans that a client hands to another process at the end of a command.
pub const SPANS_SENT_MAX: usize = 256;
/// A field contains a place or a number, not more.
const VALUE_BYTES_MAX: usize = 256;
/// The most fields of a span: more than any span has.
const FIELDS_MAX: usize = 16;

/// A stored span.
#[derive(Clone, Debug)]
pub struct Row {
    pub context: TraceContext,
    /// 0 for the root.
    pub parent: u64,
    pub name: &'static str,
    pub who: Who,
    /// µs since the epoch.
    pub start_us: u64,
    pub duration_us: Option<u64>,
    pub waits_for: String,
    pub fields: Vec<(&'static str, String)>,
    /// Empty if the span did not fail.
    pub refusal: String,
    /// Steps of the span that ended within its first `forgotten_us` are no longer kept.
    forgotten_us: u64,
    since: Instant,
}

impl Row {
    pub(super) fn new(
        context: TraceContext,
        parent: u64,
        name: &'static str,
        who: Who,
        since: Instant,
    ) -> Row {
        debug_assert!(names::is_known(name), "{name} is not in the table");
        Row {
            context,
            parent,
            name,
            who,
            start_us: 0,
            duration_us: None,
            waits_for: String::new(),
            fields: Vec::new(),
            refusal: String::new(),
            forgotten_us: 0,
            since,
        }
    }

    pub(super) fn starting(mut self, start_us: u64) -> Row {
        self.start_us = start_us;
        self
    }

    pub(super) fn set(&mut self, field: &'static str, mut value: String) {
        cut_text(&mut value);
        self.fields.retain(|(known, _)| *known != field);
        self.fields.push((field, value));
    }

    fn lasts_us(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.since).as_micros() as u64
    }

    fn to_wire(&self, now: Instant) -> v1::TracedSpan {
        let fields = self.fields.iter().map(|(name, value)| v1::SpanField {
            name: (*name).to_owned(),
            value: value.clone(),
        });
        v1::TracedSpan {
            span: self.context.span,
            parent: self.parent,
            name: self.name.to_owned(),
            role: self.who.role.to_owned(),
            node_id: self.who.node_id,
            start_us: self.start_us,
            duration_us: self.duration_us.unwrap_or_else(|| self.lasts_us(now)),
            open: self.duration_us.is_none(),
            waits_for: self.waits_for.clone(),
            fields: fields.collect(),
            refusal: self.refusal.clone(),
            forgotten_us: self.forgotten_us,
        }
    }
}

/// Receives spans when they end. It may drop them, and must never wait.
pub trait Sink: Send + Sync {
    fn ended(&self, row: &Row);
}

struct Ring {
    kept: Mutex<Kept>,
    left_out: AtomicU64,
    sink: RwLock<Option<Arc<dyn Sink>>>,
}

struct Kept {
    /// By the id of the span, which is a random number of this process.
    rows: HashMap<u64, Box<Row>, FixedState>,
    open: usize,
    /// The traces of ended spans, in the order in which they ended.
    ended: BTreeMap<u64, u128>,
    ends: u64,
    traces: BTreeMap<u128, OfTrace>,
    /// Spans of clients, which may have exited since. Bounded like `ended`.
    from_clients: VecDeque<(u128, v1::TracedSpan)>,
}

/// The spans of one trace.
#[derive(Default)]
struct OfTrace {
    open: BTreeSet<u64>,
    /// (key in `Kept::ended`, span), the oldest first.
    ended: VecDeque<(u64, u64)>,
}

static RING: Ring = Ring {
    kept: Mutex::new(Kept {
        rows: HashMap::with_hasher(FixedState::with_seed(0)),
        open: 0,
        ended: BTreeMap::new(),
        ends: 0,
        traces: BTreeMap::new(),
        from_clients: VecDeque::new(),
    }),
    left_out: AtomicU64::new(0),
    sink: RwLock::new(None),
};

impl Kept {
    /// Makes space for a span of this trace. Returns false if all its kept spans are open.
    fn has_room(&mut self, trace_id: u128) -> bool {
        let known = self.traces.get(&trace_id);
        let known = known.map_or(0, |known| known.open.len() + known.ended.len());
        self.open < SPANS_KEPT && (known < SPANS_OF_A_TRACE || self.forget_oldest_of(trace_id))
    }

    fn open(&mut self, row: Row) {
        let of_trace = self.traces.entry(row.context.trace_id).or_default();
        of_trace.open.insert(row.context.span);
        self.open += 1;
        self.rows.insert(row.context.span, Box::new(row));
    }

    /// Removes a span from the open ones.
    fn close(&mut self, span: u64) -> Option<Box<Row>> {
        let trace_id = self.rows.get(&span)?.context.trace_id;
        let of_trace = self.traces.get_mut(&trace_id)?;
        if !of_trace.open.remove(&span) {
            return None;
        }
        self.open -= 1;
        if of_trace.open.is_empty() && of_trace.ended.is_empty() {
            self.traces.remove(&trace_id);
        }
        self.rows.remove(&span)
    }

    fn keep_ended(&mut self, row: Box<Row>) {
        if self.ended.len() >= SPANS_KEPT
            && let Some((_, oldest)) = self.ended.first_key_value()
        {
            self.forget_oldest_of(*oldest);
        }
        let (trace_id, span) = (row.context.trace_id, row.context.span);
        self.ends += 1;
        self.ended.insert(self.ends, trace_id);
        let of_trace = self.traces.entry(trace_id).or_default();
        of_trace.ended.push_back((self.ends, span));
        self.rows.insert(span, row);
    }

    /// Drops the oldest ended span of a trace. Its parent notes the time until which its steps are incomplete.
    fn forget_oldest_of(&mut self, trace_id: u128) -> bool {
        let Some(of_trace) = self.traces.get_mut(&trace_id) else {
            return false;
        };
        let Some((order, span)) = of_trace.ended.pop_front() else {
            return false;
        };
        if of_trace.open.is_empty() && of_trace.ended.is_empty() {
            self.traces.remove(&trace_id);
        }
        self.ended.remove(&order);
        if let Some(row) = self.rows.remove(&span)
            && let Some(parent) = self.rows.get_mut(&row.parent)
        {
            let ended = row.since + Duration::from_micros(row.duration_us.unwrap_or_default());
            parent.forgotten_us = parent.forgotten_us.max(parent.lasts_us(ended));
        }
        true
    }

    /// Returns the spans of a trace, ended ones first.
    fn of_trace(&self, trace_id: u128) -> impl Iterator<Item = &Row> {
        let of_trace = self.traces.get(&trace_id).into_iter();
        let spans = of_trace.flat_map(|known| {
            let ended = known.ended.iter().map(|(_, span)| span);
            ended.chain(&known.open)
        });
        spans.filter_map(|span| self.rows.get(span).map(Box::as_ref))
    }
}

/// Also sends spans to this sink when they end; `None`: to no sink.
pub fn send_to(sink: Option<Arc<dyn Sink>>) {
    *RING.sink.write() = sink;
}

/// Returns how many spans were dropped since the start because too many were kept.
pub fn left_out() -> u64 {
    RING.left_out.load(Ordering::Relaxed)
}

/// Returns false if too many spans are open already.
pub(super) fn begin(row: Row) -> bool {
    let mut kept = RING.kept.lock();
    if !kept.has_room(row.context.trace_id) {
        drop(kept);
        RING.left_out.fetch_add(1, Ordering::Relaxed);
        return false;
    }
    kept.open(row);
    true
}

pub(super) fn change(span: u64, change: impl FnOnce(&mut Row)) {
    let mut kept = RING.kept.lock();
    let row = kept.rows.get_mut(&span);
    if let Some(row) = row.filter(|row| row.duration_us.is_none()) {
        change(row);
    }
}

pub(super) fn discard(span: u64) {
    RING.kept.lock().close(span);
}

pub(super) fn end(span: u64, at: Instant) {
    let mut kept = RING.kept.lock();
    let Some(mut row) = kept.close(span) else {
        return;
    };
    row.duration_us = Some(row.lasts_us(at));
    row.waits_for.clear();
    let sink = RING.sink.read().clone();
    let copy = sink.is_some().then(|| row.clone());
    kept.keep_ended(row);
    drop(kept);
    if let (Some(sink), Some(row)) = (sink, copy) {
        sink.ended(&row);
    }
}

/// Keeps the spans that a client has of a request, so that they can be read after it has exited.
pub(crate) fn keep_from_client(trace_id: u128, spans: Vec<v1::TracedSpan>) {
    let mut kept = RING.kept.lock();
    let spans = spans.into_iter().filter(|span| span.span != 0);
    for mut span in spans.take(SPANS_SENT_MAX) {
        // The client exits now, so none of its spans is open any more.
        span.open = false;
        cut(&mut span);
        if kept.from_clients.len() >= SPANS_KEPT {
            kept.from_clients.pop_front();
        }
        kept.from_clients.push_back((trace_id, span));
    }
}

/// Limits the fields of a span, because a client may send too much.
fn cut(span: &mut v1::TracedSpan) {
    span.fields.truncate(FIELDS_MAX);
    let texts = [
        &mut span.name,
        &mut span.role,
        &mut span.waits_for,
        &mut span.refusal,
    ];
    let fields = span.fields.iter_mut();
    let fields = fields.flat_map(|field| [&mut field.name, &mut field.value]);
    for text in texts.into_iter().chain(fields) {
        cut_text(text);
    }
}

/// Keeps at most [`VALUE_BYTES_MAX`] of the text, and cuts between characters.
fn cut_text(text: &mut String) {
    text.truncate(text.floor_char_boundary(VALUE_BYTES_MAX));
}

/// Returns the oldest open request that began in this process.
pub fn oldest_open_root() -> Option<u128> {
    let kept = RING.kept.lock();
    let open = kept.rows.values().filter(|row| row.duration_us.is_none());
    let roots = open.filter(|row| row.parent == 0);
    let oldest = roots.min_by_key(|row| row.since);
    oldest.map(|row| row.context.trace_id)
}

/// Returns all kept spans of a request, in no particular order.
pub fn spans_of(trace_id: u128, now: Instant) -> Vec<v1::TracedSpan> {
    let kept = RING.kept.lock();
    let sent = kept
        .from_clients
        .iter()
        .filter(|(trace, _)| *trace == trace_id);
    let own = kept.of_trace(trace_id).map(|row| row.to_wire(now));
    own.chain(sent.map(|(_, span)| span.clone())).collect()
}

/// Returns the spans that a client hands to another process: the open ones, and those that ended last.
pub fn last_spans_of(trace_id: u128, now: Instant) -> Vec<v1::TracedSpan> {
    let kept = RING.kept.lock();
    let mut spans: Vec<_> = kept
        .of_trace(trace_id)
        .map(|row| row.to_wire(now))
        .collect();
    drop(kept);
    let dropped = spans.len().saturating_sub(SPANS_SENT_MAX);
    let sent = spans.split_off(dropped);
    without(sent, &spans)
}

/// Removes the spans in `dropped`. Their parents note it as in [`Kept::forget_oldest_of`].
fn without(mut sent: Vec<v1::TracedSpan>, dropped: &[v1::TracedSpan]) -> Vec<v1::TracedSpan> {
    let mut ended: BTreeMap<u64, u64> = BTreeMap::new();
    for span in dropped {
        let last = ended.entry(span.parent).or_default();
        *last = (*last).max(span.start_us + span.duration_us);
    }
    for span in &mut sent {
        let last = ended.get(&span.span).copied().unwrap_or_default();
        span.forgotten_us = span.forgotten_us.max(last.saturating_sub(span.start_us));
    }
    sent
}
