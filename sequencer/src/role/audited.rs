//! Passes changes of members to the audit stream of the process, because they are no records of the log.
use super::SequencerRole;
use crate::admin::voter;
use dfs_rpc::audit;
use dfs_rpc::caller::Caller;
use dfs_wire::v1;
use dfs_wire::v1::admin_request::Op;

impl SequencerRole {
    pub(crate) fn audit(&self, caller: &Caller, action: &str, object: &str) {
        if let Some(gate) = &self.config.gate {
            audit::done(gate, caller, action, object);
        }
    }
}

/// Returns the action and the object of a request. Returns `None` if it changes no member.
pub(crate) fn change_of(op: &Op) -> Option<(&'static str, String)> {
    Some(match op {
        Op::AddLearner(asked) => ("add", format!("{} at {}", voter(asked.id), asked.address)),
        Op::Promote(asked) => ("promote", voter(asked.id)),
        Op::Demote(asked) => ("demote", voter(asked.id)),
        Op::RemoveVoter(asked) => ("remove", voter(asked.id)),
        Op::MoveLeadership(asked) if asked.to == 0 => ("transfer leader", String::new()),
        Op::MoveLeadership(asked) => ("transfer leader", voter(asked.to)),
        Op::RemoveNode(asked) => {
            let node = format!("node/{}", asked.node_id);
            ("remove", with_loss(node, &asked.give_up))
        }
        Op::RestoreUnit(asked) => ("restore", format!("unit/{}", asked.unit_id)),
        Op::SetRacks(asked) => {
            let nodes: Vec<String> = asked.racks.iter().map(in_rack).collect();
            ("set racks", nodes.join(", "))
        }
        Op::DrainMaterializer(asked) => {
            let action = if asked.undo { "cancel drain" } else { "drain" };
            (action, format!("materializer/{}", asked.node_id))
        }
        Op::ConfirmClocks(_) => ("confirm time", String::new()),
        Op::GroupStatus(_)
        | Op::Seat(_)
        | Op::CaughtUp(_)
        | Op::UnitLoss(_)
        | Op::NodeLoss(_)
        | Op::ReportRun(_) => return None,
    })
}

/// Adds the name of the data that a removal has given up, if there is any.
pub(super) fn with_loss(member: String, given_up: &str) -> String {
    match given_up {
        "" => member,
        _ => format!("{member}, giving up {given_up}"),
    }
}

fn in_rack(asked: &v1::NodeRack) -> String {
    let rack = asked.rack.as_deref().unwrap_or("its configured rack");
    format!("node/{} in {rack}", asked.node_id)
}
