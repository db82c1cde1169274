//! Plans of CONTROL: genesis, terms, replicas, sessions, groups, ticks, digests.
use super::draft::{buckets, planned, record, record_of, term_guard};
use super::{Context, Ids, Planned, Planning, Unplanned};
use crate::state::EXPIRY;
use dfs_wire::format::FIRST_FORMAT;
use dfs_wire::limits::RECORD_BYTES_MAX;
use dfs_wire::v1::guard::Guard;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, Tag, v1};
use std::collections::BTreeSet;

/// The length of a client's nonce.
const NONCE_BYTES: usize = 16;

/// Returns the tags for CONTROL facts of a shard's primary. All materializers need them, and so does the shard that
/// counts the frame (FOLD-X5).
fn tags_of(shard: u64) -> Vec<Tag> {
    vec![Tag::shard(shard), Tag::CONTROL]
}

/// FOLD-T0: plans the first frame. If several nodes write one, only the first takes effect, and the others are void.
pub fn genesis(
    cluster_id: &[u8],
    settings: v1::Settings,
    replicas: &[u64],
    owner: v1::Owner,
) -> Planned {
    genesis_in(FIRST_FORMAT, cluster_id, settings, replicas, owner)
}

/// Does the same as `genesis`, with this format of records.
pub fn genesis_in(
    format: u32,
    cluster_id: &[u8],
    settings: v1::Settings,
    replicas: &[u64],
    owner: v1::Owner,
) -> Planned {
    let created = v1::ClusterCreated {
        cluster_id: cluster_id.to_vec().into(),
        settings: Some(settings),
        shards: vec![v1::ShardRange {
            shard: CONTROL_SHARD,
            first_key: Default::default(),
        }],
        replicas: replicas.to_vec(),
        owner: Some(owner),
    };
    let none_yet = Guard::Term(v1::TermGuard {
        shard: CONTROL_SHARD,
        term: 0,
    });
    // The record also makes the root directory.
    let tags = vec![Tag::shard(CONTROL_SHARD), Tag::CONTROL, Tag::SKELETON];
    let mut facts = vec![Kind::ClusterCreated(created)];
    if format > FIRST_FORMAT {
        facts.push(Kind::FormatRaised(v1::FormatRaised { format }));
    }
    planned(record(facts, "", None), tags, [none_yet], false)
}

/// FOLD-T1: starts a term. This record is the only one in its frame. `prev_term` is 0 if there is no term yet.
pub fn term_started(shard: u64, prev_term: u64, owner: v1::Owner) -> Planned {
    let guards = [
        Guard::Term(v1::TermGuard {
            shard,
            term: prev_term,
        }),
        Guard::Replica(v1::ReplicaGuard {
            shard,
            node_id: owner.node_id,
        }),
    ];
    let started = v1::TermStarted {
        shard,
        prev_term,
        owner: Some(owner),
    };
    planned(
        record(vec![Kind::TermStarted(started)], "", None),
        tags_of(shard),
        guards,
        false,
    )
}

/// FOLD-T0: starts a term after all replicas were removed from the cluster. The owner joins the replica set with its
/// term.
pub fn term_taken_over(shard: u64, prev_term: u64, owner: v1::Owner) -> Planned {
    let node_id = owner.node_id;
    let added = Kind::ReplicaAdded(v1::ReplicaAdded { shard, node_id });
    let started = Kind::TermStarted(v1::TermStarted {
        shard,
        prev_term,
        owner: Some(owner),
    });
    let term = prev_term;
    planned(
        record(vec![added, started], "", None),
        tags_of(shard),
        [Guard::Term(v1::TermGuard { shard, term })],
        false,
    )
}

/// Plans a fact of CONTROL in the planner's own term.
pub(super) fn fact(context: &Context<'_>, kind: Kind) -> Planned {
    let record = record_of(context, vec![kind], None);
    planned(record, tags_of(context.shard), [term_guard(context)], true)
}

pub fn replica_added(context: &Context<'_>, node_id: u64) -> Planned {
    let shard = context.shard;
    fact(
        context,
        Kind::ReplicaAdded(v1::ReplicaAdded { shard, node_id }),
    )
}

pub fn replica_removed(context: &Context<'_>, node_id: u64) -> Planned {
    let shard = context.shard;
    fact(
        context,
        Kind::ReplicaRemoved(v1::ReplicaRemoved { shard, node_id }),
    )
}

/// The plan of a session for a client process.
pub enum SessionPlan {
    /// The nonce already has a session that is folded, because the request was repeated.
    Open(u64),
    Planned {
        session: u64,
        planned: Box<Planned>,
    },
}

/// FOLD-S1: opens a session. A repeated nonce gets the same session (the plan is blocked while the first one is in
/// flight). `session` returns the id of a new session.
pub fn open_session(
    planning: Planning<'_>,
    request: &v1::OpenSession,
    context: &Context<'_>,
    session: impl FnOnce() -> u64,
) -> Result<SessionPlan, Unplanned> {
    let nonce = &request.client_nonce;
    if nonce.len() != NONCE_BYTES {
        let why = format!(
            "its nonce has {} bytes instead of {NONCE_BYTES}",
            nonce.len()
        );
        return Err(Refusal::new(Code::Invalid, "open a session", why).into());
    }
    if let Some(session) = planning.session_of_nonce(nonce)? {
        return Ok(SessionPlan::Open(session));
    }
    let session = session();
    let opened = v1::SessionOpened {
        session,
        actor: context.caller.name().to_owned(),
        client_nonce: nonce.clone(),
        uid: context.caller.verified().map(|verified| verified.user.uid),
    };
    let planned = Box::new(fact(context, Kind::SessionOpened(opened)));
    Ok(SessionPlan::Planned { session, planned })
}

/// FOLD-S1: ends a session. The caller must ensure that no request of the session is in flight.
pub fn expire_session(context: &Context<'_>, session: u64) -> Planned {
    fact(
        context,
        Kind::SessionExpired(v1::SessionExpired { session }),
    )
}

/// FOLD-S1: ends sessions under the same condition, but keeps their results.
pub fn end_sessions(context: &Context<'_>, sessions: Vec<u64>) -> Planned {
    fact(context, Kind::SessionsEnded(v1::SessionsEnded { sessions }))
}

/// FOLD-S1: forgets the results of sessions that ended up to this LSN.
pub fn forget_results(context: &Context<'_>, until_lsn: u64) -> Planned {
    fact(
        context,
        Kind::ResultsForgotten(v1::ResultsForgotten { until_lsn }),
    )
}

/// FOLD-C1: advances log time.
pub fn tick(context: &Context<'_>) -> Planned {
    fact(context, Kind::Tick(v1::Tick {}))
}

/// FOLD-C3: records the expiry time.
pub fn expiry_noted(context: &Context<'_>, us: u64) -> Planned {
    let noted = v1::SettingChanged {
        setting: EXPIRY,
        value: Some(us),
    };
    fact(context, Kind::SettingChanged(noted))
}

/// FOLD-B3: moves the floor.
pub fn floor_moved(context: &Context<'_>, floor_lsn: u64) -> Planned {
    fact(context, Kind::FloorMoved(v1::FloorMoved { floor_lsn }))
}

/// Switches on a format. Every materializer must have reported before that it understands the format.
pub fn format_raised(context: &Context<'_>, format: u32) -> Planned {
    fact(context, Kind::FormatRaised(v1::FormatRaised { format }))
}

/// FOLD-Z2: records a signed checkpoint.
pub fn checkpoint(context: &Context<'_>, signed: Box<v1::Checkpoint>) -> Planned {
    fact(context, Kind::Checkpoint(signed))
}

/// FOLD-B0: opens a group. The plan assigns `group.group`.
pub fn open_group(context: &Context<'_>, ids: &mut Ids, group: v1::Group) -> (u64, Planned) {
    let id = ids.allocate();
    let group = Some(v1::Group { group: id, ..group });
    let planned = fact(context, Kind::GroupOpened(v1::GroupOpened { group }));
    (id, planned)
}

pub fn close_group(context: &Context<'_>, group: u64) -> Planned {
    fact(context, Kind::GroupClosed(v1::GroupClosed { group }))
}

/// FOLD-B9: records the units that were chosen for a group.
pub fn units_chosen(context: &Context<'_>, chosen: v1::UnitsChosen) -> Planned {
    fact(context, Kind::UnitsChosen(chosen))
}

/// FOLD-B1: freezes a group. From then on, commits that name extents in it are void.
pub fn group_frozen(context: &Context<'_>, frozen: v1::GroupFrozen) -> Planned {
    fact(context, Kind::GroupFrozen(frozen))
}

/// FOLD-B9: changes the units of a group. The new units must already have everything.
pub fn units_changed(context: &Context<'_>, changed: v1::UnitsChanged) -> Planned {
    fact(context, Kind::UnitsChanged(changed))
}

/// FOLD-B13: ends the conversion that began at this LSN.
pub fn conversion_ended(context: &Context<'_>, begun_lsn: u64) -> Planned {
    let ended = v1::ConversionEnded {
        begun_lsn,
        is_cancelled: false,
    };
    job_ended(context, ended)
}

/// Ends or cancels a conversion or a merge.
pub(crate) fn job_ended(context: &Context<'_>, ended: v1::ConversionEnded) -> Planned {
    fact(context, Kind::ConversionEnded(ended))
}

/// The digest of a state, and its LSN.
#[derive(Clone, Copy)]
pub struct DigestAt {
    pub lsn: u64,
    pub digest: u64,
}

/// FOLD-X4b: records the digest of a replica. Any replica can write this record, and the guard checks that it is a
/// replica.
pub fn digest_taken(shard: u64, node_id: u64, taken: DigestAt, begun_lsn: u64) -> Planned {
    let DigestAt { lsn, digest } = taken;
    let guard = Guard::Replica(v1::ReplicaGuard { shard, node_id });
    let taken = v1::DigestTaken {
        shard,
        node_id,
        lsn,
        digest,
        build: env!("CARGO_PKG_VERSION").to_owned(),
        begun_lsn,
    };
    planned(
        record(vec![Kind::DigestTaken(taken)], "", None),
        tags_of(shard),
        [guard],
        false,
    )
}

/// FOLD-X2, S4: records a snapshot. The guards check the session that stored its extents, and the groups that contain
/// them.
pub fn snapshot_taken(
    context: &Context<'_>,
    session: u64,
    taken: v1::SnapshotTaken,
) -> Result<Planned, Refusal> {
    let extents = taken.extents.iter();
    let groups: BTreeSet<(u64, u32)> = extents.map(|e| (e.group, e.generation)).collect();
    let mut tags: BTreeSet<Tag> = buckets(&taken.extents).collect();
    tags.extend(tags_of(context.shard));
    let guard = |(group, generation)| Guard::Group(v1::GroupGuard { group, generation });
    let guards = [term_guard(context), Guard::Session(session)];
    let record = record(
        vec![Kind::SnapshotTaken(taken)],
        context.caller.name(),
        None,
    );
    let planned = Planned {
        foreign: true,
        ..planned(
            record,
            tags.into_iter().collect(),
            guards.into_iter().chain(groups.into_iter().map(guard)),
            true,
        )
    };
    if planned.encoded.len() <= RECORD_BYTES_MAX {
        return Ok(planned);
    }
    let why = "it has more extents than fit into one record";
    Err(Refusal::new(Code::State, "snapshot", why))
}
