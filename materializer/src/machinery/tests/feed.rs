//! Tests the change feed: its events, its pages and its refusals (FOLD-R6).
use super::*;
use crate::plan::control::term_started;
use dfs_log::SharedLog;
use std::time::Duration;

fn from(lsn: u64) -> v1::FeedCursor {
    v1::FeedCursor {
        lsn,
        ..v1::FeedCursor::default()
    }
}

async fn page(
    client: &mut Client,
    path: &str,
    from: v1::FeedCursor,
    limit: u32,
) -> Result<v1::FeedPage, Refusal> {
    let asked = v1::FeedRequest {
        path: Some(at(path)),
        from: Some(from),
        limit,
        ..v1::FeedRequest::default()
    };
    let answer = client.ask(request(Op::Feed(Box::new(asked)))).await?;
    let Some(Body::Feed(page)) = answer.body else {
        panic!("{answer:?}");
    };
    Ok(page)
}

fn lines(page: &v1::FeedPage) -> Vec<String> {
    let line = |event: &v1::FeedEvent| {
        let before = String::from_utf8_lossy(&event.path_before);
        let after = String::from_utf8_lossy(&event.path_after);
        format!("{:?} {before}>{after} {}", event.action(), event.size)
    };
    page.events.iter().map(line).collect()
}

/// Makes the changes of `ALL`.
async fn change(client: &mut Client) {
    client.open_session(7).await;
    let remove_all = v1::mutate::Op::Remove(v1::Remove {
        path: Some(at("c")),
        recursive: true,
    });
    let changes = [
        mkdir("a"),
        create("a/f", b"one"),
        commit("a/f", b"three", v1::CommitMode::Replace),
        create("ab", b"x"),
        rename("ab", "a/f"),
        rename("a", "c"),
        remove_all,
    ];
    for (seq, op) in (1..).zip(changes) {
        client.mutate(0, seq, op).await.unwrap();
    }
}

const ALL: [&str; 8] = [
    "Create >/a 0",
    "Create >/a/f 3",
    "Write /a/f>/a/f 5",
    "Create >/ab 1",
    "Remove /a/f> 0",
    "Rename /ab>/a/f 1",
    "Rename /a>/c 0",
    "Remove /c> 0",
];

#[test]
fn events_have_the_paths_and_sizes_of_their_lsn() {
    SimWorld::run(2401, |world| async move {
        let mut cluster = Cluster::new(&world);
        let node = cluster.start(1).await;
        node.is("primary").await;
        let mut client = node.client().await;
        change(&mut client).await;
        let lane = cluster.log.appender(v1::Owner::default()).await.unwrap();
        let late = term_started(0, client.session.term + 1, v1::Owner::default());
        let void = super::replicas::append(&lane, late);
        let void_lsn = void.committed().await.unwrap().lsn;

        let all = page(&mut client, "", from(1), 0).await.unwrap();
        assert_eq!(lines(&all), ALL);
        assert!(all.next.unwrap().lsn > void_lsn);
        assert_eq!(all.events[2].crc32c, dfs_wire::frame::crc32c(b"three"));
        let file = page(&mut client, "a/f", from(1), 0).await.unwrap();
        assert_eq!(lines(&file), [1, 2, 4, 5, 6].map(|n| ALL[n]));
        assert_eq!(file.events[3], all.events[5], "ids ignore the filter");
        let none = page(&mut client, "other", from(1), 0).await.unwrap();
        assert!(none.events.is_empty() && none.next.unwrap().lsn > void_lsn);
    });
}

#[test]
fn a_consumer_that_moves_between_replicas_sees_each_event_once() {
    SimWorld::run(2402, |world| async move {
        let mut cluster = Cluster::new(&world);
        let first = cluster.start(1).await;
        first.is("primary").await;
        let second = cluster.start(2).await;
        let mut client = first.client().await;
        change(&mut client).await;
        second.applied(first.role.progress().applied_lsn).await;
        let (mut cursor, mut seen) = (from(1), Vec::new());
        for node in [&first, &second].into_iter().cycle().take(ALL.len() + 2) {
            let mut client = node.client().await;
            let one = page(&mut client, "", cursor, 1).await.unwrap();
            assert!(one.events.len() <= 1);
            seen.extend(lines(&one));
            cursor = one.next.unwrap();
        }
        assert_eq!(seen, ALL);
    });
}

#[test]
fn a_cursor_that_the_log_does_not_continue_is_refused() {
    SimWorld::run(2403, |world| async move {
        let mut cluster = Cluster::new(&world);
        let node = cluster.start(1).await;
        node.is("primary").await;
        let mut client = node.client().await;
        change(&mut client).await;
        let all = page(&mut client, "", from(1), 0).await.unwrap();
        let end = all.next.unwrap();
        let foreign = v1::FeedCursor {
            log_time_us: end.log_time_us + 1,
            ..end
        };
        // A promoted log may end before the cursor.
        let beyond = v1::FeedCursor {
            lsn: end.lsn + 1000,
            ..end
        };
        for (cursor, code) in [
            (beyond, Code::Mismatch),
            (from(0), Code::Invalid),
            (from(u64::MAX), Code::Invalid),
            (foreign, Code::Mismatch),
        ] {
            let refusal = page(&mut client, "", cursor, 0).await.unwrap_err();
            assert_eq!(refusal.code(), code, "{cursor:?}");
            assert_ne!(refusal.get().lsn, 0);
        }
        cluster.log.trim(3);
        let trimmed = page(&mut client, "", from(1), 0).await.unwrap_err();
        assert_eq!(trimmed.code(), Code::Trimmed);
        assert_eq!(trimmed.get().advice, crate::read::LIST_AGAIN);
    });
}

#[test]
fn a_request_at_the_end_of_the_log_waits_for_a_record_but_not_for_long() {
    SimWorld::run(2404, |world| async move {
        let mut cluster = Cluster::new(&world);
        let node = cluster.start(1).await;
        node.is("primary").await;
        let mut client = node.client().await;
        client.open_session(7).await;
        node.env.sleep(Duration::from_secs(2)).await; // the new primary writes its own records
        let end = page(&mut client, "", from(1), 0).await.unwrap().next;
        let waiting = request(Op::Feed(Box::new(v1::FeedRequest {
            from: end,
            wait_us: u64::MAX,
            ..v1::FeedRequest::default()
        })));
        let begun = node.env.now();
        let idle = client.ask(waiting.clone()).await.unwrap();
        let waited_ms = (node.env.now() - begun).as_millis();
        assert!((1000..1500).contains(&waited_ms), "{waited_ms}");
        let nothing = v1::FeedPage {
            events: Vec::new(),
            next: end,
            has_passed_changes: false,
        };
        assert_eq!(idle.body, Some(Body::Feed(nothing)));

        let ids = client.send(vec![waiting]).await;
        node.env.sleep(Duration::from_millis(100)).await;
        client.mutate(0, 1, mkdir("a")).await.unwrap();
        let Some(Body::Feed(news)) = client.answer(ids[0]).await.body else {
            panic!("a page");
        };
        assert_eq!(lines(&news), ["Create >/a 0"]);
    });
}
