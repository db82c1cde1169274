//! Checks that a tree which is too deep to be listed is not left out in silence.
use super::{Site, create, drain, sites};
use dfs_fs::Code;
use dfs_sim::quiet_with;

/// Makes `^deep/d/d/…` with four times these levels. Only renames can make more levels than a listing reaches.
async fn make_deep(site: &Site, levels: usize) {
    let levels = vec!["d"; levels].join("/");
    site.run_all(&format!("mkdir ^deep/{levels}")).await;
    for _ in 0..3 {
        let commands = format!("mkdir ^new/{levels}, mv ^deep ^new/{levels}/d, mv ^new ^deep");
        site.run_all(&commands).await;
    }
}

/// Each listing climbs to the root, so the limit takes minutes to reach. Without `STREAM_DEEP`, the tree stays below it.
#[test]
fn a_tree_that_is_too_deep_stops_a_stream_only_if_it_is_to_be_sent() {
    let is_too_deep = dfs_env::given::text_variable("STREAM_DEEP").is_some();
    let levels = if is_too_deep { 1030 } else { 30 };
    quiet_with(1, move |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "deep").await;
        let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
        make_deep(target, levels).await;
        target.run_all("mv ^deep deep, mv deep ^deep").await;
        source.run_all("put file 1").await;
        drain(&mut stream, &sites).await;

        let (from, to) = (target.at("^deep"), source.at("deep"));
        source.fs.rename(&from, &to, false).await.unwrap();
        if !is_too_deep {
            drain(&mut stream, &sites).await;
            return;
        }
        let refusal = Box::pin(stream.advance(1)).await.unwrap_err();
        assert_eq!(refusal.code(), Code::Invalid, "{refusal}");
        assert!(refusal.to_string().contains("4,096 levels"), "{refusal}");
    });
}
