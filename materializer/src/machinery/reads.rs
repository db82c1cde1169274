//! Reads from published state. They run on their own tasks, never in the shard loop.
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use dfs_rpc::caller::Caller;
use dfs_rpc::trace::{Span, Who};
use dfs_wire::v1::mutate::Op as Change;
use dfs_wire::v1::request::Op as Asked;
use dfs_wire::v1::view::View as Wanted;
use dfs_wire::{Code, Refusal, v1};
use tokio::time::Instant;

use super::gathered::{Batch, Group, Read};
use super::hub::RoleHub;
use super::leased;
use super::look_ups;
use super::open::view_failed;
use super::permitted;
use super::records::record_at;
use super::requester::{Arrival, Requester, Waiter};
use super::store_call;
use super::streams::{Body, Reply};
use super::views::{CachedState, Seen};
use crate::control::placing::Units;
use crate::control::sharding;
use crate::plan::{CopySource, Earlier};
use crate::read::{self, Step};
use crate::shard::Work;
use crate::state;

/// The next group may ask after this time, even if the question before it is still open. Until then, the deadlines of
/// its reads are not checked. A working leader of the sequencer answers much earlier.
const ALONE_MAX: Duration = Duration::from_millis(100);
/// After this time, other tasks get their turn before further reads are answered from memory.
const AT_ONCE: Duration = Duration::from_millis(1);

/// The batches of a client that have unanswered reads.
type Client = VecDeque<Unanswered>;

struct Unanswered {
    reads: VecDeque<Read>,
    /// Reads that need more than the rows in memory.
    far: VecDeque<Read>,
}

/// Serves the reads of one message. Reads that need the same state get it together.
pub(crate) fn serve(hub: &Arc<RoleHub>, mut reads: Vec<Read>) {
    for read in &mut reads {
        leased::apply(hub, &mut read.asked);
    }
    let mut by_view: Vec<(v1::View, Vec<Read>)> = Vec::new();
    let (linearizable, others): (Vec<_>, Vec<_>) =
        reads.into_iter().partition(Read::is_linearizable);
    if !linearizable.is_empty() {
        serve_linearizable(hub, Batch::new(hub, linearizable));
    }
    for read in others {
        let view = view_of(&read.asked);
        match by_view.iter_mut().find(|(other, _)| *other == view) {
            Some((_, reads)) => reads.push(read),
            None => by_view.push((view, vec![read])),
        }
    }
    for (view, reads) in by_view {
        let task = serve_at(hub.clone(), view, Batch::new(hub, reads));
        hub.env.spawn("reads", task);
    }
}

/// Answers reads that need everything that was acknowledged until now.
fn serve_linearizable(hub: &Arc<RoleHub>, batch: Batch) {
    if let Some(group) = hub.gathered.add(batch) {
        hub.env.spawn("reads", serve_group(hub.clone(), group));
    }
}

async fn serve_group(hub: Arc<RoleHub>, group: Arc<Group>) {
    let asking = hub.gathered.asking.lock().await;
    let batches = group.lock().take().unwrap_or_default();
    let seen = async {
        let mut end = pin!(hub.end());
        let answered = hub.env.timeout(ALONE_MAX, &mut end).await;
        drop(asking);
        let end = match answered {
            Ok(end) => end,
            Err(_) => end.await,
        };
        hub.up_to(&end?).await
    };
    answer(&hub, batches, seen).await;
}

async fn serve_at(hub: Arc<RoleHub>, view: v1::View, batch: Batch) {
    let reads = &batch.reads;
    let Some(deadline) = reads.iter().map(|read| read.deadline).max() else {
        return;
    };
    // Digests are compared at the same LSN, so they need no End. They are returned even if they are in doubt.
    let compares = reads
        .iter()
        .all(|read| matches!(read.asked, Asked::Digest(_)));
    let seen = async {
        match compares {
            true => hub.held(),
            false => hub.seen(&view, deadline).await,
        }
    };
    answer(&hub, vec![batch], seen).await;
}

/// Answers the reads from the state that `seen` returns.
async fn answer(
    hub: &Arc<RoleHub>,
    mut batches: Vec<Batch>,
    seen: impl Future<Output = Result<Seen, Refusal>>,
) {
    let seen = within_deadlines(hub, &mut batches, seen).await;
    batches.iter_mut().for_each(|batch| batch.spans.clear());
    match seen {
        Some(Ok(seen)) => serve_seen(hub, &seen, batches).await,
        Some(Err(refusal)) => {
            let reads = batches.into_iter().flat_map(|batch| batch.reads);
            reads.for_each(|read| read.reply.refuse(refusal.clone()));
        }
        None => {}
    }
}

/// Waits for the state. Refuses the reads whose deadline passes before that. Returns `None` if there are no others.
async fn within_deadlines(
    hub: &RoleHub,
    batches: &mut [Batch],
    seen: impl Future<Output = Result<Seen, Refusal>>,
) -> Option<Result<Seen, Refusal>> {
    let mut seen = pin!(seen);
    let first = |batches: &[Batch]| {
        let reads = batches.iter().flat_map(|batch| &batch.reads);
        reads.map(|read| read.deadline).min()
    };
    while let Some(first) = first(batches) {
        let wait = first.saturating_duration_since(hub.env.now());
        if let Ok(seen) = hub.env.timeout(wait, &mut seen).await {
            return Some(seen);
        }
        let now = hub.env.now();
        for batch in &mut *batches {
            let late = batch.reads.extract_if(.., |read| read.deadline <= now);
            late.for_each(|read| read.reply.refuse(too_late()));
        }
    }
    None
}

async fn serve_seen(hub: &Arc<RoleHub>, seen: &Seen, batches: Vec<Batch>) {
    let mut reads = batches.iter().flat_map(|batch| &batch.reads);
    let cached = reads.any(Read::may_be_cached).then(|| seen.cached());
    let Some(cached) = cached.flatten() else {
        for batch in batches {
            spawn_far(hub, seen, batch.reads.into());
        }
        return;
    };
    let mut clients = by_client(batches);
    loop {
        serve_near(hub, seen, &cached, &mut clients);
        if clients.is_empty() {
            return;
        }
        tokio::task::yield_now().await;
    }
}

/// Divides the batches by client, in the order in which the clients sent their first one.
fn by_client(batches: Vec<Batch>) -> VecDeque<Client> {
    let (mut clients, mut places) = (VecDeque::<Client>::new(), BTreeMap::new());
    for batch in batches {
        let Some(first) = batch.reads.first() else {
            continue; // all its reads were late
        };
        let place = *places.entry(first.reply.client()).or_insert(clients.len());
        let unanswered = Unanswered {
            reads: batch.reads.into(),
            far: VecDeque::new(),
        };
        match clients.get_mut(place) {
            Some(client) => client.push_back(unanswered),
            None => clients.push_back(Client::from([unanswered])),
        }
    }
    clients
}

/// Answers reads for which rows in memory are enough, without a change of thread. The clients take turns, so that many
/// reads of one do not delay the others.
fn serve_near(
    hub: &Arc<RoleHub>,
    seen: &Seen,
    cached: &CachedState,
    clients: &mut VecDeque<Client>,
) {
    let begun = hub.env.now();
    // All answers wake their streams together. If a client got one answer earlier, it would also send its next request
    // separately.
    dfs_env::keep_during(|| {
        while let Some(mut client) = clients.pop_front() {
            serve_next(hub, seen, cached, &mut client);
            if !client.is_empty() {
                clients.push_back(client);
            }
            if hub.env.now() - begun >= AT_ONCE {
                break;
            }
        }
    });
}

/// Answers the next read of a client. The reads of a message that need more than memory get a task together.
fn serve_next(hub: &Arc<RoleHub>, seen: &Seen, cached: &CachedState, client: &mut Client) {
    let Some(batch) = client.front_mut() else {
        return;
    };
    if let Some(read) = batch.reads.pop_front() {
        let may_be = read.may_be_cached() && read.reply.is_drained();
        let find = || cached.read(|cached| read.body(hub, cached));
        // A panic must not reach the reads of other clients. The dropped reply reports an unknown outcome.
        match catch_unwind(AssertUnwindSafe(|| may_be.then(find).flatten())) {
            Ok(Some(body)) if !read.is_elsewhere(&body) => read.answer(seen, body),
            Ok(_) => batch.far.push_back(read),
            Err(_) => drop(read),
        }
    }
    if batch.reads.is_empty() {
        let far = client.pop_front().map(|batch| batch.far);
        spawn_far(hub, seen, far.unwrap_or_default());
    }
}

fn spawn_far(hub: &Arc<RoleHub>, seen: &Seen, reads: VecDeque<Read>) {
    if !reads.is_empty() {
        let task = serve_far(hub.clone(), seen.clone(), reads);
        hub.env.spawn("reads", task);
    }
}

/// Answers reads of one message on threads for blocking work.
async fn serve_far(hub: Arc<RoleHub>, seen: Seen, mut reads: VecDeque<Read>) {
    let is_joined = seen.snapshot.is_joined();
    if is_joined {
        reads = Box::pin(look_ups::serve(&hub, &seen, reads)).await;
    }
    while let Some(first) = reads.front() {
        let wait = first.deadline.saturating_duration_since(hub.env.now());
        let is_late = is_joined && wait.is_zero();
        if is_late || hub.env.timeout(wait, first.reply.drained()).await.is_err() {
            let late = reads.pop_front();
            late.into_iter()
                .for_each(|read| read.reply.refuse(too_late()));
            continue;
        }
        let (own, seen) = (hub.clone(), seen.clone());
        let serve = move || dfs_env::keep_during(|| serve_some(&own, &seen, reads));
        match hub.read_entries(serve).await {
            Ok(left) => reads = left,
            Err(_) => return, // the dropped replies report an unknown outcome
        }
    }
}

/// Answers as many reads as their client can receive now, and returns the rest. Blocks on the store.
fn serve_some(hub: &Arc<RoleHub>, seen: &Seen, mut reads: VecDeque<Read>) -> VecDeque<Read> {
    while let Some(read) = reads.pop_front() {
        serve_one(hub, seen, read);
        if store_call::has_waited() || reads.front().is_some_and(|next| !next.reply.is_drained()) {
            break;
        }
    }
    reads
}

impl Batch {
    /// Begins to wait for the state.
    fn new(hub: &RoleHub, reads: Vec<Read>) -> Batch {
        let who = Who::materializer(hub.owner.node_id);
        let traced = reads.iter().filter_map(|read| read.reply.trace());
        let span = |trace| {
            let span = Span::begin(&hub.env, Some(trace), "materializer.view", who);
            span.waits_for(|| "the end of the log, and folding up to it".into());
            span.with("reads", reads.len())
        };
        let spans = traced.map(span).collect();
        Batch { reads, spans }
    }
}

fn serve_one(hub: &Arc<RoleHub>, seen: &Seen, read: Read) {
    if let Asked::Digest(request) = &read.asked
        && request.at_lsn != 0
    {
        let task = super::refold::answer(hub.clone(), request.at_lsn, read.reply);
        hub.env.spawn("refold", task);
        return;
    }
    if let Asked::SignLog(request) = &read.asked {
        let task = super::checkpoints::answer(hub.clone(), request.through_lsn, read);
        hub.env.spawn("sign", task);
        return;
    }
    if matches!(
        read.asked,
        Asked::Feed(_) | Asked::PathHistory(_) | Asked::TestLock(_) | Asked::UndoList(_)
    ) {
        hub.env.spawn("find", find(hub.clone(), seen.clone(), read));
        return;
    }
    let body = store_call::checked(|| read.body(hub, seen));
    let body = body.unwrap_or_else(|error| Err(view_failed(error)));
    if read.is_elsewhere(&body) {
        hub.env.spawn("find", find(hub.clone(), seen.clone(), read));
        return;
    }
    read.answer(seen, body);
}

/// Answers a read that needs records of the log: the change feed, the history of a path, or an entry that was renamed or
/// removed since the client saw it. Also answers a test of a lock, which may wait.
async fn find(hub: Arc<RoleHub>, seen: Seen, read: Read) {
    let wait = read.deadline.saturating_duration_since(hub.env.now());
    let found = async {
        match (read.reply.user.as_deref(), &read.asked) {
            (Some(user), Asked::Stat(request)) if user.restricted().is_some() => {
                let entry = permitted::stat(&hub, &seen, user, request).await?;
                Ok(Body::Entry(Box::new(entry)))
            }
            (Some(user), Asked::Objects(request)) => {
                let page = permitted::moved_object(&hub, &seen, user, request).await?;
                Ok(Body::Objects(Box::new(page)))
            }
            (user, Asked::PathHistory(request)) => {
                let page = super::history::page(&hub, &seen, user, request).await;
                page.map(Body::PathHistory)
            }
            (user, Asked::TestLock(request)) => {
                let tested = super::locks::test(&hub, seen.snapshot.clone(), user, request, wait);
                tested.await.map(Body::TestedLock)
            }
            (user, Asked::Feed(request)) => {
                let page = super::feed::answer(&hub, seen.snapshot.clone(), user, request, wait);
                page.await.map(Body::Feed)
            }
            (user, Asked::UndoList(request)) => {
                let page = super::undo::page(&hub, seen.snapshot.clone(), user, request);
                page.await.map(Body::UndoPage)
            }
            _ => followed(&hub, &seen, &read.asked).await,
        }
    };
    let found = hub.env.timeout(wait, Box::pin(found));
    let found = found.await.unwrap_or_else(|_| Err(records_too_late()));
    read.answer(&seen, found);
}

pub(super) fn records_too_late() -> Refusal {
    let why = "the log units did not send its records by the deadline";
    Refusal::new(Code::Unavailable, "the read took too long", why)
}

pub(crate) async fn followed(hub: &RoleHub, seen: &Seen, asked: &Asked) -> Result<Body, Refusal> {
    let Asked::Stat(request) = asked else {
        return Err(Refusal::new(
            Code::Invalid,
            "the request is not valid",
            "it names no entry",
        ));
    };
    let mut trail = read::Trail::begin(request, seen.moment().lsn)?;
    for _ in 0..read::MOVES_MAX {
        let (own, snapshot) = (trail.clone(), seen.snapshot.clone());
        let lsn = match hub.read_entries(move || own.step(&snapshot)).await?? {
            Step::Found(entry) => return Ok(Body::Entry(entry)),
            Step::Changed(lsn) => lsn,
        };
        let (record, snapshot) = (record_at(hub, lsn).await?, seen.snapshot.clone());
        let step = hub.read_entries(move || {
            let removed = trail.follow(&snapshot, lsn, &record)?;
            Ok::<_, Refusal>((trail, removed))
        });
        let (onward, removed) = step.await??;
        if let Some(Step::Found(entry)) = removed {
            return Ok(Body::Entry(entry));
        }
        trail = onward;
    }
    let why = "it has been renamed too often since the client saw it";
    Err(Refusal::new(
        Code::NotFound,
        format!("inode {}", request.inode),
        why,
    ))
}

impl Read {
    /// Returns whether the read sees everything that was acknowledged before it (LOG-I10).
    fn is_linearizable(&self) -> bool {
        matches!(
            view_of(&self.asked).view,
            None | Some(Wanted::Linearizable(_) | Wanted::Leased(_))
        )
    }

    /// Returns whether the read needs only a few rows, which are often in memory.
    pub(super) fn may_be_cached(&self) -> bool {
        match &self.asked {
            Asked::Stat(_) | Asked::Resolve(_) => true,
            Asked::List(request) => !request.with_content,
            Asked::Objects(request) => crate::objects::reads_few_rows(request),
            _ => false,
        }
    }

    pub(super) fn body(&self, hub: &RoleHub, seen: &Seen) -> Result<Body, Refusal> {
        let user = self.reply.user.as_deref();
        permitted::body_of(hub, seen, user, &self.asked)
            .unwrap_or_else(|| body_of(hub, seen, &self.asked))
    }

    /// Returns whether the name now belongs to another entry, or to none, although the request also names the inode.
    pub(super) fn is_elsewhere(&self, found: &Result<Body, Refusal>) -> bool {
        let Asked::Stat(request) = &self.asked else {
            let is_moved = found.as_ref().is_err_and(|it| it.code() == Code::Moved);
            return is_moved && matches!(self.asked, Asked::Objects(_));
        };
        let there = match found {
            Ok(Body::Entry(entry)) => entry.inode == request.inode,
            // FOLD-M5: the file has another place today, which decides too.
            Err(refusal) if refusal.code() == Code::Moved => return true,
            Err(refusal) => refusal.code() != Code::NotFound,
            Ok(_) => true,
        };
        request.inode != 0 && !there
    }

    pub(super) fn answer(self, seen: &Seen, body: Result<Body, Refusal>) {
        let moment = seen.moment();
        match body {
            Ok(body) => self.reply.answer(moment.lsn, moment.log_time_us, body),
            Err(refusal) => {
                let at = if refusal.get().lsn == 0 {
                    refusal.at(moment.lsn)
                } else {
                    refusal
                };
                self.reply.refuse(at);
            }
        }
    }
}

fn body_of(hub: &RoleHub, seen: &Seen, asked: &Asked) -> Result<Body, Refusal> {
    let moment = seen.moment();
    match asked {
        Asked::Stat(request) => {
            read::answer_stat(seen.at()?, request).map(|entry| Body::Entry(Box::new(entry)))
        }
        Asked::List(request) => {
            read::list(seen.at()?, request).map(|listing| Body::Listing(Box::new(listing)))
        }
        Asked::Resolve(_) => Ok(Body::Resolved(v1::Resolved {
            lsn: moment.lsn,
            log_time_us: moment.log_time_us,
            now_us: hub.expiry.without_jump(&hub.env, seen.now_us),
        })),
        Asked::Settings(_) => read::settings(seen.at_cluster()?)
            .map(Body::Settings)
            .map_err(view_failed),
        Asked::SettingHistory(request) => read::setting_history(seen.at_cluster()?, request)
            .map(Body::SettingHistory)
            .map_err(view_failed),
        Asked::Voids(request) => read::voids(&seen.snapshot, request)
            .map(Body::Voids)
            .map_err(view_failed),
        Asked::Checkpoints(request) => state::checkpoints::page(&*seen.snapshot, request)
            .map(Body::Checkpoints)
            .map_err(view_failed),
        Asked::Space(request) => read::space(&*seen.snapshot, request)
            .map(|space| Body::Space(Box::new(space)))
            .map_err(view_failed),
        Asked::References(request) => {
            read::references(&seen.snapshot, request).map(Body::References)
        }
        Asked::Search(request) => {
            super::search::page(hub, seen.at()?, request).map(|found| Body::Found(Box::new(found)))
        }
        Asked::BranchChanges(request) => {
            read::branch_changes(seen.at()?, request).map(Body::BranchChanges)
        }
        Asked::Known(request) => read::known(&seen.snapshot, request).map(Body::Known),
        Asked::Groups(request) => groups(hub, seen, &request.groups).map(Body::Placement),
        Asked::Shards(_) => sharding::list(&*seen.snapshot, &hub.members())
            .map(|list| Body::Shards(Box::new(list)))
            .map_err(view_failed),
        Asked::Digest(_) => Ok(Body::Digest(v1::DigestAnswer {
            lsn: seen.snapshot.stamp.lsn,
            digest: seen.snapshot.stamp.digest,
            refolded: false,
        })),
        _ => Err(Refusal::new(
            Code::Invalid,
            "the request is not valid",
            "it is not a read",
        )),
    }
}

fn groups(hub: &RoleHub, seen: &Seen, ids: &[u64]) -> Result<v1::Placement, Refusal> {
    let mut groups = Vec::with_capacity(ids.len());
    for id in ids {
        let group = state::group(&*seen.snapshot, *id).map_err(view_failed)?;
        let unknown = || {
            Refusal::new(
                Code::NotFound,
                format!("group {id}"),
                "there is no such group",
            )
        };
        groups.push(group.ok_or_else(unknown)?);
    }
    let units = Units::new(&hub.members()).of(&groups);
    Ok(v1::Placement {
        groups,
        units,
        ..v1::Placement::default()
    })
}

fn view_of(asked: &Asked) -> v1::View {
    let view = match asked {
        Asked::Stat(request) => request.view,
        Asked::List(request) => request.view,
        Asked::Objects(request) => request.view,
        Asked::Search(request) => request.view,
        Asked::PathHistory(request) => request.view,
        Asked::Resolve(request) => request.view,
        Asked::Settings(request) => request.view,
        Asked::SettingHistory(request) => request.view,
        Asked::Voids(request) => Some(v1::View {
            view: Some(Wanted::AtLeastLsn(request.until_lsn.saturating_sub(1))),
        }),
        Asked::BranchChanges(request) => Some(v1::View {
            view: Some(Wanted::AtLsn(request.lsn)),
        }),
        Asked::Known(request) => Some(v1::View {
            view: Some(Wanted::AtLeastLsn(request.at_least_lsn)),
        }),
        // No other kind of read has this view, so reads of digests form their own group.
        Asked::Digest(_) => Some(v1::View {
            view: Some(Wanted::AtLeastLsn(u64::MAX)),
        }),
        _ => None,
    };
    view.unwrap_or_default()
}

/// Serves a change that needs the past. That is read here, and the loop only plans (FOLD-P5).
pub(crate) async fn read_source(hub: Arc<RoleHub>, arrival: Arrival) {
    let Arrival {
        work: Work::Mutate { request, slot, .. },
        caller,
        waiter: Some(waiter),
    } = arrival
    else {
        return;
    };
    // FOLD-S3: an earlier attempt may have taken effect, so a refusal must also be recorded in the slot.
    let source = earlier_of(&hub, &request, &caller, hub.time_at(waiter.deadline_us)).await;
    let work = Work::Mutate {
        request,
        source: Some(source.map(Box::new)),
        slot,
    };
    let arrival = Arrival {
        work,
        caller,
        waiter: Some(waiter),
    };
    let _ = hub.arrivals.send(vec![arrival]).await; // the loop ended, and the reply reports it
}

async fn earlier_of(
    hub: &Arc<RoleHub>,
    request: &v1::Mutate,
    caller: &Caller,
    deadline: Instant,
) -> Result<Earlier, Refusal> {
    let read = async {
        match request.op.clone() {
            Some(Change::Undo(op)) => super::undo::steps(hub, op, caller).await,
            Some(Change::RestoreEntry(op)) => {
                super::undo::restored(hub, op, caller, deadline).await
            }
            Some(Change::MergeEntry(op)) => super::undo::merged(hub, op, caller, deadline).await,
            Some(Change::Copy(copy)) => {
                let source = source_of(hub, copy, caller, deadline).await?;
                Ok(Earlier::Copy(Box::new(source)))
            }
            _ => Err(Refusal::new(
                Code::Invalid,
                "a mutation",
                "it needs no past",
            )),
        }
    };
    let wait = deadline.saturating_duration_since(hub.env.now());
    let read = hub.env.timeout(wait, Box::pin(read)).await;
    read.unwrap_or_else(|_| Err(too_late()))
}

async fn source_of(
    hub: &Arc<RoleHub>,
    copy: v1::Copy,
    caller: &Caller,
    deadline: Instant,
) -> Result<CopySource, Refusal> {
    let view = copy.from_view.unwrap_or_default();
    let seen = hub.seen(&view, deadline).await?;
    let from = copy.from.unwrap_or_default();
    if caller.restricted().is_some() {
        Box::pin(permitted::check_source(hub, &seen, caller, &from)).await?;
    }
    let read = hub.read_entries(move || CopySource::read(seen.at()?, &from));
    read.await?
}

/// Returns whether a change reads another state than the current one.
pub(crate) fn needs_past(request: &v1::Mutate) -> bool {
    match &request.op {
        Some(Change::Undo(_) | Change::RestoreEntry(_) | Change::MergeEntry(_)) => true,
        Some(Change::Copy(copy)) => {
            let view = copy.from_view.and_then(|view| view.view);
            !matches!(view, None | Some(Wanted::Linearizable(_)))
        }
        _ => false,
    }
}

pub(super) fn too_late() -> Refusal {
    Refusal::new(
        Code::Unavailable,
        "the read took too long",
        "the state asked for was not folded by the deadline",
    )
}

pub(crate) fn waiter(hub: &RoleHub, reply: Reply, deadline: Instant) -> Option<Waiter> {
    Some(Waiter {
        trace: reply.trace(),
        requester: Requester::Stream(reply),
        deadline_us: hub.us_at(deadline),
    })
}
