//! `dfsctl repl`: replicates this cluster to or from another one. Each kind of replication has its own file.
mod mirror;
mod peer_files;
mod stream;

use clap::Subcommand;
use dfs_cli::Exit;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::output::{Column, Item};

/// The columns that all kinds have.
const COLUMNS: [Column; 6] = [
    Column::text("NAME"),
    Column::text("KIND"),
    Column::text("PEER"),
    Column::text("STATE"),
    Column::figure("RECORDS BEHIND"),
    Column::figure("LAG"),
];

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Create a mirror of another cluster, or a stream to one
    #[command(subcommand)]
    Create(Create),
    /// List the replications of this cluster, with their lag
    #[command(after_help = "Examples:\n  dfsctl repl list")]
    List,
    /// Show one replication
    #[command(after_help = "Examples:\n  dfsctl repl get west")]
    Get {
        /// The name of the replication; stream/NAME selects a stream that has the name of a mirror
        name: String,
    },
    /// Stop sending the changes of a stream; they wait until it is resumed
    #[command(after_help = "Examples:\n  dfsctl repl pause demo")]
    Pause {
        /// The name of the stream, whose source is this cluster
        #[arg(value_parser = stream::plain_name)]
        name: String,
    },
    /// Let the primary of this cluster send the changes of a stream
    ///
    /// Without flags, it reaches the target as before. To change the addresses or the credentials, name all of them again.
    #[command(after_help = "Examples:\n  dfsctl repl resume demo")]
    Resume(stream::running::ResumeArgs),
    /// Send the changes of a paused stream from this machine, until this is interrupted
    ///
    /// Use it if the source cannot reach the target. The process stores nothing, and continues where the last one stopped. It retries while a cluster does not answer. A
    /// process that already runs for the stream ends.
    #[command(
        after_help = "Examples:\n  dfsctl repl run demo\n  dfsctl repl run demo --until-idle"
    )]
    Run(stream::RunArgs),
    /// Delete a stream in both of its clusters; all files stay
    ///
    /// A restored cluster or a promoted mirror deletes only its own end.
    #[command(after_help = "Examples:\n  dfsctl repl delete demo -y")]
    Delete {
        /// The name of the stream
        #[arg(value_parser = stream::plain_name)]
        name: String,
        /// The profile of the other cluster; default: the one with which the stream was created
        #[arg(long, value_name = "PROFILE")]
        peer: Option<String>,
    },
    /// Check that this mirror is equal to its source
    ///
    /// It compares the digests of both clusters at the same LSN, which cover all names, attributes and checksums. Then it
    /// reads every file of the mirror, also in snapshots and branches, and compares it with its checksum. To check a stream, compare
    /// its directories with `dfsctl diff`.
    #[command(after_help = "Examples:\n  dfsctl repl verify west")]
    Verify(mirror::verify::Args),
    /// Make this mirror an ordinary cluster, which accepts changes
    ///
    /// It continues after the last record that it has, and needs no source. Changes that it has not received stay on the
    /// source. It is refused while the source answers: run `dfsctl repl demote` there first, which also loses no change.
    #[command(after_help = "Examples:\n  dfsctl repl promote west -y")]
    Promote(mirror::promote::Args),
    /// Stop the changes in this cluster, and make it a mirror of its own mirror
    ///
    /// It waits until the peer has every record. Promote the peer afterwards; this cluster then follows it, and keeps the
    /// files that it has.
    #[command(after_help = "Examples:\n  dfsctl repl demote east --peer 10.0.2.1:9010 -y")]
    Demote(mirror::CreateArgs),
    /// Export what only this former source has, and make it a mirror of the promoted cluster
    ///
    /// The export has the records and the changes since the promotion, and the last version of each file that they have
    /// changed. Earlier versions of these files, and snapshots of that time, are lost.
    #[command(
        after_help = "Examples:\n  dfsctl repl rewind east --peer 10.0.2.1:9010 --export ./diverged -y"
    )]
    Rewind(mirror::rewind::Args),
}

#[derive(Subcommand, Debug)]
pub enum Create {
    /// Make this empty cluster a read-only copy of another one
    ///
    /// The mirror fetches the log and the files of its source, and can be promoted if that is lost. Run the command again
    /// to change the addresses, the credentials or the bandwidth.
    #[command(
        after_help = "Examples:\n  dfsctl repl create mirror west --peer 10.0.1.1:9010 --bandwidth 50MiB"
    )]
    Mirror(mirror::CreateArgs),
    /// Replicate a directory to a directory of another cluster, in one direction or in both
    ///
    /// The primary of the source sends the entries that exist, and all later changes. At the beginning, the files of SOURCE
    /// replace those of TARGET that differ, even newer ones, and also with --two-way.
    ///
    /// In a one-way stream, the source always wins. With --two-way, the later of two changes of the same thing wins, and a
    /// removal loses against a change that it did not know. The other version stays in the history.
    #[command(after_help = "Examples:
  dfsctl repl create stream demo /demo other:/demo
  dfsctl repl create stream demo /demo other:/demo --two-way")]
    Stream(stream::CreateArgs),
}

/// A replication of any kind.
struct Replication {
    /// Its cells are those of [`COLUMNS`].
    item: Item,
    /// Further lines for `get`, with their titles.
    details: Vec<(&'static str, String)>,
    /// The LSN at which it was read.
    lsn: u64,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    call.connections.expect_peer();
    let for_streams = match &args {
        Args::Pause { name } => Some(("pause", name)),
        Args::Resume(args) => Some(("resume", &args.name)),
        Args::Run(args) => Some(("run", &args.name)),
        Args::Delete { name, .. } => Some(("delete", name)),
        _ => None,
    };
    if let Some((verb, name)) = for_streams {
        Box::pin(mirror::check_is_stream(call, verb, name)).await?;
    }
    match args {
        Args::Create(Create::Mirror(args)) => Box::pin(mirror::create(call, args)).await,
        Args::Create(Create::Stream(args)) => Box::pin(stream::create(call, args)).await,
        Args::Pause { name } => Box::pin(stream::running::pause(call, &name)).await,
        Args::Resume(args) => Box::pin(stream::running::resume(call, args)).await,
        Args::Run(args) => Box::pin(stream::run(call, args)).await,
        Args::Delete { name, peer } => Box::pin(stream::delete(call, &name, peer.as_deref())).await,
        Args::List => {
            let (mut list, mut lsn) = (call.output.list("ReplicationList", COLUMNS.to_vec()), 0);
            for replication in Box::pin(all(call)).await? {
                lsn = lsn.max(replication.lsn);
                list.push(replication.lsn, replication.item)?;
            }
            list.end(lsn, false)
        }
        Args::Get { name } => Box::pin(get(call, &name)).await,
        Args::Verify(args) => Box::pin(mirror::verify::run(call, args)).await,
        Args::Promote(args) => Box::pin(mirror::promote::run(call, args)).await,
        Args::Demote(args) => Box::pin(mirror::demote::run(call, args)).await,
        Args::Rewind(args) => Box::pin(mirror::rewind::run(call, args)).await,
    }
}

async fn all(call: &Call) -> Outcome<Vec<Replication>> {
    // The pins in a mirror belong to its source.
    if let Some(own) = Box::pin(mirror::list::own(call)).await? {
        return Ok(vec![own]);
    }
    let mut all = Box::pin(mirror::list::followers(call)).await?;
    all.extend(Box::pin(stream::list::all(call)).await?);
    Ok(all)
}

async fn get(call: &Call, name: &str) -> Outcome {
    let mut meant = all(call).await?;
    meant.retain(|it| it.item.name == name.as_bytes() || it.item.json["pin"] == name);
    let mut meant = meant.into_iter();
    let Some(mut found) = meant.next() else {
        let (what, why) = (
            format!("cannot show {name}"),
            "there is no such replication",
        );
        let advice = "See which there are: dfsctl repl list";
        return Err(Failure::new(Exit::NotFound, what, why, advice));
    };
    // Mirrors come first, and scripts may rely on that.
    if meant.next().is_some() {
        call.messages.note(&format!(
            "note: this shows the mirror {name}, but a stream has the same name\n  do: to see the stream: dfsctl repl get stream/{name}"
        ));
    }
    if found.item.json["type"] != "mirror" {
        let name = String::from_utf8_lossy(&found.item.name);
        Box::pin(stream::warn_of_buckets(call, &name)).await;
    }
    let mut columns = COLUMNS.to_vec();
    for (title, cell) in found.details {
        columns.push(Column::text(title));
        found.item.cells.push(cell);
    }
    call.output
        .shown("Replication", found.lsn, found.item, &columns)
}
