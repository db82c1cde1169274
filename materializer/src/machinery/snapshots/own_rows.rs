//! Chooses the rows that a new store loads from a snapshot, if the state is divided (FOLD-D5, FOLD-H4).
use bytes::Bytes;

use crate::machinery::hub::RoleHub;
use crate::machinery::slices::holdings;
use crate::snapshot::Row;
use crate::state::{buckets, slices};
use crate::view::{Keyspace, Share, ViewError};

pub(super) struct OwnRows {
    /// `None` until the other materializers are asked.
    share: Option<Share>,
    has_slices: bool,
    /// The map of buckets has passed. It comes before all holds.
    has_buckets: bool,
}

impl OwnRows {
    pub(super) fn new(share: Option<Share>, has_slices: bool) -> OwnRows {
        OwnRows {
            share,
            has_slices,
            has_buckets: false,
        }
    }

    /// Leaves the rows of other stores out of the next chunk.
    pub(super) async fn of(
        &mut self,
        hub: &RoleHub,
        rows: Vec<Row>,
    ) -> Result<Vec<Row>, ViewError> {
        self.has_buckets |= rows
            .iter()
            .any(|(space, key, _)| *space == Keyspace::Control && key == buckets::KEY);
        let share = match &mut self.share {
            _ if !self.has_slices && !self.has_buckets => return Ok(rows),
            Some(share) => share,
            none => none.insert(holdings::first_share(hub).await),
        };
        let mut own = Vec::new();
        for (space, key, row) in rows {
            let is_own = match buckets::is_divided(space, &key) {
                true => !self.has_buckets || share.buckets.contains(&buckets::of_key(&key)),
                false => {
                    !self.has_slices
                        || share.keys.contains(&key)
                        || !slices::is_divided(space, &key, &row)?
                }
            };
            if is_own {
                // A row would keep its whole chunk in memory.
                own.push((
                    space,
                    Bytes::copy_from_slice(&key),
                    Bytes::copy_from_slice(&row),
                ));
            }
        }
        Ok(own)
    }

    /// Returns the rows that say which part the store has.
    pub(super) fn notes(self) -> Vec<Row> {
        let share = self.share.unwrap_or_default();
        let notes = [
            self.has_slices
                .then(|| (slices::HELD_KEY, slices::held_row(&share.keys))),
            self.has_buckets
                .then(|| (buckets::HELD_KEY, buckets::encode(&share.buckets))),
        ];
        let notes = notes.into_iter().flatten();
        notes
            .map(|(key, row)| (Keyspace::Control, key.into(), row))
            .collect()
    }
}
