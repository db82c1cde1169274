//! Lets many small reads of one state share their round trips to other stores (FOLD-D3).
use super::{Borrowed, joined};
use crate::view::{Snapshot, ViewError};
use dfs_wire::Refusal;
use std::sync::Arc;

/// Each group of reads is twice as large as the last one, so a caller that stops early has wasted little.
const FIRST_GROUP: usize = 8;
const GROUP_MAX: usize = 256;
/// A group is smaller if the last one shows that it would fetch more than this.
const GROUP_BYTES: usize = 4 << 20;
/// A read begins again in each round. One that needs more rounds, such as that of a deep path, waits for its own fetches.
const ROUNDS_MAX: usize = 12;

/// Returns each item with the result of its read, in order. With slices, items are taken ahead of their use, and may be read
/// several times. If the fetches have taken long, it ends before the next one, but not before the first item.
pub(crate) fn read_each<I, T>(
    snapshot: &Snapshot,
    items: impl Iterator<Item = I>,
    read: impl Fn(&Snapshot, &I) -> Result<T, Refusal>,
) -> impl Iterator<Item = (I, Result<T, Refusal>)> {
    let (mut items, mut size) = (items.fuse(), FIRST_GROUP);
    let (mut ready, mut has_begun) = (Vec::new().into_iter(), false);
    std::iter::from_fn(move || {
        let is_read = matches!(ready.as_slice(), [(_, Some(_)), ..]);
        if has_begun && !is_read && snapshot.has_waited_long() {
            return None;
        }
        has_begun = true;
        if snapshot.is_joined() && ready.len() == 0 {
            let mut group: Vec<_> = items.by_ref().take(size).map(|it| (it, None)).collect();
            let fitting = size * GROUP_BYTES / read_group(snapshot, &mut group, &read).max(1);
            (ready, size) = (group.into_iter(), fitting.clamp(1, GROUP_MAX.min(2 * size)));
        }
        let (item, result) = ready.next().or_else(|| Some((items.next()?, None)))?;
        let result = result.unwrap_or_else(|| read(snapshot, &item));
        Some((item, result))
    })
}

/// Does the same for items that are all needed, and that read only a few holds each.
pub(crate) fn read_all<I, T>(
    snapshot: &Snapshot,
    items: &[I],
    read: impl Fn(&Snapshot, &I) -> Result<T, ViewError>,
) -> Result<Vec<T>, ViewError> {
    let mut found = Vec::with_capacity(items.len());
    for some in items.chunks(GROUP_MAX) {
        let mut group = Vec::from_iter(some.iter().map(|it| (it, None)));
        if snapshot.is_joined() {
            read_group(snapshot, &mut group, |state, item| read(state, item));
        }
        for (item, result) in group {
            found.push(result.unwrap_or_else(|| read(snapshot, item))?);
        }
    }
    Ok(found)
}

/// Returns the fetched bytes. After a failed fetch, the remaining items get no result, because the caller may stop before them.
fn read_group<I, T>(
    snapshot: &Snapshot,
    group: &mut [(I, Option<T>)],
    read: impl Fn(&Snapshot, &I) -> T,
) -> usize {
    let borrowed = Arc::new(Borrowed::for_reads());
    let fetched = joined(snapshot.part(), borrowed.clone());
    for _ in 0..ROUNDS_MAX {
        for (item, result) in group.iter_mut().filter(|(_, it)| it.is_none()) {
            *result = borrowed.enough_for(|| read(&fetched, item));
        }
        let (Some(fetch), Some(others)) = (borrowed.take_missed(0), snapshot.lender()) else {
            break;
        };
        let Ok(pages) = others.pages(&fetch.wanted) else {
            break;
        };
        borrowed.add(&fetch, pages);
    }
    borrowed.bytes()
}
