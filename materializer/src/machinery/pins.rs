//! The primary's work for pins: it carries out schedules (FOLD-K6), compares range pins with their budgets and point pins
//! with the free space (FOLD-K5), and lets the trim of the log follow range pins (FOLD-K4).
mod measured;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Space;
use dfs_wire::v1::NamedPinKind;
use dfs_wire::{Refusal, v1};
use tokio::time::Instant;

use self::measured::Measured;
use super::hub::RoleHub;
use super::inventory::is_control_primary;
use super::open::view_failed;
use super::rest::Rest;
use super::trim_pins;
use crate::failure::unless_away;
use crate::plan::pins::{Due, PinDuty, is_due};
use crate::read;
use crate::shard::Work;
use crate::state::{self, Kept};
use crate::view::{Read, Snapshot, ViewError};

const EVERY: Duration = Duration::from_secs(1);
/// The sequencer's pin is also checked after this time, because a late message of an earlier primary may have set it.
const TRIM_AGAIN: Duration = Duration::from_secs(60);
/// Point pins are measured only while a unit has less than one part in so many of its disk left for files.
const FILLING_PARTS: u64 = 5;
const PAUSE: Duration = Duration::from_millis(2);
/// A record that is not folded within this time is tried again in the next turn.
const ASK_MAX: Duration = Duration::from_secs(10);

/// Runs until the role ends. The kinds of work do not wait for each other, because a search may take minutes.
pub(crate) async fn run(hub: Arc<RoleHub>) {
    loop {
        next_turn(&hub).await;
        if let Ok(Some(_)) = trim_pins::needed_by_range_pins(&hub).await {
            break;
        }
    }
    futures::join!(schedules(&hub), budgets(&hub), filling(&hub), trim(&hub));
}

/// Waits for the next turn as the primary. Returns false if this node was not the primary in between.
async fn next_turn(hub: &RoleHub) -> bool {
    let mut has_stayed = true;
    loop {
        hub.env.sleep(EVERY).await;
        if is_control_primary(hub) {
            return has_stayed;
        }
        hub.reports.pinned_bytes.store(Arc::default());
        hub.reports.filling_pins.store(Arc::default());
        has_stayed = false;
    }
}

fn note_delay(outcome: Result<(), Refusal>) {
    if let Err(refusal) = outcome {
        tracing::debug!(%refusal, "work for pins was put off");
    }
}

/// Reads the newest state.
async fn look<T: Send + 'static>(
    hub: &RoleHub,
    read: impl FnOnce(&Snapshot) -> Result<T, ViewError> + Send + 'static,
) -> Result<T, Refusal> {
    let newest = hub.published.newest()?;
    hub.on_store(move || read(&newest))
        .await?
        .map_err(view_failed)
}

async fn ask(hub: &RoleHub, id: v1::PinId, due: Due) -> Result<(), Refusal> {
    let work = Work::Pin(PinDuty { id, due });
    hub.ask_loop(work, hub.env.now() + ASK_MAX).await.map(drop)
}

async fn schedules(hub: &RoleHub) {
    loop {
        next_turn(hub).await;
        note_delay(make_snapshots(hub).await);
    }
}

async fn make_snapshots(hub: &RoleHub) -> Result<(), Refusal> {
    let is_schedule = |kind: NamedPinKind| kind == NamedPinKind::Schedule;
    let all = look(hub, move |read| state::pins::of_kinds(read, is_schedule));
    for schedule in all.await? {
        let now_us = hub.env.wall_us();
        if is_due(&schedule, now_us) {
            ask(hub, schedule.id(), Due::Snapshot { now_us }).await?;
        }
    }
    Ok(())
}

async fn trim(hub: &RoleHub) {
    let (mut done, mut again) = (None, hub.env.now());
    loop {
        next_turn(hub).await;
        let Ok(needed) = trim_pins::needed_by_range_pins(hub).await else {
            continue;
        };
        if needed != done || hub.env.now() >= again {
            let updated = trim_pins::follow_range_pins(hub).await;
            if updated.is_ok() {
                (done, again) = (needed, hub.env.now() + TRIM_AGAIN);
            }
            note_delay(updated);
        }
    }
}

async fn budgets(hub: &RoleHub) {
    let mut last = None;
    loop {
        if !next_turn(hub).await {
            last = None;
        }
        note_delay(compare_budgets(hub, &mut last).await);
    }
}

/// Range pins at or above these LSNs keep no files, and nothing at all, that would not be kept without them.
#[derive(Clone, Copy)]
struct Bounds {
    files_lsn: u64,
    all_lsn: u64,
}

impl Bounds {
    /// Returns the names of the pins that may keep files.
    fn behind(self, reports: &[v1::PinReport]) -> Vec<String> {
        let pins = reports.iter().filter_map(|report| report.pin.as_ref());
        let behind = pins.filter(|pin| pin.cursor().is_some_and(|it| it < self.files_lsn));
        behind.map(|pin| pin.id().to_string()).collect()
    }
}

fn bounds(read: &Snapshot) -> Result<Bounds, ViewError> {
    let files_lsn = state::retention_lsn(read)?.max(Kept::of(read)?.forgotten_lsn);
    let all_lsn = files_lsn.max(state::log_kept_from(read)?.by_snapshots);
    Ok(Bounds { files_lsn, all_lsn })
}

/// When the extents that pins keep were measured.
#[derive(PartialEq)]
enum Searched {
    Now,
    Earlier,
    /// The log still counts, and a pin that has caught up must no longer block writers.
    BucketAway,
}

/// Searches the bytes of files that each pin keeps, and reads the pins again.
async fn measure(
    hub: &RoleHub,
    reports: &mut Vec<v1::PinReport>,
    bytes: &mut BTreeMap<String, u64>,
    last: &mut Option<Measured>,
) -> Result<Searched, Refusal> {
    // A pin that crawls is judged by the second search, because it must not escape its budget.
    for is_last in [false, true] {
        let begun = hub.env.now();
        let found = unless_away(search(hub, read::space).await)?;
        let measured = Measured::new(begun, hub.env.now(), reports);
        // A search may take minutes, and a pin that has caught up in this time must not be dropped.
        *reports = look(hub, |read| Ok(read::range_pins(read))).await??;
        let Some(found) = found else {
            return Ok(Searched::BucketAway);
        };
        *bytes = found;
        add_file_bytes(bytes, reports);
        if is_last || !measured.may_be_too_high(reports) {
            *last = Some(measured);
            break;
        }
    }
    Ok(Searched::Now)
}

async fn compare_budgets(hub: &RoleHub, last: &mut Option<Measured>) -> Result<(), Refusal> {
    let read = look(hub, |read| Ok((read::range_pins(read), bounds(read)?)));
    let (reports, bounds) = read.await?;
    let mut reports = reports?;
    let mut bytes = BTreeMap::clone(&hub.reports.pinned_bytes.load());
    let is_due = last
        .as_ref()
        .is_none_or(|it| it.is_outdated(hub.env.now(), &reports));
    let searched = match is_due && !bounds.behind(&reports).is_empty() {
        true => measure(hub, &mut reports, &mut bytes, last).await?,
        false => Searched::Earlier,
    };
    let behind = bounds.behind(&reports);
    bytes.retain(|pin, _| behind.contains(pin));
    add_file_bytes(&bytes, &mut reports);
    hub.reports.pinned_bytes.store(Arc::new(bytes));
    for report in &reports {
        let Some(pin) = &report.pin else { continue };
        // An earlier search is no reason to act: the pin may have moved since.
        let used_bytes = match searched == Searched::Now || pin.blocks_writers {
            true => report.used_bytes(),
            false => report.log_bytes,
        };
        let (budget_bytes, until_lsn) = (report.budget_bytes, bounds.all_lsn);
        let is_over = used_bytes > budget_bytes;
        if is_over == pin.blocks_writers
            || !is_over
                && searched == Searched::BucketAway
                && behind.contains(&pin.id().to_string())
        {
            continue;
        }
        let due = Due::Measured {
            used_bytes,
            until_lsn,
        };
        ask(hub, pin.id(), due).await?;
    }
    Ok(())
}

/// Finds out whether snapshots and branches fill the disks. They have no budget, so a person has to decide.
async fn filling(hub: &RoleHub) {
    let (mut shares, mut next_search) = (BTreeMap::new(), hub.env.now());
    loop {
        if !next_turn(hub).await {
            next_search = hub.env.now();
        }
        note_delay(compare_with_space(hub, &mut shares, &mut next_search).await);
    }
}

async fn compare_with_space(
    hub: &RoleHub,
    shares: &mut BTreeMap<String, u64>,
    next_search: &mut Instant,
) -> Result<(), Refusal> {
    let members = hub.members.borrow().clone();
    let Some(limit) = filling_bytes(&members) else {
        shares.clear();
        hub.reports.filling_pins.store(Arc::default());
        return Ok(());
    };
    let pins = look(hub, |read| {
        state::pins::of_kinds(read, NamedPinKind::is_point)
    });
    let (pins, begun) = (pins.await?, hub.env.now());
    if !pins.is_empty() && begun >= *next_search {
        *shares = search(hub, read::space_with_shares).await?;
        let now = hub.env.now();
        *next_search = now + Rest::SEARCH.after(now - begun);
    }
    // A deleted pin leaves the list before the next search.
    let costs = pins.iter().filter_map(|pin| {
        let stored_bytes = *shares.get(&pin.id().to_string())?;
        let id = Some(pin.id());
        (stored_bytes > 0).then_some(v1::PinCost { id, stored_bytes })
    });
    let mut costs: Vec<v1::PinCost> = costs.collect();
    costs.sort_by_key(|cost| Reverse(cost.stored_bytes));
    if costs.iter().map(|cost| cost.stored_bytes).sum::<u64>() < limit {
        costs.clear();
    }
    hub.reports.filling_pins.store(Arc::new(costs));
    Ok(())
}

/// Returns the bytes from which on point pins keep more on an average unit than a filling unit has left. `None`: no unit
/// is filling.
fn filling_bytes(members: &v1::Members) -> Option<u64> {
    let is_used = |unit: &&v1::UnitRef| unit.live && unit.state() == v1::UnitState::Active;
    let used = members.units.iter().filter(is_used);
    let left = used.clone().filter_map(|unit| {
        let space = Space::reported(unit.total_bytes, unit.available_bytes);
        match unit.full {
            true => Some(0),
            false => Some(space.beyond_headroom()).filter(|it| *it < space.total / FILLING_PARTS),
        }
    });
    Some(left.min()?.saturating_mul(used.count() as u64))
}

type Measure = fn(&dyn Read, &v1::SpaceRequest) -> Result<v1::SpaceUse, ViewError>;

/// Returns the bytes of files that each pin keeps.
async fn search(hub: &RoleHub, measure: Measure) -> Result<BTreeMap<String, u64>, Refusal> {
    let (mut bytes, mut request) = (BTreeMap::<String, u64>::new(), v1::SpaceRequest::default());
    loop {
        let part = look(hub, move |read| measure(read, &request)).await?;
        for cost in part.pin_costs {
            let pin = cost.id.unwrap_or_default().to_string();
            *bytes.entry(pin).or_default() += cost.stored_bytes;
        }
        if part.next.is_none() {
            return Ok(bytes);
        }
        request.from = part.next;
        hub.env.sleep(PAUSE).await;
    }
}

pub(super) fn add_file_bytes(bytes: &BTreeMap<String, u64>, reports: &mut [v1::PinReport]) {
    for report in reports {
        let pin = report.pin.as_ref().map(|pin| pin.id().to_string());
        report.file_bytes = pin.and_then(|pin| bytes.get(&pin)).map_or(0, |it| *it);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn point_pins_are_compared_with_the_unit_that_has_least_left() {
        let limit = |available_gib: &[u64]| {
            let units = available_gib.iter().map(|gib| v1::UnitRef {
                state: v1::UnitState::Active as i32,
                live: true,
                total_bytes: 100 << 30,
                available_bytes: gib << 30,
                ..v1::UnitRef::default()
            });
            filling_bytes(&v1::Members {
                units: units.collect(),
                ..v1::Members::default()
            })
        };
        assert_eq!(limit(&[90, 30]), None);
        assert_eq!(limit(&[90, 0]), Some(0));
        let alone = limit(&[10]).unwrap();
        assert!((5 << 30..10 << 30).contains(&alone), "{alone}");
        assert_eq!(limit(&[90, 15, 10]), Some(3 * alone));
    }
}
