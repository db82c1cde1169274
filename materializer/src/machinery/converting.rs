//! Gives existing files another redundancy (FOLD-B13): copies their extents into groups that have it, and then records
//! that they lie there.
//!
//! The primary does this outside its loop, one conversion after the other. It searches all files of a conversion again and
//! again, until nothing is left to move. So nothing but the request and the moves is recorded, and another primary continues
//! where this one stopped.
//!
//! Extents leave only a frozen group. So their groups are closed first, and frozen when no client can commit extents into
//! them any more. `inventory/repairing.rs` finds this out.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_extents::coding::Scheme;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::jobs::{Kind, SAFE_MODE, keeps_garbage};
use dfs_wire::v1::answer::Body;
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use futures::future::join_all;
use xxhash_rust::xxh3::xxh3_64;

use super::config::SEARCH_STEP_MAX;
use super::file_jobs::{self, AGAIN, ASK_MAX, EVERY, another_attempt, look};
use super::hub::{ConversionProgress, RoleHub};
use super::inventory::is_control_primary;
use super::rest::Rest;
use crate::control::Duty;
use crate::control::placing::{self, Units};
use crate::plan::moves::Move;
use crate::shard::{Answered, Work};
use crate::state::{self, Convertible, ExtentKey, Search};
use crate::view::{Snapshot, ViewError};

/// The number of extents that are copied and recorded together. If the primary changes, at most as many copies may have been
/// made in vain.
const EXTENTS_PER_MOVE: usize = 64;
/// The limit for each extent. A unit fetches one at a time, also for repairs, and pauses after each.
const COPY_MAX: Duration = Duration::from_secs(120);
/// The number of conversions whose kept extents the status names. A command that waits for one looks every second.
const RESULTS_MAX: usize = 64;
/// A file that is renamed all the time must not keep a conversion open. Its extents stay after this many rounds.
const STALLED_MAX: u32 = 3;

/// Runs until the role ends.
pub(crate) async fn run(hub: Arc<RoleHub>) {
    let Some(connector) = hub.units.clone() else {
        return;
    };
    let mut converting = Converting {
        hub: hub.clone(),
        connector,
        left: BTreeSet::new(),
        current: 0,
        stalled: 0,
        progress: ConversionProgress::default(),
    };
    let mut rest = EVERY;
    loop {
        hub.env.sleep(rest).await;
        rest = EVERY;
        match converting.turn().await {
            Ok(pause) => rest = rest.max(pause),
            Err(_) if hub.published.newest().is_err() => return, // the role ends
            Err(refusal) => {
                tracing::info!(%refusal, "files are not converted now");
                converting.progress.waits_for = another_attempt(&refusal);
            }
        }
        converting.show();
    }
}

struct Converting {
    hub: Arc<RoleHub>,
    connector: Arc<dyn Connector>,
    /// The groups that have to be frozen before the next search finds more to move.
    left: BTreeSet<u64>,
    /// The LSN of the conversion that goes on; 0: there is none.
    current: u64,
    /// The number of rounds in a row in which all extents that were found had to stay.
    stalled: u32,
    progress: ConversionProgress,
}

impl Converting {
    /// Does the next part of the oldest conversion. Returns the pause that has to follow.
    async fn turn(&mut self) -> Result<Duration, Refusal> {
        let next = match is_control_primary(&self.hub) {
            true => look(&self.hub, next).await?,
            false => Next::default(),
        };
        let Some((lsn, begun)) = next.conversion else {
            self.begin(0);
            if next.collects {
                self.give_up_unused().await?;
            }
            return Ok(Duration::ZERO);
        };
        if self.current != lsn {
            self.begin(lsn);
        }
        if next.is_paused {
            self.progress.waits_for.clear();
            return Ok(Duration::ZERO);
        }
        if next.in_safe_mode {
            self.progress.waits_for = SAFE_MODE.into();
            return Ok(Duration::ZERO);
        }
        if !self.freeze().await? {
            return Ok(Duration::ZERO);
        }
        match file_jobs::files(&self.hub, lsn, begun.clone()).await? {
            Ok(files) => self.round(Arc::new(Search::new(lsn, begun, files))).await,
            Err(missing) => {
                file_jobs::give_up(&self.hub, lsn, missing).await?;
                self.begin(0);
                Ok(Duration::ZERO)
            }
        }
    }

    fn begin(&mut self, lsn: u64) {
        (self.current, self.stalled) = (lsn, 0);
        self.left.clear();
        self.progress = ConversionProgress::default();
    }

    /// Publishes what other tasks need.
    fn show(&self) {
        let shared = &self.hub.reports.converting;
        if **shared.left.load() != self.left {
            shared.left.store(Arc::new(self.left.clone()));
        }
        let current = (self.current > 0).then(|| (self.current, self.progress.clone()));
        shared
            .progress
            .store(Arc::new(current.into_iter().collect()));
    }

    /// Freezes groups with copies of extents that have not moved there, because the primary has failed before, or the
    /// conversion was replaced. Units delete such copies only then (FOLD-B11).
    async fn give_up_unused(&mut self) -> Result<(), Refusal> {
        let unused = self.hub.reports.converting.unused.load_full();
        // In an older list, the extents may have been on their way.
        let unused = unused.iter().filter(|(_, since)| {
            **since
                >= self
                    .hub
                    .reports
                    .converting
                    .copied_lsn
                    .load(Ordering::Relaxed)
        });
        self.left = unused.map(|(group, _)| *group).collect();
        self.freeze().await.map(drop)
    }

    /// Closes the groups that extents are to leave, and freezes them when they are quiet. Returns whether another search
    /// can find more to move.
    async fn freeze(&mut self) -> Result<bool, Refusal> {
        if self.left.is_empty() {
            return Ok(true);
        }
        let groups = look(&self.hub, |read| state::groups(read)).await?;
        let (quiet, mut is_ready) = (self.hub.reports.converting.quiet.load_full(), false);
        for group in groups.iter().filter(|it| self.left.contains(&it.group)) {
            let duty = match (group.closed, quiet.contains(&group.group)) {
                _ if group.frozen => None,
                (false, _) => Some(Duty::CloseGroup(group.group)),
                (true, true) => Some(Duty::FreezeGroup(v1::GroupFrozen {
                    group: group.group,
                    generation: group.generation + 1,
                })),
                (true, false) => continue,
            };
            let stays = matches!(duty, Some(Duty::CloseGroup(_)));
            if let Some(duty) = duty {
                self.ask(Work::Control(duty)).await?;
            }
            is_ready |= !stays;
        }
        if !is_ready {
            self.progress.waits_for =
                "uploads into the same groups of log units, usually 20 seconds, and at most an hour".into();
        }
        Ok(is_ready)
    }

    /// Goes through all files once, and moves what can be moved. Ends the conversion if nothing was left to move. Returns
    /// the pause that has to follow.
    async fn round(&mut self, mut search: Arc<Search>) -> Result<Duration, Refusal> {
        let (lsn, redundancy) = (search.begun_lsn, search.begun.redundancy);
        // A search for extents that are less safe does not see those that have moved.
        let moved = if search.begun.raises() {
            self.progress.done_bytes
        } else {
            0
        };
        let mut round = Round {
            total: moved,
            done: moved,
            ..Round::default()
        };
        let mut searched = Duration::ZERO;
        while file_jobs::goes_on(&self.hub, lsn).await? {
            let begun = self.hub.env.now();
            let step = look(&self.hub, move |read| {
                let found = Arc::make_mut(&mut search).next(read)?;
                Ok((search, found, state::groups(read)?))
            });
            let (goes_on, found, groups) = step.await?;
            search = goes_on;
            searched += SEARCH_STEP_MAX.min(self.hub.env.now() - begun);
            round.total += found.total_bytes;
            round.done += found.done_bytes;
            for (id, extents) in by_groups(found.extents) {
                let group = groups.iter().find(|group| group.group == id);
                if search.begun.raises() && group.is_none_or(|it| is_lost(it, &self.hub.members()))
                {
                    round.lost += extents.len() as u64;
                } else if let Some(from) = group.filter(|group| group.frozen) {
                    let extents = Vec::from_iter(extents.into_values());
                    if !self.move_out(&search, from, &extents, &mut round).await? {
                        return Ok(Duration::ZERO);
                    }
                } else {
                    round.left.insert(id);
                }
            }
            if !found.is_last {
                continue;
            }
            let Round {
                total,
                done,
                left,
                failed,
                staying,
                lost,
                has_moved,
            } = round;
            let is_idle = !has_moved && left.is_empty() && failed.is_none();
            self.stalled = if is_idle { self.stalled + 1 } else { 0 };
            (self.left, self.progress.total_bytes) = (left, total);
            self.progress.done_bytes = done.min(total);
            self.progress.waits_for = failed.as_ref().map_or_else(String::new, |refusal| {
                let members = self.hub.members();
                let missing =
                    redundancy.and_then(|rule| placing::missing(&rule, &Units::new(&members)));
                missing.unwrap_or_else(|| another_attempt(refusal))
            });
            if is_idle && (staying == 0 || self.stalled >= STALLED_MAX) {
                self.report_kept(lsn, found.kept_extents + staying + lost);
                self.end(lsn).await?;
            }
            let least = if failed.is_some() { AGAIN } else { EVERY };
            return Ok(least.max(Rest::SEARCH.after(searched)));
        }
        Ok(Duration::ZERO)
    }

    /// Moves extents out of a frozen group. Returns false if the conversion must not go on.
    async fn move_out(
        &mut self,
        search: &Arc<Search>,
        from: &v1::Group,
        extents: &[Convertible],
        round: &mut Round,
    ) -> Result<bool, Refusal> {
        for extents in extents.chunks(EXTENTS_PER_MOVE) {
            if !file_jobs::goes_on(&self.hub, search.begun_lsn).await? {
                return Ok(false);
            }
            let away = units_away(from, &self.hub.members());
            // Nobody can store an earlier version again, so a job that includes them does not wait for lost ones.
            let is_gone = |it: &Refusal| it.is_data_loss() || it.code() == Code::Absent;
            match self.convert(search, from, extents).await {
                Ok(0) => round.staying += extents.len() as u64,
                Ok(bytes) => (round.done, round.has_moved) = (round.done + bytes, true),
                Err(refusal)
                    if !away.is_empty()
                        && (is_gone(&refusal) || refusal.code() == Code::Unavailable) =>
                {
                    let why = format!(
                        "{}, and the units {away:?} of its group are away",
                        refusal.get().why
                    );
                    round.failed = Some(Refusal::new(Code::Unavailable, &refusal.get().what, why));
                }
                Err(it) if search.begun.raises() && is_gone(&it) => {
                    round.staying += extents.len() as u64
                }
                Err(refusal) => round.failed = Some(refusal),
            }
            self.progress.done_bytes = round.done.max(self.progress.done_bytes);
            self.progress.total_bytes = round.total.max(self.progress.total_bytes);
            self.show();
        }
        Ok(true)
    }

    /// Publishes how many extents keep their redundancy. A command that sees the end of the conversion must find this.
    fn report_kept(&self, lsn: u64, extents: u64) {
        let shared = &self.hub.reports.converting.kept;
        let mut all: Vec<v1::KeptExtents> = shared.load().to_vec();
        all.retain(|kept| kept.lsn != lsn);
        if extents > 0 {
            tracing::warn!(lsn, extents, "some extents keep their redundancy");
            all.push(v1::KeptExtents { lsn, extents });
        }
        all.drain(..all.len().saturating_sub(RESULTS_MAX));
        shared.store(Arc::new(all));
    }

    async fn end(&mut self, lsn: u64) -> Result<(), Refusal> {
        tracing::info!(lsn, "a conversion of files is over");
        file_jobs::end(&self.hub, lsn).await?;
        self.begin(0);
        Ok(())
    }

    /// Copies the extents of a group into one with the wanted redundancy, and records those that all units of the new group
    /// have. Returns their bytes.
    async fn convert(
        &mut self,
        search: &Arc<Search>,
        from: &v1::Group,
        extents: &[Convertible],
    ) -> Result<u64, Refusal> {
        // The step of the search may be hours old.
        let extents = &self.still_movable(search, extents.to_vec()).await?;
        if extents.is_empty() {
            return Ok(0);
        }
        let place = Work::Place(v1::Place {
            redundancy: search.begun.redundancy,
            ..v1::Place::default()
        });
        let Body::Placement(placement) = self.ask(place).await?.body else {
            return Err(refuse("the primary names no group"));
        };
        let to = choose(&placement.groups, extents);
        let to = to.ok_or_else(|| refuse("too few log units are live for a complete group"))?;
        let (copied, failed) = self.copy(from, to, extents).await;
        // The first copies may be minutes old. A unit that has lost one since does not confirm it.
        let copied: Vec<Convertible> = copied.into_iter().copied().collect();
        let (copied, late) = self.copy(from, to, &copied).await;
        let failed = failed.or(late);
        if copied.is_empty() {
            return Err(failed.unwrap_or_else(|| refuse("no unit has copied anything")));
        }
        // A client may have copied or moved a file in these minutes.
        let copied: Vec<Convertible> = copied.into_iter().copied().collect();
        let copied = self.still_movable(search, copied).await?;
        if copied.is_empty() {
            return failed.map_or(Ok(0), Err);
        }
        let moved = Move {
            from_group: from.group,
            to_group: to.group,
            extents: state::runs_of(copied.iter().map(|extent| extent.id)),
        };
        let recorded = self.ask(Work::Move(moved)).await;
        // A record whose answer is late may take effect, too.
        let count = copied.len() as u64;
        self.hub
            .reports
            .converting
            .copied_lsn
            .store(self.hub.published.applied_lsn(), Ordering::Relaxed);
        self.hub.reports.reaped.fetch_add(count, Ordering::Relaxed);
        recorded?;
        let (from, to) = (from.group, to.group);
        tracing::info!(
            from,
            to,
            extents = count,
            "extents have moved to another group"
        );
        match failed {
            Some(refusal) => Err(refusal),
            None => Ok(copied.iter().map(|extent| u64::from(extent.length)).sum()),
        }
    }

    async fn still_movable(
        &self,
        search: &Arc<Search>,
        extents: Vec<Convertible>,
    ) -> Result<Vec<Convertible>, Refusal> {
        let search = search.clone();
        look(&self.hub, move |read| search.still_movable(read, &extents)).await
    }

    /// Asks all units of the new group for their copies. Returns the extents of which every unit has verified and stored its
    /// copy, and why others are missing.
    async fn copy<'a>(
        &self,
        from: &v1::Group,
        to: &v1::Group,
        extents: &'a [Convertible],
    ) -> (Vec<&'a Convertible>, Option<Refusal>) {
        if extents.is_empty() {
            return (Vec::new(), None);
        }
        let members = self.hub.members();
        let asked = (0..to.unit_ids.len()).map(|place| {
            let lacking = extents.iter();
            let lacking = lacking.map(|extent| lacking_copy(extent, from, to, place, &members));
            let request = v1::MendRequest {
                unit_id: to.unit_ids[place],
                extents: lacking.collect(),
                units: members.units.clone(),
                whole_in_run: 0,
            };
            self.ask_unit(&members, request)
        });
        let (mut copied, mut failed) = (extents.iter().collect::<Vec<_>>(), None);
        for (there, refusal) in join_all(asked).await {
            copied.retain(|extent| there.contains(&extent.id));
            failed = failed.or(refusal);
        }
        (copied, failed)
    }

    /// Returns the extents that the unit has now, and the first failure.
    async fn ask_unit(
        &self,
        members: &v1::Members,
        request: v1::MendRequest,
    ) -> (BTreeSet<ExtentKey>, Option<Refusal>) {
        let (mut there, mut failed) = (BTreeSet::new(), None);
        let id = request.unit_id;
        let Some(unit) = members.units.iter().find(|unit| unit.unit_id == id) else {
            return (
                there,
                Some(refuse(format!("unit {id} has left the cluster"))),
            );
        };
        let copying = async {
            let role = self.connector.unit(id, &unit.address).await?;
            let mut answers = role.mend_extents(Caller::own(), request).await?;
            let late = |_| refuse(format!("unit {id} does not answer"));
            while let Some(answer) = {
                let next = self.hub.env.timeout(COPY_MAX, answers.next());
                next.await.map_err(late)?
            } {
                let answer = answer?;
                let extent = answer.extent.unwrap_or_default();
                match answer.refusal {
                    None => drop(there.insert((extent.session, extent.counter))),
                    Some(refusal) => failed = failed.take().or(Some(Refusal::from(refusal))),
                }
            }
            Ok::<_, Refusal>(())
        };
        let ended = copying.await.err();
        (there, failed.or(ended))
    }

    async fn ask(&self, work: Work) -> Result<Answered, Refusal> {
        let deadline = self.hub.env.now() + ASK_MAX;
        self.hub.ask_loop(work, deadline).await
    }
}

/// The results of one search so far.
#[derive(Default)]
struct Round {
    /// The bytes that were found, and the part of them that has the redundancy.
    total: u64,
    done: u64,
    /// The groups that are not frozen yet.
    left: BTreeSet<u64>,
    failed: Option<Refusal>,
    /// The extents that a later search may still move, and those of lost groups.
    staying: u64,
    lost: u64,
    has_moved: bool,
}

#[derive(Default)]
struct Next {
    /// The oldest conversion, with its LSN.
    conversion: Option<(u64, v1::ConversionBegun)>,
    in_safe_mode: bool,
    is_paused: bool,
    /// Units delete copies that nothing needs.
    collects: bool,
}

fn next(read: &Snapshot) -> Result<Next, ViewError> {
    let settings = state::settings(read)?;
    Ok(Next {
        conversion: file_jobs::oldest(read, Kind::Convert)?,
        in_safe_mode: settings.safe_mode,
        is_paused: Kind::Convert.is_paused(&settings),
        collects: !keeps_garbage(&settings),
    })
}

fn by_groups(extents: Vec<Convertible>) -> BTreeMap<u64, BTreeMap<ExtentKey, Convertible>> {
    let mut groups = BTreeMap::<u64, BTreeMap<_, _>>::new();
    for extent in extents {
        groups
            .entry(extent.group)
            .or_default()
            .insert(extent.id, extent);
    }
    groups
}

/// Returns the units of a group that were not given up.
fn remaining<'a>(
    group: &'a v1::Group,
    members: &'a v1::Members,
) -> impl Iterator<Item = &'a v1::UnitRef> {
    let units = members
        .units
        .iter()
        .filter(|it| it.state() != v1::UnitState::Dead);
    units.filter(|it| group.unit_ids.contains(&it.unit_id))
}

fn is_lost(group: &v1::Group, members: &v1::Members) -> bool {
    remaining(group, members).count() < group.to_read()
}

fn units_away(group: &v1::Group, members: &v1::Members) -> Vec<u64> {
    let away = remaining(group, members).filter(|it| !it.live);
    away.map(|it| it.unit_id).collect()
}

/// Chooses a complete group, so that converted files are spread over all open ones. The choice depends on the first extent. So
/// if the primary fails while units make their copies, the next one continues in the same group, and uses them.
fn choose<'a>(groups: &'a [v1::Group], extents: &[Convertible]) -> Option<&'a v1::Group> {
    let (session, counter) = extents.first()?.id;
    let complete = groups.iter().filter(|group| !group.under_replicated);
    complete.max_by_key(|group| {
        let key = [session, counter, group.group].map(u64::to_le_bytes);
        xxh3_64(key.as_flattened())
    })
}

/// Describes the copy that a unit of the new group is to make. The unit asks itself first, if it has the extent.
fn lacking_copy(
    extent: &Convertible,
    from: &v1::Group,
    to: &v1::Group,
    place: usize,
    members: &v1::Members,
) -> v1::LackingExtent {
    let scheme = Scheme::of(to).ok().flatten();
    let is_live = |id: &u64| {
        let mut units = members.units.iter();
        units.any(|unit| unit.unit_id == *id && unit.live)
    };
    let mut holders: Vec<u64> = from.unit_ids.iter().copied().filter(is_live).collect();
    let unit_id = to.unit_ids.get(place).copied().unwrap_or_default();
    let first = holders.iter().position(|id| *id == unit_id);
    let first = first.unwrap_or(place % holders.len().max(1));
    holders.rotate_left(first);
    let (session, counter) = extent.id;
    v1::LackingExtent {
        extent: Some(v1::ExtentId { session, counter }),
        group: to.group,
        generation: to.generation,
        length: Scheme::copy_length(scheme, extent.length),
        crc32c: extent.crc32c,
        shard: scheme.map_or(0, |_| place as u32 + 1),
        from: holders,
        from_group: from.group,
        new_label: scheme.map(|scheme| v1::ShardLabel {
            data: scheme.data(),
            parity: scheme.parity(),
            extent_length: extent.length,
            crc32c: extent.crc32c,
            unit_ids: to.unit_ids.clone(),
            ..v1::ShardLabel::default()
        }),
        ..v1::LackingExtent::default()
    }
}

fn refuse(why: impl Into<String>) -> Refusal {
    Refusal::new(Code::Unavailable, "converting files", why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_are_spread_over_the_open_groups_and_can_be_continued() {
        let group = |group| v1::Group {
            group,
            under_replicated: group == 4,
            ..v1::Group::default()
        };
        let groups: Vec<v1::Group> = (1..=5).map(group).collect();
        let chosen = |groups: &[v1::Group], counter| {
            let first = Convertible {
                id: (7, counter),
                group: 9,
                length: 5,
                crc32c: 0,
                lowered_for: None,
            };
            choose(groups, &[first]).map(|group| group.group)
        };
        let mut moves = BTreeMap::<u64, usize>::new();
        for counter in 0..400 {
            let to = chosen(&groups, counter).unwrap();
            *moves.entry(to).or_default() += 1;
            if to != 5 {
                assert_eq!(chosen(&groups[..4], counter), Some(to));
            }
        }
        assert!(moves.keys().eq(&[1, 2, 3, 5]));
        assert!(moves.values().all(|moves| *moves > 50), "{moves:?}");
        assert_eq!(chosen(&groups[3..4], 0), None);
    }
}
