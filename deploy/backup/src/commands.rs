//! `dfsctl backup` and `dfsctl replay`, and the arguments that they share.
mod create;
mod list;
mod prune;
mod replay;
mod restore;
mod schedule;
mod verify;

use std::path::PathBuf;

use clap::Subcommand;
use dfs_cli::moment::Moment;
use dfs_cli::options::local_path;
use dfs_cli::{Call, Doing, Exit, Failure, Outcome};
use dfs_keys::MasterKeys;
use dfs_materializer::replay::Replay;
use dfs_node::config::EncryptionConfig;
use dfs_wire::v1;
use futures::future::LocalBoxFuture;
use serde_json::{Value, json};

use crate::archive::Archive;
use crate::catalog::Backup;
use crate::lease::Lease;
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
    /// Restore a moment as a new cluster, or one path into a running cluster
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

impl Reading {
    /// Computes the state at the moment of `--at`, and calls `using` with it. A lease keeps the backup until then.
    async fn with_state(
        &self,
        call: &Call,
        using: impl AsyncFnOnce(&Reached) -> Outcome,
    ) -> Outcome {
        let (wanted, archive) = (wanted(call)?, self.location.open(call).await?);
        let backup = Box::pin(replaying::choose(&archive, wanted, self.backup)).await?;
        let lease = match call.options.dry_run {
            true => None,
            false => Some(Lease::take(&archive, backup.number).await?),
        };
        if let Some(refusal) = lease.as_ref().and_then(|lease| lease.refused.as_ref()) {
            let number = backup.number;
            call.messages.note(&format!(
                "a prune could delete backup {number} while it is read: {refusal}"
            ));
        }
        let replayed = Box::pin(replaying::replay(
            &backup,
            wanted,
            self.work.work_dir.clone(),
        ))
        .await;
        let outcome = match replayed {
            Ok(replayed) => Box::pin(using(&Reached { backup, replayed })).await,
            Err(refusal) => Err(refusal.into()),
        };
        if let Some(lease) = lease {
            lease.release().await;
        }
        self.work.end(outcome)
    }
}

impl Reached {
    /// Returns `lsn 12 of 2026-11-19T10:00:00Z, digest 0123456789abcdef`.
    fn shown(&self) -> String {
        let stamp = self.replayed.state.stamp();
        let moment = replaying::shown(stamp.lsn, stamp.log_time_us);
        let unconfirmed = match self.replayed.confirmed_lsn {
            lsn if lsn < stamp.lsn => {
                format!(" (compared with the cluster's only up to lsn {lsn})")
            }
            _ => String::new(),
        };
        format!("{moment}, digest {:016x}{unconfirmed}", stamp.digest)
    }

    fn fields(&self) -> Value {
        let stamp = self.replayed.state.stamp();
        json!({
            "backup": self.backup.number, "archived_lsn": stamp.lsn, "log_time_us": stamp.log_time_us,
            "digest": format!("{:016x}", stamp.digest), "confirmed_lsn": self.replayed.confirmed_lsn,
        })
    }
}

fn wanted(call: &Call) -> Outcome<Wanted> {
    match call.options.at.unwrap_or(Moment::Head) {
        Moment::Head => Ok(Wanted::Newest),
        Moment::Lsn(lsn) => Ok(Wanted::Lsn(lsn)),
        Moment::TimeUs(us) => Ok(Wanted::TimeUs(us.max(0) as u64)),
        Moment::AgoUs(us) => Ok(Wanted::TimeUs(call.env.wall_us().saturating_sub(us))),
        moment @ Moment::Snapshot(_) => {
            let why = "an archive is read by LSN or by time";
            let advice = "Use the LSN that dfsctl snapshot list shows; a restored cluster has its snapshots again";
            Err(Failure::usage(
                format!("cannot read {moment} from an archive"),
                why,
                advice,
            ))
        }
    }
}

/// Returns a path in the archived tree.
fn archived_path(typed: &std::ffi::OsStr) -> Outcome<v1::Path> {
    let address = dfs_fs::Address::new(typed.as_encoded_bytes())?;
    Ok(v1::Path {
        tree: address.tree(),
        base_inode: 0,
        path: bytes::Bytes::copy_from_slice(address.path()),
    })
}
