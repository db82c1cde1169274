//! Finds the units that hold all of a stripe, and whether its records can be read now. Pure.
use crate::membership::leaving::{Leaving, LeavingMember};
use crate::membership::placement::Sight;
use crate::membership::touched::Touched;
use crate::order::Stripe;
use dfs_wire::v1::StripeReach;

/// A unit reports its complete closed stripes within this time after it has returned, and after the stripe was closed.
/// If one is missing, the unit has lost some of it.
const SAYS_WHOLE_WITHIN_US: u64 = 5_000_000;

/// The copies of one stripe. All lists are ascending.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Holders {
    /// Units that hold the whole stripe and are not Dead.
    pub(crate) all: Vec<u64>,
    /// The live units among them.
    pub(crate) live: Vec<u64>,
    /// If the stripe cannot be read: units that are away and hold all or a part of it.
    pub(crate) awaited: Vec<u64>,
    pub(crate) reach: StripeReach,
}

impl Holders {
    /// Returns whether a single live unit has all of the stripe, although more units should.
    pub(crate) fn is_last_copy(&self, stripe: &Stripe) -> bool {
        self.reach == StripeReach::Readable && self.live.len() == 1 && stripe.units.len() > 1
    }
}

/// The evidence that is needed to accept that a unit holds all of a stripe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// The last report of the unit. It stays true while the unit is away and its disk exists. This is enough for
    /// reports to people.
    Reported,
    /// The unit answers, will stay, and has reported since it returned. The removal of another unit needs this
    /// evidence. For an open stripe, the unit must also have stamped this cut.
    Answers { stamped: u64 },
}

/// Answers questions about copies from the leader's memory.
pub(crate) struct Census<'a> {
    pub(crate) sight: Sight<'a>,
    pub(crate) touched: &'a Touched,
    pub(crate) leaving: &'a Leaving,
    pub(crate) now_us: u64,
}

impl Census<'_> {
    pub(crate) fn holders(&self, id: u64, stripe: &Stripe) -> Holders {
        let order = self.sight.order;
        let part = || parts(stripe).filter(|unit| order.is_alive(*unit));
        let mut found = Holders {
            all: part()
                .filter(|unit| self.holds(*unit, id, stripe, Evidence::Reported))
                .collect(),
            live: Vec::new(),
            awaited: Vec::new(),
            reach: StripeReach::Empty,
        };
        let is_there = |unit: &u64| self.sight.is_there(*unit);
        found.live = found.all.iter().copied().filter(is_there).collect();
        if !order.holds_records(id, stripe) {
            return found;
        }
        // Each cut record lies on W of the R units of the write set.
        let sound = |unit: &&u64| {
            let is_hurt = self.sight.holdings.is_hurt(order, **unit, id);
            is_there(unit) && !is_hurt && !self.lacks_some(**unit, id, stripe)
        };
        let sound = stripe.units.iter().filter(sound).count();
        let is_covered = sound + stripe.write_quorum as usize > stripe.units.len();
        if !found.live.is_empty() || is_covered {
            found.reach = StripeReach::Readable;
            return found;
        }
        found.awaited = match found.all.is_empty() {
            true => part().filter(|unit| !is_there(unit)).collect(),
            false => found.all.clone(),
        };
        found.reach = match found.awaited.is_empty() {
            true => StripeReach::Lost,
            false => StripeReach::Away,
        };
        found
    }

    /// Returns whether the unit holds everything that was cut of the stripe.
    pub(crate) fn holds(&self, unit: u64, id: u64, stripe: &Stripe, evidence: Evidence) -> bool {
        let holdings = self.sight.holdings;
        if holdings.is_hurt(self.sight.order, unit, id) {
            return false;
        }
        let stays = || self.sight.is_live(unit) && !self.leaving.has(LeavingMember::Unit(unit));
        let must_have_stamped = match evidence {
            Evidence::Reported => self.touched.settled(id, self.now_us),
            Evidence::Answers { stamped } if stays() => stamped,
            Evidence::Answers { .. } => return false,
        };
        if !stripe.closed {
            let stamped = holdings.stamped_through(unit);
            return stamped.is_some_and(|seq| seq >= must_have_stamped)
                && !holdings.is_short(self.sight.order, unit, id);
        }
        let is_noted = || stripe.locations.contains(&unit) && !self.lacks_some(unit, id, stripe);
        holdings.holds_all(unit, id) || evidence == Evidence::Reported && is_noted()
    }

    /// Returns whether the unit lacks some of a closed stripe. It would fetch missing records from the others, so
    /// they do not have them either.
    fn lacks_some(&self, unit: u64, id: u64, stripe: &Stripe) -> bool {
        let holdings = self.sight.holdings;
        let heard_for = holdings.heard_for(unit, self.now_us);
        let closed_for = self.touched.closed_for(id, self.now_us);
        let had_time = heard_for.min(closed_for) >= SAYS_WHOLE_WITHIN_US;
        let is_there = self.sight.is_there(unit);
        stripe.closed && is_there && had_time && !holdings.holds_all(unit, id)
    }
}

/// Returns the units that hold the stripe or should hold it, in ascending order: those of its write set, and those
/// that copy it.
pub(crate) fn parts(stripe: &Stripe) -> impl Iterator<Item = u64> + use<> {
    let all = stripe.units.iter().chain(&stripe.copies).copied();
    let all: std::collections::BTreeSet<u64> = all.collect();
    all.into_iter()
}
