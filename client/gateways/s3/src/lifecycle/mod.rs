//! Applies the lifecycle rules of all buckets. Every gateway does this on its own, because the planner refuses a deletion
//! whose version has changed or is gone (decisions/0002-rules-and-events.md).
//!
//! - `rules`: checks rules, and computes their times
//! - `judge`: decides what has expired
//! - `sweep`: lists one bucket, and ends what has expired
mod judge;
mod rules;
mod sweep;

#[cfg(test)]
mod tests;

pub(crate) use rules::{Calendar, Rules, Subject};

use crate::errors::refused;
use crate::gateway::Gateway;
use bytes::Bytes;
use dfs_fs::{Fs, ObjectAddress, When};
use dfs_wire::objects::LIFECYCLE;
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::{Code, v1};
use futures::TryStreamExt;
use parking_lot::Mutex;
use rules::DAY_US;
use s3s::S3Result;
use s3s::path::check_bucket_name;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use sweep::Sweep;
use tokio::time::Instant;

/// The longest time between two looks at the rules of all buckets. Each gateway chooses its own times, so that the first
/// one after midnight does most of the work.
const LOOK_EVERY_US: u64 = 600_000_000;
/// A sweep waits this long after midnight, because the primary checks the time with its own clock.
const SKEW_US: u64 = 60_000_000;
/// An answer names an expiry by rules that are at most this old.
const KNOWN_FOR: Duration = Duration::from_secs(1);
/// The rules of a bucket can have 64 KiB. Answers about further buckets name no expiry.
const KNOWN_MAX: usize = 4096;

#[derive(Clone)]
struct Known {
    rules: Arc<Rules>,
    read: Instant,
}

#[derive(Default)]
pub(crate) struct Lifecycle {
    pub(crate) calendar: Calendar,
    /// It has only buckets with rules, so requests for other buckets ask the cluster nothing.
    known: Mutex<BTreeMap<String, Known>>,
}

/// A sweep that has reached its end. Objects expire at midnight, so the next one is needed on another day or for other rules.
#[derive(PartialEq)]
struct Swept {
    rules: Bytes,
    day: u64,
}

fn stored_rules(page: &v1::ObjectPage) -> Option<Bytes> {
    let mut settings = page.file.as_ref()?.xattrs.iter();
    let setting = settings.find(|it| it.name == LIFECYCLE)?;
    Some(setting.value.clone())
}

impl Gateway {
    /// Notes the present rules of a bucket.
    pub(crate) fn note_rules(&self, bucket: &str, rules: Option<Arc<Rules>>) {
        let (mut known, read) = (self.lifecycle.known.lock(), self.env.now());
        known.remove(bucket);
        if let Some(rules) = rules.filter(|_| known.len() < KNOWN_MAX) {
            known.insert(bucket.to_owned(), Known { rules, read });
        }
    }

    fn noted_rules(&self, bucket: &str) -> Option<Known> {
        self.lifecycle.known.lock().get(bucket).cloned()
    }

    async fn read_rules(&self, bucket: &str) -> S3Result<Option<Arc<Rules>>> {
        let at = ObjectAddress {
            bucket: self.root.join(bucket).map_err(refused)?,
            key: String::new(),
        };
        let own = self.users.own().await?;
        let page = Box::pin(own.fs.objects(&at, When::Head, Wanted::Settings(true))).await;
        let stored = match page {
            Err(refusal) if refusal.code() == Code::NotFound => None,
            page => stored_rules(&page.map_err(refused)?.value),
        };
        let rules = match (stored, self.noted_rules(bucket)) {
            (Some(stored), Some(known)) if known.rules.stored == stored => Ok(Some(known.rules)),
            (stored, _) => stored.map(|it| Rules::of(it).map(Arc::new)).transpose(),
        };
        self.note_rules(bucket, rules.as_ref().ok().cloned().flatten());
        rules
    }

    /// Returns the rules of a bucket, if this gateway has learnt that it has some.
    pub(crate) async fn rules(&self, bucket: &str) -> Option<Arc<Rules>> {
        let known = self.noted_rules(bucket)?;
        if self.env.now() < known.read + KNOWN_FOR {
            return Some(known.rules);
        }
        Box::pin(self.read_rules(bucket)).await.ok()?
    }

    /// Returns the sweep that is now the last one of a bucket.
    async fn apply_rules(
        &self,
        fs: &Fs,
        name: &str,
        last: Option<Swept>,
    ) -> S3Result<Option<Swept>> {
        let Some(rules) = Box::pin(self.read_rules(name)).await? else {
            return Ok(None);
        };
        let wall_us = self.env.wall_us();
        let (now_us, day_us) = match self.lifecycle.calendar {
            Calendar::Real => (wall_us.saturating_sub(SKEW_US), DAY_US),
            // Such days end at any time.
            Calendar::Short(_) => (wall_us, 1),
        };
        let swept = Swept {
            rules: rules.stored.clone(),
            day: now_us / day_us,
        };
        if last.as_ref() == Some(&swept) {
            return Ok(last);
        }
        let bucket = self.root.join(name).map_err(refused)?;
        let sweep = Sweep {
            gateway: self,
            fs,
            bucket: &bucket,
            rules: &rules,
            now_us,
        };
        let is_complete = Box::pin(sweep.run()).await.map_err(refused)?;
        Ok(is_complete.then_some(swept))
    }

    /// `swept` has the last sweep of each bucket.
    async fn apply_all_rules(&self, swept: &mut BTreeMap<String, Swept>) -> S3Result {
        let own = self.users.accepted_own().await?;
        // The names are read first, because the state that a listing began in may be gone after a long sweep.
        let (mut entries, mut names) = (own.fs.list_all(&self.root, When::Head), Vec::new());
        while let Some(entry) = entries.try_next().await.map_err(refused)? {
            let name = String::from_utf8_lossy(&entry.name).into_owned();
            if entry.is_directory() && check_bucket_name(&name) {
                names.push(name);
            }
        }
        let exists = |name: &String| names.binary_search(name).is_ok();
        self.lifecycle.known.lock().retain(|name, _| exists(name));
        swept.retain(|name, _| exists(name));
        for bucket in names {
            let last = swept.remove(&bucket);
            match Box::pin(self.apply_rules(&own.fs, &bucket, last)).await {
                Ok(last) => swept.extend(last.map(|last| (bucket, last))),
                Err(error) => {
                    let why = error.message().unwrap_or(error.code().as_str());
                    tracing::warn!(%bucket, why, "cannot apply the lifecycle rules of a bucket");
                }
            }
        }
        Ok(())
    }
}

/// Waits for the next look at the rules.
pub(crate) async fn pause(gateway: &Gateway) {
    let longest_us = match gateway.lifecycle.calendar {
        Calendar::Real => LOOK_EVERY_US,
        Calendar::Short(day_us) => (day_us / 4).min(LOOK_EVERY_US),
    };
    let pause_us = longest_us - gateway.env.random_u64() % (longest_us / 2 + 1);
    gateway.env.sleep(Duration::from_micros(pause_us)).await;
}

/// Applies the rules for as long as the process runs.
pub(crate) async fn run(gateway: Arc<Gateway>) {
    let mut swept = BTreeMap::new();
    loop {
        if let Err(error) = Box::pin(gateway.apply_all_rules(&mut swept)).await {
            let why = error.message().unwrap_or(error.code().as_str());
            tracing::warn!(why, "cannot list the buckets for their lifecycle rules");
        }
        pause(&gateway).await;
    }
}
