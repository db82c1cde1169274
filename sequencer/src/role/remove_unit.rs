//! RemoveUnit: removes a unit, unless it holds the last copy of anything (decisions/0008).
use super::audited::with_loss;
use super::drain_unit::progress;
use super::{HEARD_WITHIN, LOOK_EVERY, SequencerRole};
use crate::board::Seen;
use crate::counted::counted;
use crate::membership::leaving::LeavingMember;
use crate::membership::losses::{FilesLeft, Judged, Losses, Since, extents_of_files};
use crate::order::command::{Kind, SetUnit};
use dfs_rpc::caller::Caller;
use dfs_wire::v1::UnitState;
use dfs_wire::{Code, Refusal, v1};
use std::time::Duration;

/// The time for the primary to judge all extents with the current members.
const JUDGED_WITHIN: Duration = Duration::from_secs(10);
/// The time for the primary to confirm that a drained unit is still not needed.
const COUNTED_WITHIN: Duration = Duration::from_secs(5);

impl SequencerRole {
    pub(super) async fn remove_a_unit(
        &self,
        caller: &Caller,
        asked: v1::RemoveUnitRequest,
    ) -> Result<v1::UnitRemoved, Refusal> {
        let (unit, what) = (asked.unit_id, format!("unit {}", asked.unit_id));
        self.await_count(&what, &asked).await?;
        let mark = self.leading(&what, |seen| match may_leave(seen, &asked, &what)? {
            MayLeave::Now => Ok(Some(self.mark(seen, LeavingMember::Unit(unit)))),
            MayLeave::HasLeft => Ok(None),
        })?;
        let Some(mark) = mark else {
            return Ok(v1::UnitRemoved::default());
        };
        // From here on, the unit does not count as a holder when another member leaves.
        let removal = self.announce(&what, mark).await?;
        let given_up = self.check(&what, &asked).await?;
        let set = |state: UnitState, lost| {
            let state = state as i32;
            Kind::SetUnit(SetUnit { unit, state, lost })
        };
        // A unit that is away and holds nothing was not drained. Draining it now makes sure that no stripe is opened
        // on it if it returns.
        let is_active = self.leading(&what, |seen| Ok(seen.order.is_active(unit)))?;
        if is_active && !asked.lost {
            self.propose(&what, set(UnitState::Draining, false)).await?;
        }
        let dead = set(UnitState::Dead, asked.lost);
        self.carry_out(&what, removal, dead).await?;
        if given_up.is_empty() {
            tracing::info!(%caller, unit, "a unit was removed");
        } else {
            tracing::warn!(
                %caller,
                unit,
                given_up,
                "a unit was removed with the last copy of data"
            );
        }
        let object = with_loss(format!("unit/{unit}"), &given_up);
        self.audit(caller, "remove", &object);
        Ok(v1::UnitRemoved { given_up })
    }

    /// After each change of the members, such as another removal, the primary counts the files of a drained unit again.
    async fn await_count(&self, what: &str, asked: &v1::RemoveUnitRequest) -> Result<(), Refusal> {
        let (unit, deadline) = (asked.unit_id, self.env().now() + COUNTED_WITHIN);
        let is_due = |seen: &mut Seen| {
            Ok(FilesLeft::of(seen, unit) == FilesLeft::NotCounted
                && progress(seen, unit).has_moved_log())
        };
        while !asked.lost && self.env().now() < deadline && self.leading(what, is_due)? {
            self.env().sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// Returns the name of the data that would be lost. Refuses if the request does not contain this name.
    async fn check(&self, what: &str, asked: &v1::RemoveUnitRequest) -> Result<String, Refusal> {
        let losses = self.losses_with(what, asked.unit_id).await?;
        let name = losses.name();
        if losses.is_nothing() || asked.give_up == name {
            // The unit's process may have returned in the meantime.
            self.leading(what, |seen| may_leave(seen, asked, what))?;
            return Ok(name);
        }
        let why = format!("{}; its name is {name}", losses.told());
        let refusal = Refusal::new(Code::State, what, why);
        Err(self.leading(what, |seen| {
            Ok(refusal.advice(way_out(seen, asked.unit_id, &losses)))
        })?)
    }

    /// Waits until the losses are known, or until it is clear that no member will report them.
    async fn losses_with(&self, what: &str, unit: u64) -> Result<Losses, Refusal> {
        let now_us = self.board.now_us();
        let since = self.leading(what, |seen| Ok(Since::now(seen, now_us)))?;
        let begun = self.env().now();
        loop {
            let losses = self.leading(what, |seen| Ok(Losses::with(seen, unit, &since)))?;
            let timeouts = match losses.judged {
                Judged::Soon => JUDGED_WITHIN,
                Judged::Yes | Judged::No => HEARD_WITHIN,
            };
            let waited = self.env().now().saturating_duration_since(begun);
            if losses.is_nothing() || waited >= timeouts {
                return Ok(losses);
            }
            self.env().sleep(LOOK_EVERY).await;
        }
    }
}

/// The result for a removal that is not refused.
enum MayLeave {
    Now,
    /// An earlier request removed it.
    HasLeft,
}

/// Returns why an ordinary removal of a unit is refused before the last copies are checked; `None` if it is not
/// refused.
pub(crate) fn obstacle(seen: &Seen, unit_id: u64) -> Option<Refusal> {
    let asked = v1::RemoveUnitRequest {
        unit_id,
        ..v1::RemoveUnitRequest::default()
    };
    may_leave(seen, &asked, "").err()
}

/// Refuses a live unit that was not drained. The last copies are checked later.
fn may_leave(seen: &Seen, asked: &v1::RemoveUnitRequest, what: &str) -> Result<MayLeave, Refusal> {
    let (id, sight) = (asked.unit_id, seen.sight());
    let refused = |why: String, advice: &str| {
        let refusal = Refusal::new(Code::State, what, why);
        // A unit that is away cannot be drained.
        Err(match asked.lost || sight.is_there(id) {
            true => refusal.advice(advice),
            false => refusal.advice(format!(
                "Start its process again with its directory; only if its disk is lost: dfsctl node remove unit/{id} --lost"
            )),
        })
    };
    let Some(unit) = seen.order.units.get(&id) else {
        let why = "there is no such unit";
        return Err(Refusal::new(Code::NotFound, what, why));
    };
    if unit.removed {
        return Ok(MayLeave::HasLeft);
    }
    if asked.lost {
        return match sight.is_there(id) {
            true => refused(
                "it answers, so it is not lost".into(),
                &format!("Drain it: dfsctl node drain unit/{id}"),
            ),
            false => Ok(MayLeave::Now),
        };
    }
    let left = progress(seen, id);
    let drain = format!("Drain it, and wait until it is drained: dfsctl node drain unit/{id}");
    if !left.has_moved_log() {
        let (open, closed) = (left.open_stripes, left.stripes_to_copy);
        let (open, closed) = (
            counted(open, "open stripe"),
            counted(closed, "closed stripe"),
        );
        let why = format!("it has {open}, and {closed} that others have to copy first");
        return refused(why, &drain);
    }
    if unit.state() != UnitState::Draining && sight.is_there(id) {
        let why = "it is not drained, and still accepts new data".to_string();
        return refused(why, &drain);
    }
    if sight.space(id).is_none() {
        let why = "it has not reported its contents yet".to_string();
        return refused(why, "Start its process with its directory, and try again");
    }
    if left.files_move {
        if left.parts == 0 {
            return Ok(MayLeave::Now);
        }
        let (why, advice) = files_left(&left, drain);
        return refused(why, &advice);
    }
    if left.extents > 0 {
        let held = extents_of_files(left.extents, left.extent_bytes);
        let why = format!("it has {held}, and this cluster cannot move them to other units yet");
        return refused(
            why,
            "Keep it running: it accepts no new data, and files can be read from it",
        );
    }
    Ok(MayLeave::Now)
}

/// Returns why the files keep a draining unit in the cluster, and the advice. `drain` is the usual advice.
fn files_left(left: &v1::DrainProgress, drain: String) -> (String, String) {
    if left.extents > 0 {
        let held = extents_of_files(left.extents, left.extent_bytes);
        let why = format!("{held} have not been copied to other units yet");
        return (why, drain);
    }
    if !left.waits_for.is_empty() {
        return (format!("its drain waits for {}", left.waits_for), drain);
    }
    let why = "the unit is still leaving its groups; keep it running";
    let id = left.unit_id;
    let advice = format!("Try again shortly, or wait for the end: dfsctl node drain unit/{id}");
    (why.into(), advice)
}

/// Advises the safest step: to bring a copy back.
pub(crate) fn way_out(seen: &Seen, unit: u64, losses: &Losses) -> String {
    let at = |id: &u64| {
        let address = seen.order.unit_ref(*id).map(|unit| unit.address);
        format!("unit/{id} at {}", address.unwrap_or_default())
    };
    if !losses.elsewhere.is_empty() {
        let others: Vec<String> = losses.elsewhere.iter().map(at).collect();
        return format!(
            "Start a unit that has a copy, too, and try again: {}. If the directories of all of them are lost, \
             `dfsctl node remove --help` says how to give up the data",
            others.join(", ")
        );
    }
    if losses.ranges.is_empty() && losses.judged != Judged::Yes {
        return match losses.judged {
            Judged::Soon if seen.order.mirror.is_some() => {
                "Mend the other problems that dfsctl status names, and try again when the unit has been away for ten minutes. \
                 If the source of this mirror is lost, promote it first"
            }
            Judged::Soon => {
                "Try again in a few seconds: the primary materializer is still comparing the contents of the units"
            }
            _ => "Start a materializer of this build, and try again: it compares the contents of the units",
        }
        .into();
    }
    let files = match losses.judged == Judged::Yes && losses.extents != Some(0) {
        true => {
            ". While the unit is away, `dfsctl fsck --unreadable` lists the affected files; the extents also include \
             those of earlier versions, snapshots and branches; for these, add an address such as /@snap/NAME or BRANCH:/"
        }
        false => "",
    };
    format!(
        "Start its process again with its directory: {}. If the directory is lost, `dfsctl node remove --help` says how \
         to give up the data{files}",
        at(&unit)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_drain_does_not_count_zero_extents() {
        let mut left = v1::DrainProgress::default();
        let (why, advice) = files_left(&left, String::new());
        assert!(why.contains("still leaving its groups"), "{why}");
        assert!(advice.starts_with("Try again shortly"), "{advice}");
        left.waits_for = "another log unit".into();
        let (why, _) = files_left(&left, String::new());
        assert_eq!(why, "its drain waits for another log unit");
        left.extents = 2;
        let (why, _) = files_left(&left, String::new());
        assert!(why.starts_with("2 extents of files"), "{why}");
    }
}
