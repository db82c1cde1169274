//! Resolves a moment to an LSN, so that many reads can use the same one (FS-F6).

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, v1};

use crate::fs::Fs;
use crate::when::When;

/// A moment that was resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    pub lsn: u64,
    /// Log time of that LSN, µs since the epoch.
    pub log_time_us: u64,
    /// The sequencer's clock when it was resolved.
    pub now_us: u64,
}

impl Moment {
    /// Returns the value to pass to reads about this moment.
    pub fn when(&self) -> When {
        When::Lsn(self.lsn)
    }
}

impl Fs {
    pub async fn resolve(&self, when: When) -> Result<Moment, Refusal> {
        let request = v1::ResolveRequest {
            view: self.view(when),
        };
        let answer = self.ask("a moment", Op::Resolve(request), |body| match body {
            Body::Resolved(resolved) => Some(resolved),
            _ => None,
        });
        let resolved = answer.await?.value;
        Ok(Moment {
            lsn: resolved.lsn,
            log_time_us: resolved.log_time_us,
            now_us: resolved.now_us,
        })
    }

    /// Returns the log time of an LSN, or `None` if it is no longer kept. It tells the records of a cluster from those
    /// that a copy of its disks has at the same LSNs (LOG-Y3).
    pub async fn log_time_of(&self, lsn: u64) -> Result<Option<u64>, Refusal> {
        match self.resolve(When::Lsn(lsn)).await {
            Err(refusal) if refusal.code() == Code::Trimmed => Ok(None),
            moment => Ok(Some(moment?.log_time_us).filter(|time_us| *time_us > 0)),
        }
    }
}
