//! Checks that a tree which is too deep to be listed is not left out in silence.
use super::{Site, create, sites};
use dfs_fs::{Code, When};
use dfs_sim::quiet_with;

/// Makes `^deep/d/d/…` with more levels than a listing reaches. Only renames can do that.
async fn make_deep(site: &Site) {
    let levels = ["d"; 1030].join("/");
    site.run_all(&format!("mkdir ^deep/{levels}")).await;
    for _ in 0..3 {
        let commands = format!("mkdir ^new/{levels}, mv ^deep ^new/{levels}/d, mv ^new ^deep");
        site.run_all(&commands).await;
    }
}

#[test]
fn a_tree_that_is_too_deep_stops_a_stream_only_if_it_is_to_be_sent() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "deep").await;
        let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
        // Each listing climbs to the root, so each move of such a tree makes the test much slower.
        make_deep(target).await;
        target.run_all("mv ^deep other").await;
        source.run_all("put file 1").await;
        assert!(Box::pin(stream.advance(10_000)).await.unwrap().is_idle);
        target
            .fs
            .stat(&target.at("file"), When::Head)
            .await
            .unwrap();

        make_deep(source).await;
        source.run_all("mv ^deep deep").await;
        let refusal = Box::pin(stream.advance(1)).await.unwrap_err();
        assert_eq!(refusal.code(), Code::Invalid, "{refusal}");
        assert!(refusal.to_string().contains("4,096 levels"), "{refusal}");
    });
}
