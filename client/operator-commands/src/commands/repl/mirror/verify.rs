//! `dfsctl repl verify`: compares the digests of a mirror with those of its source, and reads all its files.
mod contents;

use super::{Peer, edit, fork, history, named, unusable};
use clap::ValueEnum;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::{Exit, figures};
use dfs_fs::{Fs, When};
use serde_json::json;
use std::time::Duration;

/// The longest pause between two digests of the source.
const SAMPLE_WITHIN_US: u64 = 20_000;

#[derive(clap::Args, Debug)]
pub struct Args {
    /// The name of the mirror
    name: String,
    /// Check only this; the contents need no source
    #[arg(long, value_enum)]
    only: Option<Check>,
    /// Compare the digests at this many moments, a few milliseconds apart
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    samples: u32,
    /// Check nothing, but fetch the state again, and all copies that the log units lack
    #[arg(long, conflicts_with_all = ["only", "samples"])]
    repair: bool,
}

#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    Digests,
    Contents,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let (own, name) = (call.connections.cluster().await?, args.name.as_str());
    if args.repair {
        let before = Box::pin(edit(call, &own, name, |it| it.wants_repair = true)).await?;
        if before.wants_repair {
            call.messages.warning(&format!(
                "warning: an earlier repair has not ended, and may miss damage that was found since it began\n  \
                 do: when dfsctl repl list says `following`, check again: dfsctl repl verify {name}"
            ));
        }
        let dry_run = call.options.dry_run;
        let does = if dry_run { "would fetch" } else { "fetches" };
        let line =
            format!("the mirror {name} {does} its state again, and the copies that it lacks");
        if !dry_run {
            call.messages.note(&format!(
                "this runs in the background, and needs the source\n  do: see its progress: dfsctl repl get {name}"
            ));
        }
        let fields = json!({ "name": name, "dry_run": dry_run });
        return call
            .output
            .result("MirrorRepair", 0, fields, name.as_bytes(), &line);
    }
    let mirror = named(&history(call, &own.connector).await?, name)?;
    let (mut found, mut lsns) = (Vec::new(), Vec::new());
    if args.only != Some(Check::Contents) {
        let source = Box::pin(Peer::open(call, &mirror.source.unwrap_or_default())).await?;
        lsns = Box::pin(compare(call, &source, &own.fs, &args)).await?;
        let (count, last) = (lsns.len() as u64, lsns.last().copied().unwrap_or(0));
        let places = figures::count(count, "LSN", "LSNs");
        found.push(format!(
            "the digests are equal at {places}, up to lsn {last}"
        ));
    }
    let (lsn, contents) = match args.only {
        Some(Check::Digests) => (own.fs.resolve(When::Head).await?.lsn, None),
        _ => {
            let read = Box::pin(contents::read_all(call, &own.fs, name)).await?;
            found.extend(read.to_text());
            (read.lsn, Some(read.to_json()))
        }
    };
    let fields = json!({ "name": name, "equal_lsns": lsns, "contents": contents });
    let line = format!("mirror {name}: {}", found.join("; "));
    call.output
        .data("MirrorVerified", lsn, fields, name.as_bytes(), &line)
}

/// Returns the LSNs at which the digests were compared. A digest covers every change up to its LSN (FOLD-X4).
async fn compare(call: &Call, source: &Peer, own: &Fs, args: &Args) -> Outcome<Vec<u64>> {
    if source.mirror.is_some() {
        let (what, why) = ("cannot compare the digests", "the source is a mirror too");
        let advice = "Follow the advice of dfsctl status, or add --only contents";
        return Err(Failure::new(Exit::State, what, why, advice));
    }
    // The mirror must have a state that is not newer than the first sample.
    own.digest(None).await?;
    if let Some(lsn) = Box::pin(fork::lacking_in_source(own, source)).await? {
        let what = format!("the mirror {} differs from its source", args.name);
        let why = format!("it has a record at lsn {lsn} which its source lacks");
        let advice = "Keep the mirror, because it may have the only copy of some files. Follow the advice of dfsctl status there";
        return Err(Failure::new(Exit::Violation, what, why, advice));
    }
    let mut samples = Vec::new();
    for _ in 0..args.samples {
        let pause = Duration::from_micros(call.env.random_u64() % SAMPLE_WITHIN_US);
        call.env.sleep(pause).await;
        let sample = source.fs.digest(None).await;
        samples.push(sample.map_err(|it| unusable(&source.address, it))?);
    }
    samples.sort_by_key(|sample| sample.lsn);
    samples.dedup();
    for theirs in &samples {
        let ours = own.digest(Some(theirs.lsn)).await;
        let what = || format!("cannot compare the digests at lsn {}", theirs.lsn);
        let ours = ours.map_err(|it| it.naming(what()))?.digest;
        if ours != theirs.digest {
            let what = format!(
                "the mirror {} differs from its source at lsn {}",
                args.name, theirs.lsn
            );
            let why = format!(
                "its digest is {ours:016x}, and that of the source {:016x}",
                theirs.digest
            );
            let advice = "Run dfsctl status on both clusters; it names a replica or a mirror with a wrong state";
            return Err(Failure::new(Exit::Violation, what, why, advice));
        }
    }
    Ok(samples.iter().map(|sample| sample.lsn).collect())
}
