//! The commands that communicate with a cluster or manage profiles. They come from several crates.
use clap::Subcommand;
use dfs_cli::options::GlobalOptions;
use dfs_cli::{Call, Exit};
use dfs_env::Env;
use futures::future::LocalBoxFuture;
use std::io::Write;

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    #[command(flatten)]
    Files(dfs_file_commands::Command),
    /// Run commands of the HDFS shell, for existing scripts
    Hdfs(dfs_hdfs_shell::Args),
    /// Print a link with which anybody can read or write a file for some time
    Share(dfs_s3::share::Args),
    #[command(flatten)]
    Operators(dfs_operator_commands::Command),
    #[command(flatten)]
    Backups(dfs_backup::Command),
}

impl Command {
    /// Returns true if it moves enough bytes to be worth more than one thread.
    pub(crate) fn is_bulk(&self) -> bool {
        matches!(self, Command::Backups(_))
            || matches!(self, Command::Files(command) if command.is_bulk())
    }

    /// Returns true if the command writes local files that are incomplete until they are renamed.
    pub(crate) fn leaves_files(&self) -> bool {
        matches!(self, Command::Files(command) if command.leaves_files())
    }

    /// Returns true if the command only shows data. Then it can be interrupted at any time.
    pub(crate) fn only_shows(&self) -> bool {
        matches!(self, Command::Operators(command) if command.only_shows())
    }
}

/// Creates a call that can explain what stops its cluster.
pub(crate) fn call(env: Env, options: GlobalOptions, sink: Box<dyn Write + Send>) -> Call {
    Call::new(env, options, sink, dfs_operator_commands::diagnose)
}

/// Runs one command. It prints its results and errors, so only the exit code is returned.
pub(crate) fn run(call: &Call, command: Command) -> LocalBoxFuture<'_, Exit> {
    match command {
        Command::Files(command) => dfs_file_commands::run(call, command),
        Command::Hdfs(args) => dfs_hdfs_shell::run(call, args),
        Command::Backups(command) => dfs_backup::run(call, command),
        Command::Share(args) => dfs_s3::share::run(call, args),
        Command::Operators(command) => dfs_operator_commands::run(call, command),
    }
}
