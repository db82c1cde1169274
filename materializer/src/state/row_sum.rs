//! The sum of the hashes of the stored rows. It shows damage that the fold has not read yet (FOLD-X4c).
use super::buckets;
use super::keys::{self, letter};
use crate::view::{Keyspace, Layer, Read, Snapshot, ViewError};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const KEY: [u8; 1] = [letter::ROW_SUM];
/// The rows of CONTROL in the sum: those that the digest covers, and the counters of ids. Another list needs another
/// value than [`WHOLE`].
const LETTERS: &[u8] = &[
    letter::BRANCH,
    letter::CLUSTER,
    letter::COPYING,
    letter::DIGEST_OF,
    letter::SETTING,
    letter::FLOOR,
    letter::FORMAT,
    letter::GROUP,
    letter::BRANCH_HOLD,
    letter::HELD,
    letter::HOLDERS,
    letter::COUNTS,
    letter::SHARDS,
    letter::PLACE,
    letter::LINEAGE,
    letter::LOCKS,
    letter::LOCKER,
    letter::NONCE,
    letter::RESERVED,
    letter::STREAM_ROW,
    letter::PIN,
    letter::POINTS,
    letter::CURSORS,
    letter::HISTORY_OFF,
    letter::REPLICA,
    letter::REMAINS,
    letter::SESSION,
    letter::SNAPSHOT,
    letter::TERM,
    letter::COUNTING,
    letter::ACCESS,
    letter::SESSION_USER,
    letter::TOTALS,
    letter::ENDED,
    letter::FORGOTTEN,
    letter::CONVERSION,
    letter::CANCELLED,
    letter::CHECKPOINT,
    letter::CHECKPOINT_KEYS,
];

/// The last byte of the row says what the sum includes. Each build takes an unknown value for this one.
const PARTIAL: u8 = 0;
const WITHOUT_CONTROL: u8 = 1;
const WHOLE: u8 = 2;

/// The sum that the fold keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RowSum {
    sum: u64,
    /// False while it lacks the rows that an older build has folded.
    is_whole: bool,
}

/// The sum has only rows that nothing but the fold changes.
pub(crate) fn covers(space: Keyspace, key: &[u8]) -> bool {
    match space {
        Keyspace::Head | Keyspace::Slots | Keyspace::Blocks => true,
        Keyspace::Control => key.first().is_some_and(|it| LETTERS.contains(it)),
        Keyspace::History => false,
    }
}

fn of_control(state: &Snapshot) -> Result<u64, ViewError> {
    let mut sum = 0u64;
    for (from, to) in LETTERS.iter().copied().map(keys::all) {
        for row in state.scan(Keyspace::Control, &from, &to) {
            let (key, value) = row?;
            sum = sum.wrapping_add(share(Keyspace::Control, &key, &value));
        }
    }
    Ok(sum)
}

/// Returns what a stored row adds to the sum.
pub(crate) fn share(space: Keyspace, key: &[u8], value: &[u8]) -> u64 {
    match covers(space, key) {
        // FOLD-H6: the sum of the fold lacks the changes that a bucket has counted itself.
        true if space == Keyspace::Blocks && buckets::is_checksum(key) => {
            buckets::checksum_in(value).wrapping_neg()
        }
        true => xxh3_64_with_seed(value, xxh3_64_with_seed(key, space as u64)),
        false => 0,
    }
}

/// Returns what a write adds to the sum.
pub(crate) fn difference(
    space: Keyspace,
    key: &[u8],
    old: Option<&[u8]>,
    new: Option<&[u8]>,
) -> u64 {
    let of = |row: Option<&[u8]>| row.map_or(0, |it| share(space, key, it));
    of(new).wrapping_sub(of(old))
}

impl RowSum {
    pub(crate) fn of(state: &Snapshot) -> Result<RowSum, ViewError> {
        let row = state.get(Keyspace::Control, &KEY)?.unwrap_or_default();
        Ok(match row.as_chunks::<8>() {
            ([lsn, sum], &[includes]) if u64::from_le_bytes(*lsn) == state.stamp.lsn => {
                let mut found = RowSum {
                    sum: u64::from_le_bytes(*sum),
                    is_whole: includes == WHOLE,
                };
                if includes == WITHOUT_CONTROL {
                    found.complete(of_control(state)?);
                }
                found
            }
            _ => RowSum {
                sum: 0,
                is_whole: state.stamp.lsn == 0,
            },
        })
    }

    /// The LSN shows later whether an older build has continued the fold.
    pub(crate) fn write(self, layer: &mut Layer, lsn: u64) {
        let mut row = [lsn.to_le_bytes(), self.sum.to_le_bytes()].concat();
        row.push(if self.is_whole { WHOLE } else { PARTIAL });
        layer.set(Keyspace::Control, &KEY, Some(row.into()));
    }

    pub(crate) fn add(&mut self, change: u64) {
        self.sum = self.sum.wrapping_add(change);
    }

    /// Compares this with the sum that a scan of the same state has found. Returns what it lacks, unless it is whole.
    pub(crate) fn check(self, scanned: u64) -> Result<Option<u64>, ViewError> {
        match (self.is_whole, scanned.wrapping_sub(self.sum)) {
            (false, lacking) => Ok(Some(lacking)),
            (true, 0) => Ok(None),
            (true, _) => Err(ViewError::Damaged),
        }
    }

    /// Adds what [`RowSum::check`] has returned for an earlier state of this fold.
    pub(crate) fn complete(&mut self, lacking: u64) {
        if !std::mem::replace(&mut self.is_whole, true) {
            self.add(lacking);
        }
    }
}

/// Checks the sum of a state as a snapshot does.
#[cfg(test)]
pub(crate) fn assert_right(state: &Snapshot) {
    let rows = crate::view::dump(state.stored()).into_iter();
    let rows = rows.filter(|(_, key, _)| key != crate::view::STAMP_KEY);
    let shares = rows.map(|(space, key, value)| share(space, &key, &value));
    let scanned = shares.fold(0, u64::wrapping_add);
    RowSum::of(state).unwrap().check(scanned).unwrap();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alone::{Alone, inline, put, refold};
    use crate::fold::{FoldFrame, Folder};
    use crate::snapshot::Encoder;
    use crate::view::{MemoryView, View};
    use std::sync::Arc;

    fn frames() -> Vec<FoldFrame> {
        let mut alone = Alone::new();
        for name in ["/a", "/b", "/c", "/d"] {
            alone.act(put(name, inline(b"x"))).unwrap();
        }
        alone.frames
    }

    fn folded() -> Arc<MemoryView> {
        let view = Arc::new(MemoryView::new());
        refold(view.clone(), &frames(), |_| true).unwrap();
        view
    }

    fn take_snapshot(view: &MemoryView) -> Result<Option<u64>, ViewError> {
        let mut encoder = Encoder::new(view.snapshot(), 0);
        while encoder.next()?.is_some() {}
        Ok(encoder.unsummed)
    }

    #[test]
    fn a_snapshot_with_a_changed_or_missing_row_has_no_end() {
        let all = crate::view::dump(folded().snapshot().stored()).into_iter();
        let letters = [
            letter::CLUSTER,
            letter::COUNTS,
            letter::SESSION,
            letter::TERM,
        ];
        let chosen = Vec::from_iter(all.filter(|(space, key, row)| match space {
            Keyspace::Control => letters.contains(&key[0]) && !row.is_empty(),
            _ => *space == Keyspace::Head && key != crate::view::STAMP_KEY,
        }));
        assert!(chosen.len() >= 8);
        for (space, key, _) in chosen {
            let view = folded();
            view.flip(space, &key);
            assert_eq!(take_snapshot(&view), Err(ViewError::Damaged));
            view.flip(space, &key);
            assert_eq!(take_snapshot(&view), Ok(None));
            view.forget(vec![(space, key)]).unwrap();
            assert_eq!(take_snapshot(&view), Err(ViewError::Damaged));
        }
    }

    #[test]
    fn a_sum_without_control_still_finds_damage_from_before_the_upgrade() {
        let view = folded();
        let (state, mut layer) = (view.snapshot(), Layer::default());
        let sum = RowSum::of(&state)
            .unwrap()
            .sum
            .wrapping_sub(of_control(&state).unwrap());
        let row = [
            &state.stamp.lsn.to_le_bytes()[..],
            &sum.to_le_bytes(),
            &[WITHOUT_CONTROL],
        ]
        .concat();
        layer.set(Keyspace::Control, &KEY, Some(row.into()));
        view.commit(layer, state.stamp).unwrap();
        assert_eq!(take_snapshot(&view), Ok(None));
        view.rot(Keyspace::Head, 0).unwrap();
        assert_eq!(take_snapshot(&view), Err(ViewError::Damaged));
    }

    /// An older build writes no sum, or leaves an outdated one.
    #[test]
    fn the_first_snapshot_after_an_older_build_completes_the_sum() {
        for has_outdated in [false, true] {
            let (view, frames) = (Arc::new(MemoryView::new()), frames());
            let (older, newer) = frames.split_at(frames.len() - 2);
            let stamp = refold(view.clone(), older, |_| true).unwrap().stamp();
            let mut layer = Layer::default();
            layer.set(Keyspace::Control, &KEY, None);
            if has_outdated {
                RowSum {
                    sum: 7,
                    is_whole: true,
                }
                .write(&mut layer, 1);
            }
            view.commit(layer, stamp).unwrap();
            let mut folder = Folder::new(view.clone()).unwrap();
            let lacking = take_snapshot(&view).unwrap().unwrap();
            for frame in newer {
                folder.fold(frame).unwrap();
                folder.complete_row_sum(lacking);
                folder.commit().unwrap();
                assert_eq!(take_snapshot(&view), Ok(None));
            }
            view.rot(Keyspace::Head, 0).unwrap();
            assert_eq!(take_snapshot(&view), Err(ViewError::Damaged));
        }
    }
}
