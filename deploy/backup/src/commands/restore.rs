//! `dfsctl backup restore`: restores a moment as a new cluster, or as a branch or a path in a running cluster.
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use dfs_cli::moment::Moment;
use dfs_cli::options::local_path;
use dfs_cli::{Call, Exit, Failure, Outcome, figures, json, pins};
use dfs_cli::{ResolvedAddress, address};
use dfs_env::hex;
use dfs_fs::Fs;
use dfs_materializer::replay::ExtentSource;
use dfs_node::config::{EncryptionConfig, NodeConfig};
use dfs_node::restore::{Restore, Restored, into_directory};
use dfs_rpc::access::Access;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use serde_json::Value;

use super::after_restore::{first_steps, other_owners};
use super::{Need, Reached, Reading, archived_address, branch_of};
use crate::catalog::History;
use crate::losses::{GIVE_UP, IfLost, LostFiles, Top};
use crate::replaying::Replayed;
use crate::source::Packs;
use crate::tree::{BranchRestore, TreeRestore, Written};

#[derive(clap::Args, Debug)]
#[command(
    after_help = "--at names the moment: an LSN, a time or snap/NAME; by default it is the newest one. The state is computed from \
        the archive alone, and compared with the digests of the cluster. Nothing can be used before it is complete, and \
        nothing is replaced. If the command is interrupted, run it again with the flags that it has printed: it continues.

A new cluster has everything that the former one had at that moment, also its history, snapshots, users and \
        settings. A restored branch or path has its attributes, links, extended attributes and ACLs.

Examples:
  dfsctl backup restore ./archive --to-dir ./restored
  dfsctl backup restore ./archive --path /demo --to /demo-before
  dfsctl backup restore ./archive --branch before
  dfsctl backup restore s3://backups/prod --into-cluster --sequencers 10.0.1.1:9010"
)]
pub struct Args {
    #[command(flatten)]
    reading: Reading,
    #[command(flatten)]
    destination: Destination,
    /// New path for the entry of --path; default: its former path
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["to_dir", "into_cluster", "branch"])]
    to: Option<OsString>,
    /// Restore everything else if the archive lacks the bytes of some files, name these files, and exit with 9
    #[arg(long)]
    give_up_lost: bool,
    /// Number of log units in the directory of --to-dir (1 to 64); default: 1
    #[arg(long, value_name = "N", conflicts_with_all = ["path", "into_cluster", "branch"], value_parser = clap::value_parser!(u32).range(1..=64))]
    to_units: Option<u32>,
    /// Encrypt the directory of --to-dir with the master key in this file; default: the source in DFS_ENCRYPTION__KEY_…
    #[arg(long, value_name = "FILE", conflicts_with_all = ["path", "into_cluster", "branch"], value_parser = local_path())]
    to_key_file: Option<PathBuf>,
}

#[derive(clap::Args, Debug)]
#[group(required = true, multiple = false)]
struct Destination {
    /// Restore a cluster into this new data directory, for dfsctl dev up --dir or dfsctl serve
    #[arg(long, value_name = "NEW_DIR", value_parser = local_path())]
    to_dir: Option<PathBuf>,
    /// Restore into the new cluster of the profile or of --sequencers, which runs with cluster.awaits_restore = true
    #[arg(long)]
    into_cluster: bool,
    /// Restore the whole tree as this new branch of the running cluster
    #[arg(long, value_name = "NAME")]
    branch: Option<String>,
    /// Restore only this path or BRANCH:/PATH, with everything below it, into the running cluster; / is the whole tree
    #[arg(long, value_name = "PATH")]
    path: Option<OsString>,
}

impl Args {
    fn if_lost(&self) -> IfLost {
        match self.give_up_lost {
            true => IfLost::GiveUp,
            false => IfLost::Refuse,
        }
    }
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    if let Some(name) = &args.destination.branch {
        return Box::pin(branch(call, &args, name)).await;
    }
    let Some(path) = &args.destination.path else {
        let using = async |reached: &Reached| cluster(call, &args, reached).await;
        return args.reading.with_state(call, Need::State, using).await;
    };
    let from = archived_address(path)?;
    if branch_of(&from).is_some() && args.to.is_none() {
        let (what, why) = (
            format!("cannot restore {from}"),
            "it is in a branch, and has no former path in the main tree",
        );
        return Err(Failure::usage(what, why, "Name the new path with --to"));
    }
    let ResolvedAddress {
        fs, at: to, typed, ..
    } = destination(call, &from.path, args.to.as_deref()).await?;
    let using = async |reached: &Reached| -> Outcome {
        let restore = TreeRestore {
            replayed: &reached.replayed,
            archive: reached.backup.archive.envelope.archive,
            from: reached.top(&from)?,
            fs: &fs,
            to: &to,
            if_lost: args.if_lost(),
        };
        compare_owners(call, &fs, reached).await?;
        Box::pin(compare_histories(call, &fs, reached)).await;
        tree(call, &restore, reached, &typed.name_of(to.path())).await
    };
    args.reading.with_state(call, Need::Tree, using).await
}

async fn branch(call: &Call, args: &Args, name: &str) -> Outcome {
    call.options.one_record("a restore writes many entries")?;
    let fs = pins::client(call).await?;
    let using = async |reached: &Reached| -> Outcome {
        let restore = BranchRestore {
            replayed: &reached.replayed,
            archive: reached.backup.archive.envelope.archive,
            fs: &fs,
            name,
            if_lost: args.if_lost(),
        };
        compare_owners(call, &fs, reached).await?;
        Box::pin(compare_histories(call, &fs, reached)).await;
        announce(call, reached);
        let written = match call.options.dry_run {
            true => Box::pin(restore.measure()).await?,
            false => Box::pin(restore.run()).await?,
        };
        let (mut fields, line) = described(call, reached, &format!("branch/{name}"), &written);
        fields["branch"] = name.into();
        call.output.result(
            "BranchRestored",
            written.lsn,
            fields,
            name.as_bytes(),
            &line,
        )
    };
    args.reading.with_state(call, Need::Tree, using).await
}

/// Resolves `--to` as any address, so it may name a profile and a tree.
async fn destination(call: &Call, from: &[u8], to: Option<&OsStr>) -> Outcome<ResolvedAddress> {
    call.options.one_record("a restore writes many entries")?;
    let former = OsString::from_vec(address::escape(from));
    let typed = to.unwrap_or(former.as_os_str());
    let mut to = address::Address::parse(typed).map_err(|bad| Failure::address(typed, bad))?;
    if to.moment.is_some() {
        return Err(Failure::usage(
            format!("cannot restore to {to}"),
            "only the present can be changed",
            "Name the moment with --at; if the @ is part of the name, write @@",
        ));
    }
    // --at is a moment of the archive, which this cluster need not know.
    to.moment = Some(Moment::Head);
    call.place_unresolved(OsString::from_vec(to.to_bytes()))
        .await
}

async fn compare_owners(call: &Call, fs: &Fs, reached: &Reached) -> Outcome {
    let archived = reached.replayed.state.access()?;
    let present = match Box::pin(fs.access()).await {
        // An older build has no users.
        Err(refusal) if refusal.code() == Code::Mismatch => return Ok(()),
        present => Access::new(present?),
    };
    if let Some(warning) = other_owners(&archived, &present) {
        call.messages.note(&warning);
    }
    Ok(())
}

/// Warns if the cluster has parted from the archived log before this moment. After a rewind, the archive cannot show this.
async fn compare_histories(call: &Call, fs: &Fs, reached: &Reached) {
    if fs.lacks_role(v1::UserRole::Observe) {
        return;
    }
    // The restore does not need the lineage, so it does not fail without it.
    let history = Box::pin(fs.lineage()).await.map(History::of);
    let history = history.unwrap_or_default();
    // An unrelated cluster shares no record.
    if let Some(lsn @ 1..) = history.given_up_after(&reached.backup, reached.replayed.moment.lsn) {
        let advice = match lsn < reached.backup.start().lsn {
            true => "this backup has no common moment, so look for an earlier one with dfsctl backup list".to_owned(),
            false => format!("for the last common moment, use --at {lsn}"),
        };
        call.messages.warning(&format!(
            "warning: this moment has records after lsn {lsn} that this cluster does not have, because of a promotion, a rewind or a restore\n  do: {advice}"
        ));
    }
}

fn announce(call: &Call, reached: &Reached) {
    let (number, at) = match call.options.at {
        Some(moment @ Moment::Snapshot(_)) => (reached.backup.number, moment),
        _ => (
            reached.backup.number,
            Moment::Lsn(reached.replayed.moment.lsn),
        ),
    };
    if !call.options.dry_run {
        call.messages.note(&format!(
            "restoring from backup {number}; after an interruption, continue with --backup {number} --at {at}"
        ));
    } else {
        call.messages.note(&format!(
            "a dry run reads no contents; to check them: dfsctl backup verify TARGET --backup {number}"
        ));
    }
}

/// Adds the files that were given up to a result. They come first, so that the last line is the result itself.
/// Such files also make the exit code that of a partial result.
fn with_lost(call: &Call, lost: &LostFiles, fields: &mut Value, line: String) -> String {
    if lost.count > 0 && !call.options.dry_run {
        call.exit.add(Exit::Partial);
    }
    fields["lost_files"] = lost.named.clone().into();
    fields["lost_file_count"] = lost.count.into();
    let mut lines = lost.lines();
    lines.push(line);
    lines.join("\n")
}

async fn tree(call: &Call, restore: &TreeRestore<'_>, reached: &Reached, name: &[u8]) -> Outcome {
    announce(call, reached);
    let (dry_run, to) = (call.options.dry_run, restore.to);
    if dry_run {
        call.warn_if_mirror(restore.fs).await;
    }
    let written = match dry_run {
        true => Box::pin(restore.measure()).await?,
        false => Box::pin(restore.run()).await?,
    };
    let (mut fields, line) = described(call, reached, &to.to_string(), &written);
    json::put_bytes(&mut fields, "path", &[&b"/"[..], to.path()].concat());
    call.output
        .result("PathRestored", written.lsn, fields, name, &line)
}

/// Returns the fields and the text for a restored tree.
fn described(call: &Call, reached: &Reached, to: &str, written: &Written) -> (Value, String) {
    let (mut fields, dry_run) = (reached.fields(), call.options.dry_run);
    fields["entries"] = written.entries.into();
    fields["bytes"] = written.bytes.into();
    fields["dry_run"] = dry_run.into();
    let (entries, bytes) = (
        figures::count(written.entries, "entry", "entries"),
        figures::bytes(written.bytes),
    );
    let what = format!("{to} from {}: {entries}, {bytes}", reached.shown());
    let line = match dry_run {
        true => format!("would have restored {what}"),
        false => format!("restored {what}  lsn {}", written.lsn),
    };
    written
        .notes
        .iter()
        .for_each(|it| call.messages.warning(it));
    let line = with_lost(call, &written.lost, &mut fields, line);
    (fields, line)
}

/// Lets a restore give up the extents that the cluster had deleted, and others only if the user allows it.
struct Strict {
    packs: Arc<Packs>,
    if_lost: IfLost,
    failure: Mutex<Option<Refusal>>,
}

#[async_trait]
impl ExtentSource for Strict {
    async fn load(&self, extent: &v1::ExtentRef) -> Result<Bytes, Refusal> {
        let mut refusal = match self.packs.load(extent).await {
            Err(refusal) if refusal.code() != Code::Reaped => refusal,
            loaded => return loaded,
        };
        if self.packs.is_final(&refusal).await {
            if self.if_lost == IfLost::GiveUp {
                return Err(refusal);
            }
            refusal = refusal.advice(GIVE_UP);
        }
        let stops = Refusal::new(Code::State, "cannot read the archive", refusal.to_string());
        self.failure.lock().get_or_insert(refusal);
        Err(stops)
    }
}

/// Returns the files of all trees that are known to be lost, or refuses before anything is written. It may block.
fn unarchived(replayed: &Replayed, if_lost: IfLost) -> Result<LostFiles, Refusal> {
    let mut lost = LostFiles::unarchived(replayed, &Top::roots(&replayed.state)?)?;
    let has_losses = lost.add_unarchived_past(replayed)?;
    lost.check(if_lost)?;
    if has_losses && if_lost == IfLost::Refuse {
        let what = "cannot restore this moment completely";
        let why = "the cluster had lost bytes of earlier versions, but of no current file";
        return Err(Refusal::new(Code::Lost, what, why).advice(GIVE_UP));
    }
    Ok(lost)
}

/// Returns the files of all trees and snapshots that need any of these extents. It may block.
fn given_up(replayed: &Replayed, extents: &[v1::ExtentId]) -> Result<LostFiles, Refusal> {
    let ids: BTreeSet<(u64, u64)> = extents.iter().map(|id| (id.session, id.counter)).collect();
    let is_lost = |it: &v1::ExtentRef| {
        it.extent
            .is_some_and(|id| ids.contains(&(id.session, id.counter)))
    };
    let mut lost = LostFiles::find(replayed, &Top::roots(&replayed.state)?, is_lost)?;
    // FOLD-K8: a snapshot may name extents that the cluster had deleted.
    let places = replayed.packs.places.read();
    let was_kept = |it: &v1::ExtentRef| places.is_lost(it) || places.stored(it).is_some();
    lost.add_snapshots(&replayed.state, |it| is_lost(it) && was_kept(it))?;
    Ok(lost)
}

/// Founds the new cluster.
async fn found(call: &Call, args: &Args, reached: &Reached) -> Outcome<Restored> {
    let source = Arc::new(Strict {
        packs: reached.replayed.packs.clone(),
        if_lost: args.if_lost(),
        failure: Mutex::default(),
    });
    let restore = Restore {
        state: reached.replayed.state.clone(),
        lineage: reached.backup.base.lineage.clone(),
        source: source.clone(),
        gives_up_extents: true,
        progress: Arc::default(),
    };
    let restored = match args.destination.to_dir.clone() {
        Some(dir) => {
            let config = NodeConfig {
                encryption: EncryptionConfig::of_command(args.to_key_file.clone()),
                ..NodeConfig::embedded(dir, args.to_units.unwrap_or(1), 0)
            };
            into_directory(&call.env, config, restore).await
        }
        None => {
            restore
                .run(&call.env, call.connections.connector().await?)
                .await
        }
    };
    let restored = restored.map_err(|refusal| source.failure.lock().take().unwrap_or(refusal))?;
    Ok(restored)
}

async fn cluster(call: &Call, args: &Args, reached: &Reached) -> Outcome {
    // With --give-up-lost nothing is refused, and the search after the copy finds these files too.
    let mut lost = LostFiles::default();
    if !args.give_up_lost || call.options.dry_run {
        let (replayed, if_lost) = (reached.replayed.clone(), args.if_lost());
        let search = move || unarchived(&replayed, if_lost);
        lost = call.env.blocking(search).await?;
    }
    announce(call, reached);
    if reached.backup.archive.envelope.key.is_some()
        && args.destination.to_dir.is_some()
        && EncryptionConfig::of_command(args.to_key_file.clone()) == EncryptionConfig::default()
    {
        call.messages.warning("warning: the archive is encrypted, but the new directory will not be\n  do: to encrypt it, add --to-key-file FILE");
    }
    let (state, mut fields) = (&reached.replayed.state, reached.fields());
    let lsn = state.stamp().lsn;
    fields["dry_run"] = call.options.dry_run.into();
    if call.options.dry_run {
        let line = format!("would have restored a cluster at {}", reached.shown());
        let line = with_lost(call, &lost, &mut fields, line);
        return call
            .output
            .result("ClusterRestored", lsn, fields, b"", &line);
    }
    let restored = Box::pin(found(call, args, reached)).await?;
    if args.give_up_lost && !restored.lost.is_empty() {
        let (replayed, extents) = (reached.replayed.clone(), restored.lost.clone());
        lost = call
            .env
            .blocking(move || given_up(&replayed, &extents))
            .await?;
    }
    let (id, outline) = (hex::encode(&restored.cluster_id), &restored.outline);
    fields["cluster_id"] = id.as_str().into();
    fields["units"] = outline.units.into();
    fields["bytes"] = outline.bytes.into();
    fields["missing_extents"] = restored.lost.len().into();
    let line = format!(
        "restored cluster {id} at {}: {} of files",
        reached.shown(),
        figures::bytes(outline.bytes)
    );
    let line = with_lost(call, &lost, &mut fields, line);
    call.output
        .result("ClusterRestored", lsn, fields, id.as_bytes(), &line)?;
    for note in notes(args, &restored, state.security()?) {
        call.messages.note(&note);
    }
    Ok(())
}

/// Returns where the new cluster falls short of the former one, and the next steps.
fn notes(args: &Args, restored: &Restored, security: v1::Security) -> Vec<String> {
    let mut notes = Vec::new();
    for weaker in &restored.outline.weaker {
        let (bytes, had) = (figures::bytes(weaker.bytes), weaker.had.name());
        notes.push(match weaker.gets == weaker.had {
            true => {
                format!("too few units: {bytes} of {had} lack copies or shards until you add units")
            }
            false => format!(
                "too few units: {bytes} of {had} are now {}, with at most one copy on each unit",
                weaker.gets.name()
            ),
        });
    }
    if let Some(copies) = restored.outline.replication {
        notes.push(format!(
            "too few units: the setting replication is now {copies}"
        ));
    }
    if !restored.outline.weaker.is_empty() {
        notes.push(
            "too few units: appends and the policies of directories still ask for the former redundancy, so such writes may \
             fail until you add units"
                .to_owned(),
        );
    }
    if !restored.lost.is_empty() {
        let extents = figures::count(restored.lost.len() as u64, "extent", "extents");
        notes.push(format!(
            "the archive lacks {extents}, so the versions of files that need them cannot be read; dfsctl fsck lists such files"
        ));
    }
    let (dir, key_file) = (
        args.destination.to_dir.as_deref(),
        args.to_key_file.as_deref(),
    );
    notes.extend(first_steps(dir, key_file, security));
    // Without a profile, the command could replace the schedule of the original.
    notes.push(
        "it needs an archive of its own: dfsctl --profile RESTORED backup schedule NEW_TARGET"
            .to_owned(),
    );
    notes
}
