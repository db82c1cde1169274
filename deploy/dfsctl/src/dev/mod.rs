//! `dfsctl dev`: a whole system on this machine, in one process.
mod before;
mod demo;
mod directory;
mod down;
mod files;
mod keys;
mod name;
mod present;
mod process;
mod reset;
mod retention;
mod s3;
mod space;
mod up;

use crate::system::End;
use clap::Subcommand;
use dfs_cli::{Call, Outcome};

#[derive(Subcommand, Debug)]
pub(crate) enum Args {
    /// Start a system in the background
    Up(up::Args),
    /// Stop the system; its data is kept
    Down(down::Args),
    /// Delete a stopped system with all its data
    Reset(reset::Args),
    /// Show what the system can do, with files from this directory
    Demo(demo::Args),
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome<End> {
    match args {
        Args::Up(args) => Box::pin(up::run(call, args)).await,
        Args::Down(args) => down::run(call, args).await.map(|()| End::Done),
        Args::Reset(args) => reset::run(call, args).map(|()| End::Done),
        Args::Demo(args) => Box::pin(demo::run(call, args)).await,
    }
}
