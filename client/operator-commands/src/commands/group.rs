//! `dfsctl group`: shows the groups of log units that store the contents of files.
use crate::status::{Seen, gather, unit_state};
use clap::Subcommand;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::output::{Column, Item};
use dfs_wire::v1;
use serde_json::json;

const UNLISTED: &str = "a mirror does not list its groups";
const LOCATE: &str = "dfsctl block locate PATH shows those of a file";

#[derive(Subcommand, Debug)]
pub enum Args {
    /// List the groups, with their redundancy and their log units
    ///
    /// New files are stored in open groups. Closed groups only accept uploads that have started. Frozen groups accept no
    /// uploads. MAY LOSE is the number of further units that may fail before the files of the group cannot be read. It
    /// and HEALTH only count live units. Single files may have fewer copies: `dfsctl fsck` lists them.
    #[command(after_help = "Examples:\n  dfsctl group list\n  dfsctl group list -o json")]
    List,
    /// Show one group, and the command that lists its files
    #[command(
        after_help = "Examples:\n  dfsctl group get $(dfsctl group list -o name | tail -n 1)"
    )]
    Get {
        /// The number of the group
        #[arg(value_name = "GROUP")]
        group: u64,
    },
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let connector = call.connections.connector().await?;
    let seen = gather::gather(&call.env, &connector).await?;
    let answer = answer(&seen)?;
    let is_mirror = seen.members().is_mirror;
    let (lsn, units) = (answer.applied_lsn, seen.members().units);
    let Args::Get { group: id } = args else {
        if is_mirror {
            call.messages.note(&format!("{UNLISTED}; {LOCATE}"));
        }
        let mut list = call.output.list("GroupList", columns(false));
        for group in &answer.groups {
            list.push(lsn, item(group, answer, &units))?;
        }
        return list.end(lsn, false);
    };
    let Some(group) = answer.groups.iter().find(|group| group.group == id) else {
        let (why, advice) = match is_mirror {
            true => (UNLISTED, LOCATE),
            false => (
                "the cluster has no group with this number",
                "dfsctl group list shows all groups",
            ),
        };
        return Err(Failure::new(
            Exit::NotFound,
            format!("no group {id}"),
            why,
            advice,
        ));
    };
    let mut item = item(group, answer, &units);
    let files = format!("dfsctl find / --stored-in {id}");
    item.json["files_command"] = files.as_str().into();
    item.cells.push(files);
    call.output.shown("Group", lsn, item, &columns(true))
}

/// Returns the status of the primary, or of the materializer that has folded most.
fn answer(seen: &Seen) -> Outcome<&v1::MaterializerStatusAnswer> {
    let answers = seen.status.materializers.iter();
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    // A materializer that cannot read its state answers without groups.
    let answers = answers.filter(|it| it.applied_lsn > 0);
    let why = match answers.max_by_key(|it| (it.is_primary(), it.applied_lsn)) {
        Some(answer) if seen.is_led() => return Ok(answer),
        Some(_) => "no sequencer leads, so it is not known which log units are live",
        None => "no materializer answers",
    };
    let advice = "dfsctl status shows what to do";
    Err(Failure::new(
        Exit::Unavailable,
        "cannot show groups",
        why,
        advice,
    ))
}

fn columns(with_files: bool) -> Vec<Column> {
    let mut columns = vec![
        Column::text("GROUP"),
        Column::text("REDUNDANCY"),
        Column::text("STATE"),
        Column::text("HEALTH"),
        Column::figure("MAY LOSE"),
        Column::text("UNITS"),
    ];
    columns.extend(with_files.then_some(Column::text("FILES")));
    columns
}

/// A unit of a group.
struct Holder {
    id: u64,
    is_live: bool,
    state: &'static str,
}

impl Holder {
    fn of(id: u64, units: &[v1::UnitRef]) -> Holder {
        let unit = units.iter().find(|unit| unit.unit_id == id);
        let (is_live, state) = match unit.filter(|unit| unit.state() != v1::UnitState::Dead) {
            None => (false, "dead"),
            Some(unit) if !unit.live => (false, "away"),
            Some(unit) => (true, unit_state(unit)),
        };
        Holder { id, is_live, state }
    }

    fn shown(&self) -> String {
        match self.state {
            "active" => self.id.to_string(),
            state => format!("{} ({state})", self.id),
        }
    }
}

fn item(group: &v1::Group, answer: &v1::MaterializerStatusAnswer, units: &[v1::UnitRef]) -> Item {
    let holders = group.unit_ids.iter().map(|id| Holder::of(*id, units));
    let holders: Vec<Holder> = holders.collect();
    let live = holders.iter().filter(|it| it.is_live).count();
    let rule = group.redundancy.unwrap_or_default();
    let wanted = rule.needs().map_or(1, |needs| needs.units as usize);
    let may_lose = live.checked_sub(group.to_read());
    let health = match may_lose {
        _ if answer.empty_groups.contains(&group.group) => "empty",
        None => "unreadable",
        Some(_) if live < wanted.max(holders.len()) => "degraded",
        Some(_) => "complete",
    };
    let state = match (group.frozen, group.closed) {
        (true, _) => "frozen",
        (_, true) => "closed",
        _ => "open",
    };
    let listed = holders
        .iter()
        .map(|it| json!({ "unit_id": it.id, "live": it.is_live, "state": it.state }));
    let json = json!({
        "group": group.group, "generation": group.generation, "redundancy": rule.name(), "state": state,
        "health": health, "may_lose": may_lose, "units": listed.collect::<Vec<_>>(), "next_units": group.next_unit_ids,
    });
    let mut shown = holders
        .iter()
        .map(Holder::shown)
        .collect::<Vec<_>>()
        .join(", ");
    // Nothing can be copied from an unreadable group.
    if !group.next_unit_ids.is_empty() && health != "unreadable" {
        let next: Vec<String> = group.next_unit_ids.iter().map(u64::to_string).collect();
        shown = format!("{shown}; moves to {}", next.join(", "));
    }
    let cells = vec![
        group.group.to_string(),
        rule.name(),
        state.into(),
        health.into(),
        may_lose.map_or("-".into(), |count| count.to_string()),
        shown,
    ];
    Item {
        json,
        name: group.group.to_string().into_bytes(),
        cells,
    }
}

#[cfg(test)]
mod tests {
    use super::{item, v1};

    #[test]
    fn only_live_units_count() {
        let units = [(1, true), (2, true), (3, true), (4, false)];
        let units = units.map(|(unit_id, live)| v1::UnitRef {
            unit_id,
            live,
            state: v1::UnitState::Active.into(),
            ..v1::UnitRef::default()
        });
        for (unit_ids, expected) in [
            ([1, 2, 3], ["complete", "1", "1, 2, 3"]),
            ([1, 4, 3], ["degraded", "0", "1, 4 (away), 3"]),
            ([1, 4, 5], ["unreadable", "-", "1, 4 (away), 5 (dead)"]),
        ] {
            let group = v1::Group {
                redundancy: v1::Redundancy::by_name("rs-2-1").ok(),
                unit_ids: unit_ids.into(),
                ..v1::Group::default()
            };
            let answer = v1::MaterializerStatusAnswer::default();
            assert_eq!(item(&group, &answer, &units).cells[3..], expected);
        }
    }
}
