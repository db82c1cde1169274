//! Returns void frames: the records of the log that had no effect. This is for clients that read the log themselves
//! (FOLD-G5).

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};

use crate::entry::Seen;
use crate::fs::Fs;
use crate::when::When;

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

    /// Returns the first LSN after the void frames that begin at `lsn`. A promotion may have left such frames before the
    /// beginning of its log (FOLD-Y6), and a reader that skips them misses nothing.
    pub async fn past_voids(&self, mut lsn: u64) -> Result<u64, Refusal> {
        let end = self.resolve(When::Head).await?.lsn + 1;
        loop {
            let known = self.voids(lsn, end).await?.value;
            match dfs_wire::frame::past_voids(lsn, &known.frames) {
                next if next > lsn => lsn = next,
                _ => return Ok(lsn),
            }
        }
    }
}
