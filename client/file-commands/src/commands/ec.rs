//! `dfsctl ec set|get|unset|list`: controls how the files below a directory are stored.
use super::setrep;
use crate::inherited::{Description, set_on, show};
use clap::Subcommand;
use dfs_cli::failure::Outcome;
use dfs_cli::json;
use dfs_cli::output::{Column, Item};
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::v1::Redundancy;
use dfs_fs::{Code, redundancy};
use serde_json::json;
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::slice;

const POLICIES: &str = "The policy rs-6-3 divides a file into 6 data shards and adds 3 parity shards, each on a different log unit. \
     The file takes 1.5 times its size, and any 3 of the 9 units may be lost. Every rs-K-M is possible. replicated-N \
     stores N copies.\n\nA policy applies to files that are written later, also in directories below. `dfsctl setrep` changes how \
     existing files are stored.";

const EXAMPLES: &str = "

Examples:
  dfsctl ec list
  dfsctl ec set /archive rs-6-3
  dfsctl ec get /archive/2026";

#[derive(Subcommand, Debug)]
#[command(after_help = [POLICIES, EXAMPLES].concat())]
pub enum Args {
    /// List the usual policies, and show which of them the cluster can use now
    #[command(after_help = "Examples:\n  dfsctl ec list\n  dfsctl ec list -o json")]
    List,
    /// Show the policy of a directory, or how a file is stored
    Get(Get),
    /// Set how new files below a directory are stored: as copies, or as shards with parity
    Set(Set),
    /// Remove the policy of a directory: it then inherits that of its parent
    Unset(Unset),
}

#[derive(clap::Args, Debug)]
#[command(
    after_help = "A file keeps its redundancy when the policy of its directory changes, and what is appended to it gets the same.\n\nExamples:\n  dfsctl ec get /archive /archive/a.txt\n  dfsctl ec get /archive@-1d -o json"
)]
pub struct Get {
    /// Files or directories, such as /archive
    #[arg(required = true, value_name = "ADDRESS")]
    paths: Vec<OsString>,
}

#[derive(clap::Args, Debug)]
#[command(
    after_help = "The policy needs a log unit for each shard or copy. It is refused if the cluster has fewer.\n\nExamples:\n  dfsctl ec set /archive rs-6-3\n  dfsctl ec set /archive/hot replicated-3\n  dfsctl ec set --convert /archive rs-6-3"
)]
pub struct Set {
    /// A directory, such as /archive
    #[arg(value_name = "ADDRESS")]
    path: OsString,
    /// The policy, such as rs-6-3 or replicated-3
    #[arg(value_name = "POLICY")]
    policy: String,
    /// Also convert all existing files below the directory, as `dfsctl setrep` does
    #[arg(long)]
    convert: bool,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:\n  dfsctl ec unset /archive")]
pub struct Unset {
    /// A directory, such as /archive
    #[arg(value_name = "ADDRESS")]
    path: OsString,
}

impl Args {
    /// The verb for errors: `cannot change …`.
    pub(crate) fn verb(&self) -> &'static str {
        match self {
            Args::List | Args::Get(_) => "look at",
            Args::Set(_) | Args::Unset(_) => "change",
        }
    }
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::List => list(call).await,
        Args::Get(args) => show(call, "Policy", &args.paths, of_file, of_directory).await,
        Args::Set(args) => set(call, &args).await,
        Args::Unset(args) => unset(call, &args).await,
    }
}

async fn list(call: &Call) -> Outcome {
    let fs = call.connections.cluster().await?.fs;
    let columns = vec![
        Column::text("POLICY"),
        Column::figure("UNITS"),
        Column::figure("MAY BE LOST"),
        Column::figure("BYTES"),
        Column::text("POSSIBLE"),
    ];
    let mut list = call.output.list("PolicyList", columns);
    for name in redundancy::USUAL {
        let policy = Redundancy::by_name(name)?;
        let needs = policy.needs()?;
        let refused = match fs.check_redundancy(&policy).await {
            Ok(()) => None,
            Err(refusal) if refusal.code() == Code::State => Some(refusal.get().why.clone()),
            Err(refusal) => return Err(refusal.into()),
        };
        let bytes = f64::from(needs.units) / f64::from(needs.to_read);
        let spare = needs.units - needs.to_read;
        let item = Item {
            json: json!({
                "policy": name,
                "units": needs.units,
                "may_be_lost": spare,
                "bytes": bytes,
                "refused": refused,
            }),
            name: name.into(),
            cells: vec![
                name.to_owned(),
                needs.units.to_string(),
                spare.to_string(),
                format!("{bytes:.2}x"),
                refused.map_or_else(|| "yes".to_owned(), |why| format!("no: {why}")),
            ],
        };
        list.push(0, item)?;
    }
    list.end(0, false)
}

/// Describes a file. Its parts may have been written under different policies.
async fn of_file(place: &ResolvedAddress) -> Outcome<Description> {
    let seen = place.fs.locate(&place.at, place.when).await?;
    let groups = seen.value.iter().filter_map(|part| part.group.as_ref());
    let names = groups.map(|group| group.redundancy.unwrap_or_default().name());
    let names: Vec<String> = names.collect::<BTreeSet<_>>().into_iter().collect();
    let mut fields = json::at_path(place.at.path());
    fields["stored_as"] = names.clone().into();
    let line = match names.is_empty() {
        true => "a small file: it is stored in the log, and copied with it".to_owned(),
        false => names.join(", "),
    };
    let lsn = seen.lsn;
    Ok(Description { lsn, fields, line })
}

async fn of_directory(place: &ResolvedAddress) -> Outcome<Description> {
    let seen = place.fs.policy(&place.at, place.when).await?;
    let mut fields = json::at_path(place.at.path());
    let line = match &seen.value {
        None => "none: the setting `replication` counts".to_owned(),
        Some(policy) => {
            let name = policy.redundancy.unwrap_or_default().name();
            fields["policy"] = name.clone().into();
            set_on(place, policy.above, &name, &mut fields)
        }
    };
    let lsn = seen.lsn;
    Ok(Description { lsn, fields, line })
}

async fn set(call: &Call, args: &Set) -> Outcome {
    let policy = &Redundancy::by_name(&args.policy)?;
    let paths = call.meant(slice::from_ref(&args.path)).await?;
    call.each(&paths, |path| set_one(call, path, policy, args.convert))
        .await
}

async fn set_one(call: &Call, path: &OsStr, policy: &Redundancy, converts: bool) -> Outcome {
    let place = call.target(path).await?;
    place.fs.check_redundancy(policy).await?;
    let lsn = place.fs.set_policy(&place.at, Some(policy)).await?.lsn;
    call.wrote(Wrote {
        kind: "PolicySet",
        did: "set the policy of",
        place: &place,
        more: format!("  {}", policy.name()),
        fields: json!({ "policy": policy.name() }),
        lsn,
    })?;
    match converts {
        true => setrep::convert(call, &place, policy, setrep::Files::All)
            .await
            .map(drop),
        false => {
            setrep::note_racks(call, &place, policy).await;
            Ok(())
        }
    }
}

async fn unset(call: &Call, args: &Unset) -> Outcome {
    let paths = call.meant(slice::from_ref(&args.path)).await?;
    call.each(&paths, |path| unset_one(call, path)).await
}

async fn unset_one(call: &Call, path: &OsStr) -> Outcome {
    let place = call.target(path).await?;
    let lsn = place.fs.set_policy(&place.at, None).await?.lsn;
    call.wrote(Wrote {
        kind: "PolicySet",
        did: "removed the policy of",
        place: &place,
        more: String::new(),
        fields: json!({ "policy": null }),
        lsn,
    })
}
