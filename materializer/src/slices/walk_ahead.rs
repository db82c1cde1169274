//! Lets a plan that walks a tree ask for the entries of many directories with one fetch (FOLD-D4).
use crate::state::values::DirectoryValue;
use crate::state::{keys, rows, slices};
use crate::view::{Keyspace, Read, Scan, ViewError};
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

const HEAD: Keyspace = Keyspace::Head;

/// Repeats a walk that has lacked entries. Where it lacks them, it now continues with the subdirectories, which every
/// store has. So its result is wrong, but the lender has noted the directories of about this many files.
pub(crate) fn walk_ahead<T>(state: &dyn Read, files: u32, walk: impl FnOnce(&dyn Read) -> T) {
    if let Some(own) = state.own_rows() {
        let files_left = Cell::new(files.into());
        walk(&Ahead {
            state,
            own,
            files_left,
            skipped: RefCell::default(),
        });
    }
}

struct Ahead<'a> {
    state: &'a dyn Read,
    own: &'a dyn Read,
    files_left: Cell<u64>,
    /// The directories that the lender has noted. A walk returns to them after each subdirectory.
    skipped: RefCell<BTreeSet<u64>>,
}

impl Ahead<'_> {
    /// Returns `None` if the walk may end among the files of this directory.
    fn skip_files(&self, inode: u64) -> Option<()> {
        let row = rows::current::<DirectoryValue>(self.own, HEAD, &keys::own(0, inode)).ok()??;
        let files = row.value.children.saturating_sub(row.value.subdirectories);
        self.files_left
            .set(self.files_left.get().checked_sub(files)?);
        self.skipped.borrow_mut().insert(inode);
        Some(())
    }

    fn subdirectories(&self, from: &[u8], to: &[u8]) -> Scan<'_> {
        Box::new(self.own.scan(HEAD, from, to).filter(|it| {
            !it.as_ref()
                .is_ok_and(|(key, row)| slices::is_divided(HEAD, key, row) == Ok(true))
        }))
    }
}

impl Read for Ahead<'_> {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.state.get(space, key)
    }

    fn scan<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        if space != HEAD {
            return self.state.scan(space, from, to);
        }
        let inode = keys::parent_of(from);
        if self.skipped.borrow().contains(&inode) {
            return self.subdirectories(from, to);
        }
        let mut rows = self.state.scan(space, from, to);
        let (mut from, to) = (Bytes::copy_from_slice(from), to.to_vec());
        Box::new(std::iter::from_fn(move || match rows.next()? {
            Err(ViewError::SliceAway(_)) if self.skip_files(inode).is_some() => {
                rows = self.subdirectories(&from, &to);
                rows.next()
            }
            row => Some(row.inspect(|(key, _)| from = slices::only(key).end)),
        }))
    }

    fn last(
        &self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<(Bytes, Bytes)>, ViewError> {
        self.state.last(space, from, to)
    }
}

#[cfg(test)]
mod tests {
    use crate::alone::{Alone, inline, make, put};
    use crate::plan::{Planning, carry};
    use crate::slices::counted::{answer, bare};
    use crate::slices::{Borrowed, joined};
    use dfs_wire::format::FORMAT;
    use dfs_wire::v1::{self, mutation::Kind};
    use std::sync::Arc;

    /// Returns the number of ranges in each fetch for a count of this many entries.
    fn fetches(alone: &Alone, entries: u32) -> Vec<usize> {
        let count = [Kind::TotalsCounted(v1::TotalsCounted {
            directory: 1,
            entries,
        })];
        let (whole, overlay) = (alone.snapshot(), &alone.overlay);
        let (borrowed, mut fetches) = (Arc::new(Borrowed::default()), Vec::new());
        let cold = joined(bare(whole), borrowed.clone());
        let carried = |folded| carry::entries(Planning { overlay, folded }, count.iter());
        while carried(&cold) != carried(whole) {
            let fetch = borrowed.take_missed(0).unwrap();
            let pages = fetch
                .wanted
                .iter()
                .map(|it| answer(&whole.part(), it).unwrap());
            borrowed.add(&fetch, pages.collect());
            fetches.push(fetch.wanted.len());
        }
        fetches
    }

    #[test]
    fn a_count_fetches_its_directories_together_and_few_others() {
        let mut alone = Alone::in_format(FORMAT);
        for directory in 0..20 {
            alone.act(make(&directory.to_string())).unwrap();
            for file in 0..5 {
                alone
                    .act(put(&format!("{directory}/{file}"), inline(b"text")))
                    .unwrap();
            }
        }
        assert_eq!(fetches(&alone, 512), [21]);
        assert_eq!(fetches(&alone, 22), [6]);
    }
}
