//! The notes that a unit writes into its log stream beside frames: stamps, lanes and witnessed runs.

use dfs_wire::frame::chain_halves;
use dfs_wire::v1;

use crate::unit::runs::Run;

/// LOG-U6: the content of one cut for the lanes of this unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) cut_seq: u64,
    pub(crate) raft_index: u64,
    pub(crate) log_time_us: u64,
    /// From this LSN to `next_lsn`, this unit has only the records in this stamp.
    pub(crate) known_from_lsn: u64,
    pub(crate) next_lsn: u64,
    /// The cut_seq of the previous stamp. If a reader has found another one, some stamps were lost.
    pub(crate) previous_cut_seq: u64,
    pub(crate) runs: Vec<StampedRun>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StampedRun {
    pub(crate) lane: u64,
    pub(crate) from_idx: u64,
    pub(crate) to_idx: u64,
    pub(crate) first_lsn: u64,
    /// The lane's chain at `to_idx`, from the cut.
    pub(crate) chain: u128,
}

impl Stamp {
    pub(crate) fn runs(&self) -> Vec<Run> {
        let run = |run: &StampedRun| Run {
            first_lsn: run.first_lsn,
            lane: run.lane,
            from_idx: run.from_idx,
            cut_seq: self.cut_seq,
            log_time_us: self.log_time_us,
            count: (run.to_idx - run.from_idx) as u32,
        };
        self.runs.iter().map(run).collect()
    }
}

/// LOG-U12: a run of a lane on other units, with its cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WitnessedRun {
    pub(crate) cut_seq: u64,
    pub(crate) log_time_us: u64,
    pub(crate) run: StampedRun,
}

impl From<WitnessedRun> for v1::StampedRun {
    fn from(heard: WitnessedRun) -> v1::StampedRun {
        let (chain_high, chain_low) = chain_halves(heard.run.chain);
        v1::StampedRun {
            lane: heard.run.lane,
            from_idx: heard.run.from_idx,
            to_idx: heard.run.to_idx,
            first_lsn: heard.run.first_lsn,
            cut_seq: heard.cut_seq,
            log_time_us: heard.log_time_us,
            chain_high,
            chain_low,
        }
    }
}

/// This note is written before the first frame of a lane, so that the log can be read without the sequencer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LaneNote {
    pub(crate) lane: u64,
    pub(crate) stripe: u64,
    pub(crate) first_chain: u128,
    pub(crate) node_id: u64,
    pub(crate) incarnation: u64,
}

/// This note is written before a part of the stream is released. It says where a lane begins: everything below is
/// trimmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BeginNote {
    pub(crate) lane: u64,
    /// Stripe ids begin with 1; `None`: the stripe was not known.
    pub(crate) stripe: Option<u64>,
    pub(crate) begin_idx: u64,
    /// The chain before it, if it is known.
    pub(crate) chain: Option<u128>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Note {
    Stamp(Stamp),
    Lane(LaneNote),
    Begin(BeginNote),
    /// A stamp that covers only one stripe, which this unit copies.
    Copied(u64, Stamp),
    Witnessed(Vec<WitnessedRun>),
}

/// Notes that wait to be written into the stream, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    waiting: Vec<Note>,
    /// The numbers of notes since the start that were passed to the writer, and that are durable.
    taken: u64,
    synced: u64,
}

impl Notes {
    pub(super) fn push(&mut self, note: Note) {
        self.waiting.push(note);
    }

    pub(super) fn extend(&mut self, notes: Vec<Note>) {
        self.waiting.extend(notes);
    }

    pub(super) fn take(&mut self) -> Vec<Note> {
        self.taken += self.waiting.len() as u64;
        std::mem::take(&mut self.waiting)
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn synced(&mut self, notes: usize) {
        self.synced += notes as u64;
    }

    pub(super) fn counts(&self) -> NoteCounts {
        NoteCounts {
            written: self.taken + self.waiting.len() as u64,
            synced: self.synced,
        }
    }
}

/// The number of notes since the start, and how many of them are durable.
#[derive(Clone, Copy)]
pub(super) struct NoteCounts {
    pub(super) written: u64,
    pub(super) synced: u64,
}
