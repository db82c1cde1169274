//! Tests that a stream opens no way to entries that only one of its ends has (FS-F19).
use super::{Site, When, create, drain, quiet_with, sites};
use dfs_fs::CopyOptions;
use dfs_fs::v1::{FeedAction, FeedEvent};

const CLOSED: &str = "mkdir d/e, put d/e/f 1, mode d 700";

/// Changes of the source that are sent, changes of the target, further changes of the source, and then a directory of the
/// target with its mode and its owner, and the number of conflicts.
const CASES: [[&str; 4]; 18] = [
    ["", CLOSED, "mkdir d", "d 700 0, 1"],
    ["", "mkdir d, mode d 700", "mkdir d", "d 755 0, 0"],
    [
        "",
        "mkdir d, put d/own 1",
        "mkdir d, mode d 700",
        "d 700 0, 0",
    ],
    [CLOSED, "", "mode d 755", "d 755 0, 0"],
    [CLOSED, "put d/e/own 1", "mode d 755", "d 700 0, 1"],
    [
        CLOSED,
        "put d/e/own 1, mode d/e 700",
        "mode d 755",
        "d 755 0, 0",
    ],
    [
        "mkdir d",
        "mode d 750, chown d 7, put d/own 1",
        "xattr d 1",
        "d 750 7, 0",
    ],
    [CLOSED, "chown d 7, put d/own 1", "chown d 8", "d 700 0, 1"],
    [CLOSED, "", "mv d/e e", "e 755 0, 0"],
    [CLOSED, "put d/e/own 1", "mv d/e e", "e 700 0, 1"],
    [
        CLOSED,
        "put d/e/own 1, chown d/e 7",
        "mv d/e e",
        "e 700 0, 1",
    ],
    [
        CLOSED,
        "put d/e/own 1",
        "mkdir d/c, mv d/e d/c/e",
        "d/c/e 755 0, 0",
    ],
    // An unpaired entry is from the source if that has an unpaired one of the same name and kind.
    ["", "mkdir d/e/c, mode d 700", "mkdir d/e/c", "d 755 0, 0"],
    ["", CLOSED, "mkdir d/e", "d 700 0, 1"],
    [
        "",
        "mkdir d, put d/e 1, mode d 700",
        "mkdir d/e",
        "d 700 0, 2",
    ],
    [
        CLOSED,
        "mv d/e/f f, put d/e/f own",
        "mode d 755",
        "d 700 0, 1",
    ],
    // Changes that are sent together must see each other.
    [
        "mkdir d/e, mkdir c, mode d 700, mode c 700",
        "put d/e/own 1",
        "mv d/e c/e, mode c 755",
        "c 700 0, 1",
    ],
    [
        "mkdir d/e, mkdir d/c/b, mode d 700",
        "put d/e/own 1",
        "mv d/c c, mv d/e c/b/e",
        "c/b/e 700 0, 1",
    ],
];

async fn permissions(site: &Site, path: &str) -> String {
    let entry = Box::pin(site.fs.stat(&site.at(path), When::Head)).await;
    let entry = entry.unwrap().value;
    format!("{path} {:o} {}", entry.mode, entry.uid)
}

#[test]
fn a_directory_with_entries_of_the_target_is_not_opened() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "own").await;
        sites[0].run_all("mkdir first, put first/sent 1").await;
        sites[1]
            .run_all("mkdir first, put first/own 1, mode first 700")
            .await;
        let same = "mkdir same/e, put same/e/f 1, mkdir home, put home/f 1, mode home 700";
        sites[0].run_all(&format!("{same}, chown home 8")).await;
        sites[1]
            .run_all(&format!("{same}, chown home 7, mode same 700"))
            .await;
        let mut stream = create(&sites, false).await;
        let mut send = async || {
            let progress = Box::pin(stream.advance(100)).await.unwrap();
            assert!(progress.is_idle);
            progress.conflicts.len()
        };
        send().await;
        assert_eq!(permissions(&sites[1], "same").await, "same 755 0");
        assert_eq!(permissions(&sites[1], "home").await, "home 700 8");
        assert_eq!(permissions(&sites[1], "first").await, "first 700 0");
        assert!(sites[1].tree().await.contains_key("first/sent"));
        let mut wrong = Vec::new();
        for (number, [base, of_target, of_source, expected]) in CASES.into_iter().enumerate() {
            let [source, target] = sites.clone().map(|site| Site {
                top: format!("{}/{number}", site.top),
                ..site
            });
            source.run_all(&format!("mkdir ., {base}")).await;
            send().await;
            target.run_all(of_target).await;
            send().await;
            source.run_all(of_source).await;
            let conflicts = send().await;
            let (path, _) = expected.split_once(' ').unwrap();
            let found = format!("{}, {conflicts}", permissions(&target, path).await);
            if found != expected {
                wrong.push(format!("case {number}: {found} instead of {expected}"));
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    });
}

/// The source, the target, changes of both after the stream was created, and then the modes of the top directories.
const FIRST_COPIES: [[&str; 5]; 10] = [
    ["mkdir d", CLOSED, "", "", "d 755, d.conflict- 700"],
    [
        "mkdir d/e, put d/e/f 2",
        CLOSED,
        "",
        "",
        "d 755, d.conflict- 700",
    ],
    [
        "mkdir d, mode d 700, chown d 7",
        CLOSED,
        "",
        "",
        "d 700, d.conflict- 700",
    ],
    [
        "mkdir d/e, mode d/e 700",
        "mkdir d/e, mode d 700",
        "",
        "",
        "d 755, d.conflict- 700",
    ],
    [CLOSED, "mkdir d", "", "xattr d 1", "d 700, d.conflict- 755"],
    [CLOSED, "mkdir d, put d/own 1", "", "", "d 700"],
    ["mkdir d/e/c", "mkdir d/e, mode d 700", "", "", "d 755"],
    ["mkdir d", CLOSED, "mode d 700", "", "d 700"],
    ["mkdir d", CLOSED, "mode d 750, mode d 700", "", "d 700"],
    [CLOSED, "", "", "mkdir d", "d 755, d.conflict- 700"],
];

#[test]
fn the_first_copy_of_a_two_way_stream_opens_no_private_entry() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        for (number, case) in FIRST_COPIES.into_iter().enumerate() {
            let [in_source, in_target, of_source, of_target, expected] = case;
            let sites = sites(&clients, &format!("first-{number}")).await;
            let [source, target] = &sites;
            source.run_all(in_source).await;
            target.run_all(in_target).await;
            let before = Box::pin(target.fs.stat(&target.at("d"), When::Head)).await;
            let inode = before.map_or(0, |it| it.inode);
            let mut stream = create(&sites, true).await;
            source.run_all(of_source).await;
            target.run_all(of_target).await;
            drain(&mut stream, &sites).await;
            let listed = Box::pin(target.fs.list(&target.at("."), When::Head, b"", 0)).await;
            let found = listed.unwrap().value.entries.into_iter().map(|it| {
                let name = String::from_utf8_lossy(&it.name).replace(char::is_numeric, "");
                format!("{name} {:o}", it.mode)
            });
            assert_eq!(Vec::from_iter(found).join(", "), expected, "{case:?}");
            // The closed directory was not open for a moment either.
            let is_set = |it: &FeedEvent| {
                it.inode == inode && it.origin.is_some() && it.action() == FeedAction::Attributes
            };
            let was_set = target.events().await.iter().any(is_set);
            assert!(in_target != CLOSED || !was_set, "{case:?}");
        }
    });
}

#[test]
fn a_closed_copy_of_a_directory_is_joined_with_it() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "seeded").await;
        let [source, target] = &sites;
        source.run_all("mkdir d, put d/f 1").await;
        target.run_all("mkdir d, mode d 700").await;
        let (from, to) = (source.at("d/f"), target.at("d/f"));
        let options = CopyOptions {
            create_only: true,
            keep_time: true,
        };
        Box::pin(target.fs.copy_with(&from, When::Head, &to, options))
            .await
            .unwrap();
        let before = source.tree().await;
        drain(&mut create(&sites, true).await, &sites).await;
        assert_eq!(target.tree().await, before);
    });
}
