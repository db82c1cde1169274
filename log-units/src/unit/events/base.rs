//! Handles Base, the first message of the sequencer on each connection. Base has the sequencer's state, so the unit
//! learns of everything that it has missed.

use std::collections::BTreeMap;

use dfs_wire::frame::chain_of;
use dfs_wire::{Code, Refusal, v1};

use crate::unit::Unit;
use crate::unit::cuts::Heard;
use crate::unit::events::trim::is_trimmed;
use crate::unit::lane::Lane;

impl Unit {
    /// Applies the sequencer's state at the begin of a conversation.
    pub(crate) fn base(&mut self, base: &v1::Base) -> Result<(), Refusal> {
        self.cuts.begin(base)?;
        self.check_renewals(&base.renewals)?;
        base.stripes
            .iter()
            .for_each(|stripe| self.stripes.learn(stripe));
        let is_ours = |lane: &&v1::LaneState| {
            self.stripes.has(lane.stripe) && !is_trimmed(lane, base.trim_lsn)
        };
        let ours: Vec<&v1::LaneState> = base.lanes.iter().filter(is_ours).collect();
        self.forget_unlisted(base);
        for lane in &ours {
            let owner = lane.owner.unwrap_or_default();
            let chain = self.cuts.first_chain(lane.lane, owner);
            self.know_lane(lane.lane, lane.stripe, chain, owner);
        }
        self.base_cuts(base)?;
        base.stripes
            .iter()
            .for_each(|stripe| self.copy(stripe, &base.lanes, base.trim_lsn));
        self.copies.forget_unnamed();
        for state in ours {
            self.check_lane(state.lane, |lane| {
                let chain = chain_of(state.chain_high, state.chain_low);
                let agrees = lane.base(state.length, chain, base.cut_seq);
                if state.sealed {
                    lane.seal(state.length);
                }
                agrees
            });
        }
        self.cuts.based(base);
        self.stamps.based();
        self.stripes.learn_set_aside(&base.waiting);
        // The proof needs either the runs that the trim removes, or the new beginnings of their lanes.
        self.raise_trim_lsn(base.trim_lsn);
        self.close_empty_gaps();
        self.trim(base.trim_lsn);
        self.close_empty_gaps();
        self.settle_closed();
        self.hold_back();
        Ok(())
    }

    /// Refuses if the log was promoted without this unit. The order above that place has changed since this unit
    /// stamped it.
    fn check_renewals(&self, renewals: &[v1::Renewal]) -> Result<(), Refusal> {
        let is_old = |renewal: &&v1::Renewal| {
            let first = self.stamps.runs().from(renewal.from_lsn).first();
            first.is_some_and(|run| run.log_time_us < renewal.log_time_us)
        };
        // Renewals before the last restore are from other logs. A unit of a promoted mirror had its journal at their LSNs
        // (LOG-M3). A unit of any other restored cluster has no stamp from before the restore.
        let mut restores = renewals.iter();
        let own = restores.rposition(|renewal| !renewal.former_cluster_id.is_empty());
        let Some(renewal) = renewals[own.unwrap_or(0)..].iter().find(is_old) else {
            return Ok(());
        };
        let why = format!(
            "the sequencer was recovered without this unit: from LSN {} on, the log has other records than this directory",
            renewal.from_lsn
        );
        let advice = "Keep this directory, and start the process with another, empty one";
        Err(Refusal::new(Code::Mismatch, "the unit's directory", why).advice(advice))
    }

    /// Applies the cuts that Base still holds: those that are new here, and those whose stamps were lost here.
    fn base_cuts(&mut self, base: &v1::Base) -> Result<(), Refusal> {
        for cut in &base.cuts {
            let heard = self.cuts.heard;
            if cut.cut_seq <= heard.cut_seq {
                self.hear_again(cut);
                continue;
            }
            if !heard.precedes(cut) {
                self.pass_forgotten(base, cut.first_lsn);
                self.cuts.heard.cut_seq = cut.cut_seq - 1;
                self.cuts.heard.next_lsn = cut.first_lsn;
            }
            self.cut(cut)?;
        }
        if base.cut_seq > self.cuts.heard.cut_seq {
            self.pass_forgotten(base, base.next_lsn);
        }
        self.cuts.heard = Heard {
            cut_seq: base.cut_seq,
            next_lsn: base.next_lsn,
            raft_index: base.raft_index,
        };
        if self.stamps.known_from_lsn() == 0 {
            self.stamps.know_from(base.next_lsn);
        }
        Ok(())
    }

    /// Handles cuts up to `to_lsn` that the sequencer has forgotten and that this unit never received. If one of its
    /// lanes grew in them, W other units have the records. If none grew, it is known that no record of this unit lies
    /// there. Without this rule, if a stripe is idle while others are used, its units could not answer for these LSNs
    /// after a restart. If the unit has no stamp at all yet, the same holds from the start of the log.
    fn pass_forgotten(&mut self, base: &v1::Base, to_lsn: u64) {
        let known_from_lsn = self.stamps.known_from_lsn();
        let knew = self.cuts.heard.next_lsn > 0 && known_from_lsn > 0;
        let empty_from = match knew {
            true => Some(known_from_lsn),
            // Lanes that ended before the trim are no longer listed.
            false => (!self.stamps.are_any()).then_some(base.trim_lsn.max(1)),
        };
        let empty_from = empty_from.filter(|_| !self.grew_unheard(base));
        self.stamps.pass_unheard(empty_from, to_lsn);
    }

    /// Returns whether a lane of this unit has grown in cuts that it never received, before the first new cut in
    /// Base.
    fn grew_unheard(&self, base: &v1::Base) -> bool {
        let lanes = base.lanes.iter();
        let mut lengths: BTreeMap<u64, u64> = lanes.map(|lane| (lane.lane, lane.length)).collect();
        let heard_seq = self.cuts.heard.cut_seq;
        let unheard = base.cuts.iter().rev().filter(|cut| cut.cut_seq > heard_seq);
        lengths.extend(
            unheard.flat_map(|cut| cut.lanes.iter().map(|part| (part.lane, part.from_idx))),
        );
        let elsewhere = |lane: &Lane| lane.stripe.is_some_and(|stripe| !self.stripes.has(stripe));
        let mut lanes = self.lanes.iter().filter(|(_, lane)| !elsewhere(lane));
        lanes.any(|(id, lane)| lengths.get(&id) != Some(&lane.cut_idx()))
    }

    fn hear_again(&mut self, cut: &v1::Cut) {
        let known = self.stamps.runs().covered_until(cut.first_lsn);
        if known.is_some() {
            return;
        }
        let (heard, known_from_lsn) = (self.cuts.heard, self.stamps.known_from_lsn());
        self.stamps.know_from(cut.first_lsn);
        self.learn(cut);
        self.cuts.heard = heard;
        self.stamps.know_from(known_from_lsn);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::unit::note::{Stamp, StampedRun};
    use crate::unit::plan::{Question, Stop};

    /// Returns a unit whose stamps say that LSNs 1 to 10 lie in lane 1, since log time 100.
    fn unit() -> Unit {
        let run = StampedRun {
            lane: 1,
            from_idx: 0,
            to_idx: 10,
            first_lsn: 1,
            chain: 5,
        };
        let mut unit = Unit::new(7, Vec::new());
        unit.recover_stamp(&Stamp {
            cut_seq: 3,
            raft_index: 3,
            log_time_us: 100,
            known_from_lsn: 1,
            next_lsn: 11,
            previous_cut_seq: 0,
            runs: vec![run],
        });
        unit
    }

    /// Returns how a scan of LSNs 11 to 19 ends right after a Base that has no cut for them.
    fn scan_of_gap(units: &[u64], lane_length: u64, trim_lsn: u64) -> Stop {
        let member = |id: &u64| v1::UnitRef {
            unit_id: *id,
            ..v1::UnitRef::default()
        };
        let stripe = v1::StripeState {
            stripe: 2,
            first_lsn: 1,
            units: units.iter().map(member).collect(),
            ..v1::StripeState::default()
        };
        let lane = v1::LaneState {
            lane: 1,
            stripe: 2,
            length: lane_length,
            chain_low: 5,
            ..v1::LaneState::default()
        };
        let base = v1::Base {
            cut_seq: 3,
            next_lsn: 20,
            trim_lsn,
            stripes: vec![stripe],
            lanes: vec![lane],
            ..v1::Base::default()
        };
        let question = Question {
            stripe: 2,
            tag_filter: 0,
            except_lanes: Vec::new(),
            last_lsn: 19,
        };
        let mut unit = unit();
        unit.base(&base).unwrap();
        unit.plan(&question, 11, 1 << 20).stop
    }

    #[test]
    fn a_gap_without_own_records_is_closed_before_the_first_scan() {
        for (units, trim_lsn) in [(&[7][..], 1), (&[7, 8], 1), (&[7, 8], 11)] {
            assert_eq!(scan_of_gap(units, 10, trim_lsn), Stop::Done);
            let grown = scan_of_gap(units, 11, trim_lsn);
            assert!(matches!(grown, Stop::Refused(it) if it.code() == Code::Absent));
        }
    }

    #[test]
    fn stamps_of_an_order_that_was_renewed_are_refused() {
        let begins = |from_lsn, log_time_us| {
            let renewal = v1::Renewal {
                from_lsn,
                log_time_us,
                ..v1::Renewal::default()
            };
            let base = v1::Base {
                cut_seq: 9,
                next_lsn: 20,
                renewals: vec![renewal],
                ..v1::Base::default()
            };
            unit().base(&base).map_err(|refusal| refusal.code())
        };
        assert_eq!(begins(5, 101), Err(Code::Mismatch));
        assert_eq!(begins(5, 100), Ok(()), "it was stamped since");
        assert_eq!(begins(11, 101), Ok(()), "it has stamped nothing there");
    }

    #[test]
    fn only_the_last_restore_and_the_renewals_after_it_count() {
        let renewal = |from_lsn, former: &'static str| v1::Renewal {
            from_lsn,
            log_time_us: 100 + from_lsn,
            former_cluster_id: former.into(),
            ..v1::Renewal::default()
        };
        let is_accepted = |all: &[v1::Renewal]| unit().check_renewals(all).is_ok();
        assert!(is_accepted(&[renewal(5, ""), renewal(11, "source")]));
        assert!(!is_accepted(&[renewal(5, ""), renewal(11, "")]));
        assert!(!is_accepted(&[renewal(11, "source"), renewal(5, "")]));
        assert!(!is_accepted(&[renewal(5, "source")]));
    }
}
