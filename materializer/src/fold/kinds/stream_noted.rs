//! `StreamNoted`: writes and removes rows of a replication stream (FOLD-V1).
use crate::fold::Stage;
use crate::state::stream_rows::key;
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;

pub(crate) fn apply(stage: &mut Stage<'_>, noted: &v1::StreamNoted) -> Result<(), ViewError> {
    // Plans wait for the pin of the stream, which the same record changes, and then read the folded rows.
    let Some(origin) = noted.origin.as_ref().filter(|_| !stage.is_overlay()) else {
        return Ok(());
    };
    for removed in &noted.removed {
        let key = key(&origin.stream, *removed);
        stage.put::<v1::StreamRow>(Keyspace::Control, &key, None)?;
    }
    for row in &noted.rows {
        let key = key(&origin.stream, row.key());
        stage.put(Keyspace::Control, &key, Some(row))?;
    }
    Ok(())
}
