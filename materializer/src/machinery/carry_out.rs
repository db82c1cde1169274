//! Carries out the actions that the rules of the shard request. An action that takes time runs as a task, which sends
//! its result to the loop as a command.
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_wire::Refusal;

use super::config::TURN;
use super::hub::{Command, RoleHub, Standing};
use super::lanes::NewRecord;
use super::open::view_failed;
use super::requester::Requester;
use super::shard_loop::ShardLoop;
use super::slices::{ask, reading};
use super::{campaigns, notes, refold, snapshots};
use crate::shard::{Action, Input, Task};
use crate::slices::Fetch;
use crate::state::values::AgreedValue;

impl ShardLoop {
    /// Returns the result if the shard needs it before anything else.
    pub(super) fn carry_out(&mut self, action: Action<Requester>) -> Option<Input<Requester>> {
        let hub = &self.hub;
        match action {
            Action::Answer(requester, outcome) => requester.tell(outcome),
            Action::Append {
                lane,
                beside,
                op,
                is_awaited,
                draft,
            } => {
                let record = NewRecord {
                    lane,
                    beside,
                    draft,
                };
                let appended = match op {
                    Some((id, trace)) => self.traces.append(&mut self.lanes, id, trace, record),
                    None => self.lanes.append(record, is_awaited),
                };
                return Some(Input::Appended(appended));
            }
            Action::CloseLane(lane) => self.lanes.close(lane),
            Action::ForgetLane(lane) => self.lanes.forget(lane),
            Action::Stand(standing) => {
                let halted = hub.standing.load().halted.clone();
                hub.standing.store(Arc::new(Standing {
                    role: standing.role,
                    term: standing.term,
                    halted,
                }));
            }
            Action::StepDown(stepped_down) => {
                hub.stepped_down.store(stepped_down, Ordering::Relaxed);
            }
            Action::TrustStore => hub.handover.stop_waiting(),
            Action::SettingsChanged { lsn } => hub.settings_lsn.store(lsn, Ordering::Relaxed),
            Action::Doubt(doubt) => hub.published.set_doubt(doubt),
            Action::GiveUp(suspect) => {
                self.gave_up = true;
                hub.suspect_state(suspect);
            }
            Action::Proved => hub.end_suspicion(),
            Action::Trace(id, step) => self.traces.step(id, step, self.heard),
            Action::Say(note) => notes::write(note),
            Action::Begin(task) => self.begin(task),
        }
        None
    }

    fn begin(&self, task: Task) {
        let hub = self.hub.clone();
        match task {
            Task::OpenLane(claim) => {
                self.spawn("campaign", campaigns::prepare(hub, claim, self.rank));
            }
            Task::OpenDigestLane => self.spawn("digest lane", open_digest_lane(hub)),
            Task::AskEnd { round } => self.spawn("end", ask_end(hub, round)),
            Task::Fetch(wanted) => self.spawn("fetch", fetch(hub, wanted)),
            Task::Rest { us } => self.spawn("rest", rest(hub, us)),
            Task::Probe(ticket) => self.spawn("probe", campaigns::probe(hub, ticket)),
            Task::Refold { lsn, agreed } => {
                self.spawn("refold aside", refold_aside(hub, lsn, agreed));
            }
            Task::TakeSnapshot {
                folded,
                frees,
                keeps_log,
            } => {
                let folded = reading::patient(&hub, folded.part());
                self.spawn(
                    "take snapshot",
                    snapshots::take(hub, folded, frees, keeps_log),
                );
            }
            Task::RegisterSnapshot { taken, keeps_log } => {
                self.spawn(
                    "register snapshot",
                    snapshots::register(hub, taken, keeps_log),
                );
            }
        }
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.hub.env.spawn(name, task);
    }
}

async fn open_digest_lane(hub: Arc<RoleHub>) {
    let lane = hub.log.appender(hub.owner).await.ok().map(Box::new);
    let _ = hub.commands.send(Command::DigestLane(lane)).await; // the loop ended
}

/// Asks for the end of the log until there is an answer, because refusals wait for it (FOLD-P3).
async fn ask_end(hub: Arc<RoleHub>, round: u64) {
    loop {
        match hub.end().await {
            Ok(end) => {
                let next_lsn = end.next_lsn;
                let command = Command::Ended { round, next_lsn };
                let _ = hub.commands.send(command).await; // the loop ended
                return;
            }
            Err(_) => hub.env.sleep(TURN).await,
        }
    }
}

async fn fetch(hub: Arc<RoleHub>, fetch: Fetch) {
    let outcome = ask::all_confirmed(&hub, &fetch.wanted)
        .await
        .map_err(view_failed);
    let _ = hub.commands.send(Command::Fetched(fetch, outcome)).await; // the loop ended
}

async fn rest(hub: Arc<RoleHub>, us: u64) {
    hub.env.sleep(Duration::from_micros(us)).await;
    let _ = hub.commands.send(Command::Rested).await; // the loop ended
}

async fn refold_aside(hub: Arc<RoleHub>, lsn: u64, agreed: AgreedValue) {
    let outcome: Result<u64, Refusal> = refold::aside(&hub, lsn, agreed).await;
    let _ = hub.commands.send(Command::Refolded { lsn, outcome }).await; // the loop ended
}
