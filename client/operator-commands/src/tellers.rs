//! Asks every process of a cluster for its figures at the same time, at the address of its roles.
use crate::status::gather::patiently;
use dfs_env::Env;
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::roles::Connector;
use dfs_wire::{Refusal, v1};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::Instant;

/// The answer of one process, or the reason why it did not answer.
#[derive(Clone, Debug)]
pub(crate) struct ProcessAnswer {
    pub(crate) address: String,
    pub(crate) answer: Result<v1::FiguresAnswer, Refusal>,
    pub(crate) at: Instant,
    /// The time from the question to the answer.
    pub(crate) took_us: u64,
    /// The wall clock of this machine, halfway between question and answer.
    pub(crate) here_us: u64,
}

/// Asks all processes that the sequencer lists.
///
/// # Errors
/// If no sequencer answers.
pub(crate) async fn ask_all(
    env: &Env,
    connector: &Arc<NodeConnector>,
) -> Result<Vec<ProcessAnswer>, Refusal> {
    let listed = async { connector.sequencer().await?.status().await };
    let listed = patiently(env, "the sequencer", listed).await?;
    let members = listed.members.unwrap_or_default();
    let answers = ask_each(env, connector, &members, &listed.voter_addresses).await;
    check_admitted(answers.iter().map(|it| &it.answer))?;
    Ok(answers)
}

/// Returns the refusal if the user may not ask the processes, so that healthy ones are not reported as silent.
pub(crate) fn check_admitted<'a, T: 'a>(
    answers: impl Iterator<Item = &'a Result<T, Refusal>>,
) -> Result<(), Refusal> {
    let refusals: Option<Vec<&Refusal>> = answers.map(|it| it.as_ref().err()).collect();
    let mut refusals = refusals.into_iter().flatten();
    match refusals.find(|it| it.code() == dfs_wire::Code::Denied) {
        Some(denied) => Err(denied.clone()),
        None => Ok(()),
    }
}

/// Does the same for a known list.
pub(crate) async fn ask_each(
    env: &Env,
    connector: &Arc<NodeConnector>,
    members: &v1::Members,
    voters: &[String],
) -> Vec<ProcessAnswer> {
    let asked = addresses(members, voters.to_vec()).into_iter();
    join_all(asked.map(|at| ask(env, connector, at))).await
}

/// Returns the addresses of all processes that should answer. A process that is gone is included only if it still has
/// a unit or a materializer.
pub(crate) fn addresses(members: &v1::Members, voters: Vec<String>) -> BTreeSet<String> {
    let is_missed = |member: &&v1::Member| !members.is_vacated(member);
    let known = members.members.iter().filter(|member| !member.removed);
    let known = known.filter(is_missed).map(|member| member.address.clone());
    known
        .chain(voters)
        .filter(|address| !address.is_empty())
        .collect()
}

pub(crate) async fn ask(
    env: &Env,
    connector: &Arc<NodeConnector>,
    address: String,
) -> ProcessAnswer {
    let teller = patiently(env, &address, connector.figures(&address)).await;
    // Excludes the time to connect: the clock is read while the request is running.
    let (begun, wall_us) = (env.now(), env.wall_us());
    let answer = match teller {
        Ok(teller) => patiently(env, &address, teller.figures()).await,
        Err(refusal) => Err(refusal),
    };
    let at = env.now();
    let took_us = at.saturating_duration_since(begun).as_micros() as u64;
    ProcessAnswer {
        address,
        answer,
        at,
        took_us,
        here_us: wall_us + took_us / 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_whose_unit_was_removed_is_asked_only_while_it_runs() {
        let member = |node_id: u64, role: &str| v1::Member {
            node_id,
            roles: vec![role.into()],
            address: format!("h{node_id}:1"),
            gone: true,
            ..v1::Member::default()
        };
        let unit = |node_id: u64, state: v1::UnitState| v1::UnitRef {
            unit_id: node_id,
            node_id,
            state: state as i32,
            ..v1::UnitRef::default()
        };
        let mut members = v1::Members {
            members: vec![
                member(1, "sequencer"),
                member(2, "unit"),
                member(3, "unit"),
                member(4, "materializer"),
                member(5, "sequencer"),
            ],
            units: vec![unit(2, v1::UnitState::Active), unit(3, v1::UnitState::Dead)],
            ..v1::Members::default()
        };
        let asked = |members: &v1::Members| {
            let asked = addresses(members, vec!["h1:1".into()]).into_iter();
            asked.collect::<Vec<_>>()
        };
        assert_eq!(asked(&members), ["h1:1", "h2:1", "h4:1"]);
        members.members[2].gone = false;
        assert_eq!(asked(&members), ["h1:1", "h2:1", "h3:1", "h4:1"]);
    }
}
