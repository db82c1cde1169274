//! Loads a piece in halves if several copies or shards are damaged, because they may be damaged in different blocks.
//!
//! A unit fails a whole request if one block is damaged. So a range that fails is halved, down to one block or one row
//! of cells. This takes fewer than two loads for each of these, and ends at the first one that cannot be loaded.

use bytes::Bytes;
use dfs_wire::limits::BLOCK_BYTES;
use dfs_wire::{Code, Refusal};
use tokio::time::Instant;

use crate::coding::Scheme;
use crate::extents::{Shared, stopped};
use crate::failures::Unserved;
use crate::load::Piece;
use crate::{copies, shards};

/// Returns exactly the bytes of `piece`, which has just failed with `unserved`. Halves no range after the time-out,
/// which counts from `started`. `refresh`: the cached list of holders is fresh.
pub(crate) async fn load(
    shared: &Shared,
    piece: &Piece,
    unserved: Unserved,
    refresh: bool,
    started: Instant,
) -> Result<Vec<Bytes>, Unserved> {
    let holders = shared.placement.holders(piece.extent.group, false).await?;
    let scheme = Scheme::of(&holders.group)?;
    let step = scheme.map_or(1, Scheme::data) * BLOCK_BYTES as u32;
    // The ranges that are still to be loaded, the next one at the end.
    let (mut left, mut bytes) = (Vec::<Piece>::new(), Vec::<Bytes>::new());
    let mut failed = Some((piece.clone(), unserved));
    loop {
        if shared.env.is_crashed() {
            return Err(stopped().into());
        }
        if let Some((range, unserved)) = failed.take() {
            let Some((first, second)) = halve(&range, step).filter(|_| unserved.may_halve) else {
                return Err(unserved);
            };
            if shared.env.now().saturating_duration_since(started) >= shared.config.timeout {
                return Err(out_of_time(piece, &unserved.refusal).into());
            }
            left.extend([second, first]);
        }
        let Some(range) = left.pop() else {
            break;
        };
        let loaded = match scheme {
            Some(scheme) => shards::load(shared, &range, &holders, scheme, refresh).await,
            None => copies::load(shared, &range, holders.clone(), refresh).await,
        };
        match loaded {
            Ok(more) => bytes.extend(more),
            Err(unserved) => failed = Some((range, unserved)),
        }
    }
    if scheme.is_some() {
        shards::check_whole(piece, &bytes)?;
    }
    Ok(bytes)
}

/// Cuts a piece at a multiple of `step` near its middle. `None`: no such multiple lies within it.
fn halve(piece: &Piece, step: u32) -> Option<(Piece, Piece)> {
    let end = piece.offset + piece.length;
    let (first, last) = (piece.offset / step, end.saturating_sub(1) / step);
    let middle = (first + last).div_ceil(2) * step;
    let part = |from: u32, to: u32| Piece {
        offset: from,
        length: to - from,
        ..piece.clone()
    };
    (first < last).then(|| (part(piece.offset, middle), part(middle, end)))
}

/// The piece is not known to be lost, so the refusal must not say so.
fn out_of_time(piece: &Piece, last: &Refusal) -> Refusal {
    let why = format!(
        "the time ran out while its intact blocks were collected: {}",
        last.get().why
    );
    Refusal::new(Code::Unavailable, piece.name(), why)
}
