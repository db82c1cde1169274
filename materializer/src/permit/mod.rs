//! Decides what a verified user may do (FOLD-M rules). Other callers, and administrators, may do everything.
//!
//! - `bits`: mode bits and ACLs
//! - `who`: the user with the grants of one request, and the words of refusals
//! - `way`: follows a path, with the permission to search each directory
//! - `target`: an entry that a change names, and the rules for its name and its owner
//! - `changes`, `subtree`: every mutation
//! - `feed`: the events that a user may see
//! - `watches`: the inodes and names that a user may watch
//! - `reads`: stats and listings, now and in the past
//! - `history`: the versions and earlier names of a path that a user may see
//! - `pins`: the pins that a user may see
//! - `undo`: the changes that a user may undo, and the entries that a user may restore
//! - `objects`: the permissions for keys of buckets
//! - `requests`: the role that each request needs
//! - `machines`: the requests that a trusted machine may send, for itself and for users
//! - `explain`: answers `dfsctl policy can`
mod bits;
mod changes;
mod explain;
mod feed;
mod history;
mod machines;
mod objects;
mod pins;
mod reads;
mod requests;
mod subtree;
mod target;
mod undo;
mod watches;
mod way;
mod who;

#[cfg(test)]
pub(crate) mod tests;

pub(crate) use bits::{SET_GID, SET_IDS};
pub(crate) use changes::{Permitted, change};
pub(crate) use explain::explain;
pub(crate) use machines::check_machine;
pub(crate) use objects::Rights;
pub(crate) use pins::{could_pin, is_in_snapshot, visible_pin};
pub(crate) use reads::{Looked, check_moved, check_test_lock, followed, list, stat};
pub(crate) use requests::{check_role, foreign_session, has_default_owner, own_by_default};
pub(crate) use watches::{hide_names, may_watch};
pub(crate) use who::Who;
