//! Computes a hash of all messages, with their simulated times.
use parking_lot::Mutex;
use std::collections::VecDeque;
use xxhash_rust::xxh3::Xxh3;

/// The number of last lines that are kept for the report of a failure.
const LINES_KEPT: usize = 60;

/// The hash of a run so far.
pub struct Trace {
    pub(crate) is_on: bool,
    prints: bool,
    state: Mutex<State>,
}

struct State {
    hash: Xxh3,
    events: u64,
    last: VecDeque<String>,
}

impl Trace {
    /// `prints`: writes every line to standard error, for comparing two runs.
    pub fn new(prints: bool) -> Trace {
        let state = State {
            hash: Xxh3::new(),
            events: 0,
            last: VecDeque::new(),
        };
        Trace {
            is_on: true,
            prints,
            state: Mutex::new(state),
        }
    }

    /// Returns a trace that ignores all events, for runs that do not read it.
    pub(crate) fn off() -> Trace {
        Trace {
            is_on: false,
            ..Trace::new(false)
        }
    }

    /// Adds an event at `us` after the start: its kind, the processes, and its bytes.
    pub fn note(&self, us: u64, what: &str, who: &str, bytes: &[u8]) {
        if !self.is_on {
            return;
        }
        let state = &mut *self.state.lock();
        state.events += 1;
        state.hash.update(&us.to_le_bytes());
        for part in [what.as_bytes(), who.as_bytes(), bytes] {
            state.hash.update(&(part.len() as u64).to_le_bytes());
            state.hash.update(part);
        }
        let line = format!(
            "{us:>10} {who} {what} {} bytes {:016x}",
            bytes.len(),
            state.hash.digest()
        );
        if self.prints {
            eprintln!("{line}");
        }
        if state.last.len() == LINES_KEPT {
            state.last.pop_front();
        }
        state.last.push_back(line);
    }

    /// Returns (hash, events) so far.
    pub fn so_far(&self) -> (u64, u64) {
        let state = self.state.lock();
        (state.hash.digest(), state.events)
    }

    /// Returns the latest lines, oldest first.
    pub(crate) fn last_lines(&self) -> Vec<String> {
        self.state.lock().last.iter().cloned().collect()
    }
}
