//! `dfsctl config`: manages the settings of the cluster, and checks the configurations of processes.
mod diff;
mod validate;
mod view;

use crate::system::{self, End};
use clap::Subcommand;
use dfs_cli::{Call, Exit, Failure, Outcome};
use dfs_env::given;
use dfs_node::config::ConfigError;
use dfs_node::config::keys::KEYS;
use dfs_node::config::load::{Flag, Loaded, Sources, load};
use dfs_node::config::shown;
use dfs_wire::settings;
use std::path::{Path, PathBuf};

#[derive(Subcommand, Debug)]
#[command(after_help = help())]
pub(crate) enum Args {
    #[command(flatten)]
    Cluster(dfs_operator_commands::Config),
    /// Show the configuration of a process, and where each value comes from
    View(view::Args),
    /// Check configuration files, and show every mistake with its line
    Validate(validate::Args),
    /// Show the differences between two configuration files
    Diff(diff::Args),
}

fn help() -> String {
    format!(
        "set, unset, get, history and settings are about the cluster. Its settings are stored in the log and apply to all \
         processes.\n\nview, validate and diff are about the configuration of one process, which it reads when it starts: a \
         TOML file, the environment and options.\n\n{}",
        shown::help()
    )
}

/// Explains a name that is no setting of the cluster.
pub(crate) fn elsewhere(name: &str) -> Option<(String, String)> {
    let key = KEYS
        .iter()
        .find(|key| key.name == name || key.last() == name)?;
    let (name, variable) = (key.name, key.variable());
    if let Some(setting) = settings::made_by(name) {
        let why =
            format!("`{name}` is a key of a process, and only counts when a cluster is created");
        let advice = format!(
            "Use the setting of the cluster: dfsctl config set {} VALUE",
            setting.name
        );
        return Some((why, advice));
    }
    let place = match key.section() {
        Some(section) => format!("[{section}] {}", key.last()),
        None => name.into(),
    };
    let why = format!("`{name}` is a key of each process, and not a setting of the cluster");
    let advice = format!(
        "Write {place} = … into the configuration of the process (or set {variable}), and start it again"
    );
    Some((why, advice))
}

pub(crate) async fn run(call: &Call, args: Args) -> Exit {
    match args {
        Args::Cluster(config) => dfs_operator_commands::run_config(call, config, elsewhere).await,
        Args::Validate(args) => system::end(call, validate::run(call, &args).await),
        args => system::end(call, of_processes(call, &args)),
    }
}

fn of_processes(call: &Call, args: &Args) -> Outcome<End> {
    match args {
        Args::Cluster(_) | Args::Validate(_) => Ok(End::Done),
        Args::View(args) => view::run(call, args).map(|()| End::Done),
        Args::Diff(args) => diff::run(call, args),
    }
}

/// An argument `KEY=VALUE` of `--set`.
#[derive(Clone, Debug)]
pub(crate) struct Set {
    key: String,
    value: String,
}

impl std::str::FromStr for Set {
    type Err = String;

    fn from_str(typed: &str) -> Result<Set, String> {
        let (key, value) = typed.split_once('=').ok_or("KEY=VALUE is expected")?;
        Ok(Set {
            key: key.trim().into(),
            value: value.trim().into(),
        })
    }
}

impl From<&Set> for Flag {
    fn from(set: &Set) -> Flag {
        Flag {
            typed: format!("--set {}", set.key),
            key: set.key.clone(),
            value: set.value.clone(),
        }
    }
}

/// Returns the sources that a process would read if it were started here now.
pub(crate) fn sources(file: Option<&Path>, set: &[Set]) -> Sources {
    Sources {
        file: file.map(PathBuf::from),
        variables: given::text_variables().collect(),
        flags: set.iter().map(Flag::from).collect(),
    }
}

/// Loads a configuration. The error has the first mistake and the number of further ones.
pub(crate) fn loaded(sources: &Sources) -> Outcome<Loaded> {
    load(sources).map_err(|error| failure(&error))
}

fn failure(error: &ConfigError) -> Failure {
    let exit = match error.unreadable {
        Some(kind) => Exit::of_local(kind),
        None => Exit::Usage,
    };
    let first = error.mistakes.first();
    let mut why = first.map(ToString::to_string).unwrap_or_default();
    let advice = match error.mistakes.len() {
        0 | 1 => "Correct it; dfsctl config view --defaults shows every key",
        more => {
            why.push_str(&format!(" (and {} more)", more - 1));
            "Correct it; dfsctl config validate FILE, with the same --set, lists all mistakes"
        }
    };
    Failure::new(exit, "cannot use the configuration", why, advice)
}
