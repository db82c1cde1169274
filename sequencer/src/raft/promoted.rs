//! Reads the order from the directory of a lost group, and writes journals and snapshots for a new group.
use super::identity::Identity;
use super::journal::{Journal, invalid, look};
use super::snapshot::{self, Picture, Snapshots};
use super::{LogId, Membership, StoredMembership, Vote};
use crate::config::SequencerConfig;
use crate::order::Order;
use dfs_env::{Disk, Env};
use dfs_keys::KeyRing;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::RaftLogStorage;
use openraft::{BasicNode, EntryPayload};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

/// The term of voter 1, which seems to have led the new group up to here. The terms of the lost group do not matter:
/// if one of its voters returns, its directory does not match the seat.
const TERM: u64 = 1;

/// Reads the order up to the last entry that this directory knows to be committed. Changes nothing there.
pub(crate) async fn read(disk: &dyn Disk, keys: Option<KeyRing>) -> io::Result<Order> {
    Identity::read(disk)
        .await?
        .ok_or_else(|| invalid("it is not the directory of a sequencer"))?;
    let picture = snapshot::load(disk, keys.as_ref()).await?;
    let (mut order, mut next, mut voters) = (Order::default(), 0, 0);
    if let Some(picture) = &picture {
        order = Order::decode(&picture.order).map_err(|e| invalid(e.to_string()))?;
        next = picture.last().map_or(0, |id| id.index + 1);
        voters = picture.membership()?.voter_ids().count();
    }
    let journal = look::read(disk, keys).await?;
    voters = journal
        .membership
        .map_or(voters, |membership| membership.voter_ids().count());
    for entry in journal.entries {
        let index = entry.log_id.index;
        // Every entry of a single voter is committed.
        let is_agreed = voters == 1 || index <= journal.committed;
        if index < next || !is_agreed {
            continue;
        }
        if let EntryPayload::Normal(command) = &entry.payload {
            order.apply(index, command);
        }
    }
    Ok(order)
}

/// Writes a directory for each voter. The first one is for voter 1.
pub(crate) async fn write(env: &Env, dirs: &[PathBuf], mut order: Order) -> io::Result<()> {
    let voters: Vec<u64> = (1..).take(dirs.len()).collect();
    let mut identities = Vec::new();
    order.seats.values_mut().for_each(Vec::clear);
    for voter in &voters {
        let mut identity = Identity::new(env);
        identity.format = order.format;
        identity.seat(*voter, &order.cluster_id);
        order.seats.insert(*voter, identity.nonce()?.to_vec());
        identities.push(identity);
    }
    let leader_id = LeaderId {
        term: TERM,
        node_id: 1,
    };
    let last = LogId::new(leader_id, order.applied_index);
    // Each voter reports its own address when it runs.
    let nodes: BTreeMap<u64, BasicNode> =
        voters.iter().map(|id| (*id, BasicNode::new(""))).collect();
    let membership = Membership::new(vec![BTreeSet::from_iter(voters)], nodes);
    let membership = StoredMembership::new(Some(last), membership.map_err(io::Error::other)?);
    let picture = Picture::of(Some(&last), &membership, order.encode())?;
    for (dir, identity) in dirs.iter().zip(identities) {
        let env = env.group("promotion");
        let written = write_one(&env, dir, &identity, &picture, last).await;
        env.stop().await;
        written?;
    }
    Ok(())
}

async fn write_one(
    env: &Env,
    dir: &std::path::Path,
    identity: &Identity,
    picture: &Picture,
    last: LogId,
) -> io::Result<()> {
    let disk = env.disk(dir)?;
    let (snapshots, _) = Snapshots::open(disk.clone(), None).await?;
    snapshots.save(env, picture).await?;
    let segment_bytes = SequencerConfig::single("", 1, 1).segment_bytes;
    let mut journal = Journal::open(env, disk.clone(), segment_bytes, None).await?;
    let vote = Vote {
        leader_id: last.leader_id,
        committed: true,
    };
    journal.save_vote(&vote).await?;
    journal.purge(last).await?;
    journal.close().await;
    identity.keep(&*disk).await?;
    disk.sync_dir().await
}
