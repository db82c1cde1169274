//! Decides which materializer leads which shard, and when shards are split and merged automatically (FOLD-L8).
use crate::state;
use crate::view::{Read, ViewError};
use bytes::Bytes;
use dfs_wire::shards::SHARDS_MAX;
use dfs_wire::v1::change_shards::Change;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};
use std::collections::BTreeMap;

/// A shard that was split off automatically is merged after this time without a report. A short pause does not undo a split.
const IDLE_US: u64 = 60_000_000;

/// Returns the nodes that can lead a shard: the live replicas, except for the primary of the cluster.
fn able_nodes(read: &dyn Read, members: &v1::Members) -> Result<Vec<u64>, ViewError> {
    let primary = state::term(read, CONTROL_SHARD)?.map(|term| term.owner.node_id);
    let mut replicas = state::replicas(read, CONTROL_SHARD)?;
    replicas.retain(|node_id| {
        let member = members.get(*node_id);
        let is_well =
            |it: &v1::Member| !it.gone && !it.removed && !it.stepped_down.contains(&CONTROL_SHARD);
        Some(*node_id) != primary && member.is_some_and(is_well)
    });
    Ok(replicas)
}

/// Returns those of them that may stay in the map, or enter it. A draining node keeps its shard, but gets no other (FOLD-T7).
pub(crate) fn usable_nodes(
    read: &dyn Read,
    map: &v1::ShardMap,
    members: &v1::Members,
) -> Result<Vec<u64>, ViewError> {
    let mut able = able_nodes(read, members)?;
    let leads = |node_id: &u64| map.shards.iter().any(|it| it.node_id == *node_id);
    able.retain(|node_id| leads(node_id) || !members.is_draining(*node_id));
    Ok(able)
}

/// Returns the primary of the cluster, and each other primary that has started its term and still runs.
pub(crate) fn primaries(
    read: &dyn Read,
    map: &v1::ShardMap,
    members: &v1::Members,
) -> Result<Vec<v1::ShardPrimary>, ViewError> {
    let (able, mut primaries) = (able_nodes(read, members)?, Vec::new());
    for shard in &map.shards {
        let Some(term) = state::term(read, shard.id)? else {
            continue;
        };
        let node_id = term.owner.node_id;
        let member = members.get(node_id);
        let serves = shard.node_id == node_id
            && able.contains(&node_id)
            && member.is_some_and(|it| it.incarnation == term.owner.incarnation);
        if serves || shard.id == CONTROL_SHARD {
            primaries.push(v1::ShardPrimary {
                shard: shard.id,
                node_id,
                address: member.map(|it| it.address.clone()).unwrap_or_default(),
                term: term.lsn,
            });
        }
    }
    Ok(primaries)
}

/// Answers the request for all shards.
pub(crate) fn list(read: &dyn Read, members: &v1::Members) -> Result<v1::ShardList, ViewError> {
    let map = state::shards::map(read)?.unwrap_or_else(v1::ShardMap::undivided);
    Ok(v1::ShardList {
        primaries: primaries(read, &map, members)?,
        map: Some(map),
    })
}

/// Returns all shards for the status, or nothing if there is only one. Their paths are not for every user.
pub(crate) fn for_status(
    read: &dyn Read,
    members: &v1::Members,
) -> Result<Vec<v1::ShardPrimary>, ViewError> {
    let Some(map) = state::shards::map(read)?.filter(|map| map.shards.len() > 1) else {
        return Ok(Vec::new());
    };
    let primaries = primaries(read, &map, members)?;
    let of = |shard: &v1::Shard| match primaries.iter().find(|it| it.shard == shard.id) {
        Some(primary) => primary.clone(),
        None => v1::ShardPrimary {
            shard: shard.id,
            ..v1::ShardPrimary::default()
        },
    };
    Ok(map.shards.iter().map(of).collect())
}

/// Refuses to move a shard to a node that is away, draining or full. The shard would lose a primary that works.
pub(crate) fn check_move(request: &v1::Mutate, members: &v1::Members) -> Result<(), Refusal> {
    let Some(Op::ChangeShards(v1::ChangeShards {
        change: Some(Change::MoveTo(to)),
    })) = &request.op
    else {
        return Ok(());
    };
    let node_id = to.node_id;
    let (state, step) = match members.get(node_id).filter(|it| it.is_materializer()) {
        Some(it) if it.gone => ("away", "Start it"),
        Some(it) if it.draining => ("draining", "End its drain with --undo"),
        Some(it) if it.store_full => ("out of disk space", "Free some space on its disk"),
        _ => return Ok(()),
    };
    let (what, why) = (
        format!("cannot move shard {}", to.shard),
        format!("node {node_id} is {state}"),
    );
    let advice = format!("{step}, or choose another materializer: dfsctl node list");
    Err(Refusal::new(Code::State, what, why).advice(advice))
}

/// The reports of load since the ranges, their nodes or the limit have last changed.
#[derive(Default)]
pub(crate) struct Sharding {
    is_changing: bool,
    /// The map without its locks and leases, which change often.
    layout: v1::ShardMap,
    /// When each shard was last known to be busy.
    busy_us: BTreeMap<u64, u64>,
    split_path: Option<Bytes>,
}

impl Sharding {
    pub(crate) fn heard(&mut self, load: &v1::ShardLoad, now_us: u64) {
        self.busy_us.insert(load.shard, now_us);
        if !load.split_path.is_empty() {
            self.split_path = Some(load.split_path.clone());
        }
    }

    /// Returns the next change of the map. There is only one at a time. `able` is from [`usable_nodes`].
    pub(crate) fn look(&mut self, map: &v1::ShardMap, able: &[u64], now_us: u64) -> Option<Change> {
        if self.is_changing {
            return None;
        }
        let layout = layout_of(map);
        if self.layout != layout {
            (self.layout, self.split_path) = (layout, None);
            self.busy_us = map.shards.iter().map(|it| (it.id, now_us)).collect();
        }
        let change = self.next_change(map, able, now_us);
        self.is_changing = change.is_some();
        change
    }

    fn next_change(&mut self, map: &v1::ShardMap, able: &[u64], now_us: u64) -> Option<Change> {
        let is_free = |node_id: &&u64| map.shards.iter().all(|it| it.node_id != **node_id);
        let free = able.iter().find(is_free).copied();
        let is_left = |it: &&v1::Shard| it.id != CONTROL_SHARD && !able.contains(&it.node_id);
        if let (Some(node_id), Some(left)) = (free, map.shards.iter().find(is_left)) {
            let shard = left.id;
            return Some(Change::MoveTo(v1::MoveShard { shard, node_id }));
        }
        let split_path = self.split_path.take();
        if map.split_per_s == 0 {
            return None;
        }
        let has_room = free.is_some() && (map.shards.len() as u64) < SHARDS_MAX;
        if let Some(path) = split_path.filter(|_| has_room) {
            return Some(Change::SplitAt(path));
        }
        let is_idle = |it: &&v1::Shard| {
            let busy_us = self.busy_us.get(&it.id);
            it.is_automatic && busy_us.is_some_and(|us| now_us.saturating_sub(*us) >= IDLE_US)
        };
        let idle = map.shards.iter().find(is_idle);
        idle.map(|shard| Change::Merge(shard.id))
    }

    pub(crate) fn finished(&mut self) {
        self.is_changing = false;
    }
}

fn layout_of(map: &v1::ShardMap) -> v1::ShardMap {
    let without_lock = |shard: &v1::Shard| v1::Shard {
        unlocked_lsn: 0,
        ..shard.clone()
    };
    v1::ShardMap {
        shards: map.shards.iter().map(without_lock).collect(),
        split_per_s: map.split_per_s,
        ..v1::ShardMap::default()
    }
}

#[cfg(test)]
mod tests {
    use super::{Change, IDLE_US, Op, Sharding, check_move, v1};

    /// Shard 0, and one automatic shard on each of these nodes.
    fn map(nodes: &[u64]) -> v1::ShardMap {
        let mut map = v1::ShardMap::undivided();
        (map.lsn, map.split_per_s) = (7, 100);
        for (id, node_id) in (1..).zip(nodes) {
            map.shards.push(v1::Shard {
                id,
                node_id: *node_id,
                is_automatic: true,
                ..v1::Shard::default()
            });
        }
        map
    }

    fn load(shard: u64, split_path: &'static str) -> v1::ShardLoad {
        v1::ShardLoad {
            shard,
            per_s: 100,
            split_path: split_path.into(),
        }
    }

    #[test]
    fn a_free_node_gets_a_shard_whose_node_is_gone() {
        let mut sharding = Sharding::default();
        assert_eq!(sharding.look(&map(&[2, 3]), &[2], 0), None);
        let (shard, node_id) = (2, 4);
        let moved = Change::MoveTo(v1::MoveShard { shard, node_id });
        assert_eq!(sharding.look(&map(&[2, 3]), &[2, 4], 0), Some(moved));
        assert_eq!(sharding.look(&map(&[2, 3]), &[2, 4], 0), None);
    }

    #[test]
    fn no_shard_is_moved_to_a_full_disk() {
        let (shard, node_id) = (1, 4);
        let change = Some(Change::MoveTo(v1::MoveShard { shard, node_id }));
        let request = v1::Mutate {
            op: Some(Op::ChangeShards(v1::ChangeShards { change })),
            ..v1::Mutate::default()
        };
        let mut members = v1::Members::default();
        members.members.push(v1::Member {
            node_id,
            roles: vec!["materializer".into()],
            ..v1::Member::default()
        });
        check_move(&request, &members).unwrap();
        members.members[0].store_full = true;
        let refusal = check_move(&request, &members).unwrap_err();
        assert_eq!(refusal.get().why, "node 4 is out of disk space");
    }

    #[test]
    fn a_busy_shard_is_split_only_for_a_free_node() {
        let mut sharding = Sharding::default();
        assert_eq!(sharding.look(&map(&[2]), &[2], 0), None);
        sharding.heard(&load(1, "x"), 1);
        assert_eq!(sharding.look(&map(&[2]), &[2], 1), None);
        sharding.heard(&load(1, "y"), 2);
        let split = Change::SplitAt("y".into());
        assert_eq!(sharding.look(&map(&[2]), &[2, 3], 2), Some(split));
    }

    #[test]
    fn leases_and_locks_do_not_put_off_a_merge() {
        let (mut sharding, mut map) = (Sharding::default(), map(&[2]));
        assert_eq!(sharding.look(&map, &[2], 0), None);
        map.read_leases.push(v1::ReadLease::default());
        (map.lsn, map.shards[1].unlocked_lsn) = (8, 9);
        assert_eq!(sharding.look(&map, &[2], IDLE_US), Some(Change::Merge(1)));
    }

    #[test]
    fn only_an_idle_automatic_shard_is_merged() {
        let (mut sharding, mut map) = (Sharding::default(), map(&[2, 3, 4]));
        map.shards[1].is_automatic = false;
        assert_eq!(sharding.look(&map, &[2, 3, 4], 0), None);
        sharding.heard(&load(2, ""), 1);
        assert_eq!(sharding.look(&map, &[2, 3, 4], IDLE_US - 1), None);
        let merge = Some(Change::Merge(3));
        assert_eq!(sharding.look(&map, &[2, 3, 4], IDLE_US), merge);
    }
}
