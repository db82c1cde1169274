//! Lets streams catch up while one of their pins blocks writers (FOLD-K5).
use super::{Site, create, drain, sites};
use dfs_fs::v1::{self, PinId};
use dfs_fs::{Code, Refusal};
use dfs_sim::quiet_with;
use std::time::Duration;

/// The primary compares the pins with their budgets every second.
const MEASURED: Duration = Duration::from_secs(3);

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
        let id = PinId::of_stream(&target.top);
        target.fs.set_pin(&id, options).await.unwrap();
        target.fs.forget_history(last).await.unwrap();
        let refusal = write_later(target).await.unwrap_err();
        assert_eq!(refusal.code(), Code::NoSpace, "{refusal}");

        drain(&mut beside, &other).await;
        Box::pin(stream.reopen()).await.unwrap();
        drain(&mut stream, &own).await;
        write_later(target).await.unwrap();
    });
}
