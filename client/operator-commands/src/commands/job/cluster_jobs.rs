//! Gathers the jobs that the members of the cluster report, and describes them.
use crate::status::gather::{Seen, gather};
use crate::status::mirror;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::output::{Column, Item};
use dfs_cli::{figures, quote};
use dfs_wire::format::PAUSED_JOBS;
use dfs_wire::jobs::{Job, Kind, Name, reported};
use dfs_wire::v1::{self, UnitState};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

/// The interval between two requests while the primary does not know the jobs yet.
const ASK_EVERY: Duration = Duration::from_millis(200);

pub(super) struct ClusterJobs {
    /// The reports of all members.
    pub(super) cluster: Seen,
    pub(super) list: Vec<Job>,
}

impl ClusterJobs {
    /// Asks all members, until the primary knows what is to do.
    pub(super) async fn gather(call: &Call) -> Outcome<ClusterJobs> {
        let connector = call.connections.connector().await?;
        let deadline = call.env.now() + call.options.timeout();
        loop {
            let cluster = gather(&call.env, &connector).await?;
            if let Some(list) = jobs(&cluster) {
                return Ok(ClusterJobs { cluster, list });
            }
            let formats = cluster.primary().and_then(|(_, it)| it.formats.as_ref());
            let (exit, why, advice) = match formats {
                _ if mirror::report(&cluster.status).is_some() => (
                    Exit::State,
                    "this cluster is a mirror",
                    "dfsctl status shows its work, and dfsctl node drain --undo ends a drain",
                ),
                Some(formats) if formats.understood < PAUSED_JOBS => (
                    Exit::State,
                    "the primary materializer runs an older build",
                    "Upgrade its process first: deploy/UPGRADE.md",
                ),
                _ => (
                    Exit::Unavailable,
                    "no materializer is the primary, or it has not compared the log units with the block map yet",
                    "Try again in a moment, or look at dfsctl status",
                ),
            };
            if exit == Exit::State || call.env.now() >= deadline {
                return Err(Failure::new(exit, "the jobs are not known", why, advice));
            }
            call.env.sleep(ASK_EVERY).await;
        }
    }

    pub(super) fn lsn(&self) -> u64 {
        self.cluster.last_lsn()
    }

    /// A name without a number stands for all jobs of its kind, so this returns the first one.
    pub(super) fn find(&self, name: Name) -> Option<&Job> {
        let mut of_kind = self.list.iter().filter(|job| job.name.kind == name.kind);
        of_kind.find(|job| name.number.is_none() || job.name == name)
    }

    /// Like `find`, but leaves out a line that only shows a pause. For the other kinds, a pause may hide their work.
    pub(super) fn work(&self, name: Name) -> Option<&Job> {
        self.find(name).filter(|job| match name.kind {
            Kind::Scrub => !job.is_paused || !self.scrubs(|it| it.ended_us == 0).is_empty(),
            // The primary lists it for some more seconds, in which the unit may be removed.
            Kind::DrainUnit
                if name
                    .number
                    .and_then(|id| self.unit(id))
                    .is_some_and(|it| it.drained || it.state() == UnitState::Active) =>
            {
                false
            }
            kind => job.name.number.is_some() || !kind.is_numbered(),
        })
    }

    /// Returns the units whose newest pass is such, each with the number of that pass.
    pub(super) fn scrubs(&self, is_such: impl Fn(&v1::ScrubPass) -> bool) -> BTreeSet<(u64, u64)> {
        let such = last_scrubs(&self.cluster).filter(|(_, pass)| is_such(pass));
        such.map(|(unit, pass)| (unit, pass.pass)).collect()
    }

    /// Fails if a unit has not answered, because only the unit knows whether it scrubs.
    pub(super) fn check_scrubs_known(&self) -> Outcome {
        let Some(unit) = self.cluster.silent_units().next() else {
            return Ok(());
        };
        let what = format!("the scrub of unit/{unit} may not have ended");
        let advice = "Run this again when it is back; dfsctl status shows its state";
        Err(Failure::new(
            Exit::Unavailable,
            what,
            "the unit does not answer",
            advice,
        ))
    }

    /// Returns a job, also if it has no work now.
    pub(super) fn get(&self, name: Name) -> Outcome<Job> {
        let found = self.find(name);
        let has_been = || match (name.kind, name.number) {
            (Kind::DrainUnit, Some(unit)) => self.unit(unit).is_some_and(|unit| unit.drained),
            (_, number) => number.is_none() || self.kept(name).is_some(),
        };
        let idle = || Job {
            name,
            is_paused: false,
            progress: v1::Job::default(),
        };
        let found = found.cloned().or_else(|| has_been().then(idle));
        found.ok_or_else(|| {
            let why = "no such work is under way";
            let advice = "dfsctl job list shows all jobs";
            Failure::new(Exit::NotFound, format!("no job/{name}"), why, advice)
        })
    }

    pub(super) fn unit(&self, id: u64) -> Option<&v1::UnitRef> {
        let mut units = self.cluster.status.units.iter().map(|(unit, _)| unit);
        units.find(|unit| unit.unit_id == id)
    }

    /// Returns true if a job that was listed a moment ago has not finished its work.
    pub(super) fn is_cancelled(&self, name: Name) -> bool {
        match (name.kind, name.number) {
            (Kind::DrainUnit, Some(unit)) => self
                .unit(unit)
                .is_some_and(|it| it.state() != UnitState::Draining),
            _ => self.is_cancelled_request(name),
        }
    }

    /// Returns true if it is a conversion or a merge that was cancelled lately.
    pub(super) fn is_cancelled_request(&self, name: Name) -> bool {
        let primary = self.cluster.primary();
        primary.is_some_and(|(_, primary)| is_cancelled(primary, name))
    }

    /// Describes the extents that a conversion or a merge has left unchanged, if it has ended lately.
    fn kept(&self, name: Name) -> Option<String> {
        let (_, primary) = self.cluster.primary()?;
        let is_it = |kind, lsn| name == Name::numbered(kind, lsn);
        let kept = primary.kept_extents.iter();
        let kept = kept.filter(|it| is_it(Kind::Convert, it.lsn));
        let unmerged = primary.unmerged.iter();
        let unmerged = unmerged.filter(|it| is_it(Kind::Merge, it.lsn));
        let mut all: Vec<String> = kept.map(v1::KeptExtents::describe).collect();
        all.extend(unmerged.map(|it| it.describe(quote::shown)));
        (!all.is_empty()).then(|| all.join("; "))
    }

    pub(super) fn item(&self, job: &Job) -> Item {
        let requested = self
            .cluster
            .primary()
            .and_then(|(_, it)| request_of(it, job.name));
        let works_on = requested.map_or_else(
            || self.kept(job.name).unwrap_or_else(|| works_on(job.name)),
            |request| {
                let path = quote::shown(&[b"/", &request.path[..]].concat());
                match request.redundancy {
                    Some(redundancy) => {
                        let least = if request.raises { "at least " } else { "" };
                        format!("files of {path} that become {least}{}", redundancy.name())
                    }
                    None => format!("short extents of {path}"),
                }
            },
        );
        item(job, works_on)
    }

    /// Describes the end of a job that is no longer there.
    pub(super) fn end_of(&self, name: Name, is_cancelled: bool) -> String {
        match (name.kind, name.number) {
            (Kind::DrainUnit, Some(unit)) => match self.unit(unit) {
                Some(it) if it.drained => {
                    format!(
                        "unit/{unit} is drained; it can be removed, and its machine switched off"
                    )
                }
                _ => format!("job/{name} was ended before unit/{unit} was drained"),
            },
            _ if is_cancelled => format!("job/{name} was cancelled"),
            _ => match self.kept(name) {
                Some(kept) => format!("job/{name} has no work left; {kept}"),
                None => format!("job/{name} has no work left"),
            },
        }
    }
}

/// Returns what the primary reports, and the work that it does not count: the log on units that are being drained, scrubs
/// that have just started, and conversions and merges that wait for their turn.
fn jobs(cluster: &Seen) -> Option<Vec<Job>> {
    let (_, primary) = cluster.primary()?;
    let mut jobs = reported(primary)?;
    let settings = primary.settings.unwrap_or_default();
    jobs.retain(|job| !is_cancelled(primary, job.name));
    // The primary reports a job for some seconds after its end.
    for job in jobs.iter_mut().filter(|job| is_requested(job.name.kind)) {
        if request_of(primary, job.name).is_none() {
            (job.is_paused, job.progress.name) = (false, String::new());
        }
    }
    // It also counts the rest of a cancelled drain as done.
    let units = cluster.status.units.iter().map(|(unit, _)| unit);
    for unit in units.filter(|unit| unit.state() == UnitState::Active) {
        let name = Name::numbered(Kind::DrainUnit, unit.unit_id);
        if let Some(job) = jobs.iter_mut().find(|job| job.name == name) {
            (job.is_paused, job.progress) = (false, v1::Job::default());
        }
    }
    let mut add = |name: Name, progress: v1::Job| {
        if !jobs.iter().any(|job| job.name == name) {
            let is_paused = name.kind.is_paused(&settings);
            jobs.push(Job {
                name,
                is_paused,
                progress,
            });
        }
    };
    for (kind, requested) in [
        (Kind::Convert, &primary.conversions),
        (Kind::Merge, &primary.merges),
    ] {
        let names = requested.iter().map(|it| Name::numbered(kind, it.lsn));
        let mut before = None;
        for name in names {
            let progress = v1::Job {
                name: name.to_string(),
                waits_for: before.replace(format!("job/{name}")).unwrap_or_default(),
                ..v1::Job::default()
            };
            add(name, progress);
        }
    }
    let passes = last_scrubs(cluster).map(|(_, pass)| pass);
    let running = passes.filter(|pass| pass.ended_us == 0);
    let left = running.map(|pass| pass.total_bytes.saturating_sub(pass.bytes));
    if let Some(total_bytes) = left.reduce(|sum, left| sum + left) {
        let progress = v1::Job {
            name: Kind::Scrub.as_str().into(),
            total_bytes,
            ..v1::Job::default()
        };
        add(Kind::Scrub.into(), progress);
    }
    for (unit, _) in &cluster.status.units {
        if unit.state() == UnitState::Draining && !unit.drained {
            let name = Name::numbered(Kind::DrainUnit, unit.unit_id);
            let progress = v1::Job {
                waits_for: "other units to take over its part of the log, or the primary to count its files".into(),
                ..v1::Job::default()
            };
            add(name, progress);
        }
    }
    add_pauses(&mut jobs, &settings);
    jobs.sort_by_key(|job| job.name);
    Some(jobs)
}

/// Returns the id and the newest pass of each unit that has answered.
fn last_scrubs(cluster: &Seen) -> impl Iterator<Item = (u64, v1::ScrubPass)> {
    cluster.status.units.iter().filter_map(|(unit, answer)| {
        let scrub = answer.as_ref().ok()?.extent_scrub.as_ref()?;
        Some((unit.unit_id, scrub.pass?))
    })
}

/// Adds the kinds that are paused without a job, because a pause outlasts the job for which it was set.
fn add_pauses(jobs: &mut Vec<Job>, settings: &v1::Settings) {
    for kind in Kind::ALL
        .into_iter()
        .filter(|kind| kind.is_paused(settings))
    {
        if !jobs
            .iter()
            .any(|job| job.name.kind == kind && job.is_paused)
        {
            jobs.push(Job {
                name: kind.into(),
                is_paused: true,
                progress: v1::Job::default(),
            });
        }
    }
}

/// Returns true for the jobs that a user begins with a record.
pub(super) fn is_requested(kind: Kind) -> bool {
    matches!(kind, Kind::Convert | Kind::Merge)
}

/// Returns the request of a conversion or a merge that is not over.
fn request_of(primary: &v1::MaterializerStatusAnswer, name: Name) -> Option<&v1::Conversion> {
    let mut all = primary.conversions.iter().chain(&primary.merges);
    all.find(|it| is_requested(name.kind) && name.number == Some(it.lsn))
}

fn is_cancelled(primary: &v1::MaterializerStatusAnswer, name: Name) -> bool {
    let begun_lsn = name.number.filter(|_| is_requested(name.kind));
    begun_lsn.is_some_and(|lsn| primary.cancelled_lsns.contains(&lsn))
}

fn works_on(name: Name) -> String {
    match name.kind {
        Kind::Repair => "copies of files that are missing or damaged".into(),
        Kind::DrainUnit => match name.number {
            Some(unit) => format!("the data of unit/{unit}"),
            None => "the data of units that are drained".into(),
        },
        Kind::Balance => "files on the fullest disks".into(),
        Kind::Scrub => "all contents of files, to find damage".into(),
        Kind::Collect => "the space of deleted files".into(),
        Kind::Convert => "files that get another redundancy".into(),
        Kind::Merge => "files with short extents".into(),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Running,
    Waiting,
    Paused,
    /// It has no work.
    Idle,
}

impl State {
    fn of(job: &Job) -> State {
        let progress = &job.progress;
        match (job.is_paused, progress.waits_for.as_str()) {
            (true, _) => State::Paused,
            (false, "") if progress.name.is_empty() => State::Idle,
            (false, "") => State::Running,
            (false, _) => State::Waiting,
        }
    }

    fn as_str(self) -> &'static str {
        match self {
            State::Running => "running",
            State::Waiting => "waiting",
            State::Paused => "paused",
            State::Idle => "idle",
        }
    }
}

/// Returns the estimated time to the end; `None` if the job does not advance.
fn time_left(job: &Job) -> Option<Duration> {
    let progress = &job.progress;
    let left = progress.total_bytes.saturating_sub(progress.done_bytes);
    let seconds = left.checked_div(progress.bytes_per_s)?;
    (State::of(job) == State::Running).then(|| Duration::from_secs(seconds.max(1)))
}

/// Describes the progress in one line.
pub(super) fn describe(job: &Job) -> String {
    let progress = &job.progress;
    let [done, total, speed] = [
        progress.done_bytes,
        progress.total_bytes,
        progress.bytes_per_s,
    ]
    .map(figures::bytes);
    let far = match progress.total_bytes {
        0 => State::of(job).as_str().to_owned(),
        _ => format!("{done} of {total} done"),
    };
    match (State::of(job), time_left(job)) {
        (State::Paused, _) => format!("{far}; to let it go on: dfsctl job resume job/{}", job.name),
        (State::Waiting, _) => format!("{far}; waits for {}", progress.waits_for),
        (_, Some(time)) => format!("{far}, {speed}/s, about {} left", figures::span(time)),
        _ => far,
    }
}

pub(super) fn columns() -> Vec<Column> {
    vec![
        Column::text("JOB"),
        Column::text("STATE"),
        Column::figure("DONE"),
        Column::figure("OF"),
        Column::figure("SPEED"),
        Column::figure("TIME LEFT"),
        Column::text("WORKS ON"),
    ]
}

fn item(job: &Job, works_on: String) -> Item {
    let (progress, name) = (&job.progress, format!("job/{}", job.name));
    let time = time_left(job);
    let state = State::of(job);
    let note = match state {
        State::Waiting => format!("{works_on}; waits for {}", progress.waits_for),
        _ => works_on.clone(),
    };
    Item {
        json: json!({
            "name": name, "state": state.as_str(), "works_on": works_on, "done_bytes": progress.done_bytes,
            "total_bytes": progress.total_bytes, "bytes_per_s": progress.bytes_per_s,
            "seconds_left": time.map(|time| time.as_secs()), "waits_for": progress.waits_for,
        }),
        cells: vec![
            name.clone(),
            state.as_str().into(),
            figures::bytes(progress.done_bytes),
            figures::bytes(progress.total_bytes),
            format!("{}/s", figures::bytes(progress.bytes_per_s)),
            time.map_or_else(|| "-".into(), figures::span),
            note,
        ],
        name: name.into_bytes(),
    }
}
