//! Serves the stream of one cache: takes its watches, and sends their notices (FOLD-R9).
use std::sync::Arc;
use std::time::Duration;

use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, Requests};
use dfs_wire::limits::{NAME_BYTES_MAX, WATCH_STEPS_MAX};
use dfs_wire::v1::view::View as Wanted;
use dfs_wire::v1::{NoticeKind, WatchAction};
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use tokio::sync::mpsc;

use super::hub::RoleHub;
use super::open::view_failed;
use super::watched::Share;
use super::{pushed, store_call};
use crate::failure::stopped;
use crate::permit::{self, Who};
use crate::read::Watches;
use crate::slices::read_each;
use crate::view::Snapshot;

/// The time between two signs of life. The state that each one names is at most as old.
const BEAT_US: u64 = 1_000_000;
/// The most requests that are handled together, and so share one `End`. They are all in memory.
const REQUESTS_AT_ONCE: usize = 8;

struct Watching {
    hub: Arc<RoleHub>,
    caller: Caller,
    watches: Watches,
    share: Share,
    news: mpsc::Sender<v1::WatchNews>,
}

pub(super) fn open(
    hub: &Arc<RoleHub>,
    caller: &Caller,
    requests: Requests<v1::WatchRequest>,
) -> Result<Answers<v1::WatchNews>, Refusal> {
    let work = |news| run(hub.clone(), caller.clone(), requests, news);
    pushed::start(hub, caller, "watch", work)
}

async fn run(
    hub: Arc<RoleHub>,
    caller: Caller,
    mut requests: Requests<v1::WatchRequest>,
    news: mpsc::Sender<v1::WatchNews>,
) -> Result<(), Refusal> {
    let Some(first) = requests.next().await else {
        return Ok(());
    };
    let mut watching = Watching {
        hub: hub.clone(),
        caller,
        watches: Watches::new(first.tree),
        share: Share::new(hub.watched.clone()),
        news,
    };
    let mut requests = requests.ready_chunks(REQUESTS_AT_ONCE);
    let (mut asked, mut due) = (vec![first], hub.env.now());
    loop {
        let is_due = hub.env.now() >= due;
        watching.turn(asked, is_due).await?;
        if is_due {
            due = hub.env.now() + Duration::from_micros(BEAT_US);
        }
        let next_lsn = watching.watches.lsn() + 1;
        asked = tokio::select! {
            biased;
            more = requests.next() => match more {
                Some(more) => more,
                None => return Ok(()),
            },
            waited = pushed::await_record(&hub, next_lsn, due) => waited.map(|()| Vec::new())?,
        };
    }
}

impl Watching {
    /// Handles the new changes, and then the requests. `is_due`: the client needs a sign of life.
    async fn turn(&mut self, asked: Vec<v1::WatchRequest>, is_due: bool) -> Result<(), Refusal> {
        asked.iter().try_for_each(check)?;
        let catch_up = asked.iter().map(|it| it.catch_up).max().unwrap_or(0);
        if catch_up > 0 {
            pushed::state(&self.hub, Wanted::Linearizable(true)).await?;
        } else if is_due {
            // A replica that is cut off from the log must not go on sending signs of life.
            pushed::state(&self.hub, Wanted::BoundedUs(BEAT_US)).await?;
        }
        // The client may have its answers from a replica that is ahead of this one.
        let steps = asked.iter().flat_map(|it| &it.steps);
        let seen_lsn = steps.map(|step| step.seen_lsn).max().unwrap_or(0);
        let folded = pushed::state(&self.hub, Wanted::AtLeastLsn(seen_lsn));
        let last_lsn = folded.await?.moment().lsn;
        self.renew()?;
        loop {
            self.watches.advance(&self.hub.watched.recent(), last_lsn);
            if self.watches.lsn() >= last_lsn {
                break;
            }
            self.send(0).await?;
        }
        for request in self.permitted(asked).await? {
            if self.watches.is_full() {
                self.send(0).await?;
            }
            self.watches
                .apply(&self.hub.watched.recent(), &request.steps);
        }
        self.share.limit(&mut self.watches);
        if is_due || catch_up > 0 || self.watches.has_news() {
            self.send(catch_up).await?;
        }
        Ok(())
    }

    /// FOLD-M7: other groups or another role can change every answer, without a change of any file.
    fn renew(&mut self) -> Result<(), Refusal> {
        let renewed = self.caller.renewed()?;
        if renewed.verified().map(|it| &it.user) != self.caller.verified().map(|it| &it.user) {
            self.watches.forget();
        }
        self.caller = renewed;
        Ok(())
    }

    /// Checks all requests in a single call. Their fetches then delay the next sign of life by about a second at most.
    async fn permitted(
        &mut self,
        mut asked: Vec<v1::WatchRequest>,
    ) -> Result<Vec<v1::WatchRequest>, Refusal> {
        if self.caller.restricted().is_none() || asked.iter().all(|it| it.steps.is_empty()) {
            return Ok(asked);
        }
        let snapshot = pushed::state(&self.hub, Wanted::AtLeastLsn(0))
            .await?
            .snapshot;
        let (caller, tree) = (self.caller.clone(), self.watches.tree());
        let checked = self.hub.read_entries(move || {
            keep_permitted(&snapshot, &caller, tree, &mut asked);
            asked
        });
        checked.await
    }

    async fn send(&mut self, caught_up: u64) -> Result<(), Refusal> {
        let mut notices = self.watches.take_notices();
        let has_names = notices.iter().any(|it| it.kind() == NoticeKind::Name);
        if has_names && self.caller.restricted().is_some() {
            let snapshot = pushed::state(&self.hub, Wanted::AtLeastLsn(0))
                .await?
                .snapshot;
            let (caller, tree) = (self.caller.clone(), self.watches.tree());
            let checked = self.hub.on_store(move || {
                let who = Who::of(&caller).expect("only restricted users are checked");
                permit::hide_names(&snapshot, who, tree, &mut notices);
                notices
            });
            notices = checked.await?;
        }
        let news = v1::WatchNews {
            caught_up,
            ..self.watches.news(notices)
        };
        self.news.send(news).await.map_err(|_| stopped())
    }
}

/// Sets the LSN of each watch to 0 that the user may not have, or whose entry other stores do not return in time. Its notice
/// then says nothing about the inode.
fn keep_permitted(snapshot: &Snapshot, caller: &Caller, tree: u64, asked: &mut [v1::WatchRequest]) {
    let steps = asked.iter_mut().flat_map(|it| &mut it.steps);
    let mut steps = Vec::from_iter(steps.filter(|it| it.action() != WatchAction::End));
    let with_callers = steps.iter_mut().map(|step| {
        let grants = std::mem::take(&mut step.grants);
        (
            caller.of_request(&v1::Request {
                grants,
                ..v1::Request::default()
            }),
            &**step,
        )
    });
    let checked = read_each(snapshot, with_callers, |state, (caller, step)| {
        let may = || Who::of(caller).is_some_and(|who| permit::may_watch(state, who, tree, step));
        store_call::checked(may).map_err(view_failed)
    });
    let allowed = Vec::from_iter(checked.map(|(_, may)| may.unwrap_or(false)));
    for (place, step) in steps.into_iter().enumerate() {
        if allowed.get(place) != Some(&true) {
            step.seen_lsn = 0;
        }
    }
}

fn check(request: &v1::WatchRequest) -> Result<(), Refusal> {
    let steps = &request.steps;
    let why = if steps.len() > WATCH_STEPS_MAX {
        format!("it has more than {WATCH_STEPS_MAX} steps")
    } else if steps.iter().any(|it| it.name.len() > NAME_BYTES_MAX) {
        format!("a name has more than {NAME_BYTES_MAX} bytes")
    } else if steps
        .iter()
        .any(|it| it.action() == WatchAction::Unspecified)
    {
        "a step has no action that this build knows".to_owned()
    } else {
        return Ok(());
    };
    Err(Refusal::new(Code::Invalid, "the request is not valid", why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alone::Alone;
    use crate::permit::tests::commands::{change, gate, user};
    use crate::slices::counted::{distant, round_trips};
    use dfs_wire::format::FORMAT;

    #[test]
    fn watches_are_checked_together_and_late_ones_count_as_forbidden() {
        let mut alone = Alone::in_format(FORMAT);
        alone.act(change("mkdir /open 755")).unwrap();
        alone.act(change("mkdir /shut 700")).unwrap();
        let steps = (0..300).map(|file| {
            let path = format!("/{}/{}", ["open", "shut"][file % 2], file * 77 % 300);
            let seen_lsn = alone.act(change(&format!("put {path}"))).unwrap();
            let v1::Entry {
                inode,
                parent,
                name,
                ..
            } = alone.stat(&path).unwrap();
            let action = WatchAction::Inode.into();
            v1::WatchStep {
                action,
                inode,
                parent,
                name,
                seen_lsn,
                ..v1::WatchStep::default()
            }
        });
        let request = v1::WatchRequest {
            steps: steps.collect(),
            ..v1::WatchRequest::default()
        };
        let bob = user(&gate(dfs_env::Env::real()), "bob");
        let allowed = |state: &Snapshot| {
            let mut asked = [request.clone()];
            keep_permitted(state, &bob, 0, &mut asked);
            Vec::from_iter((0..300).filter(|it| asked[0].steps[*it].seen_lsn > 0))
        };
        let (places, trips) = round_trips(alone.snapshot(), allowed);
        assert_eq!(places, Vec::from_iter((0..300).step_by(2)));
        assert!(trips <= 12, "{trips}");
        assert_eq!(allowed(&distant(alone.snapshot())), [0]);
    }
}
