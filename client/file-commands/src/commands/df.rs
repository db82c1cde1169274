//! `dfsctl df`: shows the space on the units, as they report it, or what it is used for.
mod contents;

use crate::human::Human;
use dfs_cli::call::Call;
use dfs_cli::disks::{Disks, usable};
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures::{self, parse_bytes};
use dfs_cli::output::{Column, Item};
use dfs_fs::v1::{UnitRef, UnitState, UnitStatusAnswer};
use serde_json::{Value, json};

#[derive(clap::Args, Debug)]
#[command(
    after_help = "SIZE is the size of the disk of each log unit. USED includes all other files on that \
        disk. AVAIL is the space for new files: each unit keeps a reserve of 5 % of its disk, at least 64 \
        MiB and at most 1 GiB. STATE names the reserve if it is most of the free space. Space that the local \
        file system reserves for root is not counted at all. LOG and FILES are the space that the unit \
        itself uses.

In the total, a disk that several units share counts once. Units that do not answer are not included, and \
        STATE says so. A file with three copies takes three times its size.

Examples:
  dfsctl df
  dfsctl df -B 1GiB
  dfsctl df --contents    files, their redundancy, and the past
  dfsctl df -o json"
)]
pub struct Args {
    /// Show all sizes as multiples of this size, rounded up: 1, 1KiB, 1GiB
    #[arg(short = 'B', long, value_name = "SIZE", value_parser = parse_block)]
    block_size: Option<u64>,
    /// Show sizes such as 1.5 GiB (the default)
    #[arg(short = 'H', long = "human", hide = true)]
    handiest: bool,
    /// Show instead what the space is used for: existing files, their redundancy, the past and the log
    #[arg(long)]
    contents: bool,
    #[command(flatten)]
    human: Human,
}

fn parse_block(text: &str) -> Result<u64, String> {
    let size = parse_bytes(text)?;
    (size > 0)
        .then_some(size)
        .ok_or_else(|| "the block size must not be 0".into())
}

/// The space on one unit, or on all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Space {
    total: u64,
    used: u64,
    /// The space for new files.
    available: u64,
    /// Free, and kept from new files.
    reserved: u64,
    log: u64,
    extents: u64,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    call.note_present_only();
    if args.contents {
        return contents::run(call, args.block_size).await;
    }
    let status = call.connections.cluster().await?.fs.quick_status().await;
    let status = status.map_err(Failure::from)?;
    let lsn = status.sequencer.next_lsn.saturating_sub(1);
    let mut list = call.output.list("RoomList", columns());
    let units = status.units.iter();
    // Units that were removed or replaced have no space to report.
    let units = units.filter(|(unit, _)| unit.state() != UnitState::Dead);
    let units: Vec<_> = units.collect();
    for (unit, answer) in &units {
        list.push(lsn, item(unit, answer.as_ref().ok(), args.block_size))?;
    }
    if units.len() > 1 {
        let answers = units.iter().filter_map(|(_, answer)| answer.as_ref().ok());
        let answers: Vec<_> = answers.collect();
        list.push(lsn, sum_item(Space::of_all(&answers), args.block_size))?;
    }
    list.end(lsn, false)
}

fn columns() -> Vec<Column> {
    let figures = ["SIZE", "USED", "AVAIL", "USE%", "LOG", "FILES"].map(Column::figure);
    [
        vec![Column::text("UNIT")],
        figures.to_vec(),
        vec![Column::text("ADDRESS"), Column::text("STATE")],
    ]
    .concat()
}

fn space(answer: &UnitStatusAnswer) -> Space {
    Space {
        total: answer.total_bytes,
        used: answer.total_bytes.saturating_sub(answer.available_bytes),
        available: usable(answer),
        reserved: answer.available_bytes.saturating_sub(usable(answer)),
        log: answer.log_bytes,
        extents: answer.extent_bytes,
    }
}

impl Space {
    fn of_all(answers: &[&UnitStatusAnswer]) -> Space {
        let disks = Disks::of(answers.iter().copied());
        let kept = Space {
            total: disks.total,
            used: disks.total.saturating_sub(disks.available),
            available: disks.usable,
            reserved: disks.reserve(),
            ..Space::default()
        };
        answers.iter().fold(kept, |sum, answer| Space {
            log: sum.log.saturating_add(answer.log_bytes),
            extents: sum.extents.saturating_add(answer.extent_bytes),
            ..sum
        })
    }

    /// Returns the used share of the space for files, rounded up as df does: 100 % means that no new file fits.
    fn used_percent(self) -> u64 {
        let used = u128::from(self.used);
        let all = used + u128::from(self.available);
        (used * 100).div_ceil(all.max(1)) as u64
    }

    /// Names the reserve where it is most of what is free: a disk without room for files would seem to have some.
    fn reserve_told(self) -> Option<String> {
        let is_most = self.reserved > self.available;
        is_most.then(|| format!("{} in reserve", figures::bytes(self.reserved)))
    }

    fn cells(self, block_size: Option<u64>) -> Vec<String> {
        let shown = |bytes| shown(bytes, block_size);
        let [total, used, available] = [self.total, self.used, self.available].map(shown);
        let percent = format!("{}%", self.used_percent());
        let [log, extents] = [self.log, self.extents].map(shown);
        vec![total, used, available, percent, log, extents]
    }

    fn json(self) -> serde_json::Value {
        json!({
            "total_bytes": self.total, "used_bytes": self.used, "available_bytes": self.available,
            "reserved_bytes": self.reserved,
            "log_bytes": self.log, "extent_bytes": self.extents,
        })
    }
}

fn shown(bytes: u64, block_size: Option<u64>) -> String {
    match block_size {
        Some(size) => bytes.div_ceil(size).to_string(),
        None => figures::bytes(bytes),
    }
}

/// Returns the row of a unit. The figures are `-` if the unit does not answer.
fn item(unit: &UnitRef, answer: Option<&UnitStatusAnswer>, block_size: Option<u64>) -> Item {
    let space = answer.map(space);
    let state = match answer {
        Some(answer) => {
            let full = answer.full.then(|| "full".to_owned());
            let parts = full.into_iter().chain(space.and_then(Space::reserve_told));
            parts.collect::<Vec<_>>().join(", ")
        }
        None if unit.live => "silent".to_owned(),
        None => "away".to_owned(),
    };
    let mut fields = space.unwrap_or_default().json();
    if let (None, Some(figures)) = (space, fields.as_object_mut()) {
        figures
            .values_mut()
            .for_each(|figure| *figure = Value::Null);
    }
    fields["unit"] = unit.unit_id.into();
    fields["address"] = unit.address.clone().into();
    fields["full"] = answer.map(|answer| answer.full).into();
    fields["answers"] = answer.is_some().into();
    let name = unit.unit_id.to_string();
    let cells = match space {
        Some(space) => space.cells(block_size),
        None => vec!["-".into(); 6],
    };
    let rest = [unit.address.clone(), state];
    Item {
        json: fields,
        name: name.clone().into_bytes(),
        cells: [vec![name], cells, rest.to_vec()].concat(),
    }
}

fn sum_item(sum: Space, block_size: Option<u64>) -> Item {
    let mut fields = sum.json();
    fields["unit"] = "all".into();
    let mut cells = vec!["all".to_string()];
    cells.extend(sum.cells(block_size));
    cells.extend([String::new(), String::new()]);
    Item {
        json: fields,
        name: b"all".to_vec(),
        cells,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_full_before_it_is() {
        let space = Space {
            total: 1000,
            used: 1,
            available: 999,
            reserved: 0,
            log: 1,
            extents: 0,
        };
        assert_eq!(space.used_percent(), 1);
        // The reserve is neither used nor available.
        let full = Space {
            available: 0,
            ..space
        };
        assert_eq!(full.used_percent(), 100);
        assert_eq!(Space::default().used_percent(), 0);
        assert_eq!(space.cells(Some(512))[..3], ["2", "1", "2"]);
        assert!(parse_block("0").is_err());
    }

    #[test]
    fn a_unit_that_is_away_has_a_row_without_figures() {
        let unit = UnitRef {
            unit_id: 2,
            address: "h2:1".into(),
            ..UnitRef::default()
        };
        let away = item(&unit, None, None);
        assert_eq!(
            away.cells,
            ["2", "-", "-", "-", "-", "-", "-", "h2:1", "away"]
        );
        assert!(away.json["total_bytes"].is_null() && away.json["answers"] == false);
        let there = item(&unit, Some(&UnitStatusAnswer::default()), None);
        assert_eq!((there.cells.len(), there.cells[8].as_str()), (9, ""));
        // 50 MiB are free, and none of them for files.
        let small = UnitStatusAnswer {
            total_bytes: 200 << 20,
            available_bytes: 50 << 20,
            full: true,
            ..UnitStatusAnswer::default()
        };
        let small = item(&unit, Some(&small), None);
        assert_eq!(small.cells[3], "0 B");
        assert_eq!(small.cells[8], "full, 50.0 MiB in reserve");
        assert_eq!(small.json["reserved_bytes"], 50 << 20);
    }

    #[test]
    fn a_disk_that_units_share_counts_once() {
        let answer = |unit_id: u64, disk: u64| UnitStatusAnswer {
            unit_id,
            disk,
            total_bytes: 1000 << 20,
            available_bytes: 400 << 20,
            log_bytes: 7,
            ..UnitStatusAnswer::default()
        };
        let (one, two, other) = (answer(1, 5), answer(2, 5), answer(3, 6));
        let sum = Space::of_all(&[&one, &two, &other]);
        let in_mib = (sum.total >> 20, sum.used >> 20, sum.available >> 20);
        assert_eq!((in_mib, sum.log), ((2000, 1200, 2 * (400 - 64)), 21));
        // Units of older builds do not report their disk, so each one counts.
        let (one, two) = (answer(1, 0), answer(2, 0));
        assert_eq!(Space::of_all(&[&one, &two]).total, 2000 << 20);
    }
}
