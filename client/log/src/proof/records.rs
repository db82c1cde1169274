//! Reads the records of a range of a log as they are stored, including void ones.
use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use dfs_keys::sha256;
use dfs_wire::{Code, Refusal};

use super::leaf::Leaf;
use crate::follower::Follower;
use crate::shared_log::{Event, FrameAt, Lsn, SharedLog};

/// Other tasks get their turn after this many bytes, because the caller hashes them. That takes about 0.1 ms.
const TURN_BYTES: usize = 128 << 10;
/// Each record counts this much more, so that a turn of short ones ends too.
const RECORD_COST_BYTES: usize = 256;

/// A record that is not decoded.
#[derive(Clone, Debug)]
pub struct StoredRecord {
    pub lsn: Lsn,
    pub log_time_us: u64,
    pub bytes: Bytes,
}

impl StoredRecord {
    pub fn leaf(&self) -> Leaf {
        Leaf {
            lsn: self.lsn,
            log_time_us: self.log_time_us,
            record_hash: sha256(&self.bytes),
        }
    }
}

/// Returns each record of a range once, in order.
pub struct Records {
    follower: Follower,
    /// The LSNs that were not returned yet.
    left: Range<Lsn>,
    frames: VecDeque<FrameAt>,
    ready: VecDeque<StoredRecord>,
    /// The bytes that were returned in this turn.
    turn_bytes: usize,
}

impl Records {
    /// The range must not reach beyond the end of the log, or [`Records::read`] waits for it.
    pub async fn open(log: &dyn SharedLog, lsns: Range<Lsn>) -> Result<Records, Refusal> {
        let last = lsns.end.saturating_sub(1).max(lsns.start);
        Ok(Records {
            follower: log.follow_until(lsns.start, last).await?,
            left: lsns,
            frames: VecDeque::new(),
            ready: VecDeque::new(),
            turn_bytes: 0,
        })
    }

    /// Returns the next record, or `None` after the last. It waits for units that are away.
    pub async fn read(&mut self) -> Result<Option<StoredRecord>, Refusal> {
        if self.turn_bytes >= TURN_BYTES {
            self.turn_bytes = 0;
            tokio::task::yield_now().await;
        }
        while !self.left.is_empty() {
            let lsn = self.left.start;
            match self.ready.pop_front() {
                None => self.take_frame().await?,
                Some(record) if record.lsn < lsn => {}
                Some(record) if record.lsn == lsn => {
                    self.left.start += 1;
                    self.turn_bytes += record.bytes.len() + RECORD_COST_BYTES;
                    return Ok(Some(record));
                }
                Some(_) => {
                    let (what, why) = (format!("LSN {lsn}"), "the log units left it out");
                    return Err(Refusal::new(Code::Corrupt, what, why));
                }
            }
        }
        Ok(None)
    }

    /// Returns the leaves of all records that are left.
    pub async fn leaves(mut self) -> Result<Vec<Leaf>, Refusal> {
        let mut leaves = Vec::new();
        while let Some(record) = self.read().await? {
            leaves.push(record.leaf());
        }
        Ok(leaves)
    }

    async fn take_frame(&mut self) -> Result<(), Refusal> {
        let Some(at) = self.frames.pop_front() else {
            for event in self.follower.next().await?.events {
                if let Event::Frame(at) = event {
                    self.frames.push_back(at);
                }
            }
            return Ok(());
        };
        for (lsn, bytes) in (at.first_lsn..).zip(at.frame.records_or_empty()) {
            self.ready.push_back(StoredRecord {
                lsn,
                log_time_us: at.log_time_us,
                bytes,
            });
        }
        Ok(())
    }
}
