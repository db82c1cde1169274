//! Tests what a unit knows after a Base with gaps, or with a renewed order.
use super::*;
use crate::unit::note::{Note, Stamp, StampedRun};
use crate::unit::plan::{Question, Stop};
use dfs_wire::frame::{FrameDraft, chain_halves};

/// Returns a stamp from log time 100, which gives these LSNs to the first records of a lane.
fn stamp(lane: u64, lsns: std::ops::Range<u64>) -> Stamp {
    let run = StampedRun {
        lane,
        from_idx: 0,
        to_idx: lsns.end - lsns.start,
        first_lsn: lsns.start,
        chain: 5,
    };
    Stamp {
        cut_seq: 3,
        raft_index: 3,
        log_time_us: 100,
        known_from_lsn: lsns.start,
        next_lsn: lsns.end,
        previous_cut_seq: 0,
        runs: vec![run],
    }
}

/// Returns a unit whose stamps say that LSNs 1 to 10 lie in lane 1.
fn unit() -> Unit {
    let mut unit = Unit::new(7, Vec::new());
    unit.recover_stamp(&stamp(1, 1..11));
    unit
}

/// Returns a Base that has no cut for LSNs 11 to 19.
fn with_gap(units: &[u64], lane_length: u64, trim_lsn: u64) -> v1::Base {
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
    v1::Base {
        cut_seq: 3,
        next_lsn: 20,
        trim_lsn,
        stripes: vec![stripe],
        lanes: vec![lane],
        ..v1::Base::default()
    }
}

/// Returns how a scan of LSNs 11 to 19 ends right after such a Base.
fn scan_of_gap(units: &[u64], lane_length: u64, trim_lsn: u64) -> Stop {
    let base = with_gap(units, lane_length, trim_lsn);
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
fn a_gap_in_one_stripe_hides_nothing_of_another() {
    for trim_lsn in [1, 11] {
        let mut base = with_gap(&[7, 8], 10, trim_lsn);
        let mut grown = with_gap(&[7, 9], 4, 1);
        (grown.stripes[0].stripe, grown.lanes[0].stripe) = (3, 3);
        grown.lanes[0].lane = 2;
        base.stripes.extend(grown.stripes);
        base.lanes.extend(grown.lanes);
        let mut unit = unit();
        unit.base(&base).unwrap();
        assert_eq!(unit.stamps.first_unknown(trim_lsn..20), Some(11..20));
        let idle = unit.give_runs(2, &(11..20)).unwrap();
        assert_eq!((idle.runs, idle.known_until_lsn), (Vec::new(), 20));
        assert!(unit.give_runs(3, &(11..20)).is_none());
    }
}

/// Returns a Base whose order is renewed from LSN 15 on. It has no cuts.
fn renewed(lane_length: u64) -> v1::Base {
    let renewal = v1::Renewal {
        from_lsn: 15,
        log_time_us: 200,
        ..v1::Renewal::default()
    };
    v1::Base {
        cut_seq: 1000,
        renewals: vec![renewal],
        ..with_gap(&[7, 8], lane_length, 1)
    }
}

/// Returns a cut that ends at LSN 19, and begins with the 11th record of this lane.
fn cut_from(first_lsn: u64, lane: u64, cut_seq: u64, log_time_us: u64) -> v1::Cut {
    let part = v1::CutLane {
        lane,
        from_idx: 10,
        to_idx: 30 - first_lsn,
        chain_low: 5,
        ..v1::CutLane::default()
    };
    v1::Cut {
        cut_seq,
        raft_index: cut_seq,
        first_lsn,
        log_time_us,
        lanes: vec![part],
    }
}

/// Returns units that know that LSNs 11 to 19 are elsewhere: by the proof, by a cut, and by forgotten cuts.
fn with_empty_end() -> [Unit; 3] {
    let ways = [(3, None), (4, Some(cut_from(11, 9, 4, 101))), (9, None)];
    ways.map(|(cut_seq, cut)| {
        let mut unit = unit();
        let base = v1::Base {
            cut_seq,
            cuts: Vec::from_iter(cut),
            ..with_gap(&[7, 8], 10, 1)
        };
        unit.base(&base).unwrap();
        assert_eq!(unit.stamps.first_unknown(1..20), None);
        unit
    })
}

fn restarted(before: &mut Unit) -> Unit {
    let mut after = unit();
    for note in &before.take_notes() {
        if let Note::Stamp(stamp) = note {
            after.recover_stamp(stamp);
        }
    }
    after
}

#[test]
fn a_renewed_order_puts_records_at_lsns_that_were_elsewhere() {
    let mut base = renewed(15);
    base.cuts.push(cut_from(15, 1, 1000, 200));
    let lsns = |unit: &Unit| {
        let runs = unit.stamps.runs().from(0).iter();
        Vec::from_iter(runs.map(|run| run.first_lsn..run.end_lsn()))
    };
    for mut unit in with_empty_end() {
        unit.base(&base).unwrap();
        assert_eq!(lsns(&unit), [1..11, 15..20]);
        assert_eq!(lsns(&restarted(&mut unit)), [1..11, 15..20]);
    }
}

#[test]
fn renewed_lsns_whose_cuts_are_forgotten_are_unknown() {
    for mut running in with_empty_end() {
        for mut unit in [restarted(&mut running), running] {
            unit.base(&renewed(15)).unwrap();
            assert_eq!(unit.stamps.first_unknown(15..20), Some(15..20));
        }
    }
}

#[test]
fn a_proof_in_the_renewed_order_outlasts_a_restart() {
    let mut base = renewed(10);
    base.cut_seq = 3;
    let [mut unit, ..] = with_empty_end();
    unit.base(&base).unwrap();
    let (mut unit, mut grown) = (restarted(&mut unit), renewed(15));
    grown.next_lsn = 25;
    unit.base(&grown).unwrap();
    assert_eq!(unit.stamps.first_unknown(1..25), Some(20..25));
}

#[test]
fn a_copied_stripe_with_the_old_order_is_refused() {
    let mut base = renewed(10);
    base.stripes.push(v1::StripeState {
        stripe: 3,
        closed: true,
        first_lsn: 11,
        last_lsn: 19,
        copies: base.stripes[0].units.clone(),
        ..v1::StripeState::default()
    });
    for (lsns, wanted) in [(11..15, Ok(())), (11..16, Err(Code::Mismatch))] {
        let mut unit = unit();
        unit.recover_copied(3, &stamp(2, lsns));
        assert_eq!(unit.base(&base).map_err(|it| it.code()), wanted);
    }
}

#[test]
fn runs_that_wait_in_a_later_gap_do_not_keep_the_first_one_open() {
    let draft = FrameDraft {
        records: vec!["x".into(); 10],
        ..FrameDraft::default()
    };
    let frame = draft.freeze(1, 0, 0);
    let (chain_high, chain_low) = chain_halves(frame.chain_after());
    let run = v1::StampedRun {
        lane: 1,
        to_idx: 10,
        first_lsn: 10,
        chain_high,
        chain_low,
        ..v1::StampedRun::default()
    };
    let mut base = with_gap(&[7, 8], 10, 1);
    (base.lanes[0].chain_high, base.lanes[0].chain_low) = (chain_high, chain_low);
    base.waiting.push(v1::WaitingRuns {
        stripe: 2,
        from_lsn: 10,
        to_lsn: 20,
        runs: vec![run],
    });
    let (mut unit, runs) = (Unit::new(7, Vec::new()), Vec::new());
    unit.recover_frame(&frame, 0);
    unit.recover_stamp(&Stamp {
        runs,
        ..stamp(1, 3..6)
    });
    unit.base(&base).unwrap();
    assert_eq!(unit.stamps.first_unknown(1..20), None);
    assert_eq!(unit.stamps.runs().from(1)[0].first_lsn, 10);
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
    let is_accepted = |all: &[v1::Renewal]| check_renewals(unit().stamps.runs(), all).is_ok();
    assert!(is_accepted(&[renewal(5, ""), renewal(11, "source")]));
    assert!(!is_accepted(&[renewal(5, ""), renewal(11, "")]));
    assert!(!is_accepted(&[renewal(11, "source"), renewal(5, "")]));
    assert!(!is_accepted(&[renewal(5, "source")]));
}

/// LOG-U6: the unit has no frame of the lane, and the sequencer has forgotten its cuts.
#[test]
fn a_stripe_is_reported_as_short_while_its_records_are_missing() {
    let mut unit = unit();
    unit.base(&with_gap(&[7, 8], 10, 1)).unwrap();
    assert_eq!(unit.durable(0).unwrap().short_stripes, [2]);
    let hello = unit.hello(1, bytes::Bytes::new(), v1::Owner::default());
    assert_eq!(hello.short_stripes, [2]);
    unit.trim(11);
    assert!(unit.durable(1).unwrap().short_stripes.is_empty());
}

/// LOG-D8: the leader seals no lane for a unit whose newer directory may return.
#[test]
fn a_full_unit_reports_when_it_is_known_not_to_be_outdated() {
    let mut unit = unit();
    unit.set_full(true);
    assert!(!unit.durable(0).unwrap().only_full, "before Base");
    unit.base(&with_gap(&[7], 10, 1)).unwrap();
    assert!(!unit.durable(0).unwrap().only_full, "it is outdated");
    unit.accept_losses(unit.lost_ends());
    assert!(unit.durable(0).unwrap().only_full);
}
