//! Tests quotas with real roles: a request that needs several records, and a refusal that lasts (FOLD-Q2, FOLD-Q5).
use super::formats::{in_force, says, uses};
use super::*;
use dfs_wire::format::FORMAT;

#[test]
fn a_quota_is_answered_after_its_count_and_only_once() {
    SimWorld::run(2510, |world| async move {
        let mut cluster = Cluster::new(&world);
        let primary = cluster.start(1).await;
        primary.is("primary").await;
        says(&cluster, 1, FORMAT);
        in_force(&cluster, FORMAT);
        uses(&primary, FORMAT).await;
        let mut client = primary.client().await;
        client.open_session(7).await;
        let mut before = 0;
        for seq in 1..=10 {
            let made = client
                .mutate(0, seq, create(&format!("f{seq}"), b"x"))
                .await;
            before = made.unwrap().lsn;
        }
        let quota = v1::QuotaChange {
            bytes_max: Some(11),
            entries_max: None,
        };
        let set = v1::mutate::Op::ChangeRules(Box::new(v1::ChangeRules {
            path: None,
            change: Some(v1::change_rules::Change::Quota(quota)),
        }));
        let lsn = client.mutate(0, 11, set.clone()).await.unwrap().lsn;
        assert!(lsn > before + 4, "each record counts three entries");
        assert_eq!(client.mutate(0, 11, set).await.unwrap().lsn, lsn);

        client.mutate(0, 12, create("fits", b"x")).await.unwrap();
        let refused = client
            .mutate(0, 13, create("more", b"x"))
            .await
            .unwrap_err();
        assert_eq!(refused.state_cause(), v1::StateCause::QuotaExceeded);
        assert!(!refused.is_retryable());
    });
}
