//! Handles Base, the first message of the sequencer on each connection. Base has the sequencer's state, so the unit
//! learns of everything that it has missed.

use std::collections::BTreeMap;

use dfs_wire::frame::chain_of;
use dfs_wire::{Code, Refusal, v1};

use crate::unit::Unit;
use crate::unit::cuts::Heard;
use crate::unit::events::trim::is_trimmed;
use crate::unit::lane::Lane;
use crate::unit::renewals::{of_this_log, outdated_from};
use crate::unit::runs::Runs;

impl Unit {
    /// Applies the sequencer's state at the begin of a conversation.
    pub(crate) fn base(&mut self, base: &v1::Base) -> Result<(), Refusal> {
        self.cuts.begin(base)?;
        self.renew(base)?;
        base.stripes
            .iter()
            .for_each(|stripe| self.stripes.learn(stripe));
        let is_ours = |lane: &&v1::LaneState| {
            self.stripes.has(lane.stripe) && !is_trimmed(lane, base.trim_lsn)
        };
        let ours: Vec<&v1::LaneState> = base.lanes.iter().filter(is_ours).collect();
        self.forget_unlisted(base);
        for lane in &ours {
            let owner = lane.owner.unwrap_or_default();
            let chain = self.cuts.first_chain(lane.lane, owner);
            self.know_lane(lane.lane, lane.stripe, chain, owner);
        }
        self.base_cuts(base)?;
        base.stripes
            .iter()
            .for_each(|stripe| self.copy(stripe, &base.lanes, base.trim_lsn));
        self.copies.forget_unnamed();
        for state in ours {
            self.check_lane(state.lane, |lane| {
                let chain = chain_of(state.chain_high, state.chain_low);
                let agrees = lane.base(state.length, chain, base.cut_seq);
                if state.sealed {
                    lane.seal(state.length);
                }
                agrees
            });
        }
        self.cuts.based(base);
        self.stamps.based();
        self.stripes.learn_set_aside(&base.waiting);
        // The proof needs either the runs that the trim removes, or the new beginnings of their lanes.
        self.raise_trim_lsn(base.trim_lsn);
        self.close_empty_gaps();
        self.trim(base.trim_lsn);
        self.close_empty_gaps();
        self.settle_closed();
        self.hold_back();
        Ok(())
    }

    /// Compares the stamps with the renewals of the order, also those of the stripes that this unit should copy.
    fn renew(&mut self, base: &v1::Base) -> Result<(), Refusal> {
        let copied = base
            .stripes
            .iter()
            .filter(|it| self.stripes.is_ours(&it.copies));
        let copied = copied.filter_map(|it| self.copies.runs(it.stripe));
        for runs in copied.chain([self.stamps.runs()]) {
            check_renewals(runs, &base.renewals)?;
        }
        // A restore continues above all LSNs that its units have heard of.
        let renewals = of_this_log(&base.renewals).iter();
        for promotion in renewals.filter(|it| !it.is_restore()) {
            self.stamps.renew(promotion);
        }
        Ok(())
    }

    /// Applies the cuts that Base still holds: those that are new here, and those whose stamps were lost here.
    fn base_cuts(&mut self, base: &v1::Base) -> Result<(), Refusal> {
        for cut in &base.cuts {
            let heard = self.cuts.heard;
            if cut.cut_seq <= heard.cut_seq {
                self.hear_again(cut);
                continue;
            }
            if !heard.precedes(cut) {
                self.pass_forgotten(base, cut.first_lsn);
                self.cuts.heard.cut_seq = cut.cut_seq - 1;
                self.cuts.heard.next_lsn = cut.first_lsn;
            }
            self.cut(cut)?;
        }
        if base.cut_seq > self.cuts.heard.cut_seq {
            self.pass_forgotten(base, base.next_lsn);
        }
        self.cuts.heard = Heard {
            cut_seq: base.cut_seq,
            next_lsn: base.next_lsn,
            raft_index: base.raft_index,
        };
        if self.stamps.known_from_lsn() == 0 {
            self.stamps.know_from(base.next_lsn);
        }
        Ok(())
    }

    /// Handles cuts up to `to_lsn` that the sequencer has forgotten and that this unit never received. If one of its
    /// lanes grew in them, W other units have the records. If none grew, it is known that no record of this unit lies
    /// there. Without this rule, if a stripe is idle while others are used, its units could not answer for these LSNs
    /// after a restart. If the unit has no stamp at all yet, the same holds from the start of the log.
    fn pass_forgotten(&mut self, base: &v1::Base, to_lsn: u64) {
        let known_from_lsn = self.stamps.known_from_lsn();
        let knew = self.cuts.heard.next_lsn > 0 && known_from_lsn > 0;
        let empty_from = match knew {
            true => Some(known_from_lsn),
            // Lanes that ended before the trim are no longer listed.
            false => (!self.stamps.are_any()).then_some(base.trim_lsn.max(1)),
        };
        let empty_from = empty_from.filter(|_| !self.grew_unheard(base));
        self.stamps.pass_unheard(empty_from, to_lsn);
    }

    /// Returns whether a lane of this unit has grown in cuts that it never received, before the first new cut in
    /// Base.
    fn grew_unheard(&self, base: &v1::Base) -> bool {
        let lanes = base.lanes.iter();
        let mut lengths: BTreeMap<u64, u64> = lanes.map(|lane| (lane.lane, lane.length)).collect();
        let heard_seq = self.cuts.heard.cut_seq;
        let unheard = base.cuts.iter().rev().filter(|cut| cut.cut_seq > heard_seq);
        lengths.extend(
            unheard.flat_map(|cut| cut.lanes.iter().map(|part| (part.lane, part.from_idx))),
        );
        let elsewhere = |lane: &Lane| lane.stripe.is_some_and(|stripe| !self.stripes.has(stripe));
        let mut lanes = self.lanes.iter().filter(|(_, lane)| !elsewhere(lane));
        lanes.any(|(id, lane)| lengths.get(&id) != Some(&lane.cut_idx()))
    }

    fn hear_again(&mut self, cut: &v1::Cut) {
        let known = self.stamps.runs().covered_until(cut.first_lsn);
        if known.is_some() {
            return;
        }
        let (heard, known_from_lsn) = (self.cuts.heard, self.stamps.known_from_lsn());
        self.stamps.know_from(cut.first_lsn);
        self.learn(cut);
        self.cuts.heard = heard;
        self.stamps.know_from(known_from_lsn);
    }
}

/// Refuses if the log was promoted without this unit. The order above that place has changed since this unit stamped
/// it.
fn check_renewals(runs: &Runs, renewals: &[v1::Renewal]) -> Result<(), Refusal> {
    let Some(lsn) = outdated_from(runs, renewals) else {
        return Ok(());
    };
    let why = format!(
        "the sequencer was recovered without this unit: from LSN {lsn} on, the log has other records than this directory"
    );
    let advice = "Keep this directory, and start the process with another, empty one";
    Err(Refusal::new(Code::Mismatch, "the unit's directory", why).advice(advice))
}

#[cfg(test)]
mod tests;
