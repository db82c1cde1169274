//! Tests of campaigns, replica sets and the choice of groups.
use super::Duty;
use super::placing::{self, Units};
use super::replicas::ReplicaSet;
use super::terms::{Claim, Turn, claim};
use crate::state::Term;
use dfs_wire::{CONTROL_SHARD, Code, v1};

fn address(node_id: u64) -> String {
    format!("node-{node_id}:9010")
}

fn replicated(copies: u32) -> v1::Redundancy {
    v1::Redundancy {
        rule: Some(v1::redundancy::Rule::Replicated(copies)),
    }
}

const OWN: v1::Owner = v1::Owner {
    node_id: 1,
    incarnation: 11,
};
const OTHER: v1::Owner = v1::Owner {
    node_id: 2,
    incarnation: 22,
};

fn member(owner: v1::Owner, gone: bool) -> v1::Member {
    let v1::Owner {
        node_id,
        incarnation,
    } = owner;
    v1::Member {
        node_id,
        incarnation,
        gone,
        address: address(node_id),
        ..Default::default()
    }
}

fn claim_against(owner: v1::Owner, members: Vec<v1::Member>) -> Claim {
    claim_with(owner, members, true)
}

fn claim_with(owner: v1::Owner, members: Vec<v1::Member>, has_room: bool) -> Claim {
    let term = Some(Term {
        lsn: 5,
        owner,
        frames: 0,
    });
    claim(
        CONTROL_SHARD,
        &OWN,
        term,
        &[1, 2],
        &v1::Members {
            members,
            ..v1::Members::default()
        },
        has_room,
    )
}

#[test]
fn a_replica_campaigns_only_against_an_owner_that_is_gone() {
    let campaign = |turn| Claim::Campaign { prev_term: 5, turn };
    assert_eq!(
        claim_against(OTHER, vec![member(OTHER, false)]),
        Claim::Wait
    );
    assert_eq!(
        claim_against(OTHER, vec![]),
        Claim::Wait,
        "nothing is known of it"
    );
    assert_eq!(
        claim_against(OTHER, vec![member(OTHER, true)]),
        campaign(Turn::Rank)
    );
    let restarted = v1::Owner {
        incarnation: 23,
        ..OTHER
    };
    assert_eq!(
        claim_against(OTHER, vec![member(restarted, false)]),
        campaign(Turn::AfterItself)
    );
    let stepped_down = v1::Member {
        stepped_down: vec![0],
        ..member(OTHER, false)
    };
    assert_eq!(
        claim_against(OTHER, vec![stepped_down.clone()]),
        campaign(Turn::Rank)
    );
    assert_eq!(
        claim_with(OTHER, vec![stepped_down.clone()], false),
        campaign(Turn::Rank),
        "a full primary is better than none"
    );
    let full = v1::Member {
        ready_for: vec![0],
        ..stepped_down
    };
    assert_eq!(
        claim_with(OTHER, vec![full.clone()], true),
        campaign(Turn::Rank)
    );
    assert_eq!(claim_with(OTHER, vec![full], false), Claim::Wait);
    let earlier = v1::Owner {
        incarnation: 10,
        ..OWN
    };
    assert_eq!(claim_against(earlier, vec![]), campaign(Turn::AtOnce));
}

#[test]
fn who_is_no_replica_never_campaigns_and_without_a_term_everybody_does() {
    let members = v1::Members {
        members: vec![member(OTHER, true)],
        ..v1::Members::default()
    };
    let term = Some(Term {
        lsn: 5,
        owner: OTHER,
        frames: 0,
    });
    assert_eq!(
        claim(CONTROL_SHARD, &OWN, term, &[2], &members, true),
        Claim::Wait
    );
    assert_eq!(
        claim(CONTROL_SHARD, &OWN, None, &[], &members, true),
        Claim::Genesis
    );
}

/// Otherwise the shard would never be served again, although the log contains everything.
#[test]
fn when_the_last_replica_was_removed_another_node_takes_over() {
    let left = v1::Member {
        removed: true,
        ..member(OTHER, true)
    };
    let members = v1::Members {
        members: vec![left],
        ..v1::Members::default()
    };
    let term = Some(Term {
        lsn: 5,
        owner: OTHER,
        frames: 0,
    });
    let replicas = [OTHER.node_id];
    let campaigns = Claim::Campaign {
        prev_term: 5,
        turn: Turn::Rank,
    };
    assert_eq!(
        claim(CONTROL_SHARD, &OWN, term, &replicas, &members, true),
        campaigns
    );
    let added = replica_set(&replicas, 1).next_change(OWN.node_id, &members);
    assert!(matches!(added, Some(Duty::AddReplica(node)) if node == OWN.node_id));
}

/// FOLD-T0: a replica that was removed from the cluster is replaced by another. A replica that is only away keeps its
/// place.
#[test]
fn the_set_of_replicas_follows_who_belongs_to_the_cluster() {
    let materializer = |node_id, gone, removed| v1::Member {
        node_id,
        gone,
        removed,
        roles: vec!["materializer".into()],
        ..Default::default()
    };
    let change = |replicas: &[u64], members: &[v1::Member]| {
        let members = v1::Members {
            members: members.to_vec(),
            ..v1::Members::default()
        };
        match replica_set(replicas, 2).next_change(1, &members) {
            Some(Duty::AddReplica(node)) => Some((true, node)),
            Some(Duty::RemoveReplica(node)) => Some((false, node)),
            _ => None,
        }
    };
    let (own, new) = (materializer(1, false, false), materializer(3, false, false));
    let gone = materializer(2, true, false);
    let removed = materializer(2, true, true);
    assert_eq!(change(&[1, 2], &[own.clone(), gone, new.clone()]), None);
    let after = [own.clone(), removed.clone(), new];
    assert_eq!(change(&[1, 2], &after), Some((false, 2)));
    assert_eq!(change(&[1], &after), Some((true, 3)));
    assert_eq!(change(&[1, 3], &after), None);
    assert_eq!(change(&[1], &[own, removed]), None);
    let all_left = [materializer(1, true, true)];
    assert_eq!(change(&[1], &all_left), None, "never the last one");
}

fn replica_set(nodes: &[u64], wanted: usize) -> ReplicaSet {
    ReplicaSet {
        nodes: nodes.to_vec(),
        wanted,
        heirs_min: 1,
    }
}

/// Each letter is a materializer, from node 1 on: ready, catching up, draining, gone, or full.
fn in_states(letters: &str) -> Vec<v1::Member> {
    let member = |(node_id, state): (u64, char)| v1::Member {
        node_id,
        incarnation: 11 * node_id,
        roles: vec!["materializer".into()],
        ready_for: Vec::from_iter((state != 'c').then_some(CONTROL_SHARD)),
        draining: state == 'd',
        gone: state == 'g',
        store_full: state == 'f',
        ..Default::default()
    };
    (1..).zip(letters.chars()).map(member).collect()
}

/// Returns the next change of a set that is to have two replicas. Node 1 is the primary.
fn change(nodes: &[u64], letters: &str) -> Option<Duty> {
    let members = v1::Members {
        members: in_states(letters),
        ..v1::Members::default()
    };
    replica_set(nodes, 2).next_change(1, &members)
}

#[test]
fn a_materializer_with_a_full_disk_joins_last_and_leaves_first() {
    assert_eq!(change(&[1], "rfr"), Some(Duty::AddReplica(3)));
    assert_eq!(change(&[1], "rf"), Some(Duty::AddReplica(2)));
    assert_eq!(change(&[1, 2, 3], "rfr"), Some(Duty::RemoveReplica(2)));
}

/// FOLD-T7
#[test]
fn a_draining_replica_leaves_when_its_successor_can_serve() {
    assert_eq!(change(&[1, 2], "rd"), Some(Duty::RemoveReplica(2)));
    assert_eq!(
        change(&[1, 2, 3], "rcr"),
        Some(Duty::RemoveReplica(2)),
        "after --undo"
    );
    assert_eq!(change(&[1, 2], "rdc"), Some(Duty::AddReplica(3)));
    assert_eq!(change(&[1, 2, 3], "rdc"), None);
    assert_eq!(change(&[1, 2, 3], "rdg"), None);
    assert_eq!(change(&[1, 2, 3], "rdr"), Some(Duty::RemoveReplica(2)));
    assert_eq!(change(&[1], "rd"), None, "it stays outside");
    assert_eq!(
        change(&[1, 2, 3], "drr"),
        None,
        "another one takes over first"
    );
}

#[test]
fn a_draining_replica_stays_while_its_slices_would_lose_a_copy() {
    let members = v1::Members {
        members: in_states("rd"),
        ..v1::Members::default()
    };
    let set = ReplicaSet {
        heirs_min: 2,
        ..replica_set(&[1, 2], 2)
    };
    assert_eq!(set.next_change(1, &members), None);
}

/// FOLD-T7. Node 2 is the primary.
#[test]
fn only_a_replica_that_can_serve_relieves_a_draining_primary() {
    let campaigns =
        |letters, has_room| claim_with(OTHER, in_states(letters), has_room) != Claim::Wait;
    assert!(campaigns("rd", true));
    assert!(!campaigns("rd", false));
    for letters in ["rr", "cd", "dd"] {
        assert!(!campaigns(letters, true), "{letters}");
    }
    assert!(
        campaigns("dg", true),
        "a draining primary is better than none"
    );
}

fn unit(unit_id: u64, rack: &str) -> v1::UnitRef {
    v1::UnitRef {
        unit_id,
        rack: rack.into(),
        live: true,
        state: v1::UnitState::Active as i32,
        available_bytes: 1 << 30,
        ..Default::default()
    }
}

fn members_of(units: Vec<v1::UnitRef>) -> v1::Members {
    v1::Members {
        units,
        ..v1::Members::default()
    }
}

#[test]
fn a_group_lies_in_distinct_racks_and_load_spreads() {
    let units = [(1, "a"), (2, "a"), (3, "b"), (4, "b"), (5, "c"), (6, "c")];
    let members = members_of(units.map(|(id, rack)| unit(id, rack)).to_vec());
    let units = Units::new(&members);
    let mut groups = Vec::new();
    for id in 1..=4 {
        let group = placing::new_group(&groups, &replicated(3), &units).unwrap();
        let racks: std::collections::BTreeSet<_> = placing_racks(&members, &group);
        assert_eq!((racks.len(), group.under_replicated), (3, false));
        groups.push(v1::Group { group: id, ..group });
    }
    for unit in 1..=6 {
        let used = groups
            .iter()
            .filter(|group| group.unit_ids.contains(&unit))
            .count();
        assert_eq!(used, 2, "unit {unit}");
    }
    assert!(!placing::wants_more(&groups, &replicated(3), &units));
}

fn placing_racks(members: &v1::Members, group: &v1::Group) -> std::collections::BTreeSet<String> {
    let of = members
        .units
        .iter()
        .filter(|unit| group.unit_ids.contains(&unit.unit_id));
    of.map(|unit| unit.rack.clone()).collect()
}

fn open_group(group: u64, unit_ids: &[u64], copies: u32) -> v1::Group {
    v1::Group {
        group,
        redundancy: Some(replicated(copies)),
        unit_ids: unit_ids.to_vec(),
        ..v1::Group::default()
    }
}

#[test]
fn files_go_where_there_is_room() {
    // These units are not full: they accept small files.
    let tight = |id| v1::UnitRef {
        total_bytes: 200 << 20,
        available_bytes: 65 << 20,
        ..unit(id, "")
    };
    let groups = [open_group(1, &[1], 1), open_group(2, &[2], 1)];
    let ids = |groups: &[v1::Group]| groups.iter().map(|it| it.group).collect::<Vec<_>>();
    let members = members_of(vec![tight(1), unit(2, "")]);
    let units = Units::new(&members);
    let rule = replicated(1);
    assert_eq!(ids(&placing::offered(&groups, &rule, &units, &[])), [2]);
    let new = placing::new_group(&groups[1..], &rule, &units).unwrap();
    assert_eq!(new.unit_ids, [2]);
    // If no disk has space for complete extents, small extents are still written there.
    let members = members_of(vec![tight(1), tight(2)]);
    let units = Units::new(&members);
    assert_eq!(ids(&placing::offered(&groups, &rule, &units, &[])), [1, 2]);
}

#[test]
fn units_of_failed_groups_are_tried_last() {
    let groups = [open_group(1, &[1], 1), open_group(2, &[1], 1)];
    let (members, rule) = (members_of(vec![unit(1, ""), unit(2, "")]), replicated(1));
    let units = Units::new(&members).avoiding(&groups, &[1]);
    let usable = placing::offered(&groups, &rule, &units, &[1]);
    assert_eq!(usable, groups[1..]);
    let new = placing::new_group(&groups, &rule, &units).unwrap();
    assert_eq!(new.unit_ids, [2]);
    assert!(placing::is_better(&new, &usable, &units));
    let both = [groups.to_vec(), vec![open_group(3, &[2], 1)]].concat();
    let usable = placing::offered(&both, &rule, &units, &[1]);
    assert_eq!(usable, both[2..]);
    assert!(!placing::is_better(&new, &usable, &units));
}

#[test]
fn too_few_units_open_fewer_copies_or_none() {
    let dead = |id| v1::UnitRef {
        live: false,
        ..unit(id, "")
    };
    let full = |id| v1::UnitRef {
        full: true,
        ..unit(id, "")
    };
    let two = members_of(vec![unit(1, ""), unit(2, ""), dead(3)]);
    let group = placing::new_group(&[], &replicated(3), &Units::new(&two)).unwrap();
    assert!(group.under_replicated && group.unit_ids.len() == 2);
    let one = members_of(vec![unit(1, ""), dead(2), dead(3)]);
    let none = placing::new_group(&[], &replicated(3), &Units::new(&one)).unwrap_err();
    assert_eq!(none.code(), Code::Unavailable);
    let single = placing::new_group(&[], &replicated(1), &Units::new(&one)).unwrap();
    assert_eq!((single.unit_ids, single.under_replicated), (vec![1], false));
    let all_full = members_of(vec![full(1), full(2), full(3)]);
    let none = placing::new_group(&[], &replicated(3), &Units::new(&all_full)).unwrap_err();
    assert_eq!(none.code(), Code::NoSpace);
    let odd = placing::new_group(&[], &replicated(0), &Units::new(&two)).unwrap_err();
    assert_eq!(odd.code(), Code::Invalid);
}

#[test]
fn removed_units_are_no_reason_for_a_refusal() {
    let mut all: Vec<v1::UnitRef> = (1..=4).map(|id| unit(id, "")).collect();
    all[1].live = false;
    all[1].set_state(v1::UnitState::Dead);
    let members = members_of(all);
    let refused = placing::check_whole(&replicated(5), &Units::new(&members)).unwrap_err();
    assert_eq!(
        refused.get().why,
        "3 of 3 log units are live and have free space"
    );
}

#[test]
fn shards_need_a_unit_each_and_those_that_are_away_are_named() {
    let rule = v1::Redundancy::by_name("rs-6-3").unwrap();
    let mut all: Vec<v1::UnitRef> = (1..=9).map(|id| unit(id, "")).collect();
    let members = members_of(all.clone());
    let group = placing::new_group(&[], &rule, &Units::new(&members)).unwrap();
    assert_eq!((group.unit_ids.len(), group.under_replicated), (9, false));
    (all[1].live, all[6].live) = (false, false);
    let members = members_of(all.clone());
    let group = placing::new_group(&[], &rule, &Units::new(&members)).unwrap();
    assert_eq!((group.unit_ids.len(), group.under_replicated), (7, true));
    let refused = placing::check_whole(&rule, &Units::new(&members)).unwrap_err();
    assert_eq!(
        refused.get().why,
        "7 of 9 log units are live and have free space; unit 2 is away; unit 7 is away; 2 more are needed"
    );
    let missing = placing::missing(&rule, &Units::new(&members)).unwrap();
    let numbers = "(rs-6-3 needs 9, and 7 can take files now)";
    assert_eq!(missing, format!("2 more log units {numbers}"));
    assert_eq!(
        placing::missing(&replicated(7), &Units::new(&members)),
        None
    );
    // With only six units, the next loss would destroy what is written.
    all[8].live = false;
    let members = members_of(all);
    let refused = placing::new_group(&[], &rule, &Units::new(&members)).unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    assert!(refused.get().why.ends_with("1 more is needed"), "{refused}");
    assert!(placing::check_format(Some(&rule), 3).is_err());
    assert!(placing::check_format(Some(&replicated(3)), 3).is_ok());
    // Replicas of an older build do not report the policy of a directory.
    assert!(placing::require_format("a policy for files", 4, 3).is_err());
    assert!(placing::require_format("a policy for files", 4, 4).is_ok());
}

/// If a writer reaches no unit, or if disks become full one after the other, there is still space for usable groups.
#[test]
fn groups_that_newer_ones_replace_are_closed() {
    let (members, rule) = (members_of(vec![unit(1, ""), unit(2, "")]), replicated(1));
    let units = Units::new(&members);
    let open: Vec<v1::Group> = (1..=64).map(|id| open_group(id, &[1], 1)).collect();
    let none = placing::new_group(&open, &rule, &units).unwrap_err();
    assert_eq!(none.code(), Code::Unavailable);
    placing::new_group(&open, &replicated(2), &units).expect("the others are of another kind");
    let stays = |group: &&v1::Group| !placing::is_surplus(group, &open, &units);
    let left: Vec<u64> = open.iter().filter(stays).map(|group| group.group).collect();
    assert_eq!(left, [61, 62, 63, 64]);
    // Newer groups that accept nothing replace no other group.
    let full = v1::UnitRef {
        full: true,
        ..unit(1, "")
    };
    let members = members_of(vec![full, unit(2, "")]);
    let units = Units::new(&members);
    assert!(!placing::is_surplus(&open[0], &open, &units));
}
