//! Units, a placer and a connector in memory. Tests choose their faults.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use dfs_env::Env;
use dfs_extents::{Extents, ExtentsConfig, Placer, crc32c};
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, Connector, LogUnit, Materializer, Requests, Sequencer};
use dfs_wire::{Code, Refusal, v1};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::narrow::Link;

/// Small blocks, so that small extents have many.
pub(crate) const BLOCK: usize = 4096;

/// The fault of a unit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Fault {
    #[default]
    None,
    RefusesStores,
    /// Refuses this many stores with this code, for example because their bytes were damaged on the way.
    RefusesNext(u32, Code),
    /// Has no space for stores.
    Full,
    /// Answers neither stores nor loads.
    Hangs,
    /// Does the same, and the sequencer has noticed it.
    MachineHangs,
    /// Reports another extent as stored.
    StoresOther,
    Absent,
    /// Refuses loads because it has not heard of the key of their capability.
    LacksKey,
    /// Flips this bit of the data it sends.
    FlipsBit(usize),
    /// Flips this bit and sends checksums that match the wrong data.
    FlipsBitAndChecksums(usize),
    /// Sends only the first part of the requested bytes.
    EndsEarly,
    /// Sends data from one block too far.
    WrongPlace,
    /// Keeps stores waiting until `released`.
    Holds,
    /// The unit cannot be reached, and Members says so.
    Away,
    /// The unit cannot be reached, and another unit has its slot.
    Dead,
}

#[derive(Default)]
pub(crate) struct Unit {
    pub(crate) fault: Mutex<Fault>,
    pub(crate) extents: Mutex<BTreeMap<Key, Kept>>,
    /// The only capability that it accepts. The placer gives that of the first unit.
    pub(crate) capability: Mutex<Bytes>,
    pub(crate) loads: AtomicU64,
    pub(crate) held_bytes: AtomicU64,
    pub(crate) released: Notify,
    /// The time for a load or a store is between these; none by default.
    pub(crate) takes: Mutex<Range<Duration>>,
    pub(crate) link: Arc<Link>,
}

/// The session, the counter, and the number of a shard.
type Key = (u64, u64, u32);

/// A copy and its label.
#[derive(Clone, Debug)]
pub(crate) struct Kept {
    pub(crate) data: Bytes,
    label: Bytes,
}

fn key(extent: Option<v1::ExtentId>, shard: u32) -> Key {
    let id = extent.expect("an extent id");
    (id.session, id.counter, shard)
}

impl Unit {
    fn fault(&self) -> Fault {
        *self.fault.lock()
    }

    fn check(&self, capability: &Bytes) -> Result<(), Refusal> {
        match self.fault() {
            Fault::LacksKey => Err(Refusal::new(Code::NotYet, "a capability", "a fake")),
            _ if *self.capability.lock() == *capability => Ok(()),
            _ => Err(Refusal::new(Code::Denied, "a capability", "a fake")),
        }
    }

    /// Waits as long as the unit takes for its next answer.
    async fn take_time(&self, turn: u64) {
        let takes = self.takes.lock().clone();
        if !takes.end.is_zero() {
            // The golden ratio spreads the turns evenly, in an order without a pattern.
            let part = (turn as f64 * 0.618_033_988_749_895).fract();
            let time = takes.start + (takes.end - takes.start).mul_f64(part);
            Env::real().sleep(time).await;
        }
    }

    fn parts(&self, request: &v1::LoadRequest, stored: Kept) -> Vec<v1::load_part::Part> {
        let mut data = stored.data.to_vec();
        let mut sums: Vec<u32> = data.chunks(BLOCK).map(crc32c).collect();
        match self.fault() {
            Fault::FlipsBit(bit) => data[bit / 8] ^= 1 << (bit % 8),
            Fault::FlipsBitAndChecksums(bit) => {
                data[bit / 8] ^= 1 << (bit % 8);
                sums = data.chunks(BLOCK).map(crc32c).collect();
            }
            _ => {}
        }
        let length = match request.length {
            0 => data.len() - request.offset as usize,
            length => length as usize,
        };
        let mut from = request.offset as usize / BLOCK * BLOCK;
        if self.fault() == Fault::WrongPlace {
            from += BLOCK;
        }
        let to = (request.offset as usize + length)
            .next_multiple_of(BLOCK)
            .min(data.len());
        let header = v1::LoadHeader {
            extent_length: data.len() as u32,
            data_offset: from as u32,
            data_length: (to - from) as u32,
            block_crc32c: sums,
            block_bytes: BLOCK as u32,
            label: stored.label,
        };
        let mut parts = vec![v1::load_part::Part::Header(header)];
        let pieces = data[from..to].chunks(16 * BLOCK);
        parts.extend(pieces.map(|p| v1::load_part::Part::Data(Bytes::copy_from_slice(p))));
        if self.fault() == Fault::EndsEarly {
            parts.pop();
        }
        parts
    }
}

#[async_trait]
impl LogUnit for Unit {
    async fn append(
        &self,
        _: &Caller,
        _: Requests<v1::AppendRequest>,
    ) -> Result<Answers<v1::CreditBatch>, Refusal> {
        Err(Refusal::new(Code::Unavailable, "append", "a fake"))
    }

    async fn scan(
        &self,
        _: &Caller,
        _: v1::ScanRequest,
    ) -> Result<Answers<v1::ScanBatch>, Refusal> {
        Err(Refusal::new(Code::Unavailable, "scan", "a fake"))
    }

    async fn store(
        &self,
        _: &Caller,
        mut parts: Requests<v1::StorePart>,
    ) -> Result<v1::Stored, Refusal> {
        let (mut header, mut data, mut sum) = (None, Vec::new(), 0);
        while let Some(part) = parts.next().await {
            match part.part.expect("a part") {
                v1::store_part::Part::Header(first) => header = Some(first),
                v1::store_part::Part::Data(bytes) => {
                    self.link.carry(bytes.len()).await;
                    data.extend_from_slice(&bytes);
                }
                v1::store_part::Part::Trailer(trailer) => sum = trailer.crc32c,
            }
        }
        let header = header.expect("a header first");
        self.check(&header.capability)?;
        assert_eq!(header.length as usize, data.len());
        assert_eq!(
            sum,
            crc32c(&data),
            "the trailer's checksum is that of the data"
        );
        match self.fault() {
            Fault::RefusesStores => {
                return Err(Refusal::new(Code::Unavailable, "store", "a fake"));
            }
            Fault::RefusesNext(times, code) => {
                *self.fault.lock() = match times {
                    0 | 1 => Fault::None,
                    _ => Fault::RefusesNext(times - 1, code),
                };
                return Err(Refusal::new(code, "store", "a fake"));
            }
            Fault::Full => return Err(Refusal::new(Code::NoSpace, "store", "a fake")),
            Fault::Hangs | Fault::MachineHangs => std::future::pending().await,
            Fault::Holds => {
                self.held_bytes
                    .fetch_add(data.len() as u64, Ordering::SeqCst);
                self.released.notified().await;
            }
            _ => {}
        }
        let turn = self.extents.lock().len() as u64;
        self.take_time(turn).await;
        let other = u32::from(self.fault() == Fault::StoresOther);
        let kept = Kept {
            data: data.into(),
            label: header.label,
        };
        self.extents
            .lock()
            .insert(key(header.extent, header.shard), kept);
        Ok(v1::Stored {
            extent: header.extent,
            length: header.length,
            crc32c: sum ^ other,
        })
    }

    async fn load(
        &self,
        _: &Caller,
        request: v1::LoadRequest,
    ) -> Result<Answers<v1::LoadPart>, Refusal> {
        let turn = self.loads.fetch_add(1, Ordering::SeqCst);
        self.check(&request.capability)?;
        self.take_time(turn).await;
        if matches!(self.fault(), Fault::Hangs | Fault::MachineHangs) {
            std::future::pending::<()>().await;
        }
        let stored = self
            .extents
            .lock()
            .get(&key(request.extent, request.shard))
            .cloned();
        let Some(stored) = stored.filter(|_| self.fault() != Fault::Absent) else {
            return Err(Refusal::new(Code::Absent, "load", "never heard of it"));
        };
        let parts = self.parts(&request, stored).into_iter();
        let parts = stream::iter(parts.zip(std::iter::repeat(self.link.clone())));
        let parts = parts.then(|(part, link)| async move {
            link.carry(part.encoded_len()).await;
            Ok(v1::LoadPart { part: Some(part) })
        });
        Ok(parts.boxed())
    }

    async fn status(&self, _: v1::UnitStatusRequest) -> Result<v1::UnitStatusAnswer, Refusal> {
        Ok(v1::UnitStatusAnswer::default())
    }
}

/// The units 1 to n in groups. All can be reached.
pub(crate) struct Cluster {
    pub(crate) units: BTreeMap<u64, Arc<Unit>>,
    pub(crate) groups: BTreeMap<u64, Vec<u64>>,
    /// The redundancy of all groups; `None`: whole copies.
    redundancy: Option<v1::Redundancy>,
    counter: AtomicU64,
    /// The failed groups that writers reported.
    pub(crate) reported: Mutex<Vec<u64>>,
    /// The number of groups that a writer may choose from. With one, tests know where extents are stored.
    pub(crate) offered: AtomicUsize,
}

impl Cluster {
    /// `groups`: the units of group 1, group 2, and so on.
    pub(crate) fn new(groups: &[&[u64]]) -> Arc<Cluster> {
        Cluster::with(groups, None)
    }

    pub(crate) fn with(groups: &[&[u64]], redundancy: Option<v1::Redundancy>) -> Arc<Cluster> {
        let ids = groups.iter().flat_map(|units| units.iter().copied());
        let link = Arc::<Link>::default();
        let unit = || Unit {
            link: link.clone(),
            ..Unit::default()
        };
        Arc::new(Cluster {
            units: ids.map(|id| (id, Arc::new(unit()))).collect(),
            groups: (1..)
                .zip(groups)
                .map(|(id, units)| (id, units.to_vec()))
                .collect(),
            redundancy,
            counter: AtomicU64::new(0),
            reported: Mutex::default(),
            offered: AtomicUsize::new(1),
        })
    }

    pub(crate) fn extents(self: &Arc<Cluster>, config: ExtentsConfig) -> Extents {
        Extents::new(Env::real(), self.clone(), self.clone(), config)
    }

    pub(crate) fn set(&self, unit: u64, fault: Fault) {
        *self.units[&unit].fault.lock() = fault;
    }

    pub(crate) fn set_all(&self, fault: Fault) {
        self.units
            .values()
            .for_each(|unit| *unit.fault.lock() = fault);
    }

    /// Sets the time that each unit takes for a load or a store, and how much longer this one takes.
    pub(crate) fn set_times(&self, takes: Range<Duration>, slower: (u64, Duration)) {
        for (id, unit) in &self.units {
            let more = match *id == slower.0 {
                true => slower.1,
                false => Duration::ZERO,
            };
            *unit.takes.lock() = takes.start + more..takes.end + more;
        }
    }

    /// Returns how many loads all units have got.
    pub(crate) fn loads(&self) -> u64 {
        let loads = self.units.values().map(|unit| &unit.loads);
        loads.map(|loads| loads.load(Ordering::SeqCst)).sum()
    }

    fn placement(&self, wanted: impl Fn(u64) -> bool) -> v1::Placement {
        let wanted = self.groups.iter().filter(|(group, _)| wanted(**group));
        let groups = wanted.map(|(group, units)| v1::Group {
            group: *group,
            generation: 1,
            unit_ids: units.clone(),
            redundancy: self.redundancy,
            ..v1::Group::default()
        });
        let units = self.units.iter().map(|(unit_id, unit)| v1::UnitRef {
            unit_id: *unit_id,
            live: !matches!(
                unit.fault(),
                Fault::Away | Fault::Dead | Fault::MachineHangs
            ),
            state: match unit.fault() {
                Fault::Dead => v1::UnitState::Dead as i32,
                _ => v1::UnitState::Active as i32,
            },
            ..v1::UnitRef::default()
        });
        v1::Placement {
            groups: groups.collect(),
            units: units.collect(),
            capability: Bytes::new(),
        }
    }
}

#[async_trait]
impl Placer for Cluster {
    async fn place(
        &self,
        _: Option<v1::Redundancy>,
        failed_groups: Vec<u64>,
    ) -> Result<v1::Placement, Refusal> {
        self.reported.lock().extend(&failed_groups);
        let is_gone = |id: &u64| self.units[id].fault() == Fault::MachineHangs;
        let placement = self.placement(|group| {
            !failed_groups.contains(&group) && !self.groups[&group].iter().any(is_gone)
        });
        if placement.groups.is_empty() {
            return Err(Refusal::new(Code::Unavailable, "place", "no group is left"));
        }
        let offered = self.offered.load(Ordering::SeqCst);
        let groups = placement.groups.into_iter().take(offered).collect();
        let first = self.units.values().next().expect("a unit");
        let capability = first.capability.lock().clone();
        Ok(v1::Placement {
            groups,
            capability,
            ..placement
        })
    }

    async fn groups(&self, groups: Vec<u64>) -> Result<v1::Placement, Refusal> {
        Ok(self.placement(|group| groups.contains(&group)))
    }

    async fn next_extent(&self) -> Result<v1::ExtentId, Refusal> {
        let counter = self.counter.fetch_add(1, Ordering::SeqCst) + 1;
        Ok(v1::ExtentId {
            session: 7,
            counter,
        })
    }
}

#[async_trait]
impl Connector for Cluster {
    async fn sequencer(&self) -> Result<Arc<dyn Sequencer>, Refusal> {
        Err(Refusal::new(Code::Unavailable, "sequencer", "a fake"))
    }

    async fn unit(&self, unit_id: u64, _: &str) -> Result<Arc<dyn LogUnit>, Refusal> {
        let unit = self.units[&unit_id].clone();
        if matches!(unit.fault(), Fault::Away | Fault::Dead) {
            return Err(Refusal::new(Code::Unavailable, "unit", "no route to it"));
        }
        Ok(unit)
    }

    async fn materializer(&self, _: &str) -> Result<Arc<dyn Materializer>, Refusal> {
        Err(Refusal::new(Code::Unavailable, "materializer", "a fake"))
    }
}

/// Returns bytes that differ everywhere, also at distances of powers of two.
pub(crate) fn bytes(length: usize) -> Bytes {
    let mut state = 0x9e37_79b9_7f4a_7c15u64;
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(length);
    bytes.into()
}
