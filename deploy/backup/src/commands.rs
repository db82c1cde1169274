//! `dfsctl backup` and `dfsctl replay`, and the arguments that they share.
pub(crate) mod after_restore;
mod create;
mod list;
mod prune;
mod replay;
mod restore;
mod schedule;
mod verify;

use std::ffi::OsStr;
use std::path::PathBuf;

use clap::Subcommand;
use dfs_cli::address::Address;
use dfs_cli::moment::Moment;
use dfs_cli::options::local_path;
use dfs_cli::remote::MAIN_TREE_NAME;
use dfs_cli::{Call, Doing, Exit, Failure, Outcome};
use dfs_keys::MasterKeys;
use dfs_materializer::replay::Replay;
use dfs_node::config::EncryptionConfig;
use dfs_wire::{Code, Refusal};
use futures::future::LocalBoxFuture;
use serde_json::{Value, json};

use crate::archive::Archive;
use crate::catalog::{Backup, Catalog, History, given_up_records};
use crate::lease::Lease;
use crate::losses::Top;
use crate::replaying::{self, Replayed, Wanted};
use crate::store::{IfMissing, Store, Target};

#[derive(Subcommand, Debug)]
pub enum Command {
    /// Archive the cluster elsewhere, and restore any archived moment
    #[command(subcommand)]
    Backup(Verb),
    /// Show the tree and its digest at a moment, from an archive alone
    Replay(replay::Args),
}

#[derive(Subcommand, Debug)]
pub enum Verb {
    /// Make one backup of the present state
    Create(create::Args),
    /// Let the cluster archive every change, and make, verify and prune backups
    Schedule(schedule::Args),
    /// List the backups of an archive, with the moments that each can restore
    List(list::Args),
    /// Replay the backups, and read and compare every file
    Verify(verify::Args),
    /// Restore a moment as a new cluster, or as a branch or a path in a running cluster
    Restore(restore::Args),
    /// Delete old backups
    Prune(prune::Args),
}

/// Runs one command. It prints its results and errors, so only the exit code is returned.
pub fn run(call: &Call, command: Command) -> LocalBoxFuture<'_, Exit> {
    let doing = Doing {
        verb: "read",
        reports_problems: false,
    };
    dfs_cli::run(call, doing, async move {
        if matches!(command, Command::Backup(Verb::Create(_) | Verb::Prune(_))) {
            call.options.one_record("an archive has no version")?;
        }
        match command {
            Command::Backup(Verb::Create(args)) => Box::pin(create::run(call, args)).await,
            Command::Backup(Verb::Schedule(args)) => Box::pin(schedule::run(call, args)).await,
            Command::Backup(Verb::List(args)) => Box::pin(list::run(call, args)).await,
            Command::Backup(Verb::Verify(args)) => Box::pin(verify::run(call, args)).await,
            Command::Backup(Verb::Restore(args)) => Box::pin(restore::run(call, args)).await,
            Command::Backup(Verb::Prune(args)) => Box::pin(prune::run(call, args)).await,
            Command::Replay(args) => Box::pin(replay::run(call, args)).await,
        }
    })
}

// The archive of a command. These are no doc comments, because clap would show them as the help of the command.
#[derive(clap::Args, Debug)]
struct Location {
    /// The archive: a directory, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH
    #[arg(value_name = "TARGET")]
    target: Target,
    /// File with the key of an encrypted archive: 64 hex digits
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    key_file: Option<PathBuf>,
}

impl Location {
    async fn keys(&self, call: &Call) -> Outcome<Option<MasterKeys>> {
        let source = EncryptionConfig {
            key_file: self.key_file.clone(),
            ..EncryptionConfig::default()
        };
        let keys = source.read(&call.env).await;
        Ok(keys.map_err(|refusal| refusal.naming("the key in --key-file"))?)
    }

    async fn open(&self, call: &Call) -> Outcome<Archive> {
        let keys = self.keys(call).await?;
        let store = Store::open(&call.env, &self.target, IfMissing::Refuse).await?;
        Ok(Archive::open(store, keys.as_ref()).await?)
    }
}

// The place of the states that a command computes.
#[derive(clap::Args, Debug)]
struct Work {
    /// Keep the tree below this directory while it is computed, and not in memory
    #[arg(long, value_name = "DIR", value_parser = local_path())]
    work_dir: Option<PathBuf>,
}

impl Work {
    /// Removes the state, and returns the outcome of the command.
    fn end<T>(&self, outcome: Outcome<T>) -> Outcome<T> {
        let removed = self
            .work_dir
            .as_deref()
            .map_or(Ok(()), Replay::remove_store);
        let value = outcome?;
        removed?;
        Ok(value)
    }
}

// The arguments of the commands that read one moment.
#[derive(clap::Args, Debug)]
struct Reading {
    #[command(flatten)]
    location: Location,
    /// Use this backup; default: the newest one that has the moment
    #[arg(long, value_name = "N")]
    backup: Option<u64>,
    #[command(flatten)]
    work: Work,
}

/// A moment of an archive.
struct Reached {
    backup: Backup,
    replayed: Replayed,
}

/// The part of a moment that a command reads.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// A snapshot has it, even if it is older than all backups.
    Tree,
    State,
}

impl Reading {
    /// Computes the state at the moment of `--at`, and calls `using` with it. A lease keeps the backup until then.
    async fn with_state(
        &self,
        call: &Call,
        need: Need,
        using: impl AsyncFnOnce(&Reached) -> Outcome,
    ) -> Outcome {
        let (archive, mut leases) = (self.location.open(call).await?, Vec::new());
        let reached = Box::pin(self.reach(call, &archive, need, &mut leases)).await;
        let outcome = match reached {
            Ok(reached) => Box::pin(using(&reached)).await,
            Err(refusal) => Err(refusal.into()),
        };
        for lease in leases {
            lease.release().await;
        }
        self.work.end(outcome)
    }

    /// An LSN that was given up needs `--backup`. Other moments with such records get a warning.
    async fn reach(
        &self,
        call: &Call,
        archive: &Archive,
        need: Need,
        leases: &mut Vec<Lease>,
    ) -> Result<Reached, Refusal> {
        let (wanted, catalog) = (wanted(call), Catalog::read(archive).await?);
        let numbers = catalog.select(archive, self.backup)?;
        let history = match Box::pin(History::newest(archive, &catalog)).await {
            // A later backup must not keep the named one from being restored.
            Err(refusal) if self.backup.is_some() => {
                let what = "cannot check whether this moment was given up";
                call.messages
                    .warning(&format!("warning: {what}: {refusal}"));
                History::default()
            }
            read => read?,
        };
        let reached = if matches!(wanted, Wanted::Snapshot(_)) {
            Box::pin(self.reach_snapshot(call, archive, need, numbers, leases)).await?
        } else {
            let any = History::default();
            let required = if self.backup.is_some() {
                &any
            } else {
                &history
            };
            let backup = Box::pin(replaying::choose(archive, wanted, numbers, required)).await?;
            Box::pin(self.replay(call, backup, wanted, leases)).await?
        };
        let (backup, lsn) = (&reached.backup, reached.replayed.moment.lsn);
        if let Some(shared_lsn) = history.given_up_after(backup, lsn) {
            let given_up = given_up_records(backup.number, shared_lsn);
            call.messages.warning(&format!(
                "warning: {given_up}; this moment includes some of them"
            ));
        }
        Ok(reached)
    }

    /// Searches these backups for the snapshot of `--at`, the newest first.
    async fn reach_snapshot(
        &self,
        call: &Call,
        archive: &Archive,
        need: Need,
        mut numbers: Vec<u64>,
        leases: &mut Vec<Lease>,
    ) -> Result<Reached, Refusal> {
        let wanted = wanted(call);
        let (lsn, lineage) = loop {
            let number = *numbers.last().ok_or_else(|| wanted.no_snapshot())?;
            let backup = Backup::read(archive, number).await?;
            match Box::pin(self.replay(call, backup, wanted, leases)).await {
                Ok(reached) if need == Need::Tree => return Ok(reached),
                Ok(reached) => break (reached.replayed.moment.lsn, reached.backup.base.lineage),
                Err(refusal) if refusal.code() == Code::NotFound => _ = numbers.pop(),
                Err(refusal) => return Err(refusal),
            }
        };
        // After a rewind, an older backup may have this LSN in another history than that of the snapshot.
        let history = History::of(lineage);
        let chosen = Box::pin(replaying::choose(
            archive,
            Wanted::Lsn(lsn),
            numbers,
            &history,
        ))
        .await;
        let backup = chosen.map_err(|refusal| match refusal.code() {
            Code::Trimmed => {
                let why = format!("it has the tree of this snapshot, but no backup has the whole state at lsn {lsn}");
                let advice = "Name a path, such as /, or restore a later moment, which has the snapshot";
                wanted.refuse(Code::Trimmed, why, advice.to_owned())
            }
            _ => refusal,
        })?;
        Box::pin(self.replay(call, backup, Wanted::Lsn(lsn), leases)).await
    }

    async fn replay(
        &self,
        call: &Call,
        backup: Backup,
        wanted: Wanted,
        leases: &mut Vec<Lease>,
    ) -> Result<Reached, Refusal> {
        if !call.options.dry_run {
            let lease = Lease::take(&backup.archive, backup.number).await?;
            if let Some(refusal) = &lease.refused {
                let number = backup.number;
                call.messages.note(&format!(
                    "a prune could delete backup {number} while it is read: {refusal}"
                ));
            }
            leases.push(lease);
        }
        let work_dir = self.work.work_dir.clone();
        let replayed = Box::pin(replaying::replay(&backup, wanted, work_dir)).await?;
        Ok(Reached { backup, replayed })
    }
}

impl Reached {
    /// Returns the digest at the moment. It is not known for the tree of a snapshot in a later state.
    fn digest(&self) -> Option<String> {
        let stamp = self.replayed.state.stamp();
        (stamp.lsn == self.replayed.moment.lsn).then(|| format!("{:016x}", stamp.digest))
    }

    /// Returns `lsn 12 of 2026-11-19T10:00:00Z, digest 0123456789abcdef`.
    fn shown(&self) -> String {
        let moment = self.replayed.moment;
        let unconfirmed = match self.replayed.confirmed_lsn {
            lsn if lsn < moment.lsn => {
                format!(" (compared with the cluster's only up to lsn {lsn})")
            }
            _ => String::new(),
        };
        let digest = self
            .digest()
            .map(|it| format!(", digest {it}{unconfirmed}"));
        let shown = replaying::shown(moment.lsn, moment.log_time_us);
        format!("{shown}{}", digest.unwrap_or_default())
    }

    fn fields(&self) -> Value {
        let moment = self.replayed.moment;
        json!({
            "backup": self.backup.number, "archived_lsn": moment.lsn, "log_time_us": moment.log_time_us,
            "digest": self.digest(), "confirmed_lsn": self.replayed.confirmed_lsn,
        })
    }

    /// Returns the entry of an archived address.
    fn top(&self, address: &Address) -> Outcome<Top> {
        let branch = branch_of(address).unwrap_or_default();
        let mut roots = Top::roots(&self.replayed.state)?.into_iter();
        // A snapshot is read from a later state. The tree of a branch is the LSN of its creation.
        let lsn = self.replayed.moment.lsn;
        let Some(mut top) = roots.find(|it| it.branch == branch && it.path.tree <= lsn) else {
            let why = match self.digest() {
                Some(_) => "it did not exist at that moment",
                None => "it did not exist at that moment, or has been deleted since",
            };
            let what = format!("no branch `{branch}`");
            return Err(Failure::new(
                Exit::NotFound,
                what,
                why,
                "Name another moment with --at",
            ));
        };
        top.path.path = address.path.clone().into();
        Ok(top)
    }
}

fn wanted(call: &Call) -> Wanted {
    match call.options.at.unwrap_or(Moment::Head) {
        Moment::Head => Wanted::Newest,
        Moment::Lsn(lsn) => Wanted::Lsn(lsn),
        Moment::TimeUs(us) => Wanted::TimeUs(us.max(0) as u64),
        Moment::AgoUs(us) => Wanted::TimeUs(call.env.wall_us().saturating_sub(us)),
        Moment::Snapshot(name) => Wanted::Snapshot(name),
    }
}

/// Parses an address in the archive: `/path`, or `branch:/path`.
fn archived_address(typed: &OsStr) -> Outcome<Address> {
    let address = Address::parse(typed).map_err(|bad| Failure::address(typed, bad))?;
    if address.moment.is_none() && address.prefixes.len() <= 1 {
        return Ok(address);
    }
    let why = "an address in an archive has no moment and no profile";
    let advice = "Name the moment with --at; if the @ is part of the name, write @@";
    Err(Failure::usage(
        format!("cannot read {address}"),
        why,
        advice,
    ))
}

fn branch_of(address: &Address) -> Option<&str> {
    let tree = address.prefixes.first().map(String::as_str);
    tree.filter(|tree| *tree != MAIN_TREE_NAME)
}
