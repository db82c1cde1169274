//! Reads the records of a range of a log as they are stored, including void ones.
use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use dfs_keys::sha256;
use dfs_wire::{Code, Refusal};

use super::leaf::Leaf;
use crate::follower::Follower;
use crate::shared_log::{Event, FrameAt, Lsn, SharedLog};

/// Others get their turn after this many bytes, because these are hashed. That takes about 0.1 ms.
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
    arrived: Arrived,
}

/// The frames that the log has sent. Each is divided into records when these are needed.
#[derive(Default)]
struct Arrived {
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
            arrived: Arrived {
                left: lsns,
                ..Arrived::default()
            },
        })
    }

    /// Returns the next record, or `None` after the last. It waits for units that are away.
    pub async fn read(&mut self) -> Result<Option<StoredRecord>, Refusal> {
        if self.arrived.end_long_turn() {
            tokio::task::yield_now().await;
        }
        loop {
            let record = self.arrived.next_record()?;
            if record.is_some() || self.arrived.left.is_empty() {
                return Ok(record);
            }
            self.receive().await?;
        }
    }

    /// Returns the leaves of all records that are left. Another thread hashes them, so that requests do not wait.
    pub async fn leaves(mut self) -> Result<Vec<Leaf>, Refusal> {
        let (env, mut leaves) = (dfs_env::current(), Vec::new());
        while !self.arrived.left.is_empty() {
            while self.arrived.frames.is_empty() && self.arrived.ready.is_empty() {
                self.receive().await?;
            }
            let mut arrived = std::mem::take(&mut self.arrived);
            let hash = move || arrived.hash_into(&mut leaves).map(|()| (arrived, leaves));
            (self.arrived, leaves) = env.blocking(hash).await?;
        }
        Ok(leaves)
    }

    async fn receive(&mut self) -> Result<(), Refusal> {
        for event in self.follower.next().await?.events {
            if let Event::Frame(at) = event {
                self.arrived.frames.push_back(at);
            }
        }
        Ok(())
    }
}

impl Arrived {
    /// Returns `None` at the end of the range, and if more frames are needed.
    fn next_record(&mut self) -> Result<Option<StoredRecord>, Refusal> {
        while !self.left.is_empty() {
            let lsn = self.left.start;
            match self.ready.pop_front() {
                None => match self.frames.pop_front() {
                    Some(at) => self.divide(&at),
                    None => break,
                },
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

    fn divide(&mut self, at: &FrameAt) {
        for (lsn, bytes) in (at.first_lsn..).zip(at.frame.records_or_empty()) {
            self.ready.push_back(StoredRecord {
                lsn,
                log_time_us: at.log_time_us,
                bytes,
            });
        }
    }

    /// Returns true if others should run now.
    fn end_long_turn(&mut self) -> bool {
        let is_long = self.turn_bytes >= TURN_BYTES;
        if is_long {
            self.turn_bytes = 0;
        }
        is_long
    }

    fn hash_into(&mut self, leaves: &mut Vec<Leaf>) -> Result<(), Refusal> {
        while let Some(record) = self.next_record()? {
            leaves.push(record.leaf());
            if self.end_long_turn() {
                dfs_env::give_way();
            }
        }
        Ok(())
    }
}
