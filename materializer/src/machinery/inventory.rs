//! Compares the extents that units have with the block map. The primary of shard 0 does this outside its loop.
//!
//! Each unit reports its extents: first all of them in the order of their ids, then every change. One pass through the
//! block map compares the lists of all units that have started one. After that, only changes cause work. A unit
//! fetches the extents that it lacks from other units of the group, and deletes copies that nothing refers to.
//!
//! - `listening.rs`: receives reports from all units; `feed.rs`: the reports of one unit
//! - `copies.rs`: copies that units have, should have and lack (pure); `groups.rs`: the groups of the block map (pure)
//! - `pass.rs`: goes once through the block map; `compare.rs`: compares one section (pure); `checksums.rs`: finds out
//!   which bytes are correct
//! - `comparisons.rs`: the results for all units (pure); `holders.rs`: which units have an intact copy of an extent (pure)
//! - `cluster_view.rs`: the groups, and which units have left them (pure)
//! - `holdings.rs`: what each unit lacks in all (pure); `last_copies.rs`: which units have last copies (pure);
//!   `publishing.rs`: publishes the results; `damage.rs`: publishes the lacking extents themselves
//! - `lacks.rs`: the copies that a unit lacks (pure); `mending.rs`: asks units to fetch them
//! - `unneeded.rs`: the copies that a unit is to delete (pure); `deleting.rs`: asks units to delete them; `confirming.rs`:
//!   first asks the other replicas whether they need them; `departures.rs`: notes which units have left groups (pure)
//! - `jobs.rs`: how far each job of the cluster has come (pure)
//! - `repairing.rs`: the progress of units that are to join groups (pure); `spreading.rs`: moves groups to emptier disks
//! - `starting.rs`: after a cold start, waits for the reports before anything is deleted, repaired or balanced
//!
//! `decisions/0001-one-pass-then-changes.md` explains the reasons.
mod checksums;
mod cluster_view;
mod compare;
mod comparisons;
mod confirming;
mod copies;
mod damage;
mod deleting;
mod departures;
mod feed;
mod groups;
mod holders;
mod holdings;
mod jobs;
mod lacks;
mod last_copies;
mod listening;
mod mending;
mod pass;
mod publishing;
mod repairing;
mod spreading;
mod starting;
mod unneeded;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_env::Env;
use dfs_rpc::roles::Connector;
use dfs_wire::{Code, Refusal, v1};
use tokio::time::Instant;

use super::config::TURN;
use super::hub::{RoleHub, StartUp};
use checksums::Walk;
use cluster_view::ClusterView;
use comparisons::{Comparison, Comparisons, Coverage, Passed};
use damage::DamagePublisher;
use deleting::Deleting;
use jobs::Jobs;
use listening::Listening;
pub(super) use listening::incarnation;
use mending::Mending;
use pass::{Outcome, Pass, Step};
use publishing::Publishing;
pub(crate) use publishing::tell;
use repairing::Repairing;
use spreading::{Seen, Spreading};
use starting::Starting;

/// The pause between two steps of a pass, so that a pass uses only a part of one thread.
const PAUSE: Duration = Duration::from_millis(2);
/// Units are compared again after this time, because an upload that was unfinished when a unit returned may have been
/// committed since. The next comparison follows after eight times as long, and so on.
const RECHECK: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(6 * 3600));
/// The minimum time between two comparisons that look for copies of extents which have left the block map.
const REAPED_EVERY: Duration = Duration::from_secs(60);
/// If lists are too old to judge last copies, the primary requests new ones immediately, then after this time, then
/// after twice as long, and so on. The reason is that writers still commit extents to a group for some seconds after
/// one of its units has left.
const DOUBT: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));
/// The minimum time between two lists of a unit that only show further copies which may be deleted.
const NEXT_COPIES_EVERY: Duration = Duration::from_secs(60);
/// How often the repairs are checked. Each check counts what the units of changing groups lack.
const REPAIRS_EVERY_US: u64 = 500_000;
/// How often replicas note which groups are closed.
const NOTES_EVERY: Duration = Duration::from_secs(5);
/// The wait after a failure.
const AGAIN: Duration = Duration::from_secs(1);

/// Runs until the role ends.
pub(crate) async fn run(hub: Arc<RoleHub>) {
    let Some(connector) = hub.units.clone() else {
        return;
    };
    let (mut repairing, mut notes_again) = (Repairing::default(), hub.env.now());
    loop {
        hub.env.sleep(TURN).await;
        if !is_primary(&hub) {
            if hub.env.now() >= notes_again {
                note_closed(&hub, &mut repairing).await;
                notes_again = hub.env.now() + NOTES_EVERY;
            }
            continue;
        }
        let env = hub.env.group("inventory");
        let mut inventory = Inventory::new(&hub, &env, &connector, repairing);
        let ended = inventory.serve().await;
        repairing = inventory.repairing;
        env.crash();
        hub.inventory.store(Arc::default());
        hub.damage.store(Arc::default());
        hub.findings.store(Arc::default());
        hub.steps.store(Arc::default());
        hub.balance.store(Arc::default());
        hub.jobs.store(Arc::default());
        hub.converting.quiet.store(Arc::default());
        hub.converting.unused.store(Arc::default());
        hub.start_up.send_replace(StartUp::undecided(true));
        if let Err(refusal) = ended {
            if hub.published.newest().is_err() {
                return; // the role ends
            }
            if refusal.code() == Code::Corrupt {
                return hub.fail_at_store(refusal);
            }
            tracing::warn!(%refusal, "comparing units with the block map failed; it starts again");
            hub.env.sleep(AGAIN).await;
        }
    }
}

/// Notes on a replica which groups are closed. A state that cannot be read now is read later.
async fn note_closed(hub: &RoleHub, repairing: &mut Repairing) {
    let Ok(newest) = hub.published.newest() else {
        return;
    };
    if let Ok(Ok(groups)) = hub.on_store(move || pass::groups(&*newest)).await {
        repairing.note(hub.clocks().now_us, &groups);
    }
}

pub(crate) fn is_primary(hub: &RoleHub) -> bool {
    hub.standing.load().is_serving_primary()
}

/// When all units are compared again, and the pause after that.
struct Recheck {
    at: Instant,
    pause: Duration,
}

impl Recheck {
    fn new(now: Instant) -> Recheck {
        Recheck {
            at: now + RECHECK.0,
            pause: RECHECK.0,
        }
    }

    fn is_due(&mut self, now: Instant) -> bool {
        let is_due = now >= self.at;
        if is_due {
            self.pause = (self.pause * 8).min(RECHECK.1);
            self.at = now + self.pause;
        }
        is_due
    }
}

/// The search for copies of extents that have left the block map.
struct Reaped {
    /// The value of [`RoleHub::reaped`] when lists were last requested for this.
    count: u64,
    /// When lists may be requested again.
    again: Instant,
}

/// Decides when lists are requested again for one reason: immediately, and then after pauses as in [`DOUBT`].
struct Patience {
    again: Instant,
    pause: Duration,
}

impl Patience {
    fn new(now: Instant) -> Patience {
        Patience {
            again: now,
            pause: DOUBT.0,
        }
    }

    /// Returns true if lists may be requested now.
    fn is_over(&mut self, now: Instant) -> bool {
        let is_over = now >= self.again;
        if is_over {
            self.again = now + self.pause;
            self.pause = (self.pause * 2).min(DOUBT.1);
        }
        is_over
    }

    /// Does the same for reasons that come and go. After a long time, the next one is another reason.
    fn is_over_for_another(&mut self, now: Instant) -> bool {
        if now >= self.again + DOUBT.1 {
            self.pause = DOUBT.0;
        }
        self.is_over(now)
    }
}

struct Inventory {
    hub: Arc<RoleHub>,
    listening: Listening,
    comparisons: Comparisons,
    pass: Option<Pass>,
    /// The search for checksums after a pass that found differences.
    checksums: Option<Walk>,
    mending: Mending,
    deleting: Deleting,
    cluster: ClusterView,
    publishing: Publishing,
    damage: DamagePublisher,
    repairing: Repairing,
    spreading: Spreading,
    jobs: Jobs,
    starting: Starting,
    /// The units whose lists are needed to change groups.
    wanted: BTreeMap<u64, Patience>,
    /// When repairs are checked again, in µs.
    looks_us: u64,
    recheck: Recheck,
    reaped: Reaped,
    /// When lists may be requested again to judge last copies.
    doubt: Patience,
    /// The units whose checksums are to be compared with each other.
    unsummed: BTreeSet<u64>,
    /// When their lists may be requested again.
    sums: Patience,
    /// When lists may be requested again that show further copies to delete.
    next_copies: Instant,
    /// How often the comparisons have changed.
    changes: u64,
}

impl Inventory {
    fn new(
        hub: &Arc<RoleHub>,
        env: &Env,
        connector: &Arc<dyn Connector>,
        repairing: Repairing,
    ) -> Inventory {
        Inventory {
            hub: hub.clone(),
            listening: Listening::new(hub, env, connector),
            comparisons: Comparisons::default(),
            pass: None,
            checksums: None,
            mending: Mending::new(env, connector),
            deleting: Deleting::new(hub, env, connector),
            cluster: ClusterView::default(),
            publishing: Publishing::new(hub),
            damage: DamagePublisher::default(),
            repairing,
            spreading: Spreading::new(hub, env, connector),
            jobs: Jobs::default(),
            starting: Starting::new(hub),
            wanted: BTreeMap::new(),
            looks_us: 0,
            recheck: Recheck::new(hub.env.now()),
            reaped: Reaped {
                count: hub.reaped.load(Ordering::Relaxed),
                again: hub.env.now(),
            },
            doubt: Patience::new(hub.env.now()),
            unsummed: BTreeSet::new(),
            sums: Patience::new(hub.env.now()),
            next_copies: hub.env.now(),
            changes: 0,
        }
    }

    /// Runs until another node is the primary.
    async fn serve(&mut self) -> Result<(), Refusal> {
        while is_primary(&self.hub) {
            let members = self.hub.members();
            self.changes += self.listening.turn(&mut self.comparisons, &members);
            self.take_changes().await?;
            let goes_on = self.compare().await? | self.look_up().await?;
            self.publish_damage(&members);
            let is_awaited = self.listening.is_awaited(&self.comparisons, &members);
            let changes = self.changes + self.deleting.changes;
            let (cluster, comparisons) = (&mut self.cluster, &self.comparisons);
            let published = self.publishing.turn(
                cluster,
                comparisons,
                changes,
                &self.mending,
                &members,
                is_awaited,
            );
            published.await?;
            let (feeds, groups) = (self.listening.feeds.values(), &self.cluster.groups);
            self.starting
                .turn(feeds, &self.comparisons, groups, &members)?;
            let holds_back = self.hub.start_up.borrow().holds_back;
            self.look_at_repairs(&members);
            let groups = &self.cluster.groups;
            let seen = Seen {
                comparisons: &self.comparisons,
                groups,
                members: &members,
                departures: &self.cluster.departures,
            };
            self.spreading.turn(&seen).await?;
            if !holds_back {
                let pace = self.spreading.pace();
                self.mending.lsn = self.hub.published.applied_lsn();
                self.mending
                    .turn(&mut self.comparisons, groups, &members, pace);
                let (comparisons, is_summed) = (&mut self.comparisons, self.checksums.is_none());
                let deleted = self.deleting.turn(comparisons, is_summed, groups, &members);
                deleted.await?;
            }
            self.follow_jobs(&members, is_awaited);
            let pause = if goes_on { PAUSE } else { TURN };
            self.hub.env.sleep(pause).await;
        }
        Ok(())
    }

    fn publish_damage(&mut self, members: &v1::Members) {
        let (changes, is_summed) = (
            self.changes + self.mending.changes,
            self.checksums.is_none(),
        );
        self.damage
            .turn(&self.hub, &self.comparisons, members, changes, is_summed);
    }

    /// Reports the progress of the units that are to join groups to the shard.
    fn look_at_repairs(&mut self, members: &v1::Members) {
        let now_us = self.hub.clocks().now_us;
        if now_us < self.looks_us {
            return;
        }
        self.looks_us = now_us + REPAIRS_EVERY_US;
        let seen = repairing::Seen {
            comparisons: &self.comparisons,
            is_summed: self.checksums.is_none(),
            groups: &self.cluster.groups,
            held: &self.cluster.held,
            members,
            left: &self.hub.converting.left.load(),
        };
        let mut known = self.repairing.look(now_us, &seen);
        let departures = &mut self.cluster.departures;
        known
            .wanted
            .append(&mut departures.wanted(now_us, &self.comparisons));
        let groups = &self.cluster.groups;
        known
            .wanted
            .append(&mut self.comparisons.have_unused(groups));
        let unused = self.comparisons.unused(groups);
        self.hub.converting.unused.store(Arc::new(unused));
        self.unsummed = known.unsummed;
        self.wanted.retain(|unit, _| known.wanted.contains(unit));
        let now = self.hub.env.now();
        for unit in known.wanted {
            self.wanted
                .entry(unit)
                .or_insert_with(|| Patience::new(now));
        }
        self.hub.findings.store(Arc::new(known.findings));
        self.hub.converting.quiet.store(Arc::new(known.quiet));
    }

    /// Publishes how far the jobs have come. At first, the work that is left is known only after the units have reported.
    fn follow_jobs(&mut self, members: &v1::Members, is_awaited: bool) {
        let now_us = self.hub.clocks().now_us;
        let is_known = !is_awaited || self.hub.jobs.load().is_some();
        let Some((settings, sizes)) = self.spreading.known().filter(|_| is_known) else {
            return;
        };
        if !self.jobs.is_due(now_us) {
            return;
        }
        let (findings, report) = (self.hub.findings.load(), self.hub.inventory.load());
        let balance = self.hub.balance.load();
        let conversions = self.hub.converting.progress.load();
        let departures = &self.cluster.departures;
        let is_reaping = self.hub.is_reaping.load(Ordering::Relaxed)
            || self.hub.reaped.load(Ordering::Relaxed) != self.reaped.count
            || departures.are_due(&self.comparisons, members);
        let seen = jobs::Seen {
            settings,
            members,
            groups: &self.cluster.groups,
            sizes,
            findings: &findings,
            comparisons: &self.comparisons,
            report: &report,
            balance: (**balance).as_ref(),
            scrubs: &self.spreading.scrubs,
            conversions: &conversions,
            is_reaping,
        };
        let jobs = self.jobs.look(now_us, &seen);
        self.hub.jobs.store(Arc::new(Some(jobs)));
    }

    /// Applies the changes of units that were already compared, and notes which units have started a new list.
    async fn take_changes(&mut self) -> Result<(), Refusal> {
        let in_pass: Vec<u64> = self.pass.iter().flat_map(Pass::units).collect();
        for (unit, feed) in &mut self.listening.feeds {
            if in_pass.contains(unit) {
                continue;
            }
            let changed = feed.changes();
            let Some(compared) = self.comparisons.units.get_mut(unit) else {
                continue;
            };
            if feed.is_silent {
                compared.coverage = Coverage::Silent;
            }
            if feed.is_new && feed.run != compared.run {
                // The unit has restarted, possibly with other files. A unit that was only asked again still has the
                // same extents.
                (compared.coverage, compared.run) = (Coverage::Comparing, feed.run);
                self.recheck = Recheck::new(self.hub.env.now());
            }
            if !changed.is_empty() {
                self.changes += 1;
                pass::apply(&self.hub, *unit, compared, changed).await?;
            }
        }
        Ok(())
    }

    /// Does one step of the pass. Returns true if the next step can follow immediately.
    async fn compare(&mut self) -> Result<bool, Refusal> {
        if self.pass.is_none() {
            self.recheck();
            if self.listening.is_gathered() {
                let lsn = self.hub.published.applied_lsn();
                self.pass = Pass::begin(&mut self.listening.feeds, lsn, &self.comparisons);
            }
        }
        let Some(pass) = &mut self.pass else {
            return Ok(false);
        };
        let step = pass.step(&self.hub, &mut self.listening.feeds).await?;
        let Step::Ended(Outcome {
            units,
            disputed,
            more_disputed,
            sizes,
        }) = step
        else {
            return Ok(true);
        };
        self.starting.counted(&sizes);
        self.spreading.counted(sizes);
        self.pass = None;
        self.looks_us = 0; // so that no list is requested twice
        self.changes += 1;
        let mut passed = Passed {
            number: 0,
            units: BTreeMap::new(),
        };
        for (unit, mut compared) in units {
            passed.number = compared.pass;
            passed.units.insert(unit, compared.since);
            let feed = self.listening.feeds.get(&unit);
            compared.run = feed.map_or(0, |feed| feed.run);
            if compared.lacks.is_empty() {
                tracing::debug!(unit, "a unit holds all that it should");
            } else {
                let extents = compared.lacks.len() as u64 + compared.unlisted.extents;
                tracing::warn!(unit, extents, "a unit lacks extents that it should hold");
            }
            self.comparisons.units.insert(unit, compared);
        }
        if !passed.units.is_empty() {
            self.comparisons.passed(passed);
        }
        self.comparisons.settle_disputes(&self.cluster.groups);
        self.comparisons.disputed.extend(more_disputed);
        self.checksums = Walk::begin(disputed, &self.comparisons, self.checksums.take());
        self.publishing.hurry();
        Ok(true)
    }

    /// Does one step of the search for checksums. Returns true if the next step can follow immediately.
    async fn look_up(&mut self) -> Result<bool, Refusal> {
        let Some(walk) = &mut self.checksums else {
            return Ok(false);
        };
        let goes_on = walk.step(&self.hub, &mut self.comparisons).await?;
        if !goes_on {
            self.checksums = None;
            self.changes += 1;
        }
        Ok(goes_on)
    }

    /// Requests complete lists again from three kinds of units: units that lack more than could be named, once they
    /// have all named extents that can be fetched; units whose lists are too old to judge last copies; and all units when it is time.
    fn recheck(&mut self) {
        let now = self.hub.env.now();
        let is_due = self.recheck.is_due(now);
        let reaped = self.hub.reaped.load(Ordering::Relaxed);
        let has_garbage = reaped != self.reaped.count && now >= self.reaped.again;
        if has_garbage {
            self.reaped = Reaped {
                count: reaped,
                again: now + REAPED_EVERY,
            };
        }
        let mut doubted = self.doubted(now);
        doubted.append(&mut self.wanted(now));
        if !self.unsummed.is_empty() && self.sums.is_over_for_another(now) {
            doubted.append(&mut self.unsummed);
        }
        doubted.append(&mut self.hiding_others(now));
        if self.spreading.wants_sizes() {
            let members = self.hub.members();
            let mut live = members.units.iter().filter(|unit| unit.live);
            doubted.extend(live.next().map(|unit| unit.unit_id)); // any list leads to a pass
        }
        let (units, mending) = (&self.comparisons.units, &self.mending);
        let has_more = |unit: u64, compared: &Comparison| {
            let is_stuck = mending.is_stuck(unit, compared);
            compared.has_more_lacks(is_stuck) || compared.has_more_to_delete()
        };
        self.listening.feeds.retain(|unit, feed| {
            let compared = units.get(unit);
            let more = compared.is_some_and(|compared| has_more(*unit, compared));
            // A new feed stays until its list has started. Otherwise each turn would replace it, and no list would
            // arrive.
            let is_asked = feed.run != 0 && (more || doubted.contains(unit));
            feed.is_new || feed.is_silent || !(is_due || has_garbage || is_asked)
        });
    }

    /// Returns the units of which other copies than the listed ones may be deleted, if it is time to list those.
    fn hiding_others(&mut self, now: Instant) -> BTreeSet<u64> {
        let units = self.comparisons.units.iter();
        let hiding =
            units.filter(|(_, it)| it.garbage.hides_others() || it.left_behind.hides_others());
        let hiding: BTreeSet<u64> = hiding.map(|(unit, _)| *unit).collect();
        if hiding.is_empty() || now < self.next_copies {
            return BTreeSet::new();
        }
        self.next_copies = now + NEXT_COPIES_EVERY;
        hiding
    }

    /// Returns the units whose new lists are needed to change groups, if it is time to request them.
    fn wanted(&mut self, now: Instant) -> BTreeSet<u64> {
        let units = self.wanted.iter_mut();
        let due = units.filter_map(|(unit, patience)| patience.is_over(now).then_some(*unit));
        due.collect()
    }

    /// Returns the units whose new lists are needed to judge last copies, if it is time to request them.
    fn doubted(&mut self, now: Instant) -> BTreeSet<u64> {
        if self.publishing.doubted.is_empty() || !self.doubt.is_over_for_another(now) {
            return BTreeSet::new();
        }
        std::mem::take(&mut self.publishing.doubted)
    }
}
