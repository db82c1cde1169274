//! `FloorMoved`: the oldest LSN that can be read (FOLD-B3, FOLD-X3). What is older is deleted outside the fold.
use crate::fold::Stage;
use crate::state::keys::letter;
use crate::state::values::FloorValue;
use crate::state::{copying, pins};
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;

/// The floor never moves back, never beyond the folded LSN, never beyond a state that is still being copied (FOLD-W5), and
/// never beyond a range pin (FOLD-K3).
pub(crate) fn apply(stage: &mut Stage<'_>, moved: &v1::FloorMoved) -> Result<(), ViewError> {
    if stage.is_overlay() {
        return Ok(());
    }
    let before = stage.value::<FloorValue>(Keyspace::Control, &[letter::FLOOR])?;
    let before = before.unwrap_or_default();
    let copied = copying::oldest_lsn(&stage.read())?.unwrap_or(u64::MAX);
    let cursor = pins::oldest_cursor(&stage.read())?;
    let asked = moved.floor_lsn.min(stage.lsn);
    let lsn = asked.min(copied).min(cursor).max(before.lsn);
    let wanted_lsn = match cursor < asked {
        true => before.wanted_lsn.max(asked),
        false => before.wanted_lsn,
    };
    let after = FloorValue {
        lsn,
        wanted_lsn: if wanted_lsn > lsn { wanted_lsn } else { 0 },
    };
    if after == before {
        return Ok(());
    }
    stage.put(Keyspace::Control, &[letter::FLOOR], Some(&after))
}
