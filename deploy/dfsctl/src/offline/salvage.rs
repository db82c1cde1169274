//! `dfsctl offline log salvage`: restores the last state that the directories of units prove as a new cluster, and
//! prints what is lost.
use super::Directories;
use dfs_cli::json::put_bytes;
use dfs_cli::options::local_path;
use dfs_cli::{Call, Exit, Outcome, calendar, figures, quote};
use dfs_env::hex;
use dfs_node::config::{EncryptionConfig, NodeConfig};
use dfs_node::offline::{Inspection, Loss, LostFile, Salvage};
use dfs_node::restore::replay::{NamedChange, Replay};
use dfs_node::restore::{Restored, Weaker, into_directory};
use serde_json::{Value, json};
use std::ops::Range;
use std::path::PathBuf;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Use this if promote reports records that are lost: the new cluster has the tree as it was before \
        the first of them. Stop the processes of the directories first. They are not changed, so you can try again, \
        for example with further directories and another target. If the command is interrupted, run it again: it \
        continues. --dry-run shows which records would be lost.

Exit code 9: the new cluster was made, but records or bytes of current files are lost.

Examples:
  dfsctl offline log salvage data --to salvaged
  dfsctl offline log salvage /data/a /data/b /data/c --into-cluster --sequencers 10.0.1.1:9010"
)]
pub(crate) struct Args {
    #[command(flatten)]
    directories: Directories,
    #[command(flatten)]
    target: Target,
    /// Number of log units in the directory of --to (1 to 64); default: 1
    #[arg(long, conflicts_with = "into_cluster", value_parser = clap::value_parser!(u32).range(1..=64))]
    to_units: Option<u32>,
    /// Keep the tree below this directory while it is computed, and not in memory
    #[arg(long, value_name = "DIR", value_parser = local_path())]
    work_dir: Option<PathBuf>,
}

#[derive(clap::Args, Debug)]
#[group(required = true, multiple = false)]
struct Target {
    /// New data directory, for dfsctl dev up --dir or dfsctl serve; it is encrypted if a master key is given
    #[arg(long, value_name = "NEW_DIR", value_parser = local_path())]
    to: Option<PathBuf>,
    /// Restore into the cluster of the profile or of --sequencers, which runs with cluster.awaits_restore = true
    #[arg(long)]
    into_cluster: bool,
}

/// The new cluster, and its files that cannot be read.
struct Made {
    restored: Restored,
    files: Vec<LostFile>,
    further_files: u64,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    let config = args.target.to.clone().map(|dir| NodeConfig {
        encryption: EncryptionConfig::of_command(args.directories.key_file.clone()),
        ..NodeConfig::embedded(dir, args.to_units.unwrap_or(1), 0)
    });
    let found = args.directories.open(call).await?;
    let done = Box::pin(salvage(call, &found, config, args.work_dir.clone())).await;
    found.close().await;
    let removed = args
        .work_dir
        .as_deref()
        .map_or(Ok(()), Replay::remove_store);
    done?;
    Ok(removed?)
}

/// `config` is that of the new directory, if the target is one.
async fn salvage(
    call: &Call,
    found: &Inspection,
    config: Option<NodeConfig>,
    work_dir: Option<PathBuf>,
) -> Outcome {
    let salvage = found.salvage(work_dir).await?;
    let restore = salvage.restore.clone();
    let dir = config.as_ref().map(|it| it.dir.as_path());
    let key_file = config
        .as_ref()
        .and_then(|it| it.encryption.key_file.as_deref());
    let steps = dfs_backup::first_steps(dir, key_file, restore.state.security()?);
    let restored = match config {
        _ if call.options.dry_run => None,
        Some(config) => Some(into_directory(&call.env, config, restore).await?),
        None => {
            let connector = call.connections.connector().await?;
            Some(restore.run(&call.env, connector).await?)
        }
    };
    let mut made = None;
    if let Some(restored) = restored {
        let (files, further_files) = salvage.files_with(&restored.lost)?;
        made = Some(Made {
            restored,
            files,
            further_files,
        });
    }
    let (lsn, made) = (salvage.restore.state.stamp().lsn, made.as_ref());
    let id = made.map_or_else(String::new, |it| hex::encode(&it.restored.cluster_id));
    let (fields, text) = (fields(&salvage, made), lines(&salvage, made).join("\n"));
    call.output
        .data("LogSalvaged", lsn, fields, id.as_bytes(), &text)?;
    let Some(made) = made else {
        return Ok(());
    };
    if !made.files.is_empty() || !salvage.loss.lsns.is_empty() {
        call.exit.add(Exit::Partial);
    }
    for step in steps {
        call.messages.note(&step);
    }
    Ok(())
}

fn fields(salvage: &Salvage, made: Option<&Made>) -> Value {
    let (stamp, loss) = (salvage.restore.state.stamp(), &salvage.loss);
    let lsns = |lsns: &Range<u64>| json!({ "first": lsns.start, "last": lsns.end - 1 });
    let change = |it: &NamedChange| {
        let mut row = json!({ "lsn": it.lsn, "log_time_us": it.log_time_us, "by": it.user, "action": it.action });
        let key = if it.is_of_main_tree {
            "path"
        } else {
            "subject"
        };
        put_bytes(&mut row, key, &it.path);
        row
    };
    let (changes, others): (Vec<_>, Vec<_>) =
        loss.changes.iter().partition(|it| it.is_of_main_tree);
    let file = |it: &LostFile| {
        let mut row = json!({ "lost_bytes": it.lost_bytes });
        put_bytes(&mut row, "path", &it.path);
        row
    };
    let weaker =
        |it: &Weaker| json!({ "had": it.had.name(), "gets": it.gets.name(), "bytes": it.bytes });
    let cluster = made.map(|made| {
        let outline = &made.restored.outline;
        json!({
            "cluster_id": hex::encode(&made.restored.cluster_id),
            "units": outline.units,
            "extents": outline.extents,
            "bytes": outline.bytes,
            "less_redundancy": outline.weaker.iter().map(weaker).collect::<Vec<_>>(),
            "replication": outline.replication,
            "lost_extents": made.restored.lost.len(),
            "lost_files": made.files.iter().map(file).collect::<Vec<_>>(),
            "further_lost_files": made.further_files,
        })
    });
    json!({
        "dry_run": made.is_none(),
        "last_lsn": stamp.lsn,
        "log_time_us": stamp.log_time_us,
        "digest": format!("{:016x}", stamp.digest),
        "digests_differ": salvage.digests.check().is_err(),
        "snapshot_lsn": salvage.snapshot_lsn,
        "cluster": cluster,
        "lost_lsns": (!loss.lsns.is_empty()).then(|| lsns(&loss.lsns)),
        "lost_until_us": (!loss.lsns.is_empty()).then_some(loss.until_us),
        "unreadable": loss.unreadable.iter().map(lsns).collect::<Vec<_>>(),
        "lost_changes": changes.into_iter().map(change).collect::<Vec<_>>(),
        "other_lost_changes": others.into_iter().map(change).collect::<Vec<_>>(),
        "further_lost_changes": loss.further_changes,
        "missing": loss.missing_units,
        "unread_extents": salvage.unread.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}

fn lines(salvage: &Salvage, made: Option<&Made>) -> Vec<String> {
    let stamp = salvage.restore.state.stamp();
    let time = calendar::format(stamp.log_time_us);
    let state = format!(
        "the tree at LSN {} of {time}, digest {:016x}",
        stamp.lsn, stamp.digest
    );
    let mut lines = vec![match made {
        Some(made) => format!(
            "created cluster {}: {state}",
            hex::encode(&made.restored.cluster_id)
        ),
        None => format!("would salvage {state}"),
    }];
    if let Err(refusal) = salvage.digests.check() {
        lines.push(format!("warning: {refusal}"));
    }
    for refusal in &salvage.unread {
        lines.push(format!("warning: extents are left out: {refusal}"));
    }
    match made {
        Some(made) => lines.extend(stored_lines(made)),
        None => lines.push("a dry run does not look for lost bytes of files".to_owned()),
    }
    lines.extend(loss_lines(&salvage.loss, &time));
    lines
}

fn stored_lines(made: &Made) -> Vec<String> {
    let (outline, lost) = (&made.restored.outline, made.restored.lost.len() as u64);
    let mut lines = vec![format!(
        "{} with {} on {}",
        figures::count(outline.extents, "extent", "extents"),
        figures::bytes(outline.bytes),
        figures::count(outline.units as u64, "log unit", "log units"),
    )];
    for weaker in &outline.weaker {
        let (bytes, had) = (figures::bytes(weaker.bytes), weaker.had.name());
        lines.push(match weaker.gets == weaker.had {
            true => {
                format!("too few units: {bytes} of {had} lack copies or shards until you add units")
            }
            false => format!(
                "too few units: {bytes} of {had} are now {}",
                weaker.gets.name()
            ),
        });
    }
    if let Some(copies) = outline.replication {
        lines.push(format!(
            "too few units: the setting replication is now {copies}"
        ));
    }
    if lost > 0 {
        let extents = figures::count(lost, "extent", "extents");
        lines.push(format!(
            "lost: {extents} of current or earlier versions of files"
        ));
    }
    for file in &made.files {
        let (bytes, path) = (figures::bytes(file.lost_bytes), quote::shown(&file.path));
        lines.push(format!("  {bytes} of {path}"));
    }
    if made.further_files > 0 {
        let files = figures::count(made.further_files, "further file", "further files");
        lines.push(format!("  and {files}; dfsctl fsck lists all of a tree"));
    }
    lines
}

/// `since` is the time of the last record that is kept.
fn loss_lines(loss: &Loss, since: &str) -> Vec<String> {
    let named = |lsns: &Range<u64>| match lsns.end - lsns.start {
        1 => format!("LSN {}", lsns.start),
        _ => format!("LSNs {} to {}", lsns.start, lsns.end - 1),
    };
    let mut lines = vec![match loss.lsns.is_empty() {
        true => "no record of these directories is lost".to_owned(),
        false => {
            let until = calendar::format(loss.until_us);
            format!("lost: {}, between {since} and {until}", named(&loss.lsns))
        }
    }];
    for lsns in &loss.unreadable {
        lines.push(format!("  {} cannot be read", named(lsns)));
    }
    for change in &loss.changes {
        let (lsn, time) = (change.lsn, calendar::format(change.log_time_us));
        let (user, path) = (
            quote::shown(change.user.as_bytes()),
            quote::shown(&change.path),
        );
        lines.push(format!(
            "  {lsn}  {time}  {user}  {}  {path}",
            change.action
        ));
    }
    if loss.further_changes > 0 {
        let changes = figures::count(loss.further_changes, "further change", "further changes");
        lines.push(format!("  and {changes}"));
    }
    for unit in &loss.missing_units {
        lines.push(format!(
            "{unit} may have newer records, and no given directory has its log"
        ));
    }
    lines
}
