//! `Checkpoint`: continues the chain of signed checkpoints (FOLD-Z2). The fold checks no signature; readers do.
use crate::fold::Stage;
use crate::state::checkpoints::{KeysValue, newest, public_keys};
use crate::state::keys::{self, letter};
use crate::state::{floor, snapshots};
use crate::view::{Keyspace, Read, ViewError};
use dfs_wire::{CONTROL_SHARD, v1};

/// The number of keys that CONTROL remembers. Each materializer may have its own.
const KEYS_MAX: usize = 64;
/// Each checkpoint removes at most this many old ones.
const REMOVED_MAX: usize = 4;

pub(crate) fn apply(stage: &mut Stage<'_>, signed: &v1::Checkpoint) -> Result<(), ViewError> {
    if stage.is_overlay() {
        return Ok(());
    }
    let before = newest(&stage.read())?.unwrap_or_default();
    let is_next = signed.number == before.number + 1
        && before.last_lsn < signed.first_lsn
        && signed.first_lsn <= signed.last_lsn
        && signed.last_lsn < stage.lsn;
    if !is_next {
        return Ok(()); // an earlier attempt was folded after the primary had given up on it
    }
    let old = needless(&stage.read())?;
    for key in old {
        stage.put::<()>(Keyspace::Control, &key, None)?;
    }
    let mut used = public_keys(&stage.read())?;
    if !used.contains(&signed.public_key) {
        used.push(signed.public_key.clone());
        used.drain(..used.len().saturating_sub(KEYS_MAX));
        let row = KeysValue { keys: used };
        stage.put(Keyspace::Control, &[letter::CHECKPOINT_KEYS], Some(&row))?;
    }
    let key = keys::control(letter::CHECKPOINT, &[signed.last_lsn]);
    stage.put(Keyspace::Control, &key, Some(signed))
}

/// Returns the keys of the oldest checkpoints whose records are below the floor, and may be trimmed.
fn needless(read: &dyn Read) -> Result<Vec<Vec<u8>>, ViewError> {
    let trimmed_lsn = match snapshots(read, CONTROL_SHARD)?.as_slice() {
        [older, _] => older.lsn,
        _ => 0,
    };
    let (from, _) = keys::all(letter::CHECKPOINT);
    let to = keys::control(letter::CHECKPOINT, &[trimmed_lsn.min(floor(read)?)]);
    let rows = read.scan(Keyspace::Control, &from, &to).take(REMOVED_MAX);
    rows.map(|row| Ok(row?.0.to_vec())).collect()
}

#[cfg(test)]
mod tests {
    use crate::alone::Alone;
    use crate::plan::control;
    use crate::state::checkpoints::page;
    use bytes::Bytes;
    use dfs_wire::v1;

    /// Records a checkpoint of one LSN, and returns the numbers of all that CONTROL has then.
    fn record(alone: &mut Alone, number: u64, lsn: u64) -> Vec<u64> {
        let signed = v1::Checkpoint {
            number,
            first_lsn: lsn,
            last_lsn: lsn,
            public_key: Bytes::from_static(b"key"),
            ..v1::Checkpoint::default()
        };
        let planned = control::checkpoint(&alone.context(), Box::new(signed));
        alone.fly(planned);
        alone.land_all();
        let all = v1::CheckpointsRequest {
            from_lsn: 0,
            limit: 64,
        };
        let found = page(alone.snapshot(), &all).expect("the store is in memory");
        assert_eq!(found.public_keys.len(), found.checkpoints.len().min(1));
        found.checkpoints.iter().map(|it| it.number).collect()
    }

    #[test]
    fn only_the_next_checkpoint_takes_effect() {
        let mut alone = Alone::new();
        assert!(record(&mut alone, 2, 1).is_empty(), "it is not the first");
        assert_eq!(record(&mut alone, 1, 1), [1]);
        assert_eq!(record(&mut alone, 1, 2), [1], "its number is taken");
        assert_eq!(record(&mut alone, 2, 1), [1], "its record is signed");
        assert_eq!(record(&mut alone, 2, 1000), [1], "its record comes later");
        assert_eq!(record(&mut alone, 2, 2), [1, 2]);
    }
}
