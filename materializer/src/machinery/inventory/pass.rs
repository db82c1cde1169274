//! Goes once through the block map, section by section, and compares it with the lists of all units that have started
//! one.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dfs_extents::coding::Scheme;
use dfs_wire::limits::disk_bytes;
use dfs_wire::{Refusal, v1};
use tokio::time::Instant;

use super::compare::{Disputed, compare, disputed};
use super::comparisons::{Comparison, Comparisons, Coverage};
use super::copies::{Copy, Lack, add};
use super::feed::{Asked, Feed, Taken};
use super::groups::Groups;
use crate::failure::unless_away;
use crate::machinery::config::TURN;
use crate::machinery::hub::RoleHub;
use crate::machinery::open::view_failed;
use crate::machinery::slices::reading;
use crate::state::{self, Extent, ExtentKey};
use crate::view::{Read, Snapshot, ViewError};

/// The time limit for asking the sequencer for the end of the log. Without an answer, the last judgement remains
/// valid.
const END_WAIT: Duration = Duration::from_secs(2);
/// The number of rows that are read between two pauses. This takes a few milliseconds.
const ROWS_PER_STEP: usize = 4096;
/// A unit that reports nothing for this long is left out. It is compared when it continues.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// The maximum number of extents with different checksums that are kept, which need a few MiB. Of the others, only the
/// groups are kept. Another pass finds more once these are repaired.
const DISPUTED_MAX: usize = 1 << 16;

/// The next extents of the block map.
struct Stretch {
    extents: Vec<Extent>,
    /// The first extent after this section. `None` if the section extends to the end.
    end: Option<ExtentKey>,
    groups: Arc<Groups>,
    since: Instant,
}

/// The report of one unit for this section, and the result so far.
#[derive(Default)]
struct Found {
    result: Comparison,
    listed: Vec<Copy>,
    changed: Vec<Copy>,
}

/// The space that each group takes on the disk of each of its units, for groups that hold anything.
#[derive(Clone, Debug, Default)]
pub(super) struct Sizes {
    unit_bytes: BTreeMap<u64, u64>,
    /// The number of needed extents of each group.
    pub(super) extents: BTreeMap<u64, u64>,
    /// False if the pass ended early, because no unit was left that reports.
    pub(super) is_complete: bool,
    /// The LSN of the state in which the first extents were counted.
    pub(super) lsn: u64,
}

impl Sizes {
    pub(super) fn of(&self, group: u64) -> u64 {
        self.unit_bytes.get(&group).copied().unwrap_or(0)
    }

    fn add(&mut self, stretch: &Stretch) {
        let mut schemes = BTreeMap::new();
        for extent in stretch.extents.iter().filter(|extent| extent.is_needed) {
            let scheme = schemes.entry(extent.group).or_insert_with(|| {
                let group = stretch.groups.get(extent.group);
                group.and_then(|group| Scheme::of(group).ok().flatten())
            });
            let bytes = disk_bytes(Scheme::copy_length(*scheme, extent.length));
            *self.unit_bytes.entry(extent.group).or_default() += bytes;
            *self.extents.entry(extent.group).or_default() += 1;
        }
        self.is_complete = stretch.end.is_none();
    }
}

#[derive(Default)]
pub(super) struct Pass {
    number: u64,
    /// The first extent of the next section.
    from: ExtentKey,
    stretch: Option<Stretch>,
    found: BTreeMap<u64, Found>,
    disputed: Vec<Disputed>,
    /// The groups of further ones.
    more_disputed: BTreeSet<u64>,
    sizes: Sizes,
}

/// The result of a pass.
pub(super) struct Outcome {
    pub(super) units: BTreeMap<u64, Comparison>,
    /// Extents of which units have different bytes.
    pub(super) disputed: Vec<Disputed>,
    /// The groups of further ones.
    pub(super) more_disputed: BTreeSet<u64>,
    pub(super) sizes: Sizes,
}

/// The result of one step.
pub(super) enum Step {
    /// At least one unit has not reported the whole section yet, or a bucket of the block map is away.
    Waits,
    GoesOn,
    Ended(Outcome),
}

impl Pass {
    /// Begins a pass at this LSN with every unit that has started its list. Returns `None` if there is no such unit.
    /// `comparisons` has the results of earlier passes.
    pub(super) fn begin(
        feeds: &mut BTreeMap<u64, Feed>,
        lsn: u64,
        comparisons: &Comparisons,
    ) -> Option<Pass> {
        let mut pass = Pass {
            number: comparisons.passes.back().map_or(0, |last| last.number) + 1,
            ..Pass::default()
        };
        pass.sizes.lsn = lsn;
        for (unit, feed) in feeds.iter_mut().filter(|(_, feed)| feed.is_new) {
            feed.is_new = false;
            let mut found = Found::default();
            if let Some(before) = comparisons.units.get(unit) {
                found.result = before.following();
                found.result.summed_from = match before.run == feed.run {
                    true => before.summed_from,
                    false => pass.number,
                };
            }
            found.result.pass = pass.number;
            pass.found.insert(*unit, found);
        }
        (!pass.found.is_empty()).then_some(pass)
    }

    pub(super) fn units(&self) -> impl Iterator<Item = u64> + '_ {
        self.found.keys().copied()
    }

    pub(super) async fn step(
        &mut self,
        hub: &Arc<RoleHub>,
        feeds: &mut BTreeMap<u64, Feed>,
    ) -> Result<Step, Refusal> {
        let stretch = match self.stretch.take() {
            None => unless_away(next_stretch(hub, self.from).await)?,
            begun => begun,
        };
        let Some(stretch) = stretch else {
            hub.env.sleep(TURN).await;
            return Ok(Step::Waits);
        };
        let is_late = hub.env.now() > stretch.since + SILENCE_MAX;
        let mut waits = false;
        self.found.retain(|unit, found| {
            let Some(feed) = feeds.get_mut(unit) else {
                return false;
            };
            match feed.take_until(stretch.end, &mut found.listed, &mut found.changed) {
                Taken::All => true,
                Taken::Anew => false,
                Taken::Some if is_late => {
                    feeds.remove(unit); // a new feed requests its own list
                    false
                }
                Taken::Some => {
                    waits = true;
                    true
                }
            }
        });
        if waits {
            self.stretch = Some(stretch);
            return Ok(Step::Waits);
        }
        self.sizes.add(&stretch);
        let reports = self.found.iter();
        let reports: Vec<_> = reports.map(|(unit, it)| (*unit, &it.listed[..])).collect();
        let room = DISPUTED_MAX - self.disputed.len();
        let mut disputed = disputed(&stretch.extents, &reports).into_iter();
        self.disputed.extend(disputed.by_ref().take(room));
        self.more_disputed
            .extend(disputed.map(|it| it.extent.group));
        for (unit, found) in &mut self.found {
            let since = feeds
                .get(unit)
                .map_or_else(Asked::default, |feed| feed.since);
            found.compare(hub, *unit, &stretch, since).await?;
        }
        match stretch.end {
            Some(end) if !self.found.is_empty() => {
                self.from = end;
                Ok(Step::GoesOn)
            }
            _ => {
                let found = std::mem::take(&mut self.found).into_iter();
                Ok(Step::Ended(Outcome {
                    units: found.map(|(unit, it)| (unit, it.finish())).collect(),
                    disputed: std::mem::take(&mut self.disputed),
                    more_disputed: std::mem::take(&mut self.more_disputed),
                    sizes: std::mem::take(&mut self.sizes),
                }))
            }
        }
    }
}

async fn next_stretch(hub: &Arc<RoleHub>, from: ExtentKey) -> Result<Stretch, Refusal> {
    let newest = reading::with_compared_holds(hub, &*hub.published.newest()?);
    let looked = hub.on_store(move || {
        let (extents, end) = state::extents(&newest, from, ROWS_PER_STEP)?;
        Ok((extents, end, groups(&newest)?))
    });
    let (extents, end, groups) = looked.await?.map_err(view_failed)?;
    Ok(Stretch {
        extents,
        end,
        groups: Arc::new(groups),
        since: hub.env.now(),
    })
}

pub(super) fn groups(read: &dyn Read) -> Result<Groups, ViewError> {
    Ok(Groups::new(state::groups(read)?))
}

impl Found {
    async fn compare(
        &mut self,
        hub: &Arc<RoleHub>,
        unit: u64,
        stretch: &Stretch,
        since: Asked,
    ) -> Result<(), Refusal> {
        let expected = |extent: &Extent| stretch.groups.expected(extent, unit);
        let found = compare(&stretch.extents, &self.listed, since.lsn, expected);
        self.listed.clear();
        let result = &mut self.result;
        (result.since, result.listed_us) = (since.lsn, since.at_us);
        for (id, lack) in found.lacks {
            result.lack(id, lack);
        }
        let of = |amount: &mut v1::Amount, copies: &[Copy]| {
            copies.iter().for_each(|copy| add(amount, copy.length));
        };
        of(&mut result.surplus, &found.dead);
        of(&mut result.misplaced, &found.misplaced);
        let sorted = sort(hub, unit, found.unclaimed, found.misplaced).await?;
        of(&mut result.surplus, &sorted.ended);
        let is_known = |copy: &Copy| copy.id.0 <= sorted.largest_session;
        let garbage = sorted.ended.into_iter().filter(is_known);
        result.garbage.add(garbage, sorted.judged_lsn);
        result
            .left_behind
            .add(sorted.left_behind, sorted.judged_lsn);
        result.left_behind.postpone(&sorted.unjudged);
        for copy in &sorted.unused {
            *result.unused.entry(copy.group).or_default() += disk_bytes(copy.length);
        }
        result.open_groups.extend(sorted.open_groups);
        let changed = std::mem::take(&mut self.changed);
        apply(hub, unit, result, changed).await
    }

    fn finish(self) -> Comparison {
        Comparison {
            coverage: Coverage::Compared,
            ..self.result
        }
    }
}

/// Copies that the unit should not hold, as far as the comparison knows.
#[derive(Default)]
struct Sorted {
    /// No record names these copies, and their sessions have ended.
    ended: Vec<Copy>,
    /// It is not known whether sessions with a larger id have ended, because they may belong to another history of
    /// the log. Their copies are kept.
    largest_session: u64,
    /// The groups of the copies that an open session may still commit.
    open_groups: BTreeSet<u64>,
    /// The unit has left the groups of these copies, or their extents have.
    left_behind: Vec<Copy>,
    /// The extents have not moved to the groups of these copies.
    unused: Vec<Copy>,
    /// The log or a bucket did not answer, so nothing is known about these copies.
    unjudged: Vec<Copy>,
    /// The LSN of the state that was used.
    judged_lsn: u64,
}

/// The place of one copy in [`Sorted`].
enum Fate {
    Stays,
    Uncommitted,
    Ended,
    LeftBehind { lies_in: u64 },
    Unused,
}

impl Fate {
    fn of_unclaimed(state: &Snapshot, copy: Copy) -> Result<Fate, ViewError> {
        Ok(match state::extent(state, copy.id)? {
            Some(_) => Fate::Stays,
            None if state::session(state, copy.id.0)?.is_some() => Fate::Uncommitted,
            None => Fate::Ended,
        })
    }

    fn of_misplaced(state: &Snapshot, unit: u64, copy: Copy) -> Result<Fate, ViewError> {
        Ok(match state::left_behind(state, unit, &copy.into())? {
            Some(lies_in) => Fate::LeftBehind { lies_in },
            None if state::awaits_freezing(state, &copy.into())? => Fate::Unused,
            None => Fate::Stays,
        })
    }
}

/// Sorts copies that the block map does not know, and copies that it expects elsewhere. Uses a state that contains
/// everything up to an `End` that was requested after the report (FOLD-S4).
async fn sort(
    hub: &Arc<RoleHub>,
    unit: u64,
    unclaimed: Vec<Copy>,
    misplaced: Vec<Copy>,
) -> Result<Sorted, Refusal> {
    let mut sorted = Sorted::default();
    if unclaimed.is_empty() && misplaced.is_empty() {
        return Ok(sorted);
    }
    if let Some(newest) = up_to_date(hub).await
        && let Some(sorted) = unless_away(sort_at(hub, newest, unit, &unclaimed, &misplaced).await)?
    {
        return Ok(sorted);
    }
    sorted.open_groups = unclaimed.iter().map(|copy| copy.group).collect();
    sorted.unjudged = [unclaimed, misplaced].concat();
    Ok(sorted)
}

async fn sort_at(
    hub: &RoleHub,
    newest: Arc<Snapshot>,
    unit: u64,
    unclaimed: &[Copy],
    misplaced: &[Copy],
) -> Result<Sorted, Refusal> {
    let mut sorted = Sorted::default();
    let (state, judged_lsn) = (newest.clone(), newest.stamp.lsn);
    let looked = hub.on_store(move || Ok((state::counts(&*state)?, state::format(&*state)?)));
    let (counts, format) = looked.await?.map_err(view_failed)?;
    (sorted.largest_session, sorted.judged_lsn) = (counts.largest_id, judged_lsn);
    let mut fates = hub
        .look_up_each(&newest, unclaimed, Fate::of_unclaimed)
        .await?;
    if format >= state::LEFT_BEHIND {
        let fate = move |state: &Snapshot, copy| Fate::of_misplaced(state, unit, copy);
        fates.extend(hub.look_up_each(&newest, misplaced, fate).await?);
    }
    for (copy, fate) in fates {
        match fate {
            Fate::Stays => {}
            Fate::Uncommitted => drop(sorted.open_groups.insert(copy.group)),
            Fate::Ended => sorted.ended.push(copy),
            Fate::LeftBehind { lies_in } => sorted.left_behind.push(Copy { lies_in, ..copy }),
            Fate::Unused => sorted.unused.push(copy),
        }
    }
    Ok(sorted)
}

/// Waits for a state that contains everything up to the current end of the log. Returns `None` if the log does not
/// answer.
pub(super) async fn up_to_date(hub: &RoleHub) -> Option<Arc<Snapshot>> {
    let asked = async {
        let end = hub.end().await?;
        hub.published.folded(end.next_lsn.saturating_sub(1)).await
    };
    hub.env.timeout(END_WAIT, asked).await.ok()?.ok()
}

/// Applies the changes that a unit has reported. Of several changes of one copy, the last one counts.
pub(super) async fn apply(
    hub: &Arc<RoleHub>,
    unit: u64,
    result: &mut Comparison,
    changed: Vec<Copy>,
) -> Result<(), Refusal> {
    let changed = changed.into_iter();
    let changed = changed.map(|copy| ((copy.id, copy.shard, copy.group), copy));
    let changed: BTreeMap<_, Copy> = changed.collect();
    let (held, worse): (Vec<Copy>, Vec<Copy>) = changed
        .into_values()
        .inspect(|copy| result.left_behind.changed(copy))
        .partition(|copy| copy.state == v1::ExtentState::Held);
    for copy in held {
        let lack = result.lacks.get(&copy.id);
        // If the copy has other bytes, it is still damaged.
        if let Some(lack) = lack.filter(|lack| lack.is_mended_by(&copy)) {
            if lack.crc32c == 0 {
                result.summed_from = result.pass + 1;
            }
            result.lacks.remove(&copy.id);
        }
    }
    if worse.is_empty() {
        return Ok(());
    }
    // A failure ends all comparisons, because they would count these copies as intact.
    let newest = reading::newest_compared(hub)?;
    let extents = hub
        .look_up_each(&newest, &worse, |state, copy| state::extent(state, copy.id))
        .await?;
    let groups = hub
        .on_store(move || groups(&*newest))
        .await?
        .map_err(view_failed)?;
    for (copy, extent) in extents {
        if let Some(extent) = extent.filter(|extent| extent.is_needed)
            && let Some(expected) = groups.expected(&extent, unit)
            && copy.belongs(&extent, expected)
        {
            let lack = Lack {
                group: extent.group,
                copy: expected,
                made: extent.made,
                crc32c: 0,
                is_damaged: copy.state == v1::ExtentState::Damaged,
                read_again: None,
            };
            result.lack(copy.id, lack);
        }
    }
    Ok(())
}
