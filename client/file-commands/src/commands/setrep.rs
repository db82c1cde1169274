//! `dfsctl setrep`: changes how existing files are stored.
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::moment::microseconds;
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_cli::{calendar, figures, racks};
use dfs_fs::v1::redundancy::Rule;
use dfs_fs::v1::{Conversion, Redundancy, Setting, Settings};
use dfs_fs::{Address, Refusal, When};
use dfs_wire::jobs::{Kind, Name};
use serde_json::json;
use std::ffi::OsString;

const HELP: &str = "The cluster copies the files in the background, and deletes the old copies afterwards. Readers and writers do not \
     notice it. Earlier versions get the same redundancy as far as they share their bytes with the file. Files of up to 16 KiB \
     are stored in the log, and stay there.\n\nA copy made with `dfsctl cp` shares its bytes with the original. If the new policy \
     survives fewer lost units, bytes that a file outside ADDRESS uses keep their redundancy. Files below a removed directory \
     count until the retention has passed. --wait and `dfsctl job watch job/convert-LSN` say how many extents were kept. To give \
     a copy its own bytes, get it, and put it again with --skip never. Any other policy applies to all files that share the \
     bytes.\n\nA file that is renamed again and again meanwhile can also keep its redundancy; run the command again for it.\n\n\
     --at-least is for a cluster that has grown. It includes all earlier versions, snapshots and branches, and leaves out lost bytes.\n\n\
     dfsctl job list shows the conversion as job/convert-LSN. New files are not affected: dfsctl ec set chooses how they are stored.\n\n\
     Examples:\n  dfsctl setrep replicated-2 /demo/a.txt\n  dfsctl setrep rs-6-3 /archive\n  dfsctl setrep --older-than 30d rs-6-3 /archive\n  dfsctl setrep --wait 1 /demo\n  dfsctl setrep --at-least 1 /";

#[derive(clap::Args, Debug)]
#[command(after_help = HELP)]
pub struct Args {
    /// Wait until the files are converted. Ctrl-C only ends the waiting
    #[arg(short = 'w', long)]
    wait: bool,
    /// Convert only cold files: those that were last modified longer ago than this, such as 30d
    #[arg(long, value_name = "DURATION", value_parser = microseconds)]
    older_than: Option<u64>,
    /// Convert only what survives fewer lost units than POLICY, with its history. ADDRESS must be /
    #[arg(long, conflicts_with = "older_than")]
    at_least: bool,
    /// Accepted because HDFS has it: directories are always converted with everything below
    #[arg(short = 'R', hide = true)]
    recursive: bool,
    /// A policy such as rs-6-3 or replicated-2, or a number of copies
    #[arg(value_name = "POLICY", value_parser = policy)]
    policy: Redundancy,
    /// Files, and directories with all files below them
    #[arg(required = true, value_name = "ADDRESS")]
    paths: Vec<OsString>,
}

/// Reads the name of a policy, or a number of copies.
fn policy(text: &str) -> Result<Redundancy, String> {
    let copies = text.parse().ok().map(Rule::Replicated);
    let redundancy = match copies {
        Some(rule) => {
            let redundancy = Redundancy { rule: Some(rule) };
            redundancy.needs().map(|_| redundancy)
        }
        None => Redundancy::by_name(text),
    };
    redundancy.map_err(|refusal| refusal.get().why.clone())
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let paths = call.meant(&args.paths).await?;
    let limit_us = args
        .older_than
        .map(|us| call.env.wall_us().saturating_sub(us));
    let limit_ns = limit_us.map(|us| i64::try_from(us.saturating_mul(1000)).unwrap_or(i64::MAX));
    let files = match args.at_least {
        true => Files::LessSafe,
        false => limit_ns.map_or(Files::All, Files::ModifiedBefore),
    };
    let one = async |path| {
        let place = call.target(path).await?;
        if args.at_least && place.at != Address::default() {
            let what = format!("cannot raise the redundancy of {} alone", place.typed);
            let why = "--at-least is only for the whole cluster";
            return Err(Failure::usage(what, why, "Name /, or omit --at-least"));
        }
        let lsn = convert(call, &place, &args.policy, files).await?;
        if args.wait {
            follow(call, &place, lsn).await?;
        }
        Ok(())
    };
    call.each(&paths, one).await
}

/// The files that a conversion is for.
#[derive(Clone, Copy)]
pub(super) enum Files {
    All,
    /// In ns since the epoch.
    ModifiedBefore(i64),
    LessSafe,
}

/// Converts the file, or all files below the directory. Returns the LSN of the request.
pub(super) async fn convert(
    call: &Call,
    place: &ResolvedAddress,
    policy: &Redundancy,
    files: Files,
) -> Outcome<u64> {
    place.fs.check_redundancy(policy).await?;
    let (fs, mut before, mut only) = (&place.fs, None, String::new());
    let begun = match files {
        Files::All => fs.convert(&place.at, policy, false).await?,
        Files::ModifiedBefore(ns) => {
            let time = before.insert(calendar::format_signed(ns / 1000));
            only = format!("  only files modified before {time}");
            fs.convert_cold(&place.at, policy, ns).await?
        }
        Files::LessSafe => {
            only = "  at least".into();
            fs.raise_redundancy(policy).await?
        }
    };
    let lsn = begun.lsn;
    let job = (lsn > 0).then(|| format!("job/{}", Name::numbered(Kind::Convert, lsn)));
    call.wrote(Wrote {
        kind: "RedundancySet",
        did: "set the redundancy of",
        place,
        more: format!("  {}{only}", policy.name()),
        fields: json!({ "policy": policy.name(), "modified_before": before, "at_least": matches!(files, Files::LessSafe), "job": job }),
        lsn,
    })?;
    note_pause(call, place, Kind::Convert).await;
    note_racks(call, place, policy).await;
    Ok(lsn)
}

/// Says if the loss of one rack can be too much for this redundancy. Not every user may see the units.
pub(super) async fn note_racks(call: &Call, place: &ResolvedAddress, policy: &Redundancy) {
    let members = place
        .fs
        .sequencer_status()
        .await
        .ok()
        .and_then(|it| it.members);
    if let Some(warning) = racks::warning(&members.unwrap_or_default().units, policy) {
        call.messages.note(&warning);
    }
}

/// Says if the job that was just requested will not run. The request has succeeded, so an error is ignored.
pub(super) async fn note_pause(call: &Call, place: &ResolvedAddress, kind: Kind) {
    let states = place.fs.settings(When::Head).await.map(|seen| seen.value);
    let mut states = states.unwrap_or_default().into_iter();
    let paused = states.find(|state| state.setting == Setting::PausedJobs as u32);
    let settings = Settings {
        paused_jobs: paused.map_or(0, |state| state.value),
        ..Settings::default()
    };
    if kind.is_paused(&settings) {
        let job = format!("job/{}", kind.as_str());
        call.messages
            .note(&format!("{job} is paused\n  do: dfsctl job resume {job}"));
    }
}

/// Shows the progress of a conversion until it ends. A dry run has no LSN, and nothing to wait for.
async fn follow(call: &Call, place: &ResolvedAddress, lsn: u64) -> Result<(), Refusal> {
    if lsn == 0 {
        return Ok(());
    }
    let waited = place
        .fs
        .wait_for_conversion(lsn, progress_notes(call, place));
    if let Some(kept) = waited.await? {
        let text = kept.describe();
        call.messages.note(&format!("{}: {text}", place.typed));
    }
    Ok(())
}

/// Returns a function that shows the progress of a conversion or merge each time it has changed.
pub(super) fn progress_notes(call: &Call, place: &ResolvedAddress) -> impl FnMut(&Conversion) {
    let mut said = String::new();
    move |conversion: &Conversion| {
        let text = progress(conversion);
        if text != said {
            call.messages.note(&format!("{}: {text}", place.typed));
            said = text;
        }
    }
}

fn progress(conversion: &Conversion) -> String {
    let (done, total) = (conversion.done_bytes, conversion.total_bytes);
    let far = match total {
        0 => "looking for files".to_owned(),
        total => format!("{} of {}", figures::bytes(done), figures::bytes(total)),
    };
    match conversion.waits_for.as_str() {
        "" => far,
        what => format!("{far}; it waits for {what}"),
    }
}
