//! The commands. Each has its own file. This file has their names.
mod append;
mod block;
mod branch;
mod cat;
mod checksum;
mod chmod;
mod chown;
mod compress;
mod cp;
mod df;
mod diff;
mod du;
mod ec;
mod find;
mod get;
mod getfacl;
mod head;
mod history;
mod ln;
mod ls;
mod mkdir;
mod mv;
mod policy;
mod put;
mod quota;
mod restore;
mod retention;
mod rm;
mod setfacl;
mod setrep;
mod snapshot;
mod stat;
mod sync;
mod tail;
mod test;
mod touch;
mod tree;
mod truncate;
mod undo;
mod xattr;

use clap::Subcommand;
use dfs_cli::Doing;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::Outcome;
use futures::future::LocalBoxFuture;

/// The commands on files and directories.
#[derive(Subcommand, Debug)]
#[non_exhaustive]
pub enum Command {
    /// List directories
    Ls(ls::Args),
    /// Copy files and directories within the cluster, also from the past
    Cp(cp::Args),
    /// Move or rename files and directories
    Mv(mv::Args),
    /// Remove files and directories
    Rm(rm::Args),
    /// Create directories
    Mkdir(mkdir::Args),
    /// Copy local files and directories into the cluster
    #[command(visible_alias = "upload")]
    Put(put::Args),
    /// Copy files and directories to this machine
    #[command(visible_alias = "download")]
    Get(get::Args),
    /// Print the contents of files
    Cat(cat::Args),
    /// Print the first lines of files
    Head(head::Args),
    /// Print the last lines of files
    Tail(tail::Args),
    /// Append local files or standard input to a file
    Append(append::Args),
    /// Shorten files, or extend them with zeros
    Truncate(truncate::Args),
    /// Show all attributes of a file or directory
    Stat(stat::Args),
    /// List the versions of a path, also of a removed file
    History(history::Args),
    /// Keep moments under a name, beyond the retention
    #[command(subcommand)]
    Snapshot(snapshot::Args),
    /// Work in a writable copy of the whole tree, and merge it
    #[command(subcommand)]
    Branch(branch::Args),
    /// Show what the history costs, and turn it off for a directory
    #[command(subcommand)]
    Retention(retention::Args),
    /// Undo the changes of a command, or of a range of the log
    Undo(undo::Args),
    /// Make a file or directory as it was at an earlier moment
    Restore(restore::Args),
    /// Show the differences between two trees
    Diff(diff::Args),
    /// Make one tree equal to another
    Sync(sync::Args),
    /// Find files and directories by name, size, time and more
    Find(Box<find::Args>),
    /// Show directories as a tree
    Tree(tree::Args),
    /// Show the total size of directories
    Du(du::Args),
    /// Limit the bytes and entries below a directory
    #[command(subcommand)]
    Quota(quota::Args),
    /// Show checksums, or verify stored bytes
    Checksum(checksum::Args),
    /// Test whether a path exists, and of which type it is
    Test(test::Args),
    /// Change permissions
    Chmod(chmod::Args),
    /// Change owner and group
    Chown(chown::Args),
    /// Change access control lists
    Setfacl(setfacl::Args),
    /// Show access control lists
    Getfacl(getfacl::Args),
    /// Explain what a user may do, and set policies for S3
    #[command(subcommand)]
    Policy(policy::Args),
    /// Show and change extended attributes
    #[command(subcommand)]
    Xattr(xattr::Args),
    /// Choose how files below a directory are stored: erasure-coded, or as copies
    #[command(subcommand)]
    Ec(ec::Args),
    /// Choose how files below a directory are compressed
    #[command(subcommand)]
    Compress(compress::Args),
    /// Change how existing files are stored: erasure-coded, or the number of copies
    Setrep(setrep::Args),
    /// Create hard links and symbolic links
    Ln(ln::Args),
    /// Create empty files, or set modification times
    Touch(touch::Args),
    /// Show used and free disk space
    Df(df::Args),
    /// Show which disks store a file, or merge its short extents
    #[command(subcommand)]
    Block(block::Args),
}

impl Command {
    /// Returns true if it moves enough bytes to be worth more than one thread.
    pub fn is_bulk(&self) -> bool {
        matches!(
            self,
            Command::Put(_) | Command::Get(_) | Command::Sync(_) | Command::Diff(_)
        )
    }

    /// Returns true if it writes files on this machine that are not whole until they are renamed.
    pub fn leaves_files(&self) -> bool {
        matches!(self, Command::Get(_) | Command::Sync(_))
    }

    /// Returns true if each of its records replaces contents or attributes. Other commands say so for each entry.
    fn replaces(&self) -> bool {
        matches!(
            self,
            Command::Truncate(_)
                | Command::Chmod(_)
                | Command::Chown(_)
                | Command::Setfacl(_)
                | Command::Xattr(_)
                | Command::Restore(_)
                | Command::Undo(_)
        )
    }

    /// Returns the verb after `cannot` in errors.
    fn verb(&self) -> &'static str {
        match self {
            Command::Ls(_) | Command::Tree(_) | Command::Find(_) => "list",
            Command::History(_) => "list the versions of",
            Command::Branch(args) => args.verb(),
            Command::Undo(_) => "undo",
            Command::Restore(_) => "restore",
            Command::Cp(_) => "copy",
            Command::Mv(_) => "move",
            Command::Rm(_) => "remove",
            Command::Mkdir(_) => "make",
            Command::Ln(_) => "link",
            Command::Diff(_) => "compare",
            Command::Sync(_) => "sync",
            Command::Put(_) => "put",
            Command::Get(_) => "get",
            Command::Append(_) => "append to",
            Command::Truncate(_) => "truncate",
            Command::Du(_) | Command::Checksum(_) => "sum up",
            Command::Chmod(_) | Command::Chown(_) | Command::Setfacl(_) | Command::Touch(_) => {
                "change"
            }
            Command::Setrep(_) => "convert",
            Command::Xattr(args) => args.verb(),
            Command::Ec(args) => args.verb(),
            Command::Compress(args) => args.verb(),
            Command::Snapshot(_) => "read",
            Command::Retention(args) => args.verb(),
            Command::Quota(args) => args.verb(),
            Command::Cat(_) | Command::Head(_) | Command::Tail(_) => "read",
            Command::Stat(_) | Command::Getfacl(_) => "look at",
            Command::Test(_) => "look at",
            Command::Policy(args) => args.verb(),
            Command::Df(_) => "read",
            Command::Block(args) => args.verb(),
        }
    }
}

/// Runs one command. It prints its results and errors, so only the exit code is returned.
pub fn run(call: &Call, command: Command) -> LocalBoxFuture<'_, Exit> {
    let doing = Doing {
        verb: command.verb(),
        reports_problems: false,
    };
    if command.replaces() {
        call.undoing.replaces();
    }
    dfs_cli::run(call, doing, begun(call, command))
}

async fn begun(call: &Call, command: Command) -> Outcome {
    // Boxed, because a future of all commands together would be as large as the largest.
    match command {
        Command::Ls(args) => Box::pin(ls::run(call, args)).await,
        Command::Cp(args) => Box::pin(cp::run(call, args)).await,
        Command::Mv(args) => Box::pin(mv::run(call, args)).await,
        Command::Rm(args) => Box::pin(rm::run(call, args)).await,
        Command::Mkdir(args) => Box::pin(mkdir::run(call, args)).await,
        Command::Put(args) => Box::pin(put::run(call, args)).await,
        Command::Get(args) => Box::pin(get::run(call, args)).await,
        Command::Cat(args) => Box::pin(cat::run(call, args)).await,
        Command::Head(args) => Box::pin(head::run(call, args)).await,
        Command::Tail(args) => Box::pin(tail::run(call, args)).await,
        Command::Append(args) => Box::pin(append::run(call, args)).await,
        Command::Truncate(args) => Box::pin(truncate::run(call, args)).await,
        Command::Stat(args) => Box::pin(stat::run(call, args)).await,
        Command::History(args) => Box::pin(history::run(call, args)).await,
        Command::Snapshot(args) => Box::pin(snapshot::run(call, args)).await,
        Command::Branch(args) => Box::pin(branch::run(call, args)).await,
        Command::Retention(args) => Box::pin(retention::run(call, args)).await,
        Command::Undo(args) => Box::pin(undo::run(call, args)).await,
        Command::Restore(args) => Box::pin(restore::run(call, args)).await,
        Command::Diff(args) => Box::pin(diff::run(call, args)).await,
        Command::Sync(args) => Box::pin(sync::run(call, args)).await,
        Command::Find(args) => Box::pin(find::run(call, *args)).await,
        Command::Tree(args) => Box::pin(tree::run(call, args)).await,
        Command::Du(args) => Box::pin(du::run(call, args)).await,
        Command::Quota(args) => Box::pin(quota::run(call, args)).await,
        Command::Checksum(args) => Box::pin(checksum::run(call, args)).await,
        Command::Test(args) => Box::pin(test::run(call, args)).await,
        Command::Chmod(args) => Box::pin(chmod::run(call, args)).await,
        Command::Chown(args) => Box::pin(chown::run(call, args)).await,
        Command::Setfacl(args) => Box::pin(setfacl::run(call, args)).await,
        Command::Getfacl(args) => Box::pin(getfacl::run(call, args)).await,
        Command::Policy(args) => Box::pin(policy::run(call, args)).await,
        Command::Xattr(args) => Box::pin(xattr::run(call, args)).await,
        Command::Ec(args) => Box::pin(ec::run(call, args)).await,
        Command::Compress(args) => Box::pin(compress::run(call, args)).await,
        Command::Setrep(args) => Box::pin(setrep::run(call, args)).await,
        Command::Ln(args) => Box::pin(ln::run(call, args)).await,
        Command::Touch(args) => Box::pin(touch::run(call, args)).await,
        Command::Df(args) => Box::pin(df::run(call, args)).await,
        Command::Block(args) => Box::pin(block::run(call, args)).await,
    }
}
