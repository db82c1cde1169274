//! Caches the answers of the placer: open groups for writers, and members with their addresses for readers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_env::Env;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use prost::Message;
use tokio::time::Instant;

use crate::health::Health;
use crate::placer::Placer;
use crate::recent::Recent;

/// The placer is asked again for open groups after this time, because a better group may have been opened.
const OPEN_FOR: Duration = Duration::from_secs(10);
/// The number of groups in the cache. 4,096 groups hold petabytes. Beyond that, the cache forgets the groups that it
/// learned first.
const GROUPS_MAX: usize = 4096;

/// A group with the units that hold it.
#[derive(Clone, Debug)]
pub(crate) struct Holders {
    pub(crate) group: v1::Group,
    pub(crate) units: Vec<v1::UnitRef>,
    /// Lets this client store extents in the group. Only [`PlacementCache::open`] sets it, if the client needs one.
    pub(crate) capability: Bytes,
}

impl Holders {
    /// Returns the unit that holds the shard with this index, if the unit has an address.
    pub(crate) fn holder(&self, shard: u32) -> Option<&v1::UnitRef> {
        let unit_id = self.group.unit_ids.get(shard as usize)?;
        self.units.iter().find(|unit| unit.unit_id == *unit_id)
    }
}

pub(crate) struct PlacementCache {
    env: Env,
    placer: Arc<dyn Placer>,
    state: Mutex<State>,
}

struct State {
    /// Open groups by encoded redundancy.
    open: BTreeMap<Vec<u8>, Open>,
    /// The epoch of the placer when `open` was filled.
    epoch: u64,
    groups: Recent<Holders>,
    turn: usize,
    /// The capability that came with the last open groups.
    capability: Bytes,
}

struct Open {
    groups: Vec<u64>,
    since: Instant,
    /// It lasts much longer than [`OPEN_FOR`].
    capability: Bytes,
}

impl PlacementCache {
    pub(crate) fn new(env: Env, placer: Arc<dyn Placer>) -> PlacementCache {
        PlacementCache {
            env,
            placer,
            state: Mutex::new(State {
                open: BTreeMap::new(),
                epoch: 0,
                groups: Recent::new(GROUPS_MAX),
                turn: 0,
                capability: Bytes::new(),
            }),
        }
    }

    /// Returns an open group that is not in `failed`. If there are several, calls return those in turn whose units
    /// answer best.
    pub(crate) async fn open(
        &self,
        redundancy: Option<&v1::Redundancy>,
        failed: &[u64],
        health: &Health,
    ) -> Result<Holders, Refusal> {
        let key = redundancy.map(Message::encode_to_vec).unwrap_or_default();
        if failed.is_empty()
            && let Some(holders) = self.known_open(&key, health)
        {
            return Ok(holders);
        }
        let epoch = self.placer.epoch();
        let answer = self
            .placer
            .place(redundancy.cloned(), failed.to_vec())
            .await?;
        let open = Open {
            groups: answer.groups.iter().map(|group| group.group).collect(),
            since: self.env.now(),
            capability: answer.capability.clone(),
        };
        let holders = {
            let mut state = self.state.lock();
            state.learn(answer);
            state.capability = open.capability.clone();
            state.enter(self.placer.epoch());
            // Otherwise all clients that store only one extent would choose the same group.
            if open.groups.len() > 1 {
                state.turn = self.env.random_u64() as usize;
            }
            let holders = state.one_of(&open, health);
            // The settings changed after the question was sent. This answer is used once, and not cached.
            if epoch == state.epoch {
                state.open.insert(key, open);
            }
            holders
        };
        holders.ok_or_else(|| {
            let why = "no group is open for this redundancy";
            Refusal::new(Code::Unavailable, "placing an extent", why)
        })
    }

    fn known_open(&self, key: &[u8], health: &Health) -> Option<Holders> {
        let now = self.env.now();
        let mut state = self.state.lock();
        state.turn = state.turn.wrapping_add(1);
        state.enter(self.placer.epoch());
        let open = state.open.get(key)?;
        if now.duration_since(open.since) > OPEN_FOR {
            return None;
        }
        // A reader may have learned that a unit is away. The placer then has a better group.
        let is_whole = |holders: &Holders| holders.units.iter().all(|unit| unit.live);
        state.one_of(open, health).filter(is_whole)
    }

    /// Notes that this group failed a writer, so it is not offered again by this client.
    pub(crate) fn forget_open(&self, group: u64) {
        let mut state = self.state.lock();
        for open in state.open.values_mut() {
            open.groups.retain(|known| *known != group);
        }
    }

    /// Forgets all open groups, so that the next writer gets a new capability.
    pub(crate) fn forget_capabilities(&self) {
        self.state.lock().open.clear();
    }

    /// Returns the newest capability for the extents of this client's session. It may have expired.
    pub(crate) fn capability(&self) -> Bytes {
        self.state.lock().capability.clone()
    }

    /// Returns the units of a group. `refresh`: the cached answer was of no use, so the placer is asked again.
    pub(crate) async fn holders(&self, group: u64, refresh: bool) -> Result<Holders, Refusal> {
        if !refresh && let Some(holders) = self.state.lock().groups.get(group) {
            return Ok(holders.clone());
        }
        let answer = self.placer.groups(vec![group]).await?;
        let mut state = self.state.lock();
        state.learn(answer);
        let known = state.groups.get(group).cloned();
        known.ok_or_else(|| {
            let why = "the block map does not know this group";
            Refusal::new(Code::NotFound, format!("group {group}"), why)
        })
    }
}

impl State {
    /// Forgets the open groups of an older epoch, because they may not suit the new settings.
    fn enter(&mut self, epoch: u64) {
        if self.epoch < epoch {
            self.open.clear();
            self.epoch = epoch;
        }
    }

    /// Returns one of the open groups with the fewest units that are slow or failed lately, each in turn.
    fn one_of(&self, open: &Open, health: &Health) -> Option<Holders> {
        let known = open
            .groups
            .iter()
            .filter_map(|group| self.groups.get(*group));
        let known: Vec<(usize, &Holders)> = known
            .map(|holders| (health.unwell(&holders.units), holders))
            .collect();
        let fewest = known.iter().map(|(unwell, _)| *unwell).min()?;
        let best = known.iter().filter(|(unwell, _)| *unwell == fewest);
        let best: Vec<&Holders> = best.map(|(_, holders)| *holders).collect();
        Some(Holders {
            capability: open.capability.clone(),
            ..(*best.get(self.turn % best.len())?).clone()
        })
    }

    fn learn(&mut self, answer: v1::Placement) {
        let units: BTreeMap<u64, v1::UnitRef> = answer
            .units
            .into_iter()
            .map(|unit| (unit.unit_id, unit))
            .collect();
        for group in answer.groups {
            let held = group
                .unit_ids
                .iter()
                .filter_map(|id| units.get(id).cloned())
                .collect();
            let holders = Holders {
                group,
                units: held,
                capability: Bytes::new(),
            };
            self.groups.learn(holders.group.group, holders);
        }
    }
}

#[cfg(test)]
mod tests;
