//! Applies a mutation exactly once: in one slot, with as many attempts as needed (FOLD-S3).

use std::sync::Arc;
use std::time::Duration;

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::time::Instant;

use super::journal::step_of;
use super::slots::Slot;
use super::{Fate, Fresh, Grant, Opened, Sent, Session, Slots};
use crate::acting::act_for;
use crate::dialog::{Dialog, Failed, Pauses, Retried, Route, asks_again, kind_of, silent};
use crate::entry::Committed;

/// The number of attempts whose answers are still accepted: as many as a long fail-over needs.
const ATTEMPTS_HEARD_MAX: usize = 16;
/// The attempts of the process that began a mutation stay below this number.
const ATTEMPTS_OF_SUCCESSOR: u32 = 1 << 30;
/// After this many changes of its route, a mutation stays with the primary of the cluster, which can plan everything.
const DETOURS_MAX: u32 = 3;
/// The primary of a shard is not asked for this time after it has failed, which is as long as a restart takes.
const AVOIDED_FOR: Duration = Duration::from_millis(500);
/// The same after it has not answered at all, because each further try would cost a whole timeout.
const SILENT_AVOIDED_FOR: Duration = Duration::from_secs(10);

const STORE_AGAIN: &str = "Send these bytes again. They were discarded because the client was stopped or cut off for too \
                           long, and this change was not made";

impl Session {
    /// `what` names the object in refusals made here. With `only`, the mutation is never sent in another session.
    pub(crate) async fn mutate(
        &self,
        what: &(dyn std::fmt::Display + Sync),
        mutate: v1::Mutate,
        only: Option<u64>,
    ) -> Result<Committed, Refusal> {
        let op = Op::Mutate(Box::new(mutate));
        let span = self.dialog.step("fs.mutate");
        if span.is_kept() {
            span.set("kind", kind_of(&op));
            span.set("path", what);
        }
        span.covers(Box::pin(self.mutate_once(what, op, only)))
            .await
    }

    async fn mutate_once(
        &self,
        what: &(dyn std::fmt::Display + Sync),
        mut op: Op,
        only: Option<u64>,
    ) -> Result<Committed, Refusal> {
        let mut deadline = self.dialog.deadline();
        let noted = self.journal.as_ref().map(|it| (it, step_of(&op)));
        match noted.as_ref().map(|(journal, step)| journal.recall(step)) {
            Some(Fate::Made(committed)) => return Ok(committed),
            Some(Fate::Unknown) => return Err(unknown(what, &op, &silent("the primary"))),
            Some(Fate::NotMade) | None => {}
        }
        // A journal needs the id of the session before the change is sent.
        let may_open = only.is_none() && noted.is_none();
        let mut grant = match self.unopened_grant().filter(|_| may_open) {
            Some(grant) => grant,
            None => self.grant(deadline).await?,
        };
        loop {
            if let Some(session) = only.filter(|only| *only != grant.session) {
                return Err(ended(what, session));
            }
            let is_lock = sets_lock(&op);
            if is_lock && grant.session != 0 && !grant.slots.unanswered_locks().is_empty() {
                act_for(None, Box::pin(self.settle_locks(&grant, deadline))).await?;
                grant = self.newest_of(&grant);
            }
            let mut mutation = self.begin(&grant, op, deadline).await?;
            mutation.slot.has_unanswered_lock = is_lock;
            let (session, slot, seq) = (grant.session, mutation.slot.slot, mutation.slot.seq);
            if let Some((journal, step)) = &noted {
                journal.sending(Sent { session, slot, seq }, step);
            }
            let outcome = mutation.run(self, grant).await;
            mutation.slot.has_unanswered_lock &= matches!(outcome, Outcome::Unknown(_));
            if let Some((journal, _)) = &noted {
                journal.answered(Sent { session, slot, seq }, outcome.fate());
            }
            if mutation.unopened.is_some() && matches!(outcome, Outcome::Committed(_)) {
                self.opened(mutation.opened.take());
            }
            match outcome {
                Outcome::Committed(committed) => return Ok(committed),
                Outcome::Refused(refusal) => return Err(refusal),
                Outcome::Unknown(why) => return Err(unknown(what, &mutation.op, &why)),
                // No attempt was accepted, so the mutation is sent again under a new session.
                Outcome::SessionGone(generation, refusal) => {
                    deadline = mutation.deadline;
                    grant = Box::pin(self.newer_than(generation, deadline)).await?;
                    if mutation.unopened.is_none() && grant.nonce == mutation.nonce {
                        // The missing session is another one: the session under which the extents were stored
                        // (FOLD-S4).
                        return Err(refusal.advice(STORE_AGAIN));
                    }
                    op = mutation.op;
                }
            }
        }
    }

    /// Sends one more attempt of a mutation, without an operation. It gets the result of an earlier attempt if there is
    /// one. Otherwise its refusal is recorded in the slot, so that earlier attempts can no longer take effect (FOLD-S3).
    pub(crate) async fn fate_of(&self, sent: Sent) -> Result<Fate, Refusal> {
        let deadline = self.dialog.deadline();
        let grant = match self.grant(deadline).await {
            Ok(grant) if grant.session == sent.session => grant,
            Err(refusal) if !self.has_ended(sent.session) => return Err(refusal),
            _ => return Ok(Fate::Unknown),
        };
        let mut mutation = self.begin_empty(&grant, sent, deadline).await?;
        match mutation.run(self, grant).await {
            Outcome::Refused(refusal) if asks_again(refusal.code()) => Err(refusal),
            // These answers may not come from the slot.
            Outcome::Refused(refusal) if may_precede_slot(refusal.code()) => Ok(Fate::Unknown),
            Outcome::SessionGone(..) => Ok(Fate::Unknown),
            outcome => Ok(outcome.fate()),
        }
    }

    /// Sends an empty attempt in the slot of each lock or unlock that got no answer. Slots have no common order, so it
    /// could otherwise take effect after a later one (FOLD-N6).
    async fn settle_locks(&self, grant: &Grant, deadline: Instant) -> Result<(), Refusal> {
        let mut last_attempt = grant.slots.settling.lock().await;
        let session = grant.session;
        for (slot, seq) in grant.slots.unanswered_locks() {
            if self.has_ended(session) {
                break;
            }
            let sent = Sent { session, slot, seq };
            let mut mutation = self.begin_empty(grant, sent, deadline).await?;
            mutation.attempt = mutation.attempt.max(*last_attempt);
            let outcome = mutation.run(self, self.newest_of(grant)).await;
            *last_attempt = mutation.attempt;
            if let Outcome::Refused(why) | Outcome::Unknown(why) = outcome {
                if asks_again(why.code()) {
                    return Err(why);
                }
                if may_precede_slot(why.code()) {
                    continue; // the request of the caller reports this fault
                }
            }
            grant.slots.note_settled(slot, seq);
        }
        Ok(())
    }

    /// Returns the newest grant of the same session. An older one may name a silent primary, which costs a whole timeout.
    fn newest_of(&self, grant: &Grant) -> Grant {
        match &self.state.borrow().granted {
            Some(Ok(newest)) if newest.session == grant.session => newest.clone(),
            _ => grant.clone(),
        }
    }

    async fn begin_empty(
        &self,
        grant: &Grant,
        sent: Sent,
        deadline: Instant,
    ) -> Result<Mutation, Refusal> {
        let mut grant = grant.clone();
        grant.slots = Slots::of(sent.slot..sent.slot + 1, sent.seq.saturating_sub(1));
        let empty = Op::Mutate(Box::default());
        let mut mutation = self.begin(&grant, empty, deadline).await?;
        mutation.attempt = ATTEMPTS_OF_SUCCESSOR;
        Ok(mutation)
    }

    async fn begin(&self, grant: &Grant, op: Op, deadline: Instant) -> Result<Mutation, Refusal> {
        let Some(slot) = self.dialog.within(deadline, grant.slots.take()).await else {
            let why = "too many earlier changes of this client are not finished yet";
            return Err(Refusal::new(Code::Unavailable, "the change", why));
        };
        let route = match grant.session {
            0 => Route::PrimaryOnly,
            _ => self.dialog.routes.first(&op, || self.dialog.env.now()),
        };
        Ok(Mutation {
            route,
            detours: 0,
            redirect: None,
            dialog: self.dialog.clone(),
            fresh: self.fresh.clone(),
            op,
            slot: slot?,
            nonce: grant.nonce,
            unopened: (grant.session == 0).then(|| v1::Newcomer::new(grant.nonce, grant.term)),
            opened: None,
            attempt: 0,
            deadline,
            was_stopped: false,
            heard: FuturesUnordered::new(),
            sent: 0,
            unanswered: false,
            pauses: Pauses::default(),
            retried: Retried::default(),
        })
    }
}

enum Outcome {
    Committed(Committed),
    /// The mutation was not applied, and will not be.
    Refused(Refusal),
    Unknown(Refusal),
    /// The session of this grant is gone, and no attempt can have been accepted.
    SessionGone(u64, Refusal),
}

impl Outcome {
    fn fate(&self) -> Fate {
        match self {
            Outcome::Committed(committed) => Fate::Made(*committed),
            Outcome::Unknown(_) => Fate::Unknown,
            Outcome::Refused(_) | Outcome::SessionGone(..) => Fate::NotMade,
        }
    }
}

/// An attempt that was answered or has failed.
struct Heard {
    attempt: u32,
    sent: Instant,
    primary: String,
    answered: Result<v1::Answer, Failed>,
}

struct Mutation {
    /// The target of the next attempt.
    route: Route,
    detours: u32,
    /// The answer to the last attempt, if it was a redirect.
    redirect: Option<Box<v1::Redirect>>,
    dialog: Arc<Dialog>,
    fresh: Arc<Fresh>,
    op: Op,
    slot: Slot,
    nonce: u128,
    /// Set if the mutation began before the session was open: then all of its attempts name the nonce instead.
    unopened: Option<v1::Newcomer>,
    /// The session that the mutation has opened, if the answer names it.
    opened: Option<Opened>,
    attempt: u32,
    deadline: Instant,
    /// The deadline was renewed after a stop of this process, which is done once.
    was_stopped: bool,
    heard: FuturesUnordered<BoxFuture<'static, Heard>>,
    /// The number of attempts that may have arrived.
    sent: u32,
    /// At least one of them was not answered.
    unanswered: bool,
    pauses: Pauses,
    retried: Retried,
}

impl Mutation {
    async fn run(&mut self, session: &Session, mut grant: Grant) -> Outcome {
        loop {
            self.allow_for_stop();
            let address = self.send(&grant);
            let refusal = match self.listen(&address).await {
                Ok(committed) => return Outcome::Committed(committed),
                Err(refusal) => refusal,
            };
            let code = refusal.code();
            self.allow_for_stop();
            if self.reroute(code) && !self.dialog.left(self.deadline).is_zero() {
                continue;
            }
            if code == Code::SessionGone {
                let is_not_made = refusal.state_cause() == v1::StateCause::NotMade;
                return match self.may_have_happened() && !is_not_made {
                    true => Outcome::Unknown(refusal),
                    false => Outcome::SessionGone(grant.generation, refusal),
                };
            }
            if may_precede_slot(code) {
                return self.give_up(refusal); // this says nothing about earlier attempts
            }
            if !asks_again(code) {
                // This is final even if earlier attempts are unanswered: the refusal is recorded in the slot, so the
                // primary drops those attempts if they arrive late.
                return Outcome::Refused(refusal);
            }
            self.unanswered |= code == Code::TimedOut;
            let is_led = code == Code::Moved && self.unopened.is_some() && self.sent == 1;
            if !is_led && !self.pauses.pause(&self.dialog.env, self.deadline).await {
                return self.give_up(self.retried.why(&self.dialog, refusal));
            }
            if code != Code::Busy && code != Code::Void {
                // Late answers wait for the grant. Otherwise a lock could be reported although its session has ended.
                grant = match Box::pin(session.after(&grant, &refusal, self.deadline)).await {
                    Ok(newer) if newer.nonce == self.nonce || self.unopened.is_some() => newer,
                    // FOLD-S1: the session has ended, but its results are kept.
                    Ok(newer) if self.may_have_happened() => Grant {
                        session: grant.session,
                        ..newer
                    },
                    Ok(newer) => return Outcome::SessionGone(newer.generation - 1, refusal),
                    Err(refusal) => return self.give_up(refusal),
                };
            }
        }
    }

    fn allow_for_stop(&mut self) {
        if !self.was_stopped
            && let Some(deadline) = self.dialog.after_stop(self.deadline)
        {
            (self.deadline, self.was_stopped) = (deadline, true);
        }
    }

    /// Chooses another primary after a redirect, or after the primary of a shard has failed (FOLD-L9). Returns true if the
    /// next attempt needs neither a pause nor a new grant.
    fn reroute(&mut self, code: Code) -> bool {
        let (routes, now) = (&self.dialog.routes, self.dialog.env.now());
        let has_failed = code != Code::Busy && (asks_again(code) || code == Code::Mismatch);
        let route = match (self.redirect.take(), &self.route) {
            (Some(redirect), _) => routes.follow(&self.op, *redirect, now),
            (None, Route::Shard { id, .. }) if code == Code::Moved => {
                routes.forget(*id);
                Route::Primary
            }
            (None, Route::Shard { address, .. }) if has_failed => {
                let is_silent = code == Code::TimedOut;
                self.unanswered |= is_silent;
                let avoided_for = if is_silent {
                    SILENT_AVOIDED_FOR
                } else {
                    AVOIDED_FOR
                };
                routes.avoid(address, now + avoided_for);
                Route::PrimaryOnly
            }
            (None, _) => return false,
        };
        self.detours += 1;
        self.route = match self.detours < DETOURS_MAX {
            true => route,
            false => Route::PrimaryOnly,
        };
        self.detours <= DETOURS_MAX
    }

    fn give_up(&self, refusal: Refusal) -> Outcome {
        match self.may_have_happened() {
            true => Outcome::Unknown(refusal),
            false => Outcome::Refused(refusal),
        }
    }

    /// Returns false if every attempt that arrived was refused.
    fn may_have_happened(&self) -> bool {
        self.unanswered || !self.heard.is_empty()
    }

    /// Sends a new attempt, under the term by which it is routed. Returns the address that it is sent to.
    fn send(&mut self, grant: &Grant) -> String {
        self.attempt += 1;
        self.sent += 1;
        let attempt = self.attempt;
        let (shard, term, primary) = match &self.route {
            Route::Shard { id, address } => (*id, self.dialog.newest.lsn(), address.clone()),
            Route::Primary | Route::PrimaryOnly => {
                (CONTROL_SHARD, grant.term, grant.primary.clone())
            }
        };
        let slot = v1::SlotUse {
            session: match self.unopened {
                Some(_) => 0,
                None => grant.session,
            },
            shard,
            slot: self.slot.slot,
            seq: self.slot.seq,
            attempt,
            term,
            newcomer: self.unopened,
            follows_redirects: self.route != Route::PrimaryOnly,
        };
        let (dialog, op, deadline) = (self.dialog.clone(), self.op.clone(), self.deadline);
        if self.heard.len() >= ATTEMPTS_HEARD_MAX {
            self.unanswered = true;
            self.heard.clear();
        }
        let address = primary.clone();
        self.heard.push(Box::pin(async move {
            let sent = dialog.env.now();
            let answered = dialog.ask_at(&primary, op, Some(slot), deadline).await;
            Heard {
                attempt,
                sent,
                primary,
                answered,
            }
        }));
        address
    }

    /// Waits until the last attempt is answered, or any attempt reports success. If an attempt is silent for too
    /// long, returns, but still accepts its answer later.
    async fn listen(&mut self, address: &str) -> Result<Committed, Refusal> {
        let (dialog, now) = (self.dialog.clone(), self.dialog.env.now());
        let left = self.deadline.saturating_duration_since(now);
        let left = match self.route {
            // The other half is for the primary of the cluster (FOLD-L9).
            Route::Shard { .. } => left / 2,
            Route::Primary | Route::PrimaryOnly => left,
        };
        let patience = dialog.config.attempt_timeout.min(left);
        let listened = dialog.answer_of(address, now, patience, async {
            while let Some(heard) = self.heard.next().await {
                let attempt = heard.attempt;
                let outcome = self.weigh(heard);
                if outcome.is_ok() || attempt == self.attempt {
                    return outcome;
                }
            }
            Err(Refusal::new(
                Code::Unavailable,
                "the primary",
                "the request was not sent",
            ))
        });
        let silent = || Refusal::new(Code::TimedOut, "the primary", "it does not answer in time");
        listened.await.unwrap_or_else(|| Err(silent()))
    }

    fn weigh(&mut self, heard: Heard) -> Result<Committed, Refusal> {
        let sent = heard.sent;
        let answer = match heard.answered {
            Ok(answer) => answer,
            Err(Failed::NotSent(refusal)) => {
                self.sent -= 1;
                return Err(again_later(refusal));
            }
            Err(Failed::Unanswered(refusal)) => {
                self.unanswered = true;
                return Err(again_later(refusal));
            }
        };
        let done = match answer.body {
            Some(Body::Done(done)) => done,
            Some(Body::Begun(begun)) => {
                self.opened = begun.session.map(|granted| Opened {
                    nonce: self.nonce,
                    granted,
                    settings_lsn: answer.settings_lsn,
                    primary: heard.primary,
                });
                begun.done.unwrap_or_default()
            }
            Some(Body::Redirect(redirect)) => {
                if heard.attempt == self.attempt {
                    self.redirect = Some(redirect);
                }
                let why = "another materializer is the primary of its shard";
                return Err(Refusal::new(Code::Moved, "the change", why));
            }
            Some(Body::Refusal(refusal)) => {
                let refusal = self.retried.refused(&self.dialog, refusal);
                // A final refusal comes from the primary. Other refusals may come from any member on the way to it.
                if !asks_again(refusal.code()) && !may_precede_slot(refusal.code()) {
                    self.fresh.heard(sent, answer.settings_lsn);
                }
                return Err(refusal);
            }
            _ => return Err(crate::ops::unexpected_answer("a mutation")),
        };
        self.fresh.heard(sent, answer.settings_lsn);
        Ok(Committed {
            lsn: answer.lsn,
            log_time_us: answer.log_time_us,
            inode: done.inode,
            entries: done.entries,
            has_operation: done.has_operation,
            undo_outcome: done.undo_outcome(),
        })
    }
}

fn sets_lock(op: &Op) -> bool {
    matches!(op, Op::Mutate(it) if matches!(it.op, Some(v1::mutate::Op::SetLock(_))))
}

/// Returns whether the refusal came before the request was read, from the server at that address. A retry does not
/// help.
fn is_of_connection(code: Code) -> bool {
    matches!(code, Code::Mismatch | Code::Denied)
}

/// Returns whether a final refusal may come from a node that has not looked into the slot, as one does that cannot read
/// the log.
fn may_precede_slot(code: Code) -> bool {
    is_of_connection(code) || matches!(code, Code::Lost | Code::Corrupt | Code::LogWentBack)
}

/// Turns the error of a broken stream into a refusal that allows a retry: it says nothing about this request.
fn again_later(refusal: Refusal) -> Refusal {
    if asks_again(refusal.code()) || is_of_connection(refusal.code()) {
        return refusal;
    }
    Refusal::new(Code::Unavailable, "the primary", refusal.to_string())
}

fn ended(what: &(dyn std::fmt::Display + Sync), session: u64) -> Refusal {
    let why = format!("session {session} has ended with its locks, so the change was not made");
    let advice = "Take the locks again, and read the file before you change it";
    Refusal::new(Code::SessionGone, what.to_string(), why).advice(advice)
}

fn unknown(what: &(dyn std::fmt::Display + Sync), op: &Op, why: &Refusal) -> Refusal {
    let why = format!("there was no answer in time ({why}); the change may still happen");
    let advice = match command_that_shows(op) {
        Some(command) => format!("Check with dfsctl {command} whether it was done before you repeat it"),
        None if is_repeatable(op) => "When the cluster answers, run the command again; it leaves out what is done. In place of a duration, name the LSN that was printed".into(),
        None => "Check with dfsctl stat whether it was done before you repeat it; dfsctl put and dfsctl sync can simply be run again".into(),
    };
    Refusal::new(Code::TimedOut, what.to_string(), why).advice(advice)
}

/// Returns true for a step of an undo, a restore or a merge.
fn is_repeatable(op: &Op) -> bool {
    use v1::mutate::Op::{MergeEntry, RestoreEntry, Undo};
    matches!(op, Op::Mutate(it) if matches!(it.op, Some(Undo(_) | RestoreEntry(_) | MergeEntry(_))))
}

/// Returns `None` for a change of files.
fn command_that_shows(op: &Op) -> Option<&'static str> {
    use v1::mutate::Op as Change;
    let Op::Mutate(mutate) = op else {
        return None;
    };
    match mutate.op.as_ref()? {
        Change::ChangePin(_) => Some("pin list"),
        Change::SetSettings(_) => Some("config history"),
        Change::ChangeAccess(_) => Some("audit"),
        Change::ChangeShards(_) => Some("shard list"),
        Change::Convert(_) | Change::ConvertCold(_) | Change::CancelJob(_) => Some("job list"),
        _ => None,
    }
}
