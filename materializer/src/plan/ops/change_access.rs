//! Changes the table of users, in one record (FOLD-A2). The rules are in `crate::access`.
use super::Plan;
use crate::access::{self, Asking};
use crate::control::placing;
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state;
use crate::state::access::AccessRow;
use crate::view::Keyspace;
use dfs_wire::format::{MACHINES, OBJECTS, USER_POLICIES, USERS};
use dfs_wire::v1::access_changed::Fact;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

const WHAT: &str = "cannot change users or keys";

pub(crate) fn plan(plan: &Plan<'_>, op: &v1::ChangeAccess) -> Result<Planned, Unplanned> {
    placing::require_format(WHAT, USERS, plan.planning.format()?)?;
    wait_for_others(plan)?;
    let asking = Asking {
        caller: plan.context.caller,
        now_us: u64::try_from(plan.context.now_ns / 1000).unwrap_or_default(),
    };
    let table = state::access::table(plan.planning.folded)?;
    let mut draft = RecordDraft::default();
    for fact in access::decide(table, op, asking)? {
        if matches!(&fact, Fact::User(user) if user.role() == v1::UserRole::Gateway) {
            placing::require_format("the role `gateway`", OBJECTS, plan.planning.format()?)?;
        }
        if matches!(&fact, Fact::User(user) if user.role() == v1::UserRole::Machine) {
            placing::require_format("the role `machine`", MACHINES, plan.planning.format()?)?;
        }
        if matches!(&fact, Fact::User(user) if !user.policy.is_empty()) {
            placing::require_format(
                "the policy of a user",
                USER_POLICIES,
                plan.planning.format()?,
            )?;
        }
        draft.push(Kind::AccessChanged(v1::AccessChanged { fact: Some(fact) }));
    }
    plan.finish_as(WHAT, draft)
}

/// Refuses the change if the table was changed after this LSN.
pub(crate) fn check_version(plan: &Plan<'_>, if_lsn: u64) -> Result<(), Unplanned> {
    wait_for_others(plan)?;
    let version = state::access::lsn(plan.planning.folded)?;
    if version <= if_lsn {
        return Ok(());
    }
    let why = format!("the last change was at LSN {version}, after {if_lsn}");
    Err(Refusal::new(Code::Conflict, WHAT, why).into())
}

/// Only one change is in flight, so each is planned on the folded table.
fn wait_for_others(plan: &Plan<'_>) -> Result<(), Unplanned> {
    let head = AccessRow::Head.key();
    let writer = plan.planning.overlay.writer(Keyspace::Control, &head);
    writer.map_or(Ok(()), |ticket| Err(Unplanned::Blocked(ticket)))
}
