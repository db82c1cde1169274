//! Finds closed stripes with too few copies, and the units that should copy them (LOG.md §6). Liveness is known only
//! to the leader.
use crate::membership::placement::Sight;
use crate::order::Stripe;
use crate::order::command::{Kind, StripeAndUnit};
use std::collections::{BTreeMap, BTreeSet};

/// If a unit that copies a stripe is away for this time, another unit copies it, too.
pub(crate) const COPIER_GONE_US: u64 = 10_000_000;
/// The largest number of commands from one look. They cost little beside cuts, and the next look follows soon.
const FOUND_MAX: usize = 16;

/// The copying units that are away, and since when.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    missed: BTreeMap<u64, u64>,
}

impl Copies {
    /// Returns the commands to propose now. `crowded`: the stripes that may get a further copy (LOG-D9).
    pub(crate) fn look(
        &mut self,
        sight: &Sight<'_>,
        crowded: &BTreeSet<u64>,
        now_us: u64,
    ) -> Vec<Kind> {
        let closed = || {
            let stripes = sight.order.stripes.iter();
            stripes.filter(|(_, stripe)| stripe.closed && sight.order.has_records(stripe))
        };
        let unfinished = |stripe: &'_ Stripe| {
            let lacks =
                |unit: &u64| !stripe.locations.contains(unit) && sight.order.is_alive(*unit);
            let copies = stripe.copies.iter().copied();
            copies.filter(lacks).collect::<Vec<u64>>()
        };
        // A copy without a source may never end. So it is not started, and does not keep its unit busy.
        let is_source =
            |unit: &u64| sight.order.is_alive(*unit) && !sight.absences.is_long_away(*unit);
        let has_source = |row: &Stripe| row.units.iter().chain(&row.locations).any(is_source);
        let readable = closed().filter(|(_, row)| has_source(row));
        let mut busy: BTreeSet<u64> = readable.flat_map(|(_, row)| unfinished(row)).collect();
        let copying = closed().flat_map(|(_, row)| unfinished(row));
        let away = copying.filter(|unit| !sight.is_there(*unit));
        let since = |unit: u64| (unit, self.missed.get(&unit).copied().unwrap_or(now_us));
        self.missed = away.map(since).collect();
        let (mut found, mut further) = (Vec::new(), Vec::new());
        for (id, stripe) in closed() {
            found.extend(told_whole(sight, *id, stripe).map(Kind::AddLocation));
            found.extend(lost_copies(sight, *id, stripe).map(Kind::RemoveLocation));
            let staying = self.staying(sight, stripe, now_us);
            if staying.len() >= stripe.units.len() {
                further.extend(crowded.contains(id).then_some((*id, stripe, staying)));
            } else if has_source(stripe)
                && let Some(unit) = copier(sight, stripe, &staying, |it| !busy.contains(&it))
            {
                // Each unit copies one stripe at a time, because it also stores new records.
                busy.insert(unit);
                found.push(Kind::CopyStripe(StripeAndUnit { stripe: *id, unit }));
            }
            if found.len() >= FOUND_MAX {
                return found;
            }
        }
        // Copies that are needed come first, so each look begins only one further copy.
        found.extend(further.into_iter().find_map(|(id, stripe, staying)| {
            let helps = |unit| {
                !busy.contains(&unit)
                    && sight.outlasts(unit, &staying)
                    && has_room(sight, unit, stripe)
            };
            let unit = copier(sight, stripe, &staying, helps)?;
            Some(Kind::CopyStripe(StripeAndUnit { stripe: id, unit }))
        }));
        found
    }

    /// Returns the units that hold the stripe or are copying it, and are expected to keep it.
    fn staying(&self, sight: &Sight<'_>, stripe: &Stripe, now_us: u64) -> Vec<u64> {
        let gives_up = |unit: &u64| {
            let since = self.missed.get(unit);
            !stripe.locations.contains(unit)
                && since.is_some_and(|since| now_us.saturating_sub(*since) >= COPIER_GONE_US)
        };
        let stays = |unit: &u64| {
            let is_awaited = !gives_up(unit) && !sight.absences.is_long_away(*unit);
            sight.order.is_active(*unit) && is_awaited
        };
        let all = stripe.units.iter().chain(&stripe.copies).copied();
        all.filter(stays).collect()
    }
}

/// Returns the best unit for another copy among those that `takes` accepts.
fn copier(
    sight: &Sight<'_>,
    stripe: &Stripe,
    staying: &[u64],
    takes: impl Fn(u64) -> bool,
) -> Option<u64> {
    let is_new = |unit: &u64| !stripe.units.contains(unit) && !stripe.copies.contains(unit);
    let units = sight.order.units.keys().copied().filter(is_new);
    let free = Vec::from_iter(units.filter(|it| sight.is_usable(*it) && takes(*it)));
    sight.best_beside(staying, &free)
}

/// A unit that the stripe fills could not end its copy. Its size is at most that of the log on any of its holders.
fn has_room(sight: &Sight<'_>, unit: u64, stripe: &Stripe) -> bool {
    let holders = stripe.locations.iter().filter_map(|it| sight.space(*it));
    let most = holders.map(|it| it.log_bytes).filter(|it| *it > 0).min();
    let space = sight.space(unit).zip(most);
    space.is_some_and(|(space, most)| most <= space.available_bytes / 2)
}

impl Sight<'_> {
    /// Returns the closed stripes that others have to copy before the unit can leave. A unit that is long away may never
    /// return, so its copies do not count.
    pub(crate) fn held_by_too_few_but(&self, unit: u64) -> impl Iterator<Item = (u64, &Stripe)> {
        let counts = |other| !self.absences.is_long_away(other);
        self.order.held_by_too_few_but(unit, counts)
    }

    /// Returns whether enough other units hold all of the unit's part of the log, and it gets no new records.
    pub(crate) fn is_drained(&self, unit: u64) -> bool {
        self.order.open_stripes_over(unit) == 0 && self.held_by_too_few_but(unit).next().is_none()
    }
}

/// Returns commands for the units that have reported a complete copy which is not recorded yet.
fn told_whole(sight: &Sight<'_>, id: u64, stripe: &Stripe) -> impl Iterator<Item = StripeAndUnit> {
    let part = stripe.units.iter().chain(&stripe.copies);
    let told = part.filter(move |unit| {
        !stripe.locations.contains(unit)
            && sight.order.is_alive(**unit)
            && sight.holdings.holds_all(**unit, id)
    });
    told.map(move |unit| StripeAndUnit {
        stripe: id,
        unit: *unit,
    })
}

/// Returns commands for the recorded units that no longer have a whole copy. They have found damage, or were replaced while
/// they were Dead and have returned.
fn lost_copies(sight: &Sight<'_>, id: u64, stripe: &Stripe) -> impl Iterator<Item = StripeAndUnit> {
    let torn = stripe.locations.iter().filter(move |unit| {
        let is_named = stripe.units.contains(unit) || stripe.copies.contains(unit);
        let has_forgotten = !is_named && sight.order.is_alive(**unit);
        has_forgotten || sight.holdings.is_torn(**unit, id)
    });
    torn.map(move |unit| StripeAndUnit {
        stripe: id,
        unit: *unit,
    })
}
