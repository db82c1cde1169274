//! Lists the signed checkpoints of the log, and asks for a new one (FOLD-Z2).

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};

use crate::entry::Seen;
use crate::fs::Fs;

const WHAT: &str = "checkpoints";

impl Fs {
    /// Returns at most `limit` checkpoints that end at this LSN or later, and the keys that have signed any. Only an empty
    /// answer says that there are no more. A materializer that does not know the request refuses it with `Mismatch`.
    pub async fn checkpoints(
        &self,
        from_lsn: u64,
        limit: u32,
    ) -> Result<Seen<v1::Checkpoints>, Refusal> {
        let op = Op::Checkpoints(v1::CheckpointsRequest { from_lsn, limit });
        self.ask(WHAT, op, checkpoints_of).await
    }

    /// Lets the primary sign the log at least through this LSN, and returns its public key. With 0 it signs nothing. If the
    /// time is not enough, the next call continues.
    pub async fn sign_log(&self, through_lsn: u64) -> Result<v1::Checkpoints, Refusal> {
        let op = Op::SignLog(v1::SignLog { through_lsn });
        match self.shared.dialog.read_patiently(op).await {
            Ok(answer) => {
                let found = answer.body.and_then(checkpoints_of);
                found.ok_or_else(|| crate::ops::unexpected_answer(WHAT))
            }
            Err(refusal) => Err(Box::pin(self.explain_unknown(WHAT, None, refusal)).await),
        }
    }
}

fn checkpoints_of(body: Body) -> Option<v1::Checkpoints> {
    match body {
        Body::Checkpoints(checkpoints) => Some(checkpoints),
        _ => None,
    }
}
