//! RemoveNode: removes a process from the cluster permanently, unless it has the only copy of some state.
use super::Known;
use crate::board::Seen;
use crate::counted::counted;
use crate::membership::leaving::LeavingMember;
use crate::order::command::{Kind, RemoveNode};
use crate::role::SequencerRole;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};
use std::collections::BTreeSet;

/// The number of records that another materializer may not have folded yet: some seconds of a busy log.
const LAG_MAX: u64 = 100_000;

impl SequencerRole {
    pub(super) async fn remove_node(
        &self,
        asked: v1::RemoveNode,
    ) -> Result<v1::NodeRemoved, Refusal> {
        let node_id = asked.node_id;
        let what = format!("node {node_id}");
        let known = self.known();
        self.leading(&what, |seen| match seat_of(seen, &known, node_id) {
            Some(voter) => {
                let refusal = Refusal::new(Code::State, what.clone(), SEATED);
                Err(refusal.advice(seat_advice(voter)))
            }
            None => Ok(()),
        })?;
        let mark = self.leading(&what, |seen| {
            Ok(self.mark(seen, LeavingMember::Node(node_id)))
        })?;
        let removal = self.announce(&what, mark).await?;
        self.once_heard(&what, |seen| {
            let Some(Left { shard, why }) = left_without(seen, node_id) else {
                return Ok(());
            };
            let name = name_of(shard);
            if asked.give_up == name {
                return Ok(());
            }
            let why = format!("{why}; only this node has the state {name}");
            let advice = "Wait until another replica has caught up, or start one: dfsctl serve materializer --config FILE";
            Err(Refusal::new(Code::State, what.clone(), why).advice(advice))
        })
        .await?;
        let remove = Kind::RemoveNode(RemoveNode { node_id });
        let removed = self.carry_out(&what, removal, remove).await;
        removed.map_err(|refusal| self.with_advice_for_units(refusal, node_id))?;
        Ok(v1::NodeRemoved { node_id })
    }

    /// A process is removed as a whole, and its units must leave first.
    fn with_advice_for_units(&self, refusal: Refusal, node_id: u64) -> Refusal {
        let units = self.shared_board().with(|seen| seen.members().units);
        let own = units
            .iter()
            .find(|it| it.node_id == node_id && it.state() != v1::UnitState::Dead);
        match own.map(|it| it.unit_id) {
            Some(id) if refusal.code() == Code::State => refusal.advice(format!(
                "Remove its units first: dfsctl node drain unit/{id} && dfsctl node remove unit/{id}"
            )),
            _ => refusal,
        }
    }
}

const SEATED: &str = "its sequencer is still in the group";

fn seat_advice(voter: u64) -> String {
    format!(
        "Remove the sequencer first: dfsctl node remove sequencer/{voter}; then repeat this command, which removes the \
         whole process"
    )
}

/// Returns the number of a sequencer of this process that is in the group.
fn seat_of(seen: &Seen, known: &Known, node_id: u64) -> Option<u64> {
    let all = seen.members();
    let own = all.get(node_id)?;
    let mut group = known.attendance();
    group.find_map(|(voter, address, live)| runs_in(own, &all, address, live).then_some(voter))
}

/// Returns whether the sequencer at this address belongs to the process. If another process has taken the address, a
/// live sequencer belongs to that one.
fn runs_in(own: &v1::Member, all: &v1::Members, address: &str, live: bool) -> bool {
    let is_of_successor = live && all.successor(own).is_some();
    !address.is_empty() && own.address == address && !is_of_successor
}

/// Names the last state of a shard, for the request that gives it up.
fn name_of(shard: u64) -> String {
    format!("shard:{shard}")
}

impl SequencerRole {
    /// Makes the same check, but removes nothing.
    pub(super) fn node_loss(&self, node_id: u64) -> Result<v1::Loss, Refusal> {
        let what = format!("node {node_id}");
        let known = self.known();
        self.leading(&what, |seen| {
            let left = left_without(seen, node_id);
            let told = left.map(|left| v1::Loss {
                name: name_of(left.shard),
                told: left.why,
                ..v1::Loss::default()
            });
            let refused = || {
                seat_of(seen, &known, node_id).map(|voter| v1::Loss {
                    told: SEATED.to_owned(),
                    advice: seat_advice(voter),
                    ..v1::Loss::default()
                })
            };
            Ok(told.or_else(refused).unwrap_or_default())
        })
    }
}

/// Returns the shard that would have no replica if this node were removed. Returns `None` for a node that this voter
/// does not know.
fn left_without(seen: &Seen, node_id: u64) -> Option<Left> {
    // The journal has the whole state of a mirror.
    if seen.order.mirror.as_ref().is_some_and(|it| it.is_bound) {
        return None;
    }
    let mut members = seen.members().members;
    // Processes that are removed at the same time do not count as each other's replacement.
    members.retain(|it| {
        it.node_id == node_id || !seen.memory.leaving.has(LeavingMember::Node(it.node_id))
    });
    let mut own = members.iter().filter(|member| member.node_id == node_id);
    let own = own.find(|own| own.is_materializer())?;
    not_without(own, &members, seen.order.next_lsn)
}

/// A shard that no other node could serve, and the reason.
#[derive(Debug, PartialEq, Eq)]
struct Left {
    shard: u64,
    why: String,
}

/// Returns a shard that would be left without a replica that has caught up (FOLD-T0), and the reason. Replicas report
/// their shards, so a shard without any report is not known.
fn not_without(own: &v1::Member, members: &[v1::Member], next_lsn: u64) -> Option<Left> {
    let all = members.iter().filter(|member| !member.removed);
    let mut shards: BTreeSet<u64> = all.flat_map(|member| member.replica_of.clone()).collect();
    shards.insert(CONTROL_SHARD);
    let mut shards = shards.into_iter();
    shards.find_map(|shard| {
        let why = shard_without(shard, own, members, next_lsn)?;
        Some(Left { shard, why })
    })
}

fn shard_without(
    shard: u64,
    own: &v1::Member,
    members: &[v1::Member],
    next_lsn: u64,
) -> Option<String> {
    let is_other = |member: &&v1::Member| {
        member.node_id != own.node_id && !member.removed && member.replica_of.contains(&shard)
    };
    let others: Vec<&v1::Member> = members.iter().filter(is_other).collect();
    if others.is_empty() && own.gone && is_succeeded(members, next_lsn) {
        return None;
    }
    if others.is_empty() {
        return Some(format!("no other node is a replica of shard {shard}"));
    }
    let not_ready = |other: &&v1::Member| {
        let behind = next_lsn.saturating_sub(other.applied_lsn + 1);
        let why = match () {
            () if other.gone => "is gone".to_owned(),
            () if !other.ready_for.contains(&shard) => {
                "has not caught up or doubts its state".into()
            }
            () if behind > LAG_MAX => format!("is {} behind", counted(behind, "record")),
            () => return None,
        };
        Some(format!("node {} {why}", other.node_id))
    };
    let reasons: Vec<String> = others.iter().filter_map(not_ready).collect();
    let left_without =
        reasons.len() == others.len() && !(own.gone && is_succeeded(members, next_lsn));
    left_without.then(|| {
        let listed = reasons.join(", ");
        format!("no replica of shard {shard} would be left that can serve: {listed}")
    })
}

/// Returns whether a materializer can take over once all replicas were removed. It must have folded the log
/// (FOLD-T0).
fn is_succeeded(members: &[v1::Member], next_lsn: u64) -> bool {
    let has_all = |member: &v1::Member| {
        let behind = next_lsn.saturating_sub(member.applied_lsn + 1);
        let is_there = !member.gone && member.is_materializer();
        is_there && member.applied_lsn > 0 && behind <= LAG_MAX
    };
    members.iter().any(has_all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_wire::roles::RoleName;

    fn replica(node_id: u64, applied_lsn: u64) -> v1::Member {
        v1::Member {
            node_id,
            applied_lsn,
            roles: vec![RoleName::Materializer.as_str().into()],
            replica_of: vec![CONTROL_SHARD],
            ready_for: vec![CONTROL_SHARD],
            ..v1::Member::default()
        }
    }

    fn why(members: &[v1::Member]) -> Option<String> {
        not_without(&members[0], members, 1_000_000).map(|left| left.why)
    }

    #[test]
    fn the_last_replica_that_has_caught_up_stays() {
        let own = replica(1, 999_999);
        assert_eq!(why(&[own.clone(), replica(2, 999_990)]), None);
        let refused = |other| why(&[own.clone(), other]).expect("a reason");
        assert!(refused(replica(2, 10)).contains("node 2 is 999989 records behind"));
        // This node has folded everything, but is no replica, so it is never elected.
        let bystander = v1::Member {
            replica_of: Vec::new(),
            ready_for: Vec::new(),
            ..replica(2, 999_999)
        };
        assert!(refused(bystander).contains("no other node is a replica"));
        // If the last replica is gone, no other node has the state.
        let ghost = v1::Member {
            gone: true,
            ..own.clone()
        };
        let folded = v1::Member {
            replica_of: Vec::new(),
            ready_for: Vec::new(),
            ..replica(3, 999_999)
        };
        assert_eq!(why(&[ghost.clone(), folded.clone()]), None);
        let behind = v1::Member {
            applied_lsn: 10,
            ..folded
        };
        assert!(why(&[ghost, behind]).is_some());
        let gone = v1::Member {
            gone: true,
            ..replica(2, 999_999)
        };
        assert!(refused(gone.clone()).contains("node 2 is gone"));
        let doubts = v1::Member {
            ready_for: Vec::new(),
            ..replica(3, 999_999)
        };
        let told = why(&[own.clone(), gone.clone(), doubts.clone()]).expect("a reason");
        assert!(
            told.contains("node 2 is gone, node 3 has not caught up"),
            "{told}"
        );
        let left = v1::Member {
            removed: true,
            ..replica(4, 999_999)
        };
        assert!(refused(left).contains("no other node"));
        assert_eq!(why(&[own, gone, doubts, replica(5, 999_999)]), None);
    }

    #[test]
    fn the_sequencer_of_a_successor_does_not_keep_a_replaced_process() {
        let process = |node_id, gone| v1::Member {
            gone,
            address: "h:1".into(),
            ..replica(node_id, 0)
        };
        let (old, new) = (process(1, true), process(2, false));
        let mut all = v1::Members {
            members: vec![old.clone()],
            ..v1::Members::default()
        };
        assert!(runs_in(&old, &all, "h:1", true), "it is only silent");
        all.members.push(new.clone());
        assert!(runs_in(&old, &all, "h:1", false), "its own is still listed");
        assert!(!runs_in(&old, &all, "h:1", true));
        assert!(runs_in(&new, &all, "h:1", true));
    }
}
