//! The board holds the applied order and the leader's memory under one lock, and the list of all listeners.
//!
//! Events are queued under the same lock under which they were applied. So there is no gap between Base and the next
//! event, and no listener learns of anything that is not applied (LOG-D4).
use crate::log_clock::{Heard, LogClock};
use crate::membership::absences::Absences;
use crate::membership::attendance::Attendance;
use crate::membership::holders::Census;
use crate::membership::holdings::Holdings;
use crate::membership::leaving::{Leaving, LeavingMember};
use crate::membership::placement::Sight;
use crate::membership::pulses::Pulses;
use crate::membership::strays::Strays;
use crate::membership::touched::Touched;
use crate::membership::watches::Watches;
use crate::order::command::{Command, Kind};
use crate::order::{Effects, Event, Order, Outcome};
use crate::traced::Traced;
use dfs_env::Env;
use dfs_wire::format::LONG_AWAY;
use dfs_wire::v1::UnitState;
use dfs_wire::{Refusal, v1};
use parking_lot::Mutex;
use prost::Message;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;

/// The number of events that are queued for one listener: about a second of cuts. A slower listener is disconnected
/// and subscribes again.
const EVENTS_QUEUED: usize = 1_024;

pub(crate) struct Board {
    env: Env,
    started: Instant,
    seen: Mutex<Seen>,
    members: watch::Sender<Arc<v1::Members>>,
    /// Notified when something may have advanced (LOG-D3).
    pub(crate) advanced: Notify,
    /// Notified when a member beats again after a time without any.
    pub(crate) members_returned: Notify,
    /// Notified when there are verdicts to propose.
    pub(crate) judged: Notify,
    /// Notified when the log has gone back: this voter must not cut (LOG-U9).
    pub(crate) halt_requested: Notify,
    /// Notified after a decision that is not a cut: units keep a copy of it.
    pub(crate) decided: Notify,
}

/// The state that decisions are based on.
#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) order: Order,
    pub(crate) memory: LeaderMemory,
    pub(crate) clock: LogClock,
    /// The newest cuts of open stripes, which a unit must have stamped to hold all of them.
    pub(crate) touched: Touched,
    /// Raft index of the last command that changed members or units, or that announced a removal.
    pub(crate) members_index: u64,
    /// True if this voter leads, and has applied everything from before its term.
    pub(crate) leads: bool,
    /// When `leads` changed last.
    pub(crate) leads_since_us: u64,
    /// True if everything that was durable here at the start is applied. Before that, the order may be older than what
    /// others have already learned from it.
    pub(crate) recovered: bool,
    /// LOG-U9: the reason why this voter does not lead until a person has checked it and started it again.
    pub(crate) went_back: Option<Refusal>,
    /// It went back because the units hold more of the log.
    pub(crate) units_hold_more: bool,
    /// Cuts held from which on closed stripes hold back none.
    pub(crate) set_aside_from: usize,
    streams: u64,
    subscribers: Vec<mpsc::Sender<v1::LogEvent>>,
}

/// The reports of the members to this voter as the leader, and the conclusions from them. A new value replaces it when a
/// leadership begins or ends.
#[derive(Default)]
pub(crate) struct LeaderMemory {
    pub(crate) holdings: Holdings,
    pub(crate) pulses: Pulses,
    pub(crate) attendance: Attendance,
    pub(crate) absences: Absences,
    pub(crate) watches: Watches,
    /// The commands that the watches want to propose. They come from one look, and the next look waits until all are
    /// proposed.
    pub(crate) verdicts: VecDeque<Kind>,
    /// The members that are being removed.
    pub(crate) leaving: Leaving,
    /// Removed units that ask to return, with the time of their last request.
    pub(crate) returned: BTreeMap<u64, u64>,
    /// The members that do not follow this sequencer.
    pub(crate) strays: Strays,
    /// It is being judged whether the directory is an older copy, because of the strays.
    pub(crate) is_doubted: bool,
    /// LOG-U9: describes the stamp of a unit beyond the end of the log. No cut is made while it is set.
    pub(crate) later_stamp: Option<String>,
    /// Sampled requests that wait for a cut.
    pub(crate) traced: Traced,
    units: BTreeMap<u64, UnitOutlet>,
}

impl LeaderMemory {
    /// Returns the memory for the next leadership.
    fn next(&self) -> LeaderMemory {
        LeaderMemory {
            leaving: self.leaving.next(),
            traced: self.traced.next(),
            ..LeaderMemory::default()
        }
    }
}

struct UnitOutlet {
    stream: u64,
    orders: mpsc::Sender<v1::UnitOrder>,
}

impl Seen {
    pub(crate) fn sight(&self) -> Sight<'_> {
        Sight {
            order: &self.order,
            holdings: &self.memory.holdings,
            pulses: &self.memory.pulses,
            absences: &self.memory.absences,
        }
    }

    pub(crate) fn census(&self, now_us: u64) -> Census<'_> {
        Census {
            sight: self.sight(),
            touched: &self.touched,
            leaving: &self.memory.leaving,
            now_us,
        }
    }

    /// LOG-D5, D6: looks for lost members, once all earlier findings are proposed.
    pub(crate) fn judge(&mut self, now_us: u64) {
        if !self.leads || !self.memory.verdicts.is_empty() {
            return;
        }
        let mut watches = std::mem::take(&mut self.memory.watches);
        self.memory.verdicts = watches
            .look(&self.sight(), self.order.redundancy, now_us)
            .into();
        self.memory.watches = watches;
    }

    /// LOG-D7: looks for units that are long away. Returns true if the members must be informed.
    pub(crate) fn judge_absences(&mut self, now_us: u64) -> bool {
        if !self.leads || self.order.format < LONG_AWAY {
            return false;
        }
        let (order, pulses) = (&self.order, &self.memory.pulses);
        let beating = order.members.keys();
        let beating = beating.filter(|node| pulses.is_beating(order, **node));
        let mut beats = beating.filter_map(|node| pulses.last_beat(order, *node));
        let repair_after_s = beats.find_map(|beat| beat.repair_after_s);
        let mut absences = std::mem::take(&mut self.memory.absences);
        let changed = absences.look(&self.sight(), repair_after_s, now_us);
        self.memory.absences = absences;
        changed
    }

    /// Returns a number for a conversation. It identifies late messages of an older conversation.
    pub(crate) fn next_stream(&mut self) -> u64 {
        self.streams += 1;
        self.streams
    }

    pub(crate) fn unit_ref(&self, id: u64) -> Option<v1::UnitRef> {
        let mut unit = self.order.unit_ref(id)?;
        let sight = self.sight();
        unit.live = sight.is_there(id);
        unit.full = sight.is_full(id);
        unit.long_away = self.memory.absences.is_long_away(id);
        if let Some(space) = self.memory.pulses.space(&self.order, unit.node_id, id) {
            unit.total_bytes = space.total_bytes;
            unit.available_bytes = space.available_bytes;
        }
        Some(unit)
    }

    pub(crate) fn members(&self) -> v1::Members {
        let members = self.order.members.iter().map(|(id, member)| {
            let beat = self.memory.pulses.last_beat(&self.order, *id);
            v1::Member {
                node_id: *id,
                incarnation: member.incarnation,
                roles: member.roles.clone(),
                address: member.address.clone(),
                rack: member.rack_in_force().into(),
                rank: member.rank,
                gone: !self.memory.pulses.is_beating(&self.order, *id),
                stepped_down: beat
                    .map(|beat| beat.stepped_down.clone())
                    .unwrap_or_default(),
                applied_lsn: beat.map_or(0, |beat| beat.applied_lsn),
                durable_lsn: beat.map_or(0, |beat| beat.durable_lsn),
                removed: member.removed,
                replica_of: beat.map(|beat| beat.replica_of.clone()).unwrap_or_default(),
                ready_for: beat.map(|beat| beat.ready_for.clone()).unwrap_or_default(),
                format: beat.map_or(0, |beat| beat.format),
                directory: beat.map(|beat| beat.directory.clone()).unwrap_or_default(),
                rack_is_set: member.rack_set.is_some(),
                draining: member.draining,
                primary_of: beat.map(|beat| beat.primary_of.clone()).unwrap_or_default(),
                store_full: beat.is_some_and(|beat| beat.store_full),
                access_lsn: beat.map_or(0, |beat| beat.access_lsn),
            }
        });
        let units = self.order.units.keys().filter_map(|id| self.unit_ref(*id));
        v1::Members {
            members: members.collect(),
            units: units.collect(),
            format: self.order.format,
            raft_index: self.members_index,
            away_at_once: String::new(),
            access_news: None,
            awaits_members: false,
            is_mirror: self.order.mirror.is_some(),
        }
    }

    /// Returns the members as all processes see them. A unit that is being removed is shown as Draining, so that no
    /// process relies on it.
    pub(crate) fn told_members(&self, now_us: u64) -> v1::Members {
        let mut told = self.members();
        told.awaits_members = self.awaits_members(now_us);
        for unit in &mut told.units {
            let is_left = unit.state() == UnitState::Dead;
            if !is_left && self.memory.leaving.has(LeavingMember::Unit(unit.unit_id)) {
                unit.set_state(UnitState::Draining);
            }
        }
        told
    }

    /// LOG-Y2: the end and the time of the log have jumped. Listeners connect again, and learn both from Base.
    fn continue_restored(&mut self, elapsed_us: u64) {
        self.subscribers.clear();
        self.memory.units.clear();
        // A mirror has had lanes and cuts (LOG-M3).
        self.memory.holdings.trimmed(&self.order);
        if !self.order.lanes.is_empty() {
            self.touched = Touched::begin(&self.order);
        }
        if self.leads {
            self.clock.lead(self.order.log_time_us, elapsed_us);
        }
    }

    /// Informs the subscribers first, because callers wait for them.
    fn publish(&mut self, event: &Event) {
        let told = |subscriber: &mpsc::Sender<v1::LogEvent>| {
            subscriber
                .try_send(v1::LogEvent {
                    event: Some(event.clone()),
                })
                .is_ok()
        };
        self.subscribers.retain(told);
        if !self.memory.units.is_empty()
            && let Some(order) = order_of(event)
        {
            self.memory
                .units
                .retain(|_, outlet| outlet.orders.try_send(order.clone()).is_ok());
        }
    }
}

fn copy_of(order: &Order) -> v1::UnitOrder {
    let (format, order) = (order.format, order.encode_copy().into());
    let copy = v1::unit_order::Order::OrderCopy(v1::OrderCopy { order, format });
    v1::UnitOrder { order: Some(copy) }
}

/// Returns the message to units for an event, if there is one.
fn order_of(event: &Event) -> Option<v1::UnitOrder> {
    use v1::unit_order::Order as ForUnit;
    let order = match event {
        Event::Base(base) => ForUnit::Base(base.clone()),
        Event::Cut(cut) => ForUnit::Cut(cut.clone()),
        Event::LaneOpened(opened) => ForUnit::LaneOpened(opened.clone()),
        Event::LaneSealed(sealed) => ForUnit::LaneSealed(*sealed),
        Event::Trimmed(trimmed) => ForUnit::Trimmed(*trimmed),
        Event::StripeClosed(closed) => ForUnit::StripeClosed(*closed),
        Event::StripeChanged(changed) => ForUnit::StripeChanged(changed.clone()),
        // Without this message, no unit would answer for a stripe that has no lane yet.
        Event::StripeOpened(opened) => ForUnit::StripeChanged(v1::StripeChanged {
            stripe: opened.stripe.clone(),
            lanes: Vec::new(),
            raft_index: opened.raft_index,
        }),
    };
    Some(v1::UnitOrder { order: Some(order) })
}

impl Board {
    pub(crate) fn new(env: Env) -> Arc<Board> {
        let started = env.now();
        let members = watch::Sender::new(Arc::default());
        let (advanced, members_returned, judged) = (Notify::new(), Notify::new(), Notify::new());
        Arc::new(Board {
            env,
            started,
            seen: Mutex::default(),
            members,
            advanced,
            members_returned,
            judged,
            halt_requested: Notify::new(),
            decided: Notify::new(),
        })
    }

    pub(crate) fn env(&self) -> &Env {
        &self.env
    }

    /// Reads or changes the leader's memory. `f` must not wait.
    pub(crate) fn with<T>(&self, f: impl FnOnce(&mut Seen) -> T) -> T {
        f(&mut self.seen.lock())
    }

    /// LOG-U9: refuses all decisions if the log has gone back.
    pub(crate) fn sound(&self) -> Result<(), Refusal> {
        let went_back = self.with(|seen| seen.went_back.clone());
        went_back.map_or(Ok(()), Err)
    }

    /// Returns µs of the monotonic clock since the start.
    pub(crate) fn now_us(&self) -> u64 {
        self.env.now().duration_since(self.started).as_micros() as u64
    }

    /// Returns the time of the log's clock (LOG.md §2).
    pub(crate) fn clock_us(&self, seen: &mut Seen) -> u64 {
        let (order, pulses) = (&seen.order, &seen.memory.pulses);
        let heard = || self.clocks_heard(order, pulses);
        seen.clock
            .read(order.log_time_us, self.env.elapsed_us(), heard)
    }

    pub(crate) fn clocks_heard(&self, order: &Order, pulses: &Pulses) -> Heard {
        let members = order.members.values().filter(|member| !member.removed);
        Heard {
            clocks: pulses.clocks(self.now_us()),
            members: members.count(),
            own_us: self.env.wall_us(),
        }
    }

    /// Applies a committed command and informs all listeners.
    pub(crate) fn apply(&self, index: u64, command: &Command) -> Outcome {
        let now_us = self.now_us();
        let mut seen = self.seen.lock();
        let was_restoring = seen.order.restoring.is_some();
        let Effects {
            outcome,
            events,
            members_changed,
        } = seen.order.apply(index, command);
        for event in &events {
            if let Event::Cut(cut) = event {
                let Seen {
                    memory,
                    touched,
                    clock,
                    order,
                    ..
                } = &mut *seen;
                memory.holdings.cut(cut);
                touched.cut(order, cut, now_us);
                clock.cut(cut.log_time_us, self.env.elapsed_us());
            }
            if let Event::StripeClosed(closed) = event {
                seen.touched.closed(closed.stripe, now_us);
            }
            if let Event::LaneSealed(sealed) = event {
                seen.memory.traced.sealed(sealed.lane);
            }
            if let Event::Trimmed(_) = event {
                let Seen { memory, order, .. } = &mut *seen;
                memory.holdings.trimmed(order);
            }
            seen.publish(event);
        }
        if was_restoring && seen.order.restoring.is_none() {
            seen.continue_restored(self.env.elapsed_us());
        }
        if !matches!(command.kind, Some(Kind::Cut(_)) | None) {
            self.decided.notify_one();
        }
        if members_changed {
            seen.members_index = index;
            let Seen { memory, order, .. } = &mut *seen;
            memory.holdings.drop_dead(order);
            // A removed unit may run on without anything to report. It asks again now and then, and so notices when it
            // is restored.
            let is_left = |unit: &u64| {
                let unit = order.units.get(unit);
                unit.is_some_and(|unit| unit.state() != UnitState::Dead)
            };
            memory.units.retain(|unit, _| is_left(unit));
            self.tell_members(&seen);
        }
        outcome
    }

    /// Installs the order of a snapshot. All listeners are disconnected and begin again with its Base.
    pub(crate) fn install(&self, order: Order) {
        let mut seen = self.seen.lock();
        seen.members_index = order.applied_index;
        seen.touched = Touched::begin(&order);
        seen.order = order;
        seen.memory.holdings = Holdings::default();
        seen.subscribers.clear();
        seen.memory.units.clear();
        self.tell_members(&seen);
    }

    /// Ends all subscriptions because the role has ended. Listeners then look for another voter, and no new ones are
    /// accepted here.
    ///
    /// Without this, a listener within the same process could hold this role, and so the board that it listens to,
    /// for ever.
    pub(crate) fn close(&self) {
        self.lead(false);
        let mut seen = self.seen.lock();
        seen.recovered = false;
        seen.subscribers.clear();
    }

    pub(crate) fn encode_order(&self) -> Vec<u8> {
        self.seen.lock().order.encode()
    }

    /// Begins or ends a leadership. At the begin, everything before it is applied. In both cases the leader's memory
    /// begins empty.
    ///
    /// Listeners of a deposed leader are disconnected, so that they look for the next leader and get its events
    /// first.
    pub(crate) fn lead(&self, leads: bool) {
        let mut seen = self.seen.lock();
        if seen.leads && !leads {
            seen.subscribers.clear();
        }
        (seen.leads, seen.leads_since_us) = (leads, self.now_us());
        seen.memory = seen.memory.next();
        let log_time_us = seen.order.log_time_us;
        match leads {
            true => seen.clock.lead(log_time_us, self.env.elapsed_us()),
            false => seen.clock.leave(),
        }
        self.tell_members(&seen);
    }

    /// Returns a stream of Base and then all events in the order in which they are applied. `None` until the start is
    /// finished. The stream ends if the listener is too slow.
    pub(crate) fn subscribe(&self) -> Option<mpsc::Receiver<v1::LogEvent>> {
        let (events, listener) = mpsc::channel(EVENTS_QUEUED);
        let mut seen = self.seen.lock();
        if !seen.recovered {
            return None;
        }
        let base = v1::LogEvent {
            event: Some(Event::Base(seen.order.base())),
        };
        if events.try_send(base).is_ok() {
            seen.subscribers
                .retain(|subscriber| !subscriber.is_closed());
            seen.subscribers.push(events);
        }
        Some(listener)
    }

    /// Begins a conversation with a unit that has said Hello, and returns its Base and its orders. Ends an earlier
    /// conversation.
    pub(crate) fn join_unit(
        &self,
        seen: &mut Seen,
        hello: &v1::UnitHello,
        stream: u64,
    ) -> mpsc::Receiver<v1::UnitOrder> {
        let (orders, listener) = mpsc::channel(EVENTS_QUEUED);
        if let Some(base) = order_of(&Event::Base(seen.order.base_for(hello.unit_id))) {
            let _fits = orders.try_send(base);
            let _fits = orders.try_send(copy_of(&seen.order));
        }
        seen.memory
            .units
            .insert(hello.unit_id, UnitOutlet { stream, orders });
        seen.memory
            .strays
            .follows(hello.node.unwrap_or_default().node_id);
        let Seen { memory, order, .. } = &mut *seen;
        memory.holdings.hello(order, hello, stream, self.now_us());
        self.tell_members(seen);
        self.advanced.notify_one();
        listener
    }

    /// Sends all units a copy of the decisions. Returns its length.
    pub(crate) fn entrust(&self) -> usize {
        self.with(|seen| {
            let copy = copy_of(&seen.order);
            let outlets = seen.memory.units.values();
            // A unit that is too slow is disconnected with the next cut, and gets the newest copy when it returns.
            outlets.for_each(|outlet| drop(outlet.orders.try_send(copy.clone())));
            copy.encoded_len()
        })
    }

    /// Ends a conversation with a unit.
    pub(crate) fn leave_unit(&self, unit: u64, stream: u64) {
        let mut seen = self.seen.lock();
        if seen
            .memory
            .units
            .get(&unit)
            .is_some_and(|outlet| outlet.stream == stream)
        {
            seen.memory.units.remove(&unit);
        }
        if seen.memory.holdings.closed(unit, stream) {
            self.tell_members(&seen);
        }
    }

    pub(crate) fn tell_members(&self, seen: &Seen) {
        let now = seen.told_members(self.now_us());
        self.members.send_if_modified(|told| {
            let differs = **told != now;
            if differs {
                *told = Arc::new(now);
            }
            differs
        });
    }

    pub(crate) fn watch_members(&self) -> watch::Receiver<Arc<v1::Members>> {
        self.members.subscribe()
    }
}
