//! Sends requests that change nothing. Another materializer is asked when one fails, or when it names the primary.
//!
//! The futures of rare steps are boxed, so that those of ordinary requests are small: they are moved several times.

use std::collections::BTreeSet;
use std::time::Duration;

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};
use tokio::time::Instant;

use super::attempts::Attempts;
use super::kinds::kind_of;
use super::newest::Floor;
use super::readers::is_look_up;
use super::silence::intended_wait;
use super::{Dialog, Pauses, Retried};

/// An ordinary attempt is given up after this many attempt timeouts, because the reads of a mount have no deadline.
const TIMEOUTS_MAX: u32 = 10;

/// How long one attempt may take.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Patience {
    /// Until the attempt timeout of the configuration. Then another replica is asked.
    OneAttempt,
    /// Until the deadline of the request or until the materializer is gone, because the answer takes long to compute.
    WholeRequest,
}

/// A read that may be sent several times.
struct Reading<'a> {
    attempts: Attempts<'a>,
    shard: u64,
    patience: Patience,
    deadline: Instant,
    floor: Floor,
    /// The materializer that gets the first attempt because the usual one is slow.
    reader: Option<String>,
    /// The time of the next attempt is noted. That of a later one is not, because it may get an earlier answer.
    is_timed: bool,
    retried: Retried,
    /// The materializers that lack a range of the log.
    lost_at: BTreeSet<String>,
}

/// The reason why an attempt has no answer.
enum Unanswered {
    /// Another attempt may be answered. The address is that of the materializer that was asked.
    Refused(Refusal, Option<String>),
    /// The attempt has used all the time of the request.
    TimeIsUp(Refusal),
}

impl Dialog {
    /// Returns the answer or the refusal of any replica that can serve the read within the configured time.
    pub(crate) async fn read(&self, op: Op) -> Result<v1::Answer, Refusal> {
        let span = self.step("fs.read");
        if span.is_kept() {
            span.set("kind", kind_of(&op));
        }
        span.covers(Box::pin(self.read_with(op, Patience::OneAttempt)))
            .await
    }

    /// Sends a read that may take long. One attempt may use all the time until the deadline.
    pub(crate) async fn read_patiently(&self, op: Op) -> Result<v1::Answer, Refusal> {
        self.read_with(op, Patience::WholeRequest).await
    }

    async fn read_with(&self, op: Op, patience: Patience) -> Result<v1::Answer, Refusal> {
        let (mut pauses, mut was_stopped) = (Pauses::default(), false);
        let mut reading = Reading {
            attempts: Attempts::default(),
            shard: CONTROL_SHARD,
            patience,
            deadline: self.deadline(),
            floor: self.newest.floor(&op, self.places.count()),
            reader: self.reader_for(&op),
            is_timed: is_look_up(&op),
            retried: Retried::default(),
            lost_at: BTreeSet::new(),
        };
        loop {
            let answered = self.read_once(op.clone(), &mut reading).await;
            if answered.is_err()
                && !was_stopped
                && let Some(deadline) = self.after_stop(reading.deadline)
            {
                (reading.deadline, was_stopped) = (deadline, true);
                continue;
            }
            let (refusal, address) = match answered {
                Ok(answer) => return Ok(answer),
                Err(Unanswered::Refused(refusal, address)) => (refusal, address),
                Err(Unanswered::TimeIsUp(refusal)) => return Err(refusal),
            };
            let again = asks_again(refusal.code())
                || Box::pin(self.lost_only_there(&refusal, address, &mut reading)).await;
            if !again {
                return Err(unanswered_read(refusal));
            }
            if !pauses.pause(&self.env, reading.deadline).await {
                return Err(unanswered_read(reading.retried.why(self, refusal)));
            }
        }
    }

    /// A materializer that lacks a range of the log refuses every read. Another one may have folded the range before
    /// it was lost. Returns true if there is another one that has not refused for this reason.
    async fn lost_only_there(
        &self,
        refusal: &Refusal,
        address: Option<String>,
        reading: &mut Reading<'_>,
    ) -> bool {
        let may_ask_others = lacks_log(refusal.code()) && reading.patience == Patience::OneAttempt;
        let Some(address) = address.filter(|_| may_ask_others) else {
            return false;
        };
        self.look_elsewhere(reading.shard, &address, refusal, reading.deadline)
            .await;
        reading.lost_at.insert(address);
        let next = self.places.known(reading.shard);
        // After a late refusal, the turn has passed the materializer whose answer is still to come.
        let mut others = next.iter().chain(reading.attempts.addresses());
        others.any(|it| !reading.lost_at.contains(it))
    }

    async fn read_once<'a>(
        &'a self,
        op: Op,
        reading: &mut Reading<'a>,
    ) -> Result<v1::Answer, Unanswered> {
        let (shard, patience, deadline) = (reading.shard, reading.patience, reading.deadline);
        let attempt = self.config.attempt_timeout.min(self.left(deadline));
        let limit = || match patience {
            Patience::OneAttempt => attempt,
            Patience::WholeRequest => self.left(deadline),
        };
        let (reader, is_timed) = (reading.reader.take(), std::mem::take(&mut reading.is_timed));
        let is_at_reader = reader.is_some();
        let address = match reader.or_else(|| self.places.known(shard)) {
            Some(address) => address,
            None => Box::pin(self.place_within(shard, limit(), patience)).await?,
        };
        let begun = self.env.now();
        let due = begun + intended_wait(&op);
        reading.attempts.add(self, &address, op, deadline);
        let asked = std::future::poll_fn(|cx| reading.attempts.poll_next(cx));
        let (address, answered) = match self.answer_of(&address, due, limit(), asked).await {
            Some((address, answered)) => (address, Some(answered)),
            None => (address, None),
        };
        reading.attempts.prune(self, self.oldest_attempt(patience));
        let answer = answered.as_ref().and_then(|it| it.as_ref().ok());
        if is_at_reader && !self.accept_from_reader(&address, answer, reading.floor.lsn) {
            return Err(Unanswered::Refused(silent(&address), None));
        }
        let refusal = match answered {
            Some(Ok(mut answer)) => match answer.body.take() {
                Some(Body::Refusal(refusal)) => reading.retried.refused(self, refusal),
                body if self.newest.admits(answer.lsn, &mut reading.floor) => {
                    let (answer, now) = (v1::Answer { body, ..answer }, self.env.now());
                    if is_timed
                        && let Some(faster) = self.note_look_up(address, begun..now, &answer)
                    {
                        Box::pin(self.move_reads(faster, now - begun, deadline)).await;
                    }
                    return Ok(answer);
                }
                _ => self.older(&address, answer.lsn, &reading.floor),
            },
            Some(Err(failed)) => failed.into_refusal(),
            None if patience == Patience::WholeRequest && self.left(deadline).is_zero() => {
                return Err(Unanswered::TimeIsUp(silent("the materializer")));
            }
            None => silent(&address),
        };
        if asks_again(refusal.code()) {
            Box::pin(self.look_elsewhere(shard, &address, &refusal, deadline)).await;
        }
        Err(Unanswered::Refused(refusal, Some(address)))
    }

    /// Returns the age up to which a late answer counts.
    fn oldest_attempt(&self, patience: Patience) -> Duration {
        match patience {
            Patience::OneAttempt => self.config.attempt_timeout.saturating_mul(TIMEOUTS_MAX),
            // A materializer that was only gone for a moment may be close to the end of its work.
            Patience::WholeRequest => Duration::MAX,
        }
    }

    /// Asks the sequencer for the materializers, and returns the address of one.
    async fn place_within(
        &self,
        shard: u64,
        limit: Duration,
        patience: Patience,
    ) -> Result<String, Unanswered> {
        match (self.env.timeout(limit, self.place(shard)).await, patience) {
            (Ok(placed), _) => placed.map_err(|refusal| Unanswered::Refused(refusal, None)),
            (Err(_), Patience::OneAttempt) => {
                Err(Unanswered::Refused(silent("the sequencer"), None))
            }
            (Err(_), Patience::WholeRequest) => Err(Unanswered::TimeIsUp(silent("the sequencer"))),
        }
    }

    /// Returns the refusal for an answer that is ignored because this client has seen a newer state.
    fn older(&self, address: &str, lsn: u64, floor: &Floor) -> Refusal {
        let (newest_lsn, older_answers) = (floor.lsn, self.newest.older_answers());
        tracing::info!(
            address,
            lsn,
            newest_lsn,
            older_answers,
            "an answer is older than an earlier one; asking again"
        );
        let why = format!(
            "it answered with the state at LSN {lsn}, which is older than LSN {newest_lsn} of an earlier answer"
        );
        Refusal::new(
            Code::Unavailable,
            format!("the materializer at {address}"),
            why,
        )
        .advice("Try again. If the cluster was rewound or has lost records, restart this client")
    }

    /// Chooses another member after a refusal that the other might not give.
    pub(crate) async fn look_elsewhere(
        &self,
        shard: u64,
        address: &str,
        refusal: &Refusal,
        deadline: Instant,
    ) {
        if refusal.code() == Code::Busy || refusal.code() == Code::Void {
            return; // this member is the right one
        }
        self.places.failed(address);
        self.places.heard_of(refusal.get().lsn);
        let primary = &refusal.get().primary;
        if refusal.code() == Code::Moved && !primary.is_empty() {
            self.places.set_primary(shard, primary);
            return;
        }
        let patience = self.config.attempt_timeout.min(self.left(deadline));
        let refreshed = self
            .env
            .timeout(patience, self.refresh_failed_places())
            .await;
        if let Ok(Err(refusal)) = refreshed {
            tracing::debug!(%refusal, "the sequencer did not send the list of members");
        }
    }
}

pub(crate) fn silent(who: &str) -> Refusal {
    let why = format!("{who} did not answer in time");
    Refusal::new(Code::Unavailable, "the file system does not answer", why)
}

/// Returns whether a refusal says nothing about the request itself, so that the request can be sent again.
pub(crate) fn asks_again(code: Code) -> bool {
    matches!(
        code,
        Code::Unavailable | Code::TimedOut | Code::Void | Code::Moved | Code::Busy | Code::NotYet
    )
}

/// Returns whether a materializer may refuse so because it lacks a range of the log.
pub(super) fn lacks_log(code: Code) -> bool {
    matches!(code, Code::Lost | Code::Corrupt)
}

/// Turns an unknown outcome into a plain failure: a read changes nothing, so its outcome is never in doubt.
fn unanswered_read(refusal: Refusal) -> Refusal {
    if refusal.code() != Code::TimedOut {
        return refusal;
    }
    let wire = refusal.into_wire();
    Refusal::new(Code::Unavailable, wire.what, wire.why)
}
