//! Decides how much of a pin a user may see (FOLD-K7).
use super::reads;
use super::who::Who;
use crate::read::At;
use dfs_rpc::caller::Caller;
use dfs_wire::v1::{self, UserRole};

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
    if pin.owner_uid == Some(who.user.uid) || who.user.role() >= UserRole::Operate {
        return Some(pin);
    }
    let is_point = pin.kind().is_point();
    if who.user.role() >= UserRole::Observe || (is_point && finds(head, who, &pin)) {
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
        ..v1::NamedPin::default()
    })
}

/// Returns whether the user can find the entry of a pin today, so that its path reveals nothing.
fn finds(head: At<'_>, who: Who<'_>, pin: &v1::NamedPin) -> bool {
    let request = v1::StatRequest {
        path: Some(v1::Path {
            tree: pin.tree,
            base_inode: 0,
            path: pin.path.clone(),
        }),
        ..v1::StatRequest::default()
    };
    reads::stat(head, who, &request).is_ok()
}
