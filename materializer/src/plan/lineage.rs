//! Plans the first record of a restored cluster (FOLD-Y3), and of a promoted log (FOLD-T2).
use super::draft::{buckets, planned, record};
use super::{Ids, Planned};
use crate::restore::IDS_SKIPPED;
use dfs_wire::v1::guard::Guard;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Tag, v1};
use prost::Message;
use std::collections::BTreeSet;

/// The ids that a promotion leaves out. They are fewer than those of a restore, so that a mirror awaits the extents of
/// the next sessions, and a restored copy of the cluster has other ids.
const IDS_SKIPPED_BY_PROMOTION: u64 = IDS_SKIPPED / 8;

/// Makes the record of a new term also skip the ids that lost records may have assigned. It opens and ends a session
/// with a high id, which changes only the count of ids.
pub(crate) fn skip_ids(term: &mut Planned, mut ids: Ids) {
    let session = ids.allocate() + IDS_SKIPPED_BY_PROMOTION;
    let opened = Kind::SessionOpened(v1::SessionOpened {
        session,
        actor: "promotion".to_owned(),
        client_nonce: u128::from(session).to_be_bytes().to_vec().into(),
        uid: None,
    });
    let expired = Kind::SessionExpired(v1::SessionExpired { session });
    let skip = record(vec![opened, expired], "", None);
    term.record.mutations.extend(skip.mutations);
    term.encoded = term.record.encode_to_vec().into();
}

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
