//! Tests that an expiry ends only what a lifecycle rule has judged (FOLD-O4), and only as the owner may (FOLD-O6).
use super::tests::{Rig, putting, request};
use crate::alone::{Alone, inline, make, path, put};
use crate::permit::tests::commands::{change, gate, user};
use crate::plan::merge_tests::content;
use crate::plan::quota_tests::quota;
use dfs_rpc::caller::Caller;
use dfs_wire::objects::{ENABLED, LIFECYCLE, SUSPENDED};
use dfs_wire::v1::Expiry;
use dfs_wire::v1::change_object::Change;
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::{Code, v1};

fn set_rules(rig: &mut Rig, text: &'static str) {
    let set = v1::SetXattr {
        path: path("/b"),
        set: vec![v1::Xattr {
            name: LIFECYCLE.into(),
            value: text.into(),
        }],
        remove: Vec::new(),
    };
    rig.alone.act(Op::SetXattr(set)).unwrap();
}

fn with_rules() -> Rig {
    let mut rig = Rig::new();
    set_rules(&mut rig, "rules");
    rig
}

fn ages(rig: &Rig, prefix: &str) -> Result<v1::ObjectPage, Code> {
    let asked = v1::ListObjects {
        set: v1::ObjectSet::Versions.into(),
        limit: 1000,
        ..v1::ListObjects::default()
    };
    rig.ask(prefix, Wanted::Ages(asked))
}

/// Judges the version of a key that has `index` newer ones.
fn judged(rig: &Rig, key: &str, index: usize, expiry: Expiry) -> v1::ExpireObject {
    let page = ages(rig, key).unwrap();
    let version = |index: usize| v1::JudgedVersion {
        number: page.objects[index].info.as_ref().unwrap().version,
        inode: page.ages[index].inode,
    };
    v1::ExpireObject {
        expiry: expiry.into(),
        judged: Some(version(index)),
        seen_lsn: rig.alone.snapshot().stamp.lsn,
        due_us: 0,
        newer: (0..index).map(version).collect(),
    }
}

fn expire(rig: &mut Rig, key: &str, expire: v1::ExpireObject) -> Result<(), Code> {
    rig.change(request(key, Change::Expire(expire))).map(drop)
}

#[test]
fn a_change_after_the_judgement_saves_the_object() {
    let tag: fn(&mut Rig) = |rig| {
        let tag = Change::Tag(v1::TagObject {
            version: None,
            tags: "keep".into(),
        });
        rig.change(request("d/k", tag)).unwrap();
    };
    let changes: [fn(&mut Rig); 4] = [
        tag,
        |rig| assert_eq!(rig.put("d/k", "1"), 0),
        |rig| assert!(rig.alone.act(put("/b/d/k", inline(b"1"))).is_ok()),
        |rig| set_rules(rig, "other rules"),
    ];
    for change in changes {
        let mut rig = with_rules();
        rig.put("d/k", "1");
        let old = judged(&rig, "d/k", 0, Expiry::Current);
        change(&mut rig);
        assert_eq!(expire(&mut rig, "d/k", old), Err(Code::Conflict));

        let new = judged(&rig, "d/k", 0, Expiry::Current);
        let early = v1::ExpireObject {
            due_us: u64::MAX,
            ..new.clone()
        };
        assert_eq!(expire(&mut rig, "d/k", early), Err(Code::State));
        rig.put("other", "2");
        assert_eq!(expire(&mut rig, "d/k", new.clone()), Ok(()));
        assert_eq!(expire(&mut rig, "d/k", new), Err(Code::Conflict));
        assert_eq!(rig.tree("/b"), ["/b/other"]);
    }
}

#[test]
fn an_earlier_version_stays_if_a_newer_one_is_gone() {
    let mut rig = with_rules();
    rig.set_versioning(ENABLED);
    let [first, second, third] = ["1", "2", "3"].map(|text| rig.put("k", text));
    let oldest = judged(&rig, "k", 2, Expiry::Earlier);
    rig.delete("k", Some(second));
    assert_eq!(expire(&mut rig, "k", oldest), Err(Code::Conflict));
    let mut oldest = judged(&rig, "k", 1, Expiry::Earlier);
    oldest.newer.clear();
    rig.delete("k", Some(third));
    assert_eq!(expire(&mut rig, "k", oldest), Err(Code::Conflict));
    assert_eq!(rig.etag("k", Some(first)).unwrap().unwrap(), "e1");
}

#[test]
fn a_file_keeps_its_number_when_the_version_null_expires() {
    let mut rig = with_rules();
    rig.put("k", "1");
    rig.set_versioning(ENABLED);
    rig.put("k", "2");
    rig.alone.act(put("/b/k", inline(b"333"))).unwrap();
    let earlier = judged(&rig, "k", 1, Expiry::Earlier);
    expire(&mut rig, "k", earlier).unwrap();
    rig.delete("k", Some(0));
    let file = rig.alone.stat("/b/k").unwrap();
    assert_eq!(file.size, 3);
    assert!(rig.etag("k", Some(file.inode)).unwrap().is_some());
}

#[test]
fn a_marker_stays_while_it_hides_a_version() {
    let mut rig = with_rules();
    rig.put("k", "1");
    rig.set_versioning(ENABLED);
    rig.put("k", "2");
    rig.set_versioning(SUSPENDED);
    let current = judged(&rig, "k", 0, Expiry::Current);
    expire(&mut rig, "k", current).unwrap();
    assert_eq!(rig.etag("k", None), Ok(None));
    // A deletion by a client would have ended this version.
    assert_eq!(rig.etag("k", Some(0)).unwrap().unwrap(), "e1");
    let marker = judged(&rig, "k", 0, Expiry::Marker);
    for index in [2, 1] {
        assert_eq!(expire(&mut rig, "k", marker.clone()), Err(Code::Conflict));
        let earlier = judged(&rig, "k", index, Expiry::Earlier);
        expire(&mut rig, "k", earlier).unwrap();
    }
    expire(&mut rig, "k", marker).unwrap();
    assert!(rig.tree("/b").is_empty());
}

#[test]
fn a_file_ages_from_its_arrival_and_a_directory_does_not_expire() {
    let mut rig = with_rules();
    rig.alone.act(make("/b/d")).unwrap();
    rig.alone.act(change("put /b/f")).unwrap();
    let page = ages(&rig, "").unwrap();
    assert_eq!(page.objects[1].mtime_ns, 1);
    let [directory, file] = [page.ages[0], page.ages[1]];
    assert!(directory.is_exempt && !file.is_exempt);
    assert!(file.created_us > 0 && file.created_us == file.changed_us);
}

#[test]
fn an_earlier_version_stays_while_the_latest_one_is_lost() {
    let mut rig = with_rules();
    rig.set_versioning(ENABLED);
    rig.put("k", "1");
    let large = v1::ChangeObject {
        content: Some(content(vec![rig.alone.extent(1, 1 << 20)])),
        ..putting("k", "2")
    };
    rig.change(large).unwrap();
    let earlier = judged(&rig, "k", 1, Expiry::Earlier);
    rig.alone.units = vec![v1::UnitRef {
        unit_id: 1,
        state: v1::UnitState::Dead.into(),
        ..v1::UnitRef::default()
    }];
    assert_eq!(expire(&mut rig, "k", earlier.clone()), Err(Code::Lost));
    rig.alone.units.clear();
    assert_eq!(expire(&mut rig, "k", earlier), Ok(()));
}

#[test]
fn an_object_does_not_age_when_its_time_is_set_back() {
    let mut rig = with_rules();
    rig.put("k", "1");
    let put_us = ages(&rig, "").unwrap().ages[0].created_us;
    let touch = v1::SetAttr {
        path: path("/b/k"),
        mtime_ns: Some(1),
        ..v1::SetAttr::default()
    };
    rig.alone.act(v1::mutate::Op::SetAttr(touch)).unwrap();
    let page = ages(&rig, "").unwrap();
    assert!(put_us > 0 && page.objects[0].mtime_ns == 1);
    assert_eq!(page.ages[0].created_us, put_us);
}

#[test]
fn a_gateway_deletes_what_the_owner_of_the_bucket_may_delete() {
    let (mut rig, gate) = (Rig::new(), gate(dfs_env::Env::real()));
    let mut gateway = user(&gate, "dave").verified().unwrap().clone();
    gateway.user.set_role(v1::UserRole::Gateway);
    let gateway = Caller::of_user(gateway, None);
    for command in [
        "chmod /b 700",
        "chown /b 1001",
        "mkdir /b/bobs 755",
        "chown /b/bobs 1002",
    ] {
        rig.alone.act(change(command)).unwrap();
    }
    rig.put("bobs/k", "1");
    rig.put("k", "1");
    rig.alone.caller = gateway.clone();
    assert_eq!(ages(&rig, "").map(drop), Err(Code::NotFound));
    rig.alone.caller = user(&gate, "alice");
    set_rules(&mut rig, "rules");
    assert_eq!(ages(&rig, "").map(drop), Err(Code::Denied));

    rig.alone.caller = gateway.clone();
    let [bobs, own] = ["bobs/k", "k"].map(|key| judged(&rig, key, 0, Expiry::Current));
    for caller in [user(&gate, "root"), gateway.clone()] {
        rig.alone.caller = caller;
        assert_eq!(expire(&mut rig, "bobs/k", bobs.clone()), Err(Code::Denied));
    }
    rig.alone.caller = user(&gate, "carol");
    assert_eq!(expire(&mut rig, "k", own.clone()), Err(Code::Denied));
    rig.alone.caller = gateway;
    assert_eq!(expire(&mut rig, "k", own), Ok(()));
}

/// FOLD-Q5
#[test]
fn a_bucket_at_its_quota_is_emptied() {
    let mut alone = Alone::in_format(dfs_wire::format::FORMAT);
    alone.act(make("/b")).unwrap();
    alone.act(quota("/b", 100, 1)).unwrap();
    let mut rig = Rig { alone };
    set_rules(&mut rig, "rules");
    rig.set_versioning(ENABLED);
    rig.put("k", "1");
    let by_user = request("k", Change::Delete(v1::DeleteObject::default()));
    assert_eq!(rig.change(by_user).map(drop), Err(Code::NoSpace));
    let current = judged(&rig, "k", 0, Expiry::Current);
    assert_eq!(expire(&mut rig, "k", current), Ok(()));
    for (index, expiry) in [(1, Expiry::Earlier), (0, Expiry::Marker)] {
        let version = judged(&rig, "k", index, expiry);
        assert_eq!(expire(&mut rig, "k", version), Ok(()));
    }
    assert_eq!(ages(&rig, "").unwrap().objects, []);
}
