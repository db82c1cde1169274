//! The commands `mount` and `umount`.

mod detach;
mod guard;
mod keep;
mod mount;
mod prepare;
mod replace;
mod serve;
mod umount;

use std::ffi::OsString;

use dfs_cli::{Call, Exit};
use futures::future::LocalBoxFuture;

#[derive(clap::Subcommand, Debug)]
pub enum Command {
    /// Make a directory of the cluster a local directory, for all programs
    Mount(mount::Args),
    /// Store all unsaved bytes of a mount, and end it
    #[command(alias = "unmount")]
    Umount(umount::Args),
}

/// Returns the arguments of this process with one more flag, for a process that does a part of its work.
pub(crate) fn words_with(flag: &str) -> Vec<OsString> {
    let mut words: Vec<OsString> = std::env::args_os().skip(1).collect();
    let options_end = words.iter().position(|word| word == "--");
    words.insert(options_end.unwrap_or(words.len()), flag.into());
    words
}

/// Runs a command, and returns its exit code. A mount in the foreground handles signals itself.
pub fn run(call: &Call, command: Command) -> LocalBoxFuture<'_, Exit> {
    Box::pin(async move {
        let done = match command {
            Command::Mount(args) => Box::pin(mount::run(call, args)).await,
            Command::Umount(args) => umount::run(call, args).await,
        };
        call.connections.close().await;
        call.end(done)
    })
}
