//! Fetches holds from the materializers that store their buckets, and compares the answers (FOLD-H3, FOLD-H6).
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::v1;
use futures::future::join_all;

use super::{differences, holdings};
use crate::buckets::join;
use crate::machinery::hub::RoleHub;
use crate::state::{buckets, keys};
use crate::view::{Buckets, Keyspace, ViewError, Wanted};

/// The number of stores that must agree, so that a damaged one cannot decide alone.
pub(super) const CONFIRMING: usize = 2;
/// The rows that each store returns for a range with several buckets. Together they fill a usual step of a search.
const ROWS_OF_EACH: u32 = 1024;
/// Each comparison reads one row of each bucket from all its holders.
const COMPARED_EVERY: Duration = Duration::from_secs(60);

/// The stores from which each bucket is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sources {
    Any,
    /// All that are known to hold it, and at least this many.
    All(usize),
}

/// Returns the first rows of some buckets in a range.
pub(super) async fn page(
    hub: &Arc<RoleHub>,
    wanted: &Wanted,
    of: &Buckets,
    sources: Sources,
) -> Result<v1::RowsPage, ViewError> {
    let (of, rows_max) = match buckets::of_range(&wanted.keys.start, &wanted.keys.end) {
        Some(bucket) => (&Buckets::from([bucket]), wanted.rows_max),
        None => (of, wanted.rows_max.min(ROWS_OF_EACH)),
    };
    let mut answers = Answers {
        hub,
        request: v1::RowsRequest {
            rows_max,
            ..wanted.request()
        },
        least: match sources {
            Sources::Any => 1,
            Sources::All(least) => least,
        },
        asked: BTreeMap::new(),
        pages: Vec::new(),
        failure: None,
    };
    let nodes = nodes(hub);
    answers.ask(likely_holders(hub, &nodes, of, sources)).await;
    // Buckets may have moved since their holders were last asked.
    let lacking = answers.lacking(of);
    answers
        .ask(nodes.iter().map(|id| (*id, lacking.clone())).collect())
        .await;
    if !answers.lacking(of).is_empty() {
        let why = "too few running materializers store a bucket of the block map";
        let why = answers
            .failure
            .map_or(why.to_owned(), |it| format!("{why}; {it}"));
        return Err(ViewError::SliceAway(why));
    }
    match join(answers.pages) {
        Ok(page) => Ok(page),
        Err(bucket) => {
            differences::report(hub, &format!("bucket {bucket} of the block map")).await;
            let why = "materializers have different block maps, and check their stores";
            Err(ViewError::SliceAway(why.to_owned()))
        }
    }
}

/// Compares the checksums of the own buckets with those of their other holders, until the role ends.
pub(crate) async fn compare(hub: Arc<RoleHub>) {
    loop {
        hub.env.sleep(COMPARED_EVERY).await;
        let own = hub.published.newest().map(|it| it.part());
        if let Ok(own) = own
            && hub.slices.buckets.map.load().is_some()
        {
            let wanted = Wanted {
                space: Keyspace::Blocks,
                keys: keys::HOLDS_END.into()..keys::BUCKETS_END.into(),
                lsn: own.rows.stamp.lsn,
                rows_max: ROWS_OF_EACH,
            };
            let _ = page(&hub, &wanted, &own.buckets, Sources::All(0)).await; // it reports a difference itself
        }
    }
}

/// Returns this node and the running ones, the preferred one first.
fn nodes(hub: &RoleHub) -> Vec<u64> {
    let mut all = Vec::from_iter(holdings::running(&hub.members()).map(|it| it.node_id));
    if !all.contains(&hub.owner.node_id) {
        all.push(hub.owner.node_id);
    }
    all.sort_by_cached_key(|id| holdings::preference(hub, *id));
    all
}

fn likely_holders(
    hub: &RoleHub,
    nodes: &[u64],
    of: &Buckets,
    sources: Sources,
) -> Vec<(u64, Buckets)> {
    let own = hub
        .published
        .newest()
        .map(|it| it.part().buckets)
        .unwrap_or_default();
    let map = hub.slices.buckets.map.load_full().unwrap_or_default();
    let (heard, mut rest) = (hub.slices.heard.lock(), of.clone());
    let of_node = |id: &u64| {
        let held = match heard.get(id) {
            _ if *id == hub.owner.node_id => &rest & &own,
            Some(share) => &rest & &share.buckets,
            None => &rest & &buckets::share(&map, *id),
        };
        if sources == Sources::Any {
            rest = &rest - &held;
        }
        (*id, held)
    };
    nodes.iter().map(of_node).collect()
}

/// The answers of several stores to one request.
struct Answers<'a> {
    hub: &'a Arc<RoleHub>,
    request: v1::RowsRequest,
    least: usize,
    /// No node is asked twice for a bucket, so none counts twice.
    asked: BTreeMap<u64, Buckets>,
    pages: Vec<v1::RowsPage>,
    failure: Option<String>,
}

impl Answers<'_> {
    fn lacking(&self, of: &Buckets) -> Buckets {
        let stores = |bucket: &u8| {
            self.pages
                .iter()
                .filter(|it| it.buckets.contains(bucket))
                .count()
        };
        of.iter()
            .copied()
            .filter(|it| stores(it) < self.least)
            .collect()
    }

    async fn ask(&mut self, all: Vec<(u64, Buckets)>) {
        let mut requests = Vec::new();
        for (node_id, mut wanted) in all {
            let asked = self.asked.entry(node_id).or_default();
            wanted.retain(|bucket| asked.insert(*bucket));
            if !wanted.is_empty() {
                let request = v1::RowsRequest {
                    buckets: buckets::encode(&wanted),
                    ..self.request.clone()
                };
                requests.push(holdings::page_of(self.hub, node_id, request));
            }
        }
        for answer in join_all(requests).await {
            match answer {
                Ok(page) => self.pages.extend(page),
                Err(why) => self.failure = Some(why),
            }
        }
    }
}
