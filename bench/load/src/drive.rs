//! Runs any operation in closed and open loops. Latency is measured from the time at which an operation was due.
use anyhow::Result;
use async_trait::async_trait;
use dfs_env::Env;
use hdrhistogram::Histogram;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Latencies are stored with three digits, up to a minute.
const LATENCY_US_MAX: u64 = 60_000_000;

/// An operation that many workers repeat at the same time.
#[async_trait]
pub trait Operation: Send + Sync + 'static {
    /// `worker` is below the number in flight. `n` counts the operations of all workers, so each number is used once.
    async fn once(&self, worker: u64, n: u64) -> Result<()>;
}

/// The results of a loop.
pub struct Measured {
    pub operations: u64,
    pub errors: u64,
    pub first_error: Option<String>,
    pub seconds: f64,
    /// The CPU time of this process (user + system) during the loop, in seconds.
    pub cpu_seconds: f64,
    /// The time during the loop for which the host has paused the cores of this virtual machine, summed over all cores.
    pub stolen_seconds: f64,
    /// µs from due to done.
    pub latencies: Histogram<u64>,
}

impl Measured {
    pub fn per_second(&self) -> f64 {
        self.operations as f64 / self.seconds
    }

    /// Returns the latency at a quantile such as 0.99, in µs.
    pub fn latency_us(&self, quantile: f64) -> u64 {
        self.latencies.value_at_quantile(quantile)
    }

    pub fn cpu_us_per_operation(&self) -> f64 {
        self.cpu_seconds * 1e6 / self.operations.max(1) as f64
    }
}

/// Each of the `in_flight` workers begins its next operation when its last one has ended. This gives the highest rate
/// for this many clients. Every latency is the time that a client has waited.
pub async fn closed(
    env: &Env,
    operation: Arc<dyn Operation>,
    in_flight: u64,
    length: Duration,
) -> Result<Measured> {
    let until = env.now() + length;
    let pace = Pace {
        first: env.now(),
        every: None,
        until: Some(until),
        operations: u64::MAX,
    };
    run(env, operation, in_flight, pace).await
}

/// Like [`closed`], but ends after this many operations, however long they take.
pub async fn counted(
    env: &Env,
    operation: Arc<dyn Operation>,
    in_flight: u64,
    operations: u64,
) -> Result<Measured> {
    let pace = Pace {
        first: env.now(),
        every: None,
        until: None,
        operations,
    };
    run(env, operation, in_flight, pace).await
}

/// Operations begin at a fixed rate, even if earlier ones have not ended. If more than `in_flight_max` are running,
/// the time in the queue counts as latency. So there is no coordinated omission.
pub async fn open(
    env: &Env,
    operation: Arc<dyn Operation>,
    per_second: f64,
    in_flight_max: u64,
    length: Duration,
) -> Result<Measured> {
    let every = Duration::from_secs_f64(1.0 / per_second.max(1e-3));
    let first = env.now();
    let pace = Pace {
        first,
        every: Some(every),
        until: Some(first + length),
        operations: u64::MAX,
    };
    run(env, operation, in_flight_max, pace).await
}

/// The times at which operations are due.
#[derive(Clone, Copy)]
struct Pace {
    first: Instant,
    every: Option<Duration>,
    until: Option<Instant>,
    /// The number of operations after which the loop ends.
    operations: u64,
}

impl Pace {
    /// Returns when operation `n` is due; `None` if the loop is over by then.
    fn due(&self, n: u64, now: Instant) -> Option<Instant> {
        let due = match self.every {
            Some(every) => self.first + every.mul_f64(n as f64),
            None => now,
        };
        // On a busy machine, a short loop may be over before a worker starts. Ratios need at least one operation.
        let is_late = n > 0 && self.until.is_some_and(|until| due >= until);
        let over = n >= self.operations || is_late;
        (!over).then_some(due)
    }
}

struct Worker {
    env: Env,
    operation: Arc<dyn Operation>,
    pace: Pace,
    next: Arc<AtomicU64>,
}

struct Seen {
    latencies: Histogram<u64>,
    errors: u64,
    first_error: Option<String>,
}

async fn run(
    env: &Env,
    operation: Arc<dyn Operation>,
    workers: u64,
    pace: Pace,
) -> Result<Measured> {
    let (cpu_before, stolen_before) = (cpu_seconds(), stolen_seconds());
    let next = Arc::new(AtomicU64::new(0));
    let tasks: Vec<_> = (0..workers)
        .map(|id| {
            let worker = Worker {
                env: env.clone(),
                operation: operation.clone(),
                pace,
                next: next.clone(),
            };
            env.spawn("load-worker", worker.run(id))
        })
        .collect();
    let mut all = Seen {
        latencies: latencies()?,
        errors: 0,
        first_error: None,
    };
    for task in tasks {
        let seen = task
            .await
            .map_err(|error| anyhow::anyhow!("a worker died: {error:?}"))??;
        all.latencies.add(&seen.latencies)?;
        all.errors += seen.errors;
        all.first_error = all.first_error.or(seen.first_error);
    }
    Ok(Measured {
        operations: all.latencies.len(),
        errors: all.errors,
        first_error: all.first_error,
        seconds: (env.now() - pace.first).as_secs_f64(),
        cpu_seconds: cpu_seconds() - cpu_before,
        stolen_seconds: stolen_seconds() - stolen_before,
        latencies: all.latencies,
    })
}

impl Worker {
    async fn run(self, id: u64) -> Result<Seen> {
        let mut seen = Seen {
            latencies: latencies()?,
            errors: 0,
            first_error: None,
        };
        loop {
            let n = self.next.fetch_add(1, Ordering::Relaxed);
            let Some(due) = self.pace.due(n, self.env.now()) else {
                return Ok(seen);
            };
            let wait = due.saturating_duration_since(self.env.now());
            if !wait.is_zero() {
                self.env.sleep(wait).await;
            }
            match self.operation.once(id, n).await {
                Ok(()) => seen
                    .latencies
                    .saturating_record((self.env.now() - due).as_micros() as u64),
                Err(error) => {
                    seen.errors += 1;
                    seen.first_error.get_or_insert(format!("{error:#}"));
                }
            }
        }
    }
}

pub(crate) fn latencies() -> Result<Histogram<u64>> {
    Ok(Histogram::new_with_bounds(1, LATENCY_US_MAX, 3)?)
}

/// Returns the CPU time of this process so far, user and system, in seconds.
pub fn cpu_seconds() -> f64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

/// Returns the column `steal` of `/proc/stat` in seconds; 0 if there is none.
fn stolen_seconds() -> f64 {
    let text = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    let ticks = text
        .split_whitespace()
        .nth(8)
        .and_then(|it| it.parse().ok());
    ticks.unwrap_or(0.0) / rustix::param::clock_ticks_per_second() as f64
}

#[cfg(test)]
mod tests {
    use super::{Env, Pace};

    #[tokio::test]
    async fn a_loop_that_starts_after_its_end_makes_one_operation() {
        let now = Env::real().now();
        let pace = Pace {
            first: now,
            every: None,
            until: Some(now),
            operations: u64::MAX,
        };
        assert_eq!((pace.due(0, now), pace.due(1, now)), (Some(now), None));
    }
}
