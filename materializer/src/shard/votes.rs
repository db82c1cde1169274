//! Compares the digests that replicas reported for an LSN, and decides which replica is wrong. This module does no
//! I/O (FOLD-X4b).
use std::collections::BTreeMap;

use dfs_wire::v1;

/// The number of LSNs that are kept. A replica that is further behind will report a newer digest before it matters.
const LSNS_MAX: usize = 8;

/// The reported digests, by LSN and then by node.
#[derive(Default)]
pub(crate) struct Votes {
    by_lsn: BTreeMap<u64, BTreeMap<u64, Vote>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Vote {
    pub(crate) digest: u64,
    /// Empty if it is no longer known.
    pub(crate) build: String,
    /// Up to this LSN, the state comes from the replica that took the snapshot. So this replica confirms only what
    /// follows.
    pub(crate) begun_lsn: u64,
}

impl Vote {
    /// Returns one whose build is not known.
    pub(crate) fn new(digest: u64, begun_lsn: u64) -> Vote {
        Vote {
            digest,
            build: String::new(),
            begun_lsn,
        }
    }
}

/// The state of this replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Held {
    pub(crate) node_id: u64,
    pub(crate) digest: u64,
    pub(crate) begun_lsn: u64,
}

/// The result of comparing this replica's state with the reports of the shard's replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// No replica differs, but too few have reported.
    Open,
    /// The majority has the same state as this replica, and these nodes do not.
    Right { differing: Vec<u64> },
    /// The majority has another state than this replica.
    Odd,
    /// The replicas differ, and no state has a majority. `waits` means that a replica has not reported yet.
    Split { waits: bool },
}

impl Votes {
    pub(crate) fn tell(&mut self, taken: &v1::DigestTaken) {
        let reported = Vote {
            digest: taken.digest,
            build: taken.build.clone(),
            begun_lsn: taken.begun_lsn,
        };
        let at = self.by_lsn.entry(taken.lsn).or_default();
        at.insert(taken.node_id, reported);
        if self.by_lsn.len() > LSNS_MAX {
            self.by_lsn.pop_first();
        }
    }

    /// Returns the LSNs, the newest first.
    pub(crate) fn lsns(&self) -> Vec<u64> {
        self.by_lsn.keys().rev().copied().collect()
    }

    pub(crate) fn at(&self, lsn: u64) -> BTreeMap<u64, Vote> {
        self.by_lsn.get(&lsn).cloned().unwrap_or_default()
    }

    /// Forgets older digests. Each digest includes the earlier ones, so if it is correct now, they were correct too.
    pub(crate) fn forget_below(&mut self, lsn: u64) {
        self.by_lsn = self.by_lsn.split_off(&lsn);
    }
}

/// Compares the digests. `replicas` are the node ids of the replica set, and all replicas have reported the same
/// digests up to `agreed_lsn`. For this node, its current state counts, not its earlier reports. If a replica began
/// from a snapshot above `agreed_lsn`, its report does not count, because its state contains every mistake of the
/// replica that took the snapshot.
pub(crate) fn verdict(
    own: Held,
    reported: &BTreeMap<u64, Vote>,
    replicas: &[u64],
    agreed_lsn: u64,
) -> Verdict {
    let held = own.digest;
    let mut votes: BTreeMap<u64, u64> = BTreeMap::new();
    let mut silent = false;
    for node in replicas {
        let said = reported
            .get(node)
            .map(|reported| (reported.digest, reported.begun_lsn));
        let vote = match *node == own.node_id {
            true => Some((held, own.begun_lsn)),
            false => said,
        };
        silent |= vote.is_none();
        let witness = vote.filter(|(_, begun_lsn)| *begun_lsn <= agreed_lsn);
        votes.extend(witness.map(|(digest, _)| (*node, digest)));
    }
    let is_most = |digest: u64| {
        let for_it = votes.values().filter(|vote| **vote == digest).count();
        2 * for_it > replicas.len()
    };
    let differ = votes.iter().filter(|(_, vote)| **vote != held);
    let differing: Vec<u64> = differ.map(|(node, _)| *node).collect();
    if is_most(held) {
        return Verdict::Right { differing };
    }
    if votes.values().any(|vote| is_most(*vote)) {
        return Verdict::Odd;
    }
    match differing.is_empty() {
        true => Verdict::Open,
        false => Verdict::Split { waits: silent },
    }
}

/// Lists the reports for log messages.
pub(crate) fn listed(reported: &BTreeMap<u64, Vote>) -> String {
    let one = |(node, reported): (&u64, &Vote)| match reported.build.as_str() {
        "" => format!("node {node} {:016x}", reported.digest),
        build => format!("node {node} {:016x} (build {build})", reported.digest),
    };
    reported.iter().map(one).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: u64 = 1;
    const BAD: u64 = 2;
    const WORSE: u64 = 3;

    fn said(votes: &[(u64, u64)]) -> BTreeMap<u64, Vote> {
        let reported = |digest| Vote {
            digest,
            build: String::new(),
            begun_lsn: 0,
        };
        votes
            .iter()
            .map(|(node, d)| (*node, reported(*d)))
            .collect()
    }

    fn held_by(node_id: u64, digest: u64) -> Held {
        let begun_lsn = 0;
        Held {
            node_id,
            digest,
            begun_lsn,
        }
    }

    /// Node 3 began from a snapshot that the wrong replica had taken.
    #[test]
    fn who_began_from_anothers_snapshot_is_no_witness() {
        let mut reported = said(&[(2, BAD), (3, BAD)]);
        let third = reported.get_mut(&3).unwrap();
        third.begun_lsn = 100;
        let judge = |agreed| verdict(held_by(1, GOOD), &reported, &[1, 2, 3], agreed);
        assert_eq!(judge(64), Verdict::Split { waits: false });
        assert_eq!(judge(128), Verdict::Odd, "all agreed behind it");
        let own = Held {
            begun_lsn: 100,
            ..held_by(1, GOOD)
        };
        let judge = |reported| verdict(own, &reported, &[1, 2, 3], 64);
        assert_eq!(judge(said(&[(2, GOOD)])), Verdict::Open);
        assert_eq!(judge(said(&[(2, GOOD), (3, GOOD)])), right(&[]));
        assert_eq!(judge(said(&[(2, BAD), (3, BAD)])), Verdict::Odd);
    }

    fn right(differing: &[u64]) -> Verdict {
        Verdict::Right {
            differing: differing.to_vec(),
        }
    }

    #[test]
    fn of_three_most_decide() {
        let three = [1, 2, 3];
        let judge = |held, votes: &[_]| verdict(held_by(1, held), &said(votes), &three, 0);
        assert_eq!(judge(GOOD, &[]), Verdict::Open);
        assert_eq!(judge(GOOD, &[(2, GOOD)]), right(&[]));
        assert_eq!(judge(GOOD, &[(2, GOOD), (3, BAD)]), right(&[3]));
        assert_eq!(judge(BAD, &[(2, GOOD), (3, GOOD)]), Verdict::Odd);
        assert_eq!(judge(GOOD, &[(3, BAD)]), Verdict::Split { waits: true });
        let all_differ = judge(GOOD, &[(2, BAD), (3, WORSE)]);
        assert_eq!(all_differ, Verdict::Split { waits: false });
        // The node reported this digest before it folded the log again, so it is not its current state.
        assert_eq!(judge(GOOD, &[(1, BAD), (2, GOOD)]), right(&[]));
    }

    #[test]
    fn of_two_none_is_most() {
        let judge = |held, votes: &[_]| verdict(held_by(1, held), &said(votes), &[1, 2], 0);
        assert_eq!(judge(GOOD, &[]), Verdict::Open);
        assert_eq!(judge(GOOD, &[(2, GOOD)]), right(&[]));
        assert_eq!(judge(GOOD, &[(2, BAD)]), Verdict::Split { waits: false });
    }

    #[test]
    fn of_four_half_is_not_most() {
        let four = [1, 2, 3, 4];
        let judge = |votes: &[_]| verdict(held_by(1, GOOD), &said(votes), &four, 0);
        let halves = judge(&[(2, GOOD), (3, BAD), (4, BAD)]);
        assert_eq!(halves, Verdict::Split { waits: false });
        assert_eq!(judge(&[(2, BAD), (3, BAD), (4, BAD)]), Verdict::Odd);
    }

    #[test]
    fn who_is_no_replica_is_not_counted() {
        let judge = |own, held, votes: &[_]| verdict(held_by(own, held), &said(votes), &[1, 2], 0);
        // Node 9 reported its digest before it left the set.
        assert_eq!(judge(1, GOOD, &[(9, BAD)]), Verdict::Open);
        assert_eq!(judge(9, GOOD, &[(1, GOOD), (2, GOOD)]), right(&[]));
        assert_eq!(judge(9, BAD, &[(1, GOOD), (2, GOOD)]), Verdict::Odd);
    }

    #[test]
    fn few_lsns_are_kept() {
        let mut votes = Votes::default();
        for lsn in 1..=20 {
            let (node_id, digest) = (1, GOOD);
            votes.tell(&v1::DigestTaken {
                lsn,
                node_id,
                digest,
                ..v1::DigestTaken::default()
            });
        }
        assert_eq!(votes.lsns(), (13..=20).rev().collect::<Vec<_>>());
        votes.forget_below(19);
        assert_eq!(votes.lsns(), [20, 19]);
    }
}
