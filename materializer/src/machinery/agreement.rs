//! Finds the last LSN at which the replicas have the same state. Copies are deleted only based on such a state
//! (FOLD-B10).
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dfs_rpc::roles::Connector;
use dfs_wire::{Refusal, v1};

use super::hub::RoleHub;
use super::open::view_failed;
use super::settling::settle_difference;
use crate::shard::votes::{Held, Verdict, Vote, verdict};
use crate::state::{self, REAPED};
use crate::view::{Read, ViewError};

/// A replica that has not answered within this time counts as one that does not agree.
const ANSWER_WAIT: Duration = Duration::from_millis(500);

/// The replicas whose digests count.
pub(crate) struct Replicas {
    /// Node ids of the replica set.
    pub(crate) set: Vec<u64>,
    /// The other members of the set, except for those that are known to be away.
    pub(crate) there: Vec<v1::Member>,
    /// The last LSN at which all replicas reported the same digest. If a replica began from a later snapshot, its
    /// digest confirms nothing.
    pub(crate) agreed_lsn: u64,
}

#[derive(Default)]
pub(crate) struct Agreement {
    /// The last LSN at which the replicas are known to agree. It is 0 if there is none, or if the format deletes nothing.
    pub(crate) lsn: u64,
    /// Newer states cannot be agreed on, because replicas are away, differ or are in doubt.
    pub(crate) is_blocked: bool,
}

/// The digest of this replica at an LSN, and the digests that other replicas reported for the same LSN.
struct Round {
    lsn: u64,
    digest: u64,
    report: BTreeMap<u64, Vote>,
}

pub(crate) async fn replicas(hub: &RoleHub, members: &v1::Members) -> Result<Replicas, Refusal> {
    let (newest, shard) = (hub.published.newest()?, hub.shard);
    let looked = hub.on_store(move || {
        let agreed = state::agreed(&*newest, shard)?;
        Ok((state::replicas(&*newest, shard)?, agreed.lsn))
    });
    let (set, agreed_lsn) = looked.await?.map_err(view_failed)?;
    let own = hub.owner.node_id;
    let is_there = |member: &&v1::Member| {
        let is_other = member.node_id != own && set.contains(&member.node_id);
        is_other && !member.gone && !member.removed
    };
    let there = members.members.iter().filter(is_there).cloned().collect();
    Ok(Replicas {
        set,
        there,
        agreed_lsn,
    })
}

/// Every few thousand records, each replica appends its digest to the log. On an idle cluster, all replicas have folded
/// the same LSN, and this function requests their digests directly. If the set has only one replica, it decides alone.
pub(crate) async fn find(
    hub: &Arc<RoleHub>,
    connector: &Arc<dyn Connector>,
    members: &v1::Members,
) -> Result<Agreement, Refusal> {
    let newest = hub.published.newest()?;
    let (stamp, shard) = (newest.stamp, hub.shard);
    let looked = hub.on_store(move || {
        let deletes = state::format(&*newest)? >= REAPED;
        Ok((deletes, rounds(&*newest, shard)?))
    });
    let (deletes, rounds) = looked.await?.map_err(view_failed)?;
    if !deletes {
        return Ok(Agreement::default());
    }
    let replicas = replicas(hub, members).await?;
    if replicas.set == [hub.owner.node_id] {
        return Ok(Agreement {
            lsn: stamp.lsn,
            is_blocked: false,
        });
    }
    let answers = statuses(hub, connector, &replicas.there).await;
    if answers.values().any(|status| !status.doubt.is_empty()) {
        return Ok(Agreement {
            lsn: 0,
            is_blocked: true,
        });
    }
    let folding = answers.values().filter(|it| it.halted.is_empty()).count();
    let same = answers.into_iter();
    let same = same.filter(|(_, status)| status.applied_lsn == stamp.lsn);
    let report =
        same.map(|(node_id, status)| (node_id, Vote::new(status.digest, status.begun_lsn)));
    let now = Round {
        lsn: stamp.lsn,
        digest: stamp.digest,
        report: report.collect(),
    };
    let (node_id, begun_lsn) = (hub.owner.node_id, hub.begun_lsn());
    judge(hub, now.digest, &now.report, &replicas);
    let have_all_caught_up = now.report.len() == replicas.there.len();
    let agreed = [now].into_iter().chain(rounds);
    let agreed = agreed.filter(|round| round.is_agreed(node_id, begun_lsn, &replicas));
    let lsn = agreed.map(|round| round.lsn).max().unwrap_or(0);
    Ok(Agreement {
        lsn,
        is_blocked: lsn < stamp.lsn && (have_all_caught_up || folding < replicas.there.len()),
    })
}

/// Compares the own digest with those that replicas have answered, and begins to settle a difference (FOLD-X4e).
pub(crate) fn judge(
    hub: &Arc<RoleHub>,
    digest: u64,
    votes: &BTreeMap<u64, Vote>,
    replicas: &Replicas,
) -> Verdict {
    let own = Held {
        node_id: hub.owner.node_id,
        digest,
        begun_lsn: hub.begun_lsn(),
    };
    let judged = verdict(own, votes, &replicas.set, replicas.agreed_lsn);
    if votes.values().any(|it| it.digest != digest) {
        settle_difference(hub, &judged);
    }
    judged
}

/// Returns the answers that arrive in time, by node.
async fn statuses(
    hub: &RoleHub,
    connector: &Arc<dyn Connector>,
    others: &[v1::Member],
) -> BTreeMap<u64, v1::MaterializerStatusAnswer> {
    let asked = others.iter().map(|other| async {
        let status = async { connector.materializer(&other.address).await?.status().await };
        let status = hub.env.timeout(ANSWER_WAIT, status).await.ok()?.ok()?;
        Some((other.node_id, status))
    });
    let answers = futures::future::join_all(asked).await;
    answers.into_iter().flatten().collect()
}

/// Collects the digests from the log for each LSN at which this replica still knows its own digest.
fn rounds(read: &dyn Read, shard: u64) -> Result<Vec<Round>, ViewError> {
    let all = state::digests_told(read, shard)?;
    let lsns: BTreeSet<u64> = all.iter().map(|report| report.lsn).collect();
    let mut rounds = Vec::new();
    for lsn in lsns {
        let Some(digest) = state::digest(read, lsn)? else {
            continue;
        };
        let report = all
            .iter()
            .filter(|report| report.lsn == lsn)
            .map(|it| (it.node_id, Vote::new(it.digest, it.begun_lsn)));
        let report = report.collect();
        rounds.push(Round {
            lsn,
            digest,
            report,
        });
    }
    Ok(rounds)
}

impl Round {
    /// Returns true if more than half of the set confirm the digest of this replica, and if every other available
    /// replica reported the same digest. `node_id` is this node, and `begun_lsn` the LSN of the snapshot that its
    /// state was built from.
    fn is_agreed(&self, node_id: u64, begun_lsn: u64, replicas: &Replicas) -> bool {
        let digest = self.digest;
        let agrees = |other: u64| {
            let report = self.report.get(&other);
            report.is_some_and(|report| report.digest == digest)
        };
        // FOLD-X4b: the same reports in the log would make every replica a witness, but an idle log never gets them.
        let mut others = replicas.set.iter().filter(|id| **id != node_id);
        let agreed_lsn = match others.all(|id| agrees(*id)) {
            true => self.lsn.max(replicas.agreed_lsn),
            false => replicas.agreed_lsn,
        };
        let own = Held {
            node_id,
            digest,
            begun_lsn,
        };
        let judged = verdict(own, &self.report, &replicas.set, agreed_lsn);
        judged
            == Verdict::Right {
                differing: Vec::new(),
            }
            && replicas.there.iter().all(|it| agrees(it.node_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replicas(set: &[u64], there: &[u64]) -> Replicas {
        let member = |node_id: &u64| v1::Member {
            node_id: *node_id,
            ..v1::Member::default()
        };
        Replicas {
            set: set.to_vec(),
            there: there.iter().map(member).collect(),
            agreed_lsn: 64,
        }
    }

    /// Node 1 has the digest 7. `reported` lists the node, the digest, and the LSN of the snapshot that the state was built from.
    fn is_agreed(report: &[(u64, u64, u64)], replicas: &Replicas) -> bool {
        let report = report
            .iter()
            .map(|(node_id, digest, begun_lsn)| (*node_id, Vote::new(*digest, *begun_lsn)));
        let round = Round {
            lsn: 4096,
            digest: 7,
            report: report.collect(),
        };
        round.is_agreed(1, 0, replicas)
    }

    #[test]
    fn most_of_the_set_must_agree_and_nobody_differ() {
        let three = replicas(&[1, 2, 3], &[2, 3]);
        assert!(is_agreed(&[(2, 7, 0), (3, 7, 0)], &three));
        assert!(!is_agreed(&[(2, 7, 0), (3, 8, 0)], &three), "one is odd");
        assert!(!is_agreed(&[(2, 7, 0)], &three), "one is silent");
        let one_away = replicas(&[1, 2, 3], &[2]);
        assert!(is_agreed(&[(2, 7, 0)], &one_away));
        assert!(!is_agreed(&[(2, 7, 0), (3, 8, 0)], &one_away));
    }

    #[test]
    fn who_is_left_alone_has_no_majority() {
        assert!(!is_agreed(&[], &replicas(&[1, 2], &[])));
        assert!(!is_agreed(&[], &replicas(&[1, 2, 3], &[])));
    }

    #[test]
    fn who_was_begun_from_a_later_snapshot_is_no_witness_until_all_agree() {
        let one_away = replicas(&[1, 2, 3], &[2]);
        assert!(is_agreed(&[(2, 7, 64)], &one_away));
        assert!(!is_agreed(&[(2, 7, 65)], &one_away));
        let all = replicas(&[1, 2, 3], &[2, 3]);
        assert!(is_agreed(&[(2, 7, 65), (3, 7, 65)], &all));
        assert!(!is_agreed(&[(2, 7, 65), (3, 8, 65)], &all));
    }
}
