//! `SettingChanged`: a setting has another value from this record on. Its history is kept, even below the floor.
use crate::fold::Stage;
use crate::state::Kept;
use crate::state::keys::{self, letter};
use crate::state::rows::{self, Versioned};
use crate::state::setting_key;
use crate::state::values::SettingValue;
use crate::view::{Keyspace, Read, ViewError};
use bytes::Bytes;
use dfs_wire::v1;

/// The number of superseded values that are kept of each setting: one a day for three years. If there are more, those
/// that were superseded at or below the floor are deleted. Every state above the floor or with a pin must remain readable
/// (FOLD-X3).
pub(crate) const KEPT: usize = 1024;

/// Does the same for every number, including numbers that this build does not know, so that all replicas have the
/// same rows.
pub(crate) fn apply(
    stage: &mut Stage<'_>,
    changed: &v1::SettingChanged,
    actor: &str,
) -> Result<(), ViewError> {
    let value = SettingValue {
        value: changed.value,
        actor: actor.to_owned(),
    };
    let key = setting_key(changed.setting);
    stage.put_row(Versioned::Settings, &key, Some(&value))?;
    if !stage.is_overlay() {
        forget_oldest(stage, changed.setting)?;
    }
    Ok(())
}

/// Deletes the oldest values. This is not an effect, because all history follows from the other rows.
fn forget_oldest(stage: &mut Stage<'_>, number: u32) -> Result<(), ViewError> {
    let (from, to) = keys::all_of(letter::SETTING_HISTORY, number.into());
    let beyond: Vec<_> = {
        let read = stage.read();
        let mut newest = read.scan(Keyspace::Control, &from, &to);
        let Some(first) = newest.nth(KEPT).transpose()? else {
            return Ok(());
        };
        let kept = Kept::of(&read)?;
        let (_, prefix) = Versioned::Settings.superseded(&setting_key(number));
        // Values that were made above the floor are not read, however many there are.
        let (made_below, _) = keys::history_until(&prefix, kept.floor);
        let rows = read.scan(Keyspace::Control, &first.0.max(made_below.into()), &to);
        let dead = |row: Result<(Bytes, Bytes), ViewError>| {
            let (key, row) = row?;
            let (until, row) = rows::split_superseded(&row)?;
            Ok((!kept.needs_version(rows::split(&row)?.lsn..until)).then_some(key))
        };
        rows.filter_map(|row| dead(row).transpose())
            .collect::<Result<_, ViewError>>()?
    };
    for key in beyond {
        stage.layer.set(Keyspace::Control, &key, None);
    }
    Ok(())
}
