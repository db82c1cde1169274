//! Finds the lanes to seal because their owner is gone (LOG-D5) or damage blocks them (LOG-D8), and the stripes to
//! close because they lost their units (LOG-D6) or are crowded (LOG-D9).
use crate::membership::copies::Copies;
use crate::membership::crowded::Crowded;
use crate::membership::placement::{Placed, Sight};
use crate::order::command::{CloseStripe, Kind, OpenStripe, Redundancy, SealLane};
use crate::order::{Lane, Stripe};
use dfs_wire::v1::UnitState;
use std::collections::{BTreeMap, BTreeSet};

/// An owner that is gone for this time loses its lanes. If it returns, it gets successors.
pub(crate) const GONE_US: u64 = 10_000_000;
/// A lane that is blocked for this time is sealed. Until then, its units may repair it from their peers.
pub(crate) const BLOCKED_US: u64 = 10_000_000;
/// A stripe with fewer than W live units for this time is closed.
pub(crate) const WEAK_US: u64 = 500_000;
/// A new leader waits this long for reports of all members, before it counts the missing units of a stripe.
pub(crate) const SETTLE_US: u64 = 1_000_000;
/// The number of lanes that are sealed at one look. A process with thousands of lanes must not delay the cuts of
/// others.
const SEALS_MAX: usize = 64;

/// The missing owners and units, and since when. This is only in the leader's memory, and empty when a leadership
/// begins.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    /// The time of the first look after the timers were started.
    begun_us: Option<u64>,
    /// (node, incarnation) pairs that own open lanes and do not beat.
    owners: BTreeMap<(u64, u64), u64>,
    /// Open lanes that damage keeps from their write quorum.
    blocked: BTreeMap<u64, u64>,
    /// Open stripes with fewer than W live units.
    stripes: BTreeMap<u64, u64>,
    copies: Copies,
    crowded: Crowded,
}

impl Watches {
    /// Restarts all timers, because the leader was paused or no member could be heard.
    pub(crate) fn restart(&mut self) {
        *self = Watches::default();
    }

    /// Returns the commands to propose now.
    pub(crate) fn look(
        &mut self,
        sight: &Sight<'_>,
        redundancy: Redundancy,
        now_us: u64,
    ) -> Vec<Kind> {
        let begun_us = *self.begun_us.get_or_insert(now_us);
        self.note_blocked(sight, now_us);
        let mut verdicts = self.seal(sight, now_us);
        self.note_weak(sight, now_us);
        if now_us.saturating_sub(begun_us) >= SETTLE_US {
            let crowded = self.crowded.look(sight, now_us);
            verdicts.extend(self.close(sight, redundancy, &crowded, now_us));
            verdicts.extend(self.copies.look(sight, &crowded, now_us));
        }
        verdicts
    }

    fn seal(&mut self, sight: &Sight<'_>, now_us: u64) -> Vec<Kind> {
        let lanes = || sight.order.lanes.iter().filter(|(_, lane)| !lane.sealed);
        let mut missed = BTreeMap::new();
        for (_, lane) in lanes() {
            let owner = (lane.owner_node, lane.owner_incarnation);
            if !sight.beats(lane.owner_node, lane.owner_incarnation) {
                let since = self.owners.get(&owner).copied().unwrap_or(now_us);
                missed.insert(owner, since);
            }
        }
        self.owners = missed;
        let is_gone = |owner: &(u64, u64)| {
            let since = self.owners.get(owner);
            since.is_some_and(|since| now_us.saturating_sub(*since) >= GONE_US)
        };
        let stays_blocked = |id: u64| {
            let since = self.blocked.get(&id);
            since.is_some_and(|since| now_us.saturating_sub(*since) >= BLOCKED_US)
        };
        let due = lanes().filter(|(id, lane)| {
            is_gone(&(lane.owner_node, lane.owner_incarnation)) || stays_blocked(**id)
        });
        due.take(SEALS_MAX)
            .map(|(id, _)| Kind::SealLane(SealLane { lane: *id }))
            .collect()
    }

    fn note_blocked(&mut self, sight: &Sight<'_>, now_us: u64) {
        let lanes = sight.order.lanes.iter();
        let blocked = lanes.filter(|(id, lane)| !lane.sealed && is_blocked(sight, **id, lane));
        let since = |id: u64| self.blocked.get(&id).copied().unwrap_or(now_us);
        self.blocked = blocked.map(|(id, _)| (*id, since(*id))).collect();
    }

    fn note_weak(&mut self, sight: &Sight<'_>, now_us: u64) {
        let weak = |stripe: &Stripe| {
            let live = stripe.units.iter().filter(|unit| sight.is_live(**unit));
            !stripe.closed && live.count() < stripe.write_quorum as usize
        };
        let stripes = sight.order.stripes.iter();
        let weak = stripes.filter(|(_, stripe)| weak(stripe)).map(|(id, _)| {
            let since = self.stripes.get(id).copied().unwrap_or(now_us);
            (*id, since)
        });
        self.stripes = weak.collect();
    }

    /// Closes a lost stripe once there is another set of R live units. Without one, it is better to wait for the
    /// missing units.
    fn close(
        &mut self,
        sight: &Sight<'_>,
        redundancy: Redundancy,
        crowded: &BTreeSet<u64>,
        now_us: u64,
    ) -> Vec<Kind> {
        let is_lost = |id: &u64, stripe: &Stripe| {
            let since = self.stripes.get(id);
            let weak = since.is_some_and(|since| now_us.saturating_sub(*since) >= WEAK_US);
            let thin = stripe.units.len() < redundancy.units as usize
                || stripe.write_quorum < redundancy.write_quorum;
            let leaving = || stripe.units.iter().any(|unit| is_leaving(sight, *unit));
            !stripe.closed && (weak || thin || leaving() || crowded.contains(id))
        };
        let mut stripes = sight.order.stripes.iter();
        let Some((id, _)) = stripes.find(|(id, stripe)| is_lost(id, stripe)) else {
            return Vec::new();
        };
        // This set has R units. They live, none is leaving, and they are not crowded, so it is never the lost stripe itself.
        let Some(Placed {
            units,
            write_quorum,
        }) = sight.place_whole(redundancy, &[])
        else {
            return Vec::new();
        };
        if crowded.contains(id) {
            self.crowded.note_closing(now_us);
        }
        let open = OpenStripe {
            units,
            write_quorum,
        };
        let close = CloseStripe { stripe: *id };
        vec![Kind::OpenStripe(open), Kind::CloseStripe(close)]
    }
}

/// LOG-D8: returns whether so many units lack a part of the lane that the others are no write quorum. A full unit
/// counts only if it is known not to be outdated, because a newer directory may still return (LOG-U10).
fn is_blocked(sight: &Sight<'_>, id: u64, lane: &Lane) -> bool {
    let Some(stripe) = sight.order.stripes.get(&lane.stripe) else {
        return false;
    };
    let counts = |unit: u64| {
        sight.is_live(unit) && (!sight.is_full(unit) || sight.holdings.is_only_full(unit))
    };
    let lacks = |unit: u64| sight.holdings.lacks(unit, id, lane.length) && counts(unit);
    let quorum = stripe.write_quorum as usize;
    // Units that are away are not awaited if the others can take a new lane.
    let live = stripe.units.iter().filter(|unit| sight.is_live(**unit));
    let needs_absent = live.count() < quorum;
    let helps = |unit: &&u64| !lacks(**unit) && (needs_absent || sight.is_there(**unit));
    stripe.units.iter().filter(helps).count() < quorum
}

fn is_leaving(sight: &Sight<'_>, unit: u64) -> bool {
    let row = sight.order.units.get(&unit);
    row.is_none_or(|row| matches!(row.state(), UnitState::Dead | UnitState::Draining))
}
