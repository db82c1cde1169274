//! Returns void frames: the records of the log that had no effect. This is for clients that read the log themselves
//! (FOLD-G5).

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};

use crate::entry::Seen;
use crate::fs::Fs;

impl Fs {
    /// Returns the void frames in [`from_lsn`, `until_lsn`), as far as they are known. A materializer that does not
    /// know the request refuses it with `Mismatch`.
    pub async fn voids(&self, from_lsn: u64, until_lsn: u64) -> Result<Seen<v1::Voids>, Refusal> {
        let request = v1::VoidsRequest {
            from_lsn,
            until_lsn,
        };
        let voids = self.ask("void frames", Op::Voids(request), |body| match body {
            Body::Voids(voids) => Some(voids),
            _ => None,
        });
        voids.await
    }
}
