//! Jobs: the long work that a cluster does automatically, with the names that people type, and the settings that
//! pause it.
//!
//! To add a kind, add it to [`Kind`]. Then the compiler names the places that need its name, its work and its texts.
use crate::v1::{self, Setting, Settings};
use crate::{Code, Refusal};
use std::fmt;
use std::str::FromStr;

/// A kind of job. All jobs of one kind are paused together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Makes missing and damaged copies of files again.
    Repair,
    /// Moves the files of a unit to other units.
    DrainUnit,
    /// Moves files to emptier disks.
    Balance,
    /// Reads all extents to find damage.
    Scrub,
    /// Deletes what no file and no readable moment of the past needs.
    Collect,
    /// Gives existing files another redundancy. The number is the LSN of the record that began it.
    Convert,
    /// Merges short extents of existing files. The number is the LSN of the record that began it.
    Merge,
}

/// A job waits for this while the cluster is in safe mode.
pub const SAFE_MODE: &str = "the end of safe mode";

/// The largest value of the setting `paused_jobs`: all flags.
pub(crate) const FLAGS_MAX: u64 = 63;

impl Kind {
    pub const ALL: [Kind; 7] = [
        Kind::Repair,
        Kind::DrainUnit,
        Kind::Balance,
        Kind::Scrub,
        Kind::Collect,
        Kind::Convert,
        Kind::Merge,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Repair => "repair",
            Kind::DrainUnit => "drain-unit",
            Kind::Balance => "balance",
            Kind::Scrub => "scrub",
            Kind::Collect => "collect",
            Kind::Convert => "convert",
            Kind::Merge => "merge",
        }
    }

    /// Returns true if there may be several such jobs. The name of each ends with the number of what it works on.
    pub fn is_numbered(self) -> bool {
        matches!(self, Kind::DrainUnit | Kind::Convert | Kind::Merge)
    }

    /// Returns the name of such a job as texts show it: `job/repair`, `job/drain-unit-N`.
    pub fn pattern(self) -> String {
        let number = if self.is_numbered() { "-N" } else { "" };
        format!("job/{}{number}", self.as_str())
    }

    /// The flag in the setting `paused_jobs`. It is stored, so it must never change. `None`: the kind has a setting of its
    /// own.
    fn flag(self) -> Option<u64> {
        match self {
            Kind::Repair => Some(1),
            Kind::DrainUnit => Some(2),
            Kind::Balance => None,
            Kind::Scrub => Some(4),
            Kind::Collect => Some(8),
            Kind::Convert => Some(16),
            Kind::Merge => Some(32),
        }
    }

    pub fn is_paused(self, settings: &Settings) -> bool {
        match self.flag() {
            Some(flag) => settings.paused_jobs & flag != 0,
            None => settings.balance_paused,
        }
    }

    /// Returns the setting that pauses or resumes the kind, with its new value. All other kinds stay as they are.
    pub fn with_pause(self, settings: &Settings, is_paused: bool) -> (Setting, u64) {
        match (self.flag(), is_paused) {
            (Some(flag), true) => (Setting::PausedJobs, settings.paused_jobs | flag),
            (Some(flag), false) => (Setting::PausedJobs, settings.paused_jobs & !flag),
            (None, _) => (Setting::BalancePaused, is_paused.into()),
        }
    }
}

/// Follows a conversion or a merge through the reports of the primary. A repeated request replaces the job, and continues
/// its work.
#[derive(Debug)]
pub struct FollowedJob {
    /// The record that began the job, or its last repetition.
    pub lsn: u64,
    last_seen: Option<v1::Conversion>,
    /// The jobs up to this one have run beside it.
    newest_lsn: u64,
}

impl FollowedJob {
    pub fn new(lsn: u64) -> FollowedJob {
        FollowedJob {
            lsn,
            last_seen: None,
            newest_lsn: lsn,
        }
    }

    /// Returns `None` if the job is over, or was cancelled.
    pub fn find_in(&mut self, primary: &v1::MaterializerStatusAnswer) -> Option<&v1::Conversion> {
        let all = primary.conversions.iter().chain(&primary.merges);
        let last = self
            .last_seen
            .as_ref()
            .filter(|it| !primary.cancelled_lsns.contains(&it.lsn));
        let repeats = |it: &v1::Conversion| {
            it.lsn > self.newest_lsn
                && last.is_some_and(|last| it.path == last.path && it.redundancy == last.redundancy)
        };
        let job = all.clone().find(|it| it.lsn == self.lsn || repeats(it))?;
        (self.lsn, self.newest_lsn) = (job.lsn, all.map(|it| it.lsn).max()?);
        Some(self.last_seen.insert(job.clone()))
    }
}

impl v1::ConversionBegun {
    /// Returns whether this record ends an earlier job, so that two never work against each other. A conversion of cold files
    /// is a kind of its own for each redundancy, because it does not do the work of any other.
    pub fn replaces(&self, earlier: &v1::ConversionBegun) -> bool {
        let subject = |of: &v1::ConversionBegun| {
            let cold_to = of.modified_before_ns.map(|_| of.redundancy);
            (of.tree, of.inode, of.job(), cold_to)
        };
        subject(self) == subject(earlier)
    }

    /// The value of `modified_before_ns` that asks to [raise](Self::raises) the redundancy. No file is that old, so an older
    /// primary changes nothing.
    pub const RAISE: i64 = i64::MIN;

    /// Returns whether the job is for all needed extents that survive fewer lost units than they are to.
    pub fn raises(&self) -> bool {
        self.modified_before_ns == Some(Self::RAISE)
    }

    /// Returns the kind of job that this record begins.
    pub fn job(&self) -> Kind {
        match self.merges {
            true => Kind::Merge,
            false => Kind::Convert,
        }
    }
}

/// Returns true if the settings forbid deleting copies of extents, history, and entries below removed directories. The
/// start of a cluster may also forbid it: see [`GarbageKept`].
pub fn keeps_garbage(settings: &Settings) -> bool {
    GarbageKept::find(settings, false).is_some()
}

/// The reason why nothing is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GarbageKept {
    SafeMode,
    /// After a start of the whole cluster, its log units have not reported their extents yet.
    StartUp,
    Paused,
}

impl GarbageKept {
    /// Returns `None` if garbage is deleted.
    pub fn find(settings: &Settings, awaits_units: bool) -> Option<GarbageKept> {
        match Kind::Collect.is_paused(settings) {
            _ if settings.safe_mode => Some(GarbageKept::SafeMode),
            _ if awaits_units => Some(GarbageKept::StartUp),
            true => Some(GarbageKept::Paused),
            false => None,
        }
    }

    /// Completes the sentence "it is kept until".
    pub fn until(self) -> &'static str {
        match self {
            GarbageKept::SafeMode | GarbageKept::StartUp => "safe mode ends",
            GarbageKept::Paused => "somebody resumes job/collect, which is paused",
        }
    }

    /// Returns the answer to a request to delete history.
    pub fn refusal(self) -> Refusal {
        let (why, advice) = match self {
            GarbageKept::SafeMode => (
                "the cluster is in safe mode, and deletes nothing until an operator ends it",
                "Run `dfsctl safemode get` to see who entered it and when; `dfsctl safemode leave` ends it",
            ),
            GarbageKept::StartUp => (
                "the cluster has just started, and deletes nothing until its log units have reported their files",
                "Wait with `dfsctl safemode wait`, and run the command again; `dfsctl safemode get` names the missing units",
            ),
            GarbageKept::Paused => (
                "job/collect, which deletes it, is paused",
                "Run `dfsctl job resume job/collect`, and then this command again",
            ),
        };
        Refusal::new(Code::State, "cannot delete history", why).advice(advice)
    }
}

/// The name of a job: `repair`, `drain-unit-3`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub kind: Kind,
    /// Only of numbered kinds.
    pub number: Option<u64>,
}

impl From<Kind> for Name {
    fn from(kind: Kind) -> Name {
        Name { kind, number: None }
    }
}

impl Name {
    pub fn numbered(kind: Kind, number: u64) -> Name {
        let number = Some(number);
        Name { kind, number }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.as_str())?;
        self.number.map_or(Ok(()), |number| write!(f, "-{number}"))
    }
}

impl FromStr for Name {
    type Err = String;

    /// Accepts `job/` before the name.
    fn from_str(text: &str) -> Result<Name, String> {
        let name = text.strip_prefix("job/").unwrap_or(text);
        let parse = |kind: Kind| match kind.is_numbered() {
            false => (name == kind.as_str()).then(|| kind.into()),
            true => {
                let number = name.strip_prefix(kind.as_str())?.strip_prefix('-')?;
                let number = Some(number.parse().ok()?);
                Some(Name { kind, number })
            }
        };
        let found = Kind::ALL.into_iter().find_map(parse);
        found.ok_or_else(|| format!("the jobs are {}", Kind::ALL.map(Kind::pattern).join(", ")))
    }
}

/// A job as people see it.
#[derive(Clone, Debug, PartialEq)]
pub struct Job {
    pub name: Name,
    pub is_paused: bool,
    pub progress: v1::Job,
}

impl Job {
    /// Returns true if it has work, and neither waits nor is paused.
    pub fn is_running(&self) -> bool {
        let has_work = !self.progress.name.is_empty();
        has_work && !self.is_paused && self.progress.waits_for.is_empty()
    }
}

/// Returns the jobs that the primary materializer reports, and kinds that are paused without any work. `None` if the
/// answer is not from a primary, or if it does not know its jobs.
pub fn reported(status: &v1::MaterializerStatusAnswer) -> Option<Vec<Job>> {
    let settings = status.settings.unwrap_or_default();
    let reported = status.jobs.as_ref()?.jobs.iter();
    // A newer build may report kinds that this one does not know.
    let known = reported.filter_map(|job| Some((job.name.parse().ok()?, job.clone())));
    let job = |(name, progress): (Name, v1::Job)| Job {
        name,
        is_paused: name.kind.is_paused(&settings),
        progress,
    };
    let mut jobs: Vec<Job> = known.map(job).collect();
    for kind in Kind::ALL {
        let has_one = jobs.iter().any(|job| job.name.kind == kind);
        if !has_one && !kind.is_numbered() && kind.is_paused(&settings) {
            jobs.push(job((kind.into(), v1::Job::default())));
        }
    }
    jobs.sort_by_key(|job| job.name);
    Some(jobs)
}

impl v1::KeptExtents {
    /// Describes this result of a conversion, for people.
    pub fn describe(&self) -> String {
        let what = match self.extents {
            1 => "1 extent kept its".to_owned(),
            extents => format!("{extents} extents kept their"),
        };
        format!(
            "{what} redundancy, because other files share these bytes, their files were renamed, or they are lost; see dfsctl setrep --help"
        )
    }
}

impl v1::UnmergedExtents {
    /// Describes this result of a merge, for people. `shown` makes text of a path.
    pub fn describe(&self, shown: impl Fn(&[u8]) -> String) -> String {
        let counted = |count: u64, noun: &str| match count {
            1 => format!("1 {noun}"),
            _ => format!("{count} {noun}s"),
        };
        let paths: Vec<String> = self.paths.iter().map(|path| shown(path)).collect();
        let named = match self.files.saturating_sub(paths.len() as u64) {
            _ if paths.is_empty() => String::new(),
            0 => format!(": {}", paths.join(", ")),
            more => format!(": {} and {more} more", paths.join(", ")),
        };
        let (extents, files) = (counted(self.extents, "extent"), counted(self.files, "file"));
        format!("left out {extents} of {files}, because {}{named}", self.why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::of;

    #[test]
    fn names_are_read_as_they_are_written() {
        for kind in Kind::ALL {
            let number = kind.is_numbered().then_some(3);
            let name = Name { kind, number };
            assert_eq!(name.to_string().parse(), Ok(name));
            assert_eq!(format!("job/{name}").parse(), Ok(name));
        }
        for bad in [
            "",
            "job/",
            "repair-3",
            "drain-unit",
            "drain-unit-x",
            "unit/3",
        ] {
            let refused = bad.parse::<Name>().expect_err(bad);
            assert!(
                refused.contains("job/repair, job/drain-unit-N"),
                "{refused}"
            );
        }
    }

    /// Each kind is paused and resumed alone, and within the bounds of its setting.
    #[test]
    fn a_pause_changes_one_kind() {
        let mut settings = Settings::default();
        for (paused, kind) in Kind::ALL.into_iter().enumerate() {
            let (setting, value) = kind.with_pause(&settings, true);
            assert_eq!(of(setting).check(value), Ok(()));
            of(setting).set(&mut settings, value);
            let all = Kind::ALL.iter().filter(|kind| kind.is_paused(&settings));
            assert_eq!(all.count(), paused + 1);
        }
        assert_eq!(settings.paused_jobs, FLAGS_MAX);
        let flags = of(Setting::PausedJobs).what;
        for flag in Kind::ALL.into_iter().filter_map(Kind::flag) {
            assert!(flags.contains(&format!(" {flag} ")), "{flag}: {flags}");
        }
        let (setting, value) = Kind::Scrub.with_pause(&settings, false);
        of(setting).set(&mut settings, value);
        let running = Kind::ALL
            .into_iter()
            .filter(|kind| !kind.is_paused(&settings));
        assert_eq!(running.collect::<Vec<_>>(), [Kind::Scrub]);
    }

    #[test]
    fn a_paused_kind_is_reported_without_work() {
        let drain = v1::Job {
            name: "drain-unit-3".into(),
            total_bytes: 9,
            ..v1::Job::default()
        };
        let unknown = v1::Job {
            name: "of-a-newer-build".into(),
            ..v1::Job::default()
        };
        let mut status = v1::MaterializerStatusAnswer {
            settings: Some(Settings {
                paused_jobs: 3,
                ..Settings::default()
            }),
            ..v1::MaterializerStatusAnswer::default()
        };
        assert_eq!(reported(&status), None);
        status.jobs = Some(v1::Jobs {
            jobs: vec![drain, unknown],
        });
        let jobs = reported(&status).expect("known");
        let jobs = jobs.iter().map(|job| (job.name.to_string(), job.is_paused));
        let expected = [
            ("repair".to_owned(), true),
            ("drain-unit-3".to_owned(), true),
        ];
        assert_eq!(jobs.collect::<Vec<_>>(), expected);
    }
}
