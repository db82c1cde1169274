//! Keeps the outcome of a conflict from giving users rights that neither cluster has given them.

use dfs_wire::modes::SET_IDS;

use super::backlog::Change;
use super::nodes::Node;
use super::write::{Action, Write};
use crate::entry::Entry;

pub(super) const GROUP_AND_OTHERS: u32 = 0o077;

/// Returns the write that gives an entry a mode in both clusters.
pub(super) fn with_mode(node: &Node, mode: u32) -> Option<Write> {
    let place = node.row.places.first()?.clone();
    Some(Write {
        is_sent: true,
        ..Write::at(node, place, Action::Touch { mode }, node.row.clone())
    })
}

/// Returns the write that closes the winner of a join as far as a later `chmod` has closed the loser. It opens nothing, because
/// that mode was meant for other bytes.
pub(super) fn closing(winner: &Node, loser: &Node) -> Option<Write> {
    const READ_AND_WRITE: u32 = 0o666;
    const OWNER_RUNS: u32 = 0o100;
    let entry = winner.entry.as_ref()?;
    let mode = entry.mode & (loser.entry.as_ref()?.mode | OWNER_RUNS);
    let is_later =
        loser.waiting.in_place.access && loser.waiting.access_us > winner.waiting.access_us;
    (entry.is_file() && is_later && (entry.mode ^ mode) & READ_AND_WRITE != 0)
        .then(|| with_mode(winner, mode))?
}

/// Returns whether two directories must not become one, because that could open one of them. For those of the first copy,
/// their entries decide (`own_entries.rs`).
pub(super) fn stay_apart(one: &Node, other: &Node) -> bool {
    let entries = one.entry.as_ref().zip(other.entry.as_ref());
    one.is_newer_than_first_copy()
        && other.is_newer_than_first_copy()
        && entries.is_some_and(|(one, other)| {
            one.is_directory() && (one.may_hide_more_than(other) || other.may_hide_more_than(one))
        })
}

/// Returns whether permissions that a directory had before it was paired are outdated, and would open its partner
/// until the later ones arrive. A join has given that one the present permissions already.
pub(super) fn reopens(own: &Node, change: &Change, earlier: &Entry, partner: &Node) -> bool {
    let is_closer = |it: &Entry| it.is_directory() && it.may_hide_more_than(earlier);
    let is_before_pairing = change.parts.names || change.lsn() <= own.row.bytes_lsn;
    is_before_pairing && own.later.in_place.access && partner.entry.as_ref().is_some_and(is_closer)
}

/// Closes a directory to the users whom `limit` may keep out. Only root stays if the owners differ too, because an owner can
/// open it again.
pub(super) fn limited_by(mut directory: Entry, limit: &Entry) -> Entry {
    directory.mode &= limit.mode | !GROUP_AND_OTHERS;
    if limit.may_hide_more_than(&directory) {
        directory.mode &= !GROUP_AND_OTHERS;
        if directory.uid != limit.uid {
            directory.uid = 0;
        }
    }
    directory
}

/// Returns whether a file would run with the rights of an owner or a group, while `written` does not.
pub(super) fn lends_more(file: &Entry, written: &Entry) -> bool {
    let lent = |it: &Entry| (it.mode & SET_IDS, it.uid, it.gid);
    file.is_file() && file.mode & SET_IDS != 0 && lent(file) != lent(written)
}

/// Returns the write that clears the set-uid and set-gid bits of a file that is about to get the bytes of `written`.
pub(super) fn clearing(node: &Node, written: &Entry) -> Option<Write> {
    let entry = node.entry.as_ref().filter(|it| lends_more(it, written))?;
    with_mode(node, entry.mode & !SET_IDS)
}
