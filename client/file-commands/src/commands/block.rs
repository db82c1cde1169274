//! `dfsctl block locate`: shows on which disks the bytes of a file lie. `merge.rs` has `dfsctl block merge`.
mod merge;

use crate::links;
use clap::Subcommand;
use dfs_cli::address;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::json;
use dfs_cli::output::{Column, Item};
use dfs_cli::quote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Entry, Seen, Status, v1};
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
            Err(failure) => call.failed(&failure),
        }
    }
    list.end(lsn, false)
}

/// The status of each cluster that the files are in, by its profile. It is the same for all files of a cluster.
#[derive(Default)]
struct Statuses(BTreeMap<Option<String>, Status>);

impl Statuses {
    /// Asks again only if no answer names one of the groups, because it was opened since.
    async fn get(
        &mut self,
        place: &ResolvedAddress,
        groups: &BTreeMap<u64, u64>,
    ) -> Outcome<(&Status, BTreeMap<u64, u64>)> {
        let known = self.0.get(&place.profile);
        let units = match known.and_then(|status| extents_by_unit(groups, status).ok()) {
            Some(units) => units,
            None => {
                let status = place.fs.status().await?;
                let units = extents_by_unit(groups, &status)?;
                self.0.insert(place.profile.clone(), status);
                units
            }
        };
        Ok((&self.0[&place.profile], units))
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
    let groups = extents_by_group(&seen);
    if groups.is_empty() {
        let (path, lsn) = (&place.typed, seen.value.lsn);
        call.messages.note(&format!(
            "{path} has no extents: its contents are in the log, in the record with LSN {lsn}"
        ));
        return Ok((seen.lsn, Vec::new()));
    }
    let (status, units) = statuses.get(&place, &groups).await?;
    let units = units.into_iter();
    let items = units.map(|(unit, extents)| item(&place, status, unit, extents));
    Ok((seen.lsn, items.collect()))
}

/// Returns the groups of units, each with the number of extents that it holds.
fn extents_by_group(seen: &Seen<Entry>) -> BTreeMap<u64, u64> {
    let extents = seen.content.iter().flat_map(|content| &content.extents);
    let mut groups = BTreeMap::new();
    for stored in extents.filter(|it| it.extent.is_some()) {
        *groups.entry(stored.group).or_default() += 1;
    }
    groups
}

fn extents_by_unit(groups: &BTreeMap<u64, u64>, status: &Status) -> Outcome<BTreeMap<u64, u64>> {
    let answers = status.materializers.iter();
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    let known: BTreeMap<u64, &v1::Group> = answers
        .flat_map(|answer| &answer.groups)
        .map(|group| (group.group, group))
        .collect();
    let mut units = BTreeMap::new();
    for (group, extents) in groups {
        let Some(group) = known.get(group) else {
            let what = format!("cannot locate group {group}");
            let why = "none of the materializers that answered knows this group";
            let advice = "Run dfsctl status, and then this command again";
            return Err(Failure::new(Exit::Unavailable, what, why, advice));
        };
        for unit in &group.unit_ids {
            *units.entry(*unit).or_default() += extents;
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
        name: address::escape(path),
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
        let answer = v1::MaterializerStatusAnswer {
            groups: vec![group(1, &[1, 2]), group(2, &[2, 3])],
            ..v1::MaterializerStatusAnswer::default()
        };
        let status = Status {
            sequencer: v1::SequencerStatusAnswer::default(),
            units: Vec::new(),
            materializers: vec![(v1::Member::default(), Ok(answer))],
        };
        let units = extents_by_unit(&BTreeMap::from([(1, 5), (2, 1)]), &status).expect("known");
        assert_eq!(units, BTreeMap::from([(1, 5), (2, 6), (3, 1)]));
        let unknown = extents_by_unit(&BTreeMap::from([(3, 1)]), &status).expect_err("unknown");
        assert_eq!(unknown.exit, Exit::Unavailable);
    }
}
