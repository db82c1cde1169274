//! Reads return everything that a request can see at one LSN of one snapshot (FOLD-R1).
mod at;
mod branch;
mod entry;
mod feed;
mod forgotten;
mod history;
mod inverse;
mod known;
mod list;
mod moment;
mod pins;
mod references;
mod same_bytes;
mod search;
mod settings;
mod space;
mod standing;
mod stat;
mod trail;
mod tree;
mod undo;
mod version;
mod voids;
mod watches;

#[cfg(test)]
mod history_tests;
#[cfg(test)]
mod tests;

pub use at::At;
pub(crate) use branch::{branch_changes, fork_of};
pub(crate) use feed::{FeedQuery, FeedSight, LIST_AGAIN, Logged, add_lineage, check_lineage};
pub(crate) use history::History;
pub(crate) use inverse::{Inverse, UndoStep, undo_steps};
pub(crate) use known::{EXTENTS_MAX, known};
pub use list::list;
pub(crate) use list::list_located;
pub use moment::{Moment, moment_of, resolve_time};
pub(crate) use moment::{check_floor, check_readable, predates_renewal, readable_at};
pub(crate) use pins::{pins, range_pins};
pub(crate) use references::references;
pub(crate) use same_bytes::sum_of;
pub(crate) use search::{Sought, StoredIn, search};
pub use settings::{setting_history, settings};
pub use space::space;
pub(crate) use space::space_with_shares;
pub(crate) use standing::{Passage, Sight};
pub use stat::{answer_stat, stat, stat_with_xattrs};
pub(crate) use stat::{stat_located, stat_to_copy};
pub(crate) use trail::{MOVES_MAX, Step, Trail};
pub(crate) use tree::{entries_after, entry_at};
pub(crate) use undo::{Lister, UNDO_RECORDS_MAX, UndoQuery, Window};
pub(crate) use version::{Name, OldBytes, Version};
pub(crate) use voids::void_records;
pub use voids::voids;
pub(crate) use watches::{Recent, Watches, hide_name};
