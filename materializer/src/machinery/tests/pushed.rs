//! Tests the streams of the feed and of caches, with real roles (FOLD-R8, FOLD-R9).
use super::*;
use crate::permit::tests::commands::{change, gate, user};
use dfs_wire::v1::view::View as Wanted;
use dfs_wire::v1::{FeedAction, NoticeKind, WatchAction};
use std::time::Duration;

/// Makes changes at the primary.
struct Writer {
    client: Client,
    seq: u64,
}

impl Writer {
    async fn start(cluster: &mut Cluster) -> (Node, Writer) {
        let node = cluster.start(1).await;
        node.is("primary").await;
        let mut client = node.client().await;
        client.open_session(7).await;
        (node, Writer { client, seq: 0 })
    }

    async fn run(&mut self, command: &str) -> u64 {
        self.seq += 1;
        let done = self.client.mutate(0, self.seq, change(command)).await;
        done.unwrap().lsn
    }
}

async fn next<T>(env: &Env, stream: &mut Answers<T>) -> Result<T, Refusal> {
    let next = env.timeout(Duration::from_secs(60), stream.next()).await;
    next.expect("a message").expect("the stream goes on")
}

fn below(path: &str, from: Option<v1::FeedCursor>) -> v1::FollowFeedRequest {
    v1::FollowFeedRequest {
        feed: Some(v1::FeedRequest {
            path: Some(at(path)),
            from,
            ..v1::FeedRequest::default()
        }),
        ..v1::FollowFeedRequest::default()
    }
}

async fn follow(node: &Node, asked: v1::FollowFeedRequest) -> Answers<v1::FeedPage> {
    node.role.follow_feed(Caller::own(), asked).await.unwrap()
}

fn lsns(page: &v1::FeedPage) -> Vec<u64> {
    page.events.iter().map(|event| event.lsn).collect()
}

#[test]
fn the_feed_is_pushed_at_once_and_continues_on_another_replica() {
    SimWorld::run(2411, |world| async move {
        let mut cluster = Cluster::new(&world);
        let (first, mut writer) = Writer::start(&mut cluster).await;
        let (second, env) = (cluster.start(2).await, world.node("consumer"));
        writer.run("mkdir /d").await;
        let mut pages = follow(&first, below("/d", None)).await;
        assert!(next(&env, &mut pages).await.unwrap().events.is_empty());

        // Other changes only move the next checkpoint.
        let (begun, other) = (env.now(), writer.run("put /other").await);
        let idle = next(&env, &mut pages).await.unwrap();
        assert!(idle.events.is_empty() && idle.next.unwrap().lsn > other);
        assert!(env.now() - begun > Duration::from_secs(4));

        let (made, begun) = (writer.run("put /d/f").await, env.now());
        let page = next(&env, &mut pages).await.unwrap();
        assert!(env.now() - begun < Duration::from_millis(50));
        assert_eq!(lsns(&page), [made]);

        let removed = writer.run("rm /d/f").await;
        let mut moved = follow(&second, below("/d", page.next)).await;
        assert_eq!(lsns(&next(&env, &mut moved).await.unwrap()), [removed]);
        assert_eq!(lsns(&next(&env, &mut pages).await.unwrap()), [removed]);
        world.crash("node 1");
        let ended = next(&env, &mut pages).await.unwrap_err();
        assert_eq!(ended.code(), Code::Unavailable, "an end is never silent");
    });
}

#[test]
fn a_stream_of_the_feed_has_filters_a_beginning_and_an_end() {
    SimWorld::run(2412, |world| async move {
        let mut cluster = Cluster::new(&world);
        let (node, mut writer) = Writer::start(&mut cluster).await;
        let listed = writer.run("put /a").await;
        let made = writer.run("put /b").await;
        let written = writer.run("append /b").await;
        writer.run("put /c").await;
        let mut asked = below("/", None);
        let view = Some(Wanted::AtLsn(listed));
        asked.after = Some(v1::View { view });
        let feed = asked.feed.as_mut().unwrap();
        (feed.until_lsn, feed.limit) = (Some(written), 1);
        for (actions, user, expected) in [
            (vec![], "test", vec![made, written]),
            (vec![FeedAction::Create as i32], "test", vec![made]),
            (vec![], "other", vec![]),
        ] {
            (asked.actions, asked.users) = (actions, vec![user.to_owned()]);
            let pages: Vec<_> = follow(&node, asked.clone()).await.collect().await;
            let pages = pages.iter().map(|page| page.as_ref().unwrap());
            assert_eq!(pages.flat_map(lsns).collect::<Vec<_>>(), expected);
        }
        asked.feed.as_mut().unwrap().from = Some(v1::FeedCursor::default());
        let twice = node.role.follow_feed(Caller::own(), asked).await;
        assert_eq!(twice.err().map(|it| it.code()), Some(Code::Invalid));
    });
}

/// The stream of a cache.
struct Cache {
    env: Env,
    requests: mpsc::Sender<v1::WatchRequest>,
    news: Answers<v1::WatchNews>,
}

impl Cache {
    async fn open(node: &Node, caller: &Caller) -> Cache {
        let (requests, mut incoming) = mpsc::channel(4);
        let incoming = futures::stream::poll_fn(move |cx| incoming.poll_recv(cx));
        let news = node.role.watch(caller, incoming.boxed()).await.unwrap();
        let env = node.env.clone();
        let mut cache = Cache {
            env,
            requests,
            news,
        };
        cache.catch_up(Vec::new()).await;
        cache
    }

    /// Returns all notices up to the end of the log.
    async fn catch_up(&mut self, steps: Vec<v1::WatchStep>) -> Vec<v1::WatchNotice> {
        let request = v1::WatchRequest {
            tree: 0,
            steps,
            catch_up: 1,
        };
        self.requests.send(request).await.unwrap();
        let mut notices = Vec::new();
        loop {
            let news = next(&self.env, &mut self.news).await.unwrap();
            assert!(!news.has_forgotten);
            notices.extend(news.notices);
            if news.caught_up == 1 {
                return notices;
            }
        }
    }
}

fn names_of(entry: &v1::Entry, seen_lsn: u64) -> v1::WatchStep {
    v1::WatchStep {
        action: WatchAction::Names as i32,
        inode: entry.inode,
        seen_lsn,
        ..v1::WatchStep::default()
    }
}

#[test]
fn streams_follow_the_permissions_and_the_credentials_of_their_user() {
    SimWorld::run(2413, |world| async move {
        let mut cluster = Cluster::new(&world);
        let (node, mut writer) = Writer::start(&mut cluster).await;
        let gate = gate(world.node("users"));
        let bob = user(&gate, "bob");
        let mut cache = Cache::open(&node, &bob).await;
        let mut steps = Vec::new();
        for (name, mode) in [("open", 755), ("x", 711), ("shut", 700)] {
            let lsn = writer.run(&format!("mkdir /{name} {mode}")).await;
            let entry = writer.client.stat(name, None).await.unwrap();
            steps.push(names_of(&entry, lsn));
        }
        let [open, x, shut] = [0, 1, 2].map(|n| steps[n].inode);
        let told = |notices: Vec<v1::WatchNotice>| -> Vec<_> {
            let told = |it: v1::WatchNotice| (it.kind(), it.inode, it.name.len());
            notices.into_iter().map(told).collect()
        };
        let refused = cache.catch_up(steps).await;
        assert_eq!(told(refused), [(NoticeKind::AllNames, shut, 0)]);
        for (command, expected) in [
            ("put /open/f", vec![(NoticeKind::Name, open, 1)]),
            ("put /x/f", vec![(NoticeKind::AllNames, x, 0)]),
            ("put /x/g", vec![]),
            ("put /shut/f", vec![]),
        ] {
            writer.run(command).await;
            assert_eq!(told(cache.catch_up(Vec::new()).await), expected);
        }

        let mut closed = node
            .role
            .follow_feed(&bob, below("/shut", None))
            .await
            .unwrap();
        let denied = next(&node.env, &mut closed).await.unwrap_err();
        assert_eq!(denied.code(), Code::Denied);
        let mut pages = node.role.follow_feed(&bob, below("/", None)).await.unwrap();
        next(&node.env, &mut pages).await.unwrap();

        let mut table = gate.access().table().clone();
        table.lsn += 1;
        table.users[1].gids.pop();
        gate.hear(table.clone());
        let mut soon = cache
            .news
            .by_ref()
            .take(4)
            .map(|news| news.unwrap().has_forgotten);
        while !soon.next().await.expect("other groups empty the cache") {}
        table.lsn += 1;
        table.users[1].generation += 1;
        gate.hear(table);
        assert_eq!(end_of(cache.news).await, Code::Denied);
        assert_eq!(end_of(pages).await, Code::Denied);
    });
}

/// Returns why a stream ends. A few signs of life may be on their way.
async fn end_of<T>(stream: Answers<T>) -> Code {
    let messages: Vec<_> = stream.take(4).collect().await;
    let last = messages.into_iter().last().and_then(Result::err);
    last.expect("a refusal").code()
}

#[test]
fn the_fold_notes_changes_only_while_a_cache_watches() {
    SimWorld::run(2414, |world| async move {
        let mut cluster = Cluster::new(&world);
        let (node, _) = Writer::start(&mut cluster).await;
        let watched = node.role.hub().watched.clone();
        assert!(!watched.has_streams());
        let cache = Cache::open(&node, Caller::own()).await;
        assert!(watched.has_streams());
        drop(cache);
        node.env.sleep(Duration::from_millis(100)).await;
        assert!(!watched.has_streams());
    });
}
