//! `dfsctl repl promote`: makes a mirror an ordinary cluster, which continues after the last record that it has.
use super::{ASK_EVERY, edit, history, named, set, streams};
use crate::doctor::copies;
use crate::status::mirror as shown;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::remote::Cluster;
use dfs_cli::{Exit, ask, calendar, figures, quote};
use dfs_fs::{Status, When};
use dfs_wire::{Code, v1};
use serde_json::json;
use std::time::Duration;

/// A source counts as lost after this time without an answer, if a question has failed too.
/// The materializers ask it five times a second.
const SILENT_US: u64 = 3_000_000;
/// Each question to the source is answered or fails well within this time, unless its materializer hangs.
const UNDECIDED_US: u64 = 60_000_000;
/// A command that waits asks this often whether its promotion was cancelled.
const CHECK_EVERY: Duration = Duration::from_secs(1);

const CANNOT_TELL: &str = "the mirror cannot tell whether another cluster accepts changes";
const MAKE_SURE: &str = "If the mirror should continue, see dfsctl status. Otherwise stop the other cluster or its clients, and add --force";
const HANGS: &str =
    "for a minute, a materializer has got neither an answer from the source nor a failure";
/// `dfsctl status` shows no problem in this state, because nothing has failed.
const END_THE_HANG: &str = "Check that each materializer can read the files with its credentials, and restart it. Otherwise stop the other cluster or its clients, and add --force";
/// A promotion continues after its command was interrupted, and the former source may be a mirror by then.
const MAY_BE_PROMOTED: &str = "If you have run this command here before, check that this cluster has the files of the source. \
    If it has them, do not promote another cluster. If not, do not rewind the source. \
    Unless the former source was demoted, keep clients away from it, and see dfsctl repl rewind --help. \
    If you meant another cluster, name it with --profile";

#[derive(clap::Args, Debug)]
pub struct Args {
    /// The name of the mirror
    name: String,
    /// Promote it although its source still answers; both clusters then accept changes, and differ
    #[arg(long)]
    force: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let (own, name) = (call.connections.cluster().await?, args.name.as_str());
    let seen = history(call, &own.connector).await?;
    let mirror = named(&seen, name).map_err(|failure| match seen.mirror {
        Some(_) => failure,
        None => Failure {
            advice: MAY_BE_PROMOTED.to_owned(),
            ..failure
        },
    })?;
    if !args.force && !mirror.is_closed {
        Box::pin(check_source_silent(call, &own, name)).await?;
    }
    if mirror.base.is_none() {
        return Box::pin(take_back(call, &own, &seen, &mirror, &args)).await;
    }
    let report = Box::pin(loaded(call, &own)).await?;
    Box::pin(streams::warn_of_promotion(call, &own.fs)).await;
    let (mut lsn, mut time_us) = (report.lsn, report.log_time_us);
    if !call.options.dry_run && !mirror.is_closed {
        let (time, lag) = (calendar::format(time_us), shown::lag(&report));
        let question = format!(
            "promote the mirror {name}? It has the changes up to lsn {lsn} at {time}, and may lack those of the last {lag}"
        );
        Box::pin(confirm(call, &own, &args, &question)).await?;
    }
    let begun = call.env.now();
    Box::pin(edit(call, &own, name, |mirror| mirror.is_closed = true)).await?;
    if !call.options.dry_run {
        if let Some(status) = Box::pin(serving(call, &own)).await? {
            warn_of_single_copies(call, &status);
        }
        // The journal may have had more than the report. The credentials of this command may have ended with the mirror.
        if let Ok(lineage) = own.fs.lineage().await {
            let begins = lineage.parts.iter().map(|part| part.from_lsn);
            lsn = begins.filter(|it| *it > lsn).min().map_or(lsn, |it| it - 1);
            let moment = own.fs.resolve(When::Lsn(lsn)).await;
            time_us = moment.map_or(time_us, |it| it.log_time_us);
        }
    }
    let (took, dry_run) = (call.env.now() - begun, call.options.dry_run);
    let fields = json!({
        "name": name, "mirrored_lsn": lsn, "log_time_us": time_us, "source_lsn": report.source_lsn.max(lsn),
        "took_us": took.as_micros() as u64, "dry_run": dry_run,
    });
    let done = match dry_run {
        true => format!("would have promoted {name}"),
        false => format!("promoted {name} in {}", figures::span(took)),
    };
    let time = calendar::format(time_us);
    let line = format!("{done}: it has all changes up to {time}  lsn {lsn}");
    call.output
        .result("MirrorPromoted", lsn, fields, name.as_bytes(), &line)?;
    if !dry_run && !report.is_source_demoted() {
        let (peer, source) = (
            own.connector.sequencers().join(","),
            report.source.join(","),
        );
        call.messages.note(&format!(
            "the former source does not know this; unless it was demoted, it accepts changes whenever it runs\n  \
             do: to keep this cluster, keep clients away from the former source, and run there: dfsctl repl rewind NEW_NAME --peer {peer} --export DIRECTORY\n  \
             or: to keep the former source, run dfsctl pin delete mirror/{name} there, and then here: dfsctl repl rewind {name} --peer {source} --export DIRECTORY"
        ));
    }
    Ok(())
}

/// Asks the user, and then checks the source again. It may have come back while the question was open, or while the state was loading.
async fn confirm(call: &Call, own: &Cluster, args: &Args, question: &str) -> Outcome {
    ask::confirm(question, call.options.yes)?;
    let seen = history(call, &own.connector).await?;
    match args.force || named(&seen, &args.name)?.is_closed {
        true => Ok(()),
        false => check_source_silent(call, own, &args.name).await,
    }
}

/// Promoting a mirror with one unit sets the replication to 1, and a switch back inherits that.
fn warn_of_single_copies(call: &Call, status: &Status) {
    for found in copies::findings(status) {
        let (seen, act) = (found.seen, found.act);
        call.messages
            .warning(&format!("warning: {seen}\n  do: {act}"));
    }
}

/// The state of the source, as the mirror's materializers report it.
#[derive(Debug, PartialEq)]
enum Source {
    Answers,
    /// It mirrors this cluster.
    Demoted,
    Lost,
    /// A question to it is still open, or its silence is too short.
    Undecided,
    /// A materializer cannot tell, for this reason.
    Unknown(String),
    Unreported,
}

/// Only answers of the last `waited_us` count, because the source may have changed its role just before.
fn judge(reports: &[&v1::MirrorReport], waited_us: u64) -> Source {
    let sure = reports.iter().filter(|it| it.doubt.is_empty());
    let (demoted, others): (Vec<&v1::MirrorReport>, Vec<_>) =
        sure.copied().partition(|it| it.is_source_demoted());
    let is_heard_within = |us| others.iter().any(|it| it.source_silent_us < us);
    let may_run = others.iter().any(|it| it.source_may_answer);
    if is_heard_within(waited_us) {
        Source::Answers
    } else if !may_run && demoted.iter().any(|it| it.demoted_seen_us < waited_us) {
        Source::Demoted
    } else if may_run || !demoted.is_empty() || is_heard_within(SILENT_US) {
        Source::Undecided
    } else if let Some(report) = reports.iter().find(|it| !it.doubt.is_empty()) {
        Source::Unknown(report.doubt.clone())
    } else if reports.is_empty() {
        Source::Unreported
    } else {
        Source::Lost
    }
}

/// Refuses if the source answers a question that a materializer has asked after this call began.
async fn check_source_silent(call: &Call, own: &Cluster, name: &str) -> Outcome {
    let deadline = call.env.now() + call.options.timeout();
    let (what, mut begun) = (format!("cannot promote {name}"), None::<u64>);
    loop {
        let waited_us = begun.map_or(0, |us| call.env.elapsed_us() - us);
        let status = Box::pin(own.fs.status()).await?;
        let reports = Vec::from_iter(shown::reports(&status));
        // The start of a materializer counts as an answer, so the time begins with the first report.
        begun = begun.or(reports.first().map(|_| call.env.elapsed_us()));
        let (exit, why, advice) = match judge(&reports, waited_us) {
            Source::Demoted | Source::Lost => return Ok(()),
            Source::Answers => (
                Exit::State,
                "its source still answers, so two clusters would accept changes",
                "First run this on the source, with a sequencer of the mirror: dfsctl repl demote NAME --peer HOST:PORT. \
                 If that cannot work, stop its clients, and add --force",
            ),
            Source::Unknown(cause) => {
                let why = format!("{CANNOT_TELL}: {}", quote::one_line(&cause));
                return Err(Failure::new(Exit::Unavailable, what, why, MAKE_SURE));
            }
            Source::Undecided if waited_us >= UNDECIDED_US => {
                let why = format!("{CANNOT_TELL}: {HANGS}");
                return Err(Failure::new(Exit::Unavailable, what, why, END_THE_HANG));
            }
            Source::Unreported if call.env.now() >= deadline => (
                Exit::Unavailable,
                "no materializer of the mirror answers",
                "Start one of them",
            ),
            Source::Undecided | Source::Unreported => {
                call.env.sleep(ASK_EVERY).await;
                continue;
            }
        };
        return Err(Failure::new(exit, what, why, advice));
    }
}

/// Returns the report of the materializer that is furthest. One that was just started has to load its state first.
/// Warns if files of that state may be unreadable, or if they or the tree have less redundancy.
async fn loaded(call: &Call, own: &Cluster) -> Outcome<v1::MirrorReport> {
    own.fs.digest(None).await?;
    let status = Box::pin(own.fs.status()).await?;
    if shown::knows_damage(&status) {
        call.messages.note(
            "warning: the mirror has damaged or missing copies of files\n  do: keep the disks of the source; after the promotion, dfsctl fsck names the files",
        );
    }
    if let Some(lack) = shown::reports(&status).find_map(shown::lack_of_units) {
        call.messages.note(&format!(
            "warning: the redundancy of files is {lack}\n  do: if the source answers, add log units, and wait until the mirror \
             follows again. Otherwise shards may become copies, which dfsctl setrep converts later, and a single unit sets the \
             replication to 1; check it: dfsctl config get replication"
        ));
    }
    if let Some(warning) = Box::pin(too_few_materializers(own, &status)).await {
        call.messages.note(&warning);
    }
    let report = shown::reports(&status).max_by_key(|report| report.lsn);
    let report = report.cloned().unwrap_or_default();
    if !report.is_source_demoted()
        && Box::pin(own.fs.safe_mode())
            .await
            .is_ok_and(|it| it.value.is_some())
    {
        call.messages.warning(
            "warning: the source was in safe mode, and a promotion ends it\n  \
             do: if nothing may be changed or deleted yet, run after the promotion: dfsctl safemode enter",
        );
    }
    Ok(report)
}

/// A failed read only omits the warning, because it must not prevent a promotion.
async fn too_few_materializers(own: &Cluster, status: &Status) -> Option<String> {
    let mut settings = own.fs.settings(When::Head).await.ok()?.value.into_iter();
    let setting = settings.find(|it| it.setting == v1::Setting::ShardReplicas as u32)?;
    let running = status.materializers.iter().filter(|(it, _)| !it.gone);
    let (running, wanted) = (running.count() as u64, setting.value);
    (running < wanted).then(|| {
        format!(
            "warning: the mirror runs {}, but the setting shard_replicas of its source is {wanted}\n  \
             do: start more, before or after the promotion: dfsctl serve materializer --config FILE",
            figures::count(running, "materializer", "materializers")
        )
    })
}

/// LOG-M2: a cluster that has no copy of its source yet continues its own log.
async fn take_back(
    call: &Call,
    own: &Cluster,
    seen: &v1::HistoryAnswer,
    mirror: &v1::Mirror,
    args: &Args,
) -> Outcome {
    let (name, dry_run) = (&mirror.name, call.options.dry_run);
    let unfinished = || {
        let (what, why) = (
            format!("cannot promote {name}"),
            "its first copy is being completed",
        );
        Failure::new(
            Exit::State,
            what,
            why,
            "Wait until dfsctl repl list says `following`. If the source is lost, stop this cluster, and get back the files \
             that it had before: dfsctl offline log salvage DIR --to NEW_DIR",
        )
    };
    if mirror.is_bound {
        return Err(unfinished());
    }
    if !dry_run {
        let question = format!(
            "end the mirror {name}? It has no copy of its source, so it continues with its own files"
        );
        Box::pin(confirm(call, own, args, &question)).await?;
        if !set(own, seen, None).await? {
            return Err(unfinished());
        }
        Box::pin(serving(call, own)).await?;
        call.messages.note(&format!(
            "the source may still keep changes for this mirror\n  do: if dfsctl repl list shows it there, run there: dfsctl pin delete mirror/{name}"
        ));
        if own.fs.safe_mode().await?.value.is_some() {
            call.messages.note(
                "the cluster is in safe mode\n  do: unless its peer was promoted, accept changes again: dfsctl safemode leave",
            );
        }
    }
    let done = if dry_run { "would have ended" } else { "ended" };
    let line = format!("{done} the mirror {name}: the cluster continues its own log");
    let fields = json!({ "name": name, "dry_run": dry_run });
    call.output
        .result("MirrorEnded", 0, fields, name.as_bytes(), &line)
}

/// Waits until the cluster has a primary. This takes as long as the state is large, so only trouble or a cancellation
/// ends the wait. Returns the status, if this user may still read it.
async fn serving(call: &Call, own: &Cluster) -> Outcome<Option<Status>> {
    let mut deadline = call.env.now() + call.options.timeout();
    let mut next_check = call.env.now();
    loop {
        let trouble = match Box::pin(own.fs.status()).await {
            Ok(status) if is_served(&status) => return Ok(Some(status)),
            Ok(status) => {
                if call.env.now() >= next_check {
                    Box::pin(check_not_cancelled(call, own)).await?;
                    next_check = call.env.now() + CHECK_EVERY;
                }
                trouble_of(&status)
            }
            // FOLD-Y6: the users of the source are in force now.
            Err(refusal) if refusal.code() == Code::Denied => {
                call.messages.note(
                    "the users of the source are in force now, without their access keys\n  do: get a new one, on the machine of a sequencer: dfsctl security recover USER --dir DIR",
                );
                return Ok(None);
            }
            Err(refusal) => Some(refusal.to_string()),
        };
        match trouble {
            None => deadline = call.env.now() + call.options.timeout(),
            Some(why) if call.env.now() >= deadline => {
                let advice = "Fix the cause that dfsctl status names; the promotion then continues by itself";
                return Err(Failure::new(
                    Exit::Unavailable,
                    "the promotion has not finished",
                    why,
                    advice,
                ));
            }
            Some(_) => {}
        }
        call.env.sleep(ASK_EVERY).await;
    }
}

/// Asks the sequencer, because the reports of materializers may be older than the promotion.
async fn check_not_cancelled(call: &Call, own: &Cluster) -> Outcome {
    // The next status meets the cause of a failure too.
    let seen = history(call, &own.connector).await.ok();
    match seen.and_then(|it| it.mirror) {
        Some(mirror) if !mirror.is_closed => Err(Failure::new(
            Exit::Conflict,
            format!("{} is still a mirror", mirror.name),
            "another command has cancelled the promotion",
            "If it should be promoted, run this again",
        )),
        _ => Ok(()),
    }
}

fn is_served(status: &Status) -> bool {
    shown::reports(status).next().is_none() && primaries(status).any(|it| it.halted.is_empty())
}

/// A primary whose store is too slow says so in `halted`, and its answer then lacks the settings.
fn primaries(status: &Status) -> impl Iterator<Item = &v1::MaterializerStatusAnswer> {
    let answers = status.materializers.iter();
    let answers = answers.filter_map(|(_, it)| it.as_ref().ok());
    answers.filter(|answer| answer.is_primary())
}

fn trouble_of(status: &Status) -> Option<String> {
    if status.materializers.iter().all(|(member, _)| member.gone) {
        return Some("no materializer runs".to_owned());
    }
    if let Some(primary) = primaries(status).find(|it| !it.halted.is_empty()) {
        return Some(format!("node {}: {}", primary.node_id, primary.halted));
    }
    let report = shown::report(status).filter(|report| report.is_closed)?;
    Some(report.trouble.clone()).filter(|trouble| !trouble.is_empty())
}

#[cfg(test)]
mod tests {
    use super::{SILENT_US, Source, judge, v1};

    #[test]
    fn a_source_is_lost_only_when_every_materializer_has_given_up_on_it() {
        let report = |source_silent_us, source_may_answer| v1::MirrorReport {
            source_silent_us,
            source_may_answer,
            ..Default::default()
        };
        let (failed, asking) = (report(SILENT_US, false), report(SILENT_US, true));
        assert_eq!(judge(&[&failed], 0), Source::Lost);
        assert_eq!(judge(&[&failed, &asking], 0), Source::Undecided);
        assert_eq!(judge(&[&report(10, false)], 5), Source::Undecided);
        assert_eq!(judge(&[&failed, &report(10, true)], 20), Source::Answers);
        let demoted = v1::MirrorReport {
            demoted_seen_us: 10,
            ..report(u64::MAX, true)
        };
        assert_eq!(judge(&[&demoted, &asking], 20), Source::Undecided);
        assert_eq!(judge(&[&demoted], 5), Source::Undecided);
        assert_eq!(judge(&[&demoted, &failed], 20), Source::Demoted);
        assert_eq!(judge(&[], 0), Source::Unreported);
        let without_key = v1::MirrorReport {
            doubt: "no key".into(),
            ..asking
        };
        assert_eq!(
            judge(&[&without_key, &failed], 0),
            Source::Unknown("no key".into())
        );
    }
}
