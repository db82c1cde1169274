//! Loads a piece of an extent from any member of its group, until the time-out.

use std::sync::Arc;

use bytes::Bytes;
use dfs_wire::{Code, Refusal};

use crate::coding::Scheme;
use crate::extents::{Shared, stopped};
use crate::failures::Unserved;
use crate::load::Piece;
use crate::{copies, halves, shards};

/// If all holders are away, the reader waits for this share of the time-out before it names them: 10 s by default. A
/// unit that restarts is away for less.
const AWAY_SHARE: u32 = 3;

/// Loads the piece from any member that can serve it. Returns `Lost` if every member is Dead or says that it cannot
/// serve one of its blocks. Knows nothing of compression.
pub(crate) async fn load_stored(
    shared: Arc<Shared>,
    piece: Piece,
    file: Option<Arc<str>>,
) -> Result<Vec<Bytes>, Refusal> {
    let begun = shared.env.now();
    let deadline = begun + shared.config.timeout;
    for round in 0.. {
        if shared.env.is_crashed() {
            break; // the client was closed, and nothing ends waits for late units any more
        }
        let unserved = match ask_all(&shared, &piece, round > 0).await {
            Ok(bytes) => return Ok(bytes),
            Err(unserved) => unserved,
        };
        let halved = match unserved.may_halve {
            true => Box::pin(halves::load(&shared, &piece, unserved, round > 0, begun)).await,
            false => Err(unserved),
        };
        let unserved = match halved {
            Ok(bytes) => return Ok(bytes),
            Err(unserved) => unserved,
        };
        let Unserved {
            refusal,
            away,
            is_damaged,
            ..
        } = unserved;
        if refusal.code() == Code::Denied {
            return Err(refusal); // only the caller can get another capability
        }
        let waited = shared.env.now().saturating_duration_since(begun);
        // The cached list of the group may be out of date. Only a fresh list can prove that the piece is lost or its
        // holders are away.
        let last = round > 0
            && (!refusal.is_retryable() || (away && waited >= shared.config.timeout / AWAY_SHARE));
        if last || !shared.loads.grants_retry(round, deadline) {
            return Err(match file.filter(|_| is_damaged) {
                Some(file) => refusal.advice(write_again(&file)),
                None => refusal,
            });
        }
        shared.pause(round).await;
    }
    Err(stopped())
}

/// Advises how to repair a file if no unit has an intact copy. The command has no path, because the name lacks the
/// cluster, the branch and the moment, and so might be that of a healthy file.
pub(crate) fn write_again(file: &str) -> String {
    format!(
        "On a mirror, fetch it again with dfsctl repl verify NAME --repair. Otherwise, if this is the present version of {file}, write it again in the same cluster and branch: dfsctl put --skip never LOCAL ADDRESS"
    )
}

async fn ask_all(shared: &Shared, piece: &Piece, refresh: bool) -> Result<Vec<Bytes>, Unserved> {
    let holders = shared
        .placement
        .holders(piece.extent.group, refresh)
        .await?;
    if let Some(scheme) = Scheme::of(&holders.group)? {
        return shards::load(shared, piece, &holders, scheme, refresh).await;
    }
    copies::load(shared, piece, holders, refresh).await
}
