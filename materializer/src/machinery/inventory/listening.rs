//! Receives the reports of all units except dead ones.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Env;
use dfs_rpc::roles::Connector;
use dfs_wire::v1;
use tokio::time::Instant;

use super::comparisons::{Comparisons, Coverage};
use super::feed::Feed;
use crate::machinery::hub::RoleHub;

/// The primary waits this long for a live unit that has not reported before it judges last copies.
const REPORT_WAIT: Duration = Duration::from_secs(10);
/// Lists that begin within this time are compared in one pass. Only then can their checksums also be compared.
const GATHERED_WITHIN: Duration = Duration::from_secs(1);

pub(super) struct Listening {
    hub: Arc<RoleHub>,
    env: Env,
    connector: Arc<dyn Connector>,
    pub(super) feeds: BTreeMap<u64, Feed>,
    /// The incarnation of each unit's process, and when the unit was first asked.
    asked: BTreeMap<u64, (u64, Instant)>,
    /// When the first list began that no pass has used yet.
    gathering: Option<Instant>,
}

impl Listening {
    pub(super) fn new(hub: &Arc<RoleHub>, env: &Env, connector: &Arc<dyn Connector>) -> Listening {
        Listening {
            hub: hub.clone(),
            env: env.clone(),
            connector: connector.clone(),
            feeds: BTreeMap::new(),
            asked: BTreeMap::new(),
            gathering: None,
        }
    }

    /// Begins to receive from the units that are available now. Returns how many units have restarted.
    pub(super) fn turn(&mut self, comparisons: &mut Comparisons, members: &v1::Members) -> u64 {
        let left = |unit: &v1::UnitRef| unit.state() == v1::UnitState::Dead;
        let units = members.units.iter().filter(|unit| !left(unit));
        let mut started = 0;
        for unit in units.map(|unit| unit.unit_id) {
            let compared = comparisons.units.entry(unit).or_default();
            let incarnation = incarnation(members, unit);
            if self.asked.get(&unit).map(|asked| asked.0) != Some(incarnation) {
                // The unit's process has restarted, possibly with other files, so its earlier reports are no longer
                // valid.
                let now = self.hub.env.now();
                self.asked.insert(unit, (incarnation, now));
                self.feeds.remove(&unit);
                compared.coverage = Coverage::Unknown;
                started += 1;
            }
            if self.feeds.contains_key(&unit) {
                continue;
            }
            if compared.coverage == Coverage::Comparing {
                compared.coverage = Coverage::Unknown; // the unit stopped in the middle of its list
            }
            let feed = Feed::new(&self.hub, &self.env, &self.connector, unit);
            self.feeds.insert(unit, feed);
        }
        let stays = |id: &u64| {
            let mut units = members.units.iter();
            units.any(|unit| unit.unit_id == *id && !left(unit))
        };
        self.feeds.retain(|unit, _| stays(unit));
        comparisons.units.retain(|unit, _| stays(unit));
        started
    }

    /// Returns true when a pass can begin: at least one list has started, and the other units have started theirs or
    /// had enough time.
    pub(super) fn is_gathered(&mut self) -> bool {
        if !self.feeds.values().any(|feed| feed.is_new) {
            self.gathering = None;
            return false;
        }
        let now = self.hub.env.now();
        let since = *self.gathering.get_or_insert(now);
        let has_begun = |feed: &Feed| feed.run != 0 || feed.is_silent;
        let is_gathered = now >= since + GATHERED_WITHIN || self.feeds.values().all(has_begun);
        if is_gathered {
            self.gathering = None;
        }
        is_gathered
    }

    /// Returns true while a live unit is about to report its extents. After a start of the whole cluster, there may
    /// be no live unit yet. Then all units are about to report.
    pub(super) fn is_awaited(&self, comparisons: &Comparisons, members: &v1::Members) -> bool {
        let now = self.hub.env.now();
        let is_young = |unit: u64| {
            let asked = self.asked.get(&unit);
            asked.is_some_and(|(_, since)| now < *since + REPORT_WAIT)
        };
        if !members.units.iter().any(|unit| unit.live) {
            return self.asked.keys().any(|unit| is_young(*unit));
        }
        let mut live = members.units.iter().filter(|unit| unit.live);
        live.any(|unit| {
            let compared = comparisons.units.get(&unit.unit_id);
            match compared.map(|compared| compared.coverage) {
                Some(Coverage::Unknown) => is_young(unit.unit_id),
                Some(Coverage::Comparing) => true,
                Some(Coverage::Compared | Coverage::Silent) | None => false,
            }
        })
    }
}

/// Returns the incarnation of the process that the unit runs in, or 0 if it is unknown.
pub(crate) fn incarnation(members: &v1::Members, unit: u64) -> u64 {
    let mut units = members.units.iter();
    let node = units
        .find(|it| it.unit_id == unit)
        .map_or(0, |it| it.node_id);
    let mut nodes = members.members.iter();
    nodes
        .find(|it| it.node_id == node)
        .map_or(0, |it| it.incarnation)
}
