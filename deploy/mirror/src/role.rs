//! Starts and stops the role, and answers the requests of clients from the newest state of the source.
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use dfs_env::Env;
use dfs_materializer::read::Moment;
use dfs_rpc::access::Gate;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, Connector, Materializer, Requests};
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op as Asked;
use dfs_wire::{Code, Refusal, v1};
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use tokio::sync::watch;

use crate::hub::{Hub, LOOK_EVERY, Mirrored};
use crate::{copier, replica};

/// The requests of one client that are answered at the same time. Each takes a thread that may block.
const REQUESTS_AT_ONCE: usize = 16;
/// Commands wait only 2 s for a status.
const FLOOR_WITHIN: Duration = Duration::from_millis(200);

pub struct MirrorConfig {
    /// The node id and the incarnation of the process.
    pub owner: v1::Owner,
    /// The connector to the roles of this cluster.
    pub connector: Arc<dyn Connector>,
    pub members: watch::Receiver<Arc<v1::Members>>,
    pub gate: Option<Gate>,
    /// A directory for states. They are computed again at each start, and removed at the end.
    pub dir: PathBuf,
    /// A file outside of `dir`. It names the third cluster that the source was last seen to mirror.
    pub successor_file: PathBuf,
}

/// A running materializer of a mirror. It never fails: its report says what keeps it from working.
pub struct MirrorRole {
    pub(crate) hub: Arc<Hub>,
}

impl MirrorRole {
    pub fn start(env: &Env, config: MirrorConfig) -> Arc<MirrorRole> {
        let hub = Arc::new(Hub::new(env.group("mirror"), config));
        let env = &hub.env;
        env.spawn("settings", Box::pin(refresh(hub.clone())));
        env.spawn("replica", Box::pin(replica::run(hub.clone())));
        env.spawn("lag", Box::pin(crate::watch::run(hub.clone())));
        env.spawn("copier", Box::pin(copier::run(hub.clone())));
        env.spawn("scrubs", Box::pin(crate::scrubs::resume(hub.clone())));
        Arc::new(MirrorRole { hub })
    }

    /// Returns `None` if the store does not answer. The status must come even then, because a promotion needs it.
    async fn floor(&self) -> Option<Moment> {
        let (env, state) = (&self.hub.env, self.hub.mirrored()?.state);
        let reading = env.blocking(move || state.floor());
        env.timeout(FLOOR_WITHIN, reading).await.ok()?.ok()
    }

    /// Ends the streams of clients, so that they find the role that follows.
    pub fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let hub = &self.hub;
            hub.is_stopped.send_replace(true);
            hub.env.stop().await;
            let (mirrored, dir) = (hub.mirrored.send_replace(None), hub.dir.clone());
            let removing = move || {
                drop(mirrored);
                let _ = std::fs::remove_dir_all(dir); // the next mirror empties it
            };
            hub.env.blocking(removing).await;
        })
    }

    /// Returns the Raft index of members in which no unit that leaves has the last copy of an extent (LOG-M4).
    pub fn judged_index(&self) -> u64 {
        self.hub.judged_index.load(Ordering::Relaxed)
    }

    /// Returns how far it has folded the log of its own cluster; 0 while it serves no state.
    pub fn folded_lsn(&self) -> u64 {
        self.hub.folded_lsn.load(Ordering::Relaxed)
    }

    /// Returns whether another materializer should copy (MIRROR-M8).
    pub fn has_stepped_down(&self) -> bool {
        self.hub.has_stepped_down.load(Ordering::Relaxed)
    }

    pub fn report(&self) -> v1::MirrorReport {
        self.hub.report()
    }
}

async fn refresh(hub: Arc<Hub>) {
    loop {
        if let Err(refusal) = hub.refresh().await {
            tracing::debug!(%refusal, "the sequencer did not send the settings of the mirror");
        }
        hub.return_if_needed();
        hub.env.sleep(LOOK_EVERY).await;
    }
}

#[async_trait]
impl Materializer for MirrorRole {
    async fn requests(
        &self,
        caller: &Caller,
        requests: Requests<v1::RequestBatch>,
    ) -> Result<Answers<v1::AnswerBatch>, Refusal> {
        let (hub, caller) = (self.hub.clone(), caller.clone());
        let mut is_stopped = hub.is_stopped.subscribe();
        let stopped = async move {
            let _ = is_stopped.wait_for(|it| *it).await;
        };
        let requests = requests.flat_map(|batch: v1::RequestBatch| stream::iter(batch.requests));
        let answers = requests.map(move |it: v1::Request| answer(hub.clone(), caller.clone(), it));
        let answers = answers.buffer_unordered(REQUESTS_AT_ONCE);
        Ok(answers.take_until(stopped).boxed())
    }

    async fn status(&self) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        let floor = self.floor().await;
        let report = self.report();
        Ok(v1::MaterializerStatusAnswer {
            node_id: self.hub.owner.node_id,
            role: dfs_wire::mirror::ROLE.into(),
            applied_lsn: report.lsn,
            durable_lsn: report.lsn,
            digest: self.hub.digest_at(report.lsn).unwrap_or(0),
            log_time_us: report.log_time_us,
            floor_lsn: floor.map_or(0, |it| it.lsn),
            floor_log_time_us: floor.map_or(0, |it| it.log_time_us),
            mirror: Some(Box::new(report)),
            ..v1::MaterializerStatusAnswer::default()
        })
    }
}

fn answer(
    hub: Arc<Hub>,
    caller: Caller,
    request: v1::Request,
) -> BoxFuture<'static, Result<v1::AnswerBatch, Refusal>> {
    Box::pin(async move {
        let (env, id) = (hub.env.clone(), request.id);
        let role = caller.verified().map(|it| it.user.role);
        let found = env.blocking(move || read(&hub, &caller, request.op)).await;
        let answer = found.unwrap_or_else(|refusal| v1::Answer {
            body: Some(Body::Refusal(refusal.into_wire())),
            ..v1::Answer::default()
        });
        let answers = vec![v1::Answer { id, role, ..answer }];
        Ok(v1::AnswerBatch { answers })
    })
}

/// Blocks on the store.
fn read(hub: &Hub, caller: &Caller, asked: Option<Asked>) -> Result<v1::Answer, Refusal> {
    // The permissions of the files are meant for the users of the source.
    let action = "read a mirror";
    let allowed = caller
        .renewed()
        .and_then(|it| it.require(v1::UserRole::Administer, action));
    allowed.inspect_err(|denial| dfs_rpc::audit::note_denial(caller, action, denial))?;
    let asked = asked.filter(|it| !is_change(it)).ok_or_else(read_only)?;
    // The state is taken after its age, so it is at least as new.
    let lag_us = hub.lag_us(hub.mirrored().as_ref());
    let mirrored = hub.mirrored().ok_or_else(|| {
        let why = "this mirror has not loaded a whole state of its source yet";
        let advice = "It also loads it again after a restart or a failure; dfsctl status says whether it fails";
        Refusal::new(Code::NotYet, "cannot read", why).advice(advice)
    })?;
    let (mut lsn, now_us) = (mirrored.lsn(), hub.env.wall_us());
    let body = match &asked {
        Asked::Groups(request) => {
            Body::Placement(mirrored.placement.answer(&request.groups, &hub.members()))
        }
        Asked::Digest(request) => {
            let digest = digest_at(hub, &mirrored, request.at_lsn)?;
            lsn = digest.lsn;
            Body::Digest(digest)
        }
        _ => {
            let answer = mirrored.state.answer(&asked, now_us, lag_us)?;
            return answer.ok_or_else(read_only);
        }
    };
    Ok(v1::Answer {
        lsn,
        body: Some(body),
        ..v1::Answer::default()
    })
}

/// These are refused at once, also before there is a state.
fn is_change(asked: &Asked) -> bool {
    matches!(
        asked,
        Asked::Mutate(_) | Asked::Plan(_) | Asked::OpenSession(_) | Asked::Place(_)
    )
}

fn read_only() -> Refusal {
    let why = "it is a mirror, which serves only reads of files";
    let advice = "Use its source, which dfsctl repl list names";
    Refusal::new(Code::State, "this cluster refuses the request", why)
        .because(v1::StateCause::Mirror)
        .advice(advice)
}

/// The LSN 0 means the newest state.
fn digest_at(hub: &Hub, mirrored: &Mirrored, lsn: u64) -> Result<v1::DigestAnswer, Refusal> {
    let lsn = if lsn == 0 { mirrored.lsn() } else { lsn };
    let what = format!("the digest of the mirror at LSN {lsn}");
    if lsn > mirrored.lsn() {
        let why = format!("it has the records only up to LSN {}", mirrored.lsn());
        return Err(Refusal::new(Code::NotYet, what, why).advice("See why: dfsctl repl list"));
    }
    let Some(digest) = hub.digest_at(lsn) else {
        let why = "it keeps digests only where its newest frames end";
        let advice = format!("Use dfsctl repl verify {}", hub.mirror().name);
        return Err(Refusal::new(Code::Trimmed, what, why).advice(advice));
    };
    Ok(v1::DigestAnswer {
        lsn,
        digest,
        refolded: false,
    })
}
