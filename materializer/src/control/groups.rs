//! Open groups: closes broken groups, and offers the best available groups to writers (FOLD-B0).
use super::placing::{self, Units};
use super::{ControlFacts, Duty};
use crate::plan::PlanId;
use crate::state;
use crate::view::ViewError;
use core::net::IpAddr;
use dfs_wire::{Code, Refusal, v1};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A unit that restarts is away for a shorter time, so its groups need not be closed. Writers that are active open a
/// complete group within this time after it has become possible.
const PATIENCE_US: u64 = 3_000_000;
/// Groups are checked when Members changes, and also this often.
const LOOK_EVERY_US: u64 = 1_000_000;

#[derive(Default)]
pub(crate) struct Groups {
    /// The plan that opens a new group.
    pub(crate) opening: Option<PlanId>,
    closing: Vec<u64>,
    /// When each group broke, in µs.
    broken_since: BTreeMap<u64, u64>,
    /// Since when a complete group has been possible instead of each under-replicated one, in µs.
    replaceable_since: BTreeMap<u64, u64>,
    looked: Option<(Arc<v1::Members>, u64)>,
}

/// The answer to a writer that asks for groups.
pub(crate) enum Offer {
    /// The writer can use these groups now. If there are few, another group is opened too.
    Groups(v1::Placement, Option<v1::Group>),
    /// The writer waits for the group that this plan opens.
    Awaited(PlanId),
    /// This group has to be opened first.
    New(v1::Group),
}

impl Groups {
    /// Closes broken groups. Also closes under-replicated groups when complete groups are possible again.
    pub(crate) fn look(
        &mut self,
        facts: &ControlFacts<'_>,
        duties: &mut Vec<Duty>,
    ) -> Result<(), ViewError> {
        let now_us = facts.now.own_us;
        if let Some((seen, at_us)) = &self.looked
            && Arc::ptr_eq(seen, facts.members)
            && now_us - *at_us < LOOK_EVERY_US
        {
            return Ok(());
        }
        self.looked = Some((facts.members.clone(), now_us));
        let units = Units::new(facts.members);
        let mut groups = state::groups(facts.folded)?;
        groups.retain(|group| !group.closed);
        for group in &groups {
            if self.should_close(group, &groups, &units, now_us) {
                self.closing.push(group.group);
                duties.push(Duty::CloseGroup(group.group));
            }
        }
        let is_open = |id: &u64| groups.iter().any(|group| group.group == *id);
        self.broken_since.retain(|id, _| is_open(id));
        self.replaceable_since.retain(|id, _| is_open(id));
        Ok(())
    }

    fn should_close(
        &mut self,
        group: &v1::Group,
        open: &[v1::Group],
        units: &Units<'_>,
        now_us: u64,
    ) -> bool {
        if self.closing.contains(&group.group) {
            return false;
        }
        if units.is_broken(group) {
            let since_us = *self.broken_since.entry(group.group).or_insert(now_us);
            return units.is_dead(group) || now_us - since_us >= PATIENCE_US;
        }
        self.broken_since.remove(&group.group);
        let Some(rule) = group.redundancy else {
            return false;
        };
        self.is_outdated(group, &rule, open, units, now_us)
            || placing::is_surplus(group, open, units)
    }

    /// Returns whether a complete group has replaced this under-replicated one, or could have replaced it for some
    /// time. Its files get their missing copies only after it is closed, also if nobody writes any more.
    fn is_outdated(
        &mut self,
        group: &v1::Group,
        rule: &v1::Redundancy,
        open: &[v1::Group],
        units: &Units<'_>,
        now_us: u64,
    ) -> bool {
        if !group.under_replicated || !units.allow_complete(rule) {
            self.replaceable_since.remove(&group.group);
            return false;
        }
        let since = self.replaceable_since.entry(group.group);
        let since_us = *since.or_insert(now_us);
        let is_better = |other: &&v1::Group| !other.under_replicated && units.take(other, rule);
        let mut same = open.iter().filter(|other| other.redundancy == Some(*rule));
        now_us - since_us >= PATIENCE_US || same.any(|other| is_better(&other))
    }

    pub(crate) fn finished(&mut self, group: u64) {
        self.closing.retain(|closing| *closing != group);
    }

    /// Notes that the record of this plan is folded.
    pub(crate) fn landed(&mut self, ticket: PlanId) {
        if self.opening == Some(ticket) {
            self.opening = None;
        }
    }

    /// Offers open groups to a writer at this address. Asks for a new group if there is none, and for more groups if there are few.
    ///
    /// # Errors
    /// If waiting does not help, or if only the client itself can wait.
    pub(crate) fn offer(
        &self,
        place: &v1::Place,
        settings: &v1::Settings,
        groups: &[v1::Group],
        members: &v1::Members,
        writer: Option<IpAddr>,
    ) -> Result<Offer, Refusal> {
        let Some(rule) = place.redundancy.or(settings.redundancy) else {
            let why = "neither the request nor the cluster names a redundancy";
            return Err(Refusal::new(Code::Invalid, "placement", why));
        };
        let units = Units::new(members).with_racks(settings);
        let units = units.avoiding(groups, &place.failed_groups);
        if place.is_question {
            placing::check_whole(&rule, &units)?;
            return Ok(Offer::Groups(v1::Placement::default(), None));
        }
        let usable = placing::offered(groups, &rule, &units, &place.failed_groups);
        let more = self.opening.is_none() && placing::wants_more(&usable, &rule, &units);
        let has_whole = usable.iter().any(|group| !group.under_replicated);
        let new = placing::new_group(groups, &rule, &units);
        let waits = matches!(&new, Ok(new) if placing::is_better(new, &usable, &units));
        if !usable.is_empty() && !waits && (has_whole || !more) {
            let usable = match writer.filter(|_| settings.hdfs_racks) {
                Some(writer) => units.nearest(usable, writer),
                None => usable,
            };
            let units = units.of(&usable);
            let placement = v1::Placement {
                groups: usable,
                units,
                ..v1::Placement::default()
            };
            return Ok(Offer::Groups(placement, new.ok().filter(|_| more)));
        }
        match self.opening {
            Some(opening) => Ok(Offer::Awaited(opening)),
            None => new.map(Offer::New),
        }
    }
}
