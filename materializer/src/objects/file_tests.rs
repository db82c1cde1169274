//! Tests the versions of keys whose files are changed through other interfaces (FOLD-O4).
use super::tests::Rig;
use crate::alone::{inline, make, path, put};
use dfs_wire::objects::{ENABLED, SUSPENDED};
use dfs_wire::v1;
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::object_request::Wanted;

/// Returns the number and the size of each version of `k`, one from each page. Checks that only the first is the latest,
/// and that each number leads to its version.
fn versions(rig: &Rig) -> Vec<(u64, u64)> {
    let (mut all, mut from) = (Vec::new(), None);
    loop {
        let asked = v1::ListObjects {
            set: v1::ObjectSet::Versions.into(),
            delimiter: String::new(),
            from,
            limit: 1,
        };
        let page = rig.ask("k", Wanted::List(asked)).unwrap();
        for object in page.objects {
            assert_eq!(object.is_latest, all.is_empty());
            let number = object.info.unwrap().version;
            let get = v1::GetObject {
                version: Some(number),
                ..v1::GetObject::default()
            };
            let found = rig.ask("k", Wanted::Get(get)).unwrap();
            assert_eq!(found.objects[0].size, object.size);
            all.push((number, object.size));
        }
        from = page.next;
        if from.is_none() {
            return all;
        }
    }
}

fn write(rig: &mut Rig, at: &str, bytes: &[u8]) -> u64 {
    rig.alone.act(put(at, inline(bytes))).unwrap();
    rig.alone.stat(at).unwrap().inode
}

fn remove(rig: &mut Rig, at: &str) {
    let remove = v1::Remove {
        path: path(at),
        recursive: true,
    };
    rig.alone.act(Op::Remove(remove)).unwrap();
}

/// Returns a bucket in which `k` has the earlier version "null" with one byte, and a current version.
fn with_null() -> Rig {
    let mut rig = Rig::new();
    write(&mut rig, "/b/k", b"1");
    rig.set_versioning(ENABLED);
    rig.put("k", "22");
    rig
}

#[test]
fn a_repeated_deletion_of_the_version_null_leaves_the_file() {
    for versioning in [ENABLED, SUSPENDED] {
        let mut rig = with_null();
        rig.set_versioning(versioning);
        let file = write(&mut rig, "/b/k", b"333");
        assert_eq!(versions(&rig), [(file, 3), (0, 1)]);
        for _ in 0..2 {
            rig.delete("k", Some(0));
            assert_eq!(versions(&rig), [(file, 3)]);
        }
    }
}

#[test]
fn a_file_keeps_its_number_when_it_is_current_again() {
    let mut rig = with_null();
    let file = write(&mut rig, "/b/k", b"333");
    let last = rig.put("k", "4444");
    rig.delete("k", Some(0));
    rig.delete("k", Some(last));
    assert_eq!(versions(&rig), [(file, 3)]);
}

#[test]
fn a_put_in_a_suspended_bucket_replaces_only_the_version_null() {
    let mut rig = with_null();
    rig.set_versioning(SUSPENDED);
    let file = write(&mut rig, "/b/k", b"333");
    rig.put("k", "4444");
    assert_eq!(versions(&rig), [(0, 4), (file, 3)]);
}

#[test]
fn a_file_does_not_take_the_number_of_a_displaced_object() {
    let mut rig = Rig::new();
    rig.put("k", "1");
    rig.put("k/below", "1");
    rig.set_versioning(ENABLED);
    remove(&mut rig, "/b/k");
    let file = write(&mut rig, "/b/k", b"22");
    assert_eq!(versions(&rig), [(file, 2), (0, 1)]);
    rig.delete("k", Some(0));
    assert_eq!(versions(&rig), [(file, 2)]);
}

#[test]
fn an_old_file_that_was_moved_to_a_key_is_kept_as_a_new_version() {
    for is_put in [false, true] {
        let mut rig = Rig::new();
        rig.set_versioning(ENABLED);
        if is_put {
            rig.put("old", "333");
        } else {
            write(&mut rig, "/b/old", b"333");
        }
        rig.alone.now_ns += 1_000;
        rig.put("k", "1");
        rig.put("k", "22");
        let rename = v1::Rename {
            from: path("/b/old"),
            to: path("/b/k"),
            ..v1::Rename::default()
        };
        rig.alone.act(Op::Rename(rename)).unwrap();
        rig.put("k", "4444");
        let sizes: Vec<u64> = versions(&rig).iter().map(|it| it.1).collect();
        assert_eq!(sizes, [4, 3, 1], "{is_put}");
    }
}

#[test]
fn a_removed_file_shows_as_a_delete_marker() {
    let mut rig = with_null();
    remove(&mut rig, "/b/k");
    let listed = versions(&rig);
    let marker = listed[0].0;
    assert_eq!(listed, [(marker, 0), (0, 1)]);
    assert_eq!(rig.etag("k", None), Ok(None));
    assert!(rig.delete("k", Some(marker)).is_delete_marker);
    assert!(!rig.delete("k", Some(marker)).is_delete_marker);
    assert_eq!(versions(&rig), [(0, 1)]);
    assert_eq!(rig.alone.stat("/b/k").unwrap().size, 1);
}

#[test]
fn new_versions_follow_those_that_were_copied_from_another_cluster() {
    for (copied, has_current) in [(5000u64, true), (5000, false), (3 << 48, true)] {
        let mut rig = Rig::new();
        rig.set_versioning(ENABLED);
        rig.alone.act(make("/b/.s3/versions")).unwrap();
        write(
            &mut rig,
            &format!("/b/.s3/versions/k!{:016x}", !copied),
            b"1",
        );
        match has_current {
            true => write(&mut rig, "/b/k", b"22"),
            false => rig.put("k", "22"),
        };
        rig.put("k", "333");
        let deleted = rig.put("k", "4444");
        rig.delete("k", Some(deleted));
        let sizes: Vec<u64> = versions(&rig).iter().map(|it| it.1).collect();
        assert_eq!(sizes, [3, 2, 1]);
        assert!(rig.put("k", "4444") > deleted);
    }
}

#[test]
fn a_new_version_follows_a_copied_one_that_is_above_the_current_one() {
    let mut rig = Rig::new();
    rig.set_versioning(ENABLED);
    rig.put("k", "1");
    rig.alone.act(make("/b/.s3/versions")).unwrap();
    let copied = format!("/b/.s3/versions/k!{:016x}", !5000u64);
    write(&mut rig, &copied, b"22");
    rig.put("k", "333");
    let sizes: Vec<u64> = versions(&rig).iter().map(|it| it.1).collect();
    assert_eq!(sizes, [3, 2, 1]);
}
