//! Reads a piece of an encoded extent from the data shards that hold it. Decodes if one of them is missing, damaged
//! or late: the first shards that are enough count, and the other loads are cancelled.
//!
//! Compares every cell with its checksum. Trusts these checksums only if all of them, combined, give the checksum in
//! the file's record (EXTENTS-R1).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use dfs_wire::crc32c::{combine, crc32c};
use dfs_wire::v1::UnitState;
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use prost::Message;
use tokio::time::Instant;

use crate::checksum::Crc32c;
use crate::coding::{Cell, Scheme, Stripes, restore};
use crate::extents::Shared;
use crate::failures::{Failures, Unserved};
use crate::health::Standing;
use crate::lateness::is_link_full;
use crate::load::{Arrived, Loaded, Piece, load_from};
use crate::placement::Holders;

/// Returns exactly the bytes of `piece`. `refresh`: the list of holders is fresh.
pub(crate) async fn load(
    shared: &Shared,
    piece: &Piece,
    holders: &Holders,
    scheme: Scheme,
    refresh: bool,
) -> Result<Vec<Bytes>, Unserved> {
    let mut gathering = Gathering::new(shared, piece, holders, scheme);
    gathering.leave_out_dead(refresh);
    gathering.start_wanted();
    while !gathering.is_complete() {
        if gathering.loading.is_empty() {
            return Err(gathering.unserved());
        }
        let left = gathering
            .late_at
            .saturating_duration_since(shared.env.now());
        match shared.alarm.within(left, gathering.loading.next()).await {
            Some(Some((shard, loaded))) => gathering.take(shard, loaded),
            Some(None) => {}
            None => gathering.ask_further(),
        }
        if gathering.can_restore() && !gathering.is_complete() {
            gathering.restore().await?;
        }
    }
    let bytes = gathering.bytes();
    check_whole(piece, &bytes)?;
    Ok(bytes)
}

/// Compares the bytes of a whole extent with its checksum. The cells were intact, but they were put together or restored
/// since.
pub(crate) fn check_whole(piece: &Piece, bytes: &[Bytes]) -> Result<(), Refusal> {
    let extent = &piece.extent;
    if piece.length != extent.stored_length {
        return Ok(());
    }
    let mut sum = Crc32c::default();
    bytes.iter().for_each(|part| sum.update(part));
    if sum.value() == extent.crc32c {
        return Ok(());
    }
    let why =
        "the bytes of its shards, put together, do not match the checksum in the file's record";
    Err(Refusal::new(Code::Corrupt, piece.name(), why))
}

type Loading<'a> = BoxFuture<'a, (u32, Result<Loaded, Refusal>)>;

struct Gathering<'a> {
    shared: &'a Shared,
    piece: &'a Piece,
    holders: &'a Holders,
    scheme: Scheme,
    stripes: Stripes,
    /// The cells that hold the piece.
    cells: Range<u32>,
    /// The rows that the piece touches. The reader loads the same bytes of every shard.
    rows: Range<u32>,
    /// Shards that hold the piece, by index.
    wanted: BTreeSet<u32>,
    /// Shards that were requested, or will not be.
    tried: BTreeSet<u32>,
    /// Shards whose unit has not answered, with its standing when it was asked.
    awaited: BTreeMap<u32, (Standing, Arrived)>,
    loading: FuturesUnordered<Loading<'a>>,
    /// A unit has answered.
    has_answer: bool,
    /// The checksums of all cells.
    sums: Option<Vec<u32>>,
    /// The bytes of the shards, in pieces as they arrived.
    held: BTreeMap<u32, Vec<Bytes>>,
    failures: Failures,
    begun: Instant,
    /// When the shards that have not arrived are late.
    late_at: Instant,
}

impl<'a> Gathering<'a> {
    fn new(
        shared: &'a Shared,
        piece: &'a Piece,
        holders: &'a Holders,
        scheme: Scheme,
    ) -> Gathering<'a> {
        let stripes = Stripes::new(scheme, piece.extent.stored_length);
        let cells = stripes.cells_of(piece.offset..piece.offset + piece.length);
        let (first, last) = (stripes.cell(cells.start), stripes.cell(cells.end - 1));
        let rows = first.offset..stripes.row_end(last.offset);
        let begun = shared.env.now();
        Gathering {
            shared,
            piece,
            holders,
            scheme,
            wanted: cells.clone().map(|at| stripes.cell(at).shard).collect(),
            late_at: begun + shared.health.late_after(rows.end - rows.start),
            rows,
            stripes,
            cells,
            tried: BTreeSet::new(),
            awaited: BTreeMap::new(),
            loading: FuturesUnordered::new(),
            has_answer: false,
            sums: None,
            held: BTreeMap::new(),
            failures: Failures::default(),
            begun,
        }
    }

    fn leave_out_dead(&mut self, refresh: bool) {
        for shard in 0..self.scheme.shards() {
            match self.holders.holder(shard) {
                Some(unit) if refresh && unit.state() == UnitState::Dead => {
                    self.failures.dead(unit.unit_id);
                    self.tried.insert(shard);
                }
                None if self.holders.group.unit_ids.len() <= shard as usize => {
                    let number = shard + 1;
                    let never = format!("shard {number} was not stored: its group had fewer units");
                    self.failures.never(never);
                    self.tried.insert(shard);
                }
                Some(_) | None => {}
            }
        }
    }

    /// Asks the units that have the piece, and asks others in place of unhealthy units.
    fn start_wanted(&mut self) {
        let this = &*self;
        let untried = this.wanted.difference(&this.tried).copied();
        let with = |standing| move |shard: &u32| this.standing(*shard) == standing;
        let well: Vec<u32> = untried.clone().filter(with(Standing::Well)).collect();
        let slow: Vec<u32> = untried.filter(with(Standing::Slow)).collect();
        // A short piece is read from one unit. If that is slow, the piece can be restored from k others.
        let asked = well.len() + slow.len();
        let further = (self.scheme.data() as usize).saturating_sub(asked) as u32;
        let is_dear = !slow.is_empty() && asked == self.wanted.len() && further > 0;
        let waits = is_dear && !self.shared.health.may_ask_further(further);
        let is_whole = waits || well.len() == self.wanted.len();
        let slow = slow.into_iter().filter(|_| waits);
        for shard in well.into_iter().chain(slow) {
            self.start(shard, None);
        }
        if !is_whole {
            self.start_others(self.loading.len());
        }
    }

    fn standing(&self, shard: u32) -> Standing {
        let unit = self.holders.holder(shard);
        unit.map_or(Standing::Failed, |unit| self.shared.health.standing(unit))
    }

    /// Asks more units, so that k shards have arrived or are in flight.
    fn start_others(&mut self, on_their_way: usize) {
        for shard in self.others(on_their_way) {
            self.start(shard, None);
        }
    }

    /// Returns the shards to request next, so that k have arrived or are in flight.
    fn others(&self, on_their_way: usize) -> Vec<u32> {
        let needed = self.scheme.data() as usize;
        let lacking = needed.saturating_sub(self.held.len() + on_their_way);
        let mut others: Vec<(Standing, bool, u32)> = (0..self.scheme.shards())
            .filter(|shard| !self.tried.contains(shard) && self.holders.holder(*shard).is_some())
            // Tries data shards first: each makes a part of the piece readable without decoding.
            .map(|shard| (self.standing(shard), !self.wanted.contains(&shard), shard))
            .collect();
        others.sort_unstable();
        let others = others.into_iter().take(lacking);
        others.map(|(_, _, shard)| shard).collect()
    }

    /// Requests other shards in place of the late ones, if there are requests to spare.
    fn ask_further(&mut self) {
        let now = self.shared.env.now();
        let waited = now.saturating_duration_since(self.begun);
        self.late_at = now + waited;
        let mut loads = self.awaited.values();
        let all_send = loads.all(|(_, it)| it.has_begun() || it.is_queued());
        if all_send && self.held.is_empty() && is_link_full(self.awaited.len(), waited) {
            return;
        }
        let others = self.others(0);
        let Some((late, (before, _))) = self.awaited.first_key_value() else {
            return;
        };
        let is_well = |shard: &u32| self.standing(*shard) == Standing::Well;
        // Its unit became slow after the request.
        let has_turned = *before == Standing::Well && !is_well(late);
        let may_ask = (has_turned && others.iter().all(is_well))
            || self.shared.health.may_ask_further(others.len() as u32);
        if may_ask {
            let late = self.holders.holder(*late).map(|unit| unit.unit_id);
            others.into_iter().for_each(|shard| self.start(shard, late));
        }
    }

    /// `late`: the unit in whose place this one is asked.
    fn start(&mut self, shard: u32, late: Option<u64>) {
        self.tried.insert(shard);
        let (shared, Some(unit)) = (self.shared, self.holders.holder(shard)) else {
            return;
        };
        let (standing, arrived) = (shared.health.standing(unit), Arrived::default());
        self.awaited.insert(shard, (standing, arrived.clone()));
        let piece = Piece {
            extent: v1::ExtentRef {
                stored_length: self.stripes.shard_length(),
                ..self.piece.extent
            },
            offset: self.rows.start,
            length: self.rows.end - self.rows.start,
            shard: shard + 1,
            capability: self.piece.capability.clone(),
        };
        self.loading.push(Box::pin(async move {
            (shard, load_from(shared, unit, &piece, late, arrived).await)
        }));
    }

    fn take(&mut self, shard: u32, loaded: Result<Loaded, Refusal>) {
        if !self.has_answer {
            // Over a slow network all shards take longer.
            let now = self.shared.env.now();
            let took = now.saturating_duration_since(self.begun);
            self.late_at = self.late_at.max(now + took * 2);
        }
        self.has_answer = true;
        self.awaited.remove(&shard);
        let checked = loaded.and_then(|loaded| self.checked(shard, loaded));
        match checked {
            Ok(bytes) => drop(self.held.insert(shard, bytes)),
            Err(refusal) => {
                if let Some(unit) = self.holders.holder(shard) {
                    self.shared.health.refused(unit.unit_id, &refusal);
                    self.failures.add(unit, refusal);
                }
                self.start_others(self.loading.len());
            }
        }
    }

    /// Returns the bytes of a shard if its cells match their checksums. A parity shard is checked by the data that it
    /// restores.
    fn checked(&mut self, shard: u32, loaded: Loaded) -> Result<Vec<Bytes>, Refusal> {
        let unit_id = self.holders.holder(shard).map_or(0, |unit| unit.unit_id);
        if self.sums.is_none() {
            let sums = self.sums_of(&loaded.label);
            let why = "the checksums that are stored with this shard do not match the one in the file's record";
            self.sums = Some(sums.ok_or_else(|| self.piece.corrupt(unit_id, why))?);
        }
        match self.is_intact(shard, &loaded.bytes) {
            true => Ok(loaded.bytes),
            false => Err(self
                .piece
                .corrupt(unit_id, "the checksum of a cell does not match")),
        }
    }

    fn sums_of(&self, label: &Bytes) -> Option<Vec<u32>> {
        let label = v1::ShardLabel::decode(label.clone()).ok()?;
        let cells = (0..self.stripes.cells()).map(|at| self.stripes.cell(at));
        let all = cells
            .zip(&label.cell_crc32c)
            .fold(0, |sum, (cell, crc)| combine(sum, *crc, cell.length.into()));
        let is_ours = all == self.piece.extent.crc32c
            && label.cell_crc32c.len() == self.stripes.cells() as usize;
        is_ours.then_some(label.cell_crc32c)
    }

    /// Returns the cells of the piece that lie in this shard.
    fn cells_in(&self, shard: u32) -> impl Iterator<Item = (u32, Cell)> + '_ {
        let cells = self.cells.clone().map(|at| (at, self.stripes.cell(at)));
        cells.filter(move |(_, cell)| cell.shard == shard)
    }

    fn is_intact(&self, shard: u32, held: &[Bytes]) -> bool {
        let sums = self.sums.as_deref().unwrap_or_default();
        self.cells_in(shard).all(|(at, cell)| {
            let bytes = self.of(held, cell);
            sums.get(at as usize).copied() == Some(crc32c(&bytes))
        })
    }

    /// Returns the bytes of a cell from the loaded part of its shard. Copies them only if they arrived in several
    /// pieces.
    fn of(&self, held: &[Bytes], cell: Cell) -> Bytes {
        let mut from = (cell.offset - self.rows.start) as usize;
        let mut left = cell.length as usize;
        let mut pieces = Vec::with_capacity(1);
        for part in held {
            if from >= part.len() {
                from -= part.len();
                continue;
            }
            let piece = part.slice(from..part.len().min(from + left));
            (from, left) = (0, left - piece.len());
            pieces.push(piece);
            if left == 0 {
                break;
            }
        }
        joined(pieces)
    }

    fn is_complete(&self) -> bool {
        let mut wanted = self.wanted.iter();
        wanted.all(|shard| self.held.contains_key(shard))
    }

    fn can_restore(&self) -> bool {
        self.held.len() >= self.scheme.data() as usize
    }

    /// Restores the missing data shards. If the result is wrong, a parity shard is wrong: then all of these shards
    /// are replaced by others.
    async fn restore(&mut self) -> Result<(), Refusal> {
        let (scheme, held) = (self.scheme, self.held.clone());
        let restoring = self.shared.env.blocking(move || {
            let held = held.into_iter().map(|(no, parts)| (no, joined(parts)));
            restore(scheme, &held.collect())
        });
        let restored = restoring.await?.into_iter();
        let restored: BTreeMap<u32, Vec<Bytes>> = restored
            .map(|(shard, bytes)| (shard, vec![bytes]))
            .collect();
        let mut wanted = restored.iter().filter(|(no, _)| self.wanted.contains(no));
        if wanted.all(|(shard, bytes)| self.is_intact(*shard, bytes)) {
            self.held.extend(restored);
            return Ok(());
        }
        for shard in self.scheme.data()..self.scheme.shards() {
            if self.held.remove(&shard).is_some()
                && let Some(unit) = self.holders.holder(shard)
            {
                let why = "its shard does not match the other shards";
                let refusal = self.piece.corrupt(unit.unit_id, why);
                self.failures.add(unit, refusal);
            }
        }
        self.start_others(self.loading.len());
        Ok(())
    }

    fn unserved(self) -> Unserved {
        let parity = self.scheme.parity() as usize;
        let all_listed = self.holders.units.len() == self.holders.group.unit_ids.len();
        match self.failures.gone() > parity {
            true => self.failures.lost(self.piece),
            false => self.failures.unserved(self.piece, all_listed),
        }
    }

    /// Returns the piece, in order.
    fn bytes(&self) -> Vec<Bytes> {
        let (start, end) = (self.piece.offset, self.piece.offset + self.piece.length);
        let cells = self.cells.clone().map(|at| self.stripes.cell(at));
        let bytes = cells.filter_map(|cell| {
            let held = self.of(self.held.get(&cell.shard)?, cell);
            let from = start.saturating_sub(cell.start);
            let to = (end - cell.start).min(cell.length);
            Some(held.slice(from as usize..to as usize))
        });
        bytes.collect()
    }
}

fn joined(mut parts: Vec<Bytes>) -> Bytes {
    if parts.len() == 1 {
        return parts.remove(0);
    }
    let mut joined = BytesMut::with_capacity(parts.iter().map(Bytes::len).sum());
    parts.iter().for_each(|part| joined.extend_from_slice(part));
    joined.freeze()
}

#[cfg(test)]
mod tests {
    use super::{Bytes, Code, Piece, check_whole, crc32c, v1};

    #[test]
    fn cells_in_the_wrong_order_are_noticed() {
        let extent = v1::ExtentRef {
            stored_length: 10,
            crc32c: crc32c(b"firstthird"),
            ..v1::ExtentRef::default()
        };
        let piece = |length| Piece {
            extent,
            offset: 0,
            length,
            shard: 0,
            capability: Bytes::new(),
        };
        let (first, third) = (Bytes::from("first"), Bytes::from("third"));
        check_whole(&piece(10), &[first.clone(), third.clone()]).unwrap();
        check_whole(&piece(5), std::slice::from_ref(&first)).unwrap();
        let swapped = check_whole(&piece(10), &[third, first]);
        assert_eq!(swapped.unwrap_err().code(), Code::Corrupt);
    }
}
