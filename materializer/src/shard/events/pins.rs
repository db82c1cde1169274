//! Records what policies and schedules of pins do, and blocks writers for a pin (FOLD-K5, FOLD-K6). `machinery/pins.rs` finds
//! out what is due.
use crate::failure::Failure;
use crate::plan::{Planning, Unplanned, pins, safe_mode};
use crate::shard::Shard;
use crate::shard::requests::{OpId, Work};
use crate::state;
use dfs_wire::v1::answer::Body;
use dfs_wire::{Refusal, v1};

impl<A> Shard<A> {
    pub(super) fn do_pin_duty(&mut self, id: OpId) {
        let folded = self.folded.clone();
        let planned = self.planned(id, |op, primary, context| {
            let planning = Planning {
                overlay: &primary.overlay,
                folded: &folded,
            };
            match &op.work {
                Work::Pin(duty) => pins::plan_duty(planning, duty, context),
                _ => Ok(None),
            }
        });
        match planned {
            // Both duties free space (FOLD-T5).
            Some(Ok(Some(planned))) => self.append_privileged(id, planned),
            Some(Ok(None)) => self.finish_now(id, Body::Done(v1::Done::default())),
            Some(Err(Unplanned::Blocked(ticket))) => self.wait_for_plan(id, ticket),
            Some(Err(Unplanned::Refused(refusal))) => self.finish(id, Err(refusal)),
            None => {}
        }
    }

    pub(super) fn blocked_by_pin(&self, work: &Work) -> Option<Refusal> {
        let pin = self.control.blocking_pin.as_ref()?;
        let Work::Mutate { request, .. } = work else {
            return None;
        };
        // FOLD-K5: only steps move the pins of streams, and a step here may be what frees the other cluster.
        if request.stream.is_some() && pin.kind() == v1::NamedPinKind::Stream {
            return None;
        }
        safe_mode::changes_files(request.op.as_ref()?).then(|| pins::blocked_by(pin))
    }

    pub(super) fn observe_pins(&mut self) -> Result<(), Failure> {
        self.control.blocking_pin = state::pins::blocking(&self.folded)?;
        Ok(())
    }
}
