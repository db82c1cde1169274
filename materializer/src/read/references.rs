//! Returns the rows that lead to extents, with all versions that can still be read. Clients follow them to find the space
//! below a path, and below removed directories (FOLD-B18).
use super::space::Sizes;
use crate::state::keys::{self, letter};
use crate::state::rows::{self, Row};
use crate::state::values::{ChunkValue, EntryValue, HoldValue, PlaceValue};
use crate::state::walk::store_failed;
use crate::state::{Kept, content, held};
use crate::view::{Keyspace, Read, Snapshot, ViewError};
use bytes::Bytes;
use dfs_wire::limits::NAME_BYTES_MAX;
use dfs_wire::v1::lookup::Rows;
use dfs_wire::{Code, Refusal, v1};

/// The maximum number of scans, rows and extents for one answer. Reading them takes some milliseconds, and the answer has at
/// most 1.5 MiB.
const WORK: usize = 4096;
/// A cursor is a byte and a key, and the longest key has a name and three numbers.
const CURSOR_BYTES_MAX: usize = NAME_BYTES_MAX + 64;

/// The keys in [`from`, `to`) of a keyspace.
struct Range {
    space: Keyspace,
    from: Vec<u8>,
    to: Vec<u8>,
    is_superseded: bool,
}

pub(crate) fn references(
    read: &Snapshot,
    request: &v1::ReferencesRequest,
) -> Result<v1::References, Refusal> {
    let invalid = |why| Refusal::new(Code::Invalid, "the request is not valid", why);
    if request.cursor.len() > CURSOR_BYTES_MAX {
        return Err(invalid("its cursor is longer than any key"));
    }
    let mut lookups = Vec::new();
    for lookup in request.lookups.iter().take(WORK) {
        if lookup.name.len() > NAME_BYTES_MAX {
            return Err(invalid("a name is too long"));
        }
        let rows = lookup.rows.as_ref();
        let rows = rows.ok_or_else(|| invalid("this build does not know one of its lookups"))?;
        lookups.push(ranges(request.tree, rows, &lookup.name));
    }
    page(read, request, &lookups, WORK).map_err(store_failed)
}

/// Current rows come first. So a row that is superseded between two answers is found twice, and is never missed.
fn ranges(tree: u64, rows: &Rows, name: &[u8]) -> Vec<Range> {
    let range = |space, (from, to): (Vec<u8>, Vec<u8>), is_superseded| Range {
        space,
        from,
        to,
        is_superseded,
    };
    let both = |keys: (Vec<u8>, Vec<u8>)| {
        let head = range(Keyspace::Head, keys.clone(), false);
        vec![head, range(Keyspace::History, keys, true)]
    };
    match rows {
        Rows::EntriesOf(inode) => both(keys::names_from(tree, *inode, &[])),
        Rows::ChunksOf(content) => both(keys::chunks(tree, *content)),
        Rows::NameIn(inode) => {
            let key = keys::entry(tree, *inode, name);
            let end = [&key[..], keys::FIRST_NAME].concat();
            both((key, end))
        }
        Rows::HoldsOn(id) => {
            let holds = (keys::hold(id, tree, 0), keys::hold(id, tree, u64::MAX));
            let end = holds.1.min(keys::HOLDS_END.to_vec());
            vec![range(Keyspace::Blocks, (holds.0, end), false)]
        }
        Rows::RemovedDirectories(_) => {
            let places = |letter| keys::all_of(letter, tree);
            vec![
                range(Keyspace::Control, places(letter::PLACE), false),
                range(Keyspace::Control, places(letter::PLACE_HISTORY), true),
            ]
        }
    }
}

fn page(
    read: &Snapshot,
    request: &v1::ReferencesRequest,
    lookups: &[Vec<Range>],
    work_max: usize,
) -> Result<v1::References, ViewError> {
    let kept = Kept::of(read)?;
    let mut answer = v1::References {
        floor_lsn: kept.floor,
        ..v1::References::default()
    };
    let mut reader = Reader {
        read,
        tree: request.tree,
        kept,
        sizes: Sizes::new(read)?,
    };
    let (mut cursor, mut work) = (request.cursor.split_first(), 0);
    let is_full = |work| work >= work_max || work > 0 && read.has_waited_long();
    for ranges in lookups {
        let (first, key) = cursor.take().unwrap_or((&0, &[][..]));
        for (number, range) in (0u8..).zip(ranges).skip(usize::from(*first)) {
            let key = if number == *first { key } else { &[] };
            let from = key.max(&range.from[..]);
            if from >= &range.to[..] {
                continue;
            }
            for row in read.scan(range.space, from, &range.to) {
                let (key, row) = row?;
                if is_full(work) {
                    answer.cursor = [&[number][..], &key[..]].concat().into();
                    return Ok(answer);
                }
                work += 1;
                if let Some(found) = reader.referrer(range, &key, row)? {
                    work += found.extents.len();
                    let lookup = answer.done;
                    answer.found.push(v1::Referrer { lookup, ..found });
                }
            }
        }
        answer.done += 1;
        work += ranges.len();
        if is_full(work) {
            break;
        }
    }
    Ok(answer)
}

struct Reader<'a> {
    read: &'a dyn Read,
    tree: u64,
    kept: Kept,
    sizes: Sizes<'a>,
}

impl Reader<'_> {
    /// Returns `None` for a row that leads to no extent, or that is no longer kept.
    fn referrer(
        &mut self,
        range: &Range,
        key: &[u8],
        row: Bytes,
    ) -> Result<Option<v1::Referrer>, ViewError> {
        if range.space == Keyspace::Blocks {
            let hold: HoldValue = rows::value_of(row)?;
            return Ok(self.hold(key, &hold));
        }
        let (key, (until_lsn, row)) = match range.is_superseded {
            true => {
                let unknown = || ViewError::Format("a key of history".to_owned());
                let (key, _) = keys::split_history(key).ok_or_else(unknown)?;
                (key, rows::split_superseded(&row)?)
            }
            false => (key, (0, row)),
        };
        let Row { lsn, value, .. } = rows::split(&row)?;
        if range.is_superseded && !self.kept.needs_version(lsn..until_lsn) {
            return Ok(None);
        }
        let mut found = if range.space == Keyspace::Control {
            let place: PlaceValue = rows::value_of(value)?;
            place.detached.then(|| v1::Referrer {
                inode: keys::last_number(key),
                is_directory: true,
                ..v1::Referrer::default()
            })
        } else if keys::is_entry(key) || keys::is_own(key) {
            self.entry(key, &rows::value_of::<EntryValue>(value)?)?
        } else {
            let chunk: ChunkValue = rows::value_of(value)?;
            Some(v1::Referrer {
                extents: self.sizes.of_all(&chunk.extents)?,
                ..v1::Referrer::default()
            })
        };
        if let Some(found) = &mut found
            && range.is_superseded
            && self.kept.forgotten_lsn > lsn
        {
            for extent in std::mem::take(&mut found.extents) {
                if self
                    .kept
                    .has_extent(self.read, extent.id.unwrap_or_default())?
                {
                    found.extents.push(extent);
                }
            }
        }
        Ok(found.map(|found| v1::Referrer {
            made_lsn: lsn,
            until_lsn,
            ..found
        }))
    }

    fn hold(&self, key: &[u8], hold: &HoldValue) -> Option<v1::Referrer> {
        let end = match hold.released {
            0 => u64::MAX,
            released => released,
        };
        let kept = &self.kept;
        (!hold.is_forgotten || kept.needs(hold)).then(|| v1::Referrer {
            made_lsn: hold.made,
            until_lsn: hold.released,
            content_id: keys::last_number(key),
            is_pinned: kept.cursor < end || !kept.points_in(hold.made..end).is_empty(),
            ..v1::Referrer::default()
        })
    }

    fn entry(&mut self, key: &[u8], entry: &EntryValue) -> Result<Option<v1::Referrer>, ViewError> {
        let mut found = v1::Referrer {
            inode: entry.inode,
            ..v1::Referrer::default()
        };
        if entry.kind() == v1::Kind::Directory {
            found.is_directory = true;
            found.name = Bytes::copy_from_slice(keys::name_of(key));
        } else if entry.linked && keys::is_entry(key) {
            found.is_link = true;
        } else if content::is_in_extents(entry) {
            found.content_id = entry.content_key();
            found.has_chunks = entry.chunked_extents > 0;
            found.links = entry.links;
            found.is_open = held::holders(self.read, self.tree, entry.inode)? > 0;
            if let Some(content) = &entry.content {
                found.extents = self.sizes.of_all(&content.extents)?;
            }
        } else {
            return Ok(None);
        }
        Ok(Some(found))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alone::{Alone, put};
    use crate::plan::control;
    use crate::state::ROOT_INODE;
    use dfs_wire::format::FORMAT;

    /// Writes three versions of two files, each with one extent. Returns the LSN of the last write of the second round.
    fn versions(alone: &mut Alone) -> u64 {
        let lsns = (1..=6).map(|counter| {
            let content = v1::Content {
                size: 10,
                extents: vec![alone.extent(counter, 10)],
                ..v1::Content::default()
            };
            let name = ["a", "b"][counter as usize % 2];
            alone.act(put(name, content)).unwrap()
        });
        lsns.collect::<Vec<u64>>()[3]
    }

    /// Returns the counters of the extents in the root, and then of those of its entry `a`.
    fn counters(alone: &Alone, work_max: usize) -> Vec<u64> {
        let lookups = [
            ranges(0, &Rows::EntriesOf(ROOT_INODE), b""),
            ranges(0, &Rows::NameIn(ROOT_INODE), b"a"),
        ];
        let (mut left, mut request) = (&lookups[..], v1::ReferencesRequest::default());
        let mut counters = Vec::new();
        while !left.is_empty() {
            let answer = page(alone.snapshot(), &request, left, work_max).unwrap();
            assert!(answer.found.len() <= work_max);
            let extents = answer.found.iter().flat_map(|found| &found.extents);
            counters.extend(extents.map(|extent| extent.id.unwrap().counter));
            (left, request.cursor) = (&left[answer.done as usize..], answer.cursor);
        }
        counters
    }

    #[test]
    fn pages_of_any_size_have_each_readable_version_once() {
        let mut alone = Alone::in_format(FORMAT);
        let second = versions(&mut alone);
        for work_max in [1, 2, 3, 5, WORK] {
            assert_eq!(counters(&alone, work_max), [6, 5, 4, 2, 3, 1, 6, 4, 2]);
        }
        let moved = control::floor_moved(&alone.context(), second);
        alone.fly(moved);
        alone.land_all();
        assert_eq!(counters(&alone, 1), [6, 5, 4, 3, 6, 4]);
    }

    #[test]
    fn keys_that_cannot_exist_are_refused() {
        let alone = Alone::in_format(FORMAT);
        let code = |rows, name: usize, cursor: usize| {
            let name = vec![b'n'; name].into();
            let request = v1::ReferencesRequest {
                tree: 0,
                lookups: vec![v1::Lookup { rows, name }],
                cursor: vec![0; cursor].into(),
            };
            let refused = references(alone.snapshot(), &request).err();
            refused.map(|refusal| refusal.code())
        };
        let rows = || Some(Rows::NameIn(ROOT_INODE));
        assert_eq!(code(rows(), NAME_BYTES_MAX, CURSOR_BYTES_MAX), None);
        assert_eq!(code(rows(), NAME_BYTES_MAX + 1, 0), Some(Code::Invalid));
        assert_eq!(code(rows(), 1, CURSOR_BYTES_MAX + 1), Some(Code::Invalid));
        assert_eq!(code(None, 1, 0), Some(Code::Invalid));
    }
}
