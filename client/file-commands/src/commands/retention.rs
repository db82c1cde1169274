//! `dfsctl retention get|set`: shows how much history is kept and what it costs, and turns it off for a directory.
use crate::inherited::{Description, set_on, show};
use clap::{Subcommand, ValueEnum};
use dfs_cli::failure::Outcome;
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress, calendar, figures, json};
use dfs_fs::v1::{Setting, StateCause};
use dfs_fs::{Fs, Seen, Space, When};
use serde_json::json;
use std::ffi::{OsStr, OsString};
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Show the retention of the cluster and what it costs, or whether a directory has history
    ///
    /// The settings retention_seconds and retention_mib change the retention; see dfsctl config set.
    #[command(after_help = "Examples:\n  dfsctl retention get\n  dfsctl retention get /db")]
    Get {
        /// Files or directories, such as /db; default: the cluster
        #[arg(value_name = "ADDRESS")]
        paths: Vec<OsString>,
    },
    /// Turn the history of a directory off or on
    ///
    /// Without history, contents that are overwritten or removed below the directory are deleted at once, unless a snapshot,
    /// a consumer or an archive needs them. They cannot be restored: put and rm still print an undo command, but it
    /// then fails. Directories below inherit the setting.
    ///
    /// To change how long the cluster keeps history, use dfsctl config set retention_seconds SECONDS.
    #[command(
        after_help = "Examples:\n  dfsctl retention set /db --history off\n  dfsctl retention set /db --history inherit"
    )]
    Set {
        /// A directory, such as /db
        #[arg(value_name = "ADDRESS")]
        path: OsString,
        /// Keep old contents, or delete them at once
        #[arg(long, value_enum)]
        history: History,
    },
}

#[derive(ValueEnum, Clone, Copy, Debug)]
pub enum History {
    /// They are kept for the retention
    On,
    /// They are deleted at once
    Off,
    /// The directory above decides
    Inherit,
}

impl Args {
    /// The verb for errors: `cannot change …`.
    pub(crate) fn verb(&self) -> &'static str {
        match self {
            Args::Get { .. } => "look at",
            Args::Set { .. } => "change",
        }
    }
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Get { paths } if paths.is_empty() => of_cluster(call).await,
        Args::Get { paths } => show(call, "History", &paths, of_file, of_directory).await,
        Args::Set { path, history } => set(call, &path, history).await,
    }
}

async fn set(call: &Call, path: &OsStr, history: History) -> Outcome {
    let place = call.target(path).await?;
    let (is_on, word) = match history {
        History::On => (Some(true), "on"),
        History::Off => (Some(false), "off"),
        History::Inherit => (None, "inherit"),
    };
    let lsn = place.fs.set_history(&place.at, is_on).await?.lsn;
    call.wrote(Wrote {
        kind: "HistorySet",
        did: "set the history of",
        place: &place,
        more: format!("  {word}"),
        fields: json!({ "history": word }),
        lsn,
    })?;
    if is_on == Some(false) {
        call.messages.note(
            "warning: contents that are overwritten or removed there cannot be restored, even if a command prints \"to undo\"",
        );
    }
    Ok(())
}

/// A file follows its directory.
async fn of_file(place: &ResolvedAddress) -> Outcome<Description> {
    let directory = place.elsewhere(place.at.parent().unwrap_or_default().path())?;
    let mut described = of_directory(&directory).await?;
    json::put_bytes(
        &mut described.fields,
        "path",
        &[b"/", place.at.path()].concat(),
    );
    Ok(described)
}

async fn of_directory(place: &ResolvedAddress) -> Outcome<Description> {
    let seen = place.fs.policies(&place.at, place.when).await?;
    let (lsn, policy) = (seen.lsn, seen.value.history);
    let word = if policy.is_some_and(|it| it.is_off) {
        "off"
    } else {
        "on"
    };
    let mut fields = json::at_path(place.at.path());
    fields["history"] = word.into();
    let line = match policy {
        Some(policy) => set_on(place, policy.above, word, &mut fields),
        None => word.to_owned(),
    };
    Ok(Description { lsn, fields, line })
}

async fn of_cluster(call: &Call) -> Outcome {
    call.note_present_only();
    let fs = call.connections.cluster().await?.fs;
    let states = fs.settings(When::Head).await?;
    let value = |setting: Setting| {
        let state = states.value.iter().find(|it| it.setting == setting as u32);
        state.map_or(0, |state| state.value)
    };
    let (seconds, mib) = (
        value(Setting::RetentionSeconds),
        value(Setting::RetentionMib),
    );
    let space = space_if_known(&fs).await?;
    let status = Box::pin(fs.quick_status()).await?;
    let answers = status
        .materializers
        .iter()
        .filter_map(|(_, it)| it.as_ref().ok());
    let floor = answers.map(|it| (it.floor_lsn, it.floor_log_time_us)).max();
    let (floor_lsn, floor_us) = floor.unwrap_or_default();
    let units = status.units.iter().filter_map(|(_, it)| it.as_ref().ok());
    let log_bytes: u64 = units.map(|it| it.log_bytes).sum();
    let lsn = space.as_ref().map_or(states.lsn, |it| it.lsn);
    let pinned = space.as_ref().map(|it| it.pinned.stored_bytes);
    let retained = space.map(|it| {
        it.history
            .stored_bytes
            .saturating_sub(it.pinned.stored_bytes)
    });
    let by_time = match seconds {
        0 => "no limit".to_owned(),
        _ if seconds.is_multiple_of(86_400) => figures::count(seconds / 86_400, "day", "days"),
        _ => figures::span(Duration::from_secs(seconds)),
    };
    let by_size = match mib {
        0 => "no limit".to_owned(),
        _ => format!("{} of log", figures::bytes(mib << 20)),
    };
    let is_mirror = status
        .sequencer
        .members
        .as_ref()
        .is_some_and(|it| it.is_mirror);
    let readable = match floor_lsn {
        // A materializer of a mirror may not report it.
        0 if is_mirror => "as far back as in the source".to_owned(),
        0 => "from the beginning".to_owned(),
        _ => format!("from lsn {floor_lsn} ({})", calendar::format(floor_us)),
    };
    let lines = [
        format!("by time   {by_time}"),
        format!("by size   {by_size}"),
        format!("readable  {readable}"),
        format!(
            "files     {}",
            size(retained, "of deleted and overwritten files")
        ),
        format!("pins      {}", size(pinned, "more, which only pins keep")),
        format!("log       {} on all units", figures::bytes(log_bytes)),
    ];
    let fields = json!({
        "retention_seconds": seconds, "retention_mib": mib, "floor_lsn": floor_lsn, "floor_log_time_us": floor_us,
        "history_bytes": retained, "pinned_bytes": pinned, "log_bytes": log_bytes,
    });
    call.output
        .data("Retention", lsn, fields, b"", &lines.join("\n"))
}

/// Returns `None` while a bucket of the block map or a slice is away. The settings and the floor need neither.
async fn space_if_known(fs: &Fs) -> Outcome<Option<Seen<Space>>> {
    match Box::pin(fs.space_of_all(0)).await {
        Err(refusal) if refusal.state_cause() == StateCause::SliceAway => Ok(None),
        space => Ok(Some(space?)),
    }
}

fn size(bytes: Option<u64>, of: &str) -> String {
    match bytes {
        Some(bytes) => format!("{} {of}", figures::bytes(bytes)),
        None => "not known while materializers are away; see dfsctl status".to_owned(),
    }
}
