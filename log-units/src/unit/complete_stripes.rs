//! Tracks the closed stripes that this unit holds completely, with all frames and stamps. The sequencer relies on
//! this when another unit leaves (LOG.md §6).

use std::collections::{BTreeMap, BTreeSet};

use super::note::NoteCounts;

#[derive(Debug, Default)]
pub(crate) struct CompleteStripes {
    whole: BTreeSet<u64>,
    /// Closed stripes that are not known to be complete, each with the number of notes that have to be synced first.
    settling: BTreeMap<u64, Option<u64>>,
    /// Stripes that were complete since the start and no longer are, and those of them that still have to be
    /// reported.
    torn: BTreeSet<u64>,
    torn_untold: BTreeSet<u64>,
}

impl CompleteStripes {
    /// Adds closed stripes that this unit holds or copies. They may be complete, now or later.
    pub(super) fn settle(&mut self, closed: impl IntoIterator<Item = u64>) {
        for id in closed {
            if !self.whole.contains(&id) {
                self.settling.entry(id).or_insert(None);
            }
        }
    }

    /// Notes damage in a stripe. Until it is repaired, this unit does not count as a location of the stripe.
    pub(super) fn torn(&mut self, stripe: Option<u64>) {
        if let Some(stripe) = stripe.filter(|stripe| self.whole.remove(stripe)) {
            self.settling.insert(stripe, None);
            self.torn.insert(stripe);
            self.torn_untold.insert(stripe);
        }
    }

    /// Returns the stripes that have become complete and durable since the last call. `synced` of the `written` notes
    /// are durable. A stripe counts once all notes are durable that existed when the stripe became complete.
    pub(super) fn take_new(
        &mut self,
        NoteCounts { written, synced }: NoteCounts,
        knows_all: impl Fn(u64) -> bool,
    ) -> Vec<u64> {
        let mut new = Vec::new();
        for (id, after) in std::mem::take(&mut self.settling) {
            let known = knows_all(id);
            let after = after.or(known.then_some(written)).filter(|_| known);
            if after.is_some_and(|after| synced >= after) {
                self.whole.insert(id);
                self.torn.remove(&id);
                self.torn_untold.remove(&id);
                new.push(id);
            } else {
                self.settling.insert(id, after);
            }
        }
        new
    }

    /// Reports all damaged stripes again, because it is not known what the last conversation has reported.
    pub(super) fn tell_torn_again(&mut self) {
        self.torn_untold.clone_from(&self.torn);
    }

    pub(super) fn take_torn(&mut self) -> Vec<u64> {
        let torn = std::mem::take(&mut self.torn_untold);
        torn.into_iter().collect()
    }

    pub(crate) fn all(&self) -> Vec<u64> {
        self.whole.iter().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notes(written: u64, synced: u64) -> NoteCounts {
        NoteCounts { written, synced }
    }

    #[test]
    fn a_stripe_is_whole_once_what_was_noted_of_it_is_durable() {
        let mut complete_stripes = CompleteStripes::default();
        complete_stripes.settle([1, 2]);
        assert_eq!(
            complete_stripes.take_new(notes(3, 0), |id| id == 1),
            [0u64; 0]
        );
        assert_eq!(complete_stripes.take_new(notes(9, 3), |id| id == 1), [1]);
        assert_eq!(complete_stripes.all(), [1]);
    }

    #[test]
    fn a_torn_stripe_is_told_and_can_become_whole_again() {
        let mut complete_stripes = CompleteStripes::default();
        complete_stripes.settle([1]);
        complete_stripes.take_new(notes(0, 0), |_| true);
        complete_stripes.torn(Some(1));
        assert_eq!(
            (complete_stripes.all(), complete_stripes.take_torn()),
            (vec![], vec![1])
        );
        assert_eq!(complete_stripes.take_torn(), [0u64; 0]);
        complete_stripes.tell_torn_again();
        assert_eq!(complete_stripes.take_torn(), [1]);
        assert_eq!(complete_stripes.take_new(notes(0, 0), |_| true), [1]);
    }
}
