//! Truncates a file, or extends it with zeros.

use dfs_wire::v1::mutate;
use dfs_wire::{Refusal, v1};

use crate::address::Address;
use crate::entry::Committed;
use crate::fs::Fs;
use crate::ops::append::TRIES_MAX;

impl Fs {
    /// Changes the size of a file; 0 empties it. Beyond the old end there are zeros. If the result is too large for
    /// the record, the zeros are a hole, which takes no space. The client then first moves the file to extents, with
    /// a record of its own that changes no byte of the file. The size is at most
    /// [`dfs_wire::limits::FILE_BYTES_MAX`].
    pub async fn truncate(&self, at: &Address, size: u64) -> Result<Committed, Refusal> {
        self.as_one("truncate", Box::pin(self.cut_or_move(at, size)))
            .await
    }

    async fn cut_or_move(&self, at: &Address, size: u64) -> Result<Committed, Refusal> {
        let mut fs = self.clone().for_upload();
        for _ in 1..TRIES_MAX {
            match fs.cut(at, size).await {
                Err(refusal) if !self.needs_extents(&refusal).await => return Err(refusal),
                // Without the dry run, the file would be moved first.
                Err(_) if self.dry_run => return Ok(Committed::default()),
                Err(_) => {}
                done => return done,
            }
            fs = fs.move_to_extents(at).await?;
        }
        fs.cut(at, size).await
    }

    async fn cut(&self, at: &Address, size: u64) -> Result<Committed, Refusal> {
        let truncate = |at: Address| {
            let truncate = v1::Truncate {
                path: Some(at.to_wire()),
                size,
            };
            async move { self.mutate(&at, mutate::Op::Truncate(truncate)).await }
        };
        self.at_end_of_links(at, truncate).await
    }
}
