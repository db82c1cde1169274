//! Checks that the pins of streams neither block the streams nor keep files for nothing (FOLD-K5).
use super::{Site, create, drain, sites};
use dfs_fs::v1::{self, PinId};
use dfs_fs::{Code, Refusal, When};
use dfs_sim::quiet_with;
use std::time::Duration;

/// The primary compares the pins with their budgets every second.
const MEASURED: Duration = Duration::from_secs(3);
/// A stream moves its pins past other changes every 10 s.
const PASSED: Duration = Duration::from_secs(15);

fn pin_of(site: &Site) -> PinId {
    PinId::of_stream(&site.top)
}

async fn write_later(site: &Site) -> Result<u64, Refusal> {
    site.fs.env().sleep(MEASURED).await;
    site.run("put ^later 1").await
}

#[test]
fn a_pin_that_blocks_writers_lets_all_streams_catch_up() {
    quiet_with(5, |processes, clients| async move {
        processes.until_newest_format().await;
        let (own, other) = (sites(&clients, "own").await, sites(&clients, "other").await);
        let (mut stream, mut beside) = (create(&own, true).await, create(&other, false).await);
        let [source, target] = &own;
        source.run_all("put waiting 1").await;
        other[0].run_all("put waiting 2").await;
        let options = v1::PinOptions {
            budget_bytes: Some(10_000),
            policy: Some(v1::PinPolicy::Block.into()),
            ..v1::PinOptions::default()
        };
        let large = format!("put ^large {}", "x".repeat(100_000));
        target.run_all(&large).await;
        let last = target.run("rm ^large").await.unwrap();
        target.fs.set_pin(&pin_of(target), options).await.unwrap();
        target.fs.forget_history(last).await.unwrap();
        let refusal = write_later(target).await.unwrap_err();
        assert_eq!(refusal.code(), Code::NoSpace, "{refusal}");

        drain(&mut beside, &other).await;
        Box::pin(stream.reopen()).await.unwrap();
        drain(&mut stream, &own).await;
        write_later(target).await.unwrap();
    });
}

#[test]
fn an_idle_stream_keeps_no_files_that_the_cluster_has_collected() {
    quiet_with(6, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "idle").await;
        let (mut stream, [source, _]) = (create(&sites, false).await, &sites);
        let large = format!("mkdir ^d, put ^d/large {}, rm ^d", "x".repeat(100_000));
        source.run_all(&large).await;
        // The first deletion of the history lets the cluster collect the directory.
        let mut kept = Vec::new();
        for _ in 0..3 {
            processes.sleep(PASSED).await;
            drain(&mut stream, &sites).await;
            let head = source.fs.resolve(When::Head).await.unwrap().lsn;
            let space = Box::pin(source.fs.space_of_all(head)).await.unwrap();
            kept.extend(space.value.pin_costs);
            source.fs.forget_history(head).await.unwrap();
        }
        assert_eq!(kept, []);
        let space = Box::pin(source.fs.space_of_all(0)).await.unwrap().value;
        assert_eq!(space.live.extents + space.history.extents, 0);
    });
}

#[test]
fn a_target_that_refuses_a_change_gets_its_pin_past_other_changes() {
    quiet_with(7, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "refused").await;
        let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
        let quota = v1::QuotaChange {
            bytes_max: Some(1),
            entries_max: None,
        };
        let top = target.at(".");
        Box::pin(target.fs.set_quota(&top, quota)).await.unwrap();
        drain(&mut stream, &sites).await;
        // The stream is behind: its write of the first file is later than the second one.
        source.run_all("put first 1, put waiting 22").await;
        Box::pin(stream.advance(2)).await.unwrap_err();
        let passed = target.run("put ^own 1").await.unwrap();
        Box::pin(stream.reopen()).await.unwrap();
        Box::pin(stream.advance(1)).await.unwrap_err();
        let pin = target.fs.pin(&pin_of(target)).await.unwrap().value.pin;
        assert!(pin.unwrap().lsn >= passed);
    });
}

#[test]
fn a_write_is_not_removed_with_a_later_version_that_has_never_arrived() {
    quiet_with(7, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "left-out").await;
        let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
        source.run_all("put f 1").await;
        drain(&mut stream, &sites).await;
        target.limit(4).await;
        target.run_all("put f 22").await;
        source.run_all("put f too-large").await;
        Box::pin(stream.advance(100)).await.unwrap_err();
        source.run_all("rm f").await;
        Box::pin(stream.reopen()).await.unwrap();
        drain(&mut stream, &sites).await;
        for site in &sites {
            let file = site.fs.stat(&site.at("f"), When::Head).await.unwrap();
            assert_eq!(file.size, 2);
        }
    });
}

#[test]
fn a_name_that_exceeds_a_quota_can_be_taken_back() {
    for (change, back) in [("mv b sub/b", "mv sub/b b"), ("ln b sub/b", "rm sub/b")] {
        quiet_with(7, |processes, clients| async move {
            processes.until_newest_format().await;
            let sites = sites(&clients, "named").await;
            let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
            source.run_all("mkdir sub, put sub/a 123, put b 456").await;
            drain(&mut stream, &sites).await;
            let quota = v1::QuotaChange {
                bytes_max: Some(4),
                entries_max: None,
            };
            let limited = target.at("sub");
            Box::pin(target.fs.set_quota(&limited, quota))
                .await
                .unwrap();
            source.run_all(change).await;
            let refusal = Box::pin(stream.advance(100)).await.unwrap_err();
            let advice = &refusal.get().advice;
            assert!(
                advice.contains("take the change back in the source"),
                "{advice}"
            );
            source.run_all(back).await;
            Box::pin(stream.reopen()).await.unwrap();
            drain(&mut stream, &sites).await;
            target.fs.stat(&target.at("b"), When::Head).await.unwrap();
        });
    }
}
