//! The steps of a split, and the pins that keep the log for the shards (rule 8).
//!
//! The parent has a snapshot at LSN 0. A child is rebuilt from that snapshot and the log after it, until it has its own.
//! The pins of other shards are left out, because they may be anywhere.

use crate::shards::fold::{Frame, Lsn};
use crate::shards::mutant::Mutant;
use crate::shards::names::PARENT;
use crate::shards::state::State;
use crate::shards::{ShardsModel, only_if};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Splitting {
    /// The term that guards the frame, once it is appended.
    guard: Option<Lsn>,
    is_cut: bool,
    parent_is_unpinned: bool,
    /// For each child: the log after this LSN is kept.
    pins: [Option<Lsn>; 2],
    /// For each child: the LSN of the snapshot from which it would be rebuilt.
    pub(crate) snapshots: [Lsn; 2],
    /// The frames up to this LSN are deleted.
    pub(crate) trimmed: Lsn,
}

impl ShardsModel {
    pub(crate) fn pin_children(&self, state: &mut State) -> Option<()> {
        only_if(!self.is(Mutant::SplitWithoutPins) && state.splitting.pins == [None; 2])?;
        state.splitting.pins = [Some(0); 2];
        Some(())
    }

    /// The parent does not wait for its locks and frames, because the split supersedes the term that they name.
    pub(crate) fn append_split(&self, state: &mut State) -> Option<()> {
        let has_pins = state.splitting.pins.iter().all(Option::is_some);
        only_if(state.splitting.guard.is_none())?;
        only_if(has_pins || self.is(Mutant::SplitWithoutPins))?;
        state.splitting.guard = Some(self.folded(state, PARENT).terms[PARENT]);
        Some(())
    }

    /// The parent no longer exists, so its pin would keep the log for ever.
    pub(crate) fn unpin_parent(&self, state: &mut State) -> Option<()> {
        only_if(self.folded(state, PARENT).is_split && !state.splitting.parent_is_unpinned)?;
        state.splitting.parent_is_unpinned = true;
        Some(())
    }

    /// A child takes its first snapshot, and sets its pin there.
    pub(crate) fn snapshot(&self, state: &mut State, child: usize) -> Option<()> {
        only_if(self.folded(state, PARENT).is_split && state.splitting.snapshots[child] == 0)?;
        let lsn = state.applied[PARENT];
        state.splitting.snapshots[child] = lsn;
        state.splitting.pins[child] = Some(lsn);
        Some(())
    }
}

impl State {
    pub(crate) fn cut_split(&mut self) -> Option<()> {
        let term = self.splitting.guard?;
        only_if(!self.splitting.is_cut)?;
        self.splitting.is_cut = true;
        self.log.push(Frame::Split(term));
        Some(())
    }

    /// The sequencer trims the log up to the lowest pin.
    pub(crate) fn trim(&mut self) -> Option<()> {
        let lowest = self.splitting.pins.into_iter().flatten().min();
        let bound = lowest.unwrap_or(self.end());
        only_if(self.splitting.parent_is_unpinned && bound > self.splitting.trimmed)?;
        self.splitting.trimmed = bound;
        Some(())
    }
}
