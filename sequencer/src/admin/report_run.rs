//! ReportRun: a member has followed a run of the system that this sequencer lacks.
use crate::board::{Board, Seen};
use crate::raft::Group;
use crate::role::SequencerRole;
use crate::role::halting::Halting;
use dfs_rpc::caller::Caller;
use dfs_wire::{Refusal, v1};
use std::sync::Arc;
use std::time::Duration;

/// Units that follow this sequencer have said Hello by then, because they look for it all the time.
const FOLLOWED_WITHIN: Duration = Duration::from_secs(2);

impl SequencerRole {
    /// Notes the member for `status`. The sequencer halts only if all members with units say the same.
    pub(super) fn report_run(
        &self,
        caller: &Caller,
        run: &v1::ReportRun,
    ) -> Result<v1::RunReported, Refusal> {
        let board = self.shared_board();
        let is_judged = self.leading("the run of the system", |seen| {
            let now_us = board.now_us();
            // `None`: it has not registered yet.
            if let Some(node) = caller.node_id() {
                seen.memory.strays.report(node, *run, now_us);
            }
            let begins = !seen.memory.is_doubted
                && seen.memory.strays.prove_an_older_copy(&seen.order, now_us);
            seen.memory.is_doubted |= begins;
            Ok(begins)
        })?;
        if is_judged {
            let why = format!(
                "all processes with log units have followed runs of the cluster that this directory does not know, for example run {}",
                run.number
            );
            let judging = judge(board, self.group().clone(), self.halting(), why);
            self.env().spawn("judge the directory", judging);
        }
        Ok(v1::RunReported {})
    }
}

/// Halts the sequencer if nothing has changed, and most voters confirm that this one leads and has what they have.
async fn judge(board: Arc<Board>, group: Group, halting: Halting, why: String) {
    board.env().sleep(FOLLOWED_WITHIN).await;
    let is_older = |seen: &Seen| {
        seen.memory
            .strays
            .prove_an_older_copy(&seen.order, board.now_us())
    };
    halting
        .halt_if_leading(&board, &group, &why, is_older)
        .await;
    board.with(|seen| seen.memory.is_doubted = false);
}
