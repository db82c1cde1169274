//! Reports the space of the cluster.

use dfs_cli::disks::Disks;
use dfs_wire::Code;

use crate::errno::{Answered, errno};
use crate::mount::Mount;

/// The question reaches every member, and some programs ask before each file.
const KEPT_FOR_US: u64 = 5_000_000;
/// Shown to a user who may not see the disks. Programs refuse to write if they see no free space.
const UNKNOWN_BYTES: u64 = 1 << 50;

impl Mount {
    pub(crate) async fn space(&self) -> Answered<Disks> {
        let now_us = self.env.elapsed_us();
        if let Some((read_us, disks)) = self.with(|state| state.space)
            && now_us < read_us + KEPT_FOR_US
        {
            return Ok(disks);
        }
        let disks = match Box::pin(self.fs.status()).await {
            Ok(status) => Disks::of(status.units.iter().filter_map(|it| it.1.as_ref().ok())),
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
