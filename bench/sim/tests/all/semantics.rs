//! Tests each promise of SEMANTICS.md to clients that read and write at the same time.
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

mod appends;
mod inodes;
mod locks;
mod ranges;

use bytes::Bytes;
use dfs_fs::{
    Address, AppendOptions, AttrChange, Code, Committed, Fs, Kind, Refusal, When, WriteOptions,
    source_of, v1,
};
use dfs_sim::quiet;
use dfs_transfer::compare::Side;
use dfs_transfer::{SyncOptions, TransferOptions, Transfers, sync};
use futures::future::{join, join_all};
use futures::{StreamExt, TryStreamExt};
use std::collections::BTreeSet;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

const SEED: u64 = 1;
/// Beyond what rides in a record, so that extents are read, too.
const LARGE: usize = 100_000;
const ROUNDS: usize = 12;

type Done = Result<Committed, Refusal>;

fn at(path: &str) -> Address {
    Address::new(path).unwrap()
}

fn filled(byte: u8, length: usize) -> Bytes {
    vec![byte; length].into()
}

async fn put(fs: &Fs, path: &str, bytes: impl Into<Bytes>) -> Done {
    fs.write(&at(path), source_of(bytes), WriteOptions::default())
        .await
}

async fn append(fs: &Fs, path: &str, bytes: impl Into<Bytes>) -> Done {
    fs.append(&at(path), source_of(bytes), AppendOptions::default())
        .await
}

async fn rename(fs: &Fs, from: &str, to: &str) -> Done {
    fs.rename(&at(from), &at(to), false).await
}

async fn whole(fs: &Fs, path: &str, when: When) -> Bytes {
    let reading = fs.read(&at(path), when, None).await.unwrap();
    reading.collect().await.unwrap()
}

async fn names(fs: &Fs, directory: &str) -> Vec<String> {
    let listing = fs.list(&at(directory), When::Head, b"", 0).await.unwrap();
    let names = listing.value.entries.iter();
    names
        .map(|entry| String::from_utf8_lossy(&entry.name).into_owned())
        .collect()
}

fn code(done: Done) -> Option<Code> {
    done.err().map(|refusal| refusal.code())
}

/// When a change was acknowledged to one client, every read that any client begins afterwards sees it.
#[test]
fn acknowledged_is_seen() {
    quiet(SEED, |[writer, reader, _]| async move {
        for round in 0..ROUNDS {
            put(&writer, "/f", filled(round as u8, 10)).await.unwrap();
            assert_eq!(whole(&reader, "/f", When::Head).await[0], round as u8);
        }
    });
}

/// A write replaces the whole file: a reader gets all of the old bytes or all of the new ones, never a mixture or a part.
#[test]
fn a_write_is_whole() {
    quiet(SEED, |[writer, reader, _]| async move {
        let versions = [filled(1, LARGE), filled(2, 2 * LARGE), filled(3, 10)];
        put(&writer, "/f", versions[0].clone()).await.unwrap();
        let writing = async {
            for round in 0..ROUNDS {
                put(&writer, "/f", versions[round % 3].clone())
                    .await
                    .unwrap();
            }
        };
        let reading = async {
            for _ in 0..ROUNDS {
                let seen = whole(&reader, "/f", When::Head).await;
                assert!(versions.contains(&seen), "{} bytes", seen.len());
            }
        };
        join(writing, reading).await;
    });
}

/// A reader keeps reading the file as it was when it was opened, even if the file is written, truncated or removed in the meantime. The same is true for a path with a moment.
#[test]
fn what_is_open_stays() {
    quiet(SEED, |[writer, reader, _]| async move {
        let bytes = filled(1, 10 * LARGE);
        let made = put(&writer, "/f", bytes.clone()).await.unwrap();
        let opened = || async { reader.read(&at("/f"), When::Head, None).await.unwrap() };
        let first = opened().await;
        writer.truncate(&at("/f"), 5).await.unwrap();
        assert!(first.collect().await.unwrap() == bytes);
        put(&writer, "/f", bytes.clone()).await.unwrap();
        let mut second = opened().await.bytes;
        let begun = second.next().await.unwrap().unwrap();
        writer.remove(&at("/f"), false).await.unwrap();
        let rest: Vec<Bytes> = second.try_collect().await.unwrap();
        assert_eq!(begun.len() + rest.concat().len(), bytes.len());
        assert!(whole(&reader, "/f", When::Lsn(made.lsn)).await == bytes);
        assert_eq!(
            reader.stat(&at("/f"), When::Head).await.unwrap_err().code(),
            Code::NotFound
        );
    });
}

/// A rename is one step: at every moment the file has either its old name or its new one. An entry that it replaces disappears in the same step.
#[test]
fn a_rename_is_one_step() {
    quiet(SEED, |[writer, reader, _]| async move {
        for directory in ["/one", "/other"] {
            writer.mkdir(&at(directory), None, false).await.unwrap();
        }
        put(&writer, "/one/a", "moved").await.unwrap();
        put(&writer, "/other/old", "old").await.unwrap();
        let writing = async {
            for _ in 0..ROUNDS {
                rename(&writer, "/one/a", "/one/b").await.unwrap();
                rename(&writer, "/one/b", "/one/a").await.unwrap();
                put(&writer, "/other/new", "new").await.unwrap();
                rename(&writer, "/other/new", "/other/old").await.unwrap();
            }
        };
        let reading = async {
            let mut places = BTreeSet::new();
            for _ in 0..4 * ROUNDS {
                let seen = names(&reader, "/one").await;
                assert_eq!(seen.len(), 1, "{seen:?}");
                places.extend(seen);
                let replaced = names(&reader, "/other").await;
                assert!(replaced.contains(&"old".to_owned()), "{replaced:?}");
            }
            assert_eq!(places.len(), 2, "it was not read while it moved");
        };
        join(writing, reading).await;
    });
}

/// A rename can replace a file by a file, and an empty directory by a directory. It is refused with NotEmpty if the directory is not empty, and with WrongKind between a file and a directory or for a directory into itself. A rename to the same name does nothing.
#[test]
fn what_a_rename_replaces() {
    quiet(SEED, |[fs, _, _]| async move {
        for directory in ["/empty", "/full/below", "/d"] {
            fs.mkdir(&at(directory), None, true).await.unwrap();
        }
        for file in ["/f", "/g"] {
            put(&fs, file, "bytes").await.unwrap();
        }
        let table = [
            ("/d", "/full", Some(Code::NotEmpty)),
            ("/f", "/empty", Some(Code::WrongKind)),
            ("/d", "/f", Some(Code::WrongKind)),
            ("/full", "/full/below", Some(Code::WrongKind)),
            ("/full", "/full/below/deeper", Some(Code::WrongKind)),
            ("/none", "/f", Some(Code::NotFound)),
            ("/f", "/none/f", Some(Code::NotFound)),
            ("/f", "/f", None),
            ("/full", "/full", None),
            ("/f", "/g", None),
            ("/d", "/empty", None),
            ("/full", "/empty/full", None),
        ];
        for (from, to, wanted) in table {
            assert_eq!(code(rename(&fs, from, to).await), wanted, "{from} to {to}");
        }
        assert_eq!(names(&fs, "/").await, ["empty", "g"]);
        assert_eq!(names(&fs, "/empty/full").await, ["below"]);
    });
}

/// A hard link is another name of the same file: a change under one name is visible under all, the other names stay when one is removed or replaced, and a rename of one name to another does nothing. A directory has only one name.
#[test]
fn names_of_one_file() {
    quiet(SEED, |[one, two, _]| async move {
        put(&one, "/a", "one").await.unwrap();
        one.link(&at("/a"), &at("/b")).await.unwrap();
        append(&two, "/b", " two").await.unwrap();
        assert_eq!(whole(&one, "/a", When::Head).await, "one two");
        assert_eq!(rename(&one, "/a", "/b").await.map(drop), Ok(()));
        assert_eq!(names(&two, "/").await, ["a", "b"]);
        assert_eq!(one.stat(&at("/a"), When::Head).await.unwrap().links, 2);
        one.remove(&at("/a"), false).await.unwrap();
        let left = two.stat(&at("/b"), When::Head).await.unwrap();
        assert_eq!((left.links, left.size), (1, 7));
        one.mkdir(&at("/d"), None, false).await.unwrap();
        let refused = one.link(&at("/d"), &at("/e")).await;
        assert_eq!(code(refused), Some(Code::WrongKind));
    });
}

/// Symlinks in the middle of a path are followed, all at the same moment. A symlink at the end is followed only by a read, an append and a truncate; all other operations apply to the symlink itself. If a symlink leads to a missing entry, the operation is refused with NotFound, and if symlinks form a circle, with WrongKind.
#[test]
fn links_lead_to_contents() {
    quiet(SEED, |[fs, reader, _]| async move {
        fs.mkdir(&at("/d/below"), None, true).await.unwrap();
        put(&fs, "/d/f", "bytes").await.unwrap();
        let links = [
            ("/last", "d/f"),
            ("/way", "/d/"),
            ("/d/below/up", ".././f"),
            ("/round", "way/../round"),
            ("/nowhere", "none"),
        ];
        for (link, target) in links {
            fs.symlink(&at(link), target, false).await.unwrap();
        }
        for path in ["/last", "/way/f", "/way/below/up"] {
            append(&fs, path, ".").await.unwrap();
        }
        let then = fs.truncate(&at("/last"), 7).await.unwrap().lsn;
        put(&fs, "/way/g", "other").await.unwrap();
        rename(&fs, "/way/g", "/way/below/g").await.unwrap();
        fs.symlink(&at("/last"), "way/below/g", true).await.unwrap();
        assert_eq!(whole(&reader, "/last", When::Head).await, "other");
        assert_eq!(whole(&reader, "/last", When::Lsn(then)).await, "bytes..");
        assert_eq!(names(&reader, "/way").await, ["below", "f"]);
        let itself = reader.stat(&at("/last"), When::Head).await.unwrap();
        assert_eq!(itself.kind, Kind::Symlink);
        fs.remove(&at("/last"), false).await.unwrap();
        assert_eq!(names(&reader, "/d/below").await, ["g", "up"]);
        for (path, wanted) in [("/nowhere", Code::NotFound), ("/round", Code::WrongKind)] {
            assert_eq!(code(append(&fs, path, ".").await), Some(wanted));
            let read = reader.read(&at(path), When::Head, None).await;
            assert_eq!(read.err().unwrap().code(), wanted, "{path}");
            let below = at(&format!("{path}/made/below"));
            assert_eq!(code(fs.mkdir(&below, None, true).await), Some(wanted));
        }
        let made = fs.mkdir(&at("/way/made/below"), None, true).await;
        made.unwrap();
        assert_eq!(names(&reader, "/d/made").await, ["below"]);
    });
}

/// A truncate is one step: readers get the file as it was before or after it. If it extends the file, the new bytes are zeros, which take no space.
#[test]
fn a_truncate_is_one_step() {
    quiet(SEED, |[writer, reader, _]| async move {
        put(&writer, "/f", filled(1, LARGE)).await.unwrap();
        let far = 3 << 30;
        let writing = async {
            writer.truncate(&at("/f"), 10).await.unwrap();
            writer.truncate(&at("/f"), far).await.unwrap();
        };
        let reading = async {
            for _ in 0..ROUNDS {
                let entry = reader.stat(&at("/f"), When::Head).await.unwrap();
                assert!([10, LARGE as u64, far].contains(&entry.size));
            }
        };
        join(writing, reading).await;
        for range in [0..20, far - 20..far] {
            let wanted: Vec<u8> = range.clone().map(|at| u8::from(at < 10)).collect();
            let read = reader.read(&at("/f"), When::Head, Some(range)).await;
            assert_eq!(read.unwrap().collect().await.unwrap(), wanted);
        }
        put(&writer, "/small", "bytes").await.unwrap();
        writer.truncate(&at("/small"), LARGE as u64).await.unwrap();
        let grown = whole(&reader, "/small", When::Head).await;
        assert!(grown.starts_with(b"bytes\0") && grown.len() == LARGE);
    });
}

/// Each append is written as a whole, and appends of several clients follow one another in the order of their LSNs.
#[test]
fn appends_are_whole_and_in_order() {
    quiet(SEED, |clients| async move {
        put(&clients[0], "/f", "").await.unwrap();
        let appending = clients.iter().zip(1u8..).map(|(fs, byte)| async move {
            let mut done = Vec::new();
            for length in 1..ROUNDS {
                let appended = append(fs, "/f", filled(byte, length)).await;
                done.push((appended.unwrap().lsn, byte, length));
            }
            done
        });
        let mut done = join_all(appending).await.concat();
        done.sort_unstable();
        let parts: Vec<Bytes> = done
            .iter()
            .map(|(_, byte, length)| filled(*byte, *length))
            .collect();
        assert!(whole(&clients[0], "/f", When::Head).await == parts.concat());
    });
}

/// If several clients create the same name exclusively, one succeeds, and the others are refused with Exists.
#[test]
fn one_creates() {
    quiet(SEED, |clients| async move {
        let creating = clients.iter().map(|fs| async move {
            let options = WriteOptions {
                create_only: true,
                ..WriteOptions::default()
            };
            fs.write(&at("/f"), source_of("mine"), options).await
        });
        let mut codes: Vec<_> = join_all(creating).await.into_iter().map(code).collect();
        codes.sort_unstable_by_key(|code| code.is_some());
        assert_eq!(codes, [None, Some(Code::Exists), Some(Code::Exists)]);
    });
}

/// If several clients change, move or remove the same version of an entry on condition of its LSN, one succeeds, and the others are refused with Conflict.
#[test]
fn one_changes_a_version() {
    quiet(SEED, |clients| async move {
        let version = put(&clients[0], "/f", "seen").await.unwrap().lsn;
        let [one, two, three] = clients.map(|fs| fs.with_if_lsn(Some(version)));
        let moved = async { rename(&one, "/f", "/g").await };
        let changed = async { append(&two, "/f", " and more").await };
        let removed = async { three.remove(&at("/f"), false).await };
        let (moved, (changed, removed)) = join(moved, join(changed, removed)).await;
        let mut codes = [moved, changed, removed].map(code);
        codes.sort_unstable_by_key(|code| code.is_some());
        assert_eq!(codes, [None, Some(Code::Conflict), Some(Code::Conflict)]);
    });
}

/// A dry run is refused for the same reasons as the change itself, and changes nothing.
#[test]
fn a_dry_run_changes_nothing() {
    quiet(SEED, |[fs, reader, _]| async move {
        fs.mkdir(&at("/d/below"), None, true).await.unwrap();
        put(&fs, "/f", "bytes").await.unwrap();
        for dry_run in [true, false] {
            let fs = fs.with_dry_run(dry_run);
            let refused = [
                fs.mkdir(&at("/d"), None, false).await,
                fs.remove(&at("/d"), false).await,
                rename(&fs, "/f", "/none/f").await,
                fs.link(&at("/none"), &at("/l")).await,
                append(&fs, "/none", "bytes").await,
                fs.with_if_lsn(Some(1)).remove(&at("/f"), false).await,
            ];
            let wanted = [
                Code::Exists,
                Code::NotEmpty,
                Code::NotFound,
                Code::NotFound,
                Code::NotFound,
                Code::Conflict,
            ];
            assert_eq!(refused.map(code), wanted.map(Some), "{dry_run}");
            let done = [
                fs.truncate(&at("/f"), LARGE as u64).await,
                rename(&fs, "/f", "/g").await,
                put(&fs, "/d/below/new", filled(1, LARGE)).await,
                fs.remove(&at("/d"), true).await,
            ];
            let is_told = done.map(|done| done.unwrap().lsn > 0);
            assert_eq!(is_told, [!dry_run; 4]);
            let left = if dry_run { vec!["d", "f"] } else { vec!["g"] };
            assert_eq!(names(&reader, "/").await, left);
        }
    });
}

/// A directory is removed with everything below it in one step. A listing shows one moment, even if it has many pages.
#[test]
fn a_directory_is_one_state() {
    quiet(SEED, |[writer, reader, _]| async move {
        for number in 0..ROUNDS {
            let path = format!("/d/{number:02}");
            writer.mkdir(&at(&path), None, true).await.unwrap();
        }
        let first = reader.list(&at("/d"), When::Head, b"", 5).await.unwrap();
        writer.remove(&at("/d"), true).await.unwrap();
        let moment = When::Lsn(first.lsn);
        let second = reader.list(&at("/d"), moment, b"04", 0).await.unwrap();
        assert_eq!(
            first.value.entries.len() + second.value.entries.len(),
            ROUNDS
        );
        let gone = reader.list(&at("/d"), When::Head, b"", 5).await;
        assert_eq!(gone.unwrap_err().code(), Code::NotFound);
    });
}

/// Extended attributes and ACLs belong to the file, and all of its names share them. They stay when the file is renamed or written, a copy has those of its source, and reads of the past show those of that moment.
#[test]
fn attributes_are_the_files() {
    quiet(SEED, |[writer, reader, _]| async move {
        let made = put(&writer, "/f", filled(1, 10)).await.unwrap();
        writer.link(&at("/f"), &at("/g")).await.unwrap();
        let xattr = v1::Xattr {
            name: "user.a".into(),
            value: filled(7, 60_000),
        };
        let name = at("/g");
        let set = writer.set_xattrs(&name, vec![xattr.clone()], vec![]);
        set.await.unwrap();
        writer.set_acl(&at("/f"), named(7)).await.unwrap();
        put(&writer, "/f", filled(2, LARGE)).await.unwrap();
        rename(&writer, "/g", "/h").await.unwrap();
        writer
            .copy(&at("/f"), When::Head, &at("/copy"), false)
            .await
            .unwrap();
        for path in ["/f", "/h", "/copy"] {
            let seen = reader.stat_with_xattrs(&at(path), When::Head).await;
            let seen = seen.unwrap().value;
            assert_eq!(
                (&seen.xattrs[..], seen.acl.is_some()),
                (&[xattr.clone()][..], true)
            );
        }
        let past = reader
            .stat_with_xattrs(&at("/f"), When::Lsn(made.lsn))
            .await;
        let past = past.unwrap().value;
        assert!(past.xattrs.is_empty() && past.acl.is_none());
    });
}

fn named(uid: u32) -> v1::SetAcl {
    let entry = v1::AclEntry {
        tag: v1::AclTag::User as i32,
        id: uid,
        perms: 7,
    };
    v1::SetAcl {
        modify: vec![entry],
        ..v1::SetAcl::default()
    }
}

/// So that a file of a few times `LARGE` goes in pieces.
fn in_pieces() -> TransferOptions {
    TransferOptions {
        piece_bytes: LARGE as u64,
        ..TransferOptions::default()
    }
}

fn xattr() -> v1::Xattr {
    v1::Xattr {
        name: "user.a".into(),
        value: "1".into(),
    }
}

async fn xattrs(fs: &Fs, path: &str) -> usize {
    let seen = fs.stat_with_xattrs(&at(path), When::Head).await;
    seen.unwrap().xattrs.len()
}

/// If a single file is put or copied to a hard link, all names of the target see the new contents. This does not depend on the size of the file.
#[test]
fn a_file_goes_to_all_names() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("f");
    quiet(SEED, |[fs, reader, _]| async move {
        put(&fs, "/f", "first").await.unwrap();
        let (target, other) = (at("/f"), at("/other"));
        fs.link(&target, &other).await.unwrap();
        let set = fs.set_xattrs(&other, vec![xattr()], vec![]).await;
        set.unwrap();
        for (byte, length) in [(1, 10), (2, 3 * LARGE)] {
            std::fs::write(&file, filled(byte, length)).unwrap();
            let put = fs.put_tree(&file, &target, in_pieces(), Default::default());
            assert!(put.await.unwrap().failures.is_empty());
            assert!(whole(&reader, "/other", When::Head).await == filled(byte, length));
        }
        assert_eq!(xattrs(&reader, "/other").await, 1);
        put(&fs, "/new", "copied").await.unwrap();
        let copied = fs.copy(&at("/new"), When::Head, &target, false).await;
        copied.unwrap();
        assert!(whole(&reader, "/other", When::Head).await == "copied");
    });
}

/// A put, a sync and a copy of a tree make each name equal to its source, and do not change other names of the same file.
#[test]
fn a_tree_goes_to_its_own_names() {
    let dir = tempfile::tempdir().unwrap();
    let (tree, file) = (dir.path().join("t"), dir.path().join("t/f"));
    std::fs::create_dir(&tree).unwrap();
    quiet(SEED, |[fs, reader, _]| async move {
        let side = |path| Side::Remote(fs.clone(), at(path), When::Head);
        let synced = async |from, to| {
            let options = SyncOptions {
                transfer: in_pieces(),
                ..SyncOptions::default()
            };
            let synced = sync(fs.env(), from, to, options, Default::default());
            assert!(synced.await.unwrap().failures.is_empty());
        };
        for path in ["/t", "/u"] {
            fs.mkdir(&at(path), None, false).await.unwrap();
        }
        for (byte, length) in [(3, 10), (4, 3 * LARGE)] {
            std::fs::write(&file, filled(byte, length)).unwrap();
            for way in 0..3 {
                let (name, other) = (at("/u/f"), at("/other"));
                put(&fs, "/other", "kept").await.unwrap();
                fs.link(&other, &name).await.unwrap();
                let set = fs.set_xattrs(&other, vec![xattr()], vec![]).await;
                set.unwrap();
                match way {
                    0 => synced(Side::Local(tree.clone()), side("/u")).await,
                    1 => synced(side("/t"), side("/u")).await,
                    _ => {
                        let to = at("/u");
                        let put = fs.put_tree(&tree, &to, in_pieces(), Default::default());
                        assert!(put.await.unwrap().failures.is_empty());
                    }
                }
                assert!(whole(&reader, "/u/f", When::Head).await == filled(byte, length));
                assert!(whole(&reader, "/other", When::Head).await == "kept");
                assert_eq!(xattrs(&reader, "/u/f").await, 1);
                fs.rename(&name, &at("/t/f"), false).await.unwrap();
            }
        }
        // Nor do attributes alone go further.
        fs.link(&at("/t/f"), &at("/third")).await.unwrap();
        std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        synced(Side::Local(tree.clone()), side("/t")).await;
        for (path, is_changed) in [("/t/f", true), ("/third", false)] {
            let mode = reader.stat(&at(path), When::Head).await.unwrap().mode;
            assert_eq!(mode == 0o600, is_changed, "{path}: {mode:o}");
        }
    });
}

/// A get and a sync read their source as it was at one moment, even if it is changed in the meantime.
#[test]
fn a_transfer_reads_one_moment() {
    let dir = tempfile::tempdir().unwrap();
    quiet(SEED, |[writer, reader, _]| async move {
        writer.mkdir(&at("/d"), None, false).await.unwrap();
        let (first, last) = ("/d/a", "/d/z");
        let write = async |round: u64| {
            // Always first this one, then that: at every moment they are equal, or the first is one ahead.
            for path in [first, last] {
                put(&writer, path, filled(round as u8, LARGE + round as usize))
                    .await
                    .unwrap();
            }
        };
        write(0).await;
        let mut is_done = std::pin::pin!(async {
            for round in 1..10 * ROUNDS as u64 {
                write(round).await;
            }
        });
        for round in 0..ROUNDS {
            let to = dir.path().join(round.to_string());
            let transfer = async {
                let from = Side::Remote(reader.clone(), at("/d"), When::Head);
                let (options, progress) = (SyncOptions::default(), Default::default());
                let done = match round % 2 {
                    0 => {
                        sync(
                            reader.env(),
                            from,
                            Side::Local(to.clone()),
                            options,
                            progress,
                        )
                        .await
                    }
                    _ => {
                        let options = options.transfer;
                        let from = at("/d");
                        let got = reader.get_tree(&from, When::Head, &to, options, progress);
                        got.await
                    }
                };
                assert!(done.unwrap().failures.is_empty());
            };
            tokio::select! {
                () = transfer => {}
                () = &mut is_done => panic!("nobody writes any more"),
            }
            let [first, last] = ["a", "z"].map(|name| std::fs::read(to.join(name)).unwrap()[0]);
            assert!(first == last || first == last + 1, "{first} and {last}");
        }
    });
}

/// A new entry in a directory with a default ACL has this ACL from its first moment on. A chmod sets the mask. A mode that the caller chose limits the inherited permissions; without one, the limit is 0666 for a file and 0777 for a directory.
#[test]
fn a_default_acl_is_inherited_at_once() {
    quiet(SEED, |[writer, reader, _]| async move {
        writer.mkdir(&at("/d"), None, false).await.unwrap();
        let change = named(7);
        let default = v1::SetAcl {
            modify_in_default: change.modify,
            ..v1::SetAcl::default()
        };
        writer.set_acl(&at("/d"), default).await.unwrap();
        let made = put(&writer, "/d/f", filled(1, 10)).await.unwrap();
        let first = reader.stat(&at("/d/f"), When::Lsn(made.lsn)).await;
        let first = first.unwrap().value;
        assert_eq!((first.acl.unwrap().entries.len(), first.mode), (2, 0o664));
        let none = AttrChange {
            mode: Some(0o600),
            ..AttrChange::default()
        };
        writer.set_attr(&at("/d/f"), none).await.unwrap();
        let after = reader.stat(&at("/d/f"), When::Head).await.unwrap().value;
        assert_eq!((after.acl.unwrap().entries.len(), after.mode), (2, 0o600));
        assert_eq!(whole(&reader, "/d/f", When::Head).await.len(), 10);
    });
}

/// All twelve mode bits are stored, including set-uid, set-gid and sticky. Times have nanoseconds, and may be before 1970.
#[test]
fn attributes_are_kept_as_given() {
    quiet(SEED, |[fs, other, _]| async move {
        fs.mkdir(&at("/d"), Some(0o1777), false).await.unwrap();
        put(&fs, "/f", "bytes").await.unwrap();
        let change = AttrChange {
            mode: Some(0o6755),
            mtime_ns: Some(-1_000_000_001),
            ..AttrChange::default()
        };
        fs.set_attr(&at("/f"), change).await.unwrap();
        let file = other.stat(&at("/f"), When::Head).await.unwrap().value;
        assert_eq!((file.mode, file.mtime_ns), (0o6755, -1_000_000_001));
        let directory = other.stat(&at("/d"), When::Head).await.unwrap().value;
        assert_eq!((directory.kind, directory.mode), (Kind::Directory, 0o1777));
    });
}

/// The sentences before tests, in their order.
fn told() -> Vec<&'static str> {
    let tests = include_str!("semantics.rs").lines();
    let lines: Vec<&str> = tests
        .chain(include_str!("semantics/appends.rs").lines())
        .chain(include_str!("semantics/inodes.rs").lines())
        .chain(include_str!("semantics/ranges.rs").lines())
        .chain(include_str!("semantics/locks.rs").lines())
        .collect();
    let before_tests = lines.windows(2).filter(|two| two[1] == "#[test]");
    before_tests
        .filter_map(|two| two[0].strip_prefix("/// "))
        .collect()
}

#[test]
fn the_document_says_what_the_tests_say() {
    let document = include_str!("../../../../client/fs/SEMANTICS.md");
    let promised: Vec<&str> = document
        .lines()
        .filter_map(|line| line.strip_prefix("- "))
        .collect();
    assert_eq!(promised, told());
    assert!(promised.len() > 10);
}
