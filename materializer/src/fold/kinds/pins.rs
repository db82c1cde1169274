//! `NamedPin`, `PinAdvanced`, `PinId`: make, change, move and remove named pins (FOLD-K1).
//!
//! An overlay only notes which rows are being changed, and the position of an advance. Plans wait for these rows, and then
//! read the folded ones.
use super::branches;
use crate::fold::Stage;
use crate::state::keys::letter;
use crate::state::pins;
use crate::state::values::PinnedValue;
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;

pub(crate) fn set(stage: &mut Stage<'_>, pin: &v1::NamedPin) -> Result<(), ViewError> {
    if stage.is_overlay() {
        return note(stage, &pin.id());
    }
    let mut pin = pin.clone();
    if pin.created_lsn == 0 {
        pin.created_us = stage.log_time_us;
    }
    for lsn in [&mut pin.lsn, &mut pin.created_lsn, &mut pin.version] {
        if *lsn == 0 {
            *lsn = stage.lsn;
        }
    }
    if let (Some(cursor), Some(loss)) = (pin.cursor(), &mut pin.loss)
        && loss.until_lsn == 0
    {
        loss.until_lsn = cursor;
    }
    note_use(stage)?;
    branches::pin_set(stage, &pin)?;
    write(stage, &pin.id(), Some(&pin))
}

/// The floor and the trim may have passed the old LSN since the plan, so this never moves a pin back or revives one.
pub(crate) fn advanced(stage: &mut Stage<'_>, advanced: &v1::PinAdvanced) -> Result<(), ViewError> {
    let id = advanced.id.clone().unwrap_or_default();
    if stage.is_overlay() {
        let moving = v1::NamedPin {
            position: advanced.position.clone(),
            ..v1::NamedPin::default()
        };
        return stage.put(Keyspace::Control, &pins::key(&id), Some(&moving));
    }
    let pin = pins::get(&stage.read(), &id)?;
    let Some(pin) = pin.filter(|pin| pin.cursor().is_some()) else {
        return Ok(());
    };
    let moved = v1::NamedPin {
        lsn: advanced.lsn.min(stage.lsn).max(pin.lsn),
        position: advanced.position.clone(),
        version: stage.lsn,
        ..pin
    };
    write(stage, &id, Some(&moved))
}

pub(crate) fn removed(stage: &mut Stage<'_>, id: &v1::PinId) -> Result<(), ViewError> {
    branches::pin_removed(stage, id)?;
    match stage.is_overlay() {
        true => note(stage, id),
        false => write(stage, id, None),
    }
}

/// FOLD-Y3: a restored cluster has no earlier log, and the users of range pins may have seen records that it lacks.
pub(super) fn drop_ranges(stage: &mut Stage<'_>) -> Result<(), ViewError> {
    let ranges = pins::of_kinds(&stage.read(), v1::NamedPinKind::is_range)?;
    for pin in ranges.iter().filter(|pin| pin.cursor().is_some()) {
        set(stage, &pin.after_loss(v1::PinState::Dropped))?;
    }
    Ok(())
}

/// Makes the row by which readers of the state know that there may be pins or directories without history.
pub(super) fn note_use(stage: &mut Stage<'_>) -> Result<(), ViewError> {
    if pins::points(&stage.read())?.is_some() {
        return Ok(());
    }
    let none = PinnedValue::default();
    stage.put(Keyspace::Control, &[letter::POINTS], Some(&none))
}

fn note(stage: &mut Stage<'_>, id: &v1::PinId) -> Result<(), ViewError> {
    stage.put(Keyspace::Control, &pins::key(id), Some(&()))?;
    stage.put(Keyspace::Control, &[letter::POINTS], Some(&()))
}

/// Writes the row of a pin, and the list of LSNs to which it belongs.
fn write(
    stage: &mut Stage<'_>,
    id: &v1::PinId,
    new: Option<&v1::NamedPin>,
) -> Result<(), ViewError> {
    let key = pins::key(id);
    let old = stage.value::<v1::NamedPin>(Keyspace::Control, &key)?;
    stage.put(Keyspace::Control, &key, new)?;
    let kept = |pin: &v1::NamedPin| pin.point().or(pin.cursor());
    let (before, after) = (old.as_ref().and_then(kept), new.and_then(kept));
    if before == after {
        return Ok(());
    }
    let list = match id.kind().is_point() {
        true => letter::POINTS,
        false => letter::CURSORS,
    };
    relist(stage, list, before, after)
}

/// Replaces one LSN by another one in the list with this letter.
pub(super) fn relist(
    stage: &mut Stage<'_>,
    list: u8,
    before: Option<u64>,
    after: Option<u64>,
) -> Result<(), ViewError> {
    let list = [list];
    let pinned = stage.value::<PinnedValue>(Keyspace::Control, &list)?;
    let mut lsns = pinned.unwrap_or_default().lsns;
    if let Some(place) = before.and_then(|lsn| lsns.binary_search(&lsn).ok()) {
        lsns.remove(place);
    }
    lsns.extend(after);
    lsns.sort_unstable();
    stage.put(Keyspace::Control, &list, Some(&PinnedValue { lsns }))
}
