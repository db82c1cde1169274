//! Decides when leases for reads are held, end and pause, and which changes wait for that (FOLD-L10).
use super::requests::OpId;
use bytes::Bytes;
use dfs_wire::shards::{READ_LEASE_US, overlap};
use dfs_wire::v1;
use dfs_wire::v1::ReadLeaseState::{self, Ending, Held, Paused};
use std::collections::BTreeMap;

/// No replica uses a lease after this time, unless its clock runs at less than half the speed of this one.
const ENDING_US: u64 = 2 * READ_LEASE_US;
/// Changes often come in bursts, and only the first one should have to wait.
const PAUSE_US: u64 = 5_000_000;

#[derive(Default)]
pub(crate) struct ReadLeases {
    /// The folded leases, by their paths.
    known: BTreeMap<Bytes, Known>,
    /// The changes that wait for a pause.
    waiting: Vec<OpId>,
    is_changing: bool,
}

#[derive(PartialEq)]
struct Known {
    state: ReadLeaseState,
    /// When the next state is due.
    until_us: u64,
}

/// The leases that a change meets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Met {
    NoLease,
    OnlyPaused,
    InUse,
}

impl ReadLeases {
    pub(crate) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Notes the folded leases. If they have changed, returns the requests that have waited.
    pub(crate) fn follow(&mut self, leases: &[v1::ReadLease], now_us: u64) -> Vec<OpId> {
        let before = std::mem::take(&mut self.known);
        for lease in leases {
            let state = lease.state();
            let until_us = match (before.get(&lease.path), state) {
                (Some(known), _) if known.state == state => known.until_us,
                (None, Paused) => now_us,
                (Some(_), Paused) => now_us + PAUSE_US,
                (_, Held) => u64::MAX,
                (_, Ending) => now_us + ENDING_US,
            };
            self.known
                .insert(lease.path.clone(), Known { state, until_us });
        }
        match self.known == before {
            true => Vec::new(),
            false => std::mem::take(&mut self.waiting),
        }
    }

    /// Notes that these paths are to change. Their leases end, or pause for longer.
    pub(crate) fn meet(&mut self, paths: &[Bytes], now_us: u64) -> Met {
        let mut met = Met::NoLease;
        for (leased, known) in &mut self.known {
            if !paths.iter().any(|path| overlap(path, leased)) {
                continue;
            }
            let (until_us, found) = match known.state {
                Paused => (now_us + PAUSE_US, Met::OnlyPaused),
                Held => (now_us, Met::InUse),
                Ending => (known.until_us, Met::InUse),
            };
            (known.until_us, met) = (until_us, met.max(found));
        }
        met
    }

    /// Does the same on the primary of another shard than 0. Only the primary of the cluster can prolong a pause, so
    /// the first change in the second half of a pause is sent there, as if the lease were in use.
    pub(crate) fn meet_in_other_shard(&mut self, paths: &[Bytes], now_us: u64) -> Met {
        let is_met = |leased: &Bytes| paths.iter().any(|path| overlap(path, leased));
        let lasts = |it: &Known| it.state == Paused && it.until_us > now_us + PAUSE_US / 2;
        if (self.known.iter()).any(|(leased, it)| is_met(leased) && !lasts(it)) {
            self.meet(paths, now_us);
            return Met::InUse;
        }
        match self.known.keys().any(is_met) {
            true => Met::OnlyPaused,
            false => Met::NoLease,
        }
    }

    pub(crate) fn wait(&mut self, id: OpId) {
        self.waiting.push(id);
    }

    /// Returns true if a record is due. There is only one at a time.
    pub(crate) fn begin_change(&mut self, now_us: u64) -> bool {
        let begins = !self.is_changing && self.known.values().any(|it| it.until_us <= now_us);
        self.is_changing |= begins;
        begins
    }

    /// Returns the folded map with the states that are due, or `None` if none is.
    pub(crate) fn advanced(&self, folded: &v1::ShardMap, now_us: u64) -> Option<v1::ShardMap> {
        let mut map = folded.clone();
        for lease in &mut map.read_leases {
            let known = self.known.get(&lease.path);
            match known.filter(|it| it.until_us <= now_us).map(|it| it.state) {
                Some(Paused) => lease.set_state(Held),
                Some(Held) => lease.set_state(Ending),
                Some(Ending) => lease.set_state(Paused),
                None => {}
            }
        }
        (map != *folded).then_some(map)
    }

    pub(crate) fn finished(&mut self) {
        self.is_changing = false;
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Bytes, ENDING_US, Ending, Held, Met, OpId, PAUSE_US, Paused, ReadLeaseState, ReadLeases, v1,
    };

    fn map(state: ReadLeaseState) -> v1::ShardMap {
        let (path, state) = ("a/hot".into(), state as i32);
        v1::ShardMap {
            read_leases: vec![v1::ReadLease { path, state }],
            ..v1::ShardMap::default()
        }
    }

    fn meet(leases: &mut ReadLeases, path: &'static str, now_us: u64) -> Met {
        leases.meet(&[Bytes::from(path)], now_us)
    }

    #[test]
    fn a_change_waits_until_no_replica_can_use_the_lease() {
        let mut leases = ReadLeases::default();
        leases.follow(&map(Paused).read_leases, 0);
        assert_eq!(leases.advanced(&map(Paused), 0), Some(map(Held)));
        leases.follow(&map(Held).read_leases, 1);
        assert_eq!(meet(&mut leases, "/a/hotter", 2), Met::NoLease);
        assert!(!leases.begin_change(PAUSE_US));
        for path in ["", "/a", "a/hot/", "/a//hot/x"] {
            assert_eq!(meet(&mut leases, path, 3), Met::InUse, "{path}");
        }
        assert!(leases.begin_change(3) && !leases.begin_change(3));
        assert_eq!(leases.advanced(&map(Held), 3), Some(map(Ending)));

        leases.follow(&map(Ending).read_leases, 10);
        assert_eq!(meet(&mut leases, "/a", 11), Met::InUse);
        leases.wait(OpId(1));
        assert!(leases.follow(&map(Ending).read_leases, 12).is_empty());
        let ended_us = 10 + ENDING_US;
        assert_eq!(leases.advanced(&map(Ending), ended_us - 1), None);
        assert_eq!(leases.advanced(&map(Ending), ended_us), Some(map(Paused)));
        assert_eq!(leases.follow(&map(Paused).read_leases, ended_us), [OpId(1)]);

        assert_eq!(meet(&mut leases, "/a", PAUSE_US), Met::OnlyPaused);
        assert_eq!(leases.advanced(&map(Paused), 2 * PAUSE_US - 1), None);
        assert_eq!(leases.advanced(&map(Paused), 2 * PAUSE_US), Some(map(Held)));
    }

    #[test]
    fn a_new_primary_waits_the_whole_time_again() {
        let mut leases = ReadLeases::default();
        leases.follow(&map(Ending).read_leases, 7);
        assert!(!leases.begin_change(6 + ENDING_US));
        assert!(leases.begin_change(7 + ENDING_US));
    }
}
