//! Computes the space that a file takes on the disks of units.

use dfs_extents::coding::Scheme;
use dfs_wire::{Refusal, v1};

use crate::address::Address;
use crate::entry::Entry;
use crate::fs::Fs;
use crate::when::When;

impl Fs {
    /// Returns the space that a file takes on the disks of units when it is whole, with all copies and parity. Bytes in
    /// its record are a part of the log. Needs as few requests as [`Fs::redundancy_of`].
    pub async fn stored_bytes(
        &self,
        at: &Address,
        when: When,
        entry: &Entry,
    ) -> Result<u64, Refusal> {
        let found;
        let extents = match &entry.content {
            _ if entry.extents == 0 => return Ok(0),
            Some(content) => &content.extents,
            None => {
                found = self.stat_with_extents(at, when, 0..u64::MAX).await?;
                found.extents()
            }
        };
        let groups = self.redundancies(extents).await?;
        let stored = extents.iter().filter_map(|extent| {
            let redundancy = groups.get(&extent.group)?;
            let (scheme, needs) = (Scheme::of_rule(redundancy.rule), redundancy.needs());
            Some(bytes_on_units(
                extent,
                scheme.ok()?,
                needs.ok()?.units.into(),
            ))
        });
        Ok(stored.sum())
    }
}

/// Returns the bytes that a part of an extent takes on the disks of this many units.
fn bytes_on_units(extent: &v1::ExtentRef, scheme: Option<Scheme>, units: u64) -> u64 {
    let copy = Scheme::copy_length(scheme, extent.stored_length);
    let share = u128::from(u64::from(copy) * units) * u128::from(extent.length);
    (share / u128::from(extent.content_length().max(1))) as u64
}
