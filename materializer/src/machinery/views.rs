//! Finds the state that a read requests: converts a `View` to one snapshot and one LSN in it (FOLD-R1, R3, R4).
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::v1::view::View as Wanted;
use dfs_wire::{Code, Refusal, v1};
use tokio::time::Instant;

use super::entered_times;
use super::hub::RoleHub;
use crate::control::Duty;
use crate::read::{self, At, DirectoryCache, Moment};
use crate::shard::Work;
use crate::view::{InMemory, Snapshot};

/// A working leader of the sequencer answers within this time.
const CLOCKS_WITHIN: Duration = Duration::from_millis(300);

/// The state that a read sees.
#[derive(Clone)]
pub(crate) struct Seen {
    pub(crate) snapshot: Arc<Snapshot>,
    /// `None` if the read sees everything in the snapshot.
    past: Option<Moment>,
    /// The sequencer's `now` at the time of the request, or 0 if the sequencer was not asked.
    pub(crate) now_us: u64,
    /// Only a [`CachedState`] has it.
    directories: Option<Arc<DirectoryCache>>,
}

impl Seen {
    fn head(snapshot: Arc<Snapshot>, now_us: u64) -> Seen {
        Seen {
            snapshot,
            past: None,
            now_us,
            directories: None,
        }
    }

    fn past(snapshot: Arc<Snapshot>, lsn: u64, now_us: u64) -> Result<Seen, Refusal> {
        read::check_readable(&snapshot, lsn)?;
        let past = Some(read::moment_of(&snapshot, lsn)?);
        Ok(Seen {
            past,
            ..Seen::head(snapshot, now_us)
        })
    }

    /// Returns the same moment of another snapshot with the same LSN.
    pub(crate) fn within(&self, snapshot: Snapshot) -> Seen {
        let snapshot = Arc::new(snapshot);
        Seen {
            snapshot,
            ..self.clone()
        }
    }

    /// Returns the newest state of the same snapshot.
    pub(crate) fn today(&self) -> Seen {
        Seen::head(self.snapshot.clone(), self.now_us)
    }

    /// Returns the part of the same state that is in memory. Returns `None` for a past state, which is not kept in
    /// memory.
    pub(crate) fn cached(&self) -> Option<CachedState> {
        if self.past.is_some() {
            return None;
        }
        let in_memory = InMemory::of(&self.snapshot);
        let seen = Seen {
            directories: Some(Arc::default()),
            ..Seen::head(in_memory.snapshot.clone(), self.now_us)
        };
        Some(CachedState { seen, in_memory })
    }

    pub(crate) fn at(&self) -> Result<At<'_>, Refusal> {
        match self.past {
            Some(moment) => At::lsn(&self.snapshot, moment.lsn),
            None => Ok(At::head(&self.snapshot).with_cache(self.directories.as_deref())),
        }
    }

    /// Returns the state for requests without a path. Before the cluster existed, other requests do not find their
    /// path, and these are refused here.
    pub(crate) fn at_cluster(&self) -> Result<At<'_>, Refusal> {
        if self.moment().lsn > 0 {
            return self.at();
        }
        let why = "the cluster did not exist yet";
        Err(Refusal::new(Code::NotFound, "settings", why))
    }

    /// Returns the LSN for which the read is correct.
    pub(crate) fn moment(&self) -> Moment {
        let stamp = self.snapshot.stamp;
        self.past.unwrap_or(Moment {
            lsn: stamp.lsn,
            log_time_us: stamp.log_time_us,
        })
    }
}

/// The part of a state that is in memory.
pub(crate) struct CachedState {
    seen: Seen,
    in_memory: InMemory,
}

impl CachedState {
    /// Returns what `read` found, or `None` if it would have to wait for the disk.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&Seen) -> T) -> Option<T> {
        self.in_memory.enough_for(|| read(&self.seen))
    }
}

impl RoleHub {
    /// Waits for the state that `view` requests. The caller limits the wait.
    pub(crate) async fn seen(&self, view: &v1::View, deadline: Instant) -> Result<Seen, Refusal> {
        match view.view {
            None | Some(Wanted::Linearizable(_) | Wanted::Leased(_)) => self.linearizable().await,
            Some(Wanted::AtLeastLsn(lsn)) => Ok(Seen::head(self.published.at_least(lsn).await?, 0)),
            Some(Wanted::BoundedUs(us)) => self.bounded(Duration::from_micros(us)).await,
            Some(Wanted::AtLsn(lsn)) => self.at_lsn(lsn).await,
            Some(Wanted::AtTimeUs(time_us)) => self.at_time(time_us, deadline).await,
            Some(Wanted::AgoUs(ago_us)) => {
                // FOLD-R4: this uses `now` instead of the last record's log time, because they can be hours apart on
                // an idle cluster.
                let end = self.end().await?;
                let newest = self.published.at_least(end.next_lsn - 1).await?;
                let time_us = entered_times::time_of_ago(&end, &newest, ago_us)?;
                self.at_past_time(time_us, end, deadline).await
            }
        }
    }

    /// Returns the current state for comparisons, even if it is wrong.
    pub(crate) fn held(&self) -> Result<Seen, Refusal> {
        Ok(Seen::head(self.published.newest()?, 0))
    }

    /// LOG-I10: returns a state that contains everything acknowledged before the request.
    async fn linearizable(&self) -> Result<Seen, Refusal> {
        let end = self.end().await?;
        self.up_to(&end).await
    }

    /// Returns a state that contains everything before this end of the log.
    pub(crate) async fn up_to(&self, end: &v1::EndAnswer) -> Result<Seen, Refusal> {
        let snapshot = self.published.at_least(end.next_lsn - 1).await?;
        Ok(Seen::head(snapshot, end.now_us))
    }

    /// FOLD-R3: returns a state that is at most `age_max` old.
    async fn bounded(&self, age_max: Duration) -> Result<Seen, Refusal> {
        let fresh = self.published.fresh_since();
        let age = fresh.map(|since| self.env.now().saturating_duration_since(since));
        match age {
            Some(age) if age <= age_max => Ok(Seen::head(self.published.at_least(0).await?, 0)),
            _ => self.linearizable().await,
        }
    }

    async fn at_lsn(&self, lsn: u64) -> Result<Seen, Refusal> {
        let newest = self.published.at_least(0).await?;
        if lsn <= newest.stamp.lsn {
            return self.past(newest, lsn, 0).await; // a read of the past needs no End
        }
        let end = self.end().await?;
        if lsn >= end.next_lsn {
            let why = format!(
                "it is in the future: the last record is {}",
                end.next_lsn - 1
            );
            return Err(Refusal::new(Code::Invalid, format!("LSN {lsn}"), why));
        }
        let newest = self.published.at_least(lsn).await?;
        self.past(newest, lsn, end.now_us).await
    }

    async fn at_time(&self, time_us: u64, deadline: Instant) -> Result<Seen, Refusal> {
        let newest = self.published.at_least(0).await?;
        let end = match newest.stamp.log_time_us <= time_us {
            true => self.end().await?,
            // A read of the past needs the End only to learn whether log time is ahead. Without an answer, log time
            // is assumed to be correct.
            false => match self.env.timeout(CLOCKS_WITHIN, self.end()).await {
                Ok(Ok(end)) => end,
                Ok(Err(_)) | Err(_) => return self.past_time(newest, time_us, 0).await,
            },
        };
        let time_us = entered_times::time_of(&end, &newest, time_us)?;
        match newest.stamp.log_time_us <= time_us {
            true => self.at_past_time(time_us, end, deadline).await,
            false => self.past_time(newest, time_us, end.now_us).await,
        }
    }

    /// FOLD-R4: answers only after a record with a later log time is folded. On an idle log, this record is a Tick.
    async fn at_past_time(
        &self,
        time_us: u64,
        end: v1::EndAnswer,
        deadline: Instant,
    ) -> Result<Seen, Refusal> {
        if time_us > end.now_us {
            let now_us = end.now_us.saturating_sub(end.ahead_us);
            let why = format!("it is in the future: the log's clock is at {now_us} µs");
            let refusal = Refusal::new(Code::Invalid, format!("time {time_us} µs"), why);
            return Err(refusal.at_moment(end.next_lsn - 1, now_us));
        }
        let mut snapshot = self.published.at_least(end.next_lsn - 1).await?;
        while snapshot.stamp.log_time_us <= time_us {
            let ticked = self.ask_loop(Work::Control(Duty::Tick), deadline).await?;
            snapshot = self.published.at_least(ticked.lsn).await?;
        }
        self.past_time(snapshot, time_us, end.now_us).await
    }

    async fn past(&self, newest: Arc<Snapshot>, lsn: u64, now_us: u64) -> Result<Seen, Refusal> {
        self.on_store(move || Seen::past(newest, lsn, now_us))
            .await?
    }

    async fn past_time(
        &self,
        newest: Arc<Snapshot>,
        time_us: u64,
        now_us: u64,
    ) -> Result<Seen, Refusal> {
        let looked = self.on_store(move || {
            let lsn = read::readable_at(&newest, time_us)?;
            Seen::past(newest, lsn, now_us)
        });
        looked.await?
    }
}
