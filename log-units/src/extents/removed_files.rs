//! Writes extent files again that somebody has removed. The unit can still read them, and reports their copies, but its
//! next start would not find them.
//!
//! No sync of a removed file succeeds, so nothing more is acknowledged in it. Its copy is like a file after a crash.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use dfs_env::{DiskFile, OpenMode};
use dfs_rpc::room::takes_bytes;

use crate::extents::open::file_name;
use crate::extents::store::Extents;

/// A look takes one system call for each file, and does not use the device.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// The wait after a file could not be written.
const AGAIN: Duration = Duration::from_secs(60);
const PIECE_BYTES: usize = 1 << 20;

impl Extents {
    /// Ends the role once all removed files are written, so that it opens these. Until then it serves the removed ones,
    /// which may have the last copy of something.
    pub(crate) async fn watch_files(self: Arc<Self>) {
        let mut written = BTreeSet::new();
        loop {
            self.env.sleep(LOOK_EVERY).await;
            if let Err(error) = self.write_removed(&mut written).await {
                tracing::error!(
                    unit_id = self.unit_id,
                    %error,
                    "a removed extent file cannot be written again: drain this unit before it stops"
                );
                self.env.sleep(AGAIN).await;
            } else if !written.is_empty() {
                let why = "extent files were removed while they were in use; the unit has written them again";
                return self.failure.set(why.to_owned());
            }
        }
    }

    async fn write_removed(&self, written: &mut BTreeSet<u32>) -> io::Result<()> {
        loop {
            let mut files = self.files.lock().clone();
            files.retain(|file_no, _| !written.contains(file_no));
            let find = move || files.into_iter().find(|(_, it)| it.file.is_removed());
            let Some((file_no, found)) = self.env.blocking(find).await else {
                return Ok(());
            };
            // The unit forgets a file before it removes it itself.
            if self.files.lock().contains_key(&file_no) {
                self.write_again(&file_name(file_no), &*found.file).await?;
                written.insert(file_no);
            }
        }
    }

    async fn write_again(&self, name: &str, removed: &dyn DiskFile) -> io::Result<()> {
        let (len, space) = (removed.len().await?, self.disk.space().await?);
        if !takes_bytes(space.total, space.available, len) {
            return Err(ErrorKind::StorageFull.into());
        }
        let new = self.disk.open(name, OpenMode::CreateNew).await?;
        if let Err(error) = copy(removed, &*new, len).await {
            self.disk.remove(name).await?;
            return Err(error);
        }
        self.disk.sync_dir().await
    }
}

async fn copy(from: &dyn DiskFile, to: &dyn DiskFile, len: u64) -> io::Result<()> {
    to.set_len(len).await?;
    for at in (0..len).step_by(PIECE_BYTES) {
        let piece = from.read_direct(at, PIECE_BYTES).await?;
        // Deleted extents stay holes.
        if piece.iter().any(|byte| *byte != 0) {
            to.write_direct(at, vec![piece]).await?;
        }
    }
    to.sync_data().await
}
