//! Asks all live units for their status from time to time, and lets their scrubs follow the pause of `job/scrub`.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::jobs::Kind;
use dfs_wire::{Refusal, v1};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// How often the units are asked. Filling one percent of a disk takes longer.
const ASK_EVERY: Duration = Duration::from_secs(10);
/// If a unit has not answered within this time, no group begins to move.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// The answers of units, by their ids.
pub(super) type Statuses = BTreeMap<u64, v1::UnitStatusAnswer>;

pub(super) struct Polling {
    env: Env,
    connector: Arc<dyn Connector>,
    ask_again: Instant,
    sender: mpsc::Sender<Statuses>,
    answers: mpsc::Receiver<Statuses>,
    /// The last scrub of each unit that has answered.
    pub(super) scrubs: Vec<v1::ScrubPass>,
}

impl Polling {
    pub(super) fn new(env: &Env, connector: &Arc<dyn Connector>) -> Polling {
        let (sender, answers) = mpsc::channel(1);
        Polling {
            env: env.clone(),
            connector: connector.clone(),
            ask_again: env.now(),
            sender,
            answers,
            scrubs: Vec::new(),
        }
    }

    /// Lets the next turn ask the units.
    pub(super) fn hurry(&mut self) {
        self.ask_again = self.env.now();
    }

    /// Asks the units if it is time. Returns answers that have arrived since the last turn.
    pub(super) fn turn(
        &mut self,
        members: &v1::Members,
        settings: &v1::Settings,
    ) -> Option<Statuses> {
        let now = self.env.now();
        if now >= self.ask_again {
            self.ask_again = now + ASK_EVERY;
            self.ask(members, settings);
        }
        let statuses = self.answers.try_recv().ok()?;
        let scrubs = statuses.values();
        let scrubs = scrubs.filter_map(|status| status.extent_scrub.as_ref()?.pass);
        self.scrubs = scrubs.collect();
        Some(statuses)
    }

    /// Asks the units for their status, and tells those that do not know it yet whether scrubs are paused.
    fn ask(&self, members: &v1::Members, settings: &v1::Settings) {
        let is_paused = Kind::Scrub.is_paused(settings);
        let units = members.units.iter().filter(|unit| unit.live).cloned();
        let (env, connector, tell) = (
            self.env.clone(),
            self.connector.clone(),
            self.sender.clone(),
        );
        let asked = units.map(move |unit| {
            let (env, connector) = (env.clone(), connector.clone());
            async move {
                let unit_id = unit.unit_id;
                let status = async {
                    let role = connector.unit(unit_id, &unit.address).await?;
                    let status = role.status(v1::UnitStatusRequest { unit_id }).await?;
                    let scrub = status.extent_scrub.as_ref();
                    if scrub.is_some_and(|scrub| scrub.paused) != is_paused {
                        let order = match is_paused {
                            true => v1::ScrubOrder::Pause,
                            false => v1::ScrubOrder::Resume,
                        };
                        let order = order.into();
                        let request = v1::ScrubRequest { unit_id, order };
                        let _ = role.scrub_extents(Caller::own(), request).await; // the next question repeats it
                    }
                    Ok::<_, Refusal>(status)
                };
                let status = env.timeout(ANSWER_WAIT, status).await.ok()?.ok()?;
                Some((unit_id, status))
            }
        });
        let asked: Vec<_> = asked.collect();
        self.env.spawn("ask for space", async move {
            let answers = futures::future::join_all(asked).await;
            let _ = tell.try_send(answers.into_iter().flatten().collect()); // the last answers were not read yet
        });
    }
}
