//! Reads a piece from one of the whole copies of its extent. If the answer is late, asks another unit as well: the first
//! answer counts, and the other load is cancelled.

use std::time::Duration;

use bytes::Bytes;
use dfs_wire::v1::UnitState;
use dfs_wire::{Refusal, v1};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;

use crate::extents::Shared;
use crate::failures::{Failures, Unserved};
use crate::health::Standing;
use crate::load::{Loaded, Piece, load_from};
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
        members: members.into_iter(),
        loading: FuturesUnordered::new(),
        last: None,
        patience: shared.health.late_after(piece.length),
    };
    while asking.go_on() {
        let next = asking.loading.next();
        match shared.alarm.within(asking.patience, next).await {
            Some(Some((_, Ok(loaded)))) => return Ok(loaded.bytes),
            Some(Some((member, Err(refusal)))) => {
                shared.health.refused(member.unit_id, &refusal);
                failures.add(&member, refusal);
                asking.start_next(None);
            }
            Some(None) => {}
            None => asking.ask_further(),
        }
    }
    Err(failures.unserved(piece, all_listed))
}

type Loading<'a> = BoxFuture<'a, (v1::UnitRef, Result<Loaded, Refusal>)>;

struct Asking<'a> {
    shared: &'a Shared,
    piece: &'a Piece,
    /// The members that were not asked yet.
    members: std::vec::IntoIter<v1::UnitRef>,
    loading: FuturesUnordered<Loading<'a>>,
    /// The member that was asked last, and its standing at that time.
    last: Option<(v1::UnitRef, Standing)>,
    /// How long to wait for an answer before another member is asked.
    patience: Duration,
}

impl<'a> Asking<'a> {
    /// Returns whether an answer is under way, after asking the next member if there is none.
    fn go_on(&mut self) -> bool {
        if self.loading.is_empty() {
            self.start_next(None);
        }
        !self.loading.is_empty()
    }

    /// `late`: the unit in whose place this one is asked.
    fn start_next(&mut self, late: Option<u64>) {
        let Some(member) = self.members.next() else {
            return;
        };
        let (shared, piece) = (self.shared, self.piece);
        self.last = Some((member.clone(), shared.health.standing(&member)));
        self.loading.push(Box::pin(async move {
            let loaded = load_from(shared, &member, piece, late).await;
            (member, loaded)
        }));
    }

    /// Asks another member beside the late one, if there is a request to spare.
    fn ask_further(&mut self) {
        self.patience *= 2;
        let (Some((late, standing)), Some(next)) = (&self.last, self.members.as_slice().first())
        else {
            return;
        };
        // On a full link, a second load would only delay the first.
        if !self.shared.loads.has_room(next.unit_id, self.piece.length) {
            return;
        }
        let (late, health) = (late.clone(), &self.shared.health);
        if health.has_turned_slow(&late, *standing, next) || health.may_ask_further(1) {
            self.start_next(Some(late.unit_id));
        }
    }
}
