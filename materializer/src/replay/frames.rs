//! Reads the records of a frame without folding it.
use std::collections::BTreeSet;

use dfs_log::FrameAt;
use dfs_wire::frame::FrameDraft;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

use crate::fold::FoldFrame;
use crate::state::extent_groups::without_group;

/// Returns each extent once that the records of a frame give to files, as a reference to all its stored bytes. The
/// references have no group, because extents move (FOLD-B8).
///
/// A state needs no other extents than those of an earlier state and of the frames since. A copy of a file names
/// extents again, and those of a void frame may never come into use.
///
/// # Errors
/// CORRUPT if a record cannot be decoded. MISMATCH if it has a mutation of a newer build.
pub fn extents_of(at: &FrameAt) -> Result<Vec<v1::ExtentRef>, Refusal> {
    Ok(placed_extents_of(at)?.iter().map(without_group).collect())
}

/// Does the same with the group that first names each extent. It counts unless the block map has the extent (FOLD-B7).
pub fn placed_extents_of(at: &FrameAt) -> Result<Vec<v1::ExtentRef>, Refusal> {
    let (mut extents, mut seen) = (Vec::new(), BTreeSet::new());
    for mutation in records(at)?.into_iter().flat_map(|record| record.mutations) {
        let content = match mutation.kind {
            Some(Kind::Made(made)) => made.content,
            Some(Kind::ContentSet(set)) => set.content,
            Some(Kind::Spliced(spliced)) => spliced.content,
            Some(_) => None,
            None => {
                let why = "it has a kind of mutation that this build does not know";
                return Err(Refusal::new(Code::Mismatch, name(at), why).advice("Run a newer build"));
            }
        };
        for extent in content.unwrap_or_default().extents {
            if extent
                .extent
                .is_some_and(|id| seen.insert((id.session, id.counter)))
            {
                extents.push(extent.as_stored());
            }
        }
    }
    Ok(extents)
}

pub(super) fn records(at: &FrameAt) -> Result<Vec<v1::Record>, Refusal> {
    let bodies = at.frame.records().map_err(|e| unreadable(at, e))?;
    let records = bodies.into_iter().map(v1::Record::decode);
    records
        .collect::<Result<_, _>>()
        .map_err(|e| unreadable(at, e))
}

/// Returns the frame without its records after `lsn`. Guards decide about a frame before its first record (FOLD-G3), so
/// the others have the same effects as in the whole frame.
pub(crate) fn up_to(at: FrameAt, lsn: u64) -> Result<FoldFrame, Refusal> {
    let frame = if at.last_lsn() <= lsn {
        at.frame
    } else {
        let mut records = at.frame.records().map_err(|e| unreadable(&at, e))?;
        records.truncate((lsn + 1 - at.first_lsn) as usize);
        let header = at.frame.header;
        let draft = FrameDraft {
            tags: header.tags,
            guards: header.guards,
            order: header.order,
            privileged: header.privileged,
            records,
        };
        draft.freeze(header.lane, header.first_idx, header.chain)
    };
    Ok(FoldFrame {
        first_lsn: at.first_lsn,
        log_time_us: at.log_time_us,
        cut_seq: at.cut_seq,
        frame,
    })
}

fn name(at: &FrameAt) -> String {
    format!("frame at LSN {}", at.first_lsn)
}

fn unreadable(at: &FrameAt, why: impl std::fmt::Display) -> Refusal {
    Refusal::new(Code::Corrupt, name(at), why.to_string())
}
