//! Tests the promises for writes, copies and reads of ranges.
use super::{LARGE, ROUNDS, SEED, at, code, filled, put, rename, whole};
use bytes::Bytes;
use dfs_fs::{Address, Code, CopiedRange, Fs, MAIN_TREE, Part, When, Writes, v1};
use dfs_sim::quiet_with;
use futures::future::{join, join3};

async fn by_inode(fs: &Fs, path: &str) -> Address {
    let seen = fs.stat(&at(path), When::Head).await.unwrap();
    Address::of_entry(MAIN_TREE, &seen)
}

async fn write(fs: &Fs, path: &str, offset: usize, part: impl Into<Part>) -> u64 {
    let writes = Writes::at(offset as u64, part);
    fs.write_ranges(&at(path), writes).await.unwrap().lsn
}

async fn content(fs: &Fs, path: &str) -> v1::Content {
    let reading = fs.read(&at(path), When::Head, None).await.unwrap();
    reading.entry.content.clone().unwrap()
}

/// A write of up to 64 ranges is one step, together with the times and the mode that it sets, unless it replaces more than about 1,000 extents.
#[test]
fn ranges_are_written_in_one_step() {
    quiet_with(SEED, |processes, [writer, reader, _]| async move {
        processes.until_newest_format().await;
        let made = put(&writer, "/f", filled(1, LARGE)).await.unwrap();
        let ranges = [(5, filled(2, 3)), (LARGE as u64 + 10, filled(3, 4))];
        let writes = Writes {
            ranges: ranges.map(|(offset, it)| (offset, it.into())).to_vec(),
            mtime_ns: Some(-7),
            mode: Some(0o600),
            ..Writes::default()
        };
        let written = writer.write_ranges(&at("/f"), writes).await.unwrap();
        let mut wanted = vec![1u8; LARGE];
        wanted[5..8].fill(2);
        wanted.extend([0; 10].iter().chain(&[3; 4]));
        assert!(whole(&reader, "/f", When::Head).await == wanted);
        let now = reader.stat(&at("/f"), When::Head).await.unwrap().value;
        assert_eq!(
            (now.size, now.mtime_ns, now.mode),
            (written.size, -7, 0o600)
        );
        let before = reader.stat(&at("/f"), When::Lsn(written.lsn - 1)).await;
        assert_eq!(before.unwrap().value.lsn, made.lsn);
    });
}

/// Clients that write different ranges of a file at the same time keep each other's bytes, also while the file is renamed.
#[test]
fn writers_of_different_ranges_lose_nothing() {
    /// Two such blocks are more than fits into the entry, so each writer also moves patches of the other one.
    const BLOCK: usize = 9_000;
    quiet_with(SEED, |processes, [first, second, other]| async move {
        processes.until_newest_format().await;
        put(&other, "/a", "").await.unwrap();
        let file = &by_inode(&other, "/a").await;
        let writing = |fs: Fs, parity: usize| async move {
            for block in (parity..2 * ROUNDS).step_by(2) {
                let writes = Writes::at((block * BLOCK) as u64, filled(block as u8 + 1, BLOCK));
                fs.write_ranges(file, writes).await.unwrap();
            }
        };
        let renaming = async {
            for _ in 0..3 {
                rename(&other, "/a", "/b").await.unwrap();
                rename(&other, "/b", "/a").await.unwrap();
            }
        };
        join3(writing(first, 0), writing(second, 1), renaming).await;
        let blocks = (0..2 * ROUNDS).map(|block| filled(block as u8 + 1, BLOCK));
        let wanted = blocks.collect::<Vec<Bytes>>().concat();
        assert!(whole(&other, "/a", When::Head).await == wanted);
    });
}

/// Bytes that a write of ranges appends are put at the end that the file has in that step, and the answer says where they end.
#[test]
fn appended_bytes_are_at_the_true_end() {
    quiet_with(SEED, |processes, [first, second, reader]| async move {
        processes.until_newest_format().await;
        put(&first, "/f", filled(0, LARGE)).await.unwrap();
        let appending = |fs: Fs, byte: u8| async move {
            let mut ends = Vec::new();
            for _ in 0..ROUNDS {
                let writes = Writes {
                    appended: filled(byte, 1_000),
                    ..Writes::default()
                };
                let written = fs.write_ranges(&at("/f"), writes).await.unwrap();
                ends.push((written.size as usize, byte));
            }
            ends
        };
        let ends = join(appending(first, 1), appending(second, 2)).await;
        let bytes = whole(&reader, "/f", When::Head).await;
        assert_eq!(bytes.len(), LARGE + 2 * ROUNDS * 1_000);
        for (end, byte) in ends.0.into_iter().chain(ends.1) {
            assert!(bytes[end - 1_000..end] == filled(byte, 1_000)[..], "{end}");
        }
    });
}

/// A punched range, and the gap before bytes that are written beyond the end, read as zeros. In a file with extents they are holes, which a seek finds. A version that was opened stays as it was.
#[test]
fn holes_are_made_and_found() {
    const FAR: u64 = 1 << 40;
    quiet_with(SEED, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        put(&fs, "/f", filled(1, LARGE)).await.unwrap();
        let writes = Writes {
            ranges: vec![(10, Part::Hole(20)), (FAR, filled(2, 2).into())],
            min_size: FAR + 100,
            ..Writes::default()
        };
        fs.write_ranges(&at("/f"), writes).await.unwrap();
        let version = fs.open_version(&at("/f"), When::Head).await.unwrap();
        fs.truncate(&at("/f"), 0).await.unwrap();
        for (offset, data, hole) in [
            (0, Some(0), Some(10)),
            (15, Some(30), Some(15)),
            (30, Some(30), Some(LARGE as u64)),
            (LARGE as u64, Some(FAR), Some(LARGE as u64)),
            (FAR + 1, Some(FAR + 1), Some(FAR + 2)),
            (FAR + 2, None, Some(FAR + 2)),
            (FAR + 100, None, None),
        ] {
            assert_eq!(version.seek_data(offset).await.unwrap(), data, "{offset}");
            assert_eq!(version.seek_hole(offset).await.unwrap(), hole, "{offset}");
        }
        assert_eq!(version.read(9..11).await.unwrap()[..], [1, 0]);
        let far = version.read(FAR - 1..FAR + 3).await.unwrap();
        assert_eq!(far[..], [0, 2, 2, 0]);
        assert_eq!(version.read(FAR + 99..u64::MAX).await.unwrap()[..], [0]);
    });
}

/// A copy of a range shares the extents of its source, and keeps its bytes when the source is changed or removed.
#[test]
fn a_range_is_copied_by_reference() {
    quiet_with(SEED, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        put(&fs, "/from", filled(1, LARGE)).await.unwrap();
        put(&fs, "/to", "ab").await.unwrap();
        let range = CopiedRange {
            from_offset: 10,
            to_offset: 1,
            length: u64::MAX,
        };
        let copied = fs.copy_range(&at("/from"), &at("/to"), range).await;
        assert_eq!(copied.unwrap().bytes, LARGE as u64 - 10);
        let last = |content: v1::Content| content.extents.last().unwrap().extent;
        let source = last(content(&fs, "/from").await);
        assert_eq!(last(content(&fs, "/to").await), source);
        write(&fs, "/from", 0, filled(2, LARGE)).await;
        fs.remove(&at("/from"), false).await.unwrap();
        let wanted = [&b"a"[..], &filled(1, LARGE - 10)[..]].concat();
        assert!(whole(&fs, "/to", When::Head).await == wanted);
    });
}

/// When patches move to extents, by `settle` or by a merge, the file keeps its bytes and its times, and the change feed has no event.
#[test]
fn patches_move_unnoticed() {
    quiet_with(SEED, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        put(&fs, "/f", filled(1, LARGE)).await.unwrap();
        for offset in [LARGE, 7] {
            let lsn = write(&fs, "/f", offset, filled(2, 3)).await;
            assert_eq!(content(&fs, "/f").await.patches().len(), 1);
            let bytes = whole(&fs, "/f", When::Head).await;
            let before = fs.stat(&at("/f"), When::Head).await.unwrap();
            if offset == LARGE {
                assert!(fs.settle(&at("/f")).await.unwrap().is_some());
            } else {
                let begun = fs.merge_extents(&at("/f")).await.unwrap().lsn;
                fs.wait_for_conversion(begun, |_| {}).await.unwrap();
            }
            assert!(content(&fs, "/f").await.patches().is_empty());
            assert_eq!(fs.settle(&at("/f")).await.unwrap(), None);
            assert!(whole(&fs, "/f", When::Head).await == bytes);
            let after = fs.stat(&at("/f"), When::Head).await.unwrap();
            assert_eq!(after.mtime_ns, before.mtime_ns);
            let (mut feed, mut events) = (fs.feed(&at("/"), lsn).until(after.lsn), Vec::new());
            while let Some(page) = feed.next_page().await.unwrap() {
                events.extend(page.iter().map(|event| event.lsn));
            }
            assert_eq!(events, [lsn]);
        }
    });
}

/// A file can be created and held in one step. If there is an entry already, this is refused with Exists.
#[test]
fn a_new_file_is_held_from_its_beginning() {
    quiet_with(SEED, |processes, [holder, other, _]| async move {
        processes.until_newest_format().await;
        let root = holder.stat(&at("/"), When::Head).await.unwrap().inode;
        let (path, attr) = (at("/f"), v1::Attr::default());
        let made = holder.make_held(&path, attr).await.unwrap();
        assert_eq!(code(other.make_held(&path, attr).await), Some(Code::Exists));
        other.remove(&path, false).await.unwrap();
        let file = Address::of_made(MAIN_TREE, root, "f", &made).unwrap();
        let writes = Writes::at(2, filled(1, 2));
        holder.write_ranges(&file, writes).await.unwrap();
        let version = holder.open_version(&file, When::Head).await.unwrap();
        assert_eq!(version.entry().links, 0);
        assert_eq!(version.read(0..10).await.unwrap()[..], [0, 0, 1, 1]);
    });
}
