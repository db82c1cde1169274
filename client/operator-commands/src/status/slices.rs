//! Joins the reports of all materializers about their slices (FOLD-D1), or about their buckets (FOLD-H1). Pure.
//!
//! A report names slices by their places in its own map. So a report of an older map says nothing about the newest one.
use super::Seen;
use super::gather::is_replaced;
use dfs_cli::figures;
use dfs_wire::roles::ShardRole;
use dfs_wire::{Code, Refusal, v1};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The rows that a map divides. The buckets of the block map are reported as its slices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Divided {
    Entries,
    BlockMap,
}

impl Divided {
    fn report(self, answer: &v1::MaterializerStatusAnswer) -> Option<&v1::SliceReport> {
        match self {
            Divided::Entries => answer.slices.as_deref(),
            Divided::BlockMap => answer.buckets.as_deref(),
        }
    }

    /// Returns the name of its line in the status.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Divided::Entries => "slices",
            Divided::BlockMap => "block map",
        }
    }

    /// Returns its name for scripts.
    pub(crate) fn key(self) -> &'static str {
        match self {
            Divided::Entries => "slices",
            Divided::BlockMap => "block_map",
        }
    }

    pub(crate) fn parts(self) -> &'static str {
        match self {
            Divided::Entries => "slices",
            Divided::BlockMap => "buckets",
        }
    }

    pub(crate) fn counted(self, count: usize) -> String {
        match self {
            Divided::Entries => figures::count(count as u64, "slice", "slices"),
            Divided::BlockMap => {
                figures::count(count as u64, "bucket", "buckets") + " of the block map"
            }
        }
    }

    /// Only slices are measured.
    pub(crate) fn with_bytes(self, mut fields: Value, bytes: u64) -> Value {
        if self == Divided::Entries {
            fields["bytes"] = bytes.into();
        }
        fields
    }

    pub(crate) fn command(self) -> &'static str {
        match self {
            Divided::Entries => "dfsctl shard copies",
            Divided::BlockMap => "dfsctl shard copies --block-map",
        }
    }
}

/// The newest map, and the share of each materializer.
pub(crate) struct Slices<'a> {
    pub(crate) of: Divided,
    pub(crate) map: &'a v1::SliceMap,
    pub(crate) shares: Vec<Share<'a>>,
}

/// The slices of one materializer, as places in the newest map.
pub(crate) struct Share<'a> {
    pub(crate) member: &'a v1::Member,
    pub(crate) state: State,
    pub(crate) assigned: Vec<u32>,
    /// The size of the assigned slices.
    pub(crate) bytes: u64,
    /// `None` if it is away, or has not folded the newest map.
    held: Option<&'a [u32]>,
    partly_held: &'a [u32],
    /// It does not answer this command, but the sequencer hears it. So it may answer other materializers.
    is_out_of_reach: bool,
    /// Another node has its address, so it cannot be started again.
    pub(crate) is_replaced: bool,
    /// Its disk is full, so it loads nothing.
    pub(crate) is_full: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Settled,
    Moving,
    /// It does not answer, has halted, doubts its state, or tries to catch up on a full disk.
    Away,
}

impl State {
    pub(crate) fn word(self) -> &'static str {
        match self {
            State::Settled => "settled",
            State::Moving => "moving",
            State::Away => "away",
        }
    }
}

impl<'a> Share<'a> {
    fn of(
        of: Divided,
        map: &v1::SliceMap,
        member: &'a v1::Member,
        reply: &'a Result<v1::MaterializerStatusAnswer, Refusal>,
    ) -> Share<'a> {
        let answer = reply.as_ref();
        let places = (0..).zip(&map.slices);
        let own = places.filter(|(_, it)| map.copies == 0 || it.node_ids.contains(&member.node_id));
        let assigned: Vec<u32> = own.clone().map(|(place, _)| place).collect();
        let serving = (answer.ok()).filter(|it| it.halted.is_empty() && it.doubt.is_empty());
        // Such a store opens and fails again and again.
        let serving =
            serving.filter(|it| !it.full || it.shard_role() != Some(ShardRole::CatchingUp));
        let report = serving.and_then(|it| of.report(it));
        let report = report.filter(|it| it.map.as_ref().is_some_and(|it| it.lsn == map.lsn));
        let state = match (serving, report) {
            (None, _) => State::Away,
            (_, Some(it)) if it.is_settled && it.held == assigned => State::Settled,
            _ => State::Moving,
        };
        Share {
            member,
            state,
            assigned,
            bytes: own.map(|(_, it)| it.bytes).sum(),
            held: report.map(|it| &it.held[..]),
            partly_held: report.map_or(&[], |it| &it.partly_held[..]),
            is_replaced: is_replaced(reply),
            is_full: answer.is_ok_and(|it| it.full),
            is_out_of_reach: !member.gone && answer.is_err_and(|it| it.code() == Code::Unavailable),
        }
    }

    /// Returns how many of its assigned slices it has, if that is known.
    pub(crate) fn complete(&self) -> Option<usize> {
        let held = self.held?.iter();
        Some(held.filter(|it| self.assigned.contains(it)).count())
    }

    /// Returns how many slices it still has, but is to give up, if that is known.
    pub(crate) fn leaving(&self) -> Option<usize> {
        Some(self.held?.len() - self.complete()?)
    }

    fn runs(&self) -> bool {
        self.state != State::Away
    }

    pub(crate) fn may_hold(&self, place: u32) -> bool {
        self.runs() && self.held.is_none_or(|held| held.contains(&place))
    }

    fn is_replica(&self) -> bool {
        !self.member.replica_of.is_empty() || !self.assigned.is_empty()
    }

    fn to_json(&self, of: Divided) -> Value {
        let fields = json!({
            "node_id": self.member.node_id, "address": self.member.address, of.parts(): self.assigned.len(),
            "complete": self.complete(), "leaving": self.leaving(), "state": self.state.word(),
            "rack": self.member.rack,
        });
        of.with_bytes(fields, self.bytes)
    }
}

impl<'a> Slices<'a> {
    pub(crate) fn all(seen: &'a Seen) -> impl Iterator<Item = Slices<'a>> {
        [Divided::Entries, Divided::BlockMap]
            .into_iter()
            .filter_map(|of| Slices::of(seen, of))
    }

    /// Returns `None` if no materializer reports a map.
    pub(crate) fn of(seen: &'a Seen, of: Divided) -> Option<Slices<'a>> {
        let all = seen.status.materializers.iter();
        let reports = (all.clone()).filter_map(|(_, it)| of.report(it.as_ref().ok()?));
        let maps = reports.filter_map(|it| it.map.as_ref());
        let map = maps.max_by_key(|it| it.lsn)?;
        let shares = all.map(|(member, answer)| Share::of(of, map, member, answer));
        let shares = shares.collect();
        Some(Slices { of, map, shares })
    }

    /// Returns the places of the slices for which nodes are chosen. With `all` copies there are none.
    fn places(&self) -> impl Iterator<Item = u32> {
        let places = (0..).zip(&self.map.slices);
        places.filter_map(|(place, it)| (!it.node_ids.is_empty()).then_some(place))
    }

    fn share_of(&self, node_id: u64) -> Option<&Share<'a>> {
        self.shares.iter().find(|it| it.member.node_id == node_id)
    }

    fn count(&self, is_so: impl Fn(&Share<'a>) -> bool) -> usize {
        self.shares.iter().filter(|it| is_so(it)).count()
    }

    pub(crate) fn replicas(&self) -> usize {
        self.count(Share::is_replica)
    }

    pub(crate) fn running_replicas(&self) -> usize {
        self.count(|it| it.runs() && it.is_replica())
    }

    /// Returns the copies, as far as there are replicas.
    pub(crate) fn possible_copies(&self) -> usize {
        self.replicas().min(self.map.copies as usize)
    }

    /// Returns the slices that too few running materializers have completely.
    pub(crate) fn short(&self) -> Vec<u32> {
        let wanted = self.possible_copies();
        let is_short = |place: &u32| self.count(|it| it.may_hold(*place)) < wanted;
        self.places().filter(is_short).collect()
    }

    /// Returns whether no running materializer has any part of a slice.
    pub(crate) fn is_unreadable(&self, place: u32) -> bool {
        !self.shares.iter().any(|it| {
            it.may_hold(place)
                || it.partly_held.contains(&place)
                || it.assigned.contains(&place) && it.is_out_of_reach
        })
    }

    /// Counts the slices whose copies all share a rack, although the replicas are in several.
    pub(crate) fn in_one_rack(&self) -> usize {
        let replicas = || {
            self.shares
                .iter()
                .filter(|it| it.is_replica())
                .map(|it| it.member)
        };
        if BTreeSet::from_iter(replicas().map(|it| &it.rack)).len() < 2 {
            return 0;
        }
        let shares_rack = |slice: &&v1::Slice| {
            let holders = replicas().filter(|it| slice.node_ids.contains(&it.node_id));
            slice.node_ids.len() > 1 && BTreeSet::from_iter(holders.map(|it| &it.rack)).len() == 1
        };
        self.map.slices.iter().filter(shares_rack).count()
    }

    /// Counts the slices of a node that exactly this many other running materializers have.
    pub(crate) fn shared_with(&self, node_id: u64, others: usize) -> usize {
        let Some(own) = self.share_of(node_id) else {
            return 0;
        };
        let holders = |place| self.count(|it| it.member.node_id != node_id && it.may_hold(place));
        let stored = self
            .places()
            .filter(|it| own.held.unwrap_or(&own.assigned).contains(it));
        stored.filter(|place| holders(*place) == others).count()
    }

    /// Returns whether a node has a slice, or is to get one. A node that does not say so may have some until all have moved.
    pub(crate) fn is_stored_by(&self, node_id: u64) -> bool {
        let Some(own) = self.share_of(node_id) else {
            return false;
        };
        let has_any = |all: &[u32]| self.places().any(|place| all.contains(&place));
        has_any(&own.assigned) || own.held.map_or_else(|| !self.are_settled(), has_any)
    }

    /// Returns whether a node is to store slices, or still moves some.
    pub(crate) fn involves(&self, node_id: u64) -> bool {
        let share = self.share_of(node_id);
        share.is_some_and(|it| it.state == State::Moving || !it.assigned.is_empty())
    }

    /// Returns whether a node runs, and has a slice that no other running materializer has.
    pub(crate) fn runs_alone(&self, node_id: u64) -> bool {
        self.share_of(node_id).is_some_and(Share::runs) && self.shared_with(node_id, 0) > 0
    }

    /// Counts the slices of which a node may have the last copy. A node that is away may have any slice, because the map
    /// soon gives its share to others (FOLD-D6).
    pub(crate) fn last_copies(&self, node_id: u64) -> usize {
        let Some(own) = self.share_of(node_id) else {
            return 0;
        };
        let may_have = |place: &u32| {
            own.held.is_none_or(|held| held.contains(place)) || own.partly_held.contains(place)
        };
        let others = self.shares.iter().filter(|it| it.member.node_id != node_id);
        let elsewhere: BTreeSet<u32> = others.filter_map(|it| it.held).flatten().copied().collect();
        (0..self.map.slices.len() as u32)
            .filter(|place| may_have(place) && !elsewhere.contains(place))
            .count()
    }

    /// Counts the buckets that have too few running holders to confirm a deletion (FOLD-H6).
    pub(crate) fn unconfirmed(&self) -> usize {
        let short = self.short().into_iter();
        short
            .filter(|place| self.count(|it| it.may_hold(*place)) < 2)
            .count()
    }

    /// Returns whether each slice has its nodes, all of them run, and nothing moves.
    pub(crate) fn are_settled(&self) -> bool {
        let copies = self.map.copies as usize;
        let least = self.running_replicas().min(copies);
        let runs = |id: &u64| self.share_of(*id).is_some_and(Share::runs);
        let is_placed = |it: &v1::Slice| {
            (least..=copies).contains(&it.node_ids.len()) && it.node_ids.iter().all(runs)
        };
        self.count(Share::runs) > 0
            && self.count(|it| it.state == State::Moving) == 0
            && self.map.slices.iter().all(is_placed)
    }

    fn bytes(&self) -> u64 {
        self.map.slices.iter().map(|it| it.bytes).sum()
    }

    pub(crate) fn line(&self) -> String {
        let state = match (self.are_settled(), self.short().len()) {
            (true, _) => "settled".to_owned(),
            (false, 0) => "moving".to_owned(),
            (false, short) => format!("{short} with fewer complete copies"),
        };
        let is_missing = |place: &u32| self.count(|it| it.may_hold(*place)) == 0;
        let state = match self.places().filter(is_missing).count() {
            0 => state,
            missing => format!("{state}, {missing} with none"),
        };
        let racks = match self.in_one_rack() {
            0 => String::new(),
            slices => format!("  {slices} in only one rack"),
        };
        let state = match self.possible_copies() {
            fewer if fewer < self.map.copies as usize => format!(
                "{state}  only {}",
                figures::count(fewer as u64, "replica", "replicas")
            ),
            _ => state,
        };
        let (count, size) = (self.map.slices.len(), figures::bytes(self.bytes()));
        match self.map.copies {
            // Their size is no longer measured.
            0 => format!("copies all  {state}"),
            copies if self.of == Divided::BlockMap => {
                format!("{count} buckets  copies {copies}  {state}{racks}")
            }
            copies => format!("{count} with {size}  copies {copies}  {state}{racks}"),
        }
    }

    pub(crate) fn to_json(&self) -> Value {
        let fields = json!({
            "copies": (self.map.copies > 0).then_some(self.map.copies), self.of.parts(): self.map.slices.len(),
            "map_lsn": self.map.lsn, "settled": self.are_settled(), "short": self.short().len(),
            "in_one_rack": self.in_one_rack(),
            "materializers": self.shares.iter().map(|it| it.to_json(self.of)).collect::<Vec<_>>(),
        });
        self.of.with_bytes(fields, self.bytes())
    }
}
