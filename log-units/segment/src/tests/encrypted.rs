//! Tests a stream that is encrypted from some start on, and keys that do not fit.

use dfs_env::sim::SimWorld;
use dfs_keys::KeyError;

use super::{Machine, NODE, entry, options, scan_all, with_key};
use crate::{OpenError, ReadError, Scanned, usage};

#[test]
fn old_entries_stay_readable_and_are_counted_until_they_are_released() {
    SimWorld::run(1, |world| async move {
        let machine = Machine::start(&world);
        let mut opened = machine.open(&options(None)).await.expect("open");
        let old = opened.writer.append(entry(1, "old")).expect("append");
        opened.writer.commit().await.expect("commit");
        world.crash(NODE); // the entry is above the mark, so it is copied to the next segment

        let machine = Machine::start(&world);
        let mut opened = machine.open(&with_key(1)).await.expect("open");
        let new = opened.writer.append(entry(2, "new")).expect("append");
        opened.writer.commit().await.expect("commit");
        let both = [
            Scanned::Entry(old, entry(1, "old")),
            Scanned::Entry(new, entry(2, "new")),
        ];
        assert_eq!(scan_all(&opened).await, both);
        assert_eq!(
            opened.reader.read(new).await.expect("read"),
            entry(2, "new")
        );
        let found = usage(&*machine.disk).await.expect("read");
        assert!(found.is_encrypted && found.clear_bytes >= 64 << 10);

        for _ in 0..20 {
            opened.writer.append(entry(3, vec![7; 9000])).expect("fits");
            opened.writer.commit().await.expect("commit");
        }
        let end = opened.writer.end();
        assert!(opened.writer.trim(end).await.expect("trim") > new);
        assert_eq!(usage(&*machine.disk).await.expect("read").clear_bytes, 0);
    });
}

#[test]
fn a_missing_key_is_no_damage() {
    SimWorld::run(2, |world| async move {
        let machine = Machine::start(&world);
        let mut opened = machine.open(&with_key(1)).await.expect("open");
        let at = opened.writer.append(entry(1, "secret")).expect("append");
        opened.writer.stop().await.expect("stop");

        let machine = Machine::start(&world);
        let files = machine.platter().files();
        let Err(OpenError::Io(error)) = machine.open(&options(None)).await else {
            panic!("it was not refused for its key");
        };
        assert_eq!(KeyError::behind(&error), Some(&KeyError::NoMasterKey));
        assert_eq!(machine.platter().files(), files);

        let opened = machine.open(&with_key(2)).await.expect("no entry is read");
        let error = opened
            .reader
            .scan(at)
            .next()
            .await
            .expect_err("another key");
        assert_eq!(KeyError::behind(&error), Some(&KeyError::UnknownDataKey));
        let read = opened.reader.read(at).await;
        assert!(matches!(read, Err(ReadError::Io(_))), "{read:?}");

        let opened = Machine::start(&world).open(&with_key(1)).await;
        let all = scan_all(&opened.expect("open")).await;
        assert_eq!(all, [Scanned::Entry(at, entry(1, "secret"))]);
    });
}
