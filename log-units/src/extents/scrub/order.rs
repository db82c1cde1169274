//! Lists copies in the order in which they lie on the disk, although the index has them in the order of their ids.
//! Memory stays bounded: each list has the next copies only, and takes one look through the index.

use std::collections::BinaryHeap;
use std::ops::Bound::{Excluded, Unbounded};

use crate::extents::index::{DiskPosition, Id, Index};

/// The least number of copies in a list: 3 MiB.
const COPIES_MIN: usize = 1 << 16;
/// The largest number of lists in a pass. Each takes a look through the whole index, so their number must not grow with the
/// number of extents. This costs two bytes of memory for each extent while a pass runs; the index takes 100.
const LISTS_MAX: usize = 32;
/// The number of extents that are looked at under one lock, which takes less than a millisecond.
const AT_ONCE: usize = 4096;

/// Returns how many copies the lists of a pass should have, if the unit has this many extents.
pub(super) fn copies_per_list(extents: u64) -> usize {
    (extents as usize).div_ceil(LISTS_MAX).max(COPIES_MIN)
}

/// Returns up to `most` copies that follow the position `after` on the disk.
pub(super) async fn next_on_disk(
    index: &Index,
    after: DiskPosition,
    most: usize,
) -> Vec<(DiskPosition, Id)> {
    // Once the heap is full, a nearer copy replaces the farthest one.
    let mut nearest: BinaryHeap<(DiskPosition, Id)> = BinaryHeap::new();
    let mut looked_at = None;
    loop {
        let before = looked_at;
        index.look(|known| {
            let range = (looked_at.map_or(Unbounded, Excluded), Unbounded);
            for (id, entry) in known.extents.range(range).take(AT_ONCE) {
                looked_at = Some(*id);
                let place = entry.place();
                if place <= after {
                    continue;
                }
                if nearest.len() < most {
                    nearest.push((place, *id));
                } else if let Some(mut greatest) = nearest.peek_mut()
                    && place < greatest.0
                {
                    *greatest = (place, *id);
                }
            }
        });
        if looked_at == before {
            return nearest.into_sorted_vec();
        }
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::extents::index::Entry;
    use crate::extents::layout::{ALIGN_BYTES, Placed};

    #[test]
    fn lists_follow_each_other_in_the_order_of_the_disk() {
        dfs_env::sim::SimWorld::run(1, |_| async {
            let index = Index::new(1);
            let copies = 2 * AT_ONCE as u64 + 7;
            for counter in 0..copies {
                // The places are in another order than the ids.
                let placed = Placed {
                    counter,
                    offset: (1 + counter * 37 % copies) * ALIGN_BYTES,
                    length: 1,
                    ..Placed::default()
                };
                let file_no = 1 + (counter % 2) as u32;
                index.insert(Id::from(&placed), Entry::new(file_no, &placed, 0));
            }
            let (mut after, mut listed) = (DiskPosition::default(), Vec::new());
            loop {
                let next = next_on_disk(&index, after, 1000).await;
                let Some((last, _)) = next.last() else { break };
                after = *last;
                assert!(next.len() <= 1000);
                listed.extend(next);
            }
            assert!(listed.is_sorted() && listed.len() as u64 == copies);
        });
    }
}
