//! Connects to the cluster of a profile over TCP, and checks its identity.
use super::profile::Profile;
use crate::failure::{Failure, Outcome};
use crate::moment::Moment;
use bytes::Bytes;
use dfs_env::{Env, hex};
use dfs_fs::{Code, Consistency, Fs, FsConfig, Refusal};
use dfs_log::{ClusterLog, SharedLog};
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::roles::{Connector, Sequencer};
use dfs_rpc::serve::SharedRoles;
use std::sync::Arc;
use std::time::Duration;

pub use dfs_wire::branches::MAIN_TREE_NAME;

/// The time between attempts. An attempt fails at once if no process listens, so this finds a starting cluster soon
/// without flooding it.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// A cluster that has answered.
#[derive(Clone)]
pub struct Cluster {
    pub fs: Fs,
    pub connector: Arc<NodeConnector>,
    env: Env,
}

impl Cluster {
    pub async fn id(&self) -> Result<Bytes, Refusal> {
        let status = self.connector.sequencer().await?.status().await?;
        Ok(status.cluster_id)
    }

    /// Returns the log of the cluster, for commands that read records instead of files.
    pub fn log(&self) -> Arc<dyn SharedLog> {
        let nobody = dfs_wire::v1::Owner::default();
        ClusterLog::open(self.env.clone(), self.connector.clone(), nobody)
    }
}

/// Opens the file system of a cluster that was reached. The timeout of the configuration limits how long it may take
/// to find its members.
pub async fn connect(
    env: &Env,
    profile: &Profile,
    connector: Arc<NodeConnector>,
    config: FsConfig,
) -> Outcome<Cluster> {
    let explained = |refusal| hint(refusal, profile);
    let consistency = config.consistency;
    if let Consistency::AtLeast(lsn) = consistency {
        refuse_future(&*connector.sequencer().await.map_err(explained)?, lsn).await?;
    }
    let fs = Fs::connect(env.clone(), connector.clone(), config);
    let fs = fs.await.map_err(explained)?;
    let cluster = Cluster {
        fs,
        connector,
        env: env.clone(),
    };
    if let Consistency::AtLeast(lsn) = consistency {
        Box::pin(cluster.refuse_future_of_source(Moment::Lsn(lsn))).await?;
    }
    Ok(cluster)
}

/// Returns a connector with the certificates and credentials of a profile. It has not called any process yet.
pub fn connector(env: &Env, profile: &Profile) -> Outcome<Arc<NodeConnector>> {
    let cluster_id = hex::decode(&profile.cluster_id).ok_or_else(|| {
        let what = format!("bad cluster id `{}`", profile.cluster_id);
        Failure::usage(what, "it is not hexadecimal", "Correct the profile")
    })?;
    let connector = NodeConnector::new(
        env.clone(),
        SharedRoles::default(),
        profile.sequencers.clone(),
    );
    profile.tls.apply_to(&connector)?;
    connector.identify(cluster_id.into(), 0, 0, "client");
    if let Some(credentials) = profile.credentials()? {
        connector.sign_in(credentials);
    }
    Ok(connector)
}

/// Finds a sequencer of the cluster `within` this time. Nothing else of the cluster has to answer.
pub async fn reach(env: &Env, profile: &Profile, within: Duration) -> Outcome<Arc<NodeConnector>> {
    let connector = connector(env, profile)?;
    let found = find(env, &connector, within).await;
    found.map_err(|refusal| hint(refusal, profile))?;
    Ok(connector)
}

/// Returns a sequencer that answers.
async fn find(
    env: &Env,
    connector: &Arc<NodeConnector>,
    within: Duration,
) -> Result<Arc<dyn Sequencer>, Refusal> {
    let deadline = env.now() + within;
    let mut last = Refusal::new(Code::Unavailable, "the sequencer", "it does not answer");
    loop {
        let left = deadline.saturating_duration_since(env.now());
        match env.timeout(left, connector.sequencer()).await {
            Ok(Ok(sequencer)) => return Ok(sequencer),
            Ok(Err(refusal)) if !refusal.is_retryable() => return Err(refusal),
            Ok(Err(refusal)) => last = refusal,
            Err(_) => return Err(last),
        }
        if env.now() + ASK_EVERY >= deadline {
            return Err(last);
        }
        env.sleep(ASK_EVERY).await;
    }
}

/// Refuses an LSN that no write has yet. Waiting for it would mean waiting for other people's writes.
async fn refuse_future(sequencer: &dyn Sequencer, lsn: u64) -> Outcome {
    let Ok(status) = sequencer.status().await else {
        return Ok(()); // the read itself will report the error
    };
    let last = status.next_lsn.saturating_sub(1);
    // The log of a mirror has other LSNs than its source.
    if lsn <= last || status.members.is_some_and(|members| members.is_mirror) {
        return Ok(());
    }
    let what = format!("cannot read the state after LSN {lsn}");
    let why = format!("this LSN lies in the future: the last record is {last}");
    let advice = format!(
        "Use an LSN that a command has printed, or the newest one: --consistency at-least:{last}"
    );
    Err(Failure {
        lsn: last,
        ..Failure::usage(what, why, advice)
    })
}

/// Adds advice for the case that no process answers: most often the cluster was not started yet.
fn hint(refusal: Refusal, profile: &Profile) -> Failure {
    let has_answered = refusal.state_cause() == dfs_wire::v1::StateCause::IssuerAway;
    let mut failure = Failure::from(refusal);
    if failure.exit == crate::Exit::Unavailable && !has_answered {
        let asked = profile.sequencers.join(", ");
        failure.what = format!("no cluster answers at {asked}");
        failure.advice =
            "Check that its sequencers run (a development system: dfsctl dev up, with the same --dir as before), choose another cluster (--profile), or wait longer (--timeout)"
                .into();
    }
    failure
}
