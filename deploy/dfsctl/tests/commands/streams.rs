//! Uses the stream of the feed and the stream for caches over TCP, at a running `dfsctl`.
use crate::nodes::first;
use crate::system::{System, lsn};
use dfs_env::Env;
use dfs_fs::{Address, Fs, FsConfig, MAIN_TREE, News, Notice, When, v1};
use dfs_wire::v1::streams_client::StreamsClient;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_streams_send_a_change_as_it_happens() {
    let system = System::up();
    let address = first(&system);
    let connected = Box::pin(StreamsClient::connect(format!("http://{address}"))).await;
    let mut client = connected.expect("it listens");
    let pages = client.follow_feed(v1::FollowFeedRequest::default()).await;
    let mut pages = pages.expect("a stream").into_inner();
    pages.message().await.expect("the first checkpoint");

    let (any_cluster, config) = (Default::default(), FsConfig::default());
    let dialled = Box::pin(Fs::dial(Env::real(), vec![address], any_cluster, config));
    let fs = dialled.await.expect("a client");
    let (watcher, mut notices) = fs.watch(MAIN_TREE);
    assert_eq!(notices.next().await, News::Reset);
    let root = Address::root(MAIN_TREE);
    let root = Box::pin(fs.stat(&root, When::Head))
        .await
        .expect("the root");
    watcher.watch_names(root.inode, root.lsn);

    let made = lsn(&system.ok(["mkdir", "/demo"]));
    let mut events = Vec::new();
    while events.is_empty() {
        let page = pages.message().await.expect("no refusal").expect("a page");
        assert!(!page.events.is_empty() || page.next.is_some_and(|next| next.lsn <= made));
        events = page.events;
    }
    assert_eq!(
        (events[0].lsn, &events[0].path_after[..]),
        (made, &b"/demo"[..])
    );

    let mut heard = Vec::new();
    let listening = async {
        while let News::Changed { notices, .. } = notices.next().await {
            heard.extend(notices);
        }
    };
    tokio::select! {
        caught_up = watcher.catch_up() => assert!(caught_up.expect("a stream") >= made),
        () = listening => panic!("the stream was lost"),
    }
    let named = Notice::Name {
        directory: root.inode,
        name: "demo".into(),
        lsn: made,
    };
    // A record that was being folded when the stream began may leave the watch without its beginning.
    let all_names = Notice::AllNames {
        directory: root.inode,
    };
    assert!(heard == [named] || heard == [all_names], "{heard:?}");
}
