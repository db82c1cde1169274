//! Decides whether contents that are overwritten or removed stay in the history (FOLD-K8).
use super::pins;
use crate::fold::Stage;
use crate::state::keys::{self, letter};
use crate::state::rows::Versioned;
use crate::state::values::{EntryValue, HistoryOffValue, PlaceValue};
use crate::state::{ROOT_INODE, history_off};
use crate::view::{Keyspace, ViewError};
use dfs_wire::limits::PATH_BYTES_MAX;
use dfs_wire::pins::{HISTORY_ATTRIBUTE, HISTORY_OFF};
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;

/// Says what happens to the contents that a mutation releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Releasing {
    Kept,
    Forgotten,
    /// This directory decides. It is read only if the mutation releases something.
    In {
        tree: u64,
        directory: u64,
    },
}

impl Releasing {
    pub(crate) fn of(kind: &Kind) -> Releasing {
        let (tree, directory) = match kind {
            Kind::Removed(m) => (m.tree, m.parent),
            Kind::ContentSet(m) => (m.tree, m.parent),
            Kind::Spliced(m) => (m.tree, m.parent),
            _ => return Releasing::Kept,
        };
        Releasing::In { tree, directory }
    }
}

/// Returns whether the contents that the present mutation releases are forgotten.
pub(super) fn forgets(stage: &mut Stage<'_>) -> Result<bool, ViewError> {
    if let Releasing::In { tree, directory } = stage.releasing {
        let is_used = history_off(&stage.read())?.is_some();
        let is_off = is_used && is_off_in(stage, tree, directory)?;
        decide(stage, is_off)?;
    }
    Ok(stage.releasing == Releasing::Forgotten)
}

/// Does the same for the files below a directory that the present mutation removes.
pub(super) fn forgets_below(
    stage: &mut Stage<'_>,
    directory: &EntryValue,
) -> Result<bool, ViewError> {
    if let Some(is_off) = says_off(&directory.xattrs) {
        decide(stage, is_off)?;
    }
    forgets(stage)
}

/// Decides for the rest of the present mutation.
pub(super) fn decide(stage: &mut Stage<'_>, is_off: bool) -> Result<(), ViewError> {
    if !is_off {
        stage.releasing = Releasing::Kept;
        return Ok(());
    }
    stage.releasing = Releasing::Forgotten;
    let noted = HistoryOffValue {
        forgotten_lsn: stage.lsn,
        ..history_off(&stage.read())?.unwrap_or_default()
    };
    stage.put(Keyspace::Control, &[letter::HISTORY_OFF], Some(&noted))
}

/// Notes that directories must be asked from now on, if these attributes turn history off.
pub(super) fn attributes_set(stage: &mut Stage<'_>, set: &[v1::Xattr]) -> Result<(), ViewError> {
    if stage.is_overlay() || says_off(set) != Some(true) || history_off(&stage.read())?.is_some() {
        return Ok(());
    }
    pins::note_use(stage)?;
    let noted = HistoryOffValue::default();
    stage.put(Keyspace::Control, &[letter::HISTORY_OFF], Some(&noted))
}

/// Notes a record that removes extents from the block map, also in an overlay (FOLD-K9).
pub(super) fn reaping(stage: &mut Stage<'_>) -> Result<(), ViewError> {
    let Some(mut noted) = history_off(&stage.read())? else {
        return Ok(());
    };
    noted.reaped_lsn = stage.lsn;
    stage.put(Keyspace::Control, &[letter::HISTORY_OFF], Some(&noted))
}

fn says_off(xattrs: &[v1::Xattr]) -> Option<bool> {
    let found = xattrs.iter().find(|it| it.name == HISTORY_ATTRIBUTE);
    found.map(|xattr| xattr.value == HISTORY_OFF)
}

/// Asks the directory, and then those above it. A file that was named by its inode has no directory, and keeps its history.
fn is_off_in(stage: &mut Stage<'_>, tree: u64, directory: u64) -> Result<bool, ViewError> {
    let mut at = directory;
    for _ in 0..=PATH_BYTES_MAX {
        let key = keys::control(letter::PLACE, &[tree, at]);
        let place = match stage.row::<PlaceValue>(Versioned::Skeleton, &key)? {
            _ if at == ROOT_INODE => PlaceValue::default(),
            Some(place) if place.value.detached => return Ok(place.value.is_forgotten),
            Some(place) => place.value,
            None => break,
        };
        let key = keys::entry(tree, place.parent, &place.name);
        let entry = stage.row::<EntryValue>(Versioned::Namespace, &key)?;
        match entry.and_then(|entry| says_off(&entry.value.xattrs)) {
            Some(is_off) => return Ok(is_off),
            None if at == ROOT_INODE => break,
            None => at = place.parent,
        }
    }
    Ok(false)
}
