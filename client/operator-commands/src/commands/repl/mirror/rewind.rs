//! `dfsctl repl rewind`: exports what a former source has after the promotion of its mirror, and makes it a mirror of that.
mod export;
mod objects;

use super::fork::{self, Fork};
use super::{
    CreateArgs, Peer, begin, check_ordinary, check_security, check_source, confirm_copy_in_clear,
    history, never_quiet, streams, unusable,
};
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::options::local_path;
use dfs_cli::{Exit, ask, figures, quote};
use dfs_fs::Fs;
use dfs_wire::Refusal;
use dfs_wire::v1::NamedPinKind;
use export::{Export, Exported};
use std::collections::BTreeSet;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(flatten)]
    mirror: CreateArgs,
    /// Write the records, the changes and the files that only this cluster has into this new directory
    #[arg(long, value_name = "DIR", value_parser = local_path())]
    export: PathBuf,
    /// Continue without the files whose bytes are lost or damaged, and exit with 9
    #[arg(long)]
    give_up_lost: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let (own, dir) = (call.connections.cluster().await?, args.export.as_path());
    let seen = history(call, &own.connector).await?;
    check_ordinary(&seen)?;
    let (mirror, peer) = Box::pin(args.mirror.resolve(call, &own)).await?;
    Box::pin(check_source(&args.mirror, &own, &peer)).await?;
    let last_lsn = seen.next_lsn.saturating_sub(1);
    Box::pin(check_security(&own, &peer, last_lsn)).await?;
    let fork = Box::pin(last_common_lsn(call, &own.fs, &peer)).await?;
    Box::pin(note_lost_pins(call, &own.fs, &peer)).await?;
    Box::pin(streams::warn_of_rewind(call, &own.fs, &peer)).await?;
    check_new_directory(dir)?;
    Box::pin(warn_of_archives(call, &own.fs, fork)).await?;
    Box::pin(confirm_copy_in_clear(call, &own, &peer)).await?;
    let records = figures::count(last_lsn.saturating_sub(fork), "record", "records");
    if call.options.dry_run {
        let done = format!("would have exported {records} after lsn {fork}, and ");
        return args.mirror.report(call, "MirrorRewound", fork, &done);
    }
    let question = format!(
        "rewind this cluster to lsn {fork}? Of the {records} after it, only what is exported to {} remains",
        dir.display()
    );
    ask::confirm(&question, call.options.yes)?;
    let first_lsn = match fork + 1 < seen.trim_lsn {
        true => Box::pin(own.fs.past_voids(fork + 1)).await?,
        false => fork + 1,
    };
    let made = DirBuilder::new().mode(0o700).create(dir);
    made.map_err(|e| Failure::local("create", dir, &e))?;
    let lsn = Box::pin(own.fs.set_safe_mode(true)).await?.lsn;
    call.messages.note(
        "the cluster is in safe mode now. If this command is interrupted, it stays so, and the export may be incomplete",
    );
    let export = Export {
        call,
        fs: &own.fs,
        peer: &peer.fs,
        dir,
        lsns: first_lsn..lsn + 1,
        gives_up_lost: args.give_up_lost,
    };
    let exported = Box::pin(export.write(seen.trim_lsn)).await;
    let files = exported.and_then(|it| confirm_locks(call, &it, dir).map(|()| it.files)).inspect_err(|_| {
        call.messages.note("nothing was given up, and the cluster is in safe mode\n  do: run this again with a new directory, or: dfsctl safemode leave");
    })?;
    // Only while safe mode has lasted, no file has changed since the export.
    let if_exported = async |_: u64| -> Outcome<Option<u64>> {
        let entered = own.fs.safe_mode().await?.value;
        Ok(entered
            .is_some_and(|state| state.lsn <= lsn)
            .then_some(fork))
    };
    let begun = Box::pin(begin(call, &own, mirror, if_exported)).await?;
    begun.ok_or_else(never_quiet)?;
    let files = figures::count(files, "file", "files");
    let done = format!(
        "exported the records after lsn {fork} and {files} to {}, and ",
        dir.display()
    );
    args.mirror.report(call, "MirrorRewound", fork, &done)?;
    call.messages.note("running clients still remember the records that were given up\n  do: restart the gateways of this cluster. Unmount its mounts, and mount them again with --read-only");
    call.messages.note(&format!(
        "LSNs above {fork} now name other changes, but the archives and proofs of this cluster still have the former ones\n  \
         do: discard such LSNs and ids that you have noted for --if-lsn, --at or undo"
    ));
    Ok(())
}

fn confirm_locks(call: &Call, exported: &Exported, dir: &Path) -> Outcome {
    if exported.locked == 0 {
        return Ok(());
    }
    call.messages.warning(&format!(
        "warning: the promoted cluster may lack the version or the object lock of {} in the export\n  \
         do: {} has their versions and locks; deploy/docs/mirror.md says how to put them there",
        figures::count(exported.locked, "locked object", "locked objects"),
        dir.join("entries.jsonl").display()
    ));
    let answer = ask::confirm_at_terminal("give up these locks?", call.options.yes);
    answer.map_err(|failure| Failure {
        advice: "The export is complete, and the cluster was not rewound".to_owned(),
        ..failure
    })
}

/// Refuses an existing directory, also in a dry run. An interrupted export looks like a complete one, so the advice warns.
fn check_new_directory(dir: &Path) -> Outcome {
    if dir.symlink_metadata().is_err() {
        return Ok(());
    }
    let advice = "Name a new directory with --export. If an interrupted rewind has left this one, its files may be \
                  incomplete, and the cluster may be in safe mode";
    Err(Failure {
        advice: advice.to_owned(),
        ..Failure::local(
            "create",
            dir,
            &io::Error::from(io::ErrorKind::AlreadyExists),
        )
    })
}

async fn last_common_lsn(call: &Call, own: &Fs, peer: &Peer) -> Outcome<u64> {
    let by_lineage = own.lineage().await?.common_until(&peer.lineage);
    if by_lineage == 0 {
        let why = format!("it has no record in common with {}", peer.address);
        let advice = "Name the cluster that was its mirror with --peer";
        let what = "cannot rewind this cluster";
        return Err(Failure::new(Exit::State, what, why, advice));
    }
    match Box::pin(fork::find(own, peer, by_lineage)).await? {
        Fork::At(lsn) => Ok(lsn),
        Fork::Unchecked => {
            call.messages.note(&format!(
                "warning: the clusters cannot be compared at lsn {by_lineage}, where they parted, because it is no longer kept\n  \
                 do: if one of them was ever set back to a copy of its disks, first save the files that dfsctl diff shows"
            ));
            Ok(by_lineage)
        }
        Fork::BeforeKept => {
            call.messages.note(
                "note: the last record that both clusters have is no longer kept, so the export has all files",
            );
            Ok(0)
        }
    }
}

/// Names the snapshots and branches that the peer lacks.
async fn note_lost_pins(call: &Call, own: &Fs, peer: &Peer) -> Outcome {
    let theirs = points(&peer.fs).await;
    let theirs = theirs.map_err(|refusal| unusable(&peer.address, refusal))?;
    let ours = points(own).await?;
    let names: Vec<&str> = ours.difference(&theirs).map(|it| it.0.as_str()).collect();
    if !names.is_empty() {
        let names = names.join(" ");
        call.messages
            .note(&format!("note: a rewind deletes {names}"));
    }
    Ok(())
}

/// Names the archives of the schedules. A mirror does not write to them, so they cannot show what it has given up.
async fn warn_of_archives(call: &Call, own: &Fs, fork: u64) -> Outcome {
    let pins = Box::pin(own.pins(NamedPinKind::Archive)).await?.value;
    let pins = pins.into_iter().filter_map(|report| report.pin);
    // A promoted cluster has dropped the schedules of its former source.
    for pin in pins.filter(|it| it.cursor().is_some() && !it.target.is_empty()) {
        let target = quote::for_shell(pin.target.as_bytes());
        let advice = match (1..=fork).contains(&pin.first_lsn) {
            true => format!(
                "restore no moment after the last common one: dfsctl backup restore {target} --at {fork} --to-dir NEW_DIR\n  \
                 or: if the archive ends before that moment, leave out --at"
            ),
            false => "it may have no common moment, so rely on an archive of the peer. If that has none, run there: \
                      dfsctl backup schedule NEW_TARGET"
                .to_owned(),
        };
        call.messages.warning(&format!(
            "warning: the archive {target} may end with records that a rewind gives up, and a restore from it may not notice that\n  do: {advice}"
        ));
    }
    Ok(())
}

/// Returns the snapshots and branches, with the times at which they were made.
async fn points(fs: &Fs) -> Result<BTreeSet<(String, u64)>, Refusal> {
    let pins = Box::pin(fs.pins(NamedPinKind::Unspecified)).await?.value;
    let pins = pins.into_iter().filter_map(|report| report.pin);
    let points = pins.filter(|it| it.kind().is_point());
    Ok(points
        .map(|it| (it.id().to_string(), it.created_us))
        .collect())
}
