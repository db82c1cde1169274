//! `dfsctl audit`: shows who changed what, who was refused, and who read what.
//!
//! - `history.rs`: reads changes from the log; `change.rs`: says what a mutation did
//! - `events.rs`: collects the audit streams of all processes; `reads.rs`: turns the audit of reads on and off
//! - `paths.rs`: makes whole paths from inodes; `names.rs`: makes addresses of them; `rows.rs`: prints the results
mod change;
mod events;
mod history;
mod names;
mod paths;
mod reads;
mod rows;

use dfs_cli::ResolvedAddress;
use dfs_cli::address::Address;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::moment::{self, Moment};
use dfs_wire::v1::AuditKind;
use std::ffi::OsString;

#[derive(clap::Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Changes come from the log, so they are known at most for the retention; full disks and \
        dfsctl log snapshot can trim the log earlier. Paths are shown as they were at that moment. The oldest row comes \
        first. The proof `claimed` means that nobody has verified the name.

Examples:
  dfsctl audit --since 1h
  dfsctl audit /demo --by alice --since 2days --until 1h
  dfsctl audit --refused --since 1h --json
  dfsctl audit --reads --path /demo --limit 20
  dfsctl audit --cluster --since 1h"
)]
pub struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    /// Show only what happened at or below this path; it need not exist any more
    #[arg(value_name = "PATH", conflicts_with = "path")]
    address: Option<OsString>,
    /// The same as PATH
    #[arg(long, value_name = "PATH")]
    path: Option<OsString>,
    /// Show only what this user did
    #[arg(long, value_name = "USER")]
    by: Option<String>,
    /// Begin at this moment: 1h (one hour ago), a time, or an LSN; default: as early as possible
    #[arg(long, value_name = "WHEN", value_parser = parse_moment, allow_hyphen_values = true)]
    since: Option<Moment>,
    /// End at this moment; default: now
    #[arg(long, value_name = "WHEN", value_parser = parse_moment, allow_hyphen_values = true)]
    until: Option<Moment>,
    /// Stop after this many rows; changes that belong to the same record are always complete
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Print a JSON object on each line, as -o jsonl does
    #[arg(long)]
    json: bool,
    /// Show the requests that were denied, and not changes
    #[arg(long, conflicts_with = "reads")]
    refused: bool,
    /// Show reads, and not changes; `dfsctl audit reads on` lets the cluster record them
    #[arg(long)]
    reads: bool,
    /// Show changes of members, issued tokens and certificates, and rotations
    #[arg(long, conflicts_with_all = ["refused", "reads", "address", "path"])]
    cluster: bool,
}

#[derive(clap::Subcommand, Debug)]
enum Command {
    /// Show or set whether reads are recorded
    Reads(reads::Args),
}

/// Selects the rows.
struct Query {
    /// The address as the user typed it; the root if there is none.
    typed: Address,
    /// Without a slash at either end; `None`: no limit on paths.
    path: Option<Vec<u8>>,
    /// The tree of the changes; `None`: all trees.
    tree: Option<u64>,
    by: Option<String>,
    since: Option<Moment>,
    until: Option<Moment>,
    limit: u64,
    is_json: bool,
}

/// Accepts a moment as in an address, and also a duration without its `-`.
fn parse_moment(text: &str) -> Result<Moment, String> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    match moment::microseconds(text) {
        Ok(us) if !is_number => Ok(Moment::AgoUs(us)),
        _ => text.parse(),
    }
}

/// Compares only moments of the same kind; others would need the cluster.
fn is_backwards(since: Option<Moment>, until: Option<Moment>) -> bool {
    match (since, until) {
        (Some(Moment::AgoUs(since)), Some(Moment::AgoUs(until))) => since < until,
        (Some(Moment::TimeUs(since)), Some(Moment::TimeUs(until))) => since > until,
        (Some(Moment::Lsn(since)), Some(Moment::Lsn(until))) => since > until,
        _ => false,
    }
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    if let Some(Command::Reads(args)) = args.command {
        return reads::run(call, args).await;
    }
    let (typed, at) = match args.address.or(args.path) {
        Some(typed) => place_of(call, typed).await.map(|it| (it.typed, it.at))?,
        None => (Address::default(), dfs_fs::Address::default()),
    };
    // The root of the main tree is no limit.
    let at = Some(at).filter(|at| !at.is_root() || at.tree() != dfs_fs::MAIN_TREE);
    let query = Query {
        typed,
        tree: at.as_ref().map(dfs_fs::Address::tree),
        path: at.filter(|at| !at.is_root()).map(|at| at.path().to_vec()),
        by: args.by,
        since: args.since,
        until: args.until.or(call.options.at),
        limit: args.limit.unwrap_or(u64::MAX),
        is_json: args.json,
    };
    if is_backwards(query.since, query.until) {
        return Err(Failure::usage(
            "cannot audit this period",
            "it ends before it begins",
            "Give the earlier moment to --since, as in --since 2h --until 1h",
        ));
    }
    match (args.refused, args.reads) {
        (true, _) => Box::pin(events::show(call, &query, AuditKind::Refused)).await,
        (_, true) => Box::pin(events::show(call, &query, AuditKind::Read)).await,
        _ if args.cluster => Box::pin(events::show(call, &query, AuditKind::Cluster)).await,
        _ => Box::pin(history::show(call, &query)).await,
    }
}

/// Resolves an address, and selects its cluster.
async fn place_of(call: &Call, typed: OsString) -> Outcome<ResolvedAddress> {
    let place = call.place_unresolved(typed).await?;
    if let Some(moment) = place.typed.moment {
        let what = format!("cannot audit {}", place.typed);
        let why = format!("@{moment} is a moment, and an audit is about a period");
        let advice = "Use --since and --until; if the @ is part of the name, write @@";
        return Err(Failure::usage(what, why, advice));
    }
    if let Some(profile) = place.profile.clone() {
        call.connections.use_profile(profile);
    }
    Ok(place)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_a_duration_a_time_or_an_lsn() {
        let hour = Ok(Moment::AgoUs(3_600_000_000));
        assert_eq!(parse_moment("1h"), hour);
        assert_eq!(parse_moment("-1h"), hour);
        assert_eq!(parse_moment("12"), Ok(Moment::Lsn(12)));
        assert_eq!(parse_moment("1970-01-01"), Ok(Moment::TimeUs(0)));
        assert!(parse_moment("soon").is_err() && parse_moment("0").is_err());
    }
}
