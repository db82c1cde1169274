//! Limits the work for a page of a directory in the past or in a branch, which may pass millions of other names (FOLD-R5).
use crate::state::{keys, scan_at};
use crate::view::{Keyspace, Read, Scan, ViewError};
use bytes::Bytes;
use std::cell::{Cell, RefCell};

/// These are about 50,000 small rows, or 16 round trips to other stores.
const BYTES_MAX: usize = if cfg!(test) { 1 << 10 } else { 16 << 20 };

/// Stored rows of one directory. After too many of them, all scans end with the same name.
pub(super) struct Limited<'a> {
    stored: &'a dyn Read,
    bytes: Cell<usize>,
    last_name: RefCell<Option<Bytes>>,
}

impl<'a> Limited<'a> {
    pub(super) fn new(stored: &'a dyn Read) -> Limited<'a> {
        Limited {
            stored,
            bytes: Cell::new(0),
            last_name: RefCell::default(),
        }
    }

    /// From the moment at which this is present, results for later names may be wrong.
    pub(super) fn last_name(&self) -> Option<Bytes> {
        self.last_name.borrow().clone()
    }

    fn admits(&self, key: &[u8], row: &[u8]) -> bool {
        // In history, a zero byte ends the name.
        let name = keys::name_of(key)
            .split(|byte| *byte == 0)
            .next()
            .unwrap_or_default();
        if self.last_name().is_some_and(|last| name > last) {
            return false;
        }
        self.bytes.set(self.bytes.get() + scan_at::cost_of(row));
        if self.bytes.get() > BYTES_MAX {
            // This scan may be far ahead of the others. They may read as much again before they lower the name.
            self.bytes.set(0);
            self.last_name.replace(Some(Bytes::copy_from_slice(name)));
        }
        true
    }
}

impl Read for Limited<'_> {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.stored.get(space, key)
    }

    fn scan<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        let rows = self.stored.scan(space, from, to);
        Box::new(rows.take_while(|it| it.as_ref().map_or(true, |(key, row)| self.admits(key, row))))
    }

    fn last(
        &self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<(Bytes, Bytes)>, ViewError> {
        self.stored.last(space, from, to)
    }
}

#[cfg(test)]
mod tests {
    use crate::alone::{inline, path, put};
    use crate::plan::pins_tests::{Rig, create, remove};
    use crate::read::{At, list};
    use dfs_wire::v1::{self, mutate::Op};
    use xxhash_rust::xxh3::xxh3_64;

    /// Writes and removes random files, later also in a branch. Returns that branch.
    fn change_files(rig: &mut Rig) -> u64 {
        let mut branch = 0;
        for step in 0..400u32 {
            if step == 100 {
                branch = rig.act(create("branch/b", 0));
            }
            let [name, kind, tree, ..] = xxh3_64(&step.to_le_bytes()).to_le_bytes();
            let name = (name % 40).to_string();
            let mut change = if kind < 100 {
                remove(&name)
            } else {
                put(&name, inline(&[kind]))
            };
            if let Op::Remove(v1::Remove { path: Some(at), .. })
            | Op::Commit(v1::Commit { path: Some(at), .. }) = &mut change
            {
                at.tree = if tree < 64 { branch } else { 0 };
            }
            let _ = rig.alone.act(change); // some names are missing
        }
        branch
    }

    #[test]
    fn a_scan_that_looks_far_ahead_does_not_stop_the_others_at_once() {
        let rig = Rig::new();
        let limited = super::Limited::new(rig.alone.snapshot());
        let admits =
            |name: &[u8], bytes| limited.admits(&super::keys::entry(0, 1, name), &vec![0; bytes]);
        assert!(admits(b"y", super::BYTES_MAX) && !admits(b"z", 0));
        assert!(admits(b"a", 0) && admits(b"b", 0));
        assert!(admits(b"c", super::BYTES_MAX) && !admits(b"d", 0));
    }

    #[test]
    fn pages_that_end_early_add_up_to_the_whole_listing() {
        let mut rig = Rig::new();
        let branch = change_files(&mut rig);
        let (state, mut empty_pages) = (rig.alone.snapshot(), 0);
        for lsn in (5..=state.stamp.lsn).rev().step_by(9) {
            for tree in [0, branch].into_iter().filter(|tree| *tree <= lsn) {
                let (at, path) = (
                    At::lsn(state, lsn).unwrap(),
                    path("").map(|it| v1::Path { tree, ..it }),
                );
                let mut request = v1::ListRequest {
                    path,
                    ..v1::ListRequest::default()
                };
                let (whole, mut entries) = (list(at, &request).unwrap(), Vec::new());
                request.may_end_early = true;
                loop {
                    let page = list(at, &request).unwrap();
                    empty_pages += usize::from(page.more && page.entries.is_empty());
                    entries.extend(page.entries);
                    if !page.more {
                        break;
                    }
                    assert!(page.searched_name > request.after_name);
                    request.after_name = page.searched_name;
                }
                assert_eq!((entries, false), (whole.entries, whole.more));
            }
        }
        assert!(empty_pages > 100, "{empty_pages}");
    }
}
