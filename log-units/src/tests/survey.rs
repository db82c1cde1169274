//! Tests that a survey of a stopped unit's directory is complete and changes nothing.

use std::path::Path;

use bytes::Bytes;
use dfs_wire::frame::{self, FrameDraft};
use dfs_wire::v1::{self, unit_order::Order};

use super::fake::CLUSTER;
use super::rig::{NODE, one_lane, run};
use crate::survey;

#[test]
fn stamped_records_are_told_from_those_that_were_only_durable() {
    run(31, |world| async move {
        let (rig, mut appender) = one_lane(&world, |_| {}).await;
        appender.append(5, 100).await;
        appender.durable().await;
        let (_, cut_idx, cut_chain) = appender.end();
        rig.fake.cut(&[appender.end()]);
        let copy = |order: &'static [u8]| {
            let order = Bytes::from_static(order);
            rig.fake
                .known
                .lock()
                .tell(Order::OrderCopy(v1::OrderCopy { order, format: 0 }));
        };
        copy(b"an older order");
        copy(b"the order");
        dfs_env::current()
            .sleep(std::time::Duration::from_secs(3))
            .await;
        for n in [1, 2] {
            let order = frame::Order {
                shard: 0,
                term: 4,
                n,
            };
            let frame = appender.freeze(FrameDraft {
                order: Some(order),
                records: vec![Bytes::from_static(b"record")],
                ..FrameDraft::default()
            });
            appender.send(&[frame]).await;
        }
        appender.durable().await;
        let (_, end_idx, end_chain) = appender.end();
        rig.role.stop().await;

        let disk = world.node(NODE).disk(Path::new("log")).expect("free");
        let before = disk.list().await.expect("listed");
        let found = survey(&*disk, None).await.expect("surveyed");
        assert_eq!(disk.list().await.expect("listed"), before);
        assert_eq!(
            found.cluster_id,
            Bytes::new(),
            "the rig binds no unit to {CLUSTER:?}"
        );
        assert_eq!(
            (found.lsns.len(), found.lsns[0].clone()),
            (1, 1..cut_idx + 1)
        );
        assert_eq!(found.newest.lsn, cut_idx);
        assert_eq!(found.order.as_deref(), Some(&b"the order"[..]));
        let lane = &found.lanes[0];
        assert_eq!((lane.cut_idx, lane.cut_chain), (cut_idx, Some(cut_chain)));
        assert_eq!(lane.ends.last(), Some(&(end_idx, end_chain)));
        assert_eq!(lane.terms, [(4, cut_idx)].into());
        assert!(lane.owner.is_some() && found.damage.is_empty());
    });
}
