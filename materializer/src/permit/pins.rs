//! Decides how much of a pin a user may see, and which files it keeps readable (FOLD-K7).
use super::bits::Node;
use super::reads;
use super::who::Who;
use crate::read::{self, At};
use crate::state::pins;
use crate::state::walk::{self, store_failed};
use dfs_rpc::caller::Caller;
use dfs_wire::Refusal;
use dfs_wire::objects::EVENT_TARGET;
use dfs_wire::v1::{self, NamedPinKind, UserRole};

/// Returns the part of a pin that the user may see. `is_named`: the request has its name.
pub(crate) fn visible_pin(
    head: At<'_>,
    user: Option<&Caller>,
    pin: v1::NamedPin,
    is_named: bool,
) -> Option<v1::NamedPin> {
    let Some(who) = user.and_then(Who::of) else {
        return Some(pin);
    };
    if pin.owner_uid == Some(who.user.uid) || who.user.role().includes(UserRole::Operate) {
        return Some(pin);
    }
    // A gateway checks the targets that a bucket names.
    if who.is_gateway() && pin.kind() == NamedPinKind::Consumer && pin.settings == EVENT_TARGET {
        return Some(pin);
    }
    let is_point = pin.kind().is_point();
    if who.user.role().includes(UserRole::Observe) || (is_point && finds(head, who, &pin)) {
        return Some(v1::NamedPin {
            settings: Default::default(),
            position: Default::default(),
            ..pin
        });
    }
    // Everybody can read `@snap/NAME`, with the permissions of that LSN.
    (is_named && is_point).then(|| v1::NamedPin {
        kind: pin.kind,
        name: pin.name,
        lsn: pin.lsn,
        created_lsn: pin.created_lsn,
        ..v1::NamedPin::default()
    })
}

/// Returns whether the user can find the entry of a pin today, so that its path reveals nothing.
fn finds(head: At<'_>, who: Who<'_>, pin: &v1::NamedPin) -> bool {
    let request = v1::StatRequest {
        path: Some(path_of(pin)),
        ..v1::StatRequest::default()
    };
    reads::stat(head, who, &request).is_ok()
}

/// Returns whether a point pin lets a file of its LSN count as removed, if the file cannot be followed to the present. A pin
/// that was made later does so only below its path. Otherwise a user could pin an own directory in the past, and so read
/// any file again that was renamed and closed to this user since.
pub(crate) fn is_in_snapshot(at: At<'_>, tree: u64, file: &v1::Entry) -> Result<bool, Refusal> {
    let mut points = pins::of_kinds(at.snapshot, NamedPinKind::is_point).map_err(store_failed)?;
    points.retain(|pin| pin.lsn == at.lsn);
    if points.iter().any(|pin| pin.created_lsn == pin.lsn) {
        return Ok(true);
    }
    let mut way = walk::above(&at, tree, file.parent)?.unwrap_or_default();
    way.push(file.inode);
    Ok(points.iter().any(|pin| {
        let top = read::stat(at, &path_of(pin), false);
        top.is_ok_and(|top| way.contains(&top.inode))
    }))
}

/// Returns whether the user owned a directory above a file of the past, and still does. Such a user could pin it.
pub(crate) fn could_pin(
    at: At<'_>,
    who: Who<'_>,
    tree: u64,
    file: &v1::Entry,
) -> Result<bool, Refusal> {
    for directory in walk::above(&at, tree, file.parent)?.unwrap_or_default() {
        let is_own = |state: At<'_>| -> Result<bool, Refusal> {
            let entry = walk::entry_of(&state, tree, directory)?.map(|row| row.value);
            Ok(entry.is_some_and(|it| it.inode == directory && who.owns(Node::from(&it))))
        };
        if is_own(at)? && is_own(At::head(at.snapshot))? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn path_of(pin: &v1::NamedPin) -> v1::Path {
    v1::Path {
        tree: pin.tree,
        base_inode: 0,
        path: pin.path.clone(),
    }
}
