//! SetMirror: makes the log the journal of a mirror, and closes it for a promotion (LOG-M1 to M3).
use crate::order::{Effects, Event, History, Order, Outcome};
use dfs_wire::v1::PinKind;
use dfs_wire::{Code, v1};

const WHAT: &str = "cannot change the mirror";
/// The pin that keeps the journal from its base on. Its kind allows the trim, and keeps others from moving it.
const PIN: &str = "mirror";

impl Order {
    /// A repeated command changes nothing, and a stale one is refused (LOG-I16).
    pub(super) fn set_mirror(&mut self, index: u64, set: &v1::SetMirror) -> Effects {
        // An older voter must decide the same, and does not know `handed_over_lsn`.
        let compared = |mirror: &Option<v1::Mirror>| {
            Some(v1::Mirror {
                version: 0,
                handed_over_lsn: 0,
                ..mirror.clone()?
            })
        };
        if compared(&self.mirror) == compared(&set.mirror) {
            return Effects::quiet(Outcome::Stands);
        }
        if let Some((code, why)) = self.objection(set) {
            return Effects::refused(code, WHAT, why);
        }
        let was_mirror = self.mirror.is_some();
        self.mirror = set.mirror.clone().map(|mirror| v1::Mirror {
            version: index,
            ..mirror
        });
        if let Some(base) = self.mirror.as_ref().and_then(|mirror| mirror.base) {
            let pin = v1::Pin {
                name: PIN.to_owned(),
                lsn: base.from_lsn,
                kind: PinKind::Shard as i32,
                ..v1::Pin::default()
            };
            self.forget_history();
            self.history.pins.insert(pin.name.clone(), pin);
        }
        let events = match self.mirror_bars_lanes() {
            true => self.seal_all(index),
            false => Vec::new(),
        };
        Effects {
            outcome: Outcome::Stands,
            events,
            members_changed: was_mirror != self.mirror.is_some(),
        }
    }

    fn objection(&self, set: &v1::SetMirror) -> Option<(Code, &'static str)> {
        let old = self.mirror.clone().unwrap_or_default();
        let new = set.mirror.clone().unwrap_or_default();
        let kept = self.history.trim_lsn.max(1)..=self.next_lsn;
        let is_valid = match new.base {
            Some(base) => new.is_bound && kept.contains(&base.from_lsn),
            None => old.base.is_none() && !new.is_closed,
        };
        if set.version != old.version {
            Some((Code::Conflict, "it was changed in the meantime"))
        } else if self.mirror.is_none() && set.next_lsn != self.next_lsn {
            Some((Code::Conflict, "the log has grown in the meantime"))
        } else if self.restoring.is_some() {
            Some((Code::State, "a restore or a promotion has not finished"))
        } else if old.is_bound && !new.is_bound {
            Some((Code::State, "the cluster has given up its own log"))
        } else if !is_valid {
            Some((Code::State, "the journal has no such base"))
        } else {
            None
        }
    }

    /// LOG-M1: the former primary appends nothing more. LOG-M3: neither does the copier of a closed mirror.
    pub(super) fn mirror_bars_lanes(&self) -> bool {
        let mirror = self.mirror.as_ref();
        mirror.is_some_and(|mirror| !mirror.is_bound || mirror.is_closed)
    }

    /// Returns whether a closed journal can continue after this state. The end must rise, so that no materializer
    /// continues the state that it had before the cluster became a mirror.
    pub(super) fn is_promoted_by(&self, origin: &v1::RestoreOrigin) -> bool {
        self.mirror.as_ref().is_some_and(|it| it.is_closed) && origin.lsn >= self.next_lsn
    }

    /// LOG-M3: gives up the whole journal, if there is one. To a log unit this looks as if the log had continued on other
    /// stripes, and had been trimmed there.
    pub(super) fn end_journal(&mut self, trim_lsn: u64) {
        if self.mirror.take().is_none() {
            return;
        }
        for stripe in Vec::from_iter(self.stripes.keys().copied()) {
            self.close_stripe(self.applied_index, stripe); // listeners learn this from their next Base
        }
        self.cuts.clear();
        self.cut_seq += 1;
        self.trim_waiting(trim_lsn);
        self.forget_lanes(trim_lsn);
        self.forget_history();
    }

    fn forget_history(&mut self) {
        self.history = History {
            trim_lsn: self.history.trim_lsn,
            ..History::default()
        };
    }

    fn seal_all(&mut self, index: u64) -> Vec<Event> {
        let mut events = Vec::new();
        for lane in Vec::from_iter(self.lanes.keys().copied()) {
            events.extend(self.seal_lane(index, lane).events);
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::order::command::{Command, Kind, OpenLane};
    use crate::order::{Lane, Stripe};

    const CONFLICT: Option<i32> = Some(Code::Conflict as i32);
    const STATE: Option<i32> = Some(Code::State as i32);

    /// Returns a log with 49 records in one open lane.
    fn used() -> Order {
        let mut order = Order {
            next_lsn: 50,
            cut_seq: 40,
            log_time_us: 9_000,
            ..Order::default()
        };
        order.stripes.insert(1, Stripe::default());
        let lane = Lane {
            stripe: 1,
            request_id: vec![1],
            ..Lane::default()
        };
        order.lanes.insert(1, lane);
        order
    }

    /// Returns the code of the refusal, if there is one.
    fn apply(order: &mut Order, kind: Kind) -> Option<i32> {
        let index = order.applied_index + 1;
        match order.apply(index, &kind.into()).outcome {
            Outcome::Refused(refused) => Some(refused.code),
            _ => None,
        }
    }

    fn change(order: &Order, edit: impl FnOnce(&mut v1::Mirror)) -> v1::SetMirror {
        let mut mirror = order.mirror.clone().unwrap_or_default();
        edit(&mut mirror);
        v1::SetMirror {
            version: mirror.version,
            mirror: Some(mirror),
            next_lsn: order.next_lsn,
        }
    }

    fn set(order: &mut Order, edit: impl FnOnce(&mut v1::Mirror)) -> Option<i32> {
        let change = change(order, edit);
        apply(order, Kind::SetMirror(change.into()))
    }

    fn end(order: &mut Order) -> Option<i32> {
        let ended = v1::SetMirror {
            mirror: None,
            ..change(order, |_| {})
        };
        apply(order, Kind::SetMirror(ended.into()))
    }

    #[test]
    fn the_command_keeps_its_bytes() {
        let change = change(&used(), |it| it.name = "b".into());
        let command = Command::from(Kind::SetMirror(change.into()));
        let golden = b"\xa2\x15\x07\x12\x03\x12\x01b\x18\x32";
        assert_eq!(prost::Message::encode_to_vec(&command), golden);
    }

    #[test]
    fn a_log_is_frozen_at_its_known_end_and_continues_unless_it_was_given_up() {
        let mut order = used();
        let mut late = change(&order, |_| {});
        late.next_lsn -= 1;
        assert_eq!(apply(&mut order, Kind::SetMirror(late.into())), CONFLICT);
        assert_eq!(set(&mut order, |_| {}), None);
        assert!(order.lanes[&1].sealed);
        let lane = apply(&mut order, Kind::OpenLane(OpenLane::default()));
        assert_eq!(lane, Some(Code::Unavailable as i32));
        assert_eq!(set(&mut order, |it| it.is_closed = true), STATE);
        assert_eq!(end(&mut order.clone()), None);

        let stale = change(&order, |it| it.bytes_per_s = 1);
        assert_eq!(set(&mut order, |it| it.is_bound = true), None);
        assert_eq!(apply(&mut order, Kind::SetMirror(stale.into())), CONFLICT);
        assert_eq!(end(&mut order), STATE);
    }

    #[test]
    fn a_command_that_only_drops_the_field_of_a_newer_build_changes_nothing() {
        let mut order = used();
        assert_eq!(set(&mut order, |it| it.handed_over_lsn = 49), None);
        let before = order.mirror.clone();
        assert_eq!(set(&mut order, |it| it.handed_over_lsn = 0), None);
        assert_eq!(order.mirror, before);
    }

    #[test]
    fn a_closed_journal_continues_after_a_later_state() {
        let mut order = used();
        let base = v1::MirrorBase {
            from_lsn: 45,
            ..v1::MirrorBase::default()
        };
        set(&mut order, |it| (it.is_bound, it.base) = (true, Some(base)));
        assert_eq!(order.trim_bound(), 45);
        let origin = |lsn| v1::RestoreOrigin {
            cluster_id: vec![7; 16].into(),
            lsn,
            ..v1::RestoreOrigin::default()
        };
        let exists = Some(Code::Exists as i32);
        assert_eq!(apply(&mut order, Kind::RestoreBegun(origin(50))), exists);
        assert_eq!(set(&mut order, |it| it.is_closed = true), None);
        assert_eq!(apply(&mut order, Kind::RestoreBegun(origin(49))), exists);
        assert_eq!(apply(&mut order, Kind::RestoreBegun(origin(50))), None);
        assert_eq!(set(&mut order, |it| it.is_closed = false), STATE);

        let mut order = Order::decode(&order.encode()).expect("it was one");
        let finished = v1::RestoreFinished {
            origin: Some(origin(50)),
            ..v1::RestoreFinished::default()
        };
        assert_eq!(apply(&mut order, Kind::RestoreFinished(finished)), None);
        let history = order.history_answer();
        assert_eq!((history.next_lsn, history.trim_lsn), (51, 51));
        assert_eq!((history.mirror, history.pins.len()), (None, 1));
        assert_eq!((order.cut_seq, order.log_time_us), (41, 9_000));
        assert!(order.stripes[&1].closed);
    }
}
