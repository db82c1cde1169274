//! Tracks which members beat and which are gone. This is only in the leader's memory, and never Raft state (LOG-D5).
use crate::membership::clocks::Clock;
use crate::order::Order;
use dfs_rpc::room::{has_spent_reserve, takes_extents};
use dfs_wire::v1;
use std::collections::BTreeMap;

/// The time of silence after which a member is gone.
pub(crate) const SILENCE_US: u64 = 500_000;
/// If the leader did not run for this time, it cannot know which members were silent, and restarts all timers.
pub(crate) const STALL_US: u64 = 250_000;
/// Only wall clocks that were reported within this time count.
const CLOCK_US: u64 = 3_000_000;

#[derive(Debug, Default)]
pub(crate) struct Pulses {
    nodes: BTreeMap<u64, Pulse>,
}

#[derive(Debug)]
struct Pulse {
    /// The number of the newest keep-alive stream of the process.
    stream: u64,
    /// The stream is open and has not been silent for too long.
    beating: bool,
    heard_us: u64,
    beat: v1::Beat,
}

impl Pulses {
    /// Notes a beat of a registered incarnation. Returns true if the members must be informed: the node has returned,
    /// has given up a role, or the space of its store or of a unit has changed.
    pub(crate) fn beat(&mut self, beat: v1::Beat, stream: u64, now_us: u64) -> bool {
        let former = self.nodes.get(&beat.node_id);
        if former.is_some_and(|pulse| pulse.stream > stream) {
            return false; // this stream was replaced
        }
        let same = former.is_some_and(|former| {
            former.beating
                && former.beat.incarnation == beat.incarnation
                && former.beat.stepped_down == beat.stepped_down
                && former.beat.store_full == beat.store_full
                && room_of(&former.beat) == room_of(&beat)
        });
        let pulse = Pulse {
            stream,
            beating: true,
            heard_us: now_us,
            beat,
        };
        self.nodes.insert(pulse.beat.node_id, pulse);
        !same
    }

    /// Notes that a stream broke. Returns true if the member is gone because of this.
    pub(crate) fn broke(&mut self, node: u64, stream: u64) -> bool {
        let pulse = self
            .nodes
            .get_mut(&node)
            .filter(|pulse| pulse.stream == stream);
        pulse.is_some_and(|pulse| std::mem::take(&mut pulse.beating))
    }

    /// Marks silent members as gone. Returns true if there are any.
    pub(crate) fn silence(&mut self, now_us: u64) -> bool {
        let mut any = false;
        for pulse in self.nodes.values_mut() {
            if pulse.beating && now_us.saturating_sub(pulse.heard_us) >= SILENCE_US {
                pulse.beating = false;
                any = true;
            }
        }
        any
    }

    /// Restarts the timers of all members that were beating, because the leader itself was paused.
    pub(crate) fn restart(&mut self, now_us: u64) {
        for pulse in self.nodes.values_mut().filter(|pulse| pulse.beating) {
            pulse.heard_us = now_us;
        }
    }

    pub(crate) fn is_beating(&self, order: &Order, node: u64) -> bool {
        let registered = order.members.get(&node).map(|member| member.incarnation);
        let pulse = self.nodes.get(&node).filter(|pulse| pulse.beating);
        pulse.is_some_and(|pulse| Some(pulse.beat.incarnation) == registered)
    }

    pub(crate) fn any_beating(&self) -> bool {
        self.nodes.values().any(|pulse| pulse.beating)
    }

    /// Returns the last beat of the registered incarnation, even if it no longer beats.
    pub(crate) fn last_beat(&self, order: &Order, node: u64) -> Option<&v1::Beat> {
        let incarnation = order.members.get(&node)?.incarnation;
        let beat = &self.nodes.get(&node)?.beat;
        (beat.incarnation == incarnation).then_some(beat)
    }

    pub(crate) fn space(&self, order: &Order, node: u64, unit: u64) -> Option<&v1::UnitSpace> {
        self.last_beat(order, node)?
            .units
            .iter()
            .find(|space| space.unit_id == unit)
    }

    /// Returns the recently reported wall clocks, each extrapolated to the current moment.
    pub(crate) fn clocks(&self, now_us: u64) -> Vec<Clock> {
        let since = |pulse: &Pulse| now_us.saturating_sub(pulse.heard_us);
        let late = self.nodes.values();
        let late = late.filter(|pulse| pulse.beat.wall_us > 0 && since(pulse) <= CLOCK_US);
        let clock = |pulse: &Pulse| Clock {
            node: pulse.beat.node_id,
            machine: machine_of(&pulse.beat),
            wall_us: pulse.beat.wall_us.saturating_add(since(pulse)),
        };
        late.map(clock).collect()
    }
}

/// Returns the host in its address. A process without an address counts as its own machine.
fn machine_of(beat: &v1::Beat) -> String {
    match beat.address.rsplit_once(':') {
        Some((host, _)) => host.to_owned(),
        None => format!("node {}", beat.node_id),
    }
}

/// Everything about the space of a unit that affects where new files and lanes are placed, and what it accepts.
#[derive(PartialEq)]
struct Room {
    unit_id: u64,
    is_full: bool,
    takes_extents: bool,
    has_spent_reserve: bool,
}

fn room_of(beat: &v1::Beat) -> Vec<Room> {
    let room = |space: &v1::UnitSpace| Room {
        unit_id: space.unit_id,
        is_full: space.full,
        takes_extents: takes_extents(space.total_bytes, space.available_bytes),
        has_spent_reserve: has_spent_reserve(space.total_bytes, space.available_bytes),
    };
    beat.units.iter().map(room).collect()
}
