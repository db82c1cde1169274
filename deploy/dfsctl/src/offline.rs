//! `dfsctl offline`: works without a running cluster, on the directories of stopped processes and on proofs.
mod inspect;
mod promote;
mod salvage;

use clap::Subcommand;
use dfs_cli::options::local_path;
use dfs_cli::{Call, Failure, Outcome, format_time};
use dfs_node::config::EncryptionConfig;
use dfs_node::offline::Inspection;
use dfs_operator_commands::{ProofCheckArgs, check_proof};
use std::path::PathBuf;

#[derive(Subcommand, Debug)]
pub(crate) enum Args {
    /// Recover the log when all sequencers are lost
    #[command(subcommand)]
    Log(LogArgs),
    /// Check proofs of records without the cluster
    #[command(subcommand)]
    Proof(ProofArgs),
}

#[derive(Subcommand, Debug)]
pub(crate) enum ProofArgs {
    /// Check the output of `dfsctl log prove` with the public key of the cluster, and show its record
    Check(ProofCheckArgs),
}

#[derive(Subcommand, Debug)]
pub(crate) enum LogArgs {
    /// Show which records are in the directories of log units
    Inspect(inspect::Args),
    /// Create the directory of a new sequencer from the directories of log units
    Promote(promote::Args),
    /// Create a new cluster from what the directories of log units still prove
    Salvage(salvage::Args),
}

/// Directories of the lost cluster.
#[derive(clap::Args, Debug)]
struct Directories {
    /// Data directory of a stopped process with log units, or the directory of one unit
    #[arg(required = true, value_name = "DIR")]
    units: Vec<PathBuf>,
    /// Directory of a lost sequencer, or an older copy of it
    ///
    /// This is needed only if the log units come from an older build and have no list of the members yet.
    #[arg(long, value_name = "SEQUENCER_DIR")]
    old: Option<PathBuf>,
    /// File with the master keys of encrypted directories; default: the source in DFS_ENCRYPTION__KEY_…
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    key_file: Option<PathBuf>,
}

impl Directories {
    async fn open(self, call: &Call) -> Outcome<Inspection> {
        let (old, keys) = (
            self.old.as_deref(),
            EncryptionConfig::of_command(self.key_file),
        );
        Ok(Inspection::open(&call.env, &self.units, old, &keys).await?)
    }
}

/// Warns that losses are found only within the directories. An older copy of a unit looks like one that stopped earlier,
/// so only a person can tell from the time that records are missing.
fn warning_of_older_copies(found: &Inspection) -> String {
    let times = found.units.iter().map(|unit| unit.survey.log_time_us);
    let known = match times.max().unwrap_or(0) {
        0 => "the directories show no time".to_owned(),
        time_us => format!(
            "the last time in the directories is {}",
            format_time(time_us)
        ),
    };
    format!(
        "warning: if a directory is an older copy, acknowledged changes may be missing, and this command cannot detect it\n  \
         do: {known}; if the cluster ran longer or you have named a copy, start nothing, and look for newer directories"
    )
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let args = match args {
        Args::Log(args) => args,
        Args::Proof(ProofArgs::Check(args)) => return check_proof(call, &args),
    };
    if call.options.asks_for_past() {
        let why = "the log is always recovered as far as it reaches";
        let advice = "Omit --at; afterwards, dfsctl restore PATH --at WHEN sets files back";
        return Err(Failure::usage("cannot use --at here", why, advice));
    }
    match args {
        LogArgs::Inspect(args) => inspect::run(call, args).await,
        LogArgs::Promote(args) => promote::run(call, args).await,
        LogArgs::Salvage(args) => Box::pin(salvage::run(call, args)).await,
    }
}
