//! `dfsctl quota set|get|clear`: limits the bytes and the entries below a directory, and shows how much of them is used.
use crate::inherited::{Description, set_on, show};
use clap::{ArgGroup, Subcommand};
use dfs_cli::failure::Outcome;
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress, figures, json};
use dfs_wire::quotas::NO_LIMIT;
use dfs_wire::v1;
use serde_json::{Value, json};
use std::ffi::{OsStr, OsString};

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Limit the bytes or the entries below a directory
    ///
    /// Bytes are the sizes of files, without their copies. Entries are files, symlinks and directories. A limit that
    /// is not named does not change. A directory that is above its quota can only become smaller.
    ///
    /// The first quota of a directory counts everything below it. If the deadline ends before that, run the command
    /// again: the count continues.
    #[command(
        group = ArgGroup::new("limits").required(true).multiple(true),
        after_help = "Examples:\n  dfsctl quota set /team --bytes 1GiB --entries 1000"
    )]
    Set {
        /// A directory, such as /team
        #[arg(value_name = "ADDRESS")]
        path: OsString,
        /// The most bytes, such as 500MiB
        #[arg(long, value_name = "SIZE", value_parser = figures::parse_bytes, group = "limits")]
        bytes: Option<u64>,
        /// The most entries
        #[arg(long, value_name = "N", group = "limits")]
        entries: Option<u64>,
    },
    /// Show the quotas that apply to a path now, and how much of them is used
    #[command(after_help = "Examples:\n  dfsctl quota get /team")]
    Get {
        /// Files or directories, such as /team
        #[arg(value_name = "ADDRESS", required = true)]
        paths: Vec<OsString>,
    },
    /// Remove the quota of a directory, or one of its two limits
    #[command(
        after_help = "Examples:\n  dfsctl quota clear /team --entries\n  dfsctl quota clear /team"
    )]
    Clear {
        /// A directory, such as /team
        #[arg(value_name = "ADDRESS")]
        path: OsString,
        /// Remove only the limit of bytes
        #[arg(long)]
        bytes: bool,
        /// Remove only the limit of entries
        #[arg(long)]
        entries: bool,
    },
}

impl Args {
    /// The verb for errors: `cannot change …`.
    pub(crate) fn verb(&self) -> &'static str {
        match self {
            Args::Get { .. } => "look at",
            Args::Set { .. } | Args::Clear { .. } => "change",
        }
    }
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let (path, bytes_max, entries_max) = match args {
        Args::Get { paths } => {
            let describe = async |place: &ResolvedAddress| describe(call, place).await;
            return show(call, "Quota", &paths, describe, describe).await;
        }
        Args::Set {
            path,
            bytes,
            entries,
        } => (path, bytes, entries),
        Args::Clear {
            path,
            bytes,
            entries,
        } => (
            path,
            (bytes || !entries).then_some(NO_LIMIT),
            (entries || !bytes).then_some(NO_LIMIT),
        ),
    };
    let quota = v1::QuotaChange {
        bytes_max,
        entries_max,
    };
    set(call, &path, quota).await
}

async fn set(call: &Call, path: &OsStr, quota: v1::QuotaChange) -> Outcome {
    let place = call.target(path).await?;
    let lsn = Box::pin(place.fs.set_quota(&place.at, quota)).await?.lsn;
    let (mut more, mut fields) = (String::new(), json!({}));
    let limits = [
        (
            "bytes",
            quota.bytes_max,
            figures::bytes as fn(u64) -> String,
        ),
        (
            "entries",
            quota.entries_max,
            figures::thousands as fn(u64) -> String,
        ),
    ];
    for (name, limit, shown) in limits {
        if let Some(limit) = limit {
            let limit = Some(limit).filter(|limit| *limit != NO_LIMIT);
            let text = limit.map_or_else(|| "unlimited".to_owned(), shown);
            more.push_str(&format!("  {name} {text}"));
            fields[format!("{name}_max")] = limit.into();
        }
    }
    call.wrote(Wrote {
        kind: "QuotaSet",
        did: "set the quota of",
        place: &place,
        more,
        fields,
        lsn,
    })?;
    let mut limits = quota.bytes_max.into_iter().chain(quota.entries_max);
    if limits.any(|it| it != NO_LIMIT) && is_divided(&place).await {
        call.messages.note(
            "this directory is divided between shards, so with a quota all changes below it go through the primary of the cluster; see deploy/docs/shards.md",
        );
    }
    Ok(())
}

/// Returns false if the shards cannot be read, because a missing note must not fail the command.
async fn is_divided(place: &ResolvedAddress) -> bool {
    let listed = Box::pin(place.fs.shards()).await;
    let map = listed.ok().and_then(|it| it.value.map);
    map.is_some_and(|map| map.covering(place.at.path()).only().is_none())
}

/// Returns text such as `bytes 5 B of 1.0 GiB, entries 2 of 1,000`.
fn usage(rules: v1::DirectoryRules, totals: v1::Totals) -> String {
    let of = |max: Option<String>| max.map(|max| format!(" of {max}")).unwrap_or_default();
    let reserved = match totals.reserved_bytes {
        0 => String::new(),
        bytes => format!(" and {} reserved", figures::bytes(bytes)),
    };
    format!(
        "bytes {}{reserved}{}, entries {}{}",
        figures::bytes(totals.bytes),
        of(rules.bytes_max.map(figures::bytes)),
        figures::thousands(totals.entries),
        of(rules.entries_max.map(figures::thousands)),
    )
}

async fn describe(call: &Call, place: &ResolvedAddress) -> Outcome<Description> {
    if place.typed.moment.is_some() || call.options.asks_for_past() {
        call.messages
            .note("quotas have no history, so this shows the present");
    }
    let seen = Box::pin(place.fs.ruled_directories(&place.at)).await?;
    let (mut lines, mut quotas) = (Vec::new(), Vec::<Value>::new());
    for ruled in &seen.value {
        let (rules, totals) = (
            ruled.rules.unwrap_or_default(),
            ruled.totals.unwrap_or_default(),
        );
        if !rules.has_quota() {
            continue;
        }
        let mut quota = json!({
            "bytes": totals.bytes, "reserved_bytes": totals.reserved_bytes, "bytes_max": rules.bytes_max,
            "entries": totals.entries, "entries_max": rules.entries_max,
        });
        lines.push(set_on(
            place,
            ruled.above,
            &usage(rules, totals),
            &mut quota,
        ));
        quotas.push(quota);
    }
    let mut fields = json::at_path(place.at.path());
    fields["quotas"] = quotas.into();
    let line = match lines.is_empty() {
        true => "no quota".to_owned(),
        false => lines.join("\n"),
    };
    let lsn = seen.lsn;
    Ok(Description { lsn, fields, line })
}
