//! Finds the rows that no state which can be read needs any more (FOLD-X3, FOLD-K2).
use super::Kept;
use super::keys::{self, letter};
use super::{branches, inherited, rows};
use crate::read;
use crate::view::{Keyspace, Read, STAMP_KEY, ViewError};
use bytes::Bytes;

/// The number of rows that one step reads. This takes about a millisecond.
const ROWS_PER_STEP: usize = 1024;

/// The kinds of rows that are swept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rows {
    Versions,
    Times,
    Voids,
    Undone,
}

/// The keys in [`from`, `end`) are still to be searched.
#[derive(Debug)]
struct Stretch {
    rows: Rows,
    space: Keyspace,
    from: Vec<u8>,
    end: Vec<u8>,
}

/// A search through a store. Later states keep no more below this floor than `kept` does, so the steps may read them.
#[derive(Debug)]
pub(crate) struct Sweep {
    kept: Kept,
    left: Vec<Stretch>,
}

impl Sweep {
    pub(crate) fn new(kept: Kept) -> Sweep {
        let stretch = |rows, space, from, end| Stretch {
            rows,
            space,
            from,
            end,
        };
        let below = |rows, letter, lsn| {
            let end = keys::control(letter, &[lsn]);
            stretch(rows, Keyspace::Control, vec![letter], end)
        };
        let (places, places_end) = keys::all(letter::PLACE_HISTORY);
        let left = vec![
            below(Rows::Undone, letter::UNDONE, kept.floor),
            below(Rows::Voids, letter::VOID, kept.floor),
            below(Rows::Times, letter::TIME_OF, kept.floor + 1),
            stretch(Rows::Versions, Keyspace::Control, places, places_end),
            stretch(
                Rows::Versions,
                Keyspace::History,
                Vec::new(),
                STAMP_KEY.to_vec(),
            ),
        ];
        Sweep { kept, left }
    }

    /// Returns which of the next rows can be deleted, or `None` at the end.
    pub(crate) fn step(
        &mut self,
        read: &dyn Read,
    ) -> Result<Option<Vec<(Keyspace, Bytes)>>, ViewError> {
        let Some(mut at) = self.left.pop() else {
            return Ok(None);
        };
        let found = read.scan(at.space, &at.from, &at.end).take(ROWS_PER_STEP);
        let found: Vec<(Bytes, Bytes)> = found.collect::<Result<_, _>>()?;
        let mut gone = Vec::new();
        for (n, (key, row)) in found.iter().enumerate() {
            let is_needed = match at.rows {
                Rows::Versions => {
                    let (until, row) = rows::split_superseded(row)?;
                    // No pin can read a branch that is gone (FOLD-J3).
                    match inherited::branch_of(at.space, key) {
                        Some(tree) if branches::get(read, tree)?.is_none() => {
                            until > self.kept.floor
                        }
                        _ => self.kept.needs_version(rows::split(&row)?.lsn..until),
                    }
                }
                Rows::Times => self.needs_time(key, found.get(n + 1).map(|next| &next.0)),
                Rows::Undone => false,
                Rows::Voids => keys::last_number(key) + read::void_records(row) > self.kept.floor,
            };
            if is_needed {
                continue;
            }
            gone.push((at.space, key.clone()));
            if at.rows == Rows::Times {
                let time = row.first_chunk().map_or(0, |it| u64::from_le_bytes(*it));
                gone.push((at.space, keys::control(letter::LSN_OF, &[time]).into()));
            }
        }
        if let Some((last, _)) = found.get(ROWS_PER_STEP - 1) {
            at.from = last.to_vec();
            // The last row of time was kept, and is read again with the row after it.
            if at.rows != Rows::Times {
                at.from.push(0);
            }
            self.left.push(at);
        }
        Ok(Some(gone))
    }

    /// The last row has the time of the floor. A pinned LSN needs its own row, and the next one, which says until when it
    /// was the newest LSN.
    fn needs_time(&self, key: &[u8], next: Option<&Bytes>) -> bool {
        next.is_none_or(|next| {
            let lsns = keys::last_number(key).saturating_sub(1)..keys::last_number(next);
            !self.kept.points_in(lsns).is_empty()
        })
    }
}
