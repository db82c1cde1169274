//! Lists the keys that the rules of one bucket select, and asks the cluster to end what has expired.
use super::judge::{Judge, Verdict};
use super::rules::{Rule, Rules};
use super::stored_rules;
use crate::gateway::Gateway;
use dfs_cli::Exit;
use dfs_fs::{Address, Fs, ObjectAddress, When};
use dfs_wire::objects::PAGE_OBJECTS_MAX;
use dfs_wire::v1::change_object::Change;
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::v1::{Expiry, ObjectSet};
use dfs_wire::{Code, Refusal, v1};
use futures::FutureExt;
use futures::stream::{self, StreamExt};

/// A quarter of the changes that one session can have in flight, so that clients with the same key go on.
const ENDED_AT_ONCE: usize = 16;

pub(super) struct Sweep<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) fs: &'a Fs,
    pub(super) bucket: &'a Address,
    pub(super) rules: &'a Rules,
    pub(super) now_us: u64,
}

/// The refusals that concern only one key, such as a missing permission.
#[derive(Default)]
struct Refused {
    count: u64,
    first: Option<Refusal>,
}

/// Returns true if the cluster would refuse the other keys too.
fn ends_sweep(refusal: &Refusal) -> bool {
    if refusal.state_cause() == v1::StateCause::QuotaExceeded {
        return false;
    }
    let exit = Exit::of(refusal.code());
    matches!(exit, Exit::Unavailable | Exit::TimedOut | Exit::NoSpace)
        || refusal.code() == Code::Mismatch
        || refusal.state_cause() == v1::StateCause::SafeMode
}

impl Sweep<'_> {
    /// Returns false if the rules have changed before the end.
    pub(super) async fn run(&self) -> Result<bool, Refusal> {
        let versions = self.rules.prefixes(Rule::is_for_versions).into_iter();
        let uploads = self.rules.prefixes(|rule| rule.upload_days.is_some());
        let mut listings: Vec<_> = versions.map(|it| (ObjectSet::Versions, it)).collect();
        listings.extend(uploads.into_iter().map(|it| (ObjectSet::Uploads, it)));
        let mut refused = Refused::default();
        for (set, prefix) in listings {
            if !Box::pin(self.list(set, prefix, &mut refused)).await? {
                return Ok(false);
            }
        }
        if let Some(first) = refused.first {
            let (bucket, count) = (self.bucket, refused.count);
            tracing::warn!(%bucket, count, %first, "some expired objects cannot be deleted");
        }
        Ok(true)
    }

    fn address(&self, key: String) -> ObjectAddress {
        let bucket = self.bucket.clone();
        ObjectAddress { bucket, key }
    }

    async fn list(
        &self,
        set: ObjectSet,
        prefix: String,
        refused: &mut Refused,
    ) -> Result<bool, Refusal> {
        let mut judge = Judge::new(self.rules, self.gateway.lifecycle.calendar, self.now_us);
        let (at, mut from) = (self.address(prefix), None);
        loop {
            let wanted = Wanted::Ages(v1::ListObjects {
                set: set.into(),
                delimiter: String::new(),
                from,
                limit: PAGE_OBJECTS_MAX,
            });
            let page = match Box::pin(self.fs.objects(&at, When::Head, wanted)).await {
                Err(refusal) if refusal.code() == Code::NotFound => return Ok(false),
                page => page?,
            };
            if stored_rules(&page).as_ref() != Some(&self.rules.stored) {
                return Ok(false);
            }
            judge.page(set, &page, page.lsn);
            let verdicts = std::mem::take(&mut judge.verdicts).into_iter();
            let (markers, others): (Vec<_>, Vec<_>) =
                verdicts.partition(|it| it.expire.expiry() == Expiry::Marker);
            // A marker can be removed only after all versions behind it.
            self.end_all(others, refused).await?;
            self.end_all(markers, refused).await?;
            from = page.value.next;
            if from.is_none() {
                return Ok(true);
            }
        }
    }

    async fn end(&self, verdict: Verdict) -> Result<(), Refusal> {
        let (at, change) = (self.address(verdict.key), Change::Expire(verdict.expire));
        let ended = Box::pin(self.fs.change_object(&at, change, None, None)).await;
        ended.map(drop)
    }

    async fn end_all(&self, verdicts: Vec<Verdict>, refused: &mut Refused) -> Result<(), Refusal> {
        let mut endings = Vec::new();
        for verdict in verdicts {
            endings.push(self.end(verdict).boxed());
        }
        let mut results = stream::iter(endings).buffer_unordered(ENDED_AT_ONCE);
        while let Some(result) = results.next().await {
            let outcome = match result {
                Ok(()) => "done",
                Err(refusal) if ends_sweep(&refusal) => return Err(refusal),
                // A client or another gateway was faster.
                Err(refusal) if matches!(refusal.code(), Code::Conflict | Code::NotFound) => {
                    "changed"
                }
                // A later sweep deletes it, so it is no reason for a warning.
                Err(refusal) if refusal.state_cause() == v1::StateCause::ObjectLocked => "refused",
                Err(refusal) => {
                    refused.count += 1;
                    refused.first.get_or_insert(refusal);
                    "refused"
                }
            };
            self.gateway.metrics.expired(outcome);
        }
        Ok(())
    }
}
