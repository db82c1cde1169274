//! Tests that a unit names the place, the lane and the LSNs of damage in its log, and then repairs it.

use dfs_keys::sha256;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::LogUnit;
use dfs_wire::v1;
use dfs_wire::v1::verify_log_request::Wanted;

use super::fake::STRIPE;
use super::rig::{find, run};
use super::trio::{Trio, UNITS, small};

const ALL_FRAMES: Wanted = Wanted::Frames(v1::VerifyFrames {
    stripe: STRIPE,
    from_lsn: 1,
    until_lsn: 100,
});

async fn verify(trio: &Trio, unit_id: u64, wanted: Wanted) -> v1::VerifyLogAnswer {
    let wanted = Some(wanted);
    let request = v1::VerifyLogRequest { unit_id, wanted };
    let answer = trio.role(unit_id).verify_log(Caller::own(), request).await;
    answer.expect("an answer")
}

#[test]
fn damage_is_named_once_and_its_frames_come_back_from_other_units() {
    run(1, |world| async move {
        let mut trio = Trio::new(&world, small).await;
        for at in 0..5 {
            trio.make(1, 700);
            trio.give_and_cut(&UNITS, at..at + 1).await;
        }
        let third = trio.frames[2].bytes().clone();
        for (unit, wanted) in [(2, ALL_FRAMES), (3, Wanted::FileAt(0))] {
            trio.whole(unit).await.unwrap();
            assert!(verify(&trio, unit, wanted).await.damage.is_empty());
            let (file, offset) = find(&trio.disk(unit), &third).await;
            let flipped = offset + 300;
            trio.disk(unit).flip_bit(&file, flipped, 4);

            let damage = verify(&trio, unit, wanted).await.damage;
            assert_eq!(damage.len(), 1, "{damage:?}");
            let found = &damage[0];
            assert_eq!((&found.file, found.is_known), (&file, false));
            assert!((found.offset..found.offset + found.length).contains(&flipped));
            let lsns = found.lanes[0];
            assert_eq!((lsns.lane, lsns.first_lsn, lsns.last_lsn), (1, 5, 6));

            trio.whole(unit).await.unwrap();
            let again = verify(&trio, unit, wanted).await.damage;
            assert!(again.iter().all(|it| it.is_known), "{again:?}");
            let frames = verify(&trio, unit, ALL_FRAMES).await.frames;
            assert_eq!(frames.len(), 5);
            let repaired = frames.iter().find(|frame| frame.first_lsn == 5).unwrap();
            assert_eq!(repaired.hash[..], sha256(&third));
            assert_eq!(repaired.record_hashes.len(), 2 * 32);
        }
    });
}
