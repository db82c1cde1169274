//! Appends records of 1 KiB to the log of a running cluster: `cluster-appends SEQUENCERS [IN_FLIGHT] [SECONDS] [equal|different]`.
//!
//! This process registers as a member without roles and uses its own lane, as a materializer does. So it sends each
//! record over the network to the log units, and receives its LSN over the network from the sequencers.
use anyhow::{Context, Result, bail, ensure};
use dfs_env::Env;
use dfs_load::drive::closed;
use dfs_load::report::Figure;
use dfs_load::workloads::appends::{Appends, Contents};
use dfs_log::ClusterLog;
use dfs_rpc::caller::Caller;
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::roles::{Connector, Sequencer};
use dfs_rpc::serve::SharedRoles;
use dfs_wire::format::FORMAT;
use dfs_wire::v1;
use futures::stream::{self, StreamExt};
use std::sync::Arc;
use std::time::Duration;

/// The same allocator as in `dfsctl`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The time for opening connections and for making the first files on the disks.
const WARM_UP: Duration = Duration::from_secs(1);
const BEAT_EVERY: Duration = Duration::from_millis(100);

#[tokio::main]
async fn main() -> Result<()> {
    let mut words = std::env::args().skip(1);
    let sequencers = words.next().context("which sequencers? HOST:PORT,…")?;
    let in_flight: u64 = words.next().as_deref().unwrap_or("256").parse()?;
    let seconds: u64 = words.next().as_deref().unwrap_or("5").parse()?;
    let contents = match words.next().as_deref() {
        None | Some("equal") => Contents::Equal,
        Some("different") => Contents::Different,
        Some(other) => bail!("records are equal or different, not {other}"),
    };
    let env = Env::real();
    let sequencers = sequencers.split(',').map(str::to_string).collect();
    let connector = NodeConnector::new(env.clone(), SharedRoles::default(), sequencers);
    let incarnation = env.random_u64();
    let request = v1::RegisterRequest {
        node_nonce: env.random_u128().to_be_bytes().to_vec().into(),
        incarnation,
        ..v1::RegisterRequest::default()
    };
    let sequencer = connector.sequencer().await?;
    let registered = sequencer.register(Caller::own(), request).await?;
    let node_id = registered.node_id;
    connector.identify(registered.cluster_id, node_id, incarnation, "node");
    connector.speak_for(&Caller::member(node_id));
    let owner = v1::Owner {
        node_id,
        incarnation,
    };
    env.spawn("beats", beat(env.clone(), sequencer, owner));
    let log = ClusterLog::open(env.clone(), connector, owner);
    let appends = Appends::open(&*log, owner, contents, || env.random_u64()).await?;
    closed(&env, appends.clone(), in_flight, WARM_UP).await?;
    let length = Duration::from_secs(seconds);
    let measured = closed(&env, appends, in_flight, length).await?;
    let figure = Figure::of("append 1 KiB", "closed", in_flight, &measured, None);
    println!("{}", figure.line());
    ensure!(figure.errors == 0, "{:?}", figure.first_error);
    Ok(())
}

/// Sends keep-alives. A member that is silent for ten seconds loses its lane (LOG-D5).
async fn beat(env: Env, sequencer: Arc<dyn Sequencer>, owner: v1::Owner) {
    let clock = env.clone();
    let beats = stream::unfold((), move |()| {
        let env = clock.clone();
        async move {
            env.sleep(BEAT_EVERY).await;
            let beat = v1::Beat {
                node_id: owner.node_id,
                incarnation: owner.incarnation,
                wall_us: env.wall_us(),
                format: FORMAT,
                ..v1::Beat::default()
            };
            Some((beat, ()))
        }
    });
    match sequencer.keep_alive(Caller::own(), beats.boxed()).await {
        Ok(members) => members.for_each(|_| async {}).await,
        Err(refusal) => eprintln!("no beats are taken: {refusal}"),
    }
}
