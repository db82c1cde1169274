//! Ownership of a shard: when a replica campaigns for it, and who could take over (FOLD-T0…T4).
use crate::state::Term;
use dfs_wire::v1;

/// The next step of a node that is not the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    Wait,
    /// FOLD-T0: the shard has no term yet, so the node writes the first one.
    Genesis,
    /// FOLD-L6: the node begins a term of the shard that the map gives to it.
    OtherShard {
        shard: u64,
        prev_term: u64,
    },
    /// FOLD-T3: the node writes `TermStarted{prev_term}`.
    Campaign {
        prev_term: u64,
        turn: Turn,
    },
}

/// When a node may campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    AtOnce,
    /// The node waits for its turn, in the order of ranks.
    Rank,
    /// The process that owned the shard has restarted. It campaigns first, because it need not wait.
    AfterItself,
}

/// Decides from folded CONTROL, from Members, and from whether the disk of this node has more space.
pub(crate) fn claim(
    shard: u64,
    owner: &v1::Owner,
    term: Option<Term>,
    replicas: &[u64],
    members: &v1::Members,
    has_room: bool,
) -> Claim {
    let Some(term) = term else {
        return Claim::Genesis;
    };
    if !replicas.contains(&owner.node_id) && !have_all_left(replicas, members) {
        return Claim::Wait;
    }
    let prev_term = term.lsn;
    if term.owner.node_id == owner.node_id {
        // The owner is an earlier process of this node, or this process before it lost its lane.
        return Claim::Campaign {
            prev_term,
            turn: Turn::AtOnce,
        };
    }
    let relieves = has_room && relieves(shard, owner, &term.owner, members);
    match turn_after(shard, &term.owner, members, has_room).or(relieves.then_some(Turn::Rank)) {
        Some(turn) => Claim::Campaign { prev_term, turn },
        None => Claim::Wait,
    }
}

/// FOLD-T7: returns whether a node can take the shard from a draining owner, who serves until then.
fn relieves(shard: u64, node: &v1::Owner, owner: &v1::Owner, members: &v1::Members) -> bool {
    let is_able = |it: &v1::Member| !it.draining && it.ready_for.contains(&shard);
    members.is_draining(owner.node_id) && members.get(node.node_id).is_some_and(is_able)
}

/// FOLD-T0: returns whether an operator has removed all replicas, so that any materializer that has folded the log
/// may take over.
fn have_all_left(replicas: &[u64], members: &v1::Members) -> bool {
    let has_left = |node: &u64| members.get(*node).is_some_and(|it| it.removed);
    !replicas.is_empty() && replicas.iter().all(has_left)
}

/// FOLD-T3: decides from the current state of the owner, not from changes. If Members does not list the owner,
/// nothing follows from that.
fn turn_after(
    shard: u64,
    owner: &v1::Owner,
    members: &v1::Members,
    has_room: bool,
) -> Option<Turn> {
    let member = members.get(owner.node_id)?;
    let has_left = member.stepped_down.contains(&shard);
    // FOLD-T6: an owner that is still ready only has too little space.
    let is_served = member.ready_for.contains(&shard);
    if member.gone || has_left && (has_room || !is_served) {
        return Some(Turn::Rank);
    }
    (member.incarnation != owner.incarnation).then_some(Turn::AfterItself)
}

/// FOLD-T4: returns whether another node could take over.
pub(crate) fn has_heir(
    shard: u64,
    owner: &v1::Owner,
    replicas: &[u64],
    members: &v1::Members,
) -> bool {
    members.members.iter().any(|member| {
        member.node_id != owner.node_id
            && !member.gone
            && !member.stepped_down.contains(&shard)
            && replicas.contains(&member.node_id)
    })
}
