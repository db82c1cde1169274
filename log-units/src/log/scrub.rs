//! Reads the whole stream from time to time, to find damage before the data is needed (LOG-U7).

use std::iter::{once, repeat};
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Env;
use dfs_segment::Scanned;

use crate::log::ledger::{Ledger, STAGED_BYTES_MAX};

/// The time of the last scrub is not stored. So the first pause is short, or a unit that restarts daily would never scrub.
const FIRST_PAUSE_DIVISOR: u32 = 24;
/// The number of bytes that are read between two pauses.
const STEP_BYTES: u64 = 256 << 10;
/// While frames wait for the disk, the scrub pauses for this time and checks again.
const BUSY_WAIT: Duration = Duration::from_millis(20);
/// The largest number of pauses before one step. A disk that is always busy can be damaged, too.
const BUSY_WAITS_MAX: u32 = 50;

pub(crate) struct Scrub {
    pub(crate) env: Env,
    pub(crate) ledger: Arc<Ledger>,
}

impl Scrub {
    /// Runs until the role stops.
    pub(crate) async fn run(self) {
        let ledger = self.ledger.clone();
        tokio::select! {
            biased;
            () = ledger.stopped() => {}
            () = self.scrub_for_ever() => {}
        }
    }

    async fn scrub_for_ever(&self) {
        if self.ledger.config.scrub_bytes_per_s == 0 {
            return std::future::pending().await;
        }
        let every = self.ledger.config.scrub_every;
        for pause in once(every / FIRST_PAUSE_DIVISOR).chain(repeat(every)) {
            self.env.sleep(pause).await;
            if let Err(e) = self.round().await {
                let unit_id = self.ledger.config.unit_id;
                tracing::warn!(unit_id, "the scrub of the log failed: {e}");
            }
        }
    }

    /// Reads everything that is in the stream when the scrub begins.
    async fn round(&self) -> std::io::Result<()> {
        let reader = &self.ledger.reader;
        let metrics = &self.ledger.metrics;
        let end = reader.end();
        let mut scan = reader.scan(reader.start());
        let mut step_bytes = 0;
        while let Some(scanned) = scan.next().await? {
            let (at, bytes) = match scanned {
                Scanned::Entry(at, entry) => (at, entry.bytes.len() as u64),
                Scanned::Corrupt(damage) => {
                    found(&self.ledger, damage.start.0..damage.end.0);
                    (damage.start, damage.end.0 - damage.start.0)
                }
            };
            metrics.scrubbed_bytes.add(bytes);
            step_bytes += bytes;
            if at >= end {
                break;
            }
            if step_bytes >= STEP_BYTES {
                self.pause(std::mem::take(&mut step_bytes)).await;
            }
        }
        metrics.scrub_rounds.add(1);
        Ok(())
    }

    async fn pause(&self, bytes: u64) {
        let us = bytes.saturating_mul(1_000_000) / self.ledger.config.scrub_bytes_per_s;
        self.env.sleep(Duration::from_micros(us)).await;
        for _ in 0..BUSY_WAITS_MAX {
            if self.ledger.room.available_permits() >= STAGED_BYTES_MAX {
                return;
            }
            self.env.sleep(BUSY_WAIT).await;
        }
    }
}

/// Marks the damage. Ignores damage that is already known, and frames that were replaced elsewhere.
pub(crate) fn found(ledger: &Ledger, positions: std::ops::Range<u64>) {
    let frames = ledger.state.lock().forget_positions(&positions);
    if frames == 0 {
        return;
    }
    let unit_id = ledger.config.unit_id;
    let (from, to) = (positions.start, positions.end);
    tracing::error!(
        unit_id,
        from,
        to,
        frames,
        "the scrub of the log has found damage"
    );
    let metrics = &ledger.metrics;
    metrics.scrub_found.add(frames);
    ledger.now_readable(); // the repair task waits for this, too
    ledger.now_tellable();
}
