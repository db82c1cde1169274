//! Reports the space of the cluster, as far as quotas allow its use.

use dfs_cli::disks::Disks;
use dfs_wire::Code;
use dfs_wire::v1::UnitStatusAnswer;

use crate::errno::{Answered, errno};
use crate::mount::Mount;

/// The question reaches every log unit, and some programs ask before each file.
const KEPT_FOR_US: u64 = 5_000_000;
/// Shown to a user who may not see the disks. Programs refuse to write if they see no free space.
const UNKNOWN_BYTES: u64 = 1 << 50;

/// The answer to `statfs`.
pub(crate) struct Space {
    pub(crate) disks: Disks,
    /// Both are 0 without a quota of entries.
    pub(crate) entries: u64,
    pub(crate) free_entries: u64,
}

/// Returns the disks that take the bytes of files. Each write also needs the log, so a full log leaves no usable space.
fn disks_for_files(units: &[UnitStatusAnswer]) -> Disks {
    let extents = Disks::of_extents(units);
    match Disks::of(units).usable {
        0 => Disks {
            usable: 0,
            ..extents
        },
        _ => extents,
    }
}

impl Mount {
    /// If an inode is below several quotas, the one with the least room is shown.
    pub(crate) async fn space(&self, ino: u64) -> Answered<Space> {
        let (mut disks, mut ruled) = (self.disks().await?, Vec::new());
        // A directory that was removed still has a file system.
        if let Ok(place) = self.place(ino)
            && let Ok(seen) = Box::pin(place.fs.ruled_directories(&place.at)).await
        {
            ruled = seen.value;
        }
        let bytes = (ruled.iter()).filter_map(|it| it.bytes_left().zip(it.rules?.bytes_max));
        if let Some((left, max)) = bytes.min() {
            disks.total = max;
            disks.available = disks.available.min(left);
            disks.usable = disks.usable.min(left);
        }
        let entries = (ruled.iter()).filter_map(|it| it.entries_left().zip(it.rules?.entries_max));
        let (free_entries, entries) = entries.min().unwrap_or_default();
        Ok(Space {
            disks,
            entries,
            free_entries,
        })
    }

    pub(super) async fn disks(&self) -> Answered<Disks> {
        let now_us = self.env.elapsed_us();
        if let Some((read_us, disks)) = self.with(|state| state.space)
            && now_us < read_us + KEPT_FOR_US
        {
            return Ok(disks);
        }
        let disks = match Box::pin(self.fs.status_of_units()).await {
            Ok(answers) => disks_for_files(&answers.into_iter().flatten().collect::<Vec<_>>()),
            Err(refusal) if refusal.code() == Code::Denied => Disks::default(),
            Err(refusal) => {
                let known = self.with(|state| state.space.map(|(_, disks)| disks));
                return known.ok_or_else(|| errno(refusal));
            }
        };
        let disks = match disks.total {
            0 if self.options.restricted.is_some() || self.options.is_machine => Disks {
                count: 0,
                total: UNKNOWN_BYTES,
                available: UNKNOWN_BYTES,
                usable: UNKNOWN_BYTES,
            },
            _ => disks,
        };
        self.with(|state| state.space = Some((now_us, disks)));
        Ok(disks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_of_extents_counts_unless_the_log_is_full() {
        let disks = |log_gib: u64, extents_gib: u64| {
            disks_for_files(&[UnitStatusAnswer {
                total_bytes: 100 << 30,
                available_bytes: log_gib << 30,
                extents_total_bytes: 1000 << 30,
                extents_available_bytes: extents_gib << 30,
                ..UnitStatusAnswer::default()
            }])
        };
        assert_eq!(disks(90, 900).total, 1000 << 30);
        assert!(disks(90, 900).usable > 100 << 30);
        assert_eq!((disks(90, 0).usable, disks(0, 900).usable), (0, 0));
    }
}
