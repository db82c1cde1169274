//! Records every operation of every client, with its answer (SIM-M2).
use bytes::Bytes;
use dfs_fs::{Committed, Entry, Page, Seen, When};
use dfs_wire::{Refusal, v1};
use parking_lot::Mutex;
use tokio::time::Instant;

/// An operation of a client.
pub(crate) struct Done {
    pub(crate) client: String,
    /// The highest LSN that any client knew when the operation began.
    pub(crate) floor: u64,
    pub(crate) began: Instant,
    pub(crate) ended: Instant,
    pub(crate) what: What,
}

pub(crate) enum What {
    Mutation(Box<v1::Mutate>, Result<Committed, Refusal>),
    Read(Box<Read>),
}

pub(crate) struct Read {
    pub(crate) path: v1::Path,
    pub(crate) when: When,
    pub(crate) answer: Result<Answer, Refusal>,
    pub(crate) asked: Asked,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    Stat,
    List,
    Bytes,
    /// Reads the settings, and so has no path.
    Settings,
}

pub(crate) enum Answer {
    Stat(Seen<Entry>),
    List(Seen<Page>),
    Bytes(Seen<Entry>, Bytes),
    Settings(Seen<Vec<v1::SettingState>>),
}

impl Answer {
    pub(crate) fn lsn(&self) -> u64 {
        match self {
            Answer::Stat(seen) | Answer::Bytes(seen, _) => seen.lsn,
            Answer::List(seen) => seen.lsn,
            Answer::Settings(seen) => seen.lsn,
        }
    }
}

impl What {
    /// Returns the LSN in the answer, and its log time; 0 if there is none.
    fn lsn_and_time(&self) -> (u64, u64) {
        match self {
            What::Mutation(_, Ok(committed)) => (committed.lsn, committed.log_time_us),
            What::Mutation(_, Err(refusal)) => (refusal.get().lsn, 0),
            What::Read(read) => match &read.answer {
                Ok(answer) => (answer.lsn(), 0),
                Err(refusal) => (refusal.get().lsn, 0),
            },
        }
    }
}

/// All operations of a run, in the order of their answers.
#[derive(Default)]
pub(crate) struct History {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    done: Vec<Done>,
    known_lsn: u64,
    known_us: u64,
    contents: u64,
}

impl History {
    pub(crate) fn known_lsn(&self) -> u64 {
        self.state.lock().known_lsn
    }

    /// Returns the latest log time that any client knows.
    pub(crate) fn known_us(&self) -> u64 {
        self.state.lock().known_us
    }

    /// Notes that a client knows this LSN and its log time.
    pub(crate) fn note_known(&self, (lsn, us): (u64, u64)) {
        let state = &mut *self.state.lock();
        state.known_lsn = state.known_lsn.max(lsn);
        state.known_us = state.known_us.max(us);
    }

    pub(crate) fn add(&self, done: Done) {
        self.note_known(done.what.lsn_and_time());
        self.state.lock().done.push(done);
    }

    /// Returns a number for a content that is used nowhere else.
    pub(crate) fn next_content(&self) -> u64 {
        let state = &mut *self.state.lock();
        state.contents += 1;
        state.contents
    }

    pub(crate) fn take(&self) -> Vec<Done> {
        std::mem::take(&mut self.state.lock().done)
    }
}

/// Returns the bytes of the content with this number.
pub(crate) fn bytes_of(content: u64, length: usize) -> Bytes {
    let byte = |at: usize| (content.wrapping_mul(31) as usize + at * 7 + (at >> 8)) as u8;
    (0..length).map(byte).collect()
}
