//! Checks by the extents of the receiver that the bytes of large files are sent once (FS-F14, FS-F18).
use super::{Duration, Site, Stream, create, drain, open, quiet_with, sites};
use dfs_fs::{AppendOptions, Part, SavedWrite, Source, When, WriteOptions, Writes, v1};
use futures::{StreamExt, stream};

const MIB: u64 = 1 << 20;
const ROUND_TRIP: Duration = Duration::from_millis(300);
const PIECES: &str = ".dfs-unfinished-0123456789abcdef";

/// A hole makes a file large at little cost.
fn piece(letter: u8, zeros: u64) -> Source {
    let parts = [Part::Bytes(vec![letter; 300_000].into()), Part::Hole(zeros)];
    stream::iter(parts.map(Ok)).boxed()
}

impl Site {
    async fn put(&self, path: &str, source: Source) {
        Box::pin(
            self.fs
                .write(&self.at(path), source, WriteOptions::default()),
        )
        .await
        .unwrap();
    }

    async fn append(&self, path: &str, source: Source) {
        Box::pin(
            self.fs
                .append(&self.at(path), source, AppendOptions::default()),
        )
        .await
        .unwrap();
    }

    /// Ends a put in pieces.
    async fn complete(&self, path: &str) {
        let attr = v1::Attr {
            mode: 0o640,
            mtime_ns: 7,
            ..v1::Attr::default()
        };
        let (from, to) = (self.at(PIECES), self.at(path));
        Box::pin(self.fs.copy_bytes(&from, When::Head, &to, attr))
            .await
            .unwrap();
        self.run_all(&format!("rm {PIECES}")).await;
    }

    pub(super) async fn limit(&self, bytes: u64) {
        let limits = v1::QuotaChange {
            entries_max: None,
            bytes_max: Some(bytes),
        };
        Box::pin(self.fs.set_quota(&self.at("."), limits))
            .await
            .unwrap();
    }

    async fn content(&self, path: &str) -> v1::Content {
        let entry = Box::pin(self.fs.stat_with_content(&self.at(path), When::Head)).await;
        entry.unwrap().value.content.unwrap()
    }

    async fn has_bytes_of(&self, other: &Site, path: &str) -> bool {
        let mut both = Vec::new();
        for site in [self, other] {
            let at = site.at(path);
            let reading = Box::pin(site.fs.read(&at, When::Head, None)).await.unwrap();
            both.push(reading.collect().await.unwrap());
        }
        both[0] == both[1]
    }

    pub(super) async fn stored_extents(&self) -> u64 {
        let units = Box::pin(self.fs.status()).await.unwrap().units;
        units.into_iter().map(|(_, it)| it.unwrap().extents).sum()
    }
}

async fn advance(stream: &mut Stream) {
    assert!(Box::pin(stream.advance(100)).await.unwrap().is_idle);
}

#[test]
fn a_put_in_pieces_is_sent_once() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "pieces").await;
        let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
        // The first put makes the file, and the second one replaces it from the other end.
        for (sender, receiver, zeros) in [(source, target, 65 * MIB), (target, source, MIB)] {
            sender.put(PIECES, piece(b'a', 32 * MIB)).await;
            advance(&mut stream).await;
            let first = receiver.content(PIECES).await.extents[0];
            sender.append(PIECES, piece(b'b', zeros)).await;
            sender.complete("file").await;
            stream = open(&sites).await;
            drain(&mut stream, &sites).await;
            let arrived = receiver.content("file").await.extents;
            assert_eq!((arrived[0].extent, arrived.len()), (first.extent, 4));
        }
    });
}

#[test]
fn a_put_arrives_whatever_became_of_its_pieces() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "copies").await;
        let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
        for letter in *b"ab" {
            source.put(PIECES, piece(letter, 32 * MIB)).await;
            advance(&mut stream).await;
            match letter {
                b'a' => target.put(PIECES, piece(b'x', 32 * MIB)).await,
                _ => target.run_all(&format!("rm {PIECES}")).await,
            }
            source.complete("file").await;
            advance(&mut stream).await;
            assert_eq!(
                target.content("file").await.crc32c,
                source.content("file").await.crc32c
            );
        }
    });
}

#[test]
fn the_bytes_between_scattered_writes_are_not_sent() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "scattered").await;
        let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
        source.put("table", piece(b'a', MIB)).await;
        advance(&mut stream).await;
        let before = target.stored_extents().await;
        let offsets = [0, 200_000, 300_000 + MIB];
        let writes = Writes {
            ranges: offsets.map(|at| (at, Part::Bytes("page".into()))).into(),
            ..Writes::default()
        };
        Box::pin(source.fs.write_ranges(&source.at("table"), writes))
            .await
            .unwrap();
        drain(&mut stream, &sites).await;
        assert_eq!(target.stored_extents().await, before);
        // A long range also moves these patches to its extents.
        source.append("table", piece(b'b', MIB)).await;
        drain(&mut stream, &sites).await;
        assert!(target.content("table").await.patches().is_empty());
    });
}

#[test]
fn a_large_write_above_a_quota_stores_no_bytes() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "full").await;
        let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
        target.limit(40 * MIB).await;
        source.put("file", piece(b'a', 32 * MIB)).await;
        advance(&mut stream).await;
        source.append("file", piece(b'b', 32 * MIB)).await;
        let before = target.stored_extents().await;
        let refusal = Box::pin(stream.advance(100)).await.unwrap_err();
        assert_eq!(refusal.state_cause(), v1::StateCause::QuotaExceeded);
        assert_eq!(target.stored_extents().await, before);
    });
}

#[test]
fn a_refused_append_does_not_send_its_whole_file() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "tight").await;
        let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
        target.limit(300_000 + MIB).await;
        source.put("file", piece(b'a', MIB)).await;
        advance(&mut stream).await;
        let more = Writes::at(300_000 + MIB, Part::Bytes("more".into()));
        Box::pin(source.fs.write_ranges(&source.at("file"), more))
            .await
            .unwrap();
        let before = target.stored_extents().await;
        let refusal = Box::pin(stream.advance(100)).await.unwrap_err();
        assert_eq!(refusal.state_cause(), v1::StateCause::QuotaExceeded);
        assert_eq!(target.stored_extents().await, before);

        let advice = &refusal.get().advice;
        assert!(advice.starts_with("Raise the quota in the target"));
        assert!(advice.contains("Do not remove other files"), "{advice}");
        target.limit(2 * MIB).await;
        drain(&mut open(&sites).await, &sites).await;
    });
}

#[test]
fn the_retries_of_refused_files_store_no_bytes_and_the_target_shows_the_stop() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "retried").await;
        let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
        target.limit(1).await;
        for name in ["first", "second"] {
            source.put(name, piece(b'a', MIB)).await;
        }
        let refusal = Box::pin(stream.advance(100)).await.unwrap_err();
        assert!(refusal.get().advice.starts_with("Both directions wait"));
        let before = target.stored_extents().await;
        for _ in 0..2 {
            let mut stream = open(&sites).await;
            assert!(stream.is_stopped());
            let refusal = Box::pin(stream.advance(100)).await.unwrap_err();
            assert_eq!(refusal.state_cause(), v1::StateCause::QuotaExceeded);
            assert_eq!(target.stored_extents().await, before);
        }

        // Without a record for a change, the stop must end too.
        source.run_all("rm first, rm second").await;
        drain(&mut open(&sites).await, &sites).await;
        assert!(!open(&sites).await.is_stopped());
    });
}

#[test]
fn a_process_that_is_refused_after_a_take_over_does_not_stop_its_successor() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "taken").await;
        let (mut former, [source, target]) = (create(&sites, true).await, &sites);
        target.limit(1).await;
        // It has just moved its pins, so it does not move them again before the next change.
        target.run_all("put ^other 1").await;
        advance(&mut former).await;
        // For a large file it asks for the limit, before a step could show that it has lost the stream.
        source.put("file", piece(b'a', 65 * MIB)).await;
        let mut successor = open(&sites).await;
        let refusal = Box::pin(former.advance(100)).await.unwrap_err();
        assert_eq!(refusal.state_cause(), v1::StateCause::QuotaExceeded);
        target.limit(100 * MIB).await;
        advance(&mut successor).await;
        assert_eq!(target.content("file").await.size, 300_000 + 65 * MIB);
    });
}

/// Returns a file with this many extents, and as many holes.
fn sparse(letter: u8, extents: u8) -> Source {
    let pair = move |n| [Part::Bytes(vec![letter, n].into()), Part::Hole(MIB)];
    stream::iter((0..extents).flat_map(pair).map(Ok)).boxed()
}

#[test]
fn a_file_whose_extents_fit_no_record_arrives_in_one_step() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let short = Vec::from_iter(clients.iter().map(|it| it.with_listed_bytes_max(2_000)));
        let sites = sites(&short, "listed").await;
        let [source, target] = &sites;
        source.put("file", sparse(b'a', 120)).await;
        let mut stream = create(&sites, true).await;
        let before = target.fs.resolve(When::Head).await.unwrap().lsn;
        advance(&mut stream).await;
        let after = target.fs.resolve(When::Head).await.unwrap().lsn;
        assert!(after > before + 20, "it had no pieces");
        let first = target.content("file").await;
        assert_eq!(first.extents.len(), 240);
        assert_eq!(first.crc32c, source.content("file").await.crc32c);

        target.put("file", sparse(b'b', 110)).await;
        advance(&mut stream).await;
        let second = source.content("file").await;
        assert_eq!(second.extents.len(), 220);
        assert_eq!(second.crc32c, target.content("file").await.crc32c);
        assert_eq!(Box::pin(stream.advance(100)).await.unwrap().changes, 0);
        for site in &sites {
            let events = site.events().await.into_iter();
            let of_file = events.filter(|it| it.path_after.ends_with(b"/file"));
            assert_eq!(of_file.count(), 2);
            let listed = Box::pin(site.fs.list(&site.at("."), When::Head, b"", 0)).await;
            assert_eq!(listed.unwrap().value.entries.len(), 1);
        }
    });
}

/// Lets the stream work for a part of the time that its next write needs. Returns true if that has arrived.
async fn advance_briefly(stream: &mut Stream, site: &Site) -> bool {
    let advancing = Box::pin(advance(stream));
    let ended = site.fs.env().timeout(Duration::from_secs(12), advancing);
    ended.await.is_ok()
}

/// Interrupts the next write twice. Only the second attempt may save bytes.
async fn interrupt_twice(stream: &mut Stream, site: &Site, saved: &SavedWrite) {
    assert!(!advance_briefly(stream, site).await);
    assert_eq!(saved.bytes(), 0);
    Box::pin(stream.reopen()).await.unwrap();
    assert!(!advance_briefly(stream, site).await);
}

#[test]
fn a_large_write_saves_nothing_where_history_is_off() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "forgetful").await;
        let [source, target] = &sites;
        let top = target.at(".");
        Box::pin(target.fs.set_history(&top, Some(false)))
            .await
            .unwrap();
        let (mut stream, saved) = (create(&sites, false).await, SavedWrite::default());
        stream.save_in(&saved);
        processes.move_away(1, ROUND_TRIP / 2);
        source.put("file", sparse(b'a', 120)).await;
        interrupt_twice(&mut stream, source, &saved).await;
        assert_eq!(saved.bytes(), 0);
        Box::pin(stream.reopen()).await.unwrap();
        advance(&mut stream).await;
        assert!(target.has_bytes_of(source, "file").await);
    });
}

/// Each attempt first tries the version that the quota refuses.
#[test]
fn a_large_write_is_saved_behind_a_version_that_is_left_out() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "shortened").await;
        let [source, target] = &sites;
        let (mut stream, saved) = (create(&sites, false).await, SavedWrite::default());
        stream.save_in(&saved);
        target.limit(300 * MIB).await;
        processes.move_away(1, ROUND_TRIP / 2);
        source.put("file", piece(b'a', 400 * MIB)).await;
        source.put("file", sparse(b'b', 120)).await;
        interrupt_twice(&mut stream, source, &saved).await;
        assert!(saved.bytes() > 0);
    });
}

#[test]
fn a_large_write_arrives_over_a_link_that_keeps_breaking() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let mut sites = sites(&clients, "broken").await;
        let (mut stream, saved) = (create(&sites, true).await, SavedWrite::default());
        stream.save_in(&saved);
        let source = sites[0].clone();
        processes.move_away(1, ROUND_TRIP / 2);
        // The saved bytes of a version that is never sent must not become those of the next one.
        source.put("file", sparse(b'x', 120)).await;
        interrupt_twice(&mut stream, &source, &saved).await;
        assert!(saved.bytes() > 0);
        sites[1].put("file", sparse(b'y', 1)).await;
        source.put("file", sparse(b'a', 120)).await;
        for is_append in [false, true] {
            if is_append {
                source.append("file", sparse(b'b', 120)).await;
                interrupt_twice(&mut stream, &source, &saved).await;
                assert!(saved.bytes() > 0);
                // A long outage ends the session, and the primary then uses a new client.
                Box::pin(sites[1].fs.close()).await.unwrap();
                sites[1].fs = clients[2].clone();
                processes.move_away(2, ROUND_TRIP / 2);
                stream = open(&sites).await;
                stream.save_in(&saved);
            }
            for attempt in 0.. {
                assert!(attempt < 14, "the file never arrives");
                Box::pin(stream.reopen()).await.unwrap();
                if advance_briefly(&mut stream, &source).await {
                    break;
                }
            }
            let (sent, arrived) = (source.content("file").await, sites[1].content("file").await);
            assert_ne!(sent.crc32c, 0);
            assert_eq!((arrived.size, arrived.crc32c), (sent.size, sent.crc32c));
            assert!(sites[1].has_bytes_of(&source, "file").await);
        }
        for site in &sites {
            let listed = Box::pin(site.fs.list(&site.at("."), When::Head, b"", 0)).await;
            assert_eq!(listed.unwrap().value.entries.len(), 1);
        }
    });
}
