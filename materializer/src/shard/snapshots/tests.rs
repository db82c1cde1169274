//! Checks when a primary takes snapshots.
use super::*;
use crate::alone::{Alone, inline, make, put};
use crate::plan::control;

/// This many writes make a little more log than [`FREED_BYTES_MIN`].
const MANY_WRITES: usize = 1100;

/// A primary whose snapshots succeed at once.
struct Primary {
    alone: Alone,
    snapshots: Snapshots,
    policy: SnapshotPolicy,
    known: Vec<v1::SnapshotTaken>,
    snapshot_bytes: u64,
    now_us: u64,
}

impl Primary {
    fn new(snapshot_bytes: u64) -> Primary {
        Primary {
            alone: Alone::new(),
            snapshots: Snapshots::default(),
            policy: SnapshotPolicy::default(),
            known: Vec::new(),
            snapshot_bytes,
            now_us: 0,
        }
    }

    fn write(&mut self, times: usize) {
        // Frames are compressed, so the bytes must look random.
        let mut bytes = [0; 4000];
        blake3::Hasher::new().finalize_xof().fill(&mut bytes);
        for _ in 0..times {
            self.alone.act(put("f", inline(&bytes))).unwrap();
        }
    }

    /// Moves the floor to the end of the log, and returns it.
    fn forget_history(&mut self) -> u64 {
        let floor = self.alone.snapshot().stamp.lsn;
        let moved = control::floor_moved(&self.alone.context(), floor);
        self.alone.fly(moved);
        self.alone.land_all();
        floor
    }

    /// Returns the number of snapshots that are taken in this time.
    fn idle(&mut self, seconds: u64) -> usize {
        let (policy, mut count) = (self.policy, 0);
        for _ in 0..seconds {
            self.now_us += 1_000_000;
            let (known, folded) = (&self.known, self.alone.snapshot());
            let due =
                self.snapshots
                    .look(&policy, known, folded, self.now_us, || false, || Ok(false));
            match due.unwrap() {
                Some(Due::Take { .. }) => {
                    self.take();
                    count += 1;
                }
                Some(Due::Register(taken)) => self.snapshots.registered(taken.lsn),
                None => {}
            }
        }
        count
    }

    fn take(&mut self) {
        let lsn = self.alone.snapshot().stamp.lsn;
        self.known.push(v1::SnapshotTaken {
            lsn,
            bytes: self.snapshot_bytes,
            ..v1::SnapshotTaken::default()
        });
        if self.known.len() > 2 {
            self.known.remove(0);
        }
        // The tick stands for the records of the snapshot.
        let tick = control::tick(&self.alone.context());
        self.alone.fly(tick);
        self.alone.land_all();
        self.snapshots.taken(lsn);
    }
}

#[test]
fn an_idle_primary_takes_the_two_snapshots_that_trim_the_log_below_the_floor() {
    let mut primary = Primary::new(1000);
    primary.write(MANY_WRITES);
    assert_eq!(primary.idle(300), 0, "the retention has not passed");
    let floor = primary.forget_history();
    assert_eq!(primary.idle(30), 0, "the store deletes its old rows first");
    assert_eq!(primary.idle(300), 1);
    // The floor passes the first snapshot.
    primary.forget_history();
    assert_eq!(primary.idle(300), 1);
    assert!(kept_from(&primary.known) >= floor);

    primary.write(10);
    primary.forget_history();
    assert_eq!(primary.idle(300), 0, "there is too little new log");
    primary.snapshots = Snapshots::default();
    assert_eq!(primary.idle(300), 0, "also for a new primary");
    primary.write(MANY_WRITES);
    primary.forget_history();
    assert_eq!(primary.idle(300), 1);
}

#[test]
fn the_log_from_before_a_restart_counts_for_the_next_snapshot() {
    for is_below_floor in [false, true] {
        let mut primary = Primary::new(1 << 20);
        primary.policy.every_records = 10;
        primary.write(5);
        primary.take();
        for expected in [0, 1] {
            primary.write(150);
            if is_below_floor {
                primary.forget_history();
            }
            primary.snapshots = Snapshots::default();
            assert_eq!(primary.idle(5), expected);
        }
    }
}

#[test]
fn snapshots_for_the_trim_keep_the_log_above_the_floor() {
    let mut primary = Primary::new(1000);
    primary.write(MANY_WRITES);
    let floor = primary.forget_history();
    primary.write(10);
    assert_eq!(primary.idle(300), 1, "a second one would trim the writes");
    assert!(kept_from(&primary.known) <= floor);
    primary.snapshots = Snapshots::default();
    assert_eq!(primary.idle(300), 0, "also for a new primary");

    let later = primary.forget_history();
    primary.write(10);
    assert_eq!(primary.idle(300), 1);
    assert!((floor..=later).contains(&kept_from(&primary.known)));
}

#[test]
fn a_busy_primary_takes_no_snapshot_for_the_trim() {
    let mut primary = Primary::new(1000);
    primary.write(MANY_WRITES);
    for _ in 0..5 {
        // These writes make more log than `QUIET_BYTES_MAX`.
        primary.write(100);
        primary.forget_history();
        assert_eq!(primary.idle(30), 0);
    }
    assert_eq!(primary.idle(300), 1);
}

#[test]
fn a_large_state_is_not_written_again_for_little_log() {
    let mut primary = Primary::new(4 * FREED_BYTES_MIN);
    primary.take();
    primary.take();
    primary.write(MANY_WRITES);
    primary.forget_history();
    assert_eq!(primary.idle(300), 0);
    primary.write(MANY_WRITES);
    primary.forget_history();
    assert_eq!(primary.idle(300), 1);
}

/// Otherwise the sequencer would continue to name the snapshot before it, whose extents are deleted.
#[test]
fn a_snapshot_that_the_sequencer_may_not_know_is_registered_before_the_next() {
    let mut alone = Alone::new();
    alone.act(make("d")).unwrap();
    let lsn = 1;
    let known = [v1::SnapshotTaken {
        lsn,
        ..v1::SnapshotTaken::default()
    }];
    let mut snapshots = Snapshots::default();
    snapshots.failed(Code::Unavailable, RETRY_US);
    let look = |snapshots: &mut Snapshots| {
        let policy = SnapshotPolicy::default();
        let due = snapshots.look(
            &policy,
            &known,
            alone.snapshot(),
            RETRY_US + 1,
            || false,
            || Ok(false),
        );
        due.unwrap()
    };
    assert!(look(&mut snapshots).is_none(), "it is tried again later");
    snapshots.ask(OpId(1), false);
    assert!(matches!(look(&mut snapshots), Some(Due::Register(it)) if it.lsn == lsn));
    snapshots.registered(lsn);
    let taken = look(&mut snapshots);
    assert!(matches!(taken, Some(Due::Take { .. })));
}
