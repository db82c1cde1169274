//! `dfsctl node add`: adds a sequencer as a learner, waits until it has caught up, and makes it a voter. Without
//! an address, it prints a join token.
use super::asked::Group;
use crate::commands::security::token::{self, TokenFlags};
use crate::dry_runs;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::profile::check_sequencer;
use dfs_wire::v1::admin_request::Op;
use dfs_wire::{Code, v1};
use serde_json::json;
use std::time::Duration;

/// The time for one request. The deadline applies to all of them together.
const ASKED_FOR: Duration = Duration::from_secs(5);

#[derive(clap::Args, Debug)]
pub struct Args {
    /// Address of the new sequencer; without it, a join token is printed
    #[arg(value_name = "HOST:PORT", value_parser = check_sequencer)]
    address: Option<String>,
    #[command(flatten)]
    token: TokenFlags,
    /// Add it as a learner only: it receives all entries, but has no vote
    #[arg(long, requires = "address")]
    learner: bool,
    /// Wait at most this long until it has all entries: 30s, 5m
    #[arg(long, value_name = "D", default_value = "5m", value_parser = dfs_cli::options::parse_timeout)]
    deadline: Duration,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    let Some(address) = args.address else {
        return token::run(call, args.token).await;
    };
    dry_runs::warn_without(call, v1::UserRole::Administer).await;
    let group = Group::find(call).await?;
    let own = group.status_of(&address).await?;
    let id = own.voter;
    let status = group.status_for_change().await?;
    if !own.cluster_id.is_empty() && own.cluster_id != status.cluster_id {
        let what = format!("cannot add {address}");
        let why = "it is a sequencer of another cluster";
        return Err(Failure::new(
            Exit::Conflict,
            what,
            why,
            "Check the address, or start that sequencer with another, empty data directory (`dir`), join = true, and a \
             running sequencer of this cluster in sequencers",
        ));
    }
    if call.options.dry_run {
        return report(call, &status, id, &address, "would be added");
    }
    let known = status.group.iter().find(|member| member.id == id);
    if let Some(voter) = known.filter(|member| member.is_voter) {
        // An earlier command may have been interrupted after the promotion. The exit code stays that of the conflict.
        if status.is_of_leader()
            && let Err(failure) = group.remember().await
        {
            call.messages
                .note(&format!("warning: {}: {}", failure.what, failure.why));
        }
        let what = format!("cannot add {address}");
        let why = format!("it is sequencer/{id} already, a voter");
        let advice = if status.is_of_leader() && !voter.live {
            "It runs, but the leader does not hear it. Follow the advice of dfsctl status"
        } else if args.learner {
            "It stays a voter. To let another one lead: dfsctl node transfer-leader"
        } else {
            "You need not do anything"
        };
        return Err(Failure::new(Exit::Conflict, what, why, advice));
    }
    // A learner in the status may not be committed yet, so this is always sent.
    let add = v1::AddLearner {
        id,
        address: address.clone(),
    };
    ensure(&group, Op::AddLearner(add)).await?;
    if known.is_none() {
        call.messages.note(&format!(
            "sequencer/{id} is a learner, and receives the missing entries"
        ));
    }
    if args.learner {
        return report(
            call,
            &group.status_for_change().await?,
            id,
            &address,
            "is a learner",
        );
    }
    catch_up(&group, id, args.deadline).await?;
    ensure(&group, Op::Promote(v1::Promote { id })).await?;
    report(call, &group.remember().await?, id, &address, "is a voter")
}

/// Makes a change, unless an earlier attempt has made it. The answer to that one may have been lost.
async fn ensure(group: &Group<'_>, change: Op) -> Outcome {
    match group.try_ask(change).await {
        Err(refusal) if refusal.code() != Code::Exists => Err(refusal.into()),
        _ => Ok(()),
    }
}

async fn catch_up(group: &Group<'_>, id: u64, within: Duration) -> Outcome {
    let env = &group.call.env;
    let deadline = env.now() + within;
    let asked_for = ASKED_FOR.min(group.call.options.timeout() / 2);
    loop {
        let left = deadline.saturating_duration_since(env.now());
        let there = group.caught_up(id, left.min(asked_for)).await?;
        if there.caught_up {
            return Ok(());
        }
        if left.is_zero() {
            let what = format!("sequencer/{id} has not caught up");
            let (applied, of) = (there.applied_index, there.committed_index);
            let why = format!("it has applied {applied} of {of} entries");
            let advice = format!(
                "It continues as a learner. Run the command again to wait for it, or remove it: dfsctl node remove sequencer/{id}"
            );
            return Err(Failure::new(Exit::TimedOut, what, why, advice));
        }
    }
}

fn report(call: &Call, status: &v1::GroupStatus, id: u64, address: &str, is: &str) -> Outcome {
    let voters = status.group.iter().filter(|member| member.is_voter).count();
    let name = format!("sequencer/{id}");
    let line = format!("{name} at {address} {is}  voters {voters}");
    let fields = json!({
        "name": name, "id": id, "address": address, "voters": voters,
        "dry_run": call.options.dry_run,
    });
    let lsn = status.next_lsn.saturating_sub(1);
    call.output
        .result("NodeAdded", lsn, fields, name.as_bytes(), &line)
}
