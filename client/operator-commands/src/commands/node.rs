//! `dfsctl node list|get|add|drain|remove|restore|transfer-leader|wait`: shows and changes the members of a cluster.
mod add;
pub(super) mod asked;
mod drain;
mod list;
mod missing_units;
pub(super) mod named;
mod refusals;
mod remove;
mod restore;
mod row;
mod transfer_leader;
mod wait;

use clap::Subcommand;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use named::Named;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// List sequencers, log units and materializers
    #[command(
        after_help = "LAG is the number of records or entries that a member has not applied yet. ONLY COPY \
            names the data that would be lost with a unit, because no other unit that answers has it: LSNs \
            of the log, or extents of files. `?` means that the extents are still being compared, which \
            takes some seconds. A spare is a materializer beyond the setting shard_replicas, which only \
            answers reads. It shows as active while it does not answer.

Examples:
  dfsctl node list
  dfsctl node list -o wide
  dfsctl node list -o name | grep sequencer"
    )]
    List,
    /// Show one member
    #[command(after_help = "Examples:
  dfsctl node get sequencer/2
  dfsctl node get unit/3 -o json
  dfsctl node get 127.0.0.1:9101")]
    Get {
        /// The member: sequencer/N, unit/N, materializer/N, node/N, or the address of a process with one role
        #[arg(value_name = "NAME")]
        name: Named,
    },
    /// Add a sequencer that was started with `join = true`, or print a join token
    #[command(
        after_help = "The new sequencer first receives all entries as a learner, and then becomes a voter. \
            If the command is interrupted, run it again. Log units and materializers do not need this \
            command: they join the cluster when they are started.

In a cluster with TLS, every new process needs a join token at its first start. Without an address, this \
            command prints one, in the command that starts the process.

Examples:
  dfsctl serve sequencer --config joins.toml &    join = true, sequencers = [\"10.0.0.1:9010\"]
  dfsctl node add --lifetime 10m
  dfsctl node add 10.0.0.4:9010
  dfsctl node add 10.0.0.4:9010 --learner"
    )]
    Add(add::Args),
    /// Move the data and the work of a log unit or a materializer to others, before you remove it
    #[command(
        after_help = "A log unit gets no new data, and other units copy its part of the log and its files. \
            Readers and writers are not affected. The drain continues if this command is interrupted; run it \
            again to see the progress. After the drain you can remove the unit and switch off its machine.

If the primary answers, the command is refused if fewer units would remain than a policy needs, such as nine \
            for rs-6-3. The groups of such a policy count even when they hold no files any more. With --no-wait \
            the command only prints a warning, and the drain ends after you have added the missing units.

A materializer leaves the replica set, and a spare takes its place if there is one. Other replicas become the \
            primary in its place, and copy its slices and buckets while it still serves them. The command is refused if \
            fewer materializers would remain than these have copies.

Examples:
  dfsctl node drain unit/3
  dfsctl node drain unit/3 --no-wait
  dfsctl node drain unit/3 --undo         the unit gets new data again
  dfsctl node drain materializer/7"
    )]
    Drain(drain::Args),
    /// Remove a sequencer, a log unit or a materializer from the cluster permanently
    #[command(
        after_help = "Sequencers: most of the remaining sequencers must answer. With two sequencers, add \
            --force, because the cluster then stops if the last one fails. A leader first hands over. A \
            removed sequencer cannot return with its old number: start it with an empty data directory and \
            join = true, and run dfsctl node add. If the removal is interrupted, run the command again; add \
            --force if the sequencer is no longer listed.

Log units: drain the unit first, unless it is away and has no data. A unit that will never come back is \
            removed with --lost: other units then copy the data that it had.

Materializers: drain one first if it still runs. If it has the only running copy of some slices or buckets, the command first takes a snapshot \
            of the state. The others compute that part from it.

The command refuses to remove the last copy of any data, and shows what would be lost and its name. Only \
            --give-up with this name removes the member nevertheless. dfsctl node restore brings back a log \
            unit that was removed too early.

Examples:
  dfsctl node remove sequencer/2
  dfsctl node remove sequencer/2 --force     even if only one is left
  dfsctl node remove materializer/7
  dfsctl node drain unit/3 && dfsctl node remove unit/3
  dfsctl node remove unit/3 --lost --dry-run             shows what would be lost"
    )]
    Remove(remove::Args),
    /// Restore a log unit that was removed or drained, with its data
    #[command(
        visible_alias = "recommission",
        after_help = "If the unit is being drained, the drain ends, and the unit gets new data again. If \
            it was removed, start its process with its old data directory, unless it still runs; its data is \
            then used again. If another unit has taken its place in the process, raise `units` in the \
            configuration, so that both can run.

Examples:
  dfsctl node restore unit/3
  dfsctl node restore unit/3 && dfsctl node wait unit/3 --for live"
    )]
    Restore(restore::Args),
    /// Make another sequencer the leader
    #[command(after_help = "Examples:
  dfsctl node transfer-leader             chooses the one with the newest entries
  dfsctl node transfer-leader --to 2")]
    TransferLeader(transfer_leader::Args),
    /// Wait until a member has reached a state
    #[command(
        after_help = "The exit code is 7 if this does not happen before the deadline. It is 2 if the member, or the running process, has no role that can have the state.

Examples:
  dfsctl node wait sequencer/4 --for caught-up
  dfsctl node wait sequencer/2 --for leader --deadline 10s
  dfsctl node wait unit/3 --for live
  dfsctl node wait materializer/7 --for caught-up && echo it has folded everything"
    )]
    Wait(wait::Args),
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::List => list::list(call).await,
        Args::Get { name } => list::get(call, &name).await,
        Args::Add(args) => add::run(call, args).await,
        Args::Drain(args) => drain::run(call, args).await,
        Args::Remove(args) => remove::run(call, args).await,
        Args::Restore(args) => restore::run(call, args).await,
        Args::TransferLeader(args) => transfer_leader::run(call, args).await,
        Args::Wait(args) => wait::run(call, args).await,
    }
}
