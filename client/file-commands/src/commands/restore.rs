//! `dfsctl restore`: makes a file or directory as it was at an earlier moment, by reference.
use crate::itemized::Itemized;
use crate::safeguard::Guarded;
use crate::target;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress, ask, figures, json, quote};
use dfs_fs::{Code, Refusal, Restore, RestoreChange, RestoreStep, Stream, When};
use dfs_wire::v1::StateCause;
use serde_json::json;
use std::ffi::OsString;
use std::fmt;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "--at names the moment. Afterwards the path has the entries, contents and attributes that it had then: \
        newer entries below it are removed, also those of other users. To revert only the changes of one command, use \
        dfsctl undo. No bytes are copied. It prints how to undo the restore. If it is interrupted, run it again. \
        A duration such as -1h then means a later moment, so give the LSN that the first run has printed.

Examples:
  dfsctl restore /demo --at -1h --dry-run
  dfsctl restore /demo --at -1h
  dfsctl restore /demo/a.txt --at 12 --to /demo/a.old"
)]
pub struct Args {
    /// The file or directory, by the path that it had at that moment
    #[arg(value_name = "ADDRESS")]
    path: OsString,
    /// Restore it under this path instead; asks first if the path exists
    #[arg(long, value_name = "ADDRESS")]
    to: Option<OsString>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    call.options
        .one_record("a restore may change many entries")?;
    let from = call.place(&args.path).await?;
    if from.when == When::Head {
        let what = format!("cannot restore {}", from.typed);
        let advice = "Add a moment, such as --at -1h; dfsctl history lists the versions of a path";
        return Err(Failure::usage(what, "no earlier moment is named", advice));
    }
    let to = target_of(call, &args, &from).await?;
    // Afterwards, NotFound can only mean the directory of the target.
    let from_lsn = from.fs.stat(&from.at, from.when).await?.lsn;
    let begun = to.fs.restore(&from.at, When::Lsn(from_lsn), &to.at).await;
    let restore = begun.map_err(|refusal| match refusal.code() {
        Code::NotFound => refusal.advice("Restore that directory, or name another place with --to"),
        _ => refusal,
    })?;
    if let Some((ago, _)) = call.messages.relative_moment() {
        // A killed command could not say this at its end.
        let note =
            format!("{ago} is lsn {from_lsn} now; to repeat this restore, use --at {from_lsn}");
        call.messages.note(&note);
    }
    Box::pin(warn_of_stream(call, &to)).await;
    let mut restore = Guarded::new(call, restore, Restore::snapshot);
    let mut items = Itemized::new(call, "RestoreStep");
    let counts = Box::pin(take_steps(call, &mut restore, &mut items)).await?;
    let fields = json!({
        "restored": counts.restored, "removed": counts.removed, "skipped": counts.skipped, "from_lsn": from_lsn,
    });
    call.wrote(Wrote {
        kind: "Restored",
        did: "restored",
        place: &to,
        more: counts.to_string(),
        fields: items.end(restore.add_to(fields)),
        lsn: restore.last_lsn(),
    })?;
    // The restore itself is done, so a failed read only omits the warning.
    if let Ok(Some(lsn)) = Box::pin(restore.first_other_change()).await {
        call.messages.warning(&format!(
            "warning: others have changed {} during the restore, first at lsn {lsn}, so it may differ from lsn {from_lsn}\n  \
             do: to make it equal, stop their changes, and restore it again with --at {from_lsn}",
            to.typed
        ));
    }
    Ok(())
}

/// The numbers of entries by their outcomes.
#[derive(Default)]
struct Counts {
    restored: u64,
    removed: u64,
    skipped: u64,
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let changed = figures::count(self.restored, "entry", "entries");
        write!(
            f,
            ": {changed} changed, {} removed",
            figures::thousands(self.removed)
        )?;
        match self.skipped {
            0 => Ok(()),
            skipped => write!(f, ", {} skipped", figures::thousands(skipped)),
        }
    }
}

async fn take_steps(
    call: &Call,
    restore: &mut Restore,
    items: &mut Itemized<'_>,
) -> Outcome<Counts> {
    let mut counts = Counts::default();
    loop {
        let next = restore.next_steps().await.map_err(explain_quota);
        for refusal in restore.take_refused_quotas() {
            let said = refusal.get();
            let text = format!("warning: {}: {}. {}", said.what, said.why, said.advice);
            call.messages.warning(&quote::one_line(&text));
        }
        let Some(steps) = next? else {
            return Ok(counts);
        };
        for RestoreStep { at, change, .. } in steps {
            let (verb, count) = match change {
                RestoreChange::Restored => ("restore", &mut counts.restored),
                RestoreChange::Removed => ("remove", &mut counts.removed),
                RestoreChange::Skipped(refusal) => {
                    counts.skipped += 1;
                    call.failed(&refusal.into());
                    continue;
                }
            };
            *count += 1;
            if call.options.dry_run {
                let mut fields = json::at_path(at.path());
                fields["change"] = verb.into();
                let line = format!("would {verb} /{}", quote::shown(at.path()));
                items.push(&line, fields)?;
            }
        }
    }
}

/// A user who may not see the stream gets no warning.
async fn warn_of_stream(call: &Call, to: &ResolvedAddress) {
    if let Ok(Some(name)) = Stream::one_way_into(&to.fs, &to.at).await {
        call.messages.warning(&format!(
            "warning: the one-way stream/{name} writes here, so this restore does not reach its source, and later changes there overwrite it\n  \
             do: to keep both clusters equal, restore in the source instead; dfsctl repl get {name} names it"
        ));
    }
}

/// The usual advice is to remove files, but the restored tree may fit.
fn explain_quota(refusal: Refusal) -> Refusal {
    match refusal.state_cause() {
        StateCause::QuotaExceeded => refusal.advice(
            "The restore is incomplete, and a renamed file may have neither name now. It needs room for the old and the new \
             entries at once: raise the quota with dfsctl quota set, and repeat the restore",
        ),
        _ => refusal,
    }
}

/// Returns the place that is changed. `--at` belongs to the source, so this is not [`Call::target`].
async fn target_of(call: &Call, args: &Args, from: &ResolvedAddress) -> Outcome<ResolvedAddress> {
    let mut to = match &args.to {
        Some(to) => call.place_unresolved(to).await?,
        None => from.clone(),
    }
    .up_to_date();
    if let (Some(_), Some(moment)) = (&args.to, &to.typed.moment) {
        let what = format!("cannot change {}", to.typed);
        let why = format!("@{moment} is a moment, and only the present can be changed");
        let advice = "Omit the moment; if the @ is part of the name, write @@";
        return Err(Failure::usage(what, why, advice));
    }
    (to.when, to.typed.moment) = (When::Head, None);
    target::same_cluster(call, from, &to).await?;
    let asks = to.at != from.at && !call.options.yes && !call.options.dry_run;
    if asks && to.fs.find(&to.at, When::Head).await?.is_some() {
        let question = format!("replace {}, with everything below it?", to.typed);
        ask::confirm(&question, false)?;
    }
    Ok(to)
}
