//! Checks the two requests of a restore before they are proposed (LOG-Y1, LOG-Y2).
use super::open_lane;
use super::register::NONCE_BYTES;
use crate::board::Seen;
use dfs_rpc::caller::{Authentication, Caller};
use dfs_wire::format::LINEAGE;
use dfs_wire::{Code, Refusal, v1};

const WHAT: &str = "cannot restore into this cluster";
/// The most promotions and restores of a log, because every Base carries all of them.
const PARTS_MAX: usize = 1_024;
/// No log reaches this LSN, cut or time, so that they can always be raised.
const NUMBER_MAX: u64 = 1 << 62;

/// LOG-M3: refuses the state of a journal that was opened again since. `next_lsn` is the end that was folded, or 0.
///
/// An open journal is refused also with this end, because a cut and the closing may be on their way through Raft.
pub(super) fn check_journal(seen: &Seen, next_lsn: u64) -> Result<(), Refusal> {
    let order = &seen.order;
    let has_changed = |mirror: &v1::Mirror| !mirror.is_closed || order.next_lsn != next_lsn;
    if next_lsn == 0 || !order.mirror.as_ref().is_some_and(has_changed) {
        return Ok(());
    }
    let why = "the mirror has followed its source again in the meantime";
    Err(Refusal::new(
        Code::Conflict,
        "cannot promote this state",
        why,
    ))
}

/// Refuses a state that this cluster could not serve.
pub(super) fn admit(
    seen: &Seen,
    caller: &Caller,
    origin: &v1::RestoreOrigin,
) -> Result<(), Refusal> {
    let order = &seen.order;
    let is_valid = origin.cluster_id.len() == NONCE_BYTES
        && origin.journal_next_lsn == 0
        && (1..NUMBER_MAX).contains(&origin.lsn)
        && origin.cut_seq.max(origin.log_time_us) < NUMBER_MAX;
    if !is_valid {
        return Err(Refusal::new(Code::Invalid, WHAT, "the state is not valid"));
    }
    if origin.cluster_id[..] == order.cluster_id[..] {
        return Err(Refusal::new(Code::Exists, WHAT, "the state is its own"));
    }
    if order.format < LINEAGE {
        let why = format!(
            "it uses data format {}, and a restore needs {LINEAGE}",
            order.format
        );
        return Err(
            Refusal::new(Code::State, WHAT, why).advice("Run this build in all its processes")
        );
    }
    // Members without certificates would refuse each other as soon as they have the table of users.
    if origin.requires_certificates && caller.authentication() == Authentication::Asserted {
        let why =
            "the state requires credentials, and this call was made without a member's certificate";
        let advice = "Start a new cluster with tls.enabled = true, and connect with the files in the directory \
                      `security` of one of its processes";
        return Err(Refusal::new(Code::State, WHAT, why).advice(advice));
    }
    let placed = seen.sight().place(order.redundancy, &[]);
    placed.map_err(|few| open_lane::refusal("the log of the restored cluster", few))?;
    Ok(())
}

/// Does the same at the end, and checks the lineage.
pub(super) fn admit_end(
    seen: &Seen,
    caller: &Caller,
    finished: &v1::RestoreFinished,
) -> Result<(), Refusal> {
    let origin = finished.origin.clone().unwrap_or_default();
    let is_valid = finished.lineage.as_ref().is_some_and(|lineage| {
        let fits = |part: &v1::LineagePart| part.cluster_id.len() == NONCE_BYTES;
        lineage.parts.len() <= PARTS_MAX
            && lineage.parts.iter().all(fits)
            && lineage.cluster_id() == &origin.cluster_id[..]
    });
    match is_valid {
        true => admit(seen, caller, &origin),
        false => Err(Refusal::new(
            Code::Invalid,
            WHAT,
            "the lineage is not valid",
        )),
    }
}
