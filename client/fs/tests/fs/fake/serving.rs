//! A materializer for tests: takes requests from a stream, applies their fates, and answers in any order.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, Materializer, Requests};
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, v1};
use futures::stream::{self, StreamExt};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::slots::Seen;
use super::{Fate, INLINE_MAX, LEASE_US, State, address};

#[derive(Clone)]
pub(crate) struct Serving {
    pub(crate) env: Env,
    pub(crate) state: Arc<Mutex<State>>,
    pub(crate) index: usize,
}

type Out = mpsc::Sender<Result<v1::AnswerBatch, Refusal>>;

#[async_trait]
impl Materializer for Serving {
    async fn requests(
        &self,
        _: &Caller,
        mut batches: Requests<v1::RequestBatch>,
    ) -> Result<Answers<v1::AnswerBatch>, Refusal> {
        let (out, mut answers) = mpsc::channel(4096);
        let serving = self.clone();
        self.env.spawn("serve", async move {
            while let Some(batch) = batches.next().await {
                serving.state.lock().messages += 1;
                for request in batch.requests {
                    let (serving, out) = (serving.clone(), out.clone());
                    serving
                        .env
                        .clone()
                        .spawn("request", serving.fated(request, out));
                }
            }
        });
        Ok(stream::poll_fn(move |cx| answers.poll_recv(cx)).boxed())
    }

    async fn status(&self) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        *self.state.lock().requests.entry("status").or_default() += 1;
        Ok(v1::MaterializerStatusAnswer::default())
    }
}

impl Serving {
    fn fate(&self, request: &v1::Request) -> Option<Fate> {
        let mut state = self.state.lock();
        *state.requests.entry(name(request)).or_default() += 1;
        state.traces.push(request.trace);
        if state.silent[self.index] {
            return None;
        }
        let Some(used) = &request.slot else {
            return Some(state.fate_of_reads.unwrap_or(Fate::Serve));
        };
        state.slots.sending(used);
        if let Some(fate) = state.fates.pop_front() {
            return Some(fate);
        }
        Some(
            state
                .chance
                .as_mut()
                .map_or(Fate::Serve, |chance| chance.fate()),
        )
    }

    async fn fated(self, request: v1::Request, out: Out) {
        let Some(fate) = self.fate(&request) else {
            return;
        };
        let ms = Duration::from_millis;
        match fate {
            Fate::Serve => self.answer(request, &out).await,
            Fate::Drop => {}
            Fate::DropAnswer => drop(self.serve(request).await),
            Fate::Double(later) => {
                self.answer(request.clone(), &out).await;
                self.env.sleep(ms(later)).await;
                self.answer(request, &out).await;
            }
            Fate::Delay(later) => {
                self.env.sleep(ms(later)).await;
                self.answer(request, &out).await;
            }
            Fate::DelayAnswer(later) => {
                let answer = self.serve(request).await;
                self.env.sleep(ms(later)).await;
                send(answer, &out).await;
            }
            Fate::Break => broken(&out).await,
            Fate::BreakAnswer => {
                self.serve(request).await;
                broken(&out).await;
            }
            Fate::Refuse(code) => {
                let refusal = Refusal::new(code, "a mutation", "the fake refuses it");
                refuse(request.id, refusal, &out).await;
            }
            Fate::Freeze => {
                let refusal = Refusal::new(Code::Conflict, "a mutation", "its group is frozen");
                refuse(request.id, refusal.frozen_groups(vec![1]), &out).await;
            }
            Fate::ForgetSession => {
                self.state.lock().slots.open.clear();
                self.answer(request, &out).await;
            }
        }
    }

    async fn answer(&self, request: v1::Request, out: &Out) {
        let answer = self.serve(request).await;
        send(answer, out).await;
    }

    async fn serve(&self, request: v1::Request) -> Option<v1::Answer> {
        let id = request.id;
        let ill = self.state.lock().ill[self.index];
        let served = match request.op.expect("an op") {
            Op::Stat(_) | Op::Digest(_) if ill.is_some() => {
                let code = ill.unwrap_or_default();
                Err(Refusal::new(code, "log at LSN 7", "no copy has it"))
            }
            Op::Mutate(mutate) => {
                let used = request.slot.expect("mutations have a slot");
                self.mutate(used, *mutate).await?
            }
            op => self.read(op),
        };
        let (lsn, body) = match served {
            Ok(served) => served,
            Err(refusal) => (0, Body::Refusal(refusal.into_wire())),
        };
        let state = self.state.lock();
        Some(v1::Answer {
            settings_lsn: state.settings_lsn,
            log_time_us: if lsn == 0 { 0 } else { lsn + state.later_us },
            ..answer(id, lsn, body)
        })
    }

    async fn mutate(
        &self,
        mut used: v1::SlotUse,
        mutate: v1::Mutate,
    ) -> Option<Result<(u64, Body), Refusal>> {
        let takes = {
            let mut state = self.state.lock();
            state.mutating += 1;
            state.mutating_most = state.mutating_most.max(state.mutating);
            Duration::from_micros(state.mutation_takes_us)
        };
        if !takes.is_zero() {
            self.env.sleep(takes).await;
        }
        let mut state = self.state.lock();
        state.mutating -= 1;
        let is_routed = match used.newcomer {
            Some(_) => used.term >= state.term_lsn,
            None => used.term == state.term,
        };
        if state.primary != self.index || !is_routed {
            return Some(Err(moved(&state)));
        }
        let newcomer = used.newcomer;
        if let Some(newcomer) = newcomer {
            if newcomer.since_lsn < state.forgotten_lsn {
                let why = "it must be opened before the first change";
                return Some(Err(Refusal::new(Code::SessionGone, "the session", why)));
            }
            used.session = state.slots.open(newcomer.client_nonce());
        }
        let granted = newcomer.map(|_| granted(used.session, state.term));
        let body = |done| match granted {
            Some(session) => Body::Begun(v1::Begun {
                done: Some(done),
                session: Some(session),
            }),
            None => Body::Done(done),
        };
        match state.slots.look(&used) {
            Seen::Repeated => None,
            Seen::Refused(refusal) => Some(Err(refusal)),
            // As a slot has it: a retry does not learn which session its first attempt has opened.
            Seen::Done(lsn, done) => Some(Ok((lsn, Body::Done(done)))),
            Seen::New => Some(state.namespace.mutate(mutate).map(|done| {
                let lsn = state.namespace.lsn;
                state.slots.done(&used, lsn, done);
                (lsn, body(done))
            })),
        }
    }

    fn read(&self, op: Op) -> Result<(u64, Body), Refusal> {
        let mut state = self.state.lock();
        if matches!(op, Op::Stat(_) | Op::List(_))
            && let Some(first) = state.before_read.take()
        {
            first();
        }
        let past = resolved_lsn(&op);
        let lsn = past.unwrap_or(state.namespace.lsn - state.behind[self.index]);
        let body = match op {
            Op::Stat(stat) => Body::Entry(Box::new(state.namespace.stat(stat)?)),
            Op::List(list) => Body::Listing(Box::new(state.namespace.list(&list)?)),
            Op::Resolve(_) if lsn > state.namespace.lsn => {
                let code = match state.history.mirror {
                    Some(_) => Code::NotYet,
                    None => Code::Invalid,
                };
                return Err(Refusal::new(code, "a moment", "it is in the future"));
            }
            Op::Resolve(_) if past.is_some() && lsn < state.floor => {
                let why = "history goes back less far";
                return Err(Refusal::new(Code::Trimmed, "a moment", why));
            }
            Op::Resolve(_) => Body::Resolved(v1::Resolved {
                lsn,
                log_time_us: lsn,
                now_us: lsn,
            }),
            Op::Place(_) if state.no_place && state.primary != self.index => {
                return Err(moved(&state));
            }
            Op::Place(_) if state.no_place => {
                let why = "of 6 log units, 4 are live";
                return Err(Refusal::new(Code::Unavailable, "no place", why));
            }
            Op::Place(_) | Op::Groups(_) => Body::Placement(super::unit::placement()),
            Op::Digest(_) => Body::Digest(v1::DigestAnswer {
                lsn,
                ..Default::default()
            }),
            op if state.primary != self.index => {
                let _ = op;
                return Err(moved(&state));
            }
            Op::OpenSession(_) if state.full => {
                return Err(Refusal::new(Code::NoSpace, "a session", "the disk is full"));
            }
            Op::OpenSession(open) => {
                let session = state.slots.open(open.client_nonce);
                Body::Session(granted(session, state.term))
            }
            Op::KeepSession(keep) if state.slots.open.contains_key(&keep.session) => {
                state.slots.kept += 1;
                Body::Session(granted(keep.session, state.term))
            }
            Op::KeepSession(_) => {
                return Err(Refusal::new(
                    Code::SessionGone,
                    "a session",
                    "it has expired",
                ));
            }
            Op::CloseSession(close) => {
                state.slots.open.remove(&close.session);
                Body::Done(v1::Done::default())
            }
            other => panic!("{other:?}"),
        };
        Ok((lsn, body))
    }
}

fn name(request: &v1::Request) -> &'static str {
    match request.op {
        Some(Op::Stat(_)) => "stat",
        Some(Op::List(_)) => "list",
        Some(Op::OpenSession(_)) => "open",
        Some(Op::KeepSession(_)) => "keep",
        Some(Op::CloseSession(_)) => "close",
        Some(Op::Mutate(_)) => "mutate",
        Some(Op::Resolve(_)) => "resolve",
        _ => "other",
    }
}

fn granted(session: u64, term: u64) -> v1::SessionGranted {
    let settings = v1::Settings {
        inline_bytes_max: INLINE_MAX,
        ..v1::Settings::default()
    };
    v1::SessionGranted {
        session,
        shard: 0,
        term,
        lease_us: LEASE_US,
        slots: 64,
        settings: Some(settings),
    }
}

fn moved(state: &State) -> Refusal {
    Refusal::new(Code::Moved, "the shard", "another is primary")
        .primary(address(state.primary))
        .at(state.namespace.lsn)
}

fn answer(id: u64, lsn: u64, body: Body) -> v1::Answer {
    v1::Answer {
        id,
        lsn,
        log_time_us: lsn,
        body: Some(body),
        ..v1::Answer::default()
    }
}

async fn send(answer: Option<v1::Answer>, out: &Out) {
    if let Some(answer) = answer {
        let batch = v1::AnswerBatch {
            answers: vec![answer],
        };
        let _ = out.send(Ok(batch)).await;
    }
}

async fn refuse(id: u64, refusal: Refusal, out: &Out) {
    let body = Body::Refusal(refusal.into_wire());
    send(Some(answer(id, 0, body)), out).await;
}

async fn broken(out: &Out) {
    let refusal = Refusal::new(Code::Unavailable, "the stream", "it broke");
    let _ = out.send(Err(refusal)).await;
}

fn resolved_lsn(op: &Op) -> Option<u64> {
    let Op::Resolve(request) = op else {
        return None;
    };
    match request.view?.view? {
        v1::view::View::AtLsn(lsn) => Some(lsn),
        _ => None,
    }
}
