//! Chooses the units for a new lane (LOG-D6).
use crate::membership::absences::Absences;
use crate::membership::holdings::Holdings;
use crate::membership::pulses::Pulses;
use crate::order::command::Redundancy;
use crate::order::{Order, Stripe};
use dfs_wire::v1::{self, UnitState};

/// The write set for a lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    pub(crate) units: Vec<u64>,
    pub(crate) write_quorum: u32,
}

impl Placed {
    fn like(stripe: &Stripe) -> Placed {
        Placed {
            units: stripe.units.clone(),
            write_quorum: stripe.write_quorum,
        }
    }
}

/// Fewer units live than a record needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TooFew {
    pub(crate) live: usize,
    pub(crate) needed: u32,
}

/// The units as the leader sees them now.
pub(crate) struct Sight<'a> {
    pub(crate) order: &'a Order,
    pub(crate) holdings: &'a Holdings,
    pub(crate) pulses: &'a Pulses,
    pub(crate) absences: &'a Absences,
}

impl Sight<'_> {
    /// Returns whether the unit has an open conversation, and its process beats.
    pub(crate) fn is_there(&self, unit: u64) -> bool {
        let row = self.order.units.get(&unit);
        let alive = row.filter(|row| row.state() != UnitState::Dead);
        alive.is_some_and(|row| {
            self.holdings.is_open(unit) && self.pulses.is_beating(self.order, row.node_id)
        })
    }

    /// Returns whether the unit is there and takes new data: it is neither draining nor read only.
    pub(crate) fn is_live(&self, unit: u64) -> bool {
        self.order.is_active(unit) && self.is_there(unit)
    }

    /// Returns whether this incarnation of the node beats.
    pub(crate) fn beats(&self, node: u64, incarnation: u64) -> bool {
        let member = self.order.members.get(&node);
        member.is_some_and(|member| member.incarnation == incarnation)
            && self.pulses.is_beating(self.order, node)
    }

    pub(crate) fn is_full(&self, unit: u64) -> bool {
        self.holdings.is_full(unit) || self.space(unit).is_some_and(|space| space.full)
    }

    /// Returns the space from the last report of its process.
    pub(crate) fn space(&self, unit: u64) -> Option<&v1::UnitSpace> {
        self.pulses.space(self.order, self.node(unit), unit)
    }

    pub(crate) fn is_usable(&self, unit: u64) -> bool {
        self.is_live(unit) && !self.is_full(unit)
    }

    /// Chooses the write set for a new lane. First tries units with space: a whole write set without the units to
    /// avoid, then one with them. If fewer than R units live, takes an open stripe that still has a quorum, so that a
    /// lost unit does not stop a new owner. If no unit has space, does the same with full units. They take privileged
    /// records (LOG-U8), which is enough for a shard to get its primary (FOLD-T5). The primary then answers reads and
    /// can free space.
    pub(crate) fn place(&self, redundancy: Redundancy, avoid: &[u64]) -> Result<Placed, TooFew> {
        let (usable, live) = (|unit| self.is_usable(unit), |unit| self.is_live(unit));
        let placed = self
            .place_whole(redundancy, avoid)
            .or_else(|| self.whole(redundancy, usable))
            .or_else(|| self.quorate(redundancy, usable))
            .or_else(|| self.whole(redundancy, live))
            .or_else(|| self.quorate(redundancy, live))
            .or_else(|| self.of_journal(redundancy));
        placed.ok_or_else(|| TooFew {
            live: self.order.units.keys().filter(|unit| live(**unit)).count(),
            needed: redundancy.units,
        })
    }

    /// Chooses a whole write set of units with space, without the units to avoid.
    pub(crate) fn place_whole(&self, redundancy: Redundancy, avoid: &[u64]) -> Option<Placed> {
        self.whole(redundancy, |unit| {
            self.is_usable(unit) && !avoid.contains(&unit)
        })
    }

    /// Returns an open stripe with a write quorum of units that `takes` accepts.
    fn quorate(&self, redundancy: Redundancy, takes: impl Fn(u64) -> bool) -> Option<Placed> {
        let (_, placed) = self.least_used(redundancy, |stripe| has_quorum(stripe, &takes))?;
        Some(placed)
    }

    /// LOG-M3: the promotion of a mirror closes all stripes. The log may begin on the units of one that still has its
    /// quorum, or a single unit that is away would stop the cluster.
    fn of_journal(&self, redundancy: Redundancy) -> Option<Placed> {
        let order = self.order;
        if order.history.trim_lsn < order.next_lsn {
            return None;
        }
        let fits =
            |it: &&Stripe| meets(it, redundancy) && has_quorum(it, |unit| self.is_live(unit));
        order.stripes.values().rfind(fits).map(Placed::like)
    }

    /// Returns the open stripe with the fewest open lanes whose units are all accepted by `takes`. If every such
    /// stripe has lanes, and R accepted units are in no stripe, returns these units, so that lanes and bytes are
    /// spread. Also returns new units if there is no such stripe. Never returns a set that is more crowded than it needs
    /// to be (LOG-D9).
    fn whole(&self, redundancy: Redundancy, takes: impl Fn(u64) -> bool) -> Option<Placed> {
        let needed = redundancy.units as usize;
        let least = self.least_crowding(needed, &takes)?;
        let is_apart = |units: &[u64]| match units.len() == needed {
            true => self.crowding(units) == least,
            false => self.least_crowding(units.len(), &takes) == Some(self.crowding(units)),
        };
        let whole = |it: &Stripe| it.units.iter().all(|unit| takes(*unit)) && is_apart(&it.units);
        let open = self.least_used(redundancy, whole);
        if let Some((0, placed)) = open {
            return Some(placed);
        }
        let is_free = |unit: &u64| takes(*unit) && (open.is_none() || self.stripes_of(*unit) == 0);
        let free: Vec<u64> = self.order.units.keys().copied().filter(is_free).collect();
        let units = self.spread(free, needed);
        if units.len() < needed || open.is_some() && !is_apart(&units) {
            return open.map(|(_, placed)| placed);
        }
        Some(Placed {
            units,
            write_quorum: redundancy.write_quorum,
        })
    }

    /// Returns the stripe with the fewest open lanes, and their number.
    fn least_used(
        &self,
        redundancy: Redundancy,
        fits: impl Fn(&Stripe) -> bool,
    ) -> Option<(usize, Placed)> {
        let wanted = |stripe: &Stripe| !stripe.closed && meets(stripe, redundancy) && fits(stripe);
        let open_lanes = |id: u64| {
            self.order
                .lanes
                .values()
                .filter(|lane| lane.stripe == id && !lane.sealed)
                .count()
        };
        let stripes = self
            .order
            .stripes
            .iter()
            .filter(|(_, stripe)| wanted(stripe));
        let counted = stripes.map(|(id, stripe)| (open_lanes(*id), *id, stripe));
        let (lanes, _, stripe) = counted.min_by_key(|(lanes, id, _)| (*lanes, *id))?;
        Some((lanes, Placed::like(stripe)))
    }

    fn spread(&self, mut free: Vec<u64>, count: usize) -> Vec<u64> {
        let mut chosen: Vec<u64> = Vec::with_capacity(count);
        while chosen.len() < count
            && let Some(best) = self.best_beside(&chosen, &free)
        {
            free.retain(|unit| *unit != best);
            chosen.push(best);
        }
        chosen.sort_unstable();
        chosen
    }

    /// Chooses the next unit: in another rack than the chosen ones if possible, or else on another node. Of these,
    /// prefers units in the fewest open stripes, and then the one with the most space.
    pub(crate) fn best_beside(&self, chosen: &[u64], free: &[u64]) -> Option<u64> {
        let shares = |unit: u64| {
            (
                self.shared(unit, chosen),
                self.stripes_of(unit),
                std::cmp::Reverse(self.room(unit)),
                unit,
            )
        };
        free.iter().copied().min_by_key(|unit| shares(*unit))
    }

    /// Returns the number of open stripes that the unit is part of.
    fn stripes_of(&self, unit: u64) -> usize {
        let stripes = self.order.stripes.values();
        let has = |stripe: &&Stripe| !stripe.closed && stripe.units.contains(&unit);
        stripes.filter(has).count()
    }

    pub(super) fn node(&self, unit: u64) -> u64 {
        self.order.units.get(&unit).map_or(0, |row| row.node_id)
    }

    fn room(&self, unit: u64) -> u64 {
        self.space(unit).map_or(0, |space| space.available_bytes)
    }

    pub(crate) fn rack(&self, unit: u64) -> &str {
        let member = self
            .order
            .units
            .get(&unit)
            .and_then(|row| self.order.members.get(&row.node_id));
        member.map_or("", |member| member.rack_in_force())
    }
}

fn meets(stripe: &Stripe, redundancy: Redundancy) -> bool {
    stripe.units.len() >= redundancy.units as usize
        && stripe.write_quorum >= redundancy.write_quorum
}

fn has_quorum(stripe: &Stripe, takes: impl Fn(u64) -> bool) -> bool {
    let taking = stripe.units.iter().filter(|unit| takes(**unit));
    taking.count() >= stripe.write_quorum as usize
}
