//! `dfsctl backup verify`: replays backups, and reads and compares every file.
use dfs_cli::profile::{self, Profiles};
use dfs_cli::{Call, Exit, Failure, Outcome, figures, quote};
use dfs_env::hex;
use serde_json::{Value, json};

use super::{Location, Work};
use crate::verify::{Snapshots, Verified, verify};

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Each backup is replayed and compared with the digests of the cluster, and every byte of the archive is \
        checked. Then every file of the newest tree and its branches is read as a restore reads it. Damage is named with its file and \
        offset, and the exit code is then 13. No cluster is needed.

Examples:
  dfsctl backup verify ./archive"
)]
pub struct Args {
    #[command(flatten)]
    location: Location,
    /// Verify only this backup
    #[arg(long, value_name = "N")]
    backup: Option<u64>,
    #[command(flatten)]
    work: Work,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    let (archive, target) = (
        args.location.open(call).await?,
        args.location.target.to_string(),
    );
    if call.options.dry_run {
        let fields = json!({ "target": target, "dry_run": true });
        return call.output.result(
            "BackupVerified",
            0,
            fields,
            b"",
            &format!("would verify {target}"),
        );
    }
    let verified = Box::pin(verify(
        &archive,
        args.backup,
        args.work.work_dir.clone(),
        Snapshots::Searched,
    ))
    .await;
    let verified = args.work.end(verified.map_err(Failure::from))?;
    if verified.has_newest
        && let Err(refusal) = verified.record(&archive).await
    {
        call.messages.note(&format!(
            "dfsctl status will not show this verification: {refusal}"
        ));
    }
    report(call, &target, &verified)?;
    advise(call, &target, &verified, &hex::encode(&archive.cluster_id));
    Ok(())
}

fn report(call: &Call, target: &str, verified: &Verified) -> Outcome {
    let (mut lines, mut damage) = (Vec::new(), Vec::<Value>::new());
    for refusal in &verified.damage {
        lines.push(format!(
            "damaged: {}",
            quote::one_line(&refusal.to_string())
        ));
        damage.push(json!({ "file": refusal.get().what, "why": refusal.get().why }));
    }
    lines.extend(verified.lost.lines());
    let backups = figures::count(verified.backups.len() as u64, "backup", "backups");
    let files = figures::count(verified.archive_files, "file", "files");
    lines.push(match damage.is_empty() {
        true => {
            let (entries, bytes) = (
                figures::count(verified.entries, "entry", "entries"),
                figures::bytes(verified.bytes),
            );
            format!(
                "verified {backups} in {files}; read {entries} with {bytes} at lsn {}",
                verified.lsn
            )
        }
        false => format!("{target} is damaged; checked {backups} in {files}"),
    });
    let fields = json!({
        "target": target, "backups": verified.backups, "archive_files": verified.archive_files,
        "entries": verified.entries, "bytes": verified.bytes, "damage": damage,
        "lost_files": verified.lost.named, "lost_file_count": verified.lost.count,
        "incomplete_earlier_backups": verified.incomplete,
    });
    call.output.data(
        "BackupVerified",
        verified.lsn,
        fields,
        target.as_bytes(),
        &lines.join("\n"),
    )
}

/// Returns the profile of a cluster on this machine. The command asks no cluster, so the current one may be another.
fn profile_of(cluster_id: &str) -> Option<String> {
    let all = Profiles::load(&profile::path().ok()?).ok()?;
    let own = (all.profiles.into_iter()).filter(|(_, it)| it.cluster_id == cluster_id);
    // The copy of a directory has the id of its original, so several profiles may lead to different clusters.
    let [(name, _)] = <[_; 1]>::try_from(Vec::from_iter(own)).ok()?;
    Some(name)
}

fn advise(call: &Call, target: &str, verified: &Verified, cluster_id: &str) {
    let profile = profile_of(cluster_id);
    let profile = profile.as_deref();
    let cluster = match profile {
        Some(name) => format!("the cluster of the profile {name}"),
        None => format!("the cluster {cluster_id}"),
    };
    for number in &verified.incomplete {
        call.messages.note(&format!(
            "backup {number} lacks bytes that the cluster had lost or deleted; to check its files, add --backup {number}"
        ));
    }
    if verified.lost.count > 0 {
        call.exit.add(Exit::Violation);
        call.messages.note(&format!(
            "{cluster} had lost or deleted bytes of these files before they were archived; write them again there, or \
             remove them and their snapshots; then make a new backup"
        ));
    } else if verified.has_losses {
        call.messages.note("the cluster had lost bytes of earlier versions, so a restore of the whole cluster needs --give-up-lost");
    }
    if !verified.damage.is_empty() {
        call.exit.add(Exit::Violation);
        let target = quote::for_shell(target.as_bytes());
        let profile = profile.unwrap_or("ITS_PROFILE");
        call.messages.note(&format!(
            "while {cluster} runs, make a sound backup: dfsctl --profile {profile} backup create {target} --full\n\
             check it alone: dfsctl backup verify {target} --backup N\n\
             older backups stay damaged; if you no longer need any of their moments: dfsctl backup prune {target} --keep 1"
        ));
    }
}
