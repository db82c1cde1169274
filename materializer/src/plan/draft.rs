//! A plan that is being made. The mutations come first, and the header follows from them.
use super::{Context, Planned};
use crate::fold::kinds::is_control;
use bytes::Bytes;
use dfs_wire::limits::RECORD_BYTES_MAX;
use dfs_wire::v1::guard::Guard;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::v1::slot_result::Outcome;
use dfs_wire::{Code, Refusal, Tag, v1};
use prost::Message;
use std::collections::BTreeSet;
use std::fmt::Display;

/// The content of a plan for the namespace.
#[derive(Default)]
pub(crate) struct RecordDraft {
    pub(crate) mutations: Vec<Kind>,
    pub(crate) done: v1::Done,
    pub(crate) operation: Option<v1::OperationId>,
    /// The guards in addition to the planner's own term (FOLD-G1): sessions, groups with their generation, and LSNs
    /// that were read.
    pub(crate) sessions: BTreeSet<u64>,
    pub(crate) groups: BTreeSet<(u64, u32)>,
    pub(crate) readable_lsn: Option<u64>,
    pub(crate) kept_from_lsn: Option<u64>,
    /// The same for a plan that brings back several versions.
    pub(crate) readable_lsns: BTreeSet<u64>,
    /// The buckets of the block map that contain extents which the plan refers to or releases.
    pub(crate) buckets: BTreeSet<Tag>,
    pub(crate) exempt: Exempt,
}

/// The parts of the rules of directories that do not apply to a plan (FOLD-Q3).
#[derive(Clone, Copy, Default)]
pub(crate) struct Exempt {
    /// It moves locked files only between the places for versions in their bucket.
    pub(crate) moves_versions: bool,
    pub(crate) bypasses_governance: bool,
    /// It has checked the change of a lock itself.
    pub(crate) sets_lock: bool,
    /// Its splices store the same bytes in another place.
    pub(crate) keeps_bytes: bool,
    /// It deletes or expires a version, for which it may have to make entries, or it joins parts that are removed afterwards.
    pub(crate) frees_room: bool,
}

impl RecordDraft {
    pub(crate) fn push(&mut self, kind: Kind) {
        self.mutations.push(kind);
    }

    /// Updates the parent of an entry that is added or removed: its time, and its number of children.
    pub(crate) fn touch(&mut self, tree: u64, inode: u64, mtime_ns: i64, children: i32) {
        let touched = v1::ParentTouched {
            tree,
            inode,
            mtime_ns,
            children,
            rewind: None,
        };
        self.push(Kind::ParentTouched(touched));
    }

    pub(crate) fn begins_by_vacating(&self, parent: u64, name: &[u8]) -> bool {
        match self.mutations.first() {
            Some(Kind::Removed(it)) => it.parent == parent && it.name == name,
            Some(Kind::Moved(it)) => {
                it.from_parent == parent && it.from_name == name && it.to_parent != parent
            }
            _ => false,
        }
    }

    /// Notes the extents that this record adds or removes.
    pub(crate) fn blocks(&mut self, content: &v1::Content) {
        self.buckets.extend(buckets(&content.extents));
    }

    fn foreign(&self) -> Vec<Guard> {
        #[cfg(test)]
        if crate::mutants::on(crate::mutants::Mutant::GuardsLeftOut) {
            return Vec::new();
        }
        let sessions = self.sessions.iter().map(|session| Guard::Session(*session));
        let groups = self.groups.iter().map(|(group, generation)| {
            Guard::Group(v1::GroupGuard {
                group: *group,
                generation: *generation,
            })
        });
        let readable = self.readable_lsn.iter().chain(&self.readable_lsns);
        let readable = readable.copied().map(Guard::ReadableLsn);
        let kept = self.kept_from_lsn.map(Guard::KeptFromLsn);
        sessions.chain(groups).chain(readable).chain(kept).collect()
    }

    fn tags(&self, shard: u64) -> Vec<Tag> {
        let mut tags = BTreeSet::from([Tag::shard(shard)]);
        if self.mutations.iter().any(is_skeleton) {
            tags.insert(Tag::SKELETON);
        }
        if self.mutations.iter().any(is_control) {
            tags.insert(Tag::CONTROL);
        }
        tags.extend(&self.buckets);
        tags.into_iter().collect()
    }

    /// Completes the plan, in the planner's own term and with the result for the slot.
    pub(crate) fn finish(
        self,
        what: &(impl Display + ?Sized),
        context: &Context<'_>,
    ) -> Result<Planned, Refusal> {
        let foreign = self.foreign();
        let tags = self.tags(context.shard);
        let slot = context
            .slot
            .map(|slot| done_in(slot, Outcome::Done(self.done)));
        let mut record = record_of(context, self.mutations, slot);
        record.operation = self.operation;
        let planned = Planned {
            done: self.done,
            foreign: !foreign.is_empty(),
            ..planned(
                record,
                tags,
                [term_guard(context)].into_iter().chain(foreign),
                true,
            )
        };
        check_size(what, &planned)?;
        Ok(planned)
    }
}

pub(super) fn check_size(what: &(impl Display + ?Sized), planned: &Planned) -> Result<(), Refusal> {
    if planned.encoded.len() <= RECORD_BYTES_MAX {
        return Ok(());
    }
    let why = format!(
        "its record would have {} bytes, and at most {RECORD_BYTES_MAX} are allowed",
        planned.encoded.len()
    );
    Err(Refusal::new(Code::Invalid, what.to_string(), why))
}

/// Returns the tags that extents need, which are their buckets of the block map (FOLD-B2).
pub(crate) fn buckets<'a>(
    extents: impl IntoIterator<Item = &'a v1::ExtentRef>,
) -> impl Iterator<Item = Tag> {
    let stored = extents.into_iter().filter_map(|extent| extent.extent);
    stored.map(|id| Tag::blocks(id.session))
}

fn is_skeleton(kind: &Kind) -> bool {
    let directory = v1::Kind::Directory;
    match kind {
        Kind::Made(made) => made.kind() == directory,
        Kind::Removed(removed) => removed.kind() == directory,
        Kind::Moved(moved) => moved.kind() == directory,
        Kind::DirectoryEnded(_) => true,
        Kind::Exchanged(exchanged) => {
            [exchanged.first_kind(), exchanged.second_kind()].contains(&directory)
        }
        _ => false,
    }
}

pub(crate) fn term_guard(context: &Context<'_>) -> Guard {
    Guard::Term(v1::TermGuard {
        shard: context.shard,
        term: context.term,
    })
}

fn done_in(slot: v1::SlotUse, outcome: Outcome) -> v1::SlotDone {
    v1::SlotDone {
        session: slot.session,
        shard: slot.shard,
        slot: slot.slot,
        seq: slot.seq,
        attempt: slot.attempt,
        result: Some(v1::SlotResult {
            outcome: Some(outcome),
        }),
    }
}

/// Plans a record that changes only the slot (FOLD-S3).
pub(crate) fn refused(
    slot: v1::SlotUse,
    term: v1::TermGuard,
    actor: &str,
    refusal: &Refusal,
) -> Planned {
    // These causes exist only from format 12 or 13 on, so every replica stores them.
    let is_recorded = matches!(
        refusal.state_cause(),
        v1::StateCause::PatchesFull
            | v1::StateCause::TooManyExtents
            | v1::StateCause::TooManyLocks
            | v1::StateCause::QuotaExceeded
            | v1::StateCause::ObjectLocked
    );
    let recorded = v1::Refusal {
        found_kind: 0,
        state_cause: if is_recorded {
            refusal.get().state_cause
        } else {
            0
        },
        ..refusal.get().clone()
    };
    let done = done_in(slot, Outcome::Refusal(recorded));
    let record = record(Vec::new(), actor, Some(done));
    planned(
        record,
        vec![Tag::shard(term.shard)],
        [Guard::Term(term)],
        true,
    )
}

pub(crate) fn record(kinds: Vec<Kind>, actor: &str, slot: Option<v1::SlotDone>) -> v1::Record {
    let mutations = kinds
        .into_iter()
        .map(|kind| v1::Mutation { kind: Some(kind) })
        .collect();
    v1::Record {
        mutations,
        actor: actor.to_owned(),
        slot,
        verified: None,
        operation: None,
    }
}

/// Makes the record of a change that a user may have asked for. Verified users exist only from format 11 on.
pub(crate) fn record_of(
    context: &Context<'_>,
    kinds: Vec<Kind>,
    slot: Option<v1::SlotDone>,
) -> v1::Record {
    v1::Record {
        verified: dfs_rpc::audit::verified_actor(context.caller),
        ..record(kinds, context.caller.name(), slot)
    }
}

/// Makes a plan from its parts. `tags` must be sorted.
pub(crate) fn planned(
    record: v1::Record,
    tags: Vec<Tag>,
    guards: impl IntoIterator<Item = Guard>,
    ordered: bool,
) -> Planned {
    let guards = guards
        .into_iter()
        .map(|guard| v1::Guard { guard: Some(guard) })
        .collect();
    let guards = v1::Guards { guards };
    Planned {
        encoded: Bytes::from(record.encode_to_vec()),
        guards_encoded: Bytes::from(guards.encode_to_vec()),
        record,
        tags,
        guards,
        ordered,
        foreign: false,
        prepares: false,
        done: v1::Done::default(),
    }
}
