//! `dfsctl encrypt`: makes, shows and rotates the master keys with which sequencers and log units encrypt their disks.
mod new_key;
mod rotate;
mod status;

use super::node::asked::Group;
use crate::status::gather::patiently;
use crate::tellers::addresses;
use clap::Subcommand;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_env::Env;
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::roles::Connector;
use dfs_wire::{Code, Refusal, v1};
use futures::future::join_all;
use std::time::Duration;

/// A process may wait 20 s for its key service, and then syncs two files in each directory.
const ANSWER_WITHIN: Duration = Duration::from_secs(60);
/// A note is not worth a longer wait.
const NOTE_WITHIN: Duration = Duration::from_secs(2);

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Show the master key of each directory, and how much is still stored in clear
    Status(status::Args),
    /// Wrap the keys of all directories with the newest master key; no data is written again
    Rotate(rotate::Args),
    /// Make a new master key
    NewKey(new_key::Args),
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Status(_) => status::run(call).await,
        Args::Rotate(_) => rotate::run(call).await,
        Args::NewKey(args) => new_key::run(call, &args),
    }
}

#[derive(Clone, Copy)]
pub(super) enum Ask {
    State,
    Rotate,
}

/// A process with a sequencer or log units.
pub(super) struct Process {
    address: String,
    state: Result<v1::EncryptionState, Refusal>,
}

/// Returns the addresses of the processes that have no master key although another process has one.
pub(super) fn lacking_keys(processes: &[Process]) -> Vec<&str> {
    in_clear_unlike(processes, processes)
}

/// Returns the addresses of the `processes` that store data in clear, if any of the `others` has a master key.
pub(super) fn in_clear_unlike<'a>(processes: &'a [Process], others: &[Process]) -> Vec<&'a str> {
    let mut states = others.iter().filter_map(|it| it.state.as_ref().ok());
    if states.all(|it| it.master_keys.is_empty()) {
        return Vec::new();
    }
    let in_clear = processes.iter().filter(|process| {
        let state = process.state.as_ref();
        state.is_ok_and(|it| it.master_keys.is_empty() && !it.directories.is_empty())
    });
    in_clear.map(|it| it.address.as_str()).collect()
}

/// Returns the directories whose keys are not safe on their disks, each with the address of its process.
pub(super) fn endangered(
    processes: &[Process],
) -> impl Iterator<Item = (&str, &v1::EncryptedDirectory)> {
    processes.iter().flat_map(|process| {
        let directories = process.state.iter().flat_map(|it| &it.directories);
        let endangered = directories.filter(|it| it.has_damaged_keys);
        endangered.map(|it| (process.address.as_str(), it))
    })
}

async fn ask_all(call: &Call, ask: Ask) -> Outcome<Vec<Process>> {
    ask_all_within(call, ask, ANSWER_WITHIN).await
}

/// Asks all processes at the same time.
pub(super) async fn ask_all_within(
    call: &Call,
    ask: Ask,
    within: Duration,
) -> Outcome<Vec<Process>> {
    let group = Group::find(call).await?;
    let status = group.status().await?;
    // Learners have encrypted directories, too.
    let sequencers = status.group.into_iter().map(|member| member.address);
    let all = with_disks(status.members.unwrap_or_default(), sequencers.collect());
    let asked = all.map(|address| ask_one(&call.env, &group.connector, address, ask, within));
    Ok(join_all(asked).await)
}

/// Asks the processes of any cluster for their states, for a note. Returns none if no sequencer answers.
pub(super) async fn states_of(env: &Env, connector: &NodeConnector) -> Vec<Process> {
    let listed = async { connector.sequencer().await?.status().await };
    let Ok(status) = patiently(env, "the sequencer", listed).await else {
        return Vec::new();
    };
    let all = with_disks(status.members.unwrap_or_default(), status.voter_addresses);
    join_all(all.map(|address| ask_one(env, connector, address, Ask::State, NOTE_WITHIN))).await
}

/// Returns the addresses of the processes with a sequencer or log units.
fn with_disks(mut members: v1::Members, sequencers: Vec<String>) -> impl Iterator<Item = String> {
    let has_disks = |member: &v1::Member| member.roles.iter().any(|role| role != "materializer");
    members.members.retain(has_disks);
    addresses(&members, sequencers).into_iter()
}

async fn ask_one(
    env: &Env,
    connector: &NodeConnector,
    address: String,
    ask: Ask,
    within: Duration,
) -> Process {
    let asked = async {
        let process = connector.encryption(&address).await?;
        match ask {
            Ask::State => process.state().await,
            Ask::Rotate => process.rotate().await,
        }
    };
    let silent = |code| {
        Err(Refusal::new(
            code,
            address.clone(),
            "it did not answer in time",
        ))
    };
    let state = env.timeout(within, asked).await;
    let state = match (state.unwrap_or_else(|_| silent(Code::TimedOut)), ask) {
        // A question has no outcome that could be unknown.
        (Err(refusal), Ask::State) if refusal.code() == Code::TimedOut => silent(Code::Unavailable),
        (state, _) => state,
    };
    Process { address, state }
}
