//! Refuses a moment that the source of a mirror has not reached, as an ordinary cluster refuses its own future. The mirror
//! itself only answers that it lacks the state, so a read would wait until its time-out.
use crate::calendar;
use crate::connections::remote::Cluster;
use crate::failure::{Failure, Outcome};
use crate::moment::Moment;
use dfs_fs::{Consistency, Fs, When};
use std::time::Duration;

/// A mirror that lags more cannot tell the future from changes that are on their way, so the read waits for them.
const LAG_MAX: Duration = Duration::from_secs(3);
/// The time for the first question. Each further one has as much as all before it.
const FIRST_WITHIN: Duration = Duration::from_millis(50);

impl Cluster {
    /// Fails if this is a mirror, and its source did not have the moment when this call began.
    pub async fn refuse_future_of_source(&self, moment: Moment) -> Outcome {
        if !matches!(moment, Moment::Lsn(_) | Moment::TimeUs(_)) || !self.fs.was_mirror() {
            return Ok(());
        }
        let (fs, when) = (&self.fs, moment.when(&self.fs).await?);
        let asked = async {
            tokio::select! {
                biased;
                // The read itself will report an error.
                _ = Box::pin(fs.resolve(when)) => None,
                head = Box::pin(caught_up(fs)) => head,
            }
        };
        let Ok(Some(head)) = fs.env().timeout(LAG_MAX, asked).await else {
            return Ok(());
        };
        let now_us = head.now_us.max(head.log_time_us);
        let why = match when {
            When::Lsn(lsn) if lsn > head.lsn => {
                format!("the last record of the source is {}", head.lsn)
            }
            When::TimeUs(us) if us > now_us => {
                format!("the time of the cluster is {}", calendar::format(now_us))
            }
            _ => return Ok(()),
        };
        let what = format!("cannot read this mirror at {moment}");
        let why = format!("it is in the future: {why}");
        Err(Failure::usage(what, why, "Use an earlier moment"))
    }
}

/// Returns the newest state of a mirror once it has all that its source had acknowledged before this call.
async fn caught_up(fs: &Fs) -> Option<dfs_fs::Moment> {
    let (env, begun) = (fs.env(), fs.env().now());
    loop {
        let age = env.now() - begun;
        let fresh = fs.with_consistency(Consistency::BoundedUs(age.as_micros() as u64));
        let asked = Box::pin(fresh.resolve(When::Head));
        if let Ok(head) = env.timeout(age.max(FIRST_WITHIN), asked).await {
            return head.ok();
        }
    }
}
