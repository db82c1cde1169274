//! `dfsctl backup restore`: restores a moment as a new cluster, or one path into a running cluster.
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use dfs_cli::options::local_path;
use dfs_cli::{Call, Failure, Outcome, figures, json, quote};
use dfs_env::hex;
use dfs_fs::{Address, Fs};
use dfs_materializer::replay::ExtentSource;
use dfs_node::config::{EncryptionConfig, NodeConfig};
use dfs_node::restore::{Restore, Restored, into_directory};
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;

use super::{Reached, Reading, archived_path};
use crate::source::Packs;
use crate::tree::TreeRestore;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "--at names the moment: an LSN or a time; by default it is the newest one. The state is computed from \
        the archive alone, and compared with the digests of the cluster. Nothing can be used before it is complete, and \
        nothing is replaced. If the command is interrupted, run it again with the same LSN: it continues.

A new cluster has everything that the former one had at that moment, also its history, snapshots, users and \
        settings. A restored path has its attributes, links, extended attributes and ACLs.

Examples:
  dfsctl backup restore ./archive --to-dir ./restored
  dfsctl backup restore ./archive --path /demo --to /demo-before
  dfsctl backup restore s3://backups/prod --at 2026-11-19T10:00Z --into-cluster --sequencers 10.0.1.1:9010"
)]
pub struct Args {
    #[command(flatten)]
    reading: Reading,
    #[command(flatten)]
    destination: Destination,
    /// New path for the entry of --path; default: its former path
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["to_dir", "into_cluster"])]
    to: Option<OsString>,
    /// Number of log units in the directory of --to-dir (1 to 64); default: 1
    #[arg(long, value_name = "N", conflicts_with_all = ["path", "into_cluster"], value_parser = clap::value_parser!(u32).range(1..=64))]
    to_units: Option<u32>,
    /// Encrypt the directory of --to-dir with the master key in this file; default: the source in DFS_ENCRYPTION__KEY_…
    #[arg(long, value_name = "FILE", conflicts_with_all = ["path", "into_cluster"], value_parser = local_path())]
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
    /// Restore only this path, with everything below it, into the running cluster; / is the whole tree
    #[arg(long, value_name = "PATH")]
    path: Option<OsString>,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    let Some(path) = &args.destination.path else {
        let using = async |reached: &Reached| cluster(call, &args, reached).await;
        return args.reading.with_state(call, using).await;
    };
    super::wanted(call)?; // refuses a moment that only the cluster could resolve
    let from = archived_path(path)?;
    let (fs, to) = destination(call, &from, args.to.as_deref()).await?;
    let using = async |reached: &Reached| {
        let restore = TreeRestore {
            replayed: &reached.replayed,
            archive: reached.backup.archive.envelope.archive,
            from,
            fs: &fs,
            to: &to,
        };
        tree(call, &restore, reached).await
    };
    args.reading.with_state(call, using).await
}

/// Resolves `--to` as any address, so it may name a profile and a tree.
async fn destination(call: &Call, from: &v1::Path, to: Option<&OsStr>) -> Outcome<(Fs, Address)> {
    call.options.one_record("a restore writes many entries")?;
    let former = OsString::from_vec(dfs_cli::address::escape(&from.path));
    let place = call
        .place_unresolved(to.unwrap_or(former.as_os_str()))
        .await?;
    if place.typed.moment.is_some() {
        let (what, why) = (
            format!("cannot restore to {}", place.typed),
            "only the present can be changed",
        );
        return Err(Failure::usage(
            what,
            why,
            "Name the moment with --at; if the @ is part of the name, write @@",
        ));
    }
    Ok((place.fs, place.at))
}

fn announce(call: &Call, reached: &Reached) {
    let (number, lsn) = (reached.backup.number, reached.replayed.state.stamp().lsn);
    if !call.options.dry_run {
        call.messages.note(&format!(
            "restoring from backup {number}; after an interruption, continue with --at {lsn}"
        ));
    }
}

async fn tree(call: &Call, restore: &TreeRestore<'_>, reached: &Reached) -> Outcome {
    announce(call, reached);
    let (dry_run, to) = (call.options.dry_run, restore.to);
    let written = match dry_run {
        true => Box::pin(restore.measure()).await?,
        false => Box::pin(restore.run()).await?,
    };
    let mut fields = reached.fields();
    json::put_bytes(&mut fields, "path", &[&b"/"[..], to.path()].concat());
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
    call.output.result(
        "PathRestored",
        written.lsn,
        fields,
        &dfs_cli::address::escape(to.path()),
        &line,
    )
}

/// Lets a restore give up the extents that the cluster had deleted, and no extent that the archive has lost.
struct Strict {
    packs: Arc<Packs>,
    failure: Mutex<Option<Refusal>>,
}

#[async_trait]
impl ExtentSource for Strict {
    async fn load(&self, extent: &v1::ExtentRef) -> Result<Bytes, Refusal> {
        self.packs.load(extent).await.map_err(|refusal| {
            if refusal.code() == Code::Reaped {
                return refusal;
            }
            let stops = Refusal::new(Code::State, "cannot read the archive", refusal.to_string());
            self.failure.lock().get_or_insert(refusal);
            stops
        })
    }
}

async fn cluster(call: &Call, args: &Args, reached: &Reached) -> Outcome {
    announce(call, reached);
    let (state, mut fields) = (&reached.replayed.state, reached.fields());
    let lsn = state.stamp().lsn;
    fields["dry_run"] = call.options.dry_run.into();
    if call.options.dry_run {
        let line = format!("would have restored a cluster at {}", reached.shown());
        return call
            .output
            .result("ClusterRestored", lsn, fields, b"", &line);
    }
    let source = Arc::new(Strict {
        packs: reached.replayed.packs.clone(),
        failure: Mutex::default(),
    });
    let restore = Restore {
        state: state.clone(),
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
    let (id, outline) = (hex::encode(&restored.cluster_id), &restored.outline);
    fields["cluster_id"] = id.as_str().into();
    fields["units"] = outline.units.into();
    fields["bytes"] = outline.bytes.into();
    fields["missing_old_extents"] = restored.lost.len().into();
    let line = format!(
        "restored cluster {id} at {}: {} of files",
        reached.shown(),
        figures::bytes(outline.bytes)
    );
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
                "too few units: {bytes} of {had} are now {}",
                weaker.gets.name()
            ),
        });
    }
    if let Some(copies) = restored.outline.replication {
        notes.push(format!(
            "too few units: the setting replication is now {copies}"
        ));
    }
    if !restored.lost.is_empty() {
        let extents = figures::count(restored.lost.len() as u64, "extent", "extents");
        notes.push(format!(
            "{extents} of versions from before the backup had been deleted, and cannot be read"
        ));
    }
    if let Some(dir) = &args.destination.to_dir {
        let dir = quote::for_shell(dir.as_os_str().as_encoded_bytes());
        notes.push(format!("start it: dfsctl dev up --dir {dir}"));
    }
    if security != v1::Security::Off {
        let recover = "dfsctl security recover admin --dir DATA_DIR";
        notes.push(format!(
            "no earlier key or certificate is valid there; get a new key: {recover}"
        ));
    }
    notes.push("it needs an archive of its own: dfsctl backup schedule NEW_TARGET".to_owned());
    notes
}
