//! Writes extent files again that somebody has removed. The unit can still read them, and reports their copies, but its
//! next start would not find them.
//!
//! No sync of a removed file succeeds, so nothing more is acknowledged in it. Its copy is like a file after a crash.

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

/// The numbers of removed files that have a name again.
#[derive(Default)]
pub(crate) struct WrittenAgain {
    /// An attempt may be cancelled. The next one then uses the same file.
    begun: Vec<u32>,
    durable: Vec<u32>,
}

impl Extents {
    /// Ends the role once all removed files are written, so that it opens these. Until then it serves the removed ones,
    /// which may have the last copy of something.
    pub(crate) async fn watch_files(self: Arc<Self>) {
        loop {
            self.env.sleep(LOOK_EVERY).await;
            match self.write_removed().await {
                Ok(0) => {}
                Ok(_) => {
                    let why = "extent files were removed while they were in use; the unit has written them again";
                    return self.failure.set(why.to_owned());
                }
                Err(error) => {
                    tracing::error!(
                        unit_id = self.unit_id,
                        %error,
                        "a removed extent file cannot be written again: drain this unit before it stops"
                    );
                    self.env.sleep(AGAIN).await;
                }
            }
        }
    }

    /// The last attempt, before the end of the role closes the files.
    pub(crate) async fn save_removed(&self) {
        if let Err(error) = self.write_removed().await {
            tracing::error!(unit_id = self.unit_id, %error, "the copies in a removed extent file are lost");
        }
    }

    /// Returns how many files were written since the role began.
    async fn write_removed(&self) -> io::Result<usize> {
        let mut written = self.written_again.lock().await;
        let mut files = self.files.lock().clone();
        files.retain(|file_no, _| !written.durable.contains(file_no));
        let find = move || Vec::from_iter(files.into_iter().filter(|(_, it)| it.file.is_removed()));
        let mut outcome = Ok(());
        for (file_no, found) in self.env.blocking(find).await {
            // The unit forgets a file before it removes it itself.
            if self.files.lock().contains_key(&file_no) {
                match self
                    .write_again(file_no, &*found.file, &mut written.begun)
                    .await
                {
                    Ok(()) => written.durable.push(file_no),
                    failed => outcome = failed,
                }
            }
        }
        outcome.map(|()| written.durable.len())
    }

    async fn write_again(
        &self,
        file_no: u32,
        removed: &dyn DiskFile,
        begun: &mut Vec<u32>,
    ) -> io::Result<()> {
        let (len, space) = (removed.len().await?, self.disk.space().await?);
        if !takes_bytes(space.total, space.available, len) {
            return Err(ErrorKind::StorageFull.into());
        }
        let name = &file_name(file_no);
        let mode = match begun.contains(&file_no) {
            true => OpenMode::OpenOrCreate,
            false => OpenMode::CreateNew,
        };
        let new = self.disk.open(name, mode).await?;
        begun.push(file_no);
        tracing::warn!(
            unit_id = self.unit_id,
            name,
            len,
            "writing a removed extent file again: keep this unit running"
        );
        if let Err(error) = self.copy_file(removed, &*new, len).await {
            self.disk.remove(name).await?;
            begun.retain(|it| *it != file_no);
            return Err(error);
        }
        self.disk.sync_dir().await
    }

    async fn copy_file(&self, from: &dyn DiskFile, to: &dyn DiskFile, len: u64) -> io::Result<()> {
        to.set_len(len).await?;
        for at in (0..len).step_by(PIECE_BYTES) {
            let piece = from.read_at(at, PIECE_BYTES).await?;
            // Deleted extents stay holes.
            if piece.iter().any(|byte| *byte != 0) {
                self.loads.direct_io.write(to, at, vec![piece]).await?;
            }
        }
        to.sync_data().await
    }
}
