//! `dfsctl offline log promote`: creates a directory for a new sequencer, with which the same cluster continues.
use super::{Directories, warning_of_older_copies};
use dfs_cli::{Call, Outcome};
use serde_json::json;
use std::path::PathBuf;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Stop all processes of the cluster first. The directories of the log units are not \
        changed. Afterwards, never start a lost sequencer with its old directory again. All processes except \
        clients must then run this build or a newer one.

Examples:
  dfsctl offline log promote data --to data/sequencer-1
  dfsctl offline log promote /data/a /data/b /data/c --to /data/d/sequencer-1"
)]
pub(crate) struct Args {
    #[command(flatten)]
    directories: Directories,
    /// New directory: `sequencer-1` in the data directory of the process that will run the sequencer
    ///
    /// It must be missing or empty. If one process will run several sequencers, name all directories: sequencer-1,
    /// sequencer-2 …
    #[arg(long, required = true, value_name = "SEQUENCER_DIR")]
    to: Vec<PathBuf>,
    /// Continue without this data, which only a missing directory may have, for example unit/3 or lsn:17-42
    ///
    /// The error that refuses the command shows the names, and so does dfsctl offline log inspect.
    #[arg(long, value_name = "WHAT")]
    give_up: Vec<String>,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    let found = args.directories.open(call).await?;
    let dry_run = call.options.dry_run;
    let (promoted, did) = match dry_run {
        true => (
            found.plan_promotion(&args.to, &args.give_up),
            "would have created",
        ),
        false => (found.promote(&args.to, &args.give_up).await, "created"),
    };
    let (lanes, from_lsn) = (found.findings.tail.len(), found.findings.stamped_end);
    let left_out = found.findings.missing.difference(&found.findings.needed);
    let left_out: Vec<String> = left_out.map(|unit| found.described(*unit)).collect();
    let older_copies = warning_of_older_copies(&found);
    found.close().await;
    let promoted = promoted?;
    call.messages.warning(&older_copies);
    if !left_out.is_empty() {
        call.messages.warning(&format!(
            "warning: these units were not given, and may be refused when they return: {}\n  \
             do: if their directories exist, start nothing: move the new directory aside, and run this again with them",
            left_out.join(", ")
        ));
    }
    if lanes > 0 {
        call.messages.note(&format!(
            "the records from LSN {from_lsn} on get a later time, so mirrors, streams and consumers that have read them stop"
        ));
    }
    if lanes > 1 {
        call.messages.warning(
            "warning: their order is not known, so in rare cases an acknowledged change among them may have no effect\n  \
             do: check the changes of the last second before the failure",
        );
    }
    let to: Vec<String> = args
        .to
        .iter()
        .map(|dir| dir.display().to_string())
        .collect();
    let (last_lsn, lost) = (promoted.next_lsn - 1, promoted.given_up);
    if !lost.is_empty() {
        call.messages.warning(
            "warning: running clients may have seen lost records, and then refuse the older state\n  \
             do: stop mounts, gateways and other clients before you start the cluster, and start them again afterwards",
        );
        call.messages.warning(
            "warning: the cluster will delete the bytes of the files in lost records\n  \
             do: if the missing log units may still be found, copy all data directories before you start the cluster",
        );
    }
    let losses = match lost.is_empty() {
        true => "nothing is lost".to_owned(),
        false => format!("lost: {}", lost.join(" ")),
    };
    let fields =
        json!({ "directories": to, "last_lsn": last_lsn, "lost": lost, "dry_run": dry_run });
    let dirs = to.join(" ");
    let line = format!("{did} {dirs}: the log continues after LSN {last_lsn}; {losses}");
    call.output
        .result("LogPromoted", last_lsn, fields, dirs.as_bytes(), &line)
}
