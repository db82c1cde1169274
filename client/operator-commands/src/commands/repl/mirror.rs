//! The commands for mirrors.
use super::Replication;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};

#[derive(clap::Args, Debug)]
pub struct CreateArgs {
    /// The name of the mirror
    name: String,
}

pub(super) async fn create(_: &Call, args: CreateArgs) -> Outcome {
    let what = format!("cannot create the mirror {}", args.name);
    Err(Failure::usage(
        what,
        "this build has no mirrors",
        "Run a newer build",
    ))
}

pub(super) async fn all(_: &Call) -> Outcome<Vec<Replication>> {
    Ok(Vec::new())
}
