//! LOG-U10: tests that a unit which lacks records that no other unit has accepts nothing new until there is a
//! decision. A unit that the sequencer refuses accepts no extents.

use std::time::Duration;

use bytes::Bytes;
use dfs_env::sim::SimWorld;
use dfs_wire::{Code, Refusal, Tag, v1};

use super::extents;
use super::rig::{Appender, Rig, one_lane, run};
use super::trio::{Trio, UNITS, small};

/// Returns a unit whose directory lacks three records that were cut: LSNs 6 to 8.
async fn outdated(world: &SimWorld) -> (Rig, Appender) {
    let (mut rig, mut appender) = one_lane(world, |_| {}).await;
    appender.append(4, 10).await;
    appender.durable().await;
    rig.fake.cut(&[appender.end()]);
    dfs_env::current().sleep(Duration::from_secs(2)).await; // stamps and marks
    rig.role.stop().await;
    appender.make(3, 10, Tag::shard(0));
    rig.fake.cut(&[appender.end()]);
    rig.restart().await;
    rig.fake.until(|known| known.full).await;
    (rig, appender)
}

async fn store(rig: &Rig) -> Result<v1::Stored, Refusal> {
    extents::store(rig, 1, &Bytes::from_static(b"abc")).await
}

#[test]
fn an_outdated_unit_takes_nothing_new_until_the_loss_is_accepted() {
    run(1, |world| async move {
        let (mut rig, _) = outdated(&world).await;
        let refused = store(&rig).await.expect_err("no extent");
        assert_eq!(refused.code(), Code::NoSpace);
        let status = rig.status().await;
        assert!(status.refused.contains("older"), "{status:?}");
        assert_eq!(rig.scan(1, 5).await.expect("it is read").count(), 5);
        let disk = rig.log_disk().open_disk();
        disk.replace_small("ACCEPT-LOSS", Bytes::new())
            .await
            .expect("a file");
        rig.fake.until(|known| !known.full).await;
        assert!(rig.status().await.refused.is_empty());
        store(&rig).await.expect("it is stored");
        let left = disk.read_small("ACCEPT-LOSS").await;
        assert_eq!(left.expect("readable"), None, "it counts once");
        // A person is not asked again for the same loss, but for the next one.
        rig.role.stop().await;
        rig.restart().await;
        dfs_env::current().sleep(Duration::from_secs(2)).await;
        assert!(!rig.fake.known.lock().full);
        store(&rig).await.expect("it is held");
    });
}

/// LOG-U6: otherwise the sequencer holds all later cuts, and stops the log when they are too many.
#[test]
fn an_accepted_loss_does_not_hold_stamps_back() {
    run(5, |world| async move {
        let (rig, _) = outdated(&world).await;
        rig.fake.seal(1);
        dfs_env::current().sleep(Duration::from_secs(3)).await;
        assert_eq!(rig.fake.known.lock().stamped_through, 1);
        let disk = rig.log_disk().open_disk();
        disk.replace_small("ACCEPT-LOSS", Bytes::new())
            .await
            .expect("a file");
        rig.fake.until(|known| known.stamped_through == 2).await;
    });
}

#[test]
fn lsns_that_cannot_be_served_are_named() {
    run(2, |world| async move {
        let (rig, _) = outdated(&world).await;
        let lsns = |ranges: Vec<v1::LaneRange>| -> Vec<(u64, u64)> {
            let lsns = ranges.into_iter().filter(|range| range.lane == 0);
            lsns.map(|range| (range.first_idx, range.end_idx)).collect()
        };
        assert_eq!(lsns(rig.status().await.bad_ranges), [(6, 9)]);
        // Tests the same after the cuts were forgotten, so the sequencer does not say which lanes lie there.
        rig.role.stop().await;
        rig.fake.forget(false);
        let mut rig = rig;
        rig.restart().await;
        rig.fake.until(|known| known.full).await;
        assert_eq!(lsns(rig.status().await.bad_ranges), [(6, 9)]);
    });
}

#[test]
fn a_unit_that_others_complete_takes_new_records_at_once() {
    run(3, |world| async move {
        let mut trio = Trio::new(&world, small).await;
        trio.make(20, 700);
        trio.give_and_cut(&UNITS, 0..10).await;
        trio.stop(3, false);
        trio.give_and_cut(&[1, 2], 10..20).await;
        trio.start(3).await;
        assert!(trio.status(3).await.refused.is_empty());
        trio.whole(3).await.expect("repaired");
        assert!(trio.status(3).await.refused.is_empty());
        assert!(!trio.fake.known.lock().full);
    });
}

#[test]
fn a_unit_that_the_sequencer_refuses_takes_no_extents() {
    run(4, |world| async move {
        let (rig, _) = one_lane(&world, |_| {}).await;
        store(&rig).await.expect("it is stored");
        rig.fake.known.lock().refuses = true;
        rig.fake.hang_up();
        dfs_env::current().sleep(Duration::from_secs(2)).await;
        assert!(rig.status().await.refused.contains("removed"));
        let refused = extents::store(&rig, 2, &Bytes::from_static(b"abc")).await;
        assert_eq!(refused.expect_err("no extent").code(), Code::Busy);
        // It was restored.
        rig.fake.known.lock().refuses = false;
        dfs_env::current().sleep(Duration::from_secs(10)).await;
        assert_eq!(rig.status().await.refused, "");
        let stored = extents::store(&rig, 2, &Bytes::from_static(b"abc")).await;
        stored.expect("it is stored");
    });
}
