//! Drains and removes units, and empties their directories. Other units must then hold what they held.
use crate::cluster::Cluster;
use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::v1::UnitState;
use dfs_wire::v1::admin_answer::Answer;
use dfs_wire::v1::admin_request::Op;
use dfs_wire::v1::scan_item::Item;
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The pause between two questions of an operator who waits.
const ASK_EVERY: Duration = Duration::from_millis(100);
/// After this time, an answer counts as lost.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The time for removing a unit. The cluster first checks what other units hold.
const JUDGED_WITHIN: Duration = Duration::from_secs(15);
/// With six units, this leaves a whole set and a spare one.
const LEAVING_MAX: usize = 2;
/// The number of attempts before a unit that should hold something counts as faulty. All crashes and repairs are over
/// by then.
const ANSWER_TIMES: u32 = 100;
/// The number of units that must hold a closed stripe.
const COPIES: usize = 3;

#[derive(Default)]
pub(crate) struct Leaving(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    draining: Vec<&'static str>,
    gone: BTreeSet<&'static str>,
}

impl Leaving {
    pub(crate) fn is_gone(&self, name: &str) -> bool {
        self.0.lock().gone.contains(name)
    }

    fn begin(&self, name: &'static str) -> bool {
        let mut inner = self.0.lock();
        let begins = inner.draining.len() < LEAVING_MAX && !inner.draining.contains(&name);
        if begins {
            inner.draining.push(name);
        }
        begins
    }
}

/// Returns the id of the unit that the process has now.
async fn unit_id(cluster: &Cluster, env: &Env, name: &str) -> u64 {
    loop {
        if let Some((id, _)) = cluster.unit(name) {
            return id;
        }
        env.sleep(ASK_EVERY).await;
    }
}

pub(crate) async fn drain(
    operator: &Arc<dyn Connector>,
    unit_id: u64,
    undo: bool,
) -> Result<v1::DrainProgress, Refusal> {
    let asked = v1::DrainUnitRequest {
        unit_id,
        undo,
        ..v1::DrainUnitRequest::default()
    };
    operator
        .sequencer()
        .await?
        .drain_unit(Caller::own(), asked)
        .await
}

async fn remove(operator: &Arc<dyn Connector>, unit_id: u64) -> Result<(), Refusal> {
    let asked = v1::RemoveUnitRequest {
        unit_id,
        ..v1::RemoveUnitRequest::default()
    };
    let removed = operator
        .sequencer()
        .await?
        .remove_unit(Caller::own(), asked)
        .await;
    removed.map(drop)
}

/// Removes a unit that is away, together with all that only it has.
pub(crate) async fn give_up(operator: &Arc<dyn Connector>, unit_id: u64) -> Result<(), Refusal> {
    let loss = administer(operator, Op::UnitLoss(v1::UnitLossRequest { unit_id })).await?;
    let Some(Answer::UnitLoss(loss)) = loss.answer else {
        unreachable!("the sequencer has the same build");
    };
    let asked = v1::RemoveUnitRequest {
        unit_id,
        lost: true,
        give_up: loss.name,
    };
    let sequencer = operator.sequencer().await?;
    sequencer.remove_unit(Caller::own(), asked).await.map(drop)
}

pub(crate) async fn administer(
    operator: &Arc<dyn Connector>,
    op: Op,
) -> Result<v1::AdminAnswer, Refusal> {
    let (sequencer, op) = (operator.sequencer().await?, Some(op));
    let asked = v1::AdminRequest { op };
    sequencer.administer(Caller::own(), asked).await
}

/// Asks until the unit is draining. `leave` waits for the end of the drain.
pub(crate) async fn begin(cluster: &Cluster, env: &Env, name: &'static str) {
    if !cluster.leaving.begin(name) {
        return;
    }
    cluster.network.note(env, "drain", name, &[]);
    let operator = cluster.outsider(env, "operator");
    loop {
        let id = unit_id(cluster, env, name).await;
        let asked = env
            .timeout(ANSWER_WITHIN, drain(&operator, id, false))
            .await;
        if matches!(asked, Ok(Ok(_))) {
            return;
        }
        env.sleep(ASK_EVERY).await;
    }
}

/// Waits until every drain has ended, and removes the units. Everything after that is read without them.
pub(crate) async fn leave(
    cluster: &Cluster,
    env: &Env,
    operator: &Arc<dyn Connector>,
) -> Result<(), String> {
    let draining = cluster.leaving.0.lock().draining.clone();
    for name in draining {
        let id = unit_id(cluster, env, name).await;
        let mut ends = false;
        while !ends {
            env.sleep(ASK_EVERY).await;
            let asked = env.timeout(ANSWER_WITHIN, drain(operator, id, false)).await;
            ends = matches!(asked, Ok(Ok(progress)) if progress.is_over());
        }
        depart(cluster, env, operator, (name, id)).await?;
    }
    Ok(())
}

async fn depart(
    cluster: &Cluster,
    env: &Env,
    operator: &Arc<dyn Connector>,
    (name, id): (&'static str, u64),
) -> Result<(), String> {
    loop {
        let asked = env.timeout(JUDGED_WITHIN, remove(operator, id)).await;
        match asked {
            Ok(Ok(())) => break,
            // The sequencer may not know the new process yet, or may still count the old one as running.
            Ok(Err(refusal)) if refusal.is_retryable() || refusal.code() == Code::State => {}
            Ok(Err(refusal)) => return Err(format!("{name} does not leave: {refusal:?}")),
            Err(_) => {}
        }
        env.sleep(ASK_EVERY).await;
    }
    cluster.crash(env, name);
    cluster.leaving.0.lock().gone.insert(name);
    cluster.network.note(env, "left", name, &[]);
    Ok(())
}

/// Ends the process and empties the directories of its unit. It starts again as another unit (LOG-D1).
pub(crate) async fn empty(cluster: &Cluster, env: &Env, name: &'static str) {
    cluster.crash(env, name);
    for part in ["d/unit-1/log", "d/unit-1/extents"] {
        let disk = cluster.network.world().disk(name, part);
        for file in disk.files() {
            let removed = disk.open_disk().remove(&file.name).await;
            assert!(removed.is_ok(), "a simulated file goes: {removed:?}");
        }
        let synced = disk.open_disk().sync_dir().await;
        assert!(synced.is_ok(), "a simulated directory is synced");
    }
    cluster.network.note(env, "empty", name, &[]);
}

/// Waits until enough units hold each closed stripe, and checks that each of them can return all of it (LOG.md §6).
/// If that never happens, the run fails.
pub(crate) async fn closed_stripes_are_held(
    cluster: &Cluster,
    env: &Env,
    operator: &Arc<dyn Connector>,
) -> Result<(), String> {
    loop {
        if let Some((_, status)) = cluster.leading().await
            && let Some(holders) = holders(&status)
        {
            for (stripe, unit) in holders {
                if let Err(why) = answers(env, operator, &stripe, &unit).await
                    && !is_trimmed(cluster, stripe.last_lsn).await
                {
                    return Err(why);
                }
            }
            return Ok(());
        }
        env.sleep(ASK_EVERY).await;
    }
}

/// Returns whether the log was trimmed up to this LSN in the meantime. Then units forget the stripe.
async fn is_trimmed(cluster: &Cluster, last_lsn: u64) -> bool {
    let status = cluster.leading().await.map(|(_, status)| status);
    let history = status.and_then(|status| status.history);
    history.is_some_and(|history| history.trim_lsn > last_lsn)
}

/// Returns the units that hold each closed stripe that is not trimmed. Returns `None` while a stripe has too few.
fn holders(status: &v1::SequencerStatusAnswer) -> Option<Vec<(v1::StripeState, v1::UnitRef)>> {
    let history = status.history.as_ref();
    let trim_lsn = history.map_or(0, |history| history.trim_lsn);
    let mut all = Vec::new();
    for stripe in status.stripes.iter().filter(|stripe| stripe.closed) {
        let mut stripe = stripe.clone();
        stripe.first_lsn = stripe.first_lsn.max(trim_lsn).max(1);
        if stripe.last_lsn < stripe.first_lsn {
            continue;
        }
        let part = stripe.units.iter().chain(&stripe.copies);
        let holds = |unit: &&v1::UnitRef| {
            stripe.locations.contains(&unit.unit_id) && unit.state() == UnitState::Active
        };
        let units: Vec<v1::UnitRef> = part.filter(holds).cloned().collect();
        if units.len() < COPIES {
            return None;
        }
        all.extend(units.into_iter().map(|unit| (stripe.clone(), unit)));
    }
    Some(all)
}

/// Asks a unit again if it is away, or if its damage is not repaired yet.
async fn answers(
    env: &Env,
    operator: &Arc<dyn Connector>,
    stripe: &v1::StripeState,
    unit: &v1::UnitRef,
) -> Result<(), String> {
    let mut why = String::new();
    for _ in 0..ANSWER_TIMES {
        match env
            .timeout(ANSWER_WITHIN, scan(operator, stripe, unit))
            .await
        {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(refusal)) if refusal.code() == Code::Trimmed => return Ok(()),
            Ok(Err(refusal)) => why = refusal.to_string(),
            Err(_) => why = "it says nothing".into(),
        }
        env.sleep(ASK_EVERY).await;
    }
    let (unit, stripe) = (unit.unit_id, stripe.stripe);
    Err(format!(
        "unit {unit} is said to hold stripe {stripe}, and does not: {why}"
    ))
}

async fn scan(
    operator: &Arc<dyn Connector>,
    stripe: &v1::StripeState,
    unit: &v1::UnitRef,
) -> Result<(), Refusal> {
    let request = v1::ScanRequest {
        unit_id: unit.unit_id,
        stripe: stripe.stripe,
        from_lsn: stripe.first_lsn,
        last_lsn: stripe.last_lsn,
        ..v1::ScanRequest::default()
    };
    let role = operator.unit(unit.unit_id, &unit.address).await?;
    let mut batches = role.scan(Caller::own(), request).await?;
    let mut through = 0;
    while let Some(batch) = batches.next().await {
        for item in batch?.items {
            if let Some(Item::ProgressThroughLsn(lsn)) = item.item {
                through = lsn;
            }
        }
    }
    match through >= stripe.last_lsn {
        true => Ok(()),
        false => Err(Refusal::new(
            Code::Absent,
            "scan",
            format!("it ends after LSN {through}"),
        )),
    }
}
