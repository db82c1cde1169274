//! Fetches records from the log, for reads that the rows alone cannot answer.
use std::ops::Range;

use dfs_log::Event;
use dfs_wire::frame::past_voids;
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

use super::hub::RoleHub;
use crate::read::Logged;

/// No further frame is read after this many bytes of records, because all of them are in memory.
const RECORD_BYTES_MAX: usize = 4 << 20;

/// The records of the beginning of a range.
pub(super) struct Fetched {
    /// The records that took effect, in order.
    pub(super) records: Vec<Logged>,
    /// The first LSN that was not read.
    pub(super) end_lsn: u64,
}

/// Returns a record that is known to have taken effect.
pub(super) async fn record_at(hub: &RoleHub, lsn: u64) -> Result<v1::Record, Refusal> {
    let mut fetched = records_in(hub, lsn..lsn + 1, &[]).await?;
    let missing = || damaged(lsn, "its frame does not contain it");
    Ok(fetched.records.pop().ok_or_else(missing)?.record)
}

/// Passes at least one frame of a range that is not empty. `voids` has all void frames of the range.
pub(super) async fn records_in(
    hub: &RoleHub,
    lsns: Range<u64>,
    voids: &[v1::VoidFrame],
) -> Result<Fetched, Refusal> {
    // The log of a promoted mirror begins after its void frames (FOLD-Y6).
    let first = past_voids(lsns.start, voids).min(lsns.end).max(lsns.start);
    let (mut records, mut next, mut bytes) = (Vec::new(), first, 0);
    if next >= lsns.end {
        let end_lsn = next;
        return Ok(Fetched { records, end_lsn });
    }
    let mut follower = hub.log.follow_until(next, lsns.end - 1).await?;
    loop {
        for event in follower.next().await?.events {
            let Event::Frame(at) = event else { continue };
            if at.first_lsn > next {
                return Err(damaged(next, "the log units left it out"));
            }
            let end = lsns.end.min(at.last_lsn() + 1);
            // FOLD-G1: the body of a void frame is never decoded.
            if !voids.iter().any(|it| it.first_lsn == at.first_lsn) {
                let bodies = at.frame.records().map_err(|e| damaged(next, e))?;
                for (lsn, body) in (at.first_lsn..end).zip(bodies) {
                    if lsn >= next {
                        bytes += body.len();
                        let record = v1::Record::decode(body).map_err(|e| damaged(lsn, e))?;
                        records.push(Logged {
                            lsn,
                            log_time_us: at.log_time_us,
                            record,
                        });
                    }
                }
            }
            next = next.max(end);
            if next == lsns.end || bytes >= RECORD_BYTES_MAX {
                let end_lsn = next;
                return Ok(Fetched { records, end_lsn });
            }
        }
    }
}

fn damaged(lsn: u64, why: impl std::fmt::Display) -> Refusal {
    let what = format!("the record at LSN {lsn}");
    Refusal::new(Code::Corrupt, what, why.to_string())
}
