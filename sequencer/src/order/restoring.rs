//! RestoreBegun, RestoreFinished: let the empty log of a new cluster continue after a state of another one (LOG-Y1, Y2).
use crate::order::{Effects, Order, Outcome};
use dfs_wire::{Code, v1};

const WHAT: &str = "cannot restore into this cluster";

impl Order {
    /// Reserves the log for this state. Extents of two states may have the same ids, so the first state counts.
    pub(super) fn restore_begun(&mut self, origin: &v1::RestoreOrigin) -> Effects {
        if origin.is_continued_by(&self.renewals) || self.restoring.as_ref() == Some(origin) {
            return Effects::quiet(Outcome::Stands);
        }
        if let Some(other) = &self.restoring {
            let why = format!(
                "it is reserved for the restore of another state: LSN {} with the digest {:016x}",
                other.lsn, other.digest
            );
            return Effects::refused(Code::Exists, WHAT, why);
        }
        let is_used = self.next_lsn > 1 || !self.lanes.is_empty() || self.mirror.is_some();
        if is_used && !self.is_promoted_by(origin) {
            return Effects::refused(Code::Exists, WHAT, "its log is already in use");
        }
        self.restoring = Some(origin.clone());
        Effects::quiet(Outcome::Stands)
    }

    /// Afterwards the log is as if it had been trimmed to a snapshot of the state.
    pub(super) fn restore_finished(&mut self, finished: &v1::RestoreFinished) -> Effects {
        let origin = finished.origin.clone().unwrap_or_default();
        if origin.is_continued_by(&self.renewals) {
            return Effects::quiet(Outcome::Stands);
        }
        if self.restoring.take_if(|begun| *begun == origin).is_none() {
            return Effects::refused(Code::State, WHAT, "it is not reserved for this state");
        }
        let from_lsn = origin.lsn + 1;
        let was_mirror = self.mirror.is_some();
        // The cuts and the time of a journal never go back (LOG-M3).
        let least_us = if was_mirror { self.log_time_us } else { 0 };
        self.end_journal(from_lsn);
        self.next_lsn = from_lsn;
        self.cut_seq = self.cut_seq.max(origin.cut_seq);
        self.log_time_us = least_us.max(finished.log_time_us.max(origin.log_time_us + 1));
        self.renewals = finished.lineage.clone().unwrap_or_default().renewals();
        self.renewals.push(v1::Renewal {
            from_lsn,
            log_time_us: self.log_time_us,
            former_cluster_id: origin.cluster_id,
            former_digest: origin.digest,
        });
        self.history.trim_lsn = from_lsn;
        for pin in self.history.pins.values_mut() {
            pin.lsn = from_lsn; // LOG-I11
        }
        let effects = self.snapshot_done(&v1::SnapshotRow {
            shard: dfs_wire::CONTROL_SHARD,
            lsn: origin.lsn,
            digest: origin.digest,
            location: finished.snapshot_location.clone(),
        });
        Effects {
            members_changed: was_mirror,
            ..effects
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::order::command::{Command, Kind, OpenLane};

    fn origin(lsn: u64) -> v1::RestoreOrigin {
        v1::RestoreOrigin {
            cluster_id: vec![7; 16].into(),
            lsn,
            digest: 99,
            log_time_us: 5_000,
            cut_seq: 30,
            ..v1::RestoreOrigin::default()
        }
    }

    fn finished(lsn: u64) -> Kind {
        Kind::RestoreFinished(v1::RestoreFinished {
            origin: Some(origin(lsn)),
            lineage: Some(v1::LogLineage::of(&[7; 16], &[])),
            log_time_us: 4_000,
            ..v1::RestoreFinished::default()
        })
    }

    /// Returns the code of the refusal, if there is one.
    fn apply(order: &mut Order, kind: Kind) -> Option<i32> {
        let index = order.applied_index + 1;
        match order.apply(index, &kind.into()).outcome {
            Outcome::Refused(refused) => Some(refused.code),
            _ => None,
        }
    }

    #[test]
    fn both_commands_keep_their_bytes() {
        let bytes = |kind: Kind| prost::Message::encode_to_vec(&Command::from(kind));
        let begun = Kind::RestoreBegun(v1::RestoreOrigin {
            cluster_id: "id".into(),
            requires_certificates: true,
            ..origin(40)
        });
        let golden = b"\x92\x08\x16\x0a\x02\x69\x64\x10\x28\x19\x63\x00\x00\x00\x00\x00\x00\x00\x20\x88\x27\x28\x1e\x30\x01";
        assert_eq!(bytes(begun), golden);
        let parts = vec![v1::LineagePart {
            from_lsn: 1,
            log_time_us: 2,
            cluster_id: "id".into(),
        }];
        let finished = Kind::RestoreFinished(v1::RestoreFinished {
            origin: Some(v1::RestoreOrigin {
                lsn: 40,
                ..v1::RestoreOrigin::default()
            }),
            snapshot_location: "at".into(),
            lineage: Some(v1::LogLineage { parts }),
            log_time_us: 4_000,
        });
        let golden = b"\x9a\x08\x17\x0a\x02\x10\x28\x12\x02\x61\x74\x1a\x0a\x0a\x08\x08\x01\x10\x02\x1a\x02\x69\x64\x20\xa0\x1f";
        assert_eq!(bytes(finished), golden);
    }

    #[test]
    fn the_log_is_reserved_for_one_state_and_then_continues_after_it() {
        let mut order = Order::default();
        let (state, exists) = (Some(Code::State as i32), Some(Code::Exists as i32));
        assert_eq!(apply(&mut order, finished(40)), state);
        assert_eq!(apply(&mut order, Kind::RestoreBegun(origin(40))), None);
        assert_eq!(apply(&mut order, Kind::RestoreBegun(origin(41))), exists);
        assert_eq!(apply(&mut order, finished(41)), state);
        let lane = apply(&mut order, Kind::OpenLane(OpenLane::default()));
        assert_eq!(lane, Some(Code::Unavailable as i32));

        let mut order = Order::decode(&order.encode()).expect("it was one");
        for kind in [finished(40), finished(40), Kind::RestoreBegun(origin(40))] {
            assert_eq!(apply(&mut order, kind), None);
            let history = order.history_answer();
            assert_eq!((history.next_lsn, history.trim_lsn), (41, 41));
            assert_eq!((history.snapshots[0].lsn, history.pins[0].lsn), (40, 41));
            assert_eq!((history.renewals.len(), history.restoring), (1, None));
            assert_eq!((order.log_time_us, order.cut_seq), (5_001, 30));
        }
        assert_eq!(apply(&mut order, Kind::RestoreBegun(origin(41))), exists);
        let other = v1::RestoreOrigin {
            digest: 98,
            ..origin(40)
        };
        assert_eq!(apply(&mut order, Kind::RestoreBegun(other)), exists);
    }
}
