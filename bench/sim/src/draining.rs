//! Drains materializers while the clients of a seed work, and ends each drain again (FOLD-T7).
use crate::alarms;
use crate::cluster::Cluster;
use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::v1::admin_request::Op;
use dfs_wire::{Code, Refusal, v1};
use std::time::Duration;

const DRAINS: u32 = 2;
/// The primary chooses new nodes for slices once a second, so some drains end, and others are interrupted.
const DRAIN_MS_MAX: u64 = 3_000;
const ASK_WITHIN: Duration = Duration::from_secs(2);
const ASK_AGAIN: Duration = Duration::from_millis(50);

pub(crate) async fn now_and_then(cluster: Cluster, env: Env) {
    let (world, connector) = (cluster.network.world(), cluster.outsider(&env, "drainer"));
    for _ in 0..DRAINS {
        let Some((_, status)) = cluster.leading().await else {
            return;
        };
        let mut all = status.members.unwrap_or_default().members;
        all.retain(v1::Member::is_materializer);
        let node_id = all[world.below(all.len() as u64) as usize].node_id;
        for undo in [false, true] {
            ask(&env, &*connector, v1::DrainMaterializer { node_id, undo }).await;
            let pause_ms = world.below(if undo { DRAIN_MS_MAX / 4 } else { DRAIN_MS_MAX });
            env.sleep(Duration::from_millis(pause_ms)).await;
        }
    }
}

async fn ask(env: &Env, connector: &dyn Connector, drain: v1::DrainMaterializer) {
    loop {
        let op = Some(Op::DrainMaterializer(drain));
        let asked = async {
            let leader = connector.sequencer().await?;
            leader
                .administer(Caller::own(), v1::AdminRequest { op })
                .await
        };
        let answer: Result<Result<_, Refusal>, _> = env.timeout(ASK_WITHIN, asked).await;
        match answer {
            Ok(Ok(_)) => return,
            // The materializer or all others are away.
            Ok(Err(refusal)) if refusal.code() == Code::State && !drain.undo => return,
            Ok(Err(refusal)) if !refusal.is_retryable() => {
                return alarms::raise(format!("a drain was refused: {refusal:?}"));
            }
            _ => env.sleep(ASK_AGAIN).await,
        }
    }
}
