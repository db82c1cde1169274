//! Log units in memory that report their extents, lose them, and fetch them from one another.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, Connector, LogUnit, Materializer, Requests, Sequencer};
use dfs_wire::v1::ExtentState;
use dfs_wire::{Code, Refusal, v1};
use futures::{StreamExt, stream};
use parking_lot::Mutex;

pub(super) type Id = (u64, u64);
/// The length and the state of each extent.
pub(super) type Held = BTreeMap<Id, (u32, ExtentState)>;

/// The checksum of the bytes that every extent has.
pub(super) const SUM: u32 = 0x5ca1_ab1e;

/// The number of extents in one part. It is small, so that even short lists have several parts.
const PART: usize = 1000;

#[derive(Default)]
struct Stock {
    run: u64,
    held: Held,
    /// The checksums of extents whose bytes differ from those of all other extents.
    sums: BTreeMap<Id, u32>,
    /// The numbers of shards. All other copies are complete.
    shards: BTreeMap<Id, u32>,
    groups: BTreeMap<Id, u64>,
    /// The groups of second copies, which the unit has made for a conversion.
    second: BTreeMap<Id, u64>,
    /// Copies for a conversion that the unit has lost right after it had made them.
    forgotten: BTreeSet<Id>,
    /// The group of all other extents.
    group: u64,
    changed: Vec<Id>,
    /// Copies that seem damaged, until the unit reads them again.
    doubted: BTreeSet<Id>,
    /// The largest folded LSN that a request for a report has named.
    since_lsn: u64,
    /// The unit runs an old build, which cannot report.
    /// Somebody has asked in this run who knew that the cluster was not just starting.
    is_in_operation: bool,
    /// The unit has an old build that cannot report.
    is_old: bool,
}

/// All units. Clones refer to the same units.
#[derive(Clone)]
pub(super) struct Stocks {
    env: Env,
    units: Arc<Mutex<BTreeMap<u64, Stock>>>,
    /// True if units carry out requests to fetch extents.
    pub(super) mends: Arc<Mutex<bool>>,
    /// The speeds that these requests have named, in bytes per second.
    pub(super) speeds: Arc<Mutex<BTreeSet<u64>>>,
    /// True if units lose the first copies that they make for a conversion.
    pub(super) forgets: Arc<Mutex<bool>>,
    /// Requests to delete copies are under way while this is true.
    pub(super) holds_deletions: Arc<Mutex<bool>>,
    /// The number of requests to delete copies so far.
    pub(super) deletions: Arc<Mutex<usize>>,
    /// The materializers by address.
    pub(super) materializers: Arc<Mutex<BTreeMap<String, Arc<dyn Materializer>>>>,
}

fn wire((session, counter): Id) -> Option<v1::ExtentId> {
    Some(v1::ExtentId { session, counter })
}

impl Stocks {
    pub(super) fn new(env: Env) -> Stocks {
        Stocks {
            env,
            units: Arc::default(),
            mends: Arc::new(Mutex::new(true)),
            speeds: Arc::default(),
            forgets: Arc::default(),
            holds_deletions: Arc::default(),
            deletions: Arc::default(),
            materializers: Arc::default(),
        }
    }

    fn with<T>(&self, unit: u64, f: impl FnOnce(&mut Stock) -> T) -> T {
        f(self.units.lock().entry(unit).or_default())
    }

    pub(super) fn set(&self, unit: u64, id: Id, length: u32, state: ExtentState) {
        self.with(unit, |stock| {
            match state {
                ExtentState::Gone => stock.held.remove(&id),
                state => stock.held.insert(id, (length, state)),
            };
            stock.changed.push(id);
        });
    }

    /// Makes a copy seem damaged, until the unit reads it again.
    pub(super) fn doubt(&self, unit: u64, id: Id, length: u32) {
        self.with(unit, |stock| stock.doubted.insert(id));
        self.set(unit, id, length, ExtentState::Damaged);
    }

    /// Makes the unit's copy of the extent this shard.
    pub(super) fn set_shard(&self, unit: u64, id: Id, shard: u32) {
        self.with(unit, |stock| stock.shards.insert(id, shard));
    }

    /// Makes the unit's copy of the extent belong to this group.
    pub(super) fn set_group(&self, unit: u64, id: Id, group: u64) {
        self.with(unit, |stock| stock.groups.insert(id, group));
    }

    pub(super) fn set_group_of_all(&self, unit: u64, group: u64) {
        self.with(unit, |stock| stock.group = group);
    }

    /// Returns whether the unit has a copy of the extent that belongs to this group.
    pub(super) fn has_copy(&self, unit: u64, id: Id, group: u64) -> bool {
        self.with(unit, |stock| {
            let first = stock.held.get(&id).and(stock.groups.get(&id));
            [first, stock.second.get(&id)].contains(&Some(&group))
        })
    }

    /// Gives the unit a copy of the extent for another group, as a conversion does.
    pub(super) fn copy_to(&self, unit: u64, id: Id, length: u32, group: u64) {
        if !self.with(unit, |stock| stock.make_second(id, group)) {
            self.set_group(unit, id, group);
            self.set(unit, id, length, ExtentState::Held);
        }
    }

    pub(super) fn held(&self, unit: u64) -> Held {
        self.with(unit, |stock| stock.held.clone())
    }

    /// Gives the unit other bytes of the same length, with a matching checksum.
    pub(super) fn set_sum(&self, unit: u64, id: Id, crc32c: u32) {
        self.with(unit, |stock| stock.sums.insert(id, crc32c));
    }

    pub(super) fn sum(&self, unit: u64, id: Id) -> u32 {
        self.with(unit, |stock| stock.sums.get(&id).copied().unwrap_or(SUM))
    }

    /// Restarts the unit with these files.
    pub(super) fn restart(&self, unit: u64, held: Held) {
        self.with(unit, |stock| {
            (stock.run, stock.held) = (stock.run + 1, held);
            stock.changed.clear();
            stock.is_in_operation = false;
        });
    }

    pub(super) fn make_old(&self, unit: u64) {
        self.with(unit, |stock| stock.is_old = true);
    }
}

/// A unit by its number.
struct Unit(Stocks, u64);

fn not_here<T>() -> Result<T, Refusal> {
    Err(Refusal::new(Code::Mismatch, "a stock", "it only reports"))
}

impl Stock {
    fn report(&self, id: Id) -> v1::ReportedExtent {
        let held = self.held.get(&id).copied();
        let (length, state) = held.unwrap_or((0, ExtentState::Gone));
        let crc32c = self.sums.get(&id).copied().unwrap_or(SUM);
        v1::ReportedExtent {
            extent: wire(id),
            state: state.into(),
            length,
            crc32c,
            shard: self.shards.get(&id).copied().unwrap_or(0),
            group: self.groups.get(&id).copied().unwrap_or(self.group),
            ..Default::default()
        }
    }

    /// Returns all copies of an extent.
    fn reports(&self, id: Id) -> Vec<v1::ReportedExtent> {
        let second = self.second.get(&id).map(|group| v1::ReportedExtent {
            group: *group,
            ..self.report(id)
        });
        [self.report(id)].into_iter().chain(second).collect()
    }

    /// Makes a copy for a conversion, although the unit has one for the group that the extent leaves. Returns false if it
    /// has none.
    fn make_second(&mut self, id: Id, group: u64) -> bool {
        let has_first = self.held.contains_key(&id) && self.groups.get(&id) != Some(&group);
        if has_first {
            self.second.insert(id, group);
            self.changed.push(id);
        }
        has_first
    }

    /// Returns the length of the copy that was deleted.
    fn delete(&mut self, id: Id, group: u64) -> Option<u32> {
        let length = self.held.get(&id)?.0;
        self.changed.push(id);
        if self.second.get(&id) == Some(&group) {
            self.second.remove(&id);
            return Some(length);
        }
        assert_eq!(self.groups.get(&id), Some(&group), "{id:?}");
        match self.second.remove(&id) {
            Some(second) => drop(self.groups.insert(id, second)),
            None => drop(self.held.remove(&id)),
        }
        Some(length)
    }

    fn next(&self, mut at: v1::ReportPosition) -> Option<(v1::ExtentReport, v1::ReportPosition)> {
        let begins = at.run != self.run + 1;
        if begins {
            at = v1::ReportPosition {
                run: self.run + 1,
                change: self.changed.len() as u64,
                ..Default::default()
            };
        }
        let changes: Vec<Id> = self.changed[at.change as usize..].to_vec();
        if !begins && at.complete && changes.is_empty() {
            return None;
        }
        at.change = self.changed.len() as u64;
        let mut list = Vec::new();
        if !at.complete {
            let after = at.listed.map(|id| (id.session, id.counter));
            let from = after.map_or(std::ops::Bound::Unbounded, std::ops::Bound::Excluded);
            let rest = self.held.range((from, std::ops::Bound::Unbounded));
            let ids: Vec<Id> = rest.take(PART).map(|(id, _)| *id).collect();
            at.complete = ids.len() < PART;
            at.listed = ids.last().and_then(|last| wire(*last)).or(at.listed);
            list = ids.into_iter().flat_map(|id| self.reports(id)).collect();
        }
        let reached = at.listed.map(|id| (id.session, id.counter));
        let changes = changes
            .into_iter()
            .filter(|id| at.complete || Some(*id) <= reached);
        let part = v1::ExtentReport {
            begins,
            list,
            changes: changes.flat_map(|id| self.reports(id)).collect(),
            position: Some(at),
            cluster_starts: begins && !self.is_in_operation,
        };
        Some((part, at))
    }
}

#[async_trait]
impl LogUnit for Unit {
    async fn append(
        &self,
        _: &Caller,
        _: Requests<v1::AppendRequest>,
    ) -> Result<Answers<v1::CreditBatch>, Refusal> {
        not_here()
    }

    async fn scan(
        &self,
        _: &Caller,
        _: v1::ScanRequest,
    ) -> Result<Answers<v1::ScanBatch>, Refusal> {
        not_here()
    }

    async fn store(&self, _: &Caller, _: Requests<v1::StorePart>) -> Result<v1::Stored, Refusal> {
        not_here()
    }

    async fn load(&self, _: &Caller, _: v1::LoadRequest) -> Result<Answers<v1::LoadPart>, Refusal> {
        not_here()
    }

    /// Each unit has a large, empty disk of its own.
    async fn status(&self, _: v1::UnitStatusRequest) -> Result<v1::UnitStatusAnswer, Refusal> {
        Ok(v1::UnitStatusAnswer {
            extents_total_bytes: 1 << 40,
            extents_available_bytes: 1 << 40,
            ..v1::UnitStatusAnswer::default()
        })
    }

    async fn report_extents(
        &self,
        _: &Caller,
        request: v1::ReportRequest,
    ) -> Result<Answers<v1::ExtentReport>, Refusal> {
        if self.0.with(self.1, |stock| stock.is_old) {
            return not_here();
        }
        let run = self.0.with(self.1, |stock| {
            stock.since_lsn = stock.since_lsn.max(request.since_lsn);
            stock.is_in_operation |= !request.cluster_starts;
            stock.run
        });
        let telling = (self.0.clone(), self.1, request.after.unwrap_or_default());
        let parts = stream::unfold(telling, move |(stocks, unit, at)| async move {
            loop {
                let (now, next) = stocks.with(unit, |stock| (stock.run, stock.next(at)));
                if now != run {
                    return None; // the unit has restarted
                }
                if let Some((part, at)) = next {
                    return Some((Ok(part), (stocks, unit, at)));
                }
                stocks.env.sleep(Duration::from_millis(5)).await;
            }
        });
        Ok(parts.boxed())
    }

    async fn mend_extents(
        &self,
        _: &Caller,
        request: v1::MendRequest,
    ) -> Result<Answers<v1::Mended>, Refusal> {
        let (stocks, unit) = (self.0.clone(), self.1);
        let speeds = request.extents.iter().map(|lacking| lacking.bytes_per_s);
        stocks.speeds.lock().extend(speeds);
        let mends = *stocks.mends.lock();
        let forgets = *stocks.forgets.lock();
        let answers = request.extents.into_iter().map(move |lacking| {
            let extent = lacking.extent.unwrap_or_default();
            let id = (extent.session, extent.counter);
            let is_made = lacking.from_group != 0
                && stocks.with(unit, |stock| {
                    let is_lost = forgets && stock.forgotten.insert(id);
                    is_lost || stock.make_second(id, lacking.group)
                });
            if is_made {
                return Ok(v1::Mended {
                    extent: lacking.extent,
                    ..Default::default()
                });
            }
            let is_right = |unit: u64| {
                let held = stocks.held(unit).get(&id).copied();
                let is_held = held.is_some_and(|(_, state)| state == ExtentState::Held);
                is_held && [0, stocks.sum(unit, id)].contains(&lacking.crc32c)
            };
            if stocks.with(unit, |stock| stock.doubted.remove(&id)) {
                stocks.set(unit, id, lacking.length, ExtentState::Held);
            }
            if is_right(unit) {
                stocks.with(unit, |stock| stock.changed.push(id));
                return Ok(v1::Mended {
                    extent: lacking.extent,
                    ..Default::default()
                });
            }
            let is_there = mends && lacking.from.iter().any(|from| is_right(*from));
            if is_there {
                stocks.with(unit, |stock| stock.sums.remove(&id));
                stocks.set_shard(unit, id, lacking.shard);
                stocks.set_group(unit, id, lacking.group);
                stocks.set(unit, id, lacking.length, ExtentState::Held);
            }
            let refusal = Refusal::new(Code::Unavailable, "an extent", "nobody has it");
            let is_damaged = stocks.held(unit).contains_key(&id);
            Ok(v1::Mended {
                extent: lacking.extent,
                fetched_bytes: if is_there { lacking.length } else { 0 },
                refusal: (!is_there).then(|| refusal.into_wire()),
                is_damaged: !is_there && is_damaged,
            })
        });
        Ok(stream::iter(answers.collect::<Vec<_>>()).boxed())
    }

    async fn delete_extents(
        &self,
        _: &Caller,
        request: v1::DeleteRequest,
    ) -> Result<v1::Deleted, Refusal> {
        *self.0.deletions.lock() += 1;
        while *self.0.holds_deletions.lock() {
            self.0.env.sleep(Duration::from_millis(5)).await;
        }
        let is_late = self.0.with(self.1, |stock| {
            stock.run + 1 != request.run || request.judged_lsn < stock.since_lsn
        });
        if request.run != 0 && is_late {
            return Err(Refusal::new(Code::Conflict, "a stock", "it is too late"));
        }
        let mut deleted = v1::Deleted::default();
        for copy in request.copies {
            let extent = copy.extent.unwrap_or_default();
            let id = (extent.session, extent.counter);
            let length = self.0.with(self.1, |stock| stock.delete(id, copy.group));
            if let Some(length) = length {
                deleted.copies += 1;
                deleted.freed_bytes += u64::from(length);
            }
        }
        Ok(deleted)
    }
}

#[async_trait]
impl Connector for Stocks {
    async fn sequencer(&self) -> Result<Arc<dyn Sequencer>, Refusal> {
        not_here()
    }

    async fn unit(&self, unit_id: u64, _: &str) -> Result<Arc<dyn LogUnit>, Refusal> {
        Ok(Arc::new(Unit(self.clone(), unit_id)))
    }

    async fn materializer(&self, address: &str) -> Result<Arc<dyn Materializer>, Refusal> {
        let found = self.materializers.lock().get(address).cloned();
        found.map_or_else(not_here, Ok)
    }
}
