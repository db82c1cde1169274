//! The options that every command has. Options > DFSCTL_* > profile > default.
use crate::consistency::Consistency;
use crate::failure::{Failure, Outcome};
use crate::moment::Moment;
use clap::builder::{OsStr, PathBufValueParser, Resettable, TypedValueParser};
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, ValueEnum};
use dfs_env::given;
use std::path::PathBuf;
use std::time::Duration;

/// A request that takes longer will probably never be answered.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Used if no process listens there. A cluster that restarts is back by then.
const TIMEOUT_TO_FIND: Duration = Duration::from_secs(5);

#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Global options, for all commands")]
pub struct GlobalOptions {
    /// The same as --profile, but only before COMMAND
    #[arg(short = 'p', value_name = "PROFILE")]
    short_profile: Option<String>,
    /// Use the cluster of this profile (`dfsctl profile list` shows all)
    #[arg(long, global = true, env = set("DFSCTL_PROFILE"), hide_env_values = true)]
    profile: Option<String>,
    /// Use the cluster of these sequencers, without a profile: HOST:PORT,…
    #[arg(long, global = true, env = set("DFSCTL_SEQUENCERS"), value_delimiter = ',', hide_env_values = true,
          value_parser = crate::connections::profile::check_sequencer, value_name = "HOST:PORT")]
    pub sequencers: Vec<String>,
    /// Output format
    #[arg(
        short,
        long,
        global = true,
        env = set("DFSCTL_OUTPUT"),
        hide_env_values = true,
        value_enum,
        default_value_t
    )]
    pub output: Format,
    /// Print only addresses, each followed by a NUL byte, for `xargs -0`
    #[arg(short = '0', long, global = true)]
    pub null: bool,
    /// Read the state at this moment: an LSN, a time, -5m (five minutes ago), or head (now)
    #[arg(long, global = true, value_name = "WHEN", allow_hyphen_values = true)]
    pub at: Option<Moment>,
    /// How fresh reads must be: linearizable (the default), at-least:LSN, bounded:500ms, or leased
    #[arg(
        long,
        global = true,
        env = set("DFSCTL_CONSISTENCY"),
        hide_env_values = true,
        value_name = "MODE"
    )]
    pub consistency: Option<Consistency>,
    /// Change the entry only if its version is this LSN (`dfsctl stat` shows it); 0: only if it does not exist
    #[arg(long, global = true, value_name = "LSN")]
    pub if_lsn: Option<u64>,
    /// Do not treat *, ? and [ in addresses as patterns; for names that another command has printed
    #[arg(long, global = true)]
    pub literal: bool,
    /// Show what the command would do, and change nothing
    #[arg(long, global = true)]
    pub dry_run: bool,
    /// Answer every question with yes
    #[arg(short, long, global = true)]
    pub yes: bool,
    /// Print only data and errors
    #[arg(short, long, global = true, conflicts_with = "verbose")]
    pub quiet: bool,
    /// Log more to standard error (-vv: even more)
    #[arg(short, long, global = true, action = clap::ArgAction::Count)]
    pub verbose: u8,
    /// Wait at most this long for a request: 500ms, 10s, 2m; default: 30s, and 5s to find the cluster
    #[arg(long = "timeout", global = true, env = set("DFSCTL_TIMEOUT"), hide_env_values = true, value_name = "D",
          value_parser = parse_timeout)]
    timeout_given: Option<Duration>,
    /// How to show the progress of transfers on standard error; default: a bar on a terminal, otherwise nothing
    #[arg(long, global = true, value_enum, value_name = "HOW")]
    pub progress: Option<Progress>,
    #[arg(skip)]
    pub from_variables: FromVariables,
}

/// Says which options have the value of their variable, because no flag was given.
#[derive(Clone, Copy, Debug, Default)]
pub struct FromVariables {
    profile: bool,
    sequencers: bool,
    consistency: bool,
    timeout: bool,
}

impl FromVariables {
    /// # Errors
    /// If two flags name different profiles, because either cluster may be meant.
    pub fn of(matches: &ArgMatches) -> Result<FromVariables, clap::Error> {
        let is_variable = |id| matches.value_source(id) == Some(ValueSource::EnvVariable);
        let flag = |id| matches.get_one::<String>(id).filter(|_| !is_variable(id));
        if let (Some(short), Some(long)) = (flag("short_profile"), flag("profile"))
            && short != long
        {
            let why = "-p and --profile name different profiles";
            return Err(clap::Error::raw(ErrorKind::ArgumentConflict, why));
        }
        Ok(FromVariables {
            profile: is_variable("profile") && !matches.contains_id("short_profile"),
            sequencers: is_variable("sequencers"),
            consistency: is_variable("consistency"),
            timeout: is_variable("timeout_given"),
        })
    }
}

impl GlobalOptions {
    /// Adds the options that were given for a whole batch (`all`). Each line decides itself how its results look (-o,
    /// -0, -q). `--if-lsn` is about a single entry, so a batch does not accept it.
    pub fn under(mut self, all: &GlobalOptions) -> GlobalOptions {
        // The batch has read the same variables, and its flags have priority over them.
        if self.profile_flag().is_none() {
            self.short_profile = all.short_profile.clone();
            self.profile = all.profile.clone();
            self.from_variables.profile = all.from_variables.profile;
        }
        if self.sequencers.is_empty() || self.from_variables.sequencers {
            self.sequencers = all.sequencers.clone();
            self.from_variables.sequencers = all.from_variables.sequencers;
        }
        if self.consistency.is_none() || self.from_variables.consistency {
            self.consistency = all.consistency;
        }
        if self.timeout_given.is_none() || self.from_variables.timeout {
            self.timeout_given = all.timeout_given;
        }
        self.at = self.at.or(all.at);
        self.literal |= all.literal;
        self.dry_run |= all.dry_run;
        self.yes |= all.yes;
        self
    }

    /// Returns true if a connection that was made with `other` options can be used with these too.
    pub(crate) fn connects_as(&self, other: &GlobalOptions) -> bool {
        (&self.sequencers, self.consistency, self.timeout_given)
            == (&other.sequencers, other.consistency, other.timeout_given)
    }

    /// Returns true if `--at` names another moment than the present.
    pub fn asks_for_past(&self) -> bool {
        !matches!(self.at, None | Some(Moment::Head))
    }

    /// Refuses `--at` for a change.
    pub fn check_present(&self, what: impl FnOnce() -> String) -> Outcome {
        match self.asks_for_past() {
            true => Err(Failure::usage(
                what(),
                "the past cannot be changed",
                "Omit --at",
            )),
            false => Ok(()),
        }
    }

    /// Returns true for a word such as `--dry-run` or `--profile=a`.
    pub fn is_long_flag(word: &str) -> bool {
        let Some(flag) = word.strip_prefix("--") else {
            return false;
        };
        let all = GlobalOptions::augment_args(clap::Command::default());
        let name = flag.split('=').next();
        all.get_arguments().any(|option| option.get_long() == name)
    }

    /// Refuses `--if-lsn` for commands that make more than one record. The condition would apply to each of them, and
    /// the first may change the entries of the others.
    pub fn one_record(&self, several: &str) -> Outcome {
        if self.if_lsn.is_none() {
            return Ok(());
        }
        let advice = "Nothing was done; omit --if-lsn, or change one entry at a time";
        Err(Failure::usage("--if-lsn is for one entry", several, advice))
    }

    /// Returns the format of the output. `--null` prints only names.
    pub(crate) fn format(&self) -> Format {
        match self.null {
            true => Format::Name,
            false => self.output,
        }
    }

    /// Returns the named profile; `None` if the current one is used.
    pub fn profile(&self) -> Option<&str> {
        self.short_profile.as_deref().or(self.profile.as_deref())
    }

    /// Returns the profile if a flag has named it.
    pub fn profile_flag(&self) -> Option<&str> {
        self.profile().filter(|_| !self.from_variables.profile)
    }

    /// Sequencers replace the profile, but their variable does not replace its flag.
    pub(crate) fn profile_unless_replaced(&self) -> Option<&str> {
        match self.sequencers.is_empty() {
            true => self.profile(),
            false => self
                .profile_flag()
                .filter(|_| self.from_variables.sequencers),
        }
    }

    /// Returns how long a request may take.
    pub fn timeout(&self) -> Duration {
        self.timeout_given.unwrap_or(TIMEOUT)
    }

    /// Returns how long to look for a cluster.
    pub fn timeout_to_find(&self) -> Duration {
        self.timeout_given.unwrap_or(TIMEOUT_TO_FIND)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    #[default]
    Table,
    /// A table with more columns or lines
    Wide,
    /// A single JSON object
    Json,
    /// A JSON object on each line, printed as soon as it is known
    Jsonl,
    /// The same object in YAML
    Yaml,
    /// Only addresses, for other commands; control characters are escaped (-0 does not escape them)
    Name,
}

impl Format {
    /// Returns true if the output is objects for programs, in any notation.
    pub(crate) fn is_json(self) -> bool {
        matches!(self, Format::Json | Format::Jsonl | Format::Yaml)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Progress {
    Bar,
    Json,
    None,
}

/// Names the environment variable for a flag. An empty variable counts as unset, which clap does not do by itself.
pub fn set(name: &'static str) -> Resettable<OsStr> {
    match given::is_empty_variable(name) {
        true => Resettable::Reset,
        false => Resettable::Value(name.into()),
    }
}

/// Parses the path of an option: shells do not expand the `~` in `--dir=~/x`.
pub fn local_path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().map(|path| given::expanded(&path))
}

/// Parses `500ms`, `10s` or `2m`. It must not be 0.
pub fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = humantime::parse_duration(text).map_err(|e| e.to_string())?;
    (!timeout.is_zero())
        .then_some(timeout)
        .ok_or_else(|| "the timeout must not be 0".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn head_is_not_the_past() {
        let asks = [None, Some(Moment::Head), Some(Moment::Lsn(3))].map(|at| {
            let options = GlobalOptions {
                at,
                ..GlobalOptions::default()
            };
            options.asks_for_past()
        });
        assert_eq!(asks, [false, false, true]);
    }
}
