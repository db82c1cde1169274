//! Tests the promises for entries that are addressed by their inode.
use super::{LARGE, ROUNDS, SEED, at, code, filled, names, put, rename, whole};
use dfs_fs::{Address, AppendOptions, AttrChange, Code, Fs, MAIN_TREE, When, source_of, v1};
use dfs_sim::{quiet, quiet_with};
use futures::TryStreamExt;
use futures::future::join;
use std::time::Duration;

const TICK: Duration = Duration::from_millis(100);
/// Time for the record that ends a session: the primary waits 10 s for others that it can end together.
const TICKS_MAX: usize = 300;

/// An entry that is addressed by its inode is found before and after it was renamed. A change of it never affects another entry that has got its name.
#[test]
fn an_inode_is_found_again() {
    quiet(SEED, |[holder, other, _]| async move {
        for directory in ["/one", "/other"] {
            other.mkdir(&at(directory), None, false).await.unwrap();
        }
        let made = put(&other, "/one/a", "mine").await.unwrap();
        let seen = holder.stat(&at("/one/a"), When::Head).await.unwrap();
        let file = Address::of_entry(MAIN_TREE, &seen);
        let above = holder.stat(&at("/one"), When::Head).await.unwrap();
        let below = Address::of_entry(MAIN_TREE, &above).join("b").unwrap();

        rename(&other, "/one/a", "/one/b").await.unwrap();
        put(&other, "/one/a", "another").await.unwrap();
        rename(&other, "/one", "/other/one").await.unwrap();
        assert_eq!(
            holder.stat(&below, When::Head).await.unwrap().inode,
            seen.inode
        );
        rename(&other, "/other/one/b", "/0").await.unwrap();
        for number in 0..64 {
            let (from, to) = (format!("/{number}"), format!("/{}", number + 1));
            rename(&other, &from, &to).await.unwrap();
        }
        rename(&other, "/64", "/c").await.unwrap();

        let found = holder.stat(&file, When::Head).await.unwrap();
        assert_eq!((found.inode, &found.name[..]), (seen.inode, &b"c"[..]));
        let more = holder.append(&file, source_of("!"), AppendOptions::default());
        more.await.unwrap();
        assert_eq!(whole(&other, "/c", When::Head).await, "mine!");
        assert_eq!(whole(&other, "/other/one/a", When::Head).await, "another");
        // The newest name leads back, too.
        let found = holder.stat(&file, When::Head).await.unwrap();
        let file = Address::of_entry(MAIN_TREE, &found);
        let then = holder.read(&file, When::Lsn(made.lsn), None).await.unwrap();
        assert_eq!(then.collect().await.unwrap(), "mine");
        let before = holder.stat(&file, When::Lsn(made.lsn - 1)).await;
        assert_eq!(before.unwrap_err().code(), Code::NotFound);
        holder.rename(&file, &at("/d"), false).await.unwrap();
        // A name that it had is a place as any other.
        holder.rename(&file, &at("/c"), false).await.unwrap();
        assert_eq!(names(&other, "/").await, ["c", "other"]);
        holder.rename(&file, &at("/d"), false).await.unwrap();
        holder.link(&file, &at("/e")).await.unwrap();
        holder
            .copy(&file, When::Head, &at("/f"), true)
            .await
            .unwrap();
        holder.remove(&file, false).await.unwrap();
        assert_eq!(names(&other, "/").await, ["e", "f", "other"]);
    });
}

/// A change of an entry that a walk has found reaches it after a rename, and also a file that has taken its name in the same directory.
#[test]
fn a_walked_entry_is_changed_where_it_is_now() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        processes.until_newest_format().await;
        fs.mkdir(&at("/d"), None, false).await.unwrap();
        put(&fs, "/d/f", "old").await.unwrap();
        let walked = fs
            .walk(&at("/d"), When::Head)
            .try_next()
            .await
            .unwrap()
            .unwrap();
        fs.rename(&at("/d"), &at("/e"), true).await.unwrap();
        fs.rename(&at("/e/f"), &at("/e/g"), true).await.unwrap();
        fs.mkdir(&at("/d"), None, false).await.unwrap();
        for path in ["/d/f", "/e/f"] {
            put(&fs, path, "new").await.unwrap();
        }
        let closing = fs.change_walked(&walked, async |fs, at, _| {
            fs.set_attr(at, AttrChange::mode(0o600)).await
        });
        Box::pin(closing).await.unwrap();
        for (path, mode) in [("/d/f", 0o644), ("/e/f", 0o600), ("/e/g", 0o600)] {
            assert_eq!(
                fs.stat(&at(path), When::Head).await.unwrap().mode,
                mode,
                "{path}"
            );
        }
    });
}

/// Each change of a file by its inode is made exactly once, even if other clients change and rename files in the meantime.
#[test]
fn an_inode_is_changed_while_it_moves() {
    quiet(SEED, |[holder, other, third]| async move {
        put(&other, "/a", "").await.unwrap();
        let seen = holder.stat(&at("/a"), When::Head).await.unwrap();
        let file = Address::of_entry(MAIN_TREE, &seen);
        let appending = |fs: Fs| {
            let file = &file;
            async move {
                for _ in 0..ROUNDS {
                    let more = fs.append(file, source_of("x"), AppendOptions::default());
                    more.await.unwrap();
                }
            }
        };
        let renaming = async {
            for _ in 0..ROUNDS {
                rename(&other, "/a", "/b").await.unwrap();
                put(&other, "/a", "another").await.unwrap();
                rename(&other, "/b", "/a").await.unwrap();
            }
        };
        join(join(appending(holder.clone()), appending(third)), renaming).await;
        assert_eq!(whole(&other, "/a", When::Head).await.len(), 2 * ROUNDS);
    });
}

/// After its last name was removed, a file can still be read by its inode, without links and with its last contents, until the retention has passed. Changes are refused with NotFound unless a client holds the file.
#[test]
fn an_inode_without_a_name_is_read() {
    quiet(SEED, |[holder, other, _]| async move {
        let bytes = filled(1, 2 * LARGE);
        for directory in ["/d", "/d/e"] {
            other.mkdir(&at(directory), None, false).await.unwrap();
        }
        let mut files = Vec::new();
        for path in ["/f", "/d/e/f", "/l"] {
            put(&other, path, bytes.clone()).await.unwrap();
            let seen = holder.stat(&at(path), When::Head).await.unwrap();
            files.push(Address::of_entry(MAIN_TREE, &seen));
        }
        other.link(&at("/l"), &at("/m")).await.unwrap();
        other.remove(&at("/f"), false).await.unwrap();
        other.remove(&at("/l"), false).await.unwrap();
        other.remove(&at("/d"), true).await.unwrap();
        put(&other, "/f", "another").await.unwrap();
        for (file, links) in files.iter().zip([0, 0, 1]) {
            let open = holder.read(file, When::Head, None).await.unwrap();
            assert_eq!(open.entry.links, links, "{file}");
            assert!(open.collect().await.unwrap() == bytes, "{file}");
            let refused = (links == 0).then_some(Code::NotFound);
            assert_eq!(code(holder.truncate(file, 7).await), refused, "{file}");
        }
        // It had another name.
        assert_eq!(whole(&other, "/m", When::Head).await, bytes[..7]);
        holder
            .copy(&files[0], When::Head, &at("/again"), true)
            .await
            .unwrap();
        assert!(whole(&other, "/again", When::Head).await == bytes);
        assert_eq!(whole(&other, "/f", When::Head).await, "another");
    });
}

async fn append(fs: &Fs, file: &Address, bytes: impl Into<bytes::Bytes>) {
    let more = fs.append(file, source_of(bytes), AppendOptions::default());
    more.await.unwrap();
}

/// A file that a client holds stays after its last name was removed: it can be read and changed by its inode, and can get a name again.
#[test]
fn what_is_held_outlives_its_name() {
    quiet_with(SEED, |processes, [holder, other, _]| async move {
        processes.until_newest_format().await;
        let made = put(&other, "/f", "mine").await.unwrap();
        let seen = holder.stat(&at("/f"), When::Head).await.unwrap();
        let file = Address::of_entry(MAIN_TREE, &seen);
        assert_eq!(holder.hold(&file).await.unwrap().inode, seen.inode);
        other.remove(&at("/f"), false).await.unwrap();
        put(&other, "/f", "another").await.unwrap();

        append(&holder, &file, "!").await;
        append(&holder, &file, filled(1, LARGE)).await;
        holder.truncate(&file, 6).await.unwrap();
        let change = AttrChange {
            mode: Some(0o600),
            ..AttrChange::default()
        };
        holder.set_attr(&file, change).await.unwrap();
        let open = holder.read(&file, When::Head, None).await.unwrap();
        assert_eq!((open.entry.links, open.entry.mode), (0, 0o600));
        // Seen without a name, it is also found before it lost that, and after it got another one.
        let unnamed = Address::of_entry(MAIN_TREE, &open.entry);
        assert_eq!(open.collect().await.unwrap(), "mine!\u{1}");
        let then = holder.read(&unnamed, When::Lsn(made.lsn), None);
        assert_eq!(then.await.unwrap().collect().await.unwrap(), "mine");
        for nowhere in [
            holder.remove(&file, false).await,
            holder.rename(&file, &at("/g"), false).await,
        ] {
            assert_eq!(code(nowhere), Some(Code::NotFound));
        }

        holder.link(&file, &at("/g")).await.unwrap();
        holder.release(MAIN_TREE, seen.inode).await.unwrap();
        append(&holder, &file, "?").await;
        append(&holder, &unnamed, "?").await;
        assert_eq!(whole(&other, "/g", When::Head).await, "mine!\u{1}??");
        assert_eq!(whole(&other, "/f", When::Head).await, "another");

        let held = holder.stat(&at("/f"), When::Head).await.unwrap();
        let file = Address::of_entry(MAIN_TREE, &held);
        holder.hold(&file).await.unwrap();
        holder.remove(&file, false).await.unwrap();
        holder.link(&file, &at("/f")).await.unwrap();
        assert_eq!(whole(&other, "/f", When::Head).await, "another");
    });
}

/// A file that was created without a name is deleted when the session of its client ends, unless it has got a name.
#[test]
fn files_without_a_name_end_with_their_session() {
    quiet_with(SEED, |processes, [holder, other, _]| async move {
        processes.until_newest_format().await;
        let mut files = Vec::new();
        for _ in 0..2 {
            let made = holder.make_unnamed(&at("/"), v1::Attr::default()).await;
            let file = Address::below(MAIN_TREE, made.unwrap().inode, "").unwrap();
            append(&holder, &file, filled(1, LARGE)).await;
            files.push(file);
        }
        assert!(names(&other, "/").await.is_empty());
        let kept = holder.stat(&files[0], When::Head).await.unwrap();
        assert_eq!((kept.links, kept.size), (0, LARGE as u64));
        holder.name_unnamed(kept.inode, &at("/f")).await.unwrap();
        holder.close().await.unwrap();
        for _ in 0..TICKS_MAX {
            if other.find(&files[1], When::Head).await.unwrap().is_none() {
                assert_eq!(whole(&other, "/f", When::Head).await.len(), LARGE);
                return;
            }
            processes.sleep(TICK).await;
        }
        panic!("it is still there");
    });
}
