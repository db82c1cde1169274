//! `dfsctl node transfer-leader`: makes another sequencer the leader.
use super::asked::{Group, request};
use super::{named, refusals};
use crate::dry_runs;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Sequencer;
use dfs_wire::v1::admin_answer::Answer;
use dfs_wire::v1::admin_request::Op;
use dfs_wire::{Refusal, v1};
use serde_json::json;
use std::sync::OnceLock;

#[derive(clap::Args, Debug)]
pub struct Args {
    /// The number of the new leader; default: the sequencer with the newest entries
    #[arg(long, value_name = "N", value_parser = named::sequencer)]
    to: Option<u64>,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    dry_runs::warn_without(call, v1::UserRole::Operate).await;
    let group = Group::find(call).await?;
    let before = group.status_for_change().await?;
    let (from, mut to) = (OnceLock::new(), args.to.unwrap_or(0));
    match call.options.dry_run {
        true => refusals::of_transfer(&before, to)?,
        false => {
            to = group
                .try_with(async |leader| hand_over(&*leader, &from, to).await)
                .await?
        }
    }
    if let Some(wanted) = args.to.filter(|wanted| *wanted != to) {
        let what = format!("sequencer/{wanted} has not become the leader");
        let why = format!("sequencer/{to} was elected instead");
        let advice = "See if it is live with dfsctl node list, and run this again";
        return Err(Failure::new(Exit::Unavailable, what, why, advice));
    }
    let from = from.into_inner().unwrap_or(before.leader);
    let line = match (call.options.dry_run, from == to) {
        (true, false) => format!("sequencer/{from} would hand over"),
        (_, true) => format!("sequencer/{to} leads already"),
        (false, false) => format!("sequencer/{to} leads now, instead of sequencer/{from}"),
    };
    let fields = json!({ "from": from, "to": to, "dry_run": call.options.dry_run });
    let (lsn, name) = (before.next_lsn.saturating_sub(1), format!("sequencer/{to}"));
    call.output
        .result("LeaderTransferred", lsn, fields, name.as_bytes(), &line)
}

/// Makes one attempt, and returns the new leader. `from` keeps the first leader that was asked. If `to` is 0, any other one
/// will do.
async fn hand_over(
    leader: &dyn Sequencer,
    from: &OnceLock<u64>,
    mut to: u64,
) -> Result<u64, Refusal> {
    let ask = |op| leader.administer(Caller::own(), request(op));
    let asked = ask(Op::GroupStatus(v1::GroupStatusRequest {})).await?;
    if let Some(Answer::GroupStatus(status)) = asked.answer {
        if status.is_of_leader() {
            from.get_or_init(|| status.voter);
        }
        // The answer to an earlier attempt may have been lost. Its new leader must not hand over again.
        if to == 0 && from.get().is_some_and(|from| *from != status.voter) {
            to = status.voter;
        }
    }
    match ask(Op::MoveLeadership(v1::MoveLeadership { to }))
        .await?
        .answer
    {
        Some(Answer::LeadershipMoved(moved)) => Ok(moved.to),
        _ => Ok(to),
    }
}
