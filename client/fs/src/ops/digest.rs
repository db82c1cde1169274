//! Computes a digest of everything that a replica has folded. It is equal on every replica (FOLD-X4).

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};

use crate::fs::Fs;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    pub lsn: u64,
    pub digest: u64,
    /// True if the materializer folded the log again to compute the digest.
    pub refolded: bool,
}

impl Fs {
    /// Returns the digest of the current state, or, with an LSN, folds the log again up to there. This takes longer
    /// the longer the log is, so choose a time-out to match.
    pub async fn digest(&self, at_lsn: Option<u64>) -> Result<Digest, Refusal> {
        let request = v1::DigestRequest {
            at_lsn: at_lsn.unwrap_or(0),
        };
        let op = Op::Digest(request);
        let answer = self.shared.dialog.read_patiently(op).await?;
        match answer.body {
            Some(Body::Digest(digest)) => Ok(Digest {
                lsn: digest.lsn,
                digest: digest.digest,
                refolded: digest.refolded,
            }),
            _ => Err(crate::ops::unexpected_answer("a digest")),
        }
    }

    /// Returns the digest of each slice on each of its running holders (FOLD-D9). They read all their entries for this, so
    /// choose a time-out to match.
    pub async fn slice_digests(&self) -> Result<v1::SliceDigests, Refusal> {
        let wanted = Some(v1::slice_request::Wanted::Digests(
            v1::SliceDigestsRequest {},
        ));
        let op = Op::Slices(Box::new(v1::SliceRequest { wanted }));
        if let Some(Body::Slices(body)) = self.shared.dialog.read_patiently(op).await?.body
            && let Some(v1::slice_answer::Answer::Digests(digests)) = body.answer
        {
            return Ok(digests);
        }
        Err(crate::ops::unexpected_answer("the digests of slices"))
    }
}
