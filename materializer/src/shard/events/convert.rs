//! Records that extents have moved to another group (FOLD-B8), or were merged (FOLD-B17). `machinery/converting.rs` and
//! `machinery/merging.rs` have stored the bytes before.
use crate::failure::Failure;
use crate::plan::{Planning, Unplanned, moves, replace_extents};
use crate::shard::Shard;
use crate::shard::records::PendingAnswer;
use crate::shard::requests::{OpId, Work};
use dfs_wire::v1;

impl<A> Shard<A> {
    pub(super) fn record_stored(&mut self, id: OpId) -> Result<(), Failure> {
        let folded = self.folded.clone();
        let planned = self.planned(id, |op, primary, context| {
            let planning = Planning {
                overlay: &primary.overlay,
                folded: &folded,
            };
            match &op.work {
                Work::Move(moved) => Some(moves::move_extents(planning, moved.clone(), context)),
                Work::Merge(merged) => {
                    Some(replace_extents(planning, merged, context, &mut primary.ids))
                }
                _ => None,
            }
        });
        if self.waits_for_entries(id) {
            return Ok(());
        }
        match planned.flatten() {
            Some(Ok(planned)) => {
                self.append(id, planned, PendingAnswer::Done(v1::Done::default()), false)
            }
            Some(Err(Unplanned::Blocked(ticket))) => self.wait_for_plan(id, ticket),
            Some(Err(Unplanned::Refused(refusal))) => self.finish(id, Err(refusal)),
            None => {}
        }
        Ok(())
    }
}
