//! Predicts refusals for a dry run. Makes the same checks as the sequencer, and changes nothing.
use super::asked::of_members;
use dfs_cli::failure::{Failure, Outcome};
use dfs_rpc::quorum::Seats;
use dfs_wire::v1::UnitState;
use dfs_wire::{Code, Refusal, v1};

fn refused(refusal: Option<Refusal>) -> Outcome {
    refusal.map_or(Ok(()), |refusal| Err(of_members(refusal).into()))
}

fn state(unit: u64, why: impl Into<String>, advice: impl Into<String>) -> Failure {
    let refusal = Refusal::new(Code::State, format!("unit {unit}"), why);
    refusal.advice(advice).into()
}

pub(super) fn unit_of(members: Option<&v1::Members>, id: u64) -> Outcome<&v1::UnitRef> {
    let mut units = members.into_iter().flat_map(|members| &members.units);
    let unknown = || {
        let what = format!("unit {id}");
        of_members(Refusal::new(Code::NotFound, what, "there is no such unit"))
    };
    Ok(units.find(|unit| unit.unit_id == id).ok_or_else(unknown)?)
}

/// Checks a change of the leader. `to` is 0 if any other voter may lead.
pub(super) fn of_transfer(status: &v1::GroupStatus, to: u64) -> Outcome {
    let what = match to {
        0 => "leadership".to_owned(),
        to => format!("sequencer/{to}"),
    };
    match to == status.leader {
        true => Ok(()),
        false => refused(Seats::of(status).refuses_to_lead(&what, to)),
    }
}

pub(super) fn of_sequencer(status: &v1::GroupStatus, id: u64, force: bool) -> Outcome {
    let seats = Seats::of(status);
    match seats.voters.contains(&id) {
        true => refused(seats.refuses_to_lose(&format!("sequencer/{id}"), id, force)),
        false => Ok(()),
    }
}

/// `loss`: the sequencer's answer. It names the data that would be lost, or says why the unit has to stay even if
/// none is lost.
pub(super) fn of_unit(status: &v1::GroupStatus, id: u64, loss: &v1::Loss) -> Outcome {
    let unit = unit_of(status.members.as_ref(), id)?;
    if !loss.obstacle.is_empty() {
        return Err(state(id, &loss.obstacle, &loss.advice));
    }
    if !loss.advice.is_empty() {
        let why = format!("{}; its name is {}", loss.told, loss.name);
        return Err(state(id, why, &loss.advice));
    }
    // A sequencer of an older build does not say so much.
    let drain = format!("dfsctl node drain unit/{id}");
    if !loss.name.is_empty() || loss.told.is_empty() {
        return Ok(());
    }
    let advice = match unit.drained || !unit.live {
        true => "Keep its process and its directory: its data is read from there".to_owned(),
        false => format!("Drain the unit first: {drain}"),
    };
    Err(state(id, &loss.told, advice))
}

pub(super) fn of_node(node: u64, loss: &v1::Loss) -> Outcome {
    if !loss.name.is_empty() || loss.told.is_empty() {
        return Ok(());
    }
    let refusal = Refusal::new(Code::State, format!("node {node}"), &loss.told);
    let advice = match loss.advice.as_str() {
        // A sequencer of an older build gives no advice.
        "" => "Remove the sequencer first; dfsctl node list shows its name",
        advice => advice,
    };
    Err(refusal.advice(advice).into())
}

/// Checks a drain. Enough other units must remain, because a new stripe needs as many units as the log has copies.
pub(super) fn of_drain(status: &v1::SequencerStatusAnswer, id: u64) -> Outcome {
    let members = status.members.as_ref();
    match unit_of(members, id)?.state() {
        UnitState::Draining => return Ok(()),
        UnitState::Dead => {
            return Err(state(
                id,
                "it was removed",
                "dfsctl node list shows all members",
            ));
        }
        _ => {}
    }
    let needed = status.units_of_stripe().unwrap_or(0);
    let units = members.into_iter().flat_map(|members| &members.units);
    let others = units.filter(|unit| unit.unit_id != id && unit.state() == UnitState::Active);
    let others = others.count();
    if others >= needed {
        return Ok(());
    }
    let needed = dfs_cli::figures::count(needed as u64, "unit", "units");
    let why = format!(
        "the cluster needs {needed} for the copies of its log, and without this one it would have {others}"
    );
    Err(state(
        id,
        why,
        "Start another log unit first: dfsctl serve unit --config FILE",
    ))
}
