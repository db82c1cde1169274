//! `ConversionBegun`, `ConversionEnded` (FOLD-B13).
use crate::fold::Stage;
use crate::state::keys::{self, letter};
use crate::state::values::CancelledValue;
use crate::state::{self};
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;

/// The number of cancelled jobs that CONTROL remembers. A command that waits for a job looks every second.
const CANCELLED_MAX: usize = 64;

/// An earlier job of the same kind for the same file or directory ends.
pub(crate) fn begun(stage: &mut Stage<'_>, begun: &v1::ConversionBegun) -> Result<(), ViewError> {
    let key = keys::control(letter::CONVERSION, &[stage.lsn]);
    if stage.is_overlay() {
        // The plan of a merge checks for conversions in flight (FOLD-B17).
        return match begun.merges {
            true => Ok(()),
            false => stage.put(Keyspace::Control, &key, Some(begun)),
        };
    }
    let before = state::conversions(&stage.read())?.into_iter();
    for (lsn, _) in before.filter(|(_, other)| begun.replaces(other)) {
        end(stage, lsn)?;
    }
    stage.put(Keyspace::Control, &key, Some(begun))
}

pub(crate) fn ended(stage: &mut Stage<'_>, ended: v1::ConversionEnded) -> Result<(), ViewError> {
    if stage.is_overlay() {
        return Ok(());
    }
    if ended.is_cancelled && state::conversion(&stage.read(), ended.begun_lsn)?.is_some() {
        let mut begun_lsns = state::cancelled(&stage.read())?;
        begun_lsns.push(ended.begun_lsn);
        begun_lsns.drain(..begun_lsns.len().saturating_sub(CANCELLED_MAX));
        let key = keys::control(letter::CANCELLED, &[]);
        stage.put(
            Keyspace::Control,
            &key,
            Some(&CancelledValue { begun_lsns }),
        )?;
    }
    end(stage, ended.begun_lsn)
}

fn end(stage: &mut Stage<'_>, begun_lsn: u64) -> Result<(), ViewError> {
    let key = keys::control(letter::CONVERSION, &[begun_lsn]);
    stage.put::<v1::ConversionBegun>(Keyspace::Control, &key, None)
}
