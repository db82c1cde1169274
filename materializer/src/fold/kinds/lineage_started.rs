//! `LineageStarted`: a new cluster continues the log, and forgets what belonged to the processes of the former one
//! (FOLD-Y3).
use super::{conversions, pins, sessions, shards, slices, snapshot_taken};
use crate::fold::Stage;
use crate::state::access::AccessRow;
use crate::state::keys::{self, letter};
use crate::state::values::AgreedValue;
use crate::state::{self};
use crate::view::{Keyspace, Read, ViewError};
use bytes::Bytes;
use dfs_wire::{CONTROL_SHARD, v1};

pub(crate) fn apply(stage: &mut Stage<'_>, started: &v1::LineageStarted) -> Result<(), ViewError> {
    let cluster = v1::ClusterCreated {
        cluster_id: started.cluster_id.clone(),
        ..state::cluster(&stage.read())?.unwrap_or_default()
    };
    stage.put(Keyspace::Control, &[letter::CLUSTER], Some(&cluster))?;
    stage.put(Keyspace::Control, &[letter::LINEAGE], Some(started))?;
    // The new cluster gives the numbers of nodes and units again.
    for ended in [
        letter::TERM,
        letter::REPLICA,
        letter::DIGEST_OF,
        letter::GROUP,
    ] {
        for key in keys_of(stage, ended)? {
            stage.put::<()>(Keyspace::Control, &key, None)?;
        }
    }
    let open = state::sessions(&stage.read())?;
    for state::Session { session, .. } in open {
        sessions::expired(stage, &v1::SessionExpired { session })?;
    }
    let jobs = state::conversions(&stage.read())?;
    for (begun_lsn, _) in jobs {
        let cancelled = v1::ConversionEnded {
            begun_lsn,
            is_cancelled: true,
        };
        conversions::ended(stage, cancelled)?;
    }
    let snapshots = state::snapshots(&stage.read(), CONTROL_SHARD)?;
    for old in &snapshots {
        snapshot_taken::release(stage, old)?;
    }
    pins::drop_ranges(stage)?;
    shards::forget_nodes(stage)?;
    slices::forget_nodes(stage)?;
    remove_access_keys(stage)?;
    agree(stage, started)
}

/// FOLD-Y4: the keys are sealed with the secret of the former cluster, and may have been revoked after this state.
fn remove_access_keys(stage: &mut Stage<'_>) -> Result<(), ViewError> {
    let table = state::access::table(&stage.read())?;
    if table.keys.is_empty() {
        return Ok(());
    }
    for key in &table.keys {
        stage.put::<()>(Keyspace::Control, &AccessRow::Key(&key.id).key(), None)?;
    }
    let key = AccessRow::Head.key();
    let head = stage.value::<v1::Access>(Keyspace::Control, &key)?;
    let head = v1::Access {
        lsn: stage.lsn,
        ..head.unwrap_or_default()
    };
    stage.put(Keyspace::Control, &key, Some(&head))
}

/// FOLD-X4b: every replica begins from the common state, so they agree on it, and compare no earlier digest. None of
/// these rows is an effect.
fn agree(stage: &mut Stage<'_>, started: &v1::LineageStarted) -> Result<(), ViewError> {
    for derived in [letter::BEGUN_OF, letter::DIGEST] {
        for key in keys_of(stage, derived)? {
            stage.layer.set(Keyspace::Control, &key, None);
        }
    }
    let (lsn, digest) = (started.common_lsn, started.common_digest);
    let recorded = Bytes::copy_from_slice(&digest.to_le_bytes());
    let key = keys::control(letter::DIGEST, &[lsn]);
    stage.layer.set(Keyspace::Control, &key, Some(recorded));
    let key = keys::control(letter::AGREED, &[CONTROL_SHARD]);
    stage.put_derived(&key, &AgreedValue { lsn, digest });
    Ok(())
}

/// Returns the keys of all rows of control that begin with this letter.
fn keys_of(stage: &Stage<'_>, first: u8) -> Result<Vec<Bytes>, ViewError> {
    let (read, (from, to)) = (stage.read(), keys::all(first));
    let rows = read.scan(Keyspace::Control, &from, &to);
    rows.map(|row| Ok(row?.0)).collect()
}
