//! Caches the directories that look-ups read in one state. Reads that are answered together often share their
//! directories, and to decode these takes longer than the rest of a stat.
use crate::state::values::EntryValue;
use dfs_wire::Refusal;
use std::sync::{Arc, OnceLock};

/// The entries are searched one by one. Further ones are read each time.
const ENTRIES_MAX: usize = 16;

/// It keeps rows and no decisions, so all users can share it.
#[derive(Default)]
pub(crate) struct DirectoryCache([OnceLock<Cached>; ENTRIES_MAX]);

struct Cached {
    tree: u64,
    parent: u64,
    name: Box<[u8]>,
    entry: Arc<EntryValue>,
}

impl DirectoryCache {
    pub(super) fn get_or_read(
        &self,
        tree: u64,
        parent: u64,
        name: &[u8],
        read: impl FnOnce() -> Result<Option<Arc<EntryValue>>, Refusal>,
    ) -> Result<Option<Arc<EntryValue>>, Refusal> {
        let is_wanted = |it: &&Cached| (it.parent, it.tree, &*it.name) == (parent, tree, name);
        if let Some(kept) = self.0.iter().map_while(OnceLock::get).find(is_wanted) {
            return Ok(Some(kept.entry.clone()));
        }
        let found = read()?;
        if let Some(entry) = &found
            && let Some(free) = self.0.iter().find(|place| place.get().is_none())
        {
            free.get_or_init(|| Cached {
                tree,
                parent,
                name: name.into(),
                entry: entry.clone(),
            });
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::{Arc, DirectoryCache, ENTRIES_MAX, EntryValue};

    #[test]
    fn each_place_has_its_own_entry_and_the_first_ones_are_read_once() {
        let (cache, mut reads) = (DirectoryCache::default(), 0);
        for inode in (0..27).chain(0..27) {
            let (tree, parent, name) = (inode % 3, inode / 3 % 3, [inode as u8 / 9]);
            let found = cache.get_or_read(tree, parent, &name, || {
                reads += 1;
                Ok(Some(Arc::new(EntryValue {
                    inode,
                    ..EntryValue::default()
                })))
            });
            assert_eq!(found.unwrap().unwrap().inode, inode);
        }
        assert_eq!(reads, 2 * 27 - ENTRIES_MAX);
    }
}
