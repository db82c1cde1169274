//! Reads a piece from one of the whole copies of its extent. If the answer is late, asks another unit as well: the first
//! answer counts, and the other load is cancelled.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use dfs_wire::v1::UnitState;
use dfs_wire::{Refusal, v1};
use futures::FutureExt;
use futures::future::BoxFuture;

use crate::extents::Shared;
use crate::failures::{Failures, Unserved};
use crate::health::Standing;
use crate::lateness::is_link_full;
use crate::load::{Arrived, Loaded, Piece, load_from};
use crate::placement::Holders;

/// Returns exactly the bytes of `piece`. `refresh`: the list of holders is fresh.
pub(crate) async fn load(
    shared: &Shared,
    piece: &Piece,
    holders: Holders,
    refresh: bool,
) -> Result<Vec<Bytes>, Unserved> {
    let all_listed = holders.units.len() == holders.group.unit_ids.len();
    let mut failures = Failures::default();
    let mut members = shared.health.order(holders.units, &piece.extent);
    members.retain(|member| {
        let is_dead = refresh && member.state() == UnitState::Dead;
        if is_dead {
            failures.dead(member.unit_id);
        }
        !is_dead
    });
    let mut asking = Asking {
        shared,
        piece,
        members: members.into(),
        asked: Vec::new(),
        patience: shared.health.late_after(piece.length),
        is_link_full: false,
    };
    while asking.go_on() {
        let (patience, next) = (asking.patience, poll_fn(|cx| asking.poll_answer(cx)));
        match shared.alarm.within(patience, next).await {
            Some((_, Ok(loaded))) => return Ok(loaded.bytes),
            Some((member, Err(refusal))) => {
                shared.health.refused(member.unit_id, &refusal);
                failures.add(&member, refusal);
                asking.start_next(None);
            }
            None => asking.on_late(),
        }
    }
    Err(failures.unserved(piece, all_listed))
}

/// A load that is under way.
struct Asked<'a> {
    member: v1::UnitRef,
    /// The member's standing when it was asked.
    standing: Standing,
    arrived: Arrived,
    /// The parts that had arrived when the current wait began.
    parts_before: u32,
    load: BoxFuture<'a, Result<Loaded, Refusal>>,
}

struct Asking<'a> {
    shared: &'a Shared,
    piece: &'a Piece,
    /// The members that can still be asked.
    members: VecDeque<v1::UnitRef>,
    asked: Vec<Asked<'a>>,
    /// How long to wait for an answer before another member is asked.
    patience: Duration,
    /// Set when several members have sent through a whole wait. From then on, only a failure starts another load.
    is_link_full: bool,
}

impl Asking<'_> {
    /// Returns whether an answer is under way, after asking the next member if there is none.
    fn go_on(&mut self) -> bool {
        if self.asked.is_empty() {
            self.start_next(None);
        }
        !self.asked.is_empty()
    }

    /// `late`: the unit in whose place this one is asked.
    fn start_next(&mut self, late: Option<u64>) {
        let Some(member) = self.members.pop_front() else {
            return;
        };
        let (shared, piece, arrived) = (self.shared, self.piece, Arrived::default());
        self.asked.push(Asked {
            member: member.clone(),
            standing: shared.health.standing(&member),
            arrived: arrived.clone(),
            parts_before: 0,
            load: Box::pin(async move { load_from(shared, &member, piece, late, arrived).await }),
        });
    }

    fn poll_answer(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<(v1::UnitRef, Result<Loaded, Refusal>)> {
        for index in 0..self.asked.len() {
            if let Poll::Ready(answer) = self.asked[index].load.poll_unpin(cx) {
                return Poll::Ready((self.asked.remove(index).member, answer));
            }
        }
        Poll::Pending
    }

    fn on_late(&mut self) {
        let sending = self.asked.iter().filter(|it| it.arrived.has_begun());
        self.is_link_full |= is_link_full(sending.count(), self.patience);
        if self.is_link_full {
            self.keep_fastest();
        } else {
            self.patience *= 2;
            self.ask_further();
        }
        for asked in &mut self.asked {
            asked.parts_before = asked.arrived.data_parts();
        }
    }

    /// Cancels the other loads as soon as one has moved. Their members are asked again if it fails.
    fn keep_fastest(&mut self) {
        let gained = |it: &Asked<'_>| it.arrived.data_parts() - it.parts_before;
        self.asked.sort_by_cached_key(|it| Reverse(gained(it)));
        if self.asked.first().is_some_and(|it| gained(it) > 0) {
            self.members
                .extend(self.asked.drain(1..).map(|it| it.member));
        }
    }

    /// Asks another member beside the late one, if there is a request to spare.
    fn ask_further(&mut self) {
        let (Some(late), Some(next)) = (self.asked.last(), self.members.front()) else {
            return;
        };
        // On a full link, a second load would only delay the first.
        if !self.shared.loads.has_room(next.unit_id, self.piece.length) {
            return;
        }
        let health = &self.shared.health;
        if health.has_turned_slow(&late.member, late.standing, next) || health.may_ask_further(1) {
            self.start_next(Some(late.member.unit_id));
        }
    }
}
