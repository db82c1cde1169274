//! Asks all sequencers at once which of them leads.
use super::Dial;
use super::memory::{Answered, Belonging, Memory};
use crate::caller::Caller;
use crate::expected_cluster::is_another;
use crate::lineage::Judgement;
use dfs_env::Env;
use dfs_wire::v1::admin_request::Op;
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::time::Duration;

/// A sequencer that does not answer within this time is ignored.
pub(super) const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// Once a sequencer has answered that it does not lead, the others have this long to answer that they do. Callers that
/// find no leader ask again.
const OTHERS_WITHIN: Duration = Duration::from_millis(100);
/// On a long link they have this many round trips instead. TCP, TLS, the handshake and the status take one each.
const OTHERS_ROUND_TRIPS: u32 = 6;
/// The leader that a follower names has this long, because the follower may be near and the leader distant.
const NAMED_WITHIN: Duration = Duration::from_secs(1);

/// Returns the sequencer that leads, or else one that answers.
///
/// # Errors
/// If no sequencer of this system answers.
pub(super) async fn search(
    env: &Env,
    dial: &dyn Dial,
    memory: &Memory,
    configured: &[String],
) -> Result<Answered, Refusal> {
    let mut asked = memory.addresses(configured);
    let silent = memory.take_silent();
    silent.inspect(|silent| dial.hang_up(silent));
    let mut asking: FuturesUnordered<_> =
        asked.iter().map(|at| ask(env, dial, at.clone())).collect();
    let (run, own) = (memory.run(), memory.cluster_id());
    let (mut follower, mut later) = (None, None);
    let mut last = Refusal::new(Code::Unavailable, "sequencer", "no address is configured");
    let mut others_within = OTHERS_WITHIN;
    let (named_until, mut heard) = (env.now() + NAMED_WITHIN, Vec::new());
    loop {
        let next = match (&follower, &later) {
            (None, None) => asking.next().await,
            _ => {
                let next = env.timeout(others_within, asking.next()).await;
                let may_wait = next.is_err() && later.is_none() && env.now() < named_until;
                if may_wait && names_unheard_leader(env, follower.as_ref(), &heard).await {
                    continue;
                }
                next.unwrap_or_default()
            }
        };
        if let Some(Ok(answered)) = &next {
            heard.push(answered.address.clone());
            memory.forget_run_of_halted(&answered.status);
            others_within = others_within.max(answered.round_trip * OTHERS_ROUND_TRIPS);
        }
        let judged = |it: &Answered| run.judge(it.status.lineage.as_ref(), it.leads());
        match next {
            Some(Ok(answered)) if is_another(&own, &answered.status.cluster_id) => {
                last = another_cluster(memory, &answered);
            }
            Some(Ok(answered)) if judged(&answered) == Judgement::Another => {
                last = pass_over(env, &dial.speaker(), memory.belonging(), &answered).await;
            }
            Some(Ok(answered)) if answered.leads() => {
                if judged(&answered) == Judgement::Same {
                    return Ok(answered);
                }
                // The sequencer of the known run may answer too. In that case, this one is a copy.
                later = Some(answered);
            }
            Some(Ok(answered)) => {
                let status = &answered.status;
                let listed = status.voter_addresses.iter();
                for address in listed.chain([&status.leader_address]).cloned() {
                    if !address.is_empty() && asked.insert(address.clone()) {
                        asking.push(ask(env, dial, address));
                    }
                }
                follower = Some(answered);
            }
            // The answer of a copy is a better explanation than that the system itself does not answer.
            Some(Err(_)) if matches!(last.code(), Code::Mismatch | Code::LogWentBack) => {}
            // So is a refusal of the credentials.
            Some(Err(_)) if last.code() == Code::Denied => {}
            Some(Err(refusal)) => last = refusal,
            None => return later.or(follower).ok_or(last),
        }
    }
}

/// Returns true if the follower still names the same leader, and that one has not answered. The follower is asked again so
/// that a vanished leader does not delay the search for its successor.
async fn names_unheard_leader(env: &Env, follower: Option<&Answered>, heard: &[String]) -> bool {
    let Some(follower) = follower else {
        return false;
    };
    let named = &follower.status.leader_address;
    if named.is_empty() || heard.contains(named) {
        return false;
    }
    let within = OTHERS_WITHIN + follower.round_trip;
    let again = env.timeout(within, follower.sequencer.status()).await;
    matches!(again, Ok(Ok(status)) if status.leader_address == *named)
}

async fn ask(env: &Env, dial: &dyn Dial, address: String) -> Result<Answered, Refusal> {
    let asked = async {
        let sequencer = dial.dial(&address).await?;
        let begun = env.now();
        let status = sequencer.status().await?;
        Ok(Answered {
            address: address.clone(),
            sequencer,
            status,
            round_trip: env.now() - begun,
        })
    };
    let answered = env.timeout(STATUS_TIMEOUT, asked).await;
    answered.unwrap_or_else(|_| {
        dial.hang_up(&address);
        Err(Refusal::new(
            Code::Unavailable,
            address,
            "it does not answer",
        ))
    })
}

/// Returns why a sequencer without the remembered run is not followed.
///
/// A member also reports that run. If all members with units do so, its directory is an older copy, and it halts with
/// a reason that all members return.
async fn pass_over(
    env: &Env,
    speaker: &Caller,
    belonging: Belonging,
    answered: &Answered,
) -> Refusal {
    let report = v1::ReportRun {
        number: belonging.run.number,
        mark: belonging.run.mark,
    };
    let op = Some(Op::ReportRun(report));
    let reported = answered
        .sequencer
        .administer(speaker, v1::AdminRequest { op });
    let halted = |refusal: &Refusal| refusal.code() == Code::LogWentBack;
    match belonging.is_member {
        true => match env.timeout(OTHERS_WITHIN, reported).await {
            Ok(Err(refusal)) if halted(&refusal) => refusal,
            _ => another_system(&answered.address),
        },
        false => another_system(&answered.address),
    }
}

fn another_cluster(memory: &Memory, answered: &Answered) -> Refusal {
    let (own, other) = (memory.cluster_id(), &answered.status.cluster_id);
    let address = &answered.address;
    let why =
        format!("it belongs to cluster {other:x}, but this process belongs to cluster {own:x}");
    let advice = match memory.belonging().is_member {
        true => {
            "Name the sequencers of the cluster that the data belong to, or start with another, empty directory"
        }
        false => "Check the addresses in the profile or configuration",
    };
    Refusal::new(Code::Mismatch, format!("the sequencer at {address}"), why).advice(advice)
}

fn another_system(address: &str) -> Refusal {
    let why =
        "it has an older state than this process has seen, or belongs to a copy of the cluster";
    let advice = "Put the newest copy of the sequencer's directory back, and start it again; if there is none, `dfsctl offline log promote \
                  --help` says how to make one from the directories of the log units. If a copy of the cluster runs, stop it";
    Refusal::new(Code::Mismatch, format!("the sequencer at {address}"), why).advice(advice)
}
