//! Searches for the LSNs of own records whose cuts were missed. It reads the stamps of units, and never delays the
//! stream of cuts.
use std::collections::BTreeMap;
use std::sync::Arc;

use dfs_wire::{Code, Refusal, v1};

use super::hub::CutHub;
use super::lane::Lane;
use super::reader::Reader;
use super::retry;
use crate::appender::FramePlace;
use crate::follower::Follower;
use crate::shared_log::{Event, Follow, Lsn};

/// Cuts of a lane that arrive during the search: some seconds of a busy lane. Beyond that, the stream starts again,
/// and its Base reports all of them at once.
const LATER_MAX: usize = 16_384;

/// The lanes of this process for which cuts are missing.
#[derive(Default)]
pub(super) struct Finding {
    lanes: BTreeMap<u64, Behind>,
    /// The search covers the LSNs in [from, to).
    from: Lsn,
    to: Lsn,
    /// Counts the searches. A later search takes over the lanes of an earlier one.
    round: u64,
}

struct Behind {
    lane: Arc<Lane>,
    /// Later cuts of the lane. They apply once the missing ones are found.
    later: Vec<(v1::CutLane, FramePlace)>,
}

impl Finding {
    pub(super) fn holds(&self, lane: u64) -> bool {
        self.lanes.contains_key(&lane)
    }

    /// Starts a search for the cuts of these lanes in [from, to), together with the lanes of an earlier search.
    /// Returns the number of the search.
    pub(super) fn begin(&mut self, lanes: Vec<Arc<Lane>>, from: Lsn, to: Lsn) -> u64 {
        let earliest = if self.lanes.is_empty() {
            from
        } else {
            self.from.min(from)
        };
        (self.from, self.to, self.round) = (earliest, to, self.round + 1);
        // These cuts are below the new `to`, so the search will find them.
        self.lanes.values_mut().for_each(|held| held.later.clear());
        for lane in lanes {
            let later = Vec::new();
            self.lanes.insert(lane.id(), Behind { lane, later });
        }
        self.round
    }

    pub(super) fn has_room(&self, lane: u64) -> bool {
        let held = self.lanes.get(&lane);
        held.is_none_or(|held| held.later.len() < LATER_MAX)
    }

    pub(super) fn cut(&mut self, run: v1::CutLane, place: FramePlace) {
        if let Some(held) = self.lanes.get_mut(&run.lane) {
            held.later.push((run, place));
        }
    }
}

impl Behind {
    /// All earlier cuts are found, so the later ones apply now.
    fn catch_up(self, hub: &CutHub) {
        for (run, place) in self.later {
            match self.lane.cut(&run, place) {
                Some(settled) => self.lane.answer(settled),
                None => hub.forget_lane(self.lane.id()),
            }
        }
    }
}

/// Searches until everything is found, a later search takes over, or the log reports that the records are lost.
pub(super) async fn run(hub: Arc<CutHub>, round: u64) {
    let searched = search(&hub, round).await;
    if let Err(refusal) = searched {
        if refusal.code() == Code::Trimmed {
            tracing::warn!(%refusal, "the log was trimmed before this process learned the LSNs of its records");
        } else {
            tracing::error!(%refusal, "records of this process have LSNs, but no log unit returns them");
        }
        for held in hub.with_finding(|finding| finding.take_all(round)) {
            held.lane.lose(&refusal);
            hub.forget_lane(held.lane.id());
        }
        return;
    }
    // While these cuts are applied, the stream of cuts may deliver more.
    while let Some(lanes) = hub.with_finding(|finding| finding.take_later(round)) {
        lanes.into_iter().for_each(|held| held.catch_up(&hub));
    }
}

async fn search(hub: &Arc<CutHub>, round: u64) -> Result<(), Refusal> {
    let (from, to) = hub.with_finding(|finding| (finding.from, finding.to));
    let mut follower = follow(hub, from);
    let mut failures = 0;
    while hub.with_finding(|finding| finding.round == round) {
        let batch = match follower.next().await {
            Ok(batch) => batch,
            Err(refusal) if !refusal.is_retryable() => return Err(refusal),
            Err(_) => {
                failures += 1;
                hub.env.sleep(retry::pause(failures)).await;
                follower = follow(hub, from); // repeats earlier results, which does no harm
                continue;
            }
        };
        for event in batch.events {
            match event {
                Event::Frame(at) if at.first_lsn < to => {
                    let id = at.frame.header.lane;
                    let lane = hub.with_finding(|finding| finding.lane(round, id));
                    lane.into_iter().for_each(|lane| lane.found(&at));
                }
                Event::Through { lsn, .. } if lsn + 1 >= to => return Ok(()),
                _ => {}
            }
        }
    }
    Ok(())
}

fn follow(hub: &Arc<CutHub>, from: Lsn) -> Follower {
    let what = Follow {
        tags: Vec::new(),
        own: false,
    };
    Follower::new(Reader::new(hub.clone(), from, u64::MAX, what))
}

impl Finding {
    fn lane(&self, round: u64, id: u64) -> Option<Arc<Lane>> {
        let held = self.lanes.get(&id).filter(|_| self.round == round)?;
        Some(held.lane.clone())
    }

    fn take_all(&mut self, round: u64) -> Vec<Behind> {
        if self.round != round {
            return Vec::new();
        }
        std::mem::take(&mut self.lanes).into_values().collect()
    }

    /// Returns the later cuts of the lanes. Lanes without any are removed in the same step, so no cut can be missed
    /// in between. `None` if nothing is left to do.
    fn take_later(&mut self, round: u64) -> Option<Vec<Behind>> {
        if self.round != round {
            return None;
        }
        self.lanes.retain(|_, held| !held.later.is_empty());
        if self.lanes.is_empty() {
            return None;
        }
        let said = self.lanes.values_mut().map(|held| Behind {
            lane: held.lane.clone(),
            later: std::mem::take(&mut held.later),
        });
        Some(said.collect())
    }
}
