//! `dfsctl node transfer-leader`: makes another sequencer the leader.
use super::asked::{Group, request};
use super::{named, refusals};
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Sequencer;
use dfs_wire::v1::admin_answer::Answer;
use dfs_wire::v1::admin_request::Op;
use dfs_wire::{Refusal, v1};
use serde_json::json;

#[derive(clap::Args, Debug)]
pub struct Args {
    /// The number of the new leader; default: the sequencer with the newest entries
    #[arg(long, value_name = "N", value_parser = named::sequencer)]
    to: Option<u64>,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    let group = Group::find(call).await?;
    let before = group.status_for_change().await?;
    let (from, mut to) = (before.leader, args.to.unwrap_or(0));
    match call.options.dry_run {
        true => refusals::of_transfer(&before, to)?,
        false => {
            to = group
                .try_with(async |leader| hand_over(&*leader, from, to).await)
                .await?
        }
    }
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

/// Makes one attempt, and returns the new leader. If `to` is 0, that may be any sequencer but `from`.
async fn hand_over(leader: &dyn Sequencer, from: u64, mut to: u64) -> Result<u64, Refusal> {
    let ask = |op| leader.administer(Caller::own(), request(op));
    // The answer to an earlier attempt may have been lost. Its new leader must not hand over again.
    if to == 0
        && from != 0
        && let Some(Answer::GroupStatus(status)) = ask(Op::GroupStatus(v1::GroupStatusRequest {}))
            .await?
            .answer
        && status.voter != from
    {
        to = status.voter;
    }
    match ask(Op::MoveLeadership(v1::MoveLeadership { to }))
        .await?
        .answer
    {
        Some(Answer::LeadershipMoved(moved)) => Ok(moved.to),
        _ => Ok(to),
    }
}
