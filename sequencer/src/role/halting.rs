//! Halts a sequencer whose log ends before that of the units (LOG-U9): its directory is an older copy.
use super::SequencerRole;
use crate::board::{Board, Seen};
use crate::raft::Group;
use dfs_wire::{Code, Refusal};
use openraft::ReadPolicy;
use tracing::error;

/// The sequencer that may have to halt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Halting {
    voter: u64,
    /// Another voter may have what this one lacks.
    has_others: bool,
}

impl SequencerRole {
    pub(crate) fn halting(&self) -> Halting {
        Halting {
            voter: self.config.voter,
            has_others: !self.is_alone(),
        }
    }
}

impl Halting {
    /// Halts if most voters confirm that this one leads and has what they have, and if the reason still stands then. Returns
    /// whether it has halted.
    pub(crate) async fn halt_if_leading(
        self,
        board: &Board,
        group: &Group,
        why: &str,
        stands: impl FnOnce(&Seen) -> bool,
    ) -> bool {
        let is_confirmed = group
            .ensure_linearizable(ReadPolicy::ReadIndex)
            .await
            .is_ok();
        board.with(|seen| {
            let halts = is_confirmed && seen.leads && seen.went_back.is_none() && stands(seen);
            if halts {
                self.halt(board, seen, why);
            }
            halts
        })
    }

    /// Stops all decisions of this sequencer until it is started again. Every caller is refused with this reason.
    fn halt(self, board: &Board, seen: &mut Seen, why: &str) {
        let what = format!("sequencer {}", self.voter);
        let why = format!("its directory is older than the log on the log units: {why}");
        let advice = match self.has_others {
            true => {
                "Keep the directories of all sequencers, and remove none of them: the runbook DfsSequencerHalted says how to \
                 go on"
            }
            false => {
                "Stop it, put the newest copy of its directory back, and start it again; if there is none, `dfsctl offline log \
                 promote --help` says how to make one from the directories of the log units"
            }
        };
        let refusal = Refusal::new(Code::LogWentBack, what, why).advice(advice);
        error!(%refusal, advice, "this sequencer halts");
        (seen.went_back, seen.units_hold_more) = (Some(refusal), true);
        board.halt_requested.notify_one();
    }
}
