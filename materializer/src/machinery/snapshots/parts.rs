//! Encodes a snapshot part by part, so that only one part is in memory at a time.
use std::sync::atomic::Ordering;

use bytes::Bytes;
use dfs_wire::Refusal;

use crate::machinery::hub::{Command, RoleHub};
use crate::machinery::open::view_failed;
use crate::machinery::slices::holdings;
use crate::snapshot::Encoder;

/// Returns the next part of the snapshot. Reads the store, and ends the role if it is damaged.
pub(super) async fn next_part(
    hub: &RoleHub,
    mut encoder: Encoder,
) -> Result<(Encoder, Option<Bytes>), Refusal> {
    let made = hub.on_store(move || {
        let part = encoder.next();
        (encoder, part)
    });
    let (mut encoder, part) = made.await?;
    if let Err(error) = &part
        && error.wants_refold()
    {
        hub.slices
            .has_failed_snapshot
            .store(true, Ordering::Relaxed);
        match encoder.is_joined() {
            true => holdings::report_damage(hub).await, // the row may have come from another store
            false => hub.fail_at_store(view_failed(error.clone())),
        }
    }
    if let Some(lacking) = encoder.unsummed.take() {
        let _ = hub.commands.send(Command::RowsSummed(lacking)).await; // the loop ended
    }
    Ok((encoder, part.map_err(view_failed)?))
}
