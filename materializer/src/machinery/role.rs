//! Starts, serves and stops the role.
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use dfs_env::{Disk, Env, WakeTogether};
use dfs_log::SharedLog;
use dfs_rpc::caller::Caller;
use dfs_rpc::metrics::Sample;
use dfs_rpc::roles::{Answers, Materializer, Requests};
use dfs_rpc::trace::{Span, TraceContext, Who};
use dfs_wire::v1::request::Op as Asked;
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use futures::stream::poll_fn;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::access::{self, Question};
use super::audited::Auditor;
use super::capabilities::Recipient;
use super::checkpoints;
use super::config::{
    ARRIVALS_MAX, COMMANDS_MAX, DEADLINE_DEFAULT, DEADLINE_MAX, MaterializerConfig, REQUESTS_CHUNK,
};
use super::empty_groups;
use super::feed_stream;
use super::gathered::Read;
use super::handover::{Handover, StoreAtStart};
use super::hub::{Command, Opening, Progress, RoleHub};
use super::ignored_settings::ConfiguredSettings;
use super::inventory;
use super::kept_stores;
use super::lineage;
use super::metrics::Counted;
use super::open::{self, Opened};
use super::permitted;
use super::persist;
use super::promoted_log;
use super::reads;
use super::reaping;
use super::requester::Arrival;
use super::shard_loop::{Inputs, ShardLoop};
use super::slices;
use super::snapshots;
use super::store_watchdog;
use super::streams::{Incoming, Reply, Stream};
use super::sweep;
use super::watching;
use super::{converting, merging};
use crate::control::Duty;
use crate::failure::stopped;
use crate::shard::{Own, Suspect, Work};
use crate::view::{Stamp, View};

/// How long `stop` waits for requests in flight. A process has five seconds to stop, and needs the rest for its
/// disks.
const DRAIN_MAX: Duration = Duration::from_secs(2);

/// How long `stop` waits for the state to become durable. This only avoids folding it again.
const PERSIST_MAX: Duration = Duration::from_secs(2);

/// A running materializer. It is a replica of the shard, and becomes its primary when it wins a campaign.
pub struct MaterializerRole {
    pub(super) hub: Arc<RoleHub>,
    /// Released by `stop`, so that the store can be opened again.
    view: Mutex<Option<Arc<dyn View>>>,
}

impl MaterializerRole {
    /// Opens the store and begins to follow the log. The role then campaigns and serves by itself.
    ///
    /// # Errors
    /// MISMATCH: the store belongs to another cluster. LOG_WENT_BACK: the store contains more than the log (LOG-U9).
    pub(super) async fn begin(
        env: Env,
        config: MaterializerConfig,
        log: Arc<dyn SharedLog>,
    ) -> Result<Arc<MaterializerRole>, Refusal> {
        let env = env.group(format!("materializer {}", config.owner.node_id));
        let dir = config.store.dir();
        let opened = open::open(&env, config.store, config.suspect).await?;
        let Opened {
            view,
            disk,
            suspect,
            begun_lsn,
        } = opened;
        let (arrivals, arriving) = mpsc::channel(ARRIVALS_MAX);
        let (commands, commanded) = mpsc::channel(COMMANDS_MAX);
        let opening = Opening {
            shard: config.shard,
            owner: config.owner,
            log,
            members: config.members,
            units: config.units,
            gate: config.gate,
            suspect,
            begun_lsn,
            dir,
            handover: Handover::new(StoreAtStart {
                has_failed: config.after_failure,
                is_on_disk: disk.is_some(),
            }),
            arrivals,
            commands,
        };
        let hub = Arc::new(RoleHub::new(env.clone(), opening));
        lineage::check_store(&hub, &view, &config.cluster_id).await?;
        let begun = snapshots::load::bootstrap(&hub, &view).await;
        begun.map_err(|refusal| name_kept(&hub, refusal))?;
        Box::pin(lineage::start(&hub, &view, &config.cluster_id)).await?;
        let own = Own {
            shard: config.shard,
            owner: config.owner,
            cluster_id: config.cluster_id,
            settings: config.settings,
            has_units: hub.units.is_some(),
            snapshots: config.snapshots,
            begun_lsn: hub.begun_lsn(),
            dir: hub.dir(),
        };
        let written = ConfiguredSettings {
            settings: config.settings,
            numbers: config.written,
        };
        let inputs = Inputs {
            rank: config.rank,
            written,
            arriving,
            commanded,
        };
        let (at, state) = (hub.clone(), view.clone());
        let opened = hub.on_store(move || ShardLoop::open(at, state, own, inputs));
        let shard = opened.await??;
        hub.note_first_space(disk.as_deref()).await;
        env.spawn_thread("shard", run(hub.clone(), view.clone(), shard));
        spawn_tasks(&hub, &view, disk);
        Ok(Arc::new(MaterializerRole {
            hub,
            view: Mutex::new(Some(view)),
        }))
    }

    /// Answers the requests in flight, makes the state durable, and closes the store.
    pub(super) async fn end(&self) {
        let hub = &self.hub;
        let drained = async {
            if hub.commands.send(Command::Stop).await.is_ok() {
                hub.failed().await;
            }
        };
        let _ = hub.env.timeout(DRAIN_MAX, drained).await; // the rest gets an unknown outcome
        let view = self.view.lock().take();
        if let Some(view) = view {
            let persisted = persist::persist(hub, &view);
            let persisted = hub.env.timeout(PERSIST_MAX, persisted).await;
            if !matches!(persisted, Ok(Ok(()))) {
                tracing::warn!(
                    "stopping before the last state was saved; the next start folds these records again"
                );
            }
        }
        hub.fail(stopped());
        hub.env.stop().await;
    }

    /// Waits until the role has ended, and returns the reason.
    pub async fn failed(&self) -> Refusal {
        self.hub.failed().await
    }

    /// Returns why the role serves no newer state, if waiting does not help: a range of the log is lost (LOG-R3).
    pub fn lost(&self) -> Option<Refusal> {
        self.hub.published.stuck().filter(|why| !why.is_retryable())
    }

    /// FOLD-X4b: returns the suspicion about the state after the role has ended, for the next role that opens it.
    pub fn suspect(&self) -> Option<Suspect> {
        self.hub.suspect()
    }

    /// Returns the current values of all metrics.
    pub async fn samples(&self) -> Vec<Sample> {
        let report = self.hub.report().await;
        self.hub.samples(report.ok())
    }

    #[cfg(test)]
    pub(crate) fn hub(&self) -> &Arc<RoleHub> {
        &self.hub
    }

    /// Returns the progress for the keep-alive of the process.
    pub fn progress(&self) -> Progress {
        self.hub.progress()
    }
}

#[async_trait]
impl Materializer for MaterializerRole {
    async fn requests(
        &self,
        caller: &Caller,
        requests: Requests<v1::RequestBatch>,
    ) -> Result<Answers<v1::AnswerBatch>, Refusal> {
        let renewed = caller.renewed();
        renewed.inspect_err(|why| permitted::note_ended(caller, why))?;
        self.hub.published.newest()?;
        let gate = self.hub.gate.as_ref();
        let auditor = gate.map(|gate| Auditor::new(gate, caller));
        let stream = Stream::new(
            self.hub.env.clone(),
            self.hub.metrics.clone(),
            self.hub.room.clone(),
            self.hub.settings_lsn.clone(),
            auditor,
        );
        let (hub, incoming) = (self.hub.clone(), Incoming(stream.clone()));
        self.hub
            .env
            .spawn("requests", pump(hub, incoming, caller.clone(), requests));
        let leaving = Leaving(stream);
        let answers = futures::stream::unfold(leaving, |leaving| async move {
            let batch = leaving.0.answers().await?;
            Some((Ok(batch), leaving))
        });
        // The loop answers hundreds of requests in one turn.
        let (mut answers, mut wakes) = (answers.boxed(), WakeTogether::default());
        let answers = poll_fn(move |cx| wakes.poll(cx, |cx| answers.poll_next_unpin(cx)));
        Ok(answers.boxed())
    }

    async fn follow_feed(
        &self,
        caller: &Caller,
        request: v1::FollowFeedRequest,
    ) -> Result<Answers<v1::FeedPage>, Refusal> {
        feed_stream::open(&self.hub, caller, request)
    }

    async fn watch(
        &self,
        caller: &Caller,
        requests: Requests<v1::WatchRequest>,
    ) -> Result<Answers<v1::WatchNews>, Refusal> {
        watching::open(&self.hub, caller, requests)
    }

    async fn status(&self) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        self.hub.report().await
    }
}

/// Starts all tasks that run beside the loop.
fn spawn_tasks(hub: &Arc<RoleHub>, view: &Arc<dyn View>, disk: Option<Arc<dyn Disk>>) {
    let env = &hub.env;
    env.spawn("hang", store_watchdog::watch(hub.clone()));
    env.spawn("persist", persist::run(hub.clone(), view.clone(), disk));
    env.spawn("sweep", sweep::run(hub.clone(), view.clone()));
    env.spawn("empty groups", empty_groups::run(hub.clone()));
    env.spawn("snapshots beyond", snapshots::beyond::run(hub.clone()));
    env.spawn("renewed", promoted_log::run(hub.clone()));
    env.spawn("inventory", inventory::run(hub.clone()));
    env.spawn("reaping", reaping::run(hub.clone()));
    env.spawn("checkpoints", checkpoints::run(hub.clone()));
    env.spawn("pins", super::pins::run(hub.clone()));
    env.spawn("floor pin", super::trim_pins::run(hub.clone()));
    env.spawn("converting", converting::run(hub.clone()));
    env.spawn("merging", merging::run(hub.clone()));
}

/// Runs the loop until the role ends.
async fn run(hub: Arc<RoleHub>, view: Arc<dyn View>, shard: ShardLoop) {
    let why = shard.run().await;
    hub.turns.rest();
    if why.code() == Code::Trimmed {
        tracing::info!(%why, "this replica starts over, from a snapshot or from the beginning of the log");
        give_up(&hub, view).await;
    }
    hub.fail(why);
}

/// Adds the name of the broken store that is kept to the refusal, because no new state can be built.
fn name_kept(hub: &RoleHub, refusal: Refusal) -> Refusal {
    let kept = hub.dir().and_then(|dir| kept_stores::kept(&dir));
    let Some(kept) = kept else { return refusal };
    let mut advice = format!(
        "Keep {}: it may be the only state that is left",
        kept.display()
    );
    if refusal.code() == Code::NoSpace {
        advice = format!("{}. {advice}", refusal.get().advice);
    }
    refusal.advice(advice)
}

/// Gives up the folded state, because the log no longer continues from it. When the role is opened again, it begins
/// from a snapshot. A store on disk is then moved to another place. A store in memory is emptied.
async fn give_up(hub: &RoleHub, view: Arc<dyn View>) {
    let ended = move |dir: Option<PathBuf>| match dir {
        Some(dir) => kept_stores::note_ended(&dir).map_err(|error| error.to_string()),
        None => {
            let emptied = view.begin_load();
            let emptied = emptied.and_then(|()| view.end_load(Stamp::default()));
            emptied.map_err(|error| error.to_string())
        }
    };
    let dir = hub.dir();
    if let Ok(Err(error)) = hub.on_store(move || ended(dir)).await {
        tracing::warn!(%error, "the store that the log no longer continues from cannot be replaced");
    }
}

/// The client's end of the stream. When it is dropped, nobody reads requests any more.
struct Leaving(Arc<Stream>);

impl Drop for Leaving {
    fn drop(&mut self) {
        self.0.leave();
    }
}

/// Receives requests until the client leaves or the role ends.
async fn pump(
    hub: Arc<RoleHub>,
    incoming: Incoming,
    mut caller: Caller,
    mut requests: Requests<v1::RequestBatch>,
) {
    let stream = &incoming.0;
    loop {
        let batch = tokio::select! {
            biased;
            () = stream.left() => break,
            batch = requests.next() => batch,
        };
        let Some(batch) = batch else { break };
        let mut rest = batch.requests;
        while !rest.is_empty() {
            let later = rest.split_off(rest.len().min(REQUESTS_CHUNK));
            if !stream.admit(rest.len()).await {
                return;
            }
            caller = match caller.renewed() {
                Ok(renewed) => renewed,
                Err(why) => {
                    permitted::note_ended(&caller, &why);
                    return permitted::end_stream(&hub, stream, &rest, &why);
                }
            };
            take_in(&hub, stream, &caller, rest).await;
            rest = later;
        }
    }
}

/// Passes reads to their own tasks, and everything else to the shard loop.
async fn take_in(
    hub: &Arc<RoleHub>,
    stream: &Arc<Stream>,
    caller: &Caller,
    requests: Vec<v1::Request>,
) {
    let now = hub.env.now();
    let (mut reads, mut arrivals, mut of_peers) = (Vec::new(), Vec::new(), Vec::new());
    let auditor = stream.auditor.as_ref().filter(|it| it.wants_reads());
    for mut request in requests {
        let counted = Counted::of(&request, now);
        let reply = stream.reply_to(request.id, counted, span_of(hub, &request, counted));
        let reply = reply.for_recipient(Recipient::of(caller, &request));
        let reply = reply.with_read(auditor.and_then(|it| it.read_of(&request)));
        let deadline = now + deadline_of(&request);
        let Some(reply) = permitted::admit(caller, &mut request, reply) else {
            continue;
        };
        let asked = request.op.take();
        if let Some(Asked::Plan(_)) = asked {
            request.slot = None; // with a slot, the request would be carried out
        }
        match asked {
            None => reply.refuse(invalid("it has no operation")),
            Some(Asked::Mutate(_)) if request.slot.is_none() => {
                reply.refuse(invalid("a mutation needs a slot"));
            }
            Some(Asked::Mutate(mutate) | Asked::Plan(mutate)) => {
                let caller = caller.of_request(&request);
                let needs_past = reads::needs_past(&mutate);
                let arrival = arrival_of(hub, caller, &request, mutate, reply, deadline);
                if needs_past {
                    let task = reads::read_source(hub.clone(), arrival);
                    hub.env.spawn("past", task);
                } else {
                    arrivals.push(arrival);
                }
            }
            Some(Asked::Slices(asked)) if asked.is_for_digests() => {
                slices::verifying::begin(hub, stream.clone(), reply);
            }
            Some(Asked::Slices(asked)) => of_peers.push((*asked, reply)),
            Some(Asked::Access(asked)) => {
                access::serve(hub, Question::new(asked, caller, deadline), reply);
            }
            Some(asked) => match work_of(asked) {
                Ok(work) => {
                    let waiter = reads::waiter(hub, reply, deadline);
                    arrivals.push(Arrival {
                        work,
                        caller: caller.of_request(&request),
                        waiter,
                    });
                }
                Err(asked) => reads.push(Read {
                    asked,
                    reply,
                    deadline,
                }),
            },
        }
    }
    slices::serve::begin(hub, of_peers);
    if !reads.is_empty() {
        reads::serve(hub, reads);
    }
    if !arrivals.is_empty() {
        let _ = hub.arrivals.send(arrivals).await; // the loop ended, and the replies report it
    }
}

fn span_of(hub: &RoleHub, request: &v1::Request, counted: Counted) -> Span {
    let context = TraceContext::from_wire(request.trace.as_ref());
    let who = Who::materializer(hub.owner.node_id);
    Span::begin(&hub.env, context, "materializer.request", who).with("kind", counted.kind())
}

fn arrival_of(
    hub: &RoleHub,
    caller: Caller,
    request: &v1::Request,
    mutate: Box<v1::Mutate>,
    reply: Reply,
    deadline: Instant,
) -> Arrival {
    let work = Work::Mutate {
        request: mutate,
        source: None,
        slot: request.slot,
    };
    Arrival {
        work,
        caller,
        waiter: reads::waiter(hub, reply, deadline),
    }
}

fn work_of(asked: Asked) -> Result<Work, Asked> {
    match asked {
        Asked::OpenSession(open) => Ok(Work::OpenSession(open)),
        Asked::KeepSession(keep) => Ok(Work::KeepSession(keep.session)),
        Asked::CloseSession(close) => Ok(Work::CloseSession(close.session)),
        Asked::Place(place) => Ok(Work::Place(place)),
        Asked::TakeSnapshot(asked) => Ok(Work::TakeSnapshot(asked)),
        Asked::ConfirmTime(_) => Ok(Work::ConfirmTime),
        Asked::ForgetHistory(forget) => Ok(Work::Control(Duty::MoveFloor(forget.until_lsn))),
        read => Err(read),
    }
}

fn deadline_of(request: &v1::Request) -> Duration {
    match request.deadline_us {
        0 => DEADLINE_DEFAULT,
        us => Duration::from_micros(us).min(DEADLINE_MAX),
    }
}

fn invalid(why: &str) -> Refusal {
    Refusal::new(Code::Invalid, "the request is not valid", why)
}
