//! Handles lanes that are opened or sealed, and stripes that are closed or copied.

use dfs_wire::frame::chain_of;
use dfs_wire::v1;

use crate::unit::Unit;
use crate::unit::events::trim::is_trimmed;
use crate::unit::note::{LaneNote, Note};

impl Unit {
    pub(crate) fn lane_opened(&mut self, opened: &v1::LaneOpened) {
        if !self.stripes.is_ours(&opened.units) {
            return;
        }
        let first_lsn = self.cuts.heard.next_lsn.max(1);
        self.stripes.opened(opened.stripe, first_lsn);
        self.stripes.know_peers(opened.stripe, &opened.units);
        let owner = opened.owner.unwrap_or_default();
        let first_chain = chain_of(opened.chain_high, opened.chain_low);
        self.know_lane(opened.lane, opened.stripe, first_chain, owner);
    }

    /// Adds a lane. A new lane is recorded in the stream before its first frame.
    pub(super) fn know_lane(&mut self, id: u64, stripe: u64, first_chain: u128, owner: v1::Owner) {
        if self.lanes.name(id, stripe, first_chain) {
            self.notes.push(Note::Lane(LaneNote {
                lane: id,
                stripe,
                first_chain,
                node_id: owner.node_id,
                incarnation: owner.incarnation,
            }));
        }
    }

    pub(crate) fn lane_sealed(&mut self, sealed: &v1::LaneSealed) {
        self.lanes.seal(sealed.lane, sealed.final_length);
    }

    /// Handles a stripe that was opened or copied, or that another unit holds now.
    pub(crate) fn stripe_changed(&mut self, changed: &v1::StripeChanged) {
        if let Some(stripe) = &changed.stripe {
            self.stripes.learn(stripe);
            self.copy(stripe, &changed.lanes, self.trim_lsn);
            self.trim(self.trim_lsn); // this removes lanes that are completely trimmed but still listed
            self.settle_closed();
        }
    }

    pub(crate) fn stripe_closed(&mut self, closed: &v1::StripeClosed) {
        if self.stripes.close(closed.stripe, closed.last_lsn) {
            self.settle_closed();
        }
    }

    /// Notes the closed stripes, which may now become complete.
    pub(super) fn settle_closed(&mut self) {
        let closed = self.stripes.closed().chain(self.copies.ids());
        self.complete_stripes.settle(closed);
    }

    /// Begins or continues to copy a stripe, if the sequencer has requested it. `lanes`: the lanes of the stripe, and
    /// others.
    pub(super) fn copy(
        &mut self,
        stripe: &v1::StripeState,
        lanes: &[v1::LaneState],
        trim_lsn: u64,
    ) {
        let id = stripe.stripe;
        let asked = self.stripes.is_ours(&stripe.copies);
        let over = stripe.last_lsn < trim_lsn;
        if !asked || !stripe.closed || over || self.stripes.has(id) {
            return;
        }
        self.stripes.know_holders(stripe);
        self.copies.named(id, stripe.first_lsn..=stripe.last_lsn);
        let left = |lane: &&v1::LaneState| lane.stripe == id && !is_trimmed(lane, trim_lsn);
        for state in lanes.iter().filter(left) {
            let owner = state.owner.unwrap_or_default();
            let chain = self.cuts.first_chain(state.lane, owner);
            self.know_lane(state.lane, id, chain, owner);
            let chain = chain_of(state.chain_high, state.chain_low);
            self.check_lane(state.lane, |lane| lane.copy(state.length, chain));
        }
    }
}
