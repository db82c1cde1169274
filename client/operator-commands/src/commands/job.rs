//! `dfsctl job list|get|watch|pause|resume|cancel`: shows and steers the long work that the cluster does automatically.
mod change;
mod cluster_jobs;

use crate::following::{Late, Look, Pace, follow};
use crate::status::materializer_drains;
use clap::Subcommand;
use cluster_jobs::{ClusterJobs, columns};
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::Outcome;
use dfs_wire::jobs::{FollowedJob, Kind, Name};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// List the jobs that run, wait or are paused
    #[command(
        after_help = "The cluster starts these jobs automatically, except conversions (dfsctl setrep) and merges (dfsctl block merge). \
            DONE begins at 0 when the primary materializer finds the work. OF grows if it finds more.

Examples:
  dfsctl job list
  dfsctl job list -o json"
    )]
    List,
    /// Show one job
    #[command(after_help = "Examples:\n  dfsctl job get job/repair")]
    Get {
        /// The job, such as job/repair or job/drain-unit-3
        #[arg(value_name = "JOB", value_parser = job_or_kind)]
        name: Name,
    },
    /// Follow a job until it has no work left
    #[command(
        after_help = "Ctrl-C only stops following: the job goes on. The exit code is 7 if the job has not ended \
            before the deadline, 6 if a silent unit may still scrub, and 4 if a scrub or a job with a number was cancelled. A name without its \
            number, such as job/convert, waits for all jobs of that kind.

Examples:
  dfsctl job watch job/repair
  dfsctl job watch job/balance --deadline 10m"
    )]
    Watch {
        /// The job, such as job/repair or job/drain-unit-3
        #[arg(value_name = "JOB", value_parser = job_or_kind)]
        name: Name,
        /// Follow it at most this long: 30s, 10m, 24h
        #[arg(long, value_name = "D", default_value = "24h", value_parser = dfs_cli::options::parse_timeout)]
        deadline: Duration,
    },
    /// Stop the work of a job until it is resumed
    #[command(
        after_help = "The pause is stored in the cluster, so it also holds after restarts. It applies to all jobs of \
            the same kind: a pause of one drain pauses all drains, also later ones, and so does job/drain-unit. The command says what the pause means for your \
            files.

Examples:
  dfsctl job pause job/scrub
  dfsctl job pause job/repair"
    )]
    Pause {
        /// The job, such as job/scrub or job/drain-unit-3
        #[arg(value_name = "JOB", value_parser = job_or_kind)]
        name: Name,
    },
    /// Let a paused job go on
    #[command(after_help = "Examples:\n  dfsctl job resume job/repair")]
    Resume {
        /// The job, such as job/scrub or job/drain-unit-3
        #[arg(value_name = "JOB", value_parser = job_or_kind)]
        name: Name,
    },
    /// Cancel a drain, a conversion, a merge, or the current scrub
    #[command(
        after_help = "A unit whose drain is cancelled gets new data again. After a cancelled scrub, the next one begins at \
            its usual time. Repairs, balancing and the removal of garbage cannot be cancelled, because the cluster would \
            find the same work again: pause them instead. After a cancelled conversion, some files have the new \
            redundancy and others the old one; dfsctl setrep POLICY PATH gives all of them the same.

Examples:
  dfsctl job cancel job/scrub"
    )]
    Cancel {
        /// The job, such as job/scrub or job/drain-unit-3
        #[arg(value_name = "JOB")]
        name: Name,
    },
}

/// Also accepts a numbered kind without a number, because a pause applies to the whole kind.
fn job_or_kind(text: &str) -> Result<Name, String> {
    let word = text.strip_prefix("job/").unwrap_or(text);
    let kind = Kind::ALL.into_iter().find(|kind| kind.as_str() == word);
    kind.map_or_else(|| text.parse(), |kind| Ok(kind.into()))
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::List => list(call).await,
        Args::Get { name } => {
            let jobs = ClusterJobs::gather(call).await?;
            let item = jobs.item(&jobs.get(name)?);
            call.output.shown("Job", jobs.lsn(), item, &columns())
        }
        Args::Watch { name, deadline } => watch(call, name, deadline).await,
        Args::Pause { name } => change::pause(call, name, true).await,
        Args::Resume { name } => change::pause(call, name, false).await,
        Args::Cancel { name } => change::cancel(call, name).await,
    }
}

async fn list(call: &Call) -> Outcome {
    let jobs = ClusterJobs::gather(call).await?;
    let mut list = call.output.list("JobList", columns());
    for job in &jobs.list {
        list.push(jobs.lsn(), jobs.item(job))?;
    }
    list.end(jobs.lsn(), false)?;
    // The drain of a materializer is no job, because it cannot be paused.
    for id in materializer_drains::unfinished(&jobs.cluster) {
        call.messages.note(&format!(
            "materializer/{id} is draining; dfsctl status shows what it waits for"
        ));
    }
    Ok(())
}

/// The primary counts its own work once a second. After this time it has seen what an earlier command has caused.
const COUNTED_AFTER: Duration = Duration::from_secs(2);

/// Returns how long it has waited.
async fn await_count(call: &Call, kind: Kind, within: Duration) -> Duration {
    if !matches!(kind, Kind::Repair | Kind::Balance | Kind::Collect) {
        return Duration::ZERO;
    }
    let pause = COUNTED_AFTER.min(within);
    call.env.sleep(pause).await;
    pause
}

async fn watch(call: &Call, mut name: Name, within: Duration) -> Outcome {
    let pace = Pace {
        look_every: Duration::from_secs(1),
        report_every: Duration::from_secs(2),
        prefix: format!("job/{name}: "),
    };
    let late = Late {
        within: within - await_count(call, name.kind, within).await,
        what: format!("job/{name} has not ended"),
        advice: "The job does not depend on this command; run it again to follow the job",
    };
    let (mut is_first, mut before, mut shown) = (true, 0, 0);
    let mut watched_scrubs = BTreeSet::new();
    let mut request = name
        .number
        .filter(|_| cluster_jobs::is_requested(name.kind))
        .map(FollowedJob::new);
    let ended = follow(call, pace, late, async || {
        let jobs = match ClusterJobs::gather(call).await {
            Err(failure) if failure.exit == Exit::Unavailable => return Ok(Look::Unknown(failure)),
            jobs => jobs?,
        };
        if std::mem::take(&mut is_first) && !jobs.is_cancelled_request(name) {
            jobs.get(name)?; // refuses a job that never existed
        }
        watched_scrubs.extend(jobs.scrubs(|it| it.ended_us == 0));
        if let (Some(request), Some((_, primary))) = (&mut request, jobs.cluster.primary()) {
            name.number = request.find_in(primary).map(|it| it.lsn).or(name.number);
        }
        let Some(mut job) = jobs.work(name).cloned() else {
            return Ok(Look::Ended(jobs));
        };
        // Another primary counts from zero again.
        let progress = &mut job.progress;
        if before + progress.done_bytes < shown {
            before = shown;
        }
        progress.done_bytes += before;
        progress.total_bytes += before;
        shown = progress.done_bytes;
        Ok(Look::GoesOn(vec![cluster_jobs::describe(&job)]))
    });
    let jobs = ended.await?;
    let mut is_cancelled = jobs.is_cancelled(name);
    if name.kind == Kind::Scrub {
        jobs.check_scrubs_known()?;
        is_cancelled = !jobs.scrubs(|it| it.cancelled).is_disjoint(&watched_scrubs);
    }
    if is_cancelled {
        call.exit.add(Exit::Conflict);
    }
    let line = jobs.end_of(name, is_cancelled);
    let id = format!("job/{name}");
    let fields = json!({ "name": id, "cancelled": is_cancelled });
    call.output
        .result("JobEnded", jobs.lsn(), fields, id.as_bytes(), &line)
}
