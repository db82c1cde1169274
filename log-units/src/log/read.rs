//! Returns one frame from memory, or reads it from the disk and verifies it.

use std::sync::Arc;

use dfs_segment::Position;
use dfs_wire::frame::Frame;

use crate::log::ledger::Ledger;
use crate::unit::lane::Held;

/// The reason why there is no frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    /// The frame was replaced after it was looked up. The present one is not damaged.
    SetAside,
    /// The frame was trimmed after it was looked up.
    Trimmed,
    /// The data differs from what was written. It is marked as damaged, and fetched from another unit (LOG-U7).
    Damaged,
}

/// LOG-U7: reads a frame, and compares it with its own checksums and with the index.
pub(crate) async fn read_back(ledger: &Ledger, lane: u64, held: &Held) -> Result<Arc<Frame>, Lack> {
    let kept = ledger.cache.get(lane, held.end_idx(), held.chain_after());
    if let Some(frame) = kept {
        ledger.metrics.cache_hits.add(1);
        return Ok(frame);
    }
    ledger.metrics.cache_misses.add(1);
    let position = held.position().or_else(|| position_now(ledger, lane, held));
    let position = position.ok_or(Lack::SetAside)?;
    let why = match read(ledger, position, held.len()).await {
        Ok(frame) if is_held(&frame, lane, held) => return Ok(Arc::new(frame)),
        Ok(_) => "there is another frame".to_string(),
        Err(_) if is_trimmed(ledger, lane, held) => return Err(Lack::Trimmed),
        Err(why) => why,
    };
    mark_damaged(ledger, lane, held, position, &why);
    Err(Lack::Damaged)
}

/// Marks a frame whose bytes at this position are not those that were written.
pub(crate) fn mark_damaged(ledger: &Ledger, lane: u64, held: &Held, position: u64, why: &str) {
    let (first_idx, end_idx) = (held.first_idx(), held.end_idx());
    tracing::error!(lane, first_idx, end_idx, why, "read a frame back");
    ledger.state.lock().forget_held(lane, held, position);
    ledger.now_readable(); // the repair task waits for this, too
    ledger.now_tellable();
}

fn is_trimmed(ledger: &Ledger, lane: u64, held: &Held) -> bool {
    let state = ledger.state.lock();
    let lane = state.lane(lane);
    lane.is_none_or(|lane| held.end_idx() <= lane.begin_idx())
}

/// Returns the position of a frame that was written and has left the cache since it was looked up.
fn position_now(ledger: &Ledger, lane: u64, held: &Held) -> Option<u64> {
    let state = ledger.state.lock();
    let now = state.lane(lane)?.frame_holding(held.first_idx())?;
    let same = now.end_idx() == held.end_idx() && now.chain_after() == held.chain_after();
    now.position().filter(|_| same)
}

async fn read(ledger: &Ledger, position: u64, len: u32) -> Result<Frame, String> {
    let read = ledger
        .reader
        .read_sized(Position(position), len as usize)
        .await;
    let entry = read.map_err(|e| e.to_string())?;
    Frame::parse(entry.bytes).map_err(|e| e.to_string())
}

pub(crate) fn is_held(frame: &Frame, lane: u64, held: &Held) -> bool {
    frame.header.lane == lane
        && frame.end_idx() == held.end_idx()
        && frame.chain_after() == held.chain_after()
}
