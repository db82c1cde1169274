//! Decides which groups are offered, opened and closed (FOLD-B0). Only the policy, the groups and the members matter.
//! `racks.rs` judges how groups are spread over racks.
mod racks;

use std::collections::{BTreeMap, BTreeSet};

use dfs_rpc::room::{takes_bytes, takes_extents};
use dfs_wire::redundancy::{ENCODED, Needs};
use dfs_wire::v1::redundancy::Rule;
use dfs_wire::{Code, Refusal, v1};
pub(crate) use racks::Exchange;

/// The number of open groups to keep for each redundancy, so that the load is spread over the units.
const GROUPS_OPEN: usize = 4;
/// The maximum number of units that a refusal names. More names would hide the rest of the message.
const NAMED_MAX: usize = 8;
/// If a redundancy has more open groups than this, a new group does not solve the problem that writers have.
const GROUPS_OPEN_MAX: usize = 64;

/// The copies that a unit is to make of groups that it will join.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    pub(crate) groups: usize,
    /// The bytes that the unit does not have yet.
    pub(crate) bytes: u64,
}

/// The load of each unit that is to join groups.
pub(crate) type Loads = BTreeMap<u64, Load>;

/// The units that Members lists.
pub(crate) struct Units<'a> {
    by_id: BTreeMap<u64, &'a v1::UnitRef>,
    /// The members of groups that failed for the client. Other units are tried first.
    suspects: BTreeSet<u64>,
    /// Full units are candidates too, because snapshots may use a part of their reserved space.
    takes_full: bool,
    /// Copies lie in two racks, as in HDFS, and not in as many as possible.
    as_hdfs: bool,
}

impl<'a> Units<'a> {
    pub(crate) fn new(members: &'a v1::Members) -> Units<'a> {
        Units {
            by_id: members
                .units
                .iter()
                .map(|unit| (unit.unit_id, unit))
                .collect(),
            suspects: BTreeSet::new(),
            takes_full: false,
            as_hdfs: false,
        }
    }

    pub(crate) fn with_full(self) -> Units<'a> {
        Units {
            takes_full: true,
            ..self
        }
    }

    /// Returns whether enough units have space for new extents of any size.
    pub(crate) fn have_room(&self, rule: &v1::Redundancy) -> bool {
        let roomy = self.by_id.values().filter(|unit| {
            is_well(unit) && !unit.full && takes_extents(unit.total_bytes, unit.available_bytes)
        });
        let needs = rule.needs();
        needs.is_ok_and(|needs| roomy.count() >= needs.least as usize)
    }

    /// Prefers units that are in none of the failed groups, because another group of the same units usually fails
    /// too.
    pub(crate) fn avoiding(mut self, groups: &[v1::Group], failed: &[u64]) -> Units<'a> {
        let failed = groups.iter().filter(|group| failed.contains(&group.group));
        self.suspects = failed.flat_map(|group| group.unit_ids.clone()).collect();
        self
    }

    /// Returns how many members of the group failed for the client in another group.
    pub(crate) fn suspects_in(&self, group: &v1::Group) -> usize {
        let ids = group.unit_ids.iter();
        ids.filter(|id| self.suspects.contains(id)).count()
    }

    pub(crate) fn is_well(&self, id: u64) -> bool {
        self.by_id.get(&id).is_some_and(|unit| is_well(unit))
    }

    /// Returns the units for new extents. Units without space for a complete extent are left out, unless there are
    /// too few others.
    fn candidates(&self, rule: &v1::Redundancy) -> Vec<&'a v1::UnitRef> {
        let units = self.by_id.values().copied();
        let all = units.filter(|unit| is_well(unit) && (self.takes_full || !unit.full));
        let all: Vec<&v1::UnitRef> = all.collect();
        let has_room = |unit: &&v1::UnitRef| takes_extents(unit.total_bytes, unit.available_bytes);
        let roomy: Vec<&v1::UnitRef> = all.iter().copied().filter(has_room).collect();
        let least = rule.needs().map_or(usize::MAX, |it| it.least as usize);
        match roomy.len() >= least {
            true => roomy,
            false => all,
        }
    }

    /// Returns whether enough units accept new extents for a group that is not under-replicated.
    pub(crate) fn allow_complete(&self, rule: &v1::Redundancy) -> bool {
        let needs = rule.needs();
        needs.is_ok_and(|needs| self.candidates(rule).len() >= needs.units as usize)
    }

    /// Returns whether all units of the group accept new extents.
    pub(crate) fn take(&self, group: &v1::Group, rule: &v1::Redundancy) -> bool {
        let candidates = self.candidates(rule);
        let is_candidate = |id: &u64| candidates.iter().any(|unit| unit.unit_id == *id);
        group.unit_ids.iter().all(is_candidate)
    }

    pub(crate) fn of(&self, groups: &[v1::Group]) -> Vec<v1::UnitRef> {
        let ids: BTreeSet<u64> = groups
            .iter()
            .flat_map(|group| group.unit_ids.clone())
            .collect();
        ids.iter()
            .filter_map(|id| self.by_id.get(id))
            .map(|unit| (*unit).clone())
            .collect()
    }

    /// Returns whether fewer units have the bytes of the group than its redundancy requires. A unit that is away will
    /// return, unless it is Dead, unknown or long away.
    pub(crate) fn is_short(&self, group: &v1::Group) -> bool {
        let left = group.unit_ids.iter().filter(|id| !self.is_lost(**id));
        let left = left.count();
        let needs = group.redundancy.and_then(|rule| rule.needs().ok());
        // Until this node has received a list of units, no unit counts as missing.
        let heard = !self.by_id.is_empty();
        heard && needs.is_some_and(|needs| left < needs.units as usize)
    }

    /// Returns whether the unit belongs to the cluster and is to keep its contents.
    pub(crate) fn stays(&self, id: u64) -> bool {
        !self.is_lost(id) && !self.is_draining(id)
    }

    pub(crate) fn is_draining(&self, id: u64) -> bool {
        let unit = self.by_id.get(&id);
        unit.is_some_and(|unit| unit.state() == v1::UnitState::Draining)
    }

    /// Returns whether other units take the place of this one because it is not there (FOLD-B16).
    fn is_lost(&self, id: u64) -> bool {
        self.is_gone(id) || self.by_id.get(&id).is_some_and(|unit| unit.long_away)
    }

    /// Returns whether the unit answers.
    pub(crate) fn is_there(&self, id: u64) -> bool {
        self.by_id.get(&id).is_some_and(|unit| unit.live)
    }

    /// Returns whether the unit is Dead or unknown.
    pub(crate) fn is_gone(&self, id: u64) -> bool {
        let unit = self.by_id.get(&id);
        unit.is_none_or(|unit| unit.state() == v1::UnitState::Dead)
    }

    /// Returns how many more units the group can lose before its extents become unreadable. A negative number means
    /// that they are unreadable now.
    pub(crate) fn to_spare(&self, group: &v1::Group) -> i64 {
        let left = group
            .unit_ids
            .iter()
            .filter(|id| !self.is_lost(**id))
            .count();
        left as i64 - group.to_read() as i64
    }

    /// Returns whether the group has lost units, and one more would make its extents unreadable. The others must stay,
    /// because uploads read their extents from them after the change.
    pub(crate) fn is_endangered(&self, group: &v1::Group) -> bool {
        let has = |is: fn(&Self, u64) -> bool| group.unit_ids.iter().any(|id| is(self, *id));
        self.to_spare(group) == 0 && has(Self::is_lost) && !has(Self::is_draining)
    }

    /// Returns whether the unit has no space for further extents.
    pub(crate) fn is_full(&self, id: u64) -> bool {
        self.by_id
            .get(&id)
            .is_some_and(|unit| unit.full || !takes_extents(unit.total_bytes, unit.available_bytes))
    }

    /// Returns how many of the other units are in the process of this one.
    pub(crate) fn beside(&self, id: u64, others: &[u64]) -> usize {
        let node = |id: &u64| self.by_id.get(id).map(|unit| unit.node_id);
        let own = node(&id);
        let others = others.iter().filter(|other| node(other) == own);
        others.count()
    }

    /// Returns the best unit for additional copies of `bytes`, excluding `except`: one in another rack, or else in
    /// another process, that is to join few groups, and that has the most space. It has room for these bytes beside
    /// those of its `loads`. Once the others are in `most_racks`, it is in one of these if possible.
    pub(crate) fn best_beside(
        &self,
        beside: &[u64],
        except: &[u64],
        bytes: u64,
        loads: &Loads,
        most_racks: usize,
    ) -> Option<u64> {
        let load = |id: u64| loads.get(&id).copied().unwrap_or_default();
        let has_room = |unit: &v1::UnitRef| {
            let bytes = bytes.saturating_add(load(unit.unit_id).bytes);
            !unit.full && takes_bytes(unit.total_bytes, unit.available_bytes, bytes)
        };
        let beside_units = beside.iter().filter_map(|id| self.by_id.get(id));
        let mut racks = BTreeMap::<&str, usize>::new();
        beside_units.for_each(|unit| *racks.entry(&unit.rack).or_default() += 1);
        let units = self.by_id.values().filter(|unit| {
            let id = unit.unit_id;
            is_well(unit) && has_room(unit) && !beside.contains(&id) && !except.contains(&id)
        });
        let best = units.min_by_key(|unit| {
            (
                in_rack(&racks, &unit.rack, most_racks),
                self.beside(unit.unit_id, beside),
                load(unit.unit_id).groups,
                std::cmp::Reverse(unit.available_bytes),
                unit.unit_id,
            )
        });
        best.map(|unit| unit.unit_id)
    }

    /// Returns whether a member of the group is not live or not Active.
    pub(crate) fn is_broken(&self, group: &v1::Group) -> bool {
        group.unit_ids.iter().any(|id| !self.is_well(*id))
    }

    /// Returns whether waiting does not help, because a member is Dead, read-only, draining or unknown.
    pub(crate) fn is_dead(&self, group: &v1::Group) -> bool {
        let is_active = |id: &u64| {
            self.by_id
                .get(id)
                .is_some_and(|unit| unit.state() == v1::UnitState::Active)
        };
        !group.unit_ids.iter().all(is_active)
    }
}

/// Ranks a rack for the next unit of a group: one with few of its units is better, but no new one once there are `most`.
fn in_rack(units: &BTreeMap<&str, usize>, rack: &str, most: usize) -> (bool, usize) {
    let own = units.get(rack).copied().unwrap_or(0);
    (own == 0 && units.len() >= most, own)
}

fn is_well(unit: &v1::UnitRef) -> bool {
    unit.live && unit.state() == v1::UnitState::Active
}

/// Returns the open groups of this redundancy that a writer can use now. Complete groups come before under-replicated
/// ones, and groups with fewer suspects come first.
pub(crate) fn offered(
    groups: &[v1::Group],
    rule: &v1::Redundancy,
    units: &Units<'_>,
    failed: &[u64],
) -> Vec<v1::Group> {
    let fits = |group: &&v1::Group| {
        !group.closed
            && group.redundancy.as_ref() == Some(rule)
            && !failed.contains(&group.group)
            && units.take(group, rule)
    };
    let mut fitting: Vec<v1::Group> = groups.iter().filter(fits).cloned().collect();
    let whole = fitting.iter().any(|group| !group.under_replicated);
    fitting.retain(|group| !whole || !group.under_replicated);
    let fewest = fitting.iter().map(|group| units.suspects_in(group)).min();
    fitting.retain(|group| Some(units.suspects_in(group)) == fewest);
    fitting.truncate(GROUPS_OPEN);
    fitting
}

/// Returns whether another group should be opened in addition to the usable ones.
pub(crate) fn wants_more(usable: &[v1::Group], rule: &v1::Redundancy, units: &Units<'_>) -> bool {
    let complete = usable.iter().filter(|group| !group.under_replicated);
    let wanted = GROUPS_OPEN.min(units.candidates(rule).len());
    units.allow_complete(rule) && complete.count() < wanted
}

/// Returns whether writers are offered enough newer groups without this one. Each group that failed for a writer has
/// caused another group to be opened, and groups of full units accept nothing. If they all stayed open, the limit of
/// open groups would soon be reached.
pub(crate) fn is_surplus(group: &v1::Group, open: &[v1::Group], units: &Units<'_>) -> bool {
    let Some(rule) = group.redundancy else {
        return false;
    };
    let serves = |other: &&v1::Group| {
        let is_newer = other.group > group.group && other.redundancy == Some(rule);
        is_newer && !other.under_replicated && units.take(other, &rule)
    };
    open.iter().filter(serves).count() >= GROUPS_OPEN
}

/// Returns whether it is worth waiting for a new group, because every usable group has more suspects.
pub(crate) fn is_better(new: &v1::Group, usable: &[v1::Group], units: &Units<'_>) -> bool {
    let suspects = units.suspects_in(new);
    let mut usable = usable.iter();
    !new.under_replicated && usable.all(|group| units.suspects_in(group) > suspects)
}

/// Returns a group that can be opened now. The plan assigns its id.
pub(crate) fn new_group(
    groups: &[v1::Group],
    rule: &v1::Redundancy,
    units: &Units<'_>,
) -> Result<v1::Group, Refusal> {
    let needs = rule.needs()?;
    let wanted = needs.units as usize;
    let open: Vec<&v1::Group> = groups.iter().filter(|group| !group.closed).collect();
    let candidates = units.candidates(rule);
    if candidates.len() < needs.least as usize {
        return Err(too_few(units, rule, needs, needs.least));
    }
    let alike = open.iter().filter(|group| group.redundancy == Some(*rule));
    if alike.count() >= GROUPS_OPEN_MAX {
        let why =
            format!("{GROUPS_OPEN_MAX} groups are open, and none of them can take new extents");
        return Err(Refusal::new(Code::Unavailable, "placement", why));
    }
    let most_racks = units.most_racks(Some(rule));
    let mut unit_ids = choose(candidates, wanted, &open, &units.suspects, most_racks);
    let turn = groups.len() % unit_ids.len();
    unit_ids.rotate_left(turn);
    let mut group = v1::Group {
        group: 0,
        generation: 1,
        redundancy: Some(*rule),
        under_replicated: unit_ids.len() < wanted,
        unit_ids,
        ..v1::Group::default()
    };
    // The first units may be in racks that have no others. The group would have to move at once.
    while let Some(Exchange { from, to }) = units.better_spread(&group, 0) {
        let own = group.unit_ids.iter_mut().filter(|unit| **unit == from);
        own.for_each(|unit| *unit = to);
    }
    Ok(group)
}

/// Chooses units in distinct racks first, then in distinct processes, then units that did not fail, then those with few
/// open groups, then those with the most space.
fn choose(
    mut candidates: Vec<&v1::UnitRef>,
    copies: usize,
    open: &[&v1::Group],
    suspects: &BTreeSet<u64>,
    most_racks: usize,
) -> Vec<u64> {
    let load = |id: u64| {
        open.iter()
            .filter(|group| group.unit_ids.contains(&id))
            .count()
    };
    let (mut chosen, mut racks) = (Vec::new(), BTreeMap::<&str, usize>::new());
    let mut processes = BTreeMap::<u64, usize>::new();
    while chosen.len() < copies && !candidates.is_empty() {
        let best = candidates.iter().enumerate().min_by_key(|(_, unit)| {
            (
                in_rack(&racks, &unit.rack, most_racks),
                processes.get(&unit.node_id).copied(),
                suspects.contains(&unit.unit_id),
                load(unit.unit_id),
                std::cmp::Reverse(unit.available_bytes),
                unit.unit_id,
            )
        });
        let Some((at, unit)) = best else { break };
        chosen.push(unit.unit_id);
        *processes.entry(unit.node_id).or_default() += 1;
        *racks.entry(unit.rack.as_str()).or_default() += 1;
        candidates.remove(at);
    }
    chosen
}

/// Refuses if a group of this redundancy would not have enough units. The refusal is immediate, because the caller
/// can choose another redundancy.
pub(crate) fn check_whole(rule: &v1::Redundancy, units: &Units<'_>) -> Result<(), Refusal> {
    let (needs, candidates) = (rule.needs()?, units.candidates(rule).len());
    if candidates >= needs.units as usize {
        return Ok(());
    }
    let refusal = too_few(units, rule, needs, needs.units);
    let advice = match (refusal.code(), rule.rule) {
        (Code::Unavailable, Some(Rule::Replicated(_))) => {
            "Start other log units (dfsctl serve unit --config FILE), or ask for fewer copies"
                .into()
        }
        _ => refusal.get().advice.clone(),
    };
    let v1::Refusal { what, why, .. } = refusal.into_wire();
    Err(Refusal::new(Code::State, what, why).advice(advice))
}

/// Describes the units that are missing for a complete group; `None`: there are enough.
pub(crate) fn missing(rule: &v1::Redundancy, units: &Units<'_>) -> Option<String> {
    let (needed, candidates) = (
        rule.needs().ok()?.units as usize,
        units.candidates(rule).len(),
    );
    let missing = needed
        .checked_sub(candidates)
        .filter(|missing| *missing > 0)?;
    let more = if missing == 1 { "unit" } else { "units" };
    let name = rule.name();
    Some(format!(
        "{missing} more log {more} ({name} needs {needed}, and {candidates} can take files now)"
    ))
}

/// Groups that contain shards can be opened only after every process understands them (FOLD-X6).
pub(crate) fn check_format(rule: Option<&v1::Redundancy>, in_force: u32) -> Result<(), Refusal> {
    match rule.is_some_and(|rule| matches!(rule.rule, Some(Rule::Rs(_)))) {
        true => require_format("erasure coding", ENCODED, in_force),
        false => Ok(()),
    }
}

/// Refuses `what` until every process of the cluster understands the data format that it needs.
pub(crate) fn require_format(what: &str, needed: u32, in_force: u32) -> Result<(), Refusal> {
    if in_force >= needed {
        return Ok(());
    }
    let why = format!("it needs data format {needed}, and the cluster uses {in_force}");
    let advice = "Run the new build on all processes of the cluster; `dfsctl status` names those that run an older one";
    Err(Refusal::new(Code::State, what, why).advice(advice))
}

/// Refuses because there are fewer units than `required`. Waiting helps only if the missing units will return.
fn too_few(units: &Units<'_>, rule: &v1::Redundancy, needs: Needs, required: u32) -> Refusal {
    let candidates = units.candidates(rule).len();
    // Units that were removed are no longer missing.
    let members = units.by_id.values();
    let members = members.filter(|unit| unit.state() != v1::UnitState::Dead);
    let well = members.clone().filter(|unit| is_well(unit));
    let full = well.filter(|unit| unit.full).count();
    let all = members.clone().count();
    let mut why = match candidates {
        0 => format!("none of {all} log units is live and has free space"),
        1 => format!("1 of {all} log units is live and has free space"),
        _ => format!("{candidates} of {all} log units are live and have free space"),
    };
    match full {
        0 => {}
        1 => why.push_str("; 1 accepts no new data"),
        _ => why.push_str(&format!("; {full} accept no new data")),
    }
    for unit in members.filter(|unit| !is_well(unit)).take(NAMED_MAX) {
        why.push_str(&format!("; unit {} is {}", unit.unit_id, state_of(unit)));
    }
    if matches!(rule.rule, Some(Rule::Rs(_))) {
        let lacking = required as usize - candidates;
        let are = if lacking == 1 { "is" } else { "are" };
        why.push_str(&format!("; {lacking} more {are} needed"));
    }
    let what = match rule.rule {
        Some(Rule::Rs(_)) => format!("no place for {} shards ({})", needs.units, rule.name()),
        _ if needs.units == 1 => "no place for 1 copy".to_owned(),
        _ => format!("no place for {} copies", needs.units),
    };
    let (code, advice) = match (full, rule.rule) {
        (0, Some(Rule::Rs(_))) => (
            Code::Unavailable,
            "Start other log units (dfsctl serve unit --config FILE), or choose a policy that needs fewer: dfsctl ec list",
        ),
        (0, _) => (
            Code::Unavailable,
            "Start other log units (dfsctl serve unit --config FILE), or ask for fewer copies: for an existing file \
             with dfsctl setrep, for a directory with dfsctl ec set, for all others with dfsctl config set replication N",
        ),
        _ => (
            Code::NoSpace,
            "See why they accept no new data: dfsctl status. If their disks are full, enlarge them, or start log units on other \
             disks: dfsctl serve unit --config FILE",
        ),
    };
    Refusal::new(code, what, why).advice(advice)
}

fn state_of(unit: &v1::UnitRef) -> &'static str {
    match unit.state() {
        v1::UnitState::Active => "away",
        v1::UnitState::Draining => "draining",
        _ => "read-only",
    }
}
