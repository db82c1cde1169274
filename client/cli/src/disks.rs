//! Sums the space on the disks of the log units. A disk that several units share counts once. Pure.
use dfs_env::Space;
use dfs_wire::v1::UnitStatusAnswer;
use std::collections::BTreeMap;

/// The sums over all disks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disks {
    pub count: u64,
    pub total: u64,
    /// Free space, including the reserve.
    pub available: u64,
    /// Free space for new files.
    pub usable: u64,
}

/// Returns the space for new files on the disk of a unit, which keeps a reserve for its own maintenance.
pub fn usable(answer: &UnitStatusAnswer) -> u64 {
    let space = Space {
        total: answer.total_bytes,
        available: answer.available_bytes,
        disk: answer.disk,
    };
    match answer.full {
        true => 0,
        false => space.beyond_headroom(),
    }
}

impl Disks {
    /// Free, and kept from new files (LOG-U8).
    pub fn reserve(self) -> u64 {
        self.available.saturating_sub(self.usable)
    }

    /// Sums the disks that hold extents. A unit may keep them on another disk than its log.
    pub fn of_extents<'a>(answers: impl IntoIterator<Item = &'a UnitStatusAnswer>) -> Disks {
        let mut units: Vec<UnitStatusAnswer> = answers.into_iter().cloned().collect();
        for unit in units.iter_mut().filter(|it| it.extents_total_bytes > 0) {
            unit.total_bytes = unit.extents_total_bytes;
            unit.available_bytes = unit.extents_available_bytes;
            unit.disk = unit.extents_disk;
        }
        Disks::of(&units)
    }

    /// A unit that does not know its disk counts as having its own.
    pub fn of<'a>(answers: impl IntoIterator<Item = &'a UnitStatusAnswer>) -> Disks {
        let key = |answer: &UnitStatusAnswer| match answer.disk {
            0 => (0, answer.unit_id),
            disk => (disk, 0),
        };
        let answers = answers.into_iter().map(|answer| (key(answer), answer));
        let disks: BTreeMap<_, _> = answers.collect();
        disks.values().fold(Disks::default(), |sum, disk| Disks {
            count: sum.count + 1,
            total: sum.total.saturating_add(disk.total_bytes),
            available: sum.available.saturating_add(disk.available_bytes),
            usable: sum.usable.saturating_add(usable(disk)),
        })
    }
}
