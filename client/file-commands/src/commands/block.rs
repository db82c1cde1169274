//! `dfsctl block locate`: shows on which disks the bytes of a file lie. `merge.rs` has `dfsctl block merge`.
mod merge;

use crate::links;
use clap::Subcommand;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::json;
use dfs_cli::output::{Column, Item};
use dfs_cli::quote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Status, v1};
use std::collections::BTreeMap;
use std::ffi::OsString;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Show which log units store a file, with their addresses and directories
    #[command(
        after_help = "The contents of a file are divided into extents, and each extent is stored on \
            several log units. EXTENTS is the number of extents that a unit should have. If an extent is \
            damaged or missing, the unit fetches it from another unit: see dfsctl status.

A small file has no extents: its contents are part of a record in the log. dfsctl why LSN shows which units \
            have that record.

Examples:
  dfsctl block locate /demo/a.txt
  dfsctl block locate /demo/*.txt -o json"
    )]
    Locate {
        /// Files, such as /demo/a.txt
        #[arg(required = true, value_name = "ADDRESS")]
        paths: Vec<OsString>,
    },
    /// Merge the short extents of files into long ones
    Merge(merge::Args),
}

impl Args {
    /// The verb for errors: `cannot locate …`.
    pub(crate) fn verb(&self) -> &'static str {
        match self {
            Args::Locate { .. } => "locate",
            Args::Merge(_) => "merge the extents of",
        }
    }
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let paths = match args {
        Args::Locate { paths } => paths,
        Args::Merge(args) => return merge::run(call, args).await,
    };
    let columns = ["UNIT", "ADDRESS", "DIRECTORY", "EXTENTS", "STATE", "PATH"];
    let columns = columns.map(|title| match title {
        "EXTENTS" => Column::figure(title),
        _ => Column::text(title),
    });
    let mut list = call.output.list("BlockList", columns.to_vec());
    let (mut lsn, mut statuses) = (0, Statuses::default());
    for path in &call.meant(&paths).await? {
        match locate(call, path, &mut statuses).await {
            Ok((at, items)) => {
                lsn = at;
                for item in items {
                    list.push(at, item)?;
                }
            }
            Err(failure) => call.argument_failed(failure).await?,
        }
    }
    list.end(lsn, false)
}

/// The status of each cluster that the files are in, by its profile. It is the same for all files of a cluster.
#[derive(Default)]
struct Statuses(BTreeMap<Option<String>, Status>);

impl Statuses {
    /// Asks again only if it lacks one of these units, because that has joined since.
    async fn get(
        &mut self,
        place: &ResolvedAddress,
        units: &BTreeMap<u64, u64>,
    ) -> Outcome<&Status> {
        let has = |status: &Status, id: &u64| status.units.iter().any(|(it, _)| it.unit_id == *id);
        let known = self.0.get(&place.profile);
        if !known.is_some_and(|status| units.keys().all(|id| has(status, id))) {
            self.0
                .insert(place.profile.clone(), place.fs.quick_status().await?);
        }
        Ok(&self.0[&place.profile])
    }
}

async fn locate(
    call: &Call,
    path: &OsString,
    statuses: &mut Statuses,
) -> Outcome<(u64, Vec<Item>)> {
    let (place, _) = links::follow(call.place(path).await?).await?;
    let seen = place.fs.stat_with_content(&place.at, place.when).await?;
    if !seen.value.is_file() {
        let what = format!("cannot locate {}", place.typed);
        let why = format!("it is a {}", seen.value.kind_name());
        return Err(Failure::new(Exit::Conflict, what, why, "Name a file"));
    }
    let extents = seen.content.as_ref().map_or(&[][..], |it| &it.extents);
    let units = extents_by_unit(extents, &place.fs.groups_of(extents).await?)?;
    if units.is_empty() {
        let (path, lsn) = (&place.typed, seen.value.lsn);
        call.messages.note(&format!(
            "{path} has no extents: its contents are in the log, in the record with LSN {lsn}"
        ));
        return Ok((seen.lsn, Vec::new()));
    }
    let status = statuses.get(&place, &units).await?;
    let units = units.into_iter();
    let items = units.map(|(unit, extents)| item(&place, status, unit, extents));
    Ok((seen.lsn, items.collect()))
}

/// Returns the number of these extents that each unit holds.
fn extents_by_unit(
    extents: &[v1::ExtentRef],
    groups: &BTreeMap<u64, v1::Group>,
) -> Outcome<BTreeMap<u64, u64>> {
    let mut units = BTreeMap::new();
    for stored in extents.iter().filter(|it| it.extent.is_some()) {
        let Some(group) = groups.get(&stored.group) else {
            let what = format!("cannot locate group {}", stored.group);
            let why = "the materializer that answered does not know this group";
            let advice = "Run dfsctl status, and then this command again";
            return Err(Failure::new(Exit::Unavailable, what, why, advice));
        };
        for unit in &group.unit_ids {
            *units.entry(*unit).or_default() += 1;
        }
    }
    Ok(units)
}

fn item(place: &ResolvedAddress, status: &Status, unit: u64, extents: u64) -> Item {
    let mut units = status.units.iter();
    let known = units.find(|(known, _)| known.unit_id == unit);
    let address = known.map_or("", |(known, _)| &known.address);
    let answer = known.and_then(|(_, answer)| answer.as_ref().ok());
    // Units of older builds do not report it.
    let directory = answer.map_or("", |answer| &answer.extents_directory);
    let state = match (known, answer) {
        (None, _) => "removed",
        (Some((known, _)), _) if known.state() == v1::UnitState::Dead => "removed",
        (Some(_), Some(_)) => "",
        (Some((known, _)), None) if known.live => "silent",
        (Some(_), None) => "away",
    };
    let path = place.at.path();
    let mut fields = json::at_path(path);
    fields["unit"] = unit.into();
    fields["address"] = address.into();
    fields["directory"] = directory.into();
    fields["extents"] = extents.into();
    fields["answers"] = answer.is_some().into();
    let shown = |text: &str| match text {
        "" => "-".to_owned(),
        text => quote::shown(text.as_bytes()),
    };
    Item {
        json: fields,
        name: place.typed.name_of(path),
        cells: vec![
            format!("unit/{unit}"),
            shown(address),
            shown(directory),
            extents.to_string(),
            state.into(),
            quote::shown(&[b"/", path].concat()),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extents_are_counted_on_each_unit_of_their_group() {
        let group = |group, unit_ids: &[u64]| v1::Group {
            group,
            unit_ids: unit_ids.to_vec(),
            ..v1::Group::default()
        };
        let groups = BTreeMap::from([(1, group(1, &[1, 2])), (2, group(2, &[2, 3]))]);
        let extent = |group| v1::ExtentRef {
            extent: Some(v1::ExtentId::default()),
            group,
            ..v1::ExtentRef::default()
        };
        let units = extents_by_unit(&[1, 1, 1, 2, 1, 1].map(extent), &groups).expect("known");
        assert_eq!(units, BTreeMap::from([(1, 5), (2, 6), (3, 1)]));
        let unknown = extents_by_unit(&[extent(3)], &groups).expect_err("unknown");
        assert_eq!(unknown.exit, Exit::Unavailable);
    }
}
