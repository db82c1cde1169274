//! Publishes which extents units lack, and which units have last copies, for the status, metrics and keep-alives.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::jobs::Kind;
use dfs_wire::settings::of;
use dfs_wire::{Refusal, v1};
use tokio::time::Instant;

use super::cluster_view::ClusterView;
use super::comparisons::Comparisons;
use super::groups::Groups;
use super::holdings;
use super::last_copies::{Judgement, LastCopies};
use super::mending::Mending;
use super::pass;
use super::repairing::{self, Held};
use crate::failure::unless_away;
use crate::machinery::config::TURN;
use crate::machinery::hub::{InventoryReport, RoleHub};
use crate::machinery::open::view_failed;
use crate::machinery::rest::Rest;
use crate::machinery::slices::reading;
use crate::state::{self, ExtentKey, Reference};

/// The minimum time between two publications.
const EVERY: Duration = Duration::from_secs(1);
/// The number of extents that are read in one step when last copies are counted.
const ROWS_PER_LOOK: usize = 16_384;

pub(super) struct Publishing {
    hub: Arc<RoleHub>,
    /// When the result may be published again, and what the last one was based on (`None` if reports were missing).
    report: Option<(Instant, Option<Basis>)>,
    /// The units whose lists are too old, so that the last judgement does not count.
    pub(super) doubted: BTreeSet<u64>,
    /// The strongest reference to each lost extent.
    lost: BTreeMap<ExtentKey, Reference>,
}

/// While these values do not change, there is nothing new to publish.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Basis {
    units: Units,
    changes: u64,
    lsn: u64,
}

/// A change of these values is published immediately, because somebody may be waiting to remove a unit.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Units {
    raft_index: u64,
    /// Each unit with its state, and whether it is available or long away.
    states: Vec<(u64, i32, bool, bool)>,
}

impl Units {
    fn of(members: &v1::Members) -> Units {
        let states = members.units.iter();
        let states = states.map(|unit| (unit.unit_id, unit.state, unit.live, unit.long_away));
        Units {
            raft_index: members.raft_index,
            states: states.collect(),
        }
    }
}

impl Publishing {
    pub(super) fn new(hub: &Arc<RoleHub>) -> Publishing {
        Publishing {
            hub: hub.clone(),
            report: None,
            doubted: BTreeSet::new(),
            lost: BTreeMap::new(),
        }
    }

    /// Causes a new judgement and publication in the next turn, even if the last one was very recent.
    pub(super) fn hurry(&mut self) {
        self.report = None;
        self.doubted.clear();
    }

    /// Publishes new results when it is time, and first brings `cluster` up to date. `changes` is the number of changes
    /// of the comparisons. While reports are expected, last copies are not judged.
    pub(super) async fn turn(
        &mut self,
        cluster: &mut ClusterView,
        comparisons: &Comparisons,
        changes: u64,
        mending: &Mending,
        members: &v1::Members,
        is_awaited: bool,
    ) -> Result<(), Refusal> {
        let now = self.hub.env.now();
        let basis = Basis {
            units: Units::of(members),
            changes: changes + mending.changes,
            lsn: self.hub.published.applied_lsn(),
        };
        let is_due = match &self.report {
            None => true,
            Some((_, Some(before))) if before.units != basis.units => true,
            Some((again, before)) => now >= *again && before.as_ref() != Some(&basis),
        };
        if !is_due {
            return Ok(());
        }
        let (groups, settings) = self.read_groups().await?;
        cluster.update(groups);
        let are_known = self
            .find_references(holdings::lost(comparisons, &cluster.groups, members))
            .await?;
        let before = self.hub.reports.inventory.load_full();
        let of_snapshots = self.lost.iter().filter(|it| *it.1 == Reference::Snapshot);
        let mut report = InventoryReport {
            lost_of_snapshots: Arc::new(of_snapshots.map(|(id, _)| *id).collect()),
            holdings: holdings::report(comparisons, &cluster.groups, members, &self.lost),
            last_copies: before.last_copies.clone(),
            last_copies_index: before.last_copies_index,
            leaving: Vec::new(),
            repair_after_s: Some(of(v1::Setting::RepairAfterSeconds).get(&settings)),
        };
        for holdings in &mut report.holdings {
            holdings.fetch_failed = mending.failed(holdings.unit_id);
        }
        if is_awaited && !report.last_copies.is_empty() {
            report.last_copies_index = 0; // units that are about to report may have them too
        }
        let mut judged = None;
        if !is_awaited {
            match unless_away(self.judge(comparisons, members).await)? {
                Some(found) => judged = found,
                None => report.last_copies_index = 0, // files are written while a bucket is away
            }
        }
        let is_judged = judged.is_some() && are_known;
        if let Some((judgement, held)) = judged {
            cluster.held = held;
            report.last_copies_index = match judgement.doubted.is_empty() {
                true => members.raft_index,
                false => 0, // until the lists have arrived
            };
            report.last_copies = judgement.last_copies;
            self.doubted = judgement.doubted;
        }
        report.leaving = repairing::leaving(comparisons, &cluster.groups, &cluster.held, members);
        repairing::no_more_than(&before.leaving, &mut report.leaving);
        for unit in &mut report.leaving {
            unit.paused = Kind::DrainUnit.is_paused(&settings);
        }
        self.hub.reports.inventory.store(Arc::new(report));
        self.rest(now, is_judged.then_some(basis));
        Ok(())
    }

    /// Sets the time of the next turn. `judged` is the basis of this one, if it has judged the last copies.
    fn rest(&mut self, begun: Instant, judged: Option<Basis>) {
        let now = self.hub.env.now();
        let least = if judged.is_some() { EVERY } else { TURN };
        let took = now.saturating_duration_since(begun);
        self.report = Some((now + least.max(Rest::REPORT.after(took)), judged));
    }

    async fn read_groups(&self) -> Result<(Groups, v1::Settings), Refusal> {
        let newest = self.hub.published.newest()?;
        let read = move || Ok((pass::groups(&*newest)?, state::settings(&*newest)?));
        self.hub.on_store(read).await?.map_err(view_failed)
    }

    /// Finds the strongest reference to each of these extents. A file may have been written again since the units were
    /// compared. Returns false if a bucket is away; the last result then stays, and new extents count as those of files.
    async fn find_references(&mut self, extents: BTreeSet<ExtentKey>) -> Result<bool, Refusal> {
        let newest = Arc::new(reading::with_compared_holds(
            &self.hub,
            &*self.hub.published.newest()?,
        ));
        let extents = Vec::from_iter(extents);
        let found = self
            .hub
            .look_up_each(&newest, &extents, |state, id| state::reference(state, id));
        let Some(found) = unless_away(found.await)? else {
            let last = |id| (id, self.lost.get(&id).copied().unwrap_or(Reference::File));
            self.lost = extents.into_iter().map(last).collect();
            return Ok(false);
        };
        self.lost = found.into_iter().collect();
        Ok(true)
    }

    /// Judges last copies, based on a state that contains everything that was acknowledged before this call. Returns
    /// `None` if no such state is available now.
    async fn judge(
        &self,
        comparisons: &Comparisons,
        members: &v1::Members,
    ) -> Result<Option<(Judgement, Held)>, Refusal> {
        let Some(newest) = pass::up_to_date(&self.hub).await else {
            return Ok(None);
        };
        let _state = self.hub.slices.read_for_long(newest.stamp.lsn);
        let newest = Arc::new(reading::with_compared_holds(&self.hub, &newest));
        let (read, shard) = (newest.clone(), self.hub.shard);
        let looked = self.hub.on_store(move || {
            let snapshots = state::snapshots(&*read, shard)?;
            let old_snapshots = state::old_snapshots(&*read, &snapshots)?;
            Ok((pass::groups(&*read)?, old_snapshots))
        });
        let (groups, old_snapshots) = looked.await?.map_err(view_failed)?;
        let mut held = Held::new(&groups, members);
        held.old_snapshots = old_snapshots;
        let mut judging = LastCopies::new(comparisons, &groups, members);
        judging.judge_lacks();
        let in_question = groups.ids().any(|group| judging.is_in_question(group));
        let mut from = (in_question || !held.is_empty()).then_some((0, 0));
        while let Some(first) = from {
            let newest = newest.clone();
            let looked = self
                .hub
                .on_store(move || state::extents(&*newest, first, ROWS_PER_LOOK));
            let (extents, next) = looked.await?.map_err(view_failed)?;
            judging.judge_all(&extents);
            held.count(&extents);
            from = next;
        }
        Ok(Some((judging.finish(), held)))
    }
}

/// Adds the results to a status.
pub(crate) fn tell(hub: &RoleHub, answer: &mut v1::MaterializerStatusAnswer) {
    answer.holdings = hub.reports.inventory.load().holdings.clone();
    answer.balance.clone_from(&hub.reports.balance.load());
    answer.jobs.clone_from(&hub.reports.jobs.load());
    answer
        .unneeded_copies
        .clone_from(&hub.reports.unneeded_copies.load());
    answer.start_up.clone_from(&hub.start_up.borrow().waits_for);
    let findings = hub.reports.findings.load();
    answer.room_needed = repairing::without_room(&findings, &answer.groups, &hub.members());
}
