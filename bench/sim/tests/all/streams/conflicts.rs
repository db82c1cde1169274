//! Tests which change wins if both ends have changed an entry.
use super::{Site, create, drain, sites};
use dfs_fs::{Address, Stream, When};
use dfs_sim::quiet_with;
use std::time::Duration;

/// The tree of both ends, an earlier change of one end, a later change of the other, and the result.
const CONFLICTS: [[&str; 4]; 38] = [
    ["", "put f 1", "put f 2", "f=2"],
    [
        "",
        "mkdir d, put d/a 1",
        "mkdir d, put d/b 2",
        "d/= d/a=1 d/b=2",
    ],
    ["", "put n 1", "mkdir n", "n.conflict-=1 n/="],
    ["put f 0", "put f 1", "append f 2", "f=02"],
    ["put f 0", "put f 1", "rm f", "f=1"],
    ["put f 0", "rm f", "put f 2", "f=2"],
    // Bytes that their own cluster has removed replace no write that is still wanted.
    ["put f 0", "put f 1", "put f 2, rm f", "f=1"],
    [
        "put f 0",
        "put f 1",
        "put f 2, rm f, mkdir f",
        "f.conflict-=1 f/=",
    ],
    [
        "put f 0, put g 3",
        "put f 1",
        "put f 2, mv g f",
        "f=3 f.conflict-=1",
    ],
    ["put f 0", "mv f g", "put f 2", "g=2"],
    ["put f 1, put g 2", "mv f h", "mv g h", "h=2 h.conflict-=1"],
    ["mkdir d, put d/a 0", "put d/b 1", "rm d", "d/= d/b=1"],
    ["mkdir d, put d/a 0", "rm d", "put d/b 2", "d/= d/b=2"],
    ["mkdir a, mkdir b", "mv a b/a", "mv b a/b", "a/= a/b/="],
    ["mkdir c", "mv c b, rm b, mkdir c", "mkdir b", "b/= c/="],
    // An entry that only enters the directory undoes no write.
    ["put f 0", "put f 1", "ln f ^f, ln ^f g", "f=1 g=1"],
    ["put f 0", "put f 1", "mv f ^f, put ^f 0, mv ^f f", "f=1"],
    ["put f 0", "put f 1, append f 2", "mv f ^f, mv ^f f", "f=12"],
    [
        "mkdir d, put d/f 0",
        "put d/f 1",
        "mv d ^d, mv ^d e",
        "e/= e/f=1",
    ],
    [
        "put f 0",
        "put f 1",
        "mv f ^f, append ^f 2, mv ^f f",
        "f=02",
    ],
    ["put f 0", "put f 1", "mv f ^f, mv ^f f, put f 0", "f=0"],
    // Both long numbers have the same checksum.
    [
        "put f 273697691",
        "put f 1",
        "mv f ^f, put ^f 197123116, mv ^f f",
        "f=197123116",
    ],
    // A change of the mode decides nothing about the bytes.
    ["put f 0", "put ^f 1, mv ^f f", "chmod f 0", "f=1"],
    ["put f 0", "rm f, put f 1", "chmod f 0", "f=1"],
    ["put f 0", "put ^f 1, mv ^f f", "append f 2", "f=02"],
    ["put f 0", "put ^f 1, mv ^f f", "mv f g", "f=1 g=0"],
    ["put f 0, ln f g", "put ^f 1, mv ^f f", "", "f=1 g=0"],
    ["put f 0", "put ^f 1, mv ^f f, mv f g", "put f 2", "f=2 g=1"],
    ["mkdir d", "rm d", "policy d", ""],
    // All names of a file are decided together.
    [
        "put f 0, ln f x",
        "put n 1, mv n f",
        "rm x",
        "f=0 f.conflict-=1",
    ],
    ["put f 0", "ln f g", "ln f h", "f=0 h=0"],
    // Deciding each name by itself would leave these files without any.
    [
        "put f 0, ln f x",
        "ln f g, rm f",
        "put g 2, rm x",
        "f=0 g=2",
    ],
    ["put f 0, ln f x", "rm x", "rm x, ln f x, rm f", "x=0"],
    ["put f 0", "ln f g, rm g", "ln f g, rm f", "g=0"],
    // A join writes into no file that has names outside.
    ["", "put ^k 1, ln ^k f", "put f 2", "f=2 f.conflict-=1"],
    // A join opens no directory.
    ["", "mkdir d, mode d 700", "mkdir d", "d.conflict-/= d/="],
    ["", "mkdir d", "mkdir d, mode d 700", "d.conflict-/= d/="],
    ["", "mkdir d, mode d 775", "mkdir d", "d/="],
];

#[test]
fn a_conflict_has_one_result_whichever_end_comes_first() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "rule").await;
        let mut stream = create(&sites, true).await;
        for (number, [base, earlier, later, expected]) in CONFLICTS.into_iter().enumerate() {
            for first in [0, 1] {
                let name = format!("{number}-{first}");
                sites[0].run_all(&format!("mkdir {name}")).await;
                let case = sites.clone().map(|site| Site {
                    top: format!("{}/{name}", site.top),
                    ..site
                });
                case[0].run_all(base).await;
                for site in &case {
                    site.run_all("mkdir ^").await;
                }
                drain(&mut stream, &case).await;
                case[first].run_all(earlier).await;
                processes.sleep(Duration::from_millis(5)).await;
                case[1 - first].run_all(later).await;
                drain(&mut stream, &case).await;
                let found: Vec<String> = (case[0].tree().await.into_iter())
                    .map(|(path, (bytes, _))| {
                        format!("{}={bytes}", path.replace(char::is_numeric, ""))
                    })
                    .collect();
                assert_eq!(
                    found.join(" "),
                    expected,
                    "{earlier} at end {first}, then {later}"
                );
            }
        }
    });
}

/// Handles all changes, and reads the losing versions at the addresses that the stream reports.
async fn losing_versions(stream: &mut Stream, site: &Site) -> Vec<String> {
    assert!(Box::pin(stream.advance(100)).await.unwrap().is_idle);
    let mut versions = Vec::new();
    for said in stream.last_conflicts() {
        let Some((_, rest)) = said.split_once("the losing version is ") else {
            continue;
        };
        let (path, rest) = rest.split_once('@').unwrap();
        let lsn = rest.split(' ').next().unwrap().parse().unwrap();
        let at = Address::new(path).unwrap();
        versions.push(site.read(&at, When::Lsn(lsn)).await);
    }
    versions
}

#[test]
fn a_conflict_is_reported_with_the_address_of_the_losing_version() {
    quiet_with(5, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "lost").await;
        let [source, target] = &sites;
        source
            .run_all("mkdir d/e, put d/e/f first, put d/e/g 0")
            .await;
        target.run_all("mkdir d/e, put d/e/f replaced").await;
        let mut stream = create(&sites, true).await;
        assert_eq!(
            Box::pin(losing_versions(&mut stream, target)).await,
            ["replaced"]
        );

        // Each address has the names of its time.
        source
            .run_all("put d/e/f before, mv d moved, put moved/e/g after")
            .await;
        processes.sleep(Duration::from_millis(5)).await;
        target.run_all("put d/e/f later, put d/e/g later").await;
        assert_eq!(
            Box::pin(losing_versions(&mut stream, source)).await,
            ["before", "after"]
        );

        source.run_all("ln moved/e/f ^f, put ^f outside").await;
        processes.sleep(Duration::from_millis(5)).await;
        target.run_all("put moved/e/f inside").await;
        let lost = Box::pin(losing_versions(&mut stream, source)).await;
        assert_eq!(lost, ["outside"]);
        let said = &stream.last_conflicts()[0];
        assert!(said.contains("of /lost-source/moved/e/f at"), "{said}");
        assert!(said.ends_with("in the source"), "{said}");

        source.run_all("xattr moved/e/f 1").await;
        processes.sleep(Duration::from_millis(5)).await;
        target.run_all("xattr moved/e/f 2").await;
        Box::pin(losing_versions(&mut stream, source)).await;
        let said = &stream.last_conflicts()[0];
        assert!(said.ends_with("but only attributes have lost"), "{said}");
    });
}

#[test]
fn a_file_that_comes_back_does_not_undo_a_change_of_its_mode() {
    quiet_with(5, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "back").await;
        let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
        source.run_all("put f 1").await;
        drain(&mut stream, &sites).await;
        target.run_all("chmod f 0").await;
        let closed = target.tree().await;
        source.run_all("mv f ^f, mv ^f f").await;
        drain(&mut stream, &sites).await;
        assert_eq!(source.tree().await, closed);
    });
}

#[test]
fn a_mode_and_an_extended_attribute_both_hold() {
    quiet_with(5, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "both").await;
        let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
        source.run_all("put f 1, put g 1").await;
        drain(&mut stream, &sites).await;
        source.run_all("mode f 600, xattr g 1").await;
        processes.sleep(Duration::from_millis(5)).await;
        target.run_all("xattr f 1, mode g 600").await;
        assert_eq!(drain(&mut stream, &sites).await, 0);
        for at in ["f", "g"].map(|name| source.at(name)) {
            let entry = Box::pin(source.fs.stat_with_xattrs(&at, When::Head)).await;
            let entry = entry.unwrap();
            assert_eq!((entry.mode, entry.xattrs.len()), (0o600, 1));
        }
    });
}

#[test]
fn of_two_new_files_the_later_bytes_and_the_later_mode_win() {
    quiet_with(5, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "parts").await;
        let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
        for (site, command) in [
            (source, "put f 1"),
            (target, "put f 2, chmod f 5"),
            (source, "chmod f 0"),
        ] {
            site.run_all(command).await;
            processes.sleep(Duration::from_millis(5)).await;
        }
        drain(&mut stream, &sites).await;
        let at = target.at("f");
        assert_eq!(target.read(&at, When::Head).await, "2");
        assert_eq!(
            Box::pin(target.fs.stat(&at, When::Head))
                .await
                .unwrap()
                .mode,
            0o700
        );

        // But permissions of the loser do not open the winner.
        target.run_all("put g public, chmod g 4").await;
        processes.sleep(Duration::from_millis(5)).await;
        source.run_all("put g secret, chmod g 0").await;
        let closed = source.tree().await;
        processes.sleep(Duration::from_millis(5)).await;
        target.run_all("xattr g 1").await;
        drain(&mut stream, &sites).await;
        assert_eq!(target.tree().await, closed);
    });
}

#[test]
fn a_replaced_file_passes_on_only_that_it_was_closed() {
    quiet_with(5, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "closed").await;
        let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
        source.run_all("put f old, xattr f old").await;
        drain(&mut stream, &sites).await;
        for (site, commands) in [
            (source, "put ^f new, xattr ^f new, mv ^f f"),
            (target, "ln f ^kept, chmod f 0"),
            (source, "append f er"),
        ] {
            site.run_all(commands).await;
            processes.sleep(Duration::from_millis(5)).await;
        }
        drain(&mut stream, &sites).await;
        let at = target.at("f");
        assert_eq!(target.read(&at, When::Head).await, "newer");
        assert_eq!(target.read(&target.at("^kept"), When::Head).await, "old");
        let entry = Box::pin(target.fs.stat_with_xattrs(&at, When::Head))
            .await
            .unwrap();
        assert_eq!(
            (entry.mode, &entry.xattrs[0].value[..]),
            (0o600, &b"new"[..])
        );
    });
}

#[test]
fn set_uid_never_applies_to_the_bytes_of_the_other_end() {
    let cases = [
        (true, ["mode f 4755", "append f 2"], ("12", 0o755)),
        (true, ["append f 2", "mode f 4755"], ("12", 0o755)),
        (false, ["append f 2", "mode f 4755"], ("1", 0o4755)),
    ];
    for (is_two_way, [earlier, later], expected) in cases {
        quiet_with(5, move |processes, clients| async move {
            processes.until_newest_format().await;
            let sites = sites(&clients, "lent").await;
            let (mut stream, [source, target]) = (create(&sites, is_two_way).await, &sites);
            source.run_all("put f 1").await;
            drain(&mut stream, &sites).await;
            target.run_all(earlier).await;
            processes.sleep(Duration::from_millis(5)).await;
            source.run_all(later).await;
            drain(&mut stream, &sites).await;
            let at = target.at("f");
            let entry = Box::pin(target.fs.stat(&at, When::Head)).await.unwrap();
            assert_eq!(
                (&target.read(&at, When::Head).await[..], entry.mode),
                expected
            );
            let sent = Box::pin(source.fs.stat(&source.at("f"), When::Head)).await;
            assert_eq!(entry.mtime_ns, sent.unwrap().mtime_ns);
        });
    }
}

#[test]
fn a_change_that_has_lost_does_not_win_by_leaving_and_coming_back() {
    quiet_with(5, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "back").await;
        let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
        source.run_all("put f 0").await;
        for (away, bytes) in [
            ("mv f ^f, mv ^f f", "22"),
            ("mv f ^f, append ^f 33, mv ^f f, mv f ^f, mv ^f f", "133"),
        ] {
            drain(&mut stream, &sites).await;
            for (site, commands) in [
                (source, "put f 1, mode f 666"),
                (target, "put f 22, mode f 600"),
                (source, away),
            ] {
                site.run_all(commands).await;
                processes.sleep(Duration::from_millis(5)).await;
            }
            drain(&mut stream, &sites).await;
            let at = source.at("f");
            let entry = Box::pin(source.fs.stat(&at, When::Head)).await.unwrap();
            assert_eq!(
                (&source.read(&at, When::Head).await[..], entry.mode),
                (bytes, 0o600)
            );
        }
    });
}
