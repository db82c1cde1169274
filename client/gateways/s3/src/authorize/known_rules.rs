//! Keeps the owner and the policy of each bucket for half a second, so that a get or a put stays one request to the cluster.
use crate::errors::refused;
use crate::gateway::Gateway;
use crate::users::KNOWN_FOR;
use dfs_policy::BucketRules;
use s3s::{S3Error, S3Result};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// Anybody can name buckets that do not exist. Beyond this number, all are looked up again.
const BUCKETS_MAX: usize = 1024;

struct Known {
    /// When the question was sent.
    asked: Instant,
    rules: Arc<BucketRules>,
}

type Place = Arc<Mutex<Option<Known>>>;

#[derive(Default)]
pub(crate) struct KnownRules(parking_lot::Mutex<BTreeMap<String, Place>>);

impl KnownRules {
    fn place(&self, bucket: &str) -> Place {
        let mut all = self.0.lock();
        if let Some(place) = all.get(bucket) {
            return place.clone();
        }
        if all.len() >= BUCKETS_MAX {
            all.clear();
        }
        all.entry(bucket.to_owned()).or_default().clone()
    }

    /// Makes a change through this gateway count at once. A question that is on its way fills a place that is gone.
    pub(crate) fn forget(&self, bucket: &str) {
        self.0.lock().remove(bucket);
    }
}

impl Gateway {
    /// Returns the rules as they were half a second ago, or later. An empty name stands for no bucket.
    pub(crate) async fn rules_of(&self, bucket: &str) -> S3Result<Arc<BucketRules>> {
        if bucket.is_empty() {
            return Ok(Arc::default());
        }
        let (place, arrived) = (self.known_rules.place(bucket), self.env.now());
        let finding = async {
            let mut known = place.lock().await;
            if let Some(known) = known.as_ref().filter(|it| arrived < it.asked + KNOWN_FOR) {
                return Ok(known.rules.clone());
            }
            let (at, asked) = (self.root.join(bucket).map_err(refused)?, self.env.now());
            let directory = Box::pin(self.users.settings_of(at)).await?;
            let rules = Arc::new(directory.as_ref().map(BucketRules::of).unwrap_or_default());
            Ok::<_, S3Error>(known.insert(Known { asked, rules }).rules.clone())
        };
        self.users.in_time(finding).await
    }
}
