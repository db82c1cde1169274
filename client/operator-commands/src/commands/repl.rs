//! `dfsctl repl`: replicates this cluster to or from another one. Each kind of replication has its own file.
mod mirror;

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
    /// Begin to replicate from another cluster
    #[command(subcommand)]
    Create(Create),
    /// List the replications of this cluster, with their lag
    #[command(after_help = "Examples:\n  dfsctl repl list")]
    List,
    /// Show one replication
    Get {
        /// The name of the replication
        name: String,
    },
}

#[derive(Subcommand, Debug)]
pub enum Create {
    /// Make this empty cluster a read-only copy of another one
    Mirror(mirror::CreateArgs),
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
    match args {
        Args::Create(Create::Mirror(args)) => Box::pin(mirror::create(call, args)).await,
        Args::List => {
            let (mut list, mut lsn) = (call.output.list("ReplicationList", COLUMNS.to_vec()), 0);
            for replication in Box::pin(all(call)).await? {
                lsn = lsn.max(replication.lsn);
                list.push(replication.lsn, replication.item)?;
            }
            list.end(lsn, false)
        }
        Args::Get { name } => Box::pin(get(call, &name)).await,
    }
}

async fn all(call: &Call) -> Outcome<Vec<Replication>> {
    mirror::all(call).await
}

async fn get(call: &Call, name: &str) -> Outcome {
    let mut all = all(call).await?.into_iter();
    let Some(mut found) = all.find(|it| it.item.name == name.as_bytes()) else {
        let (what, why) = (
            format!("cannot show {name}"),
            "there is no such replication",
        );
        let advice = "See which there are: dfsctl repl list";
        return Err(Failure::new(Exit::NotFound, what, why, advice));
    };
    let mut columns = COLUMNS.to_vec();
    for (title, cell) in found.details {
        columns.push(Column::text(title));
        found.item.cells.push(cell);
    }
    call.output
        .shown("Replication", found.lsn, found.item, &columns)
}
