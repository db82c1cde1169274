//! Writes files whose lists of extents are longer than a record (FS-F15).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use dfs_fs::{Address, Code, Committed, Fs, MAIN_TREE, Part, Refusal, When, WriteOptions};
use dfs_sim::quiet_with;
use futures::{StreamExt, stream};

const HOLE: u64 = 1 << 20;
const EXTENTS: u8 = 12;

fn at(path: &str) -> Address {
    Address::new(path).unwrap()
}

/// Writes extents of two bytes, each with a hole after it.
async fn write(fs: &Fs, path: &str, letter: u8, how: WriteOptions) -> Result<Committed, Refusal> {
    let pair = move |n| [Part::Bytes(vec![letter, n].into()), Part::Hole(HOLE)];
    let source = stream::iter((0..EXTENTS).flat_map(pair).map(Ok)).boxed();
    Box::pin(fs.with_listed_bytes_max(300).write(&at(path), source, how)).await
}

async fn assert_has(fs: &Fs, path: &str, letter: u8) {
    let reading = Box::pin(fs.read(&at(path), When::Head, None)).await;
    let bytes = reading.unwrap().collect().await.unwrap();
    let pairs = bytes.chunks(2 + HOLE as usize).map(|it| [it[0], it[1]]);
    assert!(pairs.eq((0..EXTENTS).map(|n| [letter, n])));
}

#[test]
fn a_write_without_a_directory_is_refused_before_most_of_its_bytes() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let taken = Arc::new(AtomicU8::new(0));
        let counted = taken.clone();
        let pair = move |_| {
            counted.fetch_add(1, Ordering::Relaxed);
            [Part::Bytes("ab".into()), Part::Hole(HOLE)]
        };
        let endless = stream::iter((0..).flat_map(pair).map(Ok)).boxed();
        let (fs, to) = (clients[0].with_listed_bytes_max(300), at("missing/f"));
        let written = Box::pin(fs.write(&to, endless, WriteOptions::default())).await;
        assert_eq!(written.unwrap_err().code(), Code::NotFound);
        // Fewer would show that an earlier step than the check of the pieces has refused it.
        let taken = taken.load(Ordering::Relaxed);
        assert!((3..4 * EXTENTS).contains(&taken), "{taken}");
    });
}

#[test]
fn a_write_in_pieces_has_the_result_of_a_single_record() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let fs = &clients[0];
        Box::pin(fs.mkdir(&at("d"), None, false)).await.unwrap();
        let link = Box::pin(fs.symlink(&at("link"), "d", false)).await.unwrap();
        let new = WriteOptions {
            mode: Some(0o640),
            mtime_ns: Some(7),
            create_only: true,
            ..WriteOptions::default()
        };
        let making = fs.making_new();
        let made = write(&making, "link/f", b'a', new.clone()).await.unwrap();
        assert!(made.lsn > link.lsn + u64::from(EXTENTS), "it had no pieces");
        let entry = Box::pin(fs.stat(&at("d/f"), When::Head)).await.unwrap();
        assert_eq!((entry.inode, entry.value.lsn), (made.inode, made.lsn));
        assert_eq!((entry.mode, entry.mtime_ns), (0o640, 7));
        assert_ne!(entry.crc32c, 0);

        let of_version = |lsn| WriteOptions {
            if_lsn: Some(lsn),
            ..WriteOptions::default()
        };
        for (how, code) in [(new, Code::Exists), (of_version(1), Code::Conflict)] {
            assert_eq!(write(fs, "d/f", b'x', how).await.unwrap_err().code(), code);
        }
        let lsn = fs.resolve(When::Head).await.unwrap().lsn;
        assert!(lsn < made.lsn + u64::from(EXTENTS), "refused pieces stay");
        assert_has(fs, "d/f", b'a').await;
        write(fs, "d/f", b'b', of_version(made.lsn)).await.unwrap();
        assert_has(fs, "d/f", b'b').await;
        let entry = Box::pin(fs.stat(&at("d/f"), When::Head)).await.unwrap();
        assert_eq!(entry.inode, made.inode);

        // Inodes are counted up, so these include both unnamed files.
        let last = Box::pin(fs.mkdir(&at("e"), None, false)).await.unwrap();
        for inode in link.inode + 1..last.inode {
            let file = Address::below(MAIN_TREE, inode, "").unwrap();
            let found = Box::pin(fs.find(&file, When::Head)).await.unwrap();
            assert!(found.is_none(), "{found:?}");
        }
    });
}
