//! Unit: receives Hello, and then Durable after each fdatasync. Sends Base and orders (LOG-D1).
use super::SequencerRole;
use super::halting::Halting;
use super::subscribe::answers;
use crate::board::{Board, Seen};
use crate::order::Order;
use crate::raft::Group;
use dfs_rpc::roles::{Answers, Requests};
use dfs_wire::v1::unit_report::Report;
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use std::sync::Arc;
use std::time::Duration;
use tracing::error;

/// The pause after a majority has not confirmed the leadership: one heartbeat.
const CONFIRM_AGAIN: Duration = Duration::from_millis(50);

impl SequencerRole {
    pub(super) async fn converse_with_unit(
        &self,
        mut reports: Requests<v1::UnitReport>,
    ) -> Result<Answers<v1::UnitOrder>, Refusal> {
        let first = reports.next().await.and_then(|report| report.report);
        let Some(Report::Hello(hello)) = first else {
            return Err(Refusal::new(
                Code::Invalid,
                "unit",
                "its first message is not a Hello",
            ));
        };
        let unit = hello.unit_id;
        let joined = self.leading("unit", |seen| {
            seen.note_return(&hello, self.board.now_us());
            admit(seen, &hello)?;
            check_past(&seen.order, &hello)?;
            if let Some(why) = judge(seen, &hello) {
                seen.memory.later_stamp.get_or_insert(why);
                return Ok(None);
            }
            let stream = seen.next_stream();
            Ok(Some((stream, self.board.join_unit(seen, &hello, stream))))
        })?;
        let Some((stream, orders)) = joined else {
            let (board, group) = (self.board.clone(), self.group().clone());
            self.inside(halt_unless_deposed(board, group, self.halting()))
                .await?;
            self.leading("unit", |_| Ok(()))?;
            return Err(Refusal::new(
                Code::Unavailable,
                "unit",
                "the leader has changed",
            ));
        };
        let board = self.board.clone();
        self.env
            .spawn("sequencer-unit", listen(board, unit, stream, reports));
        Ok(answers(orders, "connection of a unit to the sequencer"))
    }
}

/// LOG-U9: a leader that was deposed without knowing it also lacks cuts, but its directory is sound. Returns when this voter has
/// halted, or has lost its leadership.
async fn halt_unless_deposed(
    board: Arc<Board>,
    group: Group,
    halting: Halting,
) -> Result<(), Refusal> {
    let pending = |seen: &mut Seen| {
        let is_open = seen.leads && seen.went_back.is_none();
        seen.memory.later_stamp.clone().filter(|_| is_open)
    };
    while let Some(why) = board.with(pending) {
        let stands = |seen: &Seen| seen.memory.later_stamp.as_ref() == Some(&why);
        if !halting.halt_if_leading(&board, &group, &why, stands).await {
            board.env().sleep(CONFIRM_AGAIN).await;
        }
    }
    Ok(())
}

/// Accepts a unit only with its registered nonce, and only while it is not Dead.
fn admit(seen: &Seen, hello: &v1::UnitHello) -> Result<(), Refusal> {
    let what = format!("unit {}", hello.unit_id);
    let Some(unit) = seen.order.units.get(&hello.unit_id) else {
        return Err(Refusal::new(
            Code::Mismatch,
            what,
            "this cluster does not know it",
        ));
    };
    let member = seen.order.members.get(&unit.node_id);
    let node = hello.node.unwrap_or_default();
    let incarnation = member.map(|member| member.incarnation);
    if unit.removed && unit.nonce == hello.nonce {
        let id = hello.unit_id;
        let why = format!(
            "it was removed from the cluster; with the profile of that cluster, `dfsctl node restore unit/{id}` brings it back with its data"
        );
        let advice = "Keep its directory; if the unit must not come back, start its process without this directory";
        return Err(Refusal::new(Code::Mismatch, what, why).advice(advice));
    }
    let why = if unit.nonce != hello.nonce {
        "its directory is not the one that was registered (the nonce differs)"
    } else if unit.state() == v1::UnitState::Dead {
        "another directory is registered in its slot: register first"
    } else if (unit.node_id, incarnation) != (node.node_id, Some(node.incarnation)) {
        "its process has not registered since its last start: register first"
    } else {
        return Ok(());
    };
    Err(Refusal::new(Code::Mismatch, what, why))
}

/// Refuses a unit that has stamped LSNs above the end, but no newer cut: the log was promoted without it (decision
/// 0010). A promoted log has higher numbers of cuts, whereas a sequencer with an older directory knows fewer cuts than
/// the unit.
fn check_past(order: &Order, hello: &v1::UnitHello) -> Result<(), Refusal> {
    let stamp = hello.last_stamp.unwrap_or_default();
    let is_past = stamp.lsn >= order.next_lsn && stamp.cut_seq <= order.cut_seq;
    if !is_past || order.renewals.is_empty() {
        return Ok(());
    }
    let what = format!("unit {}", hello.unit_id);
    let why = "the sequencer was recovered without this unit, so the log has other records than this directory";
    let advice = "Keep this directory, and start the process with another, empty one";
    Err(Refusal::new(Code::Mismatch, what, why).advice(advice))
}

/// LOG-U9: returns why the log has gone back, if the unit has stamped LSNs above the end of the log. Only a leader
/// calls this, after it has applied the first entry of its own term, and before its first cut, which requires a Hello
/// from W units.
fn judge(seen: &Seen, hello: &v1::UnitHello) -> Option<String> {
    let stamp = hello.last_stamp.unwrap_or_default();
    let next_lsn = seen.order.next_lsn;
    (stamp.lsn >= next_lsn).then(|| {
        format!(
            "it ends at LSN {}, but unit {} has stamped LSN {} (cut {}, entry {} of the journal)",
            next_lsn - 1,
            hello.unit_id,
            stamp.lsn,
            stamp.cut_seq,
            stamp.raft_index
        )
    })
}

async fn listen(board: Arc<Board>, unit: u64, stream: u64, mut reports: Requests<v1::UnitReport>) {
    while let Some(report) = reports.next().await {
        let heard = match report.report {
            Some(Report::Durable(durable)) => {
                board.with(|seen| hear(&board, seen, unit, stream, &durable))
            }
            Some(Report::Hello(_)) | None => false,
        };
        if !heard {
            break;
        }
    }
    board.leave_unit(unit, stream);
}

/// Returns false if the conversation was replaced.
fn hear(board: &Board, seen: &mut Seen, unit: u64, stream: u64, durable: &v1::Durable) -> bool {
    let Seen { memory, order, .. } = &mut *seen;
    let holdings = &mut memory.holdings;
    if let Some(differing) = holdings.differing(order, unit, &durable.ends) {
        error!(
            "units have different bytes at the same place; these get no place in the log: {differing:?}"
        );
    }
    let was_full = holdings.is_full(unit);
    if !holdings.durable(order, unit, stream, durable, board.now_us()) {
        return false;
    }
    let traced = &mut memory.traced;
    traced.hear(board.env(), order, unit, &durable.traces);
    if was_full != durable.full {
        board.tell_members(seen);
    }
    board.advanced.notify_one();
    true
}
