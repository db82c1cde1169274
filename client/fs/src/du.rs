//! Sums up everything below a path.

use dfs_wire::Refusal;
use futures::TryStreamExt;

use crate::address::Address;
use crate::entry::{Entry, Kind, Seen};
use crate::fs::Fs;
use crate::when::When;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub files: u64,
    /// The number of directories, including the one at the path.
    pub directories: u64,
    pub symlinks: u64,
    /// The size of all contents. A file counts once for each of its names. Holes count too, so the sum stops at the
    /// largest number.
    pub bytes: u64,
}

impl Usage {
    pub fn add(&mut self, entry: &Entry) {
        match entry.kind {
            Kind::File => self.files += 1,
            Kind::Directory => self.directories += 1,
            Kind::Symlink => self.symlinks += 1,
        }
        if entry.kind == Kind::File {
            self.bytes = self.bytes.saturating_add(entry.size);
        }
    }
}

impl Fs {
    pub async fn du(&self, at: &Address, when: When) -> Result<Seen<Usage>, Refusal> {
        self.as_one("du", Box::pin(self.add_up(at, when))).await
    }

    async fn add_up(&self, at: &Address, when: When) -> Result<Seen<Usage>, Refusal> {
        let moment = self.resolve(when).await?;
        let root = self.stat(at, moment.when()).await?;
        let mut usage = Usage::default();
        usage.add(&root);
        if root.is_directory() {
            let mut walk = self.walk_deep(at, moment.when(), usize::MAX);
            while let Some(reached) = walk.try_next().await? {
                usage.add(&reached.walked.entry);
            }
        }
        Ok(root.map(|_| usage))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_wire::v1;

    #[test]
    fn holes_beyond_all_numbers_stop_at_the_largest() {
        let sparse = Entry::from_wire(v1::Entry {
            kind: v1::Kind::File as i32,
            size: u64::MAX / 2 + 1,
            ..v1::Entry::default()
        });
        let sparse = sparse.expect("a file");
        let mut usage = Usage::default();
        usage.add(&sparse);
        usage.add(&sparse);
        assert_eq!((usage.files, usage.bytes), (2, u64::MAX));
    }
}
