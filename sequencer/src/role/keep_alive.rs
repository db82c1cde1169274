//! KeepAlive: receives the beats of a process, and sends it the list of members whenever that changes (LOG-D5).
use super::relay::{Offer, Relay};
use super::{SequencerRole, ended};
use crate::board::{Board, Seen};
use crate::membership::pulses::SILENCE_US;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, Requests};
use dfs_wire::{Code, Refusal, v1};
use futures::stream::{self, StreamExt};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// The news that wait for one member: the time, and a table behind it.
const NEWS_QUEUED: usize = 2;

impl SequencerRole {
    pub(super) async fn keep_process_alive(
        &self,
        caller: &Caller,
        mut beats: Requests<v1::Beat>,
    ) -> Result<Answers<v1::Members>, Refusal> {
        let Some(mut first) = beats.next().await else {
            return Err(Refusal::new(
                Code::Invalid,
                "keep-alive",
                "the stream ended before the first heartbeat",
            ));
        };
        let node = first.node_id;
        let members = self.board.watch_members();
        let (sender, news) = mpsc::channel(NEWS_QUEUED);
        let mut relay = Relay::new(self.config.gate.as_ref(), caller, sender);
        let offer = Offer::take(&mut first);
        let stream = self.leading("keep-alive", |seen| {
            admit(seen, &first)?;
            let member = seen.order.members.get(&node);
            if member.is_none_or(|member| member.roles.is_empty()) {
                relay = None; // a client may register and send beats, too
            }
            let stream = seen.next_stream();
            heard(&self.board, seen, first, stream);
            Ok(stream)
        })?;
        if let Some(relay) = &mut relay {
            // If the stream must end, the next beat ends it.
            relay.exchange(&self.board, offer);
        }
        // The answers end together with the listener, so that an old incarnation learns that it was replaced.
        let (open, closed) = watch::channel(());
        let board = self.board.clone();
        self.env.spawn("sequencer-keep-alive", async move {
            listen(&board, node, stream, beats, relay).await;
            drop(open);
        });
        self.wait_for_others().await;
        Ok(answers(self.board.clone(), members, news, closed))
    }

    /// LOG-D5: a new leader lists each member as gone until it hears it. After a transfer nothing has failed, so the first
    /// list waits for the others. Otherwise a replica would campaign against a healthy primary.
    async fn wait_for_others(&self) {
        let transferred_at = *self.transferred_at.lock();
        let silence = Duration::from_micros(SILENCE_US);
        let Some(left) = transferred_at.and_then(|at| silence.checked_sub(self.env.now() - at))
        else {
            return;
        };
        let is_missing = |it: &v1::Member| it.gone && !it.removed && it.is_materializer();
        let mut members = self.board.watch_members();
        let all_heard = members.wait_for(|list| !list.members.iter().any(is_missing));
        let _late = self.env.timeout(left, all_heard).await.is_err();
    }
}

/// Accepts only the registered incarnation, because an older one is gone for ever. The build must also understand the
/// cluster's format.
fn admit(seen: &Seen, beat: &v1::Beat) -> Result<(), Refusal> {
    let member = seen.order.members.get(&beat.node_id);
    if member.is_some_and(|member| member.incarnation == beat.incarnation) {
        return seen.order.admit_build(beat.node_id, beat.format);
    }
    let (why, advice) = match member {
        Some(member) if member.removed => (
            "it was removed from the cluster".to_owned(),
            "Stop this process",
        ),
        Some(member) => (
            format!(
                "another process, at {}, has registered as this node",
                member.address
            ),
            "Two processes use copies of one data directory. Stop both, and start only one again",
        ),
        None => (
            "it has not registered since its last start".to_owned(),
            "Restart this process",
        ),
    };
    let what = format!("node {}", beat.node_id);
    Err(Refusal::new(Code::Mismatch, what, why).advice(advice))
}

fn heard(board: &Board, seen: &mut Seen, beat: v1::Beat, stream: u64) {
    let resting = !seen.memory.pulses.any_beating();
    if seen.memory.pulses.beat(beat, stream, board.now_us()) {
        board.tell_members(seen);
    }
    if resting {
        board.members_returned.notify_one();
    }
    // Reads the clock here, so that it is compared even while no caller asks for the time.
    board.clock_us(seen);
}

async fn listen(
    board: &Arc<Board>,
    node: u64,
    stream: u64,
    mut beats: Requests<v1::Beat>,
    mut relay: Option<Relay>,
) {
    while let Some(mut beat) = beats.next().await {
        let offer = Offer::take(&mut beat);
        let goes_on = board.with(|seen| {
            let admitted = seen.leads && beat.node_id == node && admit(seen, &beat).is_ok();
            if admitted {
                heard(board, seen, beat, stream);
            }
            admitted
        });
        if !goes_on || relay.as_mut().is_some_and(|it| !it.exchange(board, offer)) {
            break;
        }
    }
    board.with(|seen| {
        if seen.memory.pulses.broke(node, stream) {
            board.tell_members(seen);
        }
    });
}

/// Sends the current members, and then every change and all news, until the listener has ended.
fn answers(
    board: Arc<Board>,
    mut members: watch::Receiver<Arc<v1::Members>>,
    news: mpsc::Receiver<v1::AccessNews>,
    closed: watch::Receiver<()>,
) -> Answers<v1::Members> {
    members.mark_changed();
    let sources = (members, news, closed);
    let changes = stream::unfold(sources, |(mut members, mut news, mut closed)| async move {
        let heard = tokio::select! {
            biased;
            Some(heard) = news.recv() => Some(heard),
            changed = members.changed() => changed.ok().map(|()| None)?,
            _ = closed.changed() => return None,
        };
        let next = match heard {
            Some(heard) => v1::Members {
                access_news: Some(Box::new(heard)),
                ..v1::Members::default()
            },
            None => members.borrow_and_update().as_ref().clone(),
        };
        Some((Ok(next), (members, news, closed)))
    });
    changes
        // A voter that no longer leads has forgotten all beats, and would list every member as gone.
        .take_while(move |_| std::future::ready(board.with(|seen| seen.leads)))
        .chain(stream::once(async { Err(ended("keep-alive")) }))
        .boxed()
}
