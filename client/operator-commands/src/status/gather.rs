//! Asks all members of a cluster at the same time. A member that does not answer does not delay the others.
use super::losses;
use crate::rates::Book;
use crate::tellers::{self, ProcessAnswer};
use dfs_env::{Env, Space};
use dfs_fs::Status;
use dfs_rpc::caller::Caller;
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::leading::Dial;
use dfs_rpc::roles::{Connector, Sequencer};
use dfs_wire::v1::admin_answer::Answer;
use dfs_wire::v1::admin_request::Op;
use dfs_wire::{Code, Refusal, v1};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Healthy members answer from memory. A member that takes longer is reported and not waited for.
pub(crate) const PATIENCE: Duration = Duration::from_secs(2);
/// An election on normal disks takes less time, so a leader that has just gone is not reported as a problem.
const ELECTED_WITHIN: Duration = Duration::from_millis(1_500);
/// The same for disks on which an fsync takes half a second. This applies only while enough voters answer to elect a
/// leader.
const ELECTED_SLOWLY_WITHIN: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_millis(100);

/// The answers of all members at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Seen {
    pub(crate) status: Status,
    /// The group as the answering sequencer sees it; empty if it did not say.
    pub(crate) group: v1::GroupStatus,
    /// Ids of sequencers that do not answer. Collected only if there is no leader, because a leader knows them
    /// itself.
    pub(crate) silent: Vec<u64>,
    /// Answers of sequencers that the leader does not hear; where none leads, of all that answer.
    pub(crate) unheard: Vec<Unheard>,
    /// Data that would be lost with each unit; empty without a leader, or if the leader runs an older build.
    pub(crate) losses: BTreeMap<u64, v1::Loss>,
    /// Figures of each process, such as its clock and its uptime.
    pub(crate) processes: Vec<ProcessAnswer>,
}

/// A sequencer that runs, but that the leader does not hear from.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unheard {
    pub(crate) group: v1::GroupStatus,
    /// Why it can never rejoin the group; empty if it can.
    pub(crate) halted: String,
    /// It is halted because the log units hold more of the log than it does.
    pub(crate) units_hold_more: bool,
}

impl Seen {
    /// Returns the space of the disk with the data directory of a process, if the process has answered.
    pub(crate) fn space_at(&self, address: &str) -> Option<Space> {
        let process = self.processes.iter().find(|it| it.address == address)?;
        let book = Book::of(process.answer.as_ref().ok()?);
        let bytes = |name| Some(book.one(name, &[])? as u64);
        Some(Space::reported(
            bytes("dfs_node_disk_total_bytes")?,
            bytes("dfs_node_disk_available_bytes")?,
        ))
    }

    pub(crate) fn last_lsn(&self) -> u64 {
        self.status.sequencer.next_lsn.saturating_sub(1)
    }

    /// Returns how many records a materializer has not applied. The materializers of a mirror answer with LSNs of the
    /// source, so they are compared with each other.
    pub(crate) fn lag(
        &self,
        member: &v1::Member,
        answer: Option<&v1::MaterializerStatusAnswer>,
    ) -> u64 {
        let newest = match answer.and_then(|it| it.mirror.as_ref()) {
            Some(_) => super::mirror::reports(&self.status).map(|it| it.lsn).max(),
            None => None,
        };
        newest
            .unwrap_or(self.last_lsn())
            .saturating_sub(applied_lsn(member, answer))
    }

    pub(crate) fn is_led(&self) -> bool {
        self.status.sequencer.is_of_leader()
    }

    pub(crate) fn members(&self) -> v1::Members {
        self.status.sequencer.members.clone().unwrap_or_default()
    }

    /// Returns the settings of the materializer that has folded most.
    pub(crate) fn settings(&self) -> Option<&v1::Settings> {
        let answers = self.status.materializers.iter();
        let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
        let newest = answers.max_by_key(|answer| answer.applied_lsn)?;
        newest.settings.as_ref()
    }

    /// Counts the materializers that are not draining, also those that are away.
    pub(crate) fn staying_materializers(&self) -> usize {
        let all = self.status.materializers.iter();
        all.filter(|(member, _)| !member.draining).count()
    }

    /// The primary materializer, with what it answered.
    pub(crate) fn primary(&self) -> Option<(&v1::Member, &v1::MaterializerStatusAnswer)> {
        let answers = self.status.materializers.iter();
        let mut answers = answers.filter_map(|(member, it)| Some((member, it.as_ref().ok()?)));
        answers.find(|(_, answer)| answer.is_primary())
    }

    /// Returns the units that may hold data, and have not answered. Sums over the answers lack them.
    pub(crate) fn silent_units(&self) -> impl Iterator<Item = u64> {
        let silent = self
            .status
            .units
            .iter()
            .filter(|(unit, answer)| answer.is_err() && unit.may_hold_data());
        silent.map(|(unit, _)| unit.unit_id)
    }
}

/// Returns the last LSN that a materializer has applied. Without an answer, it is the one from its last heartbeat.
pub(super) fn applied_lsn(
    member: &v1::Member,
    answer: Option<&v1::MaterializerStatusAnswer>,
) -> u64 {
    answer.map_or(member.applied_lsn, |it| it.applied_lsn)
}

/// Asks the sequencer, then all members that it lists.
///
/// # Errors
/// If no sequencer answers, or the user lacks the role `observe`.
pub(crate) async fn gather(env: &Env, connector: &Arc<NodeConnector>) -> Result<Seen, Refusal> {
    let (sequencer, status) = leader(env, connector).await?;
    let sequencers = sequencers(env, connector, &sequencer, status.is_of_leader());
    let members = status.members.clone().unwrap_or_default();
    let processes = tellers::ask_each(env, connector, &members, &status.voter_addresses);
    let losses = losses::ask(env, &sequencer, &members.units);
    let units = members.units.iter().cloned().map(|unit| async move {
        let reply = unit_status(env, connector, &unit).await;
        (unit, reply)
    });
    let all = &members;
    let materializers = all
        .members
        .iter()
        .filter(|member| member.is_materializer())
        .cloned();
    let materializers = materializers.map(|member| async move {
        let reply = match all.successor(&member) {
            Some(other) => Err(replaced(&member, other)),
            None => materializer_status(env, connector, &member).await,
        };
        (member, reply)
    });
    let (sequencers, units, materializers, losses, processes) = futures::join!(
        sequencers,
        join_all(units),
        join_all(materializers),
        losses,
        processes
    );
    tellers::check_admitted(processes.iter().map(|it| &it.answer))
        .map_err(|denied| denied.naming("cannot read the status of the cluster"))?;
    let status = Status {
        sequencer: status,
        units,
        materializers,
    };
    Ok(Seen {
        status,
        group: sequencers.group,
        silent: sequencers.silent,
        unheard: sequencers.unheard,
        losses,
        processes,
    })
}

/// The fields of [`Seen`] about the group of sequencers.
struct Sequencers {
    group: v1::GroupStatus,
    silent: Vec<u64>,
    unheard: Vec<Unheard>,
}

async fn sequencers(
    env: &Env,
    connector: &Arc<NodeConnector>,
    sequencer: &Arc<dyn Sequencer>,
    is_leader: bool,
) -> Sequencers {
    let group = group(env, sequencer).await.unwrap_or_default();
    let doubted = if is_leader { &[] } else { &group.group[..] };
    let (silent, unheard) = futures::join!(
        silent(env, connector, doubted),
        unheard(env, connector, &group.group)
    );
    Sequencers {
        group,
        silent,
        unheard,
    }
}

/// Like `gather`, for the check before a destructive step. Retries until a leader answers that knows which members are away.
pub(crate) async fn gather_from_leader(
    env: &Env,
    connector: &Arc<NodeConnector>,
    within: Duration,
) -> Result<Seen, Refusal> {
    let deadline = env.now() + within;
    loop {
        let refusal = match gather(env, connector).await {
            Ok(seen) if seen.is_led() && !seen.status.sequencer.awaits_members => return Ok(seen),
            Ok(_) => Refusal::new(Code::Unavailable, "the sequencers", "no leader is ready"),
            Err(refusal) => refusal,
        };
        if refusal.is_final() || env.now() >= deadline {
            return Err(refusal);
        }
        env.sleep(ASK_EVERY).await;
    }
}

/// Asks only the sequencer and the materializers. Returns `None` if no primary answers.
pub(crate) async fn leader_and_primary(
    env: &Env,
    connector: &Arc<NodeConnector>,
) -> Option<(v1::SequencerStatusAnswer, v1::MaterializerStatusAnswer)> {
    let (_, status) = leader(env, connector).await.ok()?;
    let members = status.members.as_ref()?.members.iter();
    let live = members.filter(|member| member.is_materializer() && !member.gone);
    let answers = join_all(live.map(|member| materializer_status(env, connector, member))).await;
    let primary = answers.into_iter().flatten().find(|it| it.is_primary())?;
    Some((status, primary))
}

/// Another process has its address by now.
pub(super) fn is_replaced(reply: &Result<v1::MaterializerStatusAnswer, Refusal>) -> bool {
    reply.as_ref().is_err_and(|it| it.code() == Code::Absent)
}

fn replaced(member: &v1::Member, by: &v1::Member) -> Refusal {
    let (what, by) = (format!("node {}", member.node_id), by.node_id);
    let why = format!("node {by} answers at its address");
    Refusal::new(Code::Absent, what, why)
}

async fn silent(env: &Env, connector: &Arc<NodeConnector>, group: &[v1::GroupMember]) -> Vec<u64> {
    let asked = group.iter().map(|member| async move {
        let asked = async { connector.dial(&member.address).await?.status().await };
        let answered = patiently(env, "the sequencer", asked).await;
        answered.is_err().then_some(member.id)
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Asks the sequencers that the leader reports as away. A sequencer whose directory was emptied runs, but is excluded
/// from the group.
async fn unheard(
    env: &Env,
    connector: &Arc<NodeConnector>,
    all: &[v1::GroupMember],
) -> Vec<Unheard> {
    let away = all.iter().filter(|member| !member.live && !member.leads);
    let asked = away.map(|member| async move {
        let sequencer = patiently(env, "the sequencer", connector.dial(&member.address));
        let sequencer = sequencer.await.ok()?;
        let status = patiently(env, "the sequencer", sequencer.status());
        let (group, status) = futures::join!(group(env, &sequencer), status);
        let group = group.filter(|group| group.voter == member.id)?;
        let status = status.unwrap_or_default();
        Some(Unheard {
            group,
            halted: status.halted,
            units_hold_more: status.units_hold_more,
        })
    });
    join_all(asked).await.into_iter().flatten().collect()
}

async fn group(env: &Env, sequencer: &Arc<dyn Sequencer>) -> Option<v1::GroupStatus> {
    let op = Some(Op::GroupStatus(v1::GroupStatusRequest {}));
    let asked = sequencer.administer(Caller::own(), v1::AdminRequest { op });
    match patiently(env, "the sequencer", asked).await.ok()?.answer {
        Some(Answer::GroupStatus(group)) => Some(group),
        _ => None,
    }
}

/// Returns true if enough voters answer to elect one of them.
async fn can_elect(
    env: &Env,
    connector: &Arc<NodeConnector>,
    sequencer: &Arc<dyn Sequencer>,
) -> bool {
    let Some(group) = group(env, sequencer).await else {
        return false;
    };
    let silent = silent(env, connector, &group.group).await;
    let voters = group.group.iter().filter(|member| member.is_voter);
    let (away, answer): (Vec<_>, Vec<_>) = voters.partition(|it| silent.contains(&it.id));
    answer.len() > away.len()
}

/// Returns the leader, when it knows which members are away. If an election would be over and there is none, returns any
/// sequencer that answers.
async fn leader(
    env: &Env,
    connector: &Arc<NodeConnector>,
) -> Result<(Arc<dyn Sequencer>, v1::SequencerStatusAnswer), Refusal> {
    let begun = env.now();
    loop {
        let asked = async {
            let sequencer = connector.sequencer().await?;
            let status = sequencer.status().await?;
            Ok((sequencer, status))
        };
        let answered = patiently(env, "the sequencer", asked).await;
        let waited = env.now().saturating_duration_since(begun);
        let is_over = match &answered {
            Ok((_, status)) if status.is_of_leader() => {
                !status.awaits_members || waited >= ELECTED_SLOWLY_WITHIN
            }
            _ if waited < ELECTED_WITHIN => false,
            Ok((sequencer, _)) if waited < ELECTED_SLOWLY_WITHIN => {
                !can_elect(env, connector, sequencer).await
            }
            _ => true,
        };
        if is_over {
            return answered;
        }
        env.sleep(ASK_EVERY).await;
    }
}

async fn unit_status(
    env: &Env,
    connector: &Arc<NodeConnector>,
    unit: &v1::UnitRef,
) -> Result<v1::UnitStatusAnswer, Refusal> {
    let unit_id = unit.unit_id;
    let asked = async {
        let role = connector.unit(unit_id, &unit.address).await?;
        role.status(v1::UnitStatusRequest { unit_id }).await
    };
    patiently(env, "the unit", asked).await
}

pub(crate) async fn materializer_status(
    env: &Env,
    connector: &Arc<NodeConnector>,
    member: &v1::Member,
) -> Result<v1::MaterializerStatusAnswer, Refusal> {
    let asked = async {
        let role = connector.materializer(&member.address).await?;
        role.status().await
    };
    patiently(env, "the materializer", asked).await
}

/// Makes one attempt with a time limit.
pub(crate) async fn patiently<T>(
    env: &Env,
    who: &str,
    asked: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    let silent = || {
        let why = format!("it did not answer within {} s", PATIENCE.as_secs());
        Refusal::new(Code::Unavailable, who, why)
    };
    let answered = env.timeout(PATIENCE, asked).await;
    answered.unwrap_or_else(|_| Err(silent()))
}

#[cfg(test)]
#[path = "../../tests/unit/gather.rs"]
mod tests;
