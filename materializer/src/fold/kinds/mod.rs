//! The effect of each kind of mutation on rows. Each kind has a file. A mutation never fails: if a row does not exist,
//! nothing changes.
mod access_changed;
mod acl_set;
mod attr_set;
mod branches;
mod checkpoint;
mod cluster_created;
mod content_copied;
mod content_released;
mod content_set;
mod conversions;
mod digest_taken;
mod directories_counted;
mod directory_ended;
mod exchanged;
mod extent_groups;
mod extents_reaped;
mod file_content;
mod floor_moved;
mod format_raised;
mod group_units;
mod groups;
mod held;
mod history_off;
mod holds;
mod inode;
mod lineage_started;
mod linked;
mod locked;
mod made;
mod moved;
mod parent_touched;
mod pins;
mod removed;
mod replicas;
mod rules;
mod sessions;
mod setting_changed;
mod shards;
mod slices;
mod slot_done;
mod snapshot_taken;
mod spliced;
mod stream_noted;
mod term_started;
mod totals;
mod undone;
mod xattr_set;

pub(crate) use history_off::Releasing;
pub(crate) use rules::passed_by;
pub(crate) use setting_changed::KEPT as KEPT_SETTINGS;
pub(crate) use totals::{Difference, before_row};

pub(crate) use xattr_set::after as xattrs_after;

use super::Stage;
use crate::view::ViewError;
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;

/// Applies a record. This build knows all its mutations, because that was checked before (MATERIALIZER-I5).
pub(crate) fn apply(stage: &mut Stage<'_>, record: &v1::Record) -> Result<(), ViewError> {
    for kind in record
        .mutations
        .iter()
        .filter_map(|mutation| mutation.kind.as_ref())
    {
        apply_one(stage, kind, &record.actor)?;
    }
    match &record.slot {
        Some(done) if !stage.is_overlay() => slot_done::apply(stage, done),
        _ => Ok(()),
    }
}

pub(crate) fn apply_one(stage: &mut Stage<'_>, kind: &Kind, actor: &str) -> Result<(), ViewError> {
    let branch = kind.branch();
    if branches::is_deleted(stage, branch)? {
        return Ok(());
    }
    stage.is_in_branch = branch != 0;
    stage.releasing = Releasing::of(kind);
    one(stage, kind, actor)
}

fn one(stage: &mut Stage<'_>, kind: &Kind, actor: &str) -> Result<(), ViewError> {
    match kind {
        Kind::ClusterCreated(m) => cluster_created::apply(stage, m),
        Kind::LineageStarted(m) => lineage_started::apply(stage, m),
        Kind::TermStarted(m) => term_started::apply(stage, m),
        Kind::ReplicaAdded(m) => replicas::added(stage, m),
        Kind::ReplicaRemoved(m) => replicas::removed(stage, m),
        Kind::SessionOpened(m) => sessions::opened(stage, m),
        Kind::SessionExpired(m) => sessions::expired(stage, m),
        Kind::SessionsEnded(m) => sessions::ended(stage, m),
        Kind::ResultsForgotten(m) => sessions::forgotten(stage, *m),
        // FOLD-C1: a tick has no effect except its log time. Only the primary reads a report of load.
        Kind::Tick(v1::Tick {}) | Kind::ShardLoad(_) => Ok(()),
        Kind::GroupOpened(m) => groups::opened(stage, m),
        Kind::GroupClosed(m) => groups::closed(stage, m),
        Kind::GroupFrozen(m) => groups::frozen(stage, m),
        Kind::UnitsChosen(m) => group_units::chosen(stage, m),
        Kind::UnitsChanged(m) => group_units::changed(stage, m),
        Kind::ExtentsMoved(m) => extent_groups::moved(stage, m),
        Kind::ExtentsReaped(m) => extents_reaped::apply(stage, m),
        Kind::ReapingEnded(m) => extents_reaped::ended(stage, m),
        Kind::DirectoryEnded(m) => directory_ended::apply(stage, *m),
        Kind::ConversionBegun(m) => conversions::begun(stage, m),
        Kind::ConversionEnded(m) => conversions::ended(stage, *m),
        Kind::DigestTaken(m) => digest_taken::apply(stage, m),
        Kind::Checkpoint(m) => checkpoint::apply(stage, m),
        Kind::SnapshotTaken(m) => snapshot_taken::apply(stage, m),
        Kind::FloorMoved(m) => floor_moved::apply(stage, m),
        Kind::SettingChanged(m) => setting_changed::apply(stage, m, actor),
        Kind::AccessChanged(m) => access_changed::apply(stage, m),
        Kind::PinSet(m) => pins::set(stage, m),
        Kind::PinAdvanced(m) => pins::advanced(stage, m),
        Kind::PinRemoved(m) => pins::removed(stage, m),
        Kind::StreamNoted(m) => stream_noted::apply(stage, m),
        Kind::BranchCleared(m) => branches::cleared(stage, *m),
        Kind::FormatRaised(m) => format_raised::apply(stage, *m),
        Kind::Made(m) => made::apply(stage, m),
        Kind::Removed(m) => removed::apply(stage, m),
        Kind::Moved(m) => moved::apply(stage, m),
        Kind::Exchanged(m) => exchanged::apply(stage, m),
        Kind::DirectoriesCounted(m) => directories_counted::apply(stage, *m),
        Kind::Held(m) => held::held(stage, *m),
        Kind::LetGo(m) => held::let_go(stage, *m),
        Kind::Locked(m) => locked::apply(stage, m),
        Kind::Linked(m) => linked::apply(stage, m),
        Kind::ContentSet(m) => content_set::apply(stage, m),
        Kind::Spliced(m) => spliced::apply(stage, m),
        Kind::ContentReleased(m) => content_released::apply(stage, m),
        Kind::ContentCopied(m) => content_copied::apply(stage, m),
        Kind::AttrSet(m) => attr_set::apply(stage, m),
        Kind::XattrSet(m) => xattr_set::apply(stage, m),
        Kind::AclSet(m) => acl_set::apply(stage, m),
        Kind::ParentTouched(m) => parent_touched::apply(stage, m),
        Kind::Undone(m) => undone::apply(stage, m),
        Kind::TotalsCounted(m) => rules::count(stage, *m).map(drop),
        Kind::RulesSet(m) => rules::set(stage, m),
        Kind::Reserved(m) => rules::reserve(stage, *m),
        Kind::ShardsSet(m) => shards::set(stage, m),
        Kind::SlicesSet(m) => slices::set(stage, m),
        Kind::BucketsSet(m) => slices::set_buckets(stage, m),
        Kind::ShardsLocked(m) => shards::locked(stage, m),
        Kind::ShardsUnlocked(m) => shards::unlocked(stage, m),
    }
}

/// Returns whether a mutation belongs to CONTROL, which every materializer folds (FOLD-G2).
pub(crate) fn is_control(kind: &Kind) -> bool {
    match kind {
        Kind::ClusterCreated(_)
        | Kind::LineageStarted(_)
        | Kind::TermStarted(_)
        | Kind::ReplicaAdded(_)
        | Kind::ReplicaRemoved(_)
        | Kind::SessionOpened(_)
        | Kind::SessionExpired(_)
        | Kind::SessionsEnded(_)
        | Kind::ResultsForgotten(_)
        | Kind::Tick(_)
        | Kind::GroupOpened(_)
        | Kind::GroupClosed(_)
        | Kind::GroupFrozen(_)
        | Kind::UnitsChosen(_)
        | Kind::UnitsChanged(_)
        | Kind::DigestTaken(_)
        | Kind::Checkpoint(_)
        | Kind::SnapshotTaken(_)
        | Kind::FloorMoved(_)
        | Kind::SettingChanged(_)
        | Kind::AccessChanged(_)
        | Kind::PinSet(_)
        | Kind::PinAdvanced(_)
        | Kind::PinRemoved(_)
        | Kind::StreamNoted(_)
        | Kind::BranchCleared(_)
        | Kind::ConversionBegun(_)
        | Kind::ConversionEnded(_)
        | Kind::ShardsSet(_)
        | Kind::ShardsLocked(_)
        | Kind::ShardsUnlocked(_)
        | Kind::ShardLoad(_)
        | Kind::SlicesSet(_)
        | Kind::BucketsSet(_)
        | Kind::FormatRaised(_) => true,
        Kind::Made(_)
        | Kind::Removed(_)
        | Kind::Moved(_)
        | Kind::Exchanged(_)
        | Kind::DirectoriesCounted(_)
        | Kind::Held(_)
        | Kind::LetGo(_)
        | Kind::Locked(_)
        | Kind::Linked(_)
        | Kind::ContentSet(_)
        | Kind::Spliced(_)
        | Kind::ContentReleased(_)
        | Kind::ContentCopied(_)
        | Kind::ExtentsMoved(_)
        | Kind::ExtentsReaped(_)
        | Kind::ReapingEnded(_)
        | Kind::DirectoryEnded(_)
        | Kind::AttrSet(_)
        | Kind::XattrSet(_)
        | Kind::AclSet(_)
        | Kind::Undone(_)
        | Kind::TotalsCounted(_)
        | Kind::RulesSet(_)
        | Kind::Reserved(_)
        | Kind::ParentTouched(_) => false,
    }
}

/// Returns whether the record is the one that brings the first settings (FOLD-T0).
pub(crate) fn is_genesis(record: &v1::Record) -> bool {
    let is_it = |mutation: &v1::Mutation| matches!(mutation.kind, Some(Kind::ClusterCreated(_)));
    record.mutations.iter().any(is_it)
}
