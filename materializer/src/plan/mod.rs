//! Plans turn a request into mutations or a refusal, based on the folded state and the plans in flight (FOLD P, S).
mod acl;
mod draft;
mod earlier;
mod ids;
mod ops;
mod overlay;
mod seen;
mod totals;

#[cfg(test)]
mod attributes_tests;
#[cfg(test)]
mod audit_tests;
#[cfg(test)]
mod branches_tests;
#[cfg(test)]
mod compressed_tests;
#[cfg(test)]
mod held_tests;
#[cfg(test)]
mod locks_tests;
#[cfg(test)]
pub(crate) mod merge_tests;
#[cfg(test)]
pub(crate) mod pins_tests;
#[cfg(test)]
mod posix_tests;
#[cfg(test)]
pub(crate) mod quota_tests;
#[cfg(test)]
mod ranges_tests;
#[cfg(test)]
mod reach_tests;
#[cfg(test)]
mod settings_tests;
#[cfg(test)]
mod stream_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod undo_tests;

pub(crate) mod carry;
pub mod control;
mod leftover;
pub(crate) mod lineage;
pub mod moves;
mod newcomer;
pub(crate) mod pins;
mod reach;
pub(crate) mod reap;
mod retention;
pub(crate) mod shards;
pub(crate) mod slices;

pub(crate) use draft::refused;
pub(crate) use earlier::Earlier;
pub use ids::Ids;
pub use leftover::{do_leftover, leftover};
pub(crate) use newcomer::opening;
pub(crate) use ops::merge::{Merged, replace_extents};
pub(crate) use ops::safe_mode;
pub use overlay::Overlay;
pub(crate) use reach::Reach;
pub use retention::{Retention, next_floor};

use crate::permit;
use crate::read::{self, At};
use crate::view::Read;
use bytes::Bytes;
use dfs_rpc::caller::Caller;
use dfs_wire::{Refusal, Tag, v1};

/// Identifies a plan in flight. The caller chooses the numbers, which increase in the order of planning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PlanId(pub u64);

/// The state that a plan is based on: the folded state, and the planner's own frames in flight over it (FOLD-P1).
#[derive(Clone, Copy)]
pub struct Planning<'a> {
    pub overlay: &'a Overlay,
    /// The newest folded state. It includes at least the planner's own `TermStarted` (FOLD-T2).
    pub folded: &'a dyn Read,
}

/// The term of a plan, and the client that it is for.
pub struct Context<'a> {
    pub shard: u64,
    pub term: u64,
    pub caller: &'a Caller,
    /// The time of the planner's clock in ns since the epoch. It is used only for times that the request does not
    /// specify.
    pub now_ns: i64,
    /// Retentions of objects end by this time, in µs since the epoch. It does not follow a jump of clocks (FOLD-C3).
    pub expiry_us: u64,
    /// The slot whose result the record contains. `None` if no client requested the record.
    pub slot: Option<v1::SlotUse>,
    pub settings: &'a v1::Settings,
    /// The log units as the sequencer has last listed them.
    pub units: &'a [v1::UnitRef],
}

/// The data to append: one record, and the contents of its frame's header.
#[derive(Clone, Debug, PartialEq)]
pub struct Planned {
    pub record: v1::Record,
    /// The record in the encoding in which it is sent.
    pub encoded: Bytes,
    /// The tags in ascending order.
    pub tags: Vec<Tag>,
    /// All guards. The guard of the planner's own term comes first.
    pub guards: v1::Guards,
    /// `guards` in the encoding in which they are sent. Records share a frame only if these bytes and the tags are
    /// equal.
    pub guards_encoded: Bytes,
    /// True if the frame counts in the header's `order` (FOLD-X5). This applies to every frame in the planner's own
    /// term, but not to `TermStarted` or digests.
    pub ordered: bool,
    /// True if there are guards in addition to the planner's own term. Then the keys are locked, and the overlay does
    /// not show the changes (FOLD-P1).
    pub foreign: bool,
    /// True if the record only prepares the request, which must be planned again when it is folded (FOLD-Q2).
    pub prepares: bool,
    pub done: v1::Done,
}

/// Why nothing was planned.
#[derive(Clone, Debug, PartialEq)]
pub enum Unplanned {
    /// The refusal must be sent only after all earlier plans in flight are folded (FOLD-P3). Then plan again. If
    /// nothing was in flight, send the refusal immediately.
    Refused(Refusal),
    /// This plan has locked a key until it is folded (FOLD-P1). Plan again after that.
    Blocked(PlanId),
}

impl From<Refusal> for Unplanned {
    fn from(refusal: Refusal) -> Unplanned {
        Unplanned::Refused(refusal)
    }
}

/// The entry at `Copy.from` at a past LSN. The caller reads it for a copy.
#[derive(Clone, Debug, PartialEq)]
pub struct CopySource {
    pub(crate) lsn: u64,
    /// The entry with its content. For a large content, it contains only the last extents.
    pub(crate) entry: v1::Entry,
    /// Refers to the extents before these (FOLD-W5).
    pub(crate) source: Option<v1::ContentSource>,
    /// The LSN of the folded state in which its extents were found (FOLD-K9).
    pub(crate) folded_lsn: u64,
}

impl CopySource {
    /// # Errors
    /// The same as for [`read::stat`].
    pub fn read(at: At<'_>, path: &v1::Path) -> Result<CopySource, Refusal> {
        let (entry, source) = read::stat_to_copy(at, path)?;
        Ok(CopySource {
            lsn: at.lsn,
            entry,
            source,
            folded_lsn: at.snapshot.stamp.lsn,
        })
    }
}

/// Plans a mutation of the namespace. `source` is used only by a copy whose view is in the past. Without it, a copy
/// uses the current state.
pub fn mutate(
    planning: Planning<'_>,
    request: &v1::Mutate,
    source: Option<&CopySource>,
    context: &Context<'_>,
    ids: &mut Ids,
) -> Result<Planned, Unplanned> {
    let permitted = permit::change(planning, request, source, context)?;
    let permitted = permitted.as_ref();
    let mut plan = ops::Plan {
        planning,
        context,
        ids,
        permitted,
        mode_not_chosen: request.mode_not_chosen,
        has_default_owner: permit::has_default_owner(context.caller, request),
        operation_id: request.operation,
        stream: request.stream.as_deref(),
    };
    let instead = permitted.and_then(|permitted| permitted.instead.as_ref());
    ops::plan(&mut plan, instead.unwrap_or(request), source)
}
