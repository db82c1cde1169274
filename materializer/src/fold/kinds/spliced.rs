//! `Spliced`: replaces bytes of a file. The cost of the step depends on the size of the change, not on the size of
//! the file (FOLD-W1).
use super::file_content::LAST_EXTENTS;
use super::holds::{self, Holder};
use super::{extent_groups, file_content, inode};
use crate::fold::Stage;
use crate::objects;
use crate::state::content::{self, EXTENTS_PER_ROW, Stretch, is_in_extents};
use crate::state::rows::Versioned;
use crate::state::values::EntryValue;
use crate::view::ViewError;
use dfs_wire::contents::replace_patches;
use dfs_wire::v1;

pub(crate) fn apply(stage: &mut Stage<'_>, spliced: &v1::Spliced) -> Result<(), ViewError> {
    let holder = inode::holder(stage, spliced.tree, spliced.parent, &spliced.name)?;
    let Some((key, mut entry)) = holder else {
        return Ok(());
    };
    let nothing = v1::Content::default();
    let put = spliced.content.as_ref().unwrap_or(&nothing);
    if !fits(&entry, spliced, put) {
        return Ok(());
    }
    if !entry.xattrs.is_empty() && !spliced.keeps_bytes && !is_merge(&entry, spliced) {
        objects::end_info(&mut entry);
    }
    let (offset, length) = (spliced.offset, spliced.length);
    let in_extents = is_in_extents(&entry) || !put.extents.is_empty();
    let changed = match in_extents {
        true => {
            let read = stage.read();
            let before = content::stretch(&read, spliced.tree, &entry, offset, offset + length)?;
            let begins = offset - before.offset;
            let mut after = content::replace(&before.extents, begins, length, &put.extents);
            if put.patches.is_some() {
                join_patches(&mut after);
            }
            extent_groups::note(stage, &mut after)?;
            Some(Changed::of(&mut entry, before, after))
        }
        false => None,
    };
    if let Some(mtime_ns) = spliced.mtime_ns {
        entry.attr.get_or_insert_default().mtime_ns = mtime_ns;
    }
    let content = entry.content.get_or_insert_default();
    (content.size, content.crc32c) = (spliced.size, spliced.crc32c);
    content.inline = content::replace_bytes(&content.inline, offset, length, &put.inline);
    let patches = replace_patches(content.patches(), offset..offset + length, put.patches());
    content.set_patches(patches);
    stage.put_row(Versioned::Namespace, &key, Some(&entry))?;
    let Some(changed) = changed else {
        return Ok(());
    };
    let (tree, inode) = (spliced.tree, entry.content_key());
    let of = Holder { tree, inode };
    let Changed { before, after, .. } = &changed;
    holds::change(stage, of, &before.extents, after)?;
    let in_rows = match changed.is_in_entry {
        true => &[][..],
        false => &after[..],
    };
    file_content::replace_rows(stage, of, &before.rows, before.offset, in_rows)
}

/// Joins neighbouring references to patches, so that many small appends need only one (FOLD-W6).
fn join_patches(extents: &mut Vec<v1::ExtentRef>) {
    extents.dedup_by(|next, last| {
        let is_joined = last.is_patch() && next.is_patch();
        if is_joined {
            last.length = last.length.saturating_add(next.length);
        }
        is_joined
    });
}

/// Returns true if the file keeps its size, its checksum and its time, as in a merge of extents (FOLD-O3).
fn is_merge(entry: &EntryValue, spliced: &v1::Spliced) -> bool {
    let before = entry.content.as_ref().map(|it| (it.size, it.crc32c));
    spliced.crc32c != 0
        && before == Some((spliced.size, spliced.crc32c))
        && spliced.mtime_ns == entry.attr.map(|attr| attr.mtime_ns)
}

/// Returns whether the change is possible. The planner has ensured two things: the number of bytes changes only at
/// the end of a file, and a file never has inline bytes beside extents.
fn fits(entry: &EntryValue, spliced: &v1::Spliced, put: &v1::Content) -> bool {
    let size = entry.content.as_ref().map_or(0, |content| content.size);
    let Some(rest) = size
        .checked_sub(spliced.offset)
        .and_then(|rest| rest.checked_sub(spliced.length))
    else {
        return false;
    };
    let is_sized = spliced.size == (size - spliced.length).saturating_add(put.size);
    let is_alike = is_in_extents(entry) != put.extents.is_empty();
    let is_whole = spliced.length == size;
    is_sized && (rest == 0 || put.size == spliced.length) && (is_alike || is_whole || put.size == 0)
}

/// The extents that a splice writes, and the extents that they replace.
struct Changed {
    before: Stretch,
    after: Vec<v1::ExtentRef>,
    /// True if `after` is stored in the entry. Otherwise it is stored in chunk rows.
    is_in_entry: bool,
}

impl Changed {
    /// Decides which extents the entry contains from now on (FOLD-W2).
    fn of(entry: &mut EntryValue, before: Stretch, after: Vec<v1::ExtentRef>) -> Changed {
        let in_rows = before.rows.values().map(|row| row.extents.len());
        entry.chunked_extents -= in_rows.sum::<usize>() as u32;
        let room = match entry.chunked_extents {
            0 => EXTENTS_PER_ROW,
            _ => LAST_EXTENTS,
        };
        let is_in_entry = before.is_last && after.len() <= room;
        if before.is_last {
            entry.content.get_or_insert_default().extents.clear();
        }
        if is_in_entry {
            entry.content.get_or_insert_default().extents = after.clone();
        } else {
            entry.chunked_extents += after.len() as u32;
        }
        Changed {
            before,
            after,
            is_in_entry,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alone::{Alone, inline, op, path};
    use crate::fold::kinds;
    use crate::plan::{self, Ids, Planned, Planning};
    use crate::view::{Keyspace, Layer, Read, Scan};
    use bytes::Bytes;
    use dfs_wire::format::FORMAT;
    use dfs_wire::v1::mutate::Op;
    use std::cell::Cell;

    /// Counts the rows that are read.
    struct Counted<'a> {
        rows: &'a dyn Read,
        read: Cell<usize>,
    }

    impl Counted<'_> {
        fn one_more(&self) {
            self.read.set(self.read.get() + 1);
        }
    }

    impl Read for Counted<'_> {
        fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
            self.one_more();
            self.rows.get(space, key)
        }

        fn scan<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
            let rows = self.rows.scan(space, from, to);
            Box::new(rows.inspect(|_| self.one_more()))
        }

        fn last(
            &self,
            space: Keyspace,
            from: &[u8],
            to: &[u8],
        ) -> Result<Option<(Bytes, Bytes)>, ViewError> {
            self.one_more();
            self.rows.last(space, from, to)
        }
    }

    /// The cost of an append, in rows and bytes.
    #[derive(Clone, Copy, Debug, Default, PartialEq)]
    struct Cost {
        planned_by: usize,
        folded_by: usize,
        written: usize,
        record_bytes: usize,
    }

    impl Cost {
        fn most(self, other: Cost) -> Cost {
            Cost {
                planned_by: self.planned_by.max(other.planned_by),
                folded_by: self.folded_by.max(other.folded_by),
                written: self.written.max(other.written),
                record_bytes: self.record_bytes.max(other.record_bytes),
            }
        }
    }

    fn one_extent(alone: &Alone, counter: u64) -> Op {
        let content = v1::Content {
            size: 10,
            extents: vec![alone.extent(counter, 10)],
            ..v1::Content::default()
        };
        Op::Append(v1::Append {
            path: path("f"),
            content: Some(content),
            if_size: None,
        })
    }

    fn create(alone: &mut Alone, content: v1::Content) {
        let commit = v1::Commit {
            path: path("f"),
            content: Some(content),
            mode: v1::CommitMode::Create as i32,
            ..v1::Commit::default()
        };
        alone.act(Op::Commit(commit)).unwrap();
    }

    fn cost(alone: &Alone, append: Op) -> Cost {
        let counted = || Counted {
            rows: alone.snapshot(),
            read: Cell::default(),
        };
        let (planning, folding) = (counted(), counted());
        let mut ids = Ids::resume(alone.snapshot(), 0).unwrap();
        let seen = Planning {
            overlay: &alone.overlay,
            folded: &planning,
        };
        let context = alone.context();
        let planned: Planned = plan::mutate(seen, &op(append), None, &context, &mut ids).unwrap();
        let (mut written, mut digest) = (Layer::default(), 0);
        let mut stage = Stage::new(&mut written, &folding, alone.next_lsn, 0, &mut digest);
        kinds::apply(&mut stage, &planned.record).unwrap();
        Cost {
            planned_by: planning.read.get(),
            folded_by: folding.read.get(),
            written: written.into_writes().count(),
            record_bytes: planned.encoded.len(),
        }
    }

    /// FOLD-W1: the size of the file does not matter.
    #[test]
    fn an_append_costs_the_same_however_much_the_file_holds() {
        let mut alone = Alone::in_format(FORMAT);
        create(&mut alone, v1::Content::default());
        let mut costs = Vec::new();
        // From 200 on, all these numbers are encoded in the same number of bytes.
        for counter in 200..1000 {
            let append = one_extent(&alone, counter);
            costs.push(cost(&alone, append.clone()));
            alone.act(append).unwrap();
        }
        let most = |costs: &[Cost]| costs.iter().copied().fold(Cost::default(), Cost::most);
        assert_eq!(most(&costs[100..200]), most(&costs[700..]));
    }

    /// The fold never fails: bytes that do not follow the end of the file change nothing.
    #[test]
    fn bytes_that_do_not_follow_are_left_out() {
        let mut alone = Alone::in_format(FORMAT);
        create(&mut alone, inline(b"four"));
        let entry = alone.stat("f").unwrap();
        let spliced = |offset, content: v1::Content| v1::Spliced {
            parent: entry.parent,
            name: entry.name.clone(),
            offset,
            size: 4 + content.size,
            content: Some(content),
            ..v1::Spliced::default()
        };
        let stored = v1::Content {
            size: 10,
            extents: vec![alone.extent(1, 10)],
            ..v1::Content::default()
        };
        let writes = |spliced| {
            let (mut written, mut digest) = (Layer::default(), 0);
            let mut stage = Stage::new(&mut written, alone.snapshot(), 99, 0, &mut digest);
            apply(&mut stage, &spliced).unwrap();
            written.into_writes().count()
        };
        assert_eq!(writes(spliced(3, inline(b"more"))), 0);
        assert_eq!(writes(spliced(4, stored)), 0);
        assert_eq!(writes(spliced(4, inline(b"more"))), 2);
    }
}
