//! Counters and histograms for the machinery: relaxed atomics that are read on request. The pure rules count nothing.
//!
//! Each role has its table of [`Metric`]s, and returns [`Sample`]s of them. `client/metrics` exports them.
pub mod mount;

use dfs_env::Env;
use dfs_wire::{Code, Refusal, v1};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// In µs: from an answer out of memory to the time after which people give up.
const DURATION_BOUNDS_US: &[u64] = &[
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000,
    5_000_000, 30_000_000,
];
/// For the sizes of batches: powers of two up to the largest batch.
const SIZE_BOUNDS: &[u64] = &[1, 2, 4, 8, 16, 32, 64, 128, 256, 512];
/// All codes of refusals are below this number.
const CODES: usize = 32;

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It only grows, and begins at 0 when its role is opened.
    Counter,
    Gauge,
    /// Counts values in buckets.
    Histogram,
}

/// A metric that is exported.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// By Prometheus' conventions: `dfs_…_total`, `_seconds`, `_bytes`.
    pub name: &'static str,
    pub kind: Kind,
    pub labels: &'static [&'static str],
    pub help: &'static str,
}

impl Metric {
    pub const fn of(
        name: &'static str,
        kind: Kind,
        labels: &'static [&'static str],
        help: &'static str,
    ) -> Metric {
        Metric {
            name,
            kind,
            labels,
            help,
        }
    }
}

/// A value of a metric, with the values of its labels.
#[derive(Clone, Debug)]
pub struct Sample {
    pub name: &'static str,
    pub labels: Vec<(&'static str, String)>,
    pub figure: Figure,
}

#[derive(Clone, Debug)]
pub enum Figure {
    Count(u64),
    /// The value of a gauge, or of a counter with fractions.
    Level(f64),
    Spread(SpreadRead),
}

impl Sample {
    /// Returns the sample as a protocol message.
    pub fn into_wire(self) -> v1::Figure {
        use v1::figure::Value;
        let labels = self.labels.into_iter();
        let value = match self.figure {
            Figure::Count(count) => Value::Count(count),
            Figure::Level(level) => Value::Level(level),
            Figure::Spread(spread) => {
                let (bounds, counts) = spread.buckets.into_iter().unzip();
                Value::Spread(v1::FigureSpread {
                    bounds,
                    counts,
                    count: spread.count,
                    sum: spread.sum,
                })
            }
        };
        v1::Figure {
            name: self.name.into(),
            labels: labels
                .map(|(name, value)| v1::FigureLabel {
                    name: name.into(),
                    value,
                })
                .collect(),
            value: Some(value),
        }
    }
}

/// The names of the two metrics for the queues of a role.
#[derive(Clone, Copy, Debug)]
pub struct QueueMetrics {
    pub depth: &'static str,
    pub bound: &'static str,
}

/// How much a queue contains now, and at most.
#[derive(Clone, Copy, Debug)]
pub struct QueueLength {
    pub depth: usize,
    pub bound: usize,
}

/// A list of samples that all get the same first labels.
#[derive(Default)]
pub struct Samples {
    labels: Vec<(&'static str, String)>,
    pub all: Vec<Sample>,
}

impl Samples {
    pub fn of(label: &'static str, value: impl ToString) -> Samples {
        Samples {
            labels: vec![(label, value.to_string())],
            all: Vec::new(),
        }
    }

    pub fn add(&mut self, name: &'static str, more: &[(&'static str, &str)], figure: Figure) {
        let mut labels = self.labels.clone();
        labels.extend(
            more.iter()
                .map(|(label, value)| (*label, (*value).to_string())),
        );
        self.all.push(Sample {
            name,
            labels,
            figure,
        });
    }

    pub fn count(&mut self, name: &'static str, count: u64) {
        self.add(name, &[], Figure::Count(count));
    }

    pub fn level(&mut self, name: &'static str, level: u64) {
        self.add(name, &[], Figure::Level(level as f64));
    }

    /// Adds both metrics for a queue.
    pub fn queue(&mut self, metrics: QueueMetrics, queue: &str, length: QueueLength) {
        let of = [("queue", queue)];
        self.add(metrics.depth, &of, Figure::Level(length.depth as f64));
        self.add(metrics.bound, &of, Figure::Level(length.bound as f64));
    }
}

/// A counter.
#[derive(Debug, Default)]
pub struct Tally(AtomicU64);

impl Tally {
    pub fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Sets the value of a gauge.
    pub fn set(&self, level: u64) {
        self.0.store(level, Ordering::Relaxed);
    }
}

/// A histogram with fixed bounds.
#[derive(Debug)]
pub struct Spread {
    bounds: &'static [u64],
    /// Exported bounds and sums are divided by this number.
    scale: f64,
    /// The last bucket has the values above all bounds.
    buckets: Box<[AtomicU64]>,
    sum: AtomicU64,
}

/// The values of a histogram at one moment.
#[derive(Clone, Debug)]
pub struct SpreadRead {
    /// (upper bound, number of values up to it), cumulative. Values above all bounds are not included.
    pub buckets: Vec<(f64, u64)>,
    pub count: u64,
    pub sum: f64,
}

impl Spread {
    /// A histogram of durations, exported in seconds.
    pub fn durations() -> Spread {
        Spread::new(DURATION_BOUNDS_US, 1e6)
    }

    /// A histogram of the sizes of batches.
    pub fn sizes() -> Spread {
        Spread::new(SIZE_BOUNDS, 1.0)
    }

    fn new(bounds: &'static [u64], scale: f64) -> Spread {
        Spread {
            bounds,
            scale,
            buckets: (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect(),
            sum: AtomicU64::new(0),
        }
    }

    pub fn took(&self, duration: Duration) {
        self.note(duration.as_micros() as u64);
    }

    pub fn note(&self, value: u64) {
        let at = self.bounds.partition_point(|bound| *bound < value);
        self.buckets[at].fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(value, Ordering::Relaxed);
    }

    pub fn count(&self) -> u64 {
        let counts = self.buckets.iter().map(|n| n.load(Ordering::Relaxed));
        counts.sum()
    }

    pub fn read(&self) -> SpreadRead {
        let mut count = 0;
        let mut buckets = Vec::with_capacity(self.bounds.len());
        for (bucket, bound) in self.buckets.iter().zip(self.bounds) {
            count += bucket.load(Ordering::Relaxed);
            buckets.push((*bound as f64 / self.scale, count));
        }
        let above = self.buckets.last().map_or(0, |n| n.load(Ordering::Relaxed));
        SpreadRead {
            buckets,
            count: count + above,
            sum: self.sum.load(Ordering::Relaxed) as f64 / self.scale,
        }
    }
}

/// Counts requests by kind and outcome, and measures how long each kind takes.
#[derive(Debug)]
pub struct Calls {
    kinds: &'static [&'static str],
    calls: Box<[Call]>,
}

#[derive(Debug)]
struct Call {
    /// Indexed by the code of the refusal; 0: success.
    outcomes: [AtomicU64; CODES],
    took: Spread,
}

/// Returns the position of a kind in its list. In constants, an unknown kind is a compile error.
pub const fn place_of(kinds: &[&str], name: &str) -> usize {
    let mut at = 0;
    while at < kinds.len() {
        if is_same(kinds[at].as_bytes(), name.as_bytes()) {
            return at;
        }
        at += 1;
    }
    panic!("a kind that is not in the list")
}

const fn is_same(one: &[u8], other: &[u8]) -> bool {
    let mut at = 0;
    while at < one.len() && at < other.len() && one[at] == other[at] {
        at += 1;
    }
    at == one.len() && at == other.len()
}

impl Calls {
    pub fn of(kinds: &'static [&'static str]) -> Calls {
        let call = |_: &&str| Call {
            outcomes: std::array::from_fn(|_| AtomicU64::new(0)),
            took: Spread::durations(),
        };
        Calls {
            kinds,
            calls: kinds.iter().map(call).collect(),
        }
    }

    /// `kind` is the position in the list of kinds.
    pub fn ended(&self, kind: usize, took: Duration, refused: Option<Code>) {
        let Some(call) = self.calls.get(kind) else {
            return;
        };
        let code = refused.map_or(0, |code| code as usize).min(CODES - 1);
        call.outcomes[code].fetch_add(1, Ordering::Relaxed);
        call.took.took(took);
    }

    /// Counts a request, its outcome and its duration.
    pub async fn counted<T>(
        &self,
        env: &Env,
        kind: usize,
        asked: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        let began = env.now();
        let answer = asked.await;
        let took = env.now().saturating_duration_since(began);
        self.ended(kind, took, answer.as_ref().err().map(Refusal::code));
        answer
    }

    /// Exports the successes of every kind, even if there are none, and refusals only if there were any.
    pub fn sample(&self, total: &'static str, seconds: &'static str, into: &mut Samples) {
        for (kind, call) in self.kinds.iter().zip(&self.calls) {
            for (code, count) in call.outcomes.iter().enumerate() {
                let count = count.load(Ordering::Relaxed);
                if code == 0 || count > 0 {
                    let outcome = outcome(code);
                    let labels = [("kind", *kind), ("outcome", outcome.as_str())];
                    into.add(total, &labels, Figure::Count(count));
                }
            }
            let took = Figure::Spread(call.took.read());
            into.add(seconds, &[("kind", kind)], took);
        }
    }
}

fn outcome(code: usize) -> String {
    match Code::try_from(code as i32) {
        _ if code == 0 => "ok".into(),
        Ok(code) => {
            let name = code.as_str_name();
            name.trim_start_matches("REFUSAL_CODE_")
                .to_ascii_lowercase()
        }
        Err(_) => "other".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::{Calls, Code, Duration, Figure, Samples, Spread};

    #[test]
    fn a_bound_belongs_to_its_bucket() {
        let spread = Spread::durations();
        for us in [100, 101, 60_000_000] {
            spread.took(Duration::from_micros(us));
        }
        let read = spread.read();
        assert_eq!((read.count, spread.count()), (3, 3));
        assert_eq!(read.buckets[0], (0.0001, 1));
        assert_eq!(read.buckets[1], (0.00025, 2));
        assert_eq!(read.buckets.last().map(|(_, n)| *n), Some(2));
        assert!((read.sum - 60.000201).abs() < 1e-9, "{}", read.sum);
    }

    #[test]
    fn every_code_of_the_wire_has_its_outcome() {
        let calls = Calls::of(&["stat"]);
        let codes: Vec<Code> = (0..256).filter_map(|n| Code::try_from(n).ok()).collect();
        for code in &codes {
            calls.ended(0, Duration::ZERO, Some(*code));
        }
        let mut samples = Samples::of("voter", 1);
        calls.sample("total", "seconds", &mut samples);
        let counted = samples.all.iter().filter(|sample| sample.name == "total");
        let outcomes: Vec<&Figure> = counted.map(|sample| &sample.figure).collect();
        assert_eq!(outcomes.len(), codes.len(), "two codes share an outcome");
        assert!(
            outcomes
                .iter()
                .all(|figure| matches!(figure, Figure::Count(1)))
        );
    }
}
