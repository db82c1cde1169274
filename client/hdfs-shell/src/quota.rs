//! The quotas of `hdfs dfsadmin`, and their columns in `-count`.
//!
//! A quota of names in HDFS counts the directory itself, so it is one more than the limit of entries.
use super::action::carry_out;
use super::list::number;
use super::location::Location;
use super::words::Words;
use super::{Complaint, ShellResult, resolve};
use dfs_cli::call::Call;
use dfs_cli::figures;
use dfs_wire::quotas::NO_LIMIT;
use dfs_wire::v1;

pub(super) const COMMANDS: [&str; 4] =
    ["-setQuota", "-clrQuota", "-setSpaceQuota", "-clrSpaceQuota"];

/// The first word is one of [`COMMANDS`].
pub(super) async fn change(call: &Call, mut words: Words) -> ShellResult {
    if words.has("storageType") {
        return Err(Complaint::usage(
            "there are no quotas for storage types".into(),
        ));
    }
    call.options
        .check_present(|| "cannot change quotas".into())?;
    let (command, mut quota) = (words.argument()?, v1::QuotaChange::default());
    match command.as_str() {
        "-setQuota" => {
            let names = words.argument()?.parse::<u64>().ok();
            let entries = names.and_then(|names| names.checked_sub(1));
            let wrong = || Complaint::usage("a quota of names is a number from 1 on".into());
            quota.entries_max = Some(entries.ok_or_else(wrong)?);
        }
        "-setSpaceQuota" => {
            let bytes = figures::parse_bytes(&words.argument()?);
            quota.bytes_max = Some(bytes.map_err(Complaint::usage)?);
        }
        "-clrQuota" => quota.entries_max = Some(NO_LIMIT),
        _ => quota.bytes_max = Some(NO_LIMIT),
    }
    let (name, paths) = (command.trim_start_matches('-'), words.paths()?);
    resolve::each(call, name, &paths, |path| async move {
        let set = async {
            let done = Box::pin(path.place.fs.set_quota(&path.place.at, quota)).await;
            done.map(drop).map_err(path.refused())
        };
        carry_out(
            call,
            &path.place,
            format!("set the quota of {}", path.shown),
            set,
        )
        .await
    })
    .await
}

/// Returns the quota of names of a directory and what is left of it, and then the same for bytes.
pub(super) async fn columns(location: &Location, for_people: bool) -> ShellResult<[String; 4]> {
    let mut own = v1::RuledDirectory::default();
    if let Location::Cluster(path) = location {
        let ruled = Box::pin(path.place.fs.ruled_directories(&path.place.at)).await;
        // A path of the past may not exist any more.
        let ruled = match ruled {
            Err(refusal) if refusal.code() == dfs_wire::Code::NotFound => Vec::new(),
            ruled => ruled.map_err(path.refused())?.value,
        };
        own = ruled
            .into_iter()
            .find(|it| it.above == 0)
            .unwrap_or_default();
    }
    let rules = own.rules.unwrap_or_default();
    let shown = |figure: Option<u64>, none: &str| {
        figure.map_or_else(|| none.to_owned(), |figure| number(figure, for_people))
    };
    Ok([
        shown(rules.entries_max.map(|max| max.saturating_add(1)), "none"),
        shown(own.entries_left(), "inf"),
        shown(rules.bytes_max, "none"),
        shown(own.bytes_left(), "inf"),
    ])
}
