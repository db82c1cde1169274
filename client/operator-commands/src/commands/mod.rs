//! The commands. Each has its own file. This file has their names.
mod access;
mod audit;
mod balance;
mod cert;
pub(crate) mod config;
mod connect;
mod doctor;
mod encrypt;
mod feed;
mod feed_consumer;
mod fsck;
mod gc;
mod group;
mod job;
mod key;
mod log;
mod log_confirm;
mod log_prove;
mod log_snapshot;
mod log_verify;
mod log_voids;
mod node;
mod pin;
mod profile;
mod rack;
mod repl;
mod role;
mod safemode;
mod scrub;
mod security;
mod shard;
mod status;
mod token;
mod top;
mod user;
mod verify;
mod version;
mod whoami;
mod why;

use clap::Subcommand;
use dfs_cli::Doing;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::Outcome;
use futures::future::LocalBoxFuture;

/// The commands on clusters, and on where they are.
#[derive(Subcommand, Debug)]
#[non_exhaustive]
pub enum Command {
    /// Show, verify and prove the records of the log, and take snapshots
    #[command(subcommand)]
    Log(log::Args),
    /// Show who changed what, when and from where, and who was refused
    Audit(audit::Args),
    /// Follow the changes of files, in order and without gaps
    #[command(subcommand)]
    Feed(feed::Args),
    /// Free the space of deleted files
    #[command(subcommand)]
    Gc(gc::Args),
    /// Show and change what snapshots, consumers and other pins keep of the past
    #[command(subcommand)]
    Pin(pin::Args),
    /// Replicate files between clusters, and switch to a mirror
    #[command(subcommand)]
    Repl(repl::Args),
    /// Show how full the disks are, and move files to emptier ones
    Balance(balance::Args),
    /// Read all contents of files on the disks now, to find and repair damage
    Scrub(scrub::Args),
    /// Show and rotate the keys with which disks are encrypted
    #[command(subcommand)]
    Encrypt(encrypt::Args),
    /// List the files that cannot be read, or that lack copies or shards
    Fsck(fsck::Args),
    /// Show the groups of log units that store files
    #[command(subcommand)]
    Group(group::Args),
    /// Divide the tree among materializers, so that they share its changes or its entries
    #[command(subcommand)]
    Shard(shard::Args),
    /// Show, pause and cancel the long work that the cluster does automatically
    #[command(subcommand)]
    Job(job::Args),
    /// Refuse changes of files for a while
    #[command(subcommand)]
    Safemode(safemode::Args),
    /// Check that the files and directories match the log
    #[command(subcommand)]
    Verify(verify::Args),
    /// Show, add, drain and remove members of the cluster
    #[command(subcommand)]
    Node(node::Args),
    /// Show and set the racks of machines
    #[command(subcommand)]
    Rack(rack::Args),
    /// Turn TLS and users on in a running cluster, and show how far that is
    #[command(subcommand)]
    Security(security::Args),
    /// Show and renew the certificates of members, and issue those of users
    #[command(subcommand)]
    Cert(cert::Args),
    /// Add, change and remove users and their groups
    #[command(subcommand)]
    User(user::Args),
    /// Show and set what users may do with the cluster
    #[command(subcommand)]
    Role(role::Args),
    /// Create and delete the access keys with which users sign in
    #[command(subcommand)]
    Key(key::Args),
    /// Issue and revoke short-lived tokens, and accept those of other issuers
    #[command(subcommand)]
    Token(token::Args),
    /// Show the health of the cluster, and what to do about problems
    Status(status::Args),
    /// Show the load of each member, per second
    Top(top::Args),
    /// Check clocks, disks, memory and limits, and advise what to do
    Doctor(doctor::Args),
    /// Explain what a request, a path or an LSN waits for, or where the time went
    Why(why::Args),
    /// Manage the profiles of known clusters
    #[command(subcommand)]
    Profile(profile::Args),
    /// Save a cluster as a profile
    Connect(connect::Args),
    /// Show the user that the cluster takes you for
    Whoami(whoami::Args),
    /// Show the versions of this program and of its protocol
    Version(version::Args),
}

impl Command {
    /// Returns true if the command only shows data. Then it can be interrupted at any time.
    pub fn only_shows(&self) -> bool {
        matches!(
            self,
            Command::Status(_) | Command::Top(_) | Command::Doctor(_)
        )
    }

    /// Returns true if the command is about members, disks or jobs, whose past is not kept.
    fn only_knows_present(&self) -> bool {
        self.only_shows()
            || matches!(
                self,
                Command::Gc(_)
                    | Command::Balance(_)
                    | Command::Scrub(_)
                    | Command::Encrypt(_)
                    | Command::Group(_)
                    | Command::Shard(_)
                    | Command::Job(_)
                    | Command::User(_)
                    | Command::Pin(_)
                    | Command::Repl(_)
                    | Command::Role(_)
                    | Command::Key(_)
                    | Command::Token(_)
                    | Command::Safemode(_)
                    | Command::Security(_)
                    | Command::Cert(_)
                    | Command::Node(_)
                    | Command::Rack(_)
            )
    }

    /// Returns true if the command has no version that `--if-lsn` could name.
    fn has_no_condition(&self) -> bool {
        match self {
            Command::Repl(args) => !matches!(
                args,
                repl::Args::Create(repl::Create::Stream(_))
                    | repl::Args::Pause { .. }
                    | repl::Args::Resume(_)
                    | repl::Args::Delete { .. }
            ),
            _ => matches!(
                self,
                Command::Gc(_)
                    | Command::Scrub(_)
                    | Command::Encrypt(_)
                    | Command::Shard(_)
                    | Command::Security(_)
                    | Command::Cert(_)
                    | Command::Node(_)
                    | Command::Rack(_)
            ),
        }
    }

    /// Returns the verb after `cannot` in errors.
    fn verb(&self) -> &'static str {
        match self {
            Command::Log(_) | Command::Verify(_) | Command::Status(_) => "read",
            Command::Audit(_) => "audit",
            Command::Feed(_) => "follow",
            Command::Top(_) | Command::Doctor(_) | Command::Why(_) => "look at",
            Command::Fsck(_) | Command::Group(_) => "check",
            Command::Whoami(_) => "sign in",
            Command::Gc(_) => "free space",
            Command::Balance(_) => "balance disks",
            Command::Safemode(_) => "set safe mode",
            Command::User(_) | Command::Role(_) | Command::Key(_) | Command::Token(_) => "do",
            Command::Scrub(_)
            | Command::Security(_)
            | Command::Cert(_)
            | Command::Encrypt(_)
            | Command::Job(_)
            | Command::Pin(_)
            | Command::Repl(_)
            | Command::Shard(_)
            | Command::Node(_)
            | Command::Rack(_)
            | Command::Profile(_)
            | Command::Connect(_)
            | Command::Version(_) => "do",
        }
    }
}

/// Runs one command. It prints its results and errors, so only the exit code is returned.
pub fn run(call: &Call, command: Command) -> LocalBoxFuture<'_, Exit> {
    let doing = Doing {
        verb: command.verb(),
        reports_problems: command.only_shows() || matches!(command, Command::Why(_)),
    };
    dfs_cli::run(call, doing, begun(call, command))
}

async fn begun(call: &Call, command: Command) -> Outcome {
    if command.only_knows_present() {
        call.note_present_only();
    }
    if command.has_no_condition() {
        call.options
            .one_record("this command does not change a single entry")?;
    }
    // Boxed, because a future of all commands together would be as large as the largest.
    match command {
        Command::Log(args) => Box::pin(log::run(call, args)).await,
        Command::Audit(args) => Box::pin(audit::run(call, args)).await,
        Command::Feed(args) => Box::pin(feed::run(call, args)).await,
        Command::Gc(args) => Box::pin(gc::run(call, args)).await,
        Command::Pin(args) => Box::pin(pin::run(call, args)).await,
        Command::Repl(args) => Box::pin(repl::run(call, args)).await,
        Command::Balance(args) => Box::pin(balance::run(call, args)).await,
        Command::Scrub(args) => Box::pin(scrub::run(call, args)).await,
        Command::Encrypt(args) => Box::pin(encrypt::run(call, args)).await,
        Command::Fsck(args) => Box::pin(fsck::run(call, args)).await,
        Command::Group(args) => Box::pin(group::run(call, args)).await,
        Command::Shard(args) => Box::pin(shard::run(call, args)).await,
        Command::Job(args) => Box::pin(job::run(call, args)).await,
        Command::User(args) => Box::pin(user::run(call, args)).await,
        Command::Role(args) => Box::pin(role::run(call, args)).await,
        Command::Key(args) => Box::pin(key::run(call, args)).await,
        Command::Token(args) => Box::pin(token::run(call, args)).await,
        Command::Safemode(args) => Box::pin(safemode::run(call, args)).await,
        Command::Security(args) => Box::pin(security::run(call, args)).await,
        Command::Cert(args) => Box::pin(cert::run(call, args)).await,
        Command::Verify(args) => Box::pin(verify::run(call, args)).await,
        Command::Status(args) => Box::pin(status::run(call, args)).await,
        Command::Top(args) => Box::pin(top::run(call, args)).await,
        Command::Doctor(args) => Box::pin(doctor::run(call, args)).await,
        Command::Why(args) => Box::pin(why::run(call, args)).await,
        Command::Node(args) => Box::pin(node::run(call, args)).await,
        Command::Rack(args) => Box::pin(rack::run(call, args)).await,
        Command::Profile(args) => Box::pin(profile::run(call, args)).await,
        Command::Connect(args) => Box::pin(connect::run(call, args)).await,
        Command::Whoami(_) => Box::pin(whoami::run(call)).await,
        Command::Version(_) => version::run(call),
    }
}
