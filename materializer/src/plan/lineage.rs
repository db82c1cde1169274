//! Plans the first record of a restored cluster (FOLD-Y3).
use super::Planned;
use super::draft::{buckets, planned, record};
use dfs_wire::v1::guard::Guard;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Tag, v1};
use std::collections::BTreeSet;

/// The record has the mutations that the restore has planned. It then makes `owner` the only replica and the owner of
/// a term, and keeps the extents of the snapshot. `former_term` is the last term of the former cluster, so that only
/// the first of several such records takes effect.
pub(crate) fn first_record(
    planned_before: Vec<v1::Mutation>,
    former_term: u64,
    owner: v1::Owner,
    snapshot: v1::SnapshotTaken,
) -> Planned {
    let (shard, node_id) = (snapshot.shard, owner.node_id);
    let mut tags: BTreeSet<Tag> = buckets(&snapshot.extents).collect();
    tags.extend([Tag::shard(shard), Tag::CONTROL]);
    let started = v1::TermStarted {
        shard,
        prev_term: former_term,
        owner: Some(owner),
    };
    let own = vec![
        Kind::ReplicaAdded(v1::ReplicaAdded { shard, node_id }),
        Kind::TermStarted(started),
        Kind::SnapshotTaken(snapshot),
    ];
    let mut record = record(own, "", None);
    let mut own = std::mem::replace(&mut record.mutations, planned_before);
    record.mutations.append(&mut own);
    let guard = Guard::Term(v1::TermGuard {
        shard,
        term: former_term,
    });
    planned(record, tags.into_iter().collect(), [guard], false)
}
