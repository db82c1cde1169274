//! Deletes the entries of slices that the own store has given up, and frees their space (FOLD-D5).
use bytes::Bytes;
use dfs_wire::{Refusal, v1};

use super::own_store::OwnStore;
use crate::fold::PartChange;
use crate::machinery::hub::Basis;
use crate::machinery::open::view_failed;
use crate::state::slices;
use crate::view::{KeySet, Keys, Keyspace, Read, ViewError, all_keys};

/// The loop deletes this many rows at a time, which takes about a millisecond.
const DELETED_AT_ONCE: usize = 512;

pub(super) struct Deleter {
    store: OwnStore,
    /// The store may have entries of these keys that it does not need.
    pub(super) littered: KeySet,
    /// The bytes of the entries that were deleted since the last compaction.
    pub(super) deleted_bytes: u64,
}

impl Deleter {
    /// The process before this one may have left entries anywhere.
    pub(super) fn new(store: OwnStore) -> Deleter {
        Deleter {
            store,
            littered: KeySet::from_iter([all_keys()]),
            deleted_bytes: 0,
        }
    }

    /// Returns true once an eighth of the share was deleted.
    pub(super) fn needs_compaction(&self, map: &v1::SliceMap) -> bool {
        let node_id = self.store.hub.owner.node_id;
        let own = map
            .slices
            .iter()
            .filter(|it| it.node_ids.contains(&node_id));
        self.deleted_bytes > own.map(|it| it.bytes).sum::<u64>() / 8
    }

    pub(super) async fn delete_litter(&mut self, share: &KeySet) -> Result<(), Refusal> {
        let needed = self.store.part()?.held.union(share).collect();
        for keys in slices::without(&self.littered, &needed) {
            self.store.change(PartChange::Cancel, Basis::Any).await?;
            for space in [Keyspace::Head, Keyspace::History] {
                let mut rest = keys.clone();
                while !rest.is_empty() {
                    let (part, keys) = (self.store.part()?, rest.clone());
                    let found = self.store.hub.on_store(move || {
                        rows_in(part.rows.stored(), space, keys, |key, row| {
                            slices::is_divided(space, key, row)
                        })
                    });
                    let (found, end) = found.await?.map_err(view_failed)?;
                    rest.start = end;
                    let (found, bytes): (_, Vec<u64>) = found.into_iter().unzip();
                    self.deleted_bytes += bytes.iter().sum::<u64>();
                    self.store
                        .change(PartChange::Delete(space, found), Basis::Any)
                        .await?;
                }
            }
            self.store.persist().await?;
            self.littered.remove(keys);
        }
        Ok(())
    }
}

/// Returns the keys and sizes of the first unneeded rows in a range, and where the search continues.
pub(super) fn rows_in(
    stored: &dyn Read,
    space: Keyspace,
    keys: Keys,
    is_unneeded: impl Fn(&Bytes, &Bytes) -> Result<bool, ViewError>,
) -> Result<(Vec<(Bytes, u64)>, Bytes), ViewError> {
    let mut found = Vec::new();
    for (seen, row) in stored.scan_once(space, &keys.start, &keys.end).enumerate() {
        let (key, row) = row?;
        if seen == DELETED_AT_ONCE {
            return Ok((found, key));
        }
        if is_unneeded(&key, &row)? {
            found.push((key, row.len() as u64));
        }
    }
    Ok((found, keys.end))
}
