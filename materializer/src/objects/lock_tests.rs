//! Tests retentions and legal holds against requests for objects and for files (FOLD-Q7, FOLD-Q8).
use super::tests::{Rig, request};
use crate::alone::{inline, make, op, path, put};
use crate::permit::tests::commands::{change, gate, user};
use crate::plan::{Earlier, Planning, Unplanned};
use crate::read::At;
use dfs_wire::objects::{ENABLED, SUSPENDED, VERSIONING, version_text};
use dfs_wire::v1::RetentionMode::{self, Compliance, Governance};
use dfs_wire::v1::change_object::Change;
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::v1::put_object::Source;
use dfs_wire::v1::{StateCause, change_rules, lock_object};
use dfs_wire::{Code, format, v1};

const DAY_US: u64 = 86_400_000_000;

fn lock_rule(at: &str, mode: RetentionMode, days: u32) -> Op {
    let (mode, years) = (mode.into(), 0);
    Op::ChangeRules(Box::new(v1::ChangeRules {
        path: path(at),
        change: Some(change_rules::Change::LockRule(v1::LockRule {
            mode,
            days,
            years,
        })),
    }))
}

fn versioning(at: &str, word: &'static str) -> Op {
    let (name, value) = (VERSIONING.into(), word.into());
    Op::SetXattr(v1::SetXattr {
        path: path(at),
        set: vec![v1::Xattr { name, value }],
        remove: Vec::new(),
    })
}

fn remove(at: &str) -> Op {
    let (path, recursive) = (path(at), true);
    Op::Remove(v1::Remove { path, recursive })
}

fn rename(from: &str, to: &str) -> Op {
    Op::Rename(v1::Rename {
        from: path(from),
        to: path(to),
        no_replace: false,
    })
}

impl Rig {
    /// New objects are retained for a day.
    fn with_lock(mode: RetentionMode) -> Rig {
        let mut rig = Rig::new();
        rig.alone.raise_format(format::QUOTAS);
        rig.set_versioning(ENABLED);
        rig.alone.act(lock_rule("/b", mode, 1)).unwrap();
        rig
    }

    fn lock_of(&self, key: &str) -> v1::ObjectLock {
        let page = self
            .ask(key, Wanted::Get(v1::GetObject::default()))
            .unwrap();
        page.objects[0].info.as_ref().unwrap().lock.unwrap()
    }

    fn lock(&mut self, change: lock_object::Change, bypasses_governance: bool) -> Result<(), Code> {
        let lock = v1::LockObject {
            version: None,
            change: Some(change),
            bypasses_governance,
        };
        self.change(request("d/k", Change::Lock(lock))).map(drop)
    }

    fn retain(&mut self, mode: RetentionMode, until_us: u64, bypasses: bool) -> Result<(), Code> {
        let retention = v1::ObjectLock {
            mode: mode.into(),
            until_us,
            has_legal_hold: false,
        };
        self.lock(lock_object::Change::Retention(retention), bypasses)
    }

    fn destroy(&mut self, version: u64, bypasses_governance: bool) -> Result<(), Code> {
        let delete = v1::DeleteObject {
            version: Some(version),
            bypasses_governance,
        };
        self.change(request("d/k", Change::Delete(delete)))
            .map(drop)
    }

    fn pass_days(&mut self, days: i64) {
        self.alone.now_ns += days * DAY_US.cast_signed() * 1000;
    }

    fn put_from(&mut self, key: &str, source: Source) {
        let object = v1::PutObject {
            source: Some(source),
            ..v1::PutObject::default()
        };
        self.change(request(key, Change::Put(object))).unwrap();
    }

    #[track_caller]
    fn assert_locked(&mut self, op: Op) {
        match self.alone.act(op.clone()) {
            Err(Unplanned::Refused(it)) if it.state_cause() == StateCause::ObjectLocked => {}
            other => panic!("{op:?} got {other:?}"),
        }
    }
}

#[test]
fn a_locked_object_is_held_only_for_reading() {
    let hold = |is_for_writing: bool| {
        Op::Hold(v1::Hold {
            path: path("/b/d/k"),
            is_for_writing,
        })
    };
    let mut rig = Rig::with_lock(Governance);
    rig.put("d/k", "one");
    rig.assert_locked(hold(true));
    rig.alone.act_in_session(hold(false)).unwrap();
    rig.pass_days(2);
    rig.alone.act_in_session(hold(true)).unwrap();
}

#[test]
fn a_refusal_names_the_locked_version() {
    let mut rig = Rig::with_lock(Compliance);
    let id = version_text(rig.put("d/k", "one"));
    let Err(Unplanned::Refused(refusal)) = rig.alone.act(remove("/b/d/k")) else {
        panic!("it is not refused");
    };
    assert!(refusal.get().why.ends_with(&id), "{refusal}");
}

#[test]
fn nobody_shortens_compliance_mode() {
    let mut rig = Rig::with_lock(Compliance);
    let version = rig.put("d/k", "one");
    let until_us = rig.lock_of("d/k").until_us;
    assert_eq!(until_us, rig.alone.context().expiry_us + DAY_US);
    assert_eq!(
        rig.retain(Compliance, until_us - 1, true),
        Err(Code::Denied)
    );
    assert_eq!(rig.retain(Governance, until_us, true), Err(Code::Denied));
    assert_eq!(rig.retain(RetentionMode::None, 0, true), Err(Code::Denied));
    assert_eq!(rig.retain(Compliance, until_us + DAY_US, false), Ok(()));
    // New versions and delete markers do not change it.
    rig.put("d/k", "two");
    assert!(rig.delete("d/k", None).is_delete_marker);
    rig.pass_days(1);
    assert_eq!(rig.destroy(version, true), Err(Code::Denied));
    assert_eq!(rig.etag("d/k", Some(version)), Ok(Some("eone".to_owned())));
    rig.pass_days(1);
    assert_eq!(rig.destroy(version, false), Ok(()));
}

#[test]
fn only_the_owner_of_the_bucket_bypasses_governance_mode_or_ends_a_hold() {
    let (mut rig, gate) = (Rig::with_lock(Governance), gate(dfs_env::Env::real()));
    for line in ["chown /b 1001", "chmod /b 777"] {
        rig.alone.act(change(line)).unwrap();
    }
    rig.alone.caller = user(&gate, "bob");
    let version = rig.put("d/k", "one");
    assert_eq!(rig.destroy(version, true), Err(Code::Denied));
    assert_eq!(rig.retain(RetentionMode::None, 0, true), Err(Code::Denied));
    assert_eq!(
        rig.lock(lock_object::Change::LegalHold(true), false),
        Ok(())
    );
    assert_eq!(
        rig.lock(lock_object::Change::LegalHold(false), false),
        Err(Code::Denied)
    );
    rig.alone.caller = user(&gate, "alice");
    assert_eq!(rig.destroy(version, true), Err(Code::Denied), "the hold");
    assert_eq!(
        rig.lock(lock_object::Change::LegalHold(false), false),
        Ok(())
    );
    assert_eq!(rig.destroy(version, false), Err(Code::Denied));
    assert_eq!(rig.destroy(version, true), Ok(()));
    assert_eq!(rig.tree("/b"), [""; 0]);
}

#[test]
fn no_request_for_files_changes_a_locked_object() {
    let mut rig = Rig::with_lock(Compliance);
    rig.alone.act(make("/top")).unwrap();
    rig.alone.act(rename("/b", "/top/b")).unwrap();
    rig.assert_locked(remove("/top"));
    rig.alone.act(rename("/top/b", "/b")).unwrap();
    rig.alone.act(remove("/top")).unwrap();
    rig.alone.act(put("/other", inline(b"other"))).unwrap();
    rig.put("d/k", "one");
    let (file, other) = (|| path("/b/d/k"), || path("/other"));
    for request in [
        put("/b/d/k", inline(b"new")),
        Op::Truncate(v1::Truncate {
            path: file(),
            size: 1,
        }),
        Op::Link(v1::Link {
            from: file(),
            to: path("/link"),
        }),
        Op::Exchange(v1::Exchange {
            first: other(),
            second: file(),
        }),
        rename("/b/d/k", "/moved"),
        rename("/other", "/b/d/k"),
        rename("/b/d", "/moved"),
        rename("/b", "/moved"),
        remove("/b/d/k"),
        remove("/b"),
        versioning("/b", SUSPENDED),
    ] {
        rig.assert_locked(request);
    }
    rig.pass_days(1);
    rig.alone.act(remove("/b")).unwrap();
}

#[test]
fn a_lock_needs_a_bucket_with_versions_that_is_in_no_other_one() {
    let mut rig = Rig::new();
    rig.alone.raise_format(format::QUOTAS);
    rig.put("d/k", "one");
    assert_eq!(rig.retain(Governance, DAY_US, false), Err(Code::Invalid));
    let code = |answer: Result<u64, Unplanned>| match answer {
        Err(Unplanned::Refused(refusal)) => refusal.code(),
        other => panic!("it was not refused: {other:?}"),
    };
    let rule = |at: &str| lock_rule(at, RetentionMode::None, 0);
    assert_eq!(code(rig.alone.act(rule("/b"))), Code::Conflict);
    for at in ["/", "/b", "/b/d"] {
        rig.alone.act(versioning(at, ENABLED)).unwrap();
    }
    rig.alone.act(rule("/b")).unwrap();
    assert_eq!(rig.retain(Governance, DAY_US, false), Ok(()));
    for at in ["/", "/b/d"] {
        assert_eq!(code(rig.alone.act(rule(at))), Code::State, "{at}");
    }
}

#[test]
fn a_file_with_several_names_gets_no_lock() {
    let mut rig = Rig::with_lock(Compliance);
    rig.alone.act(make("/b/d")).unwrap();
    rig.alone.act(put("/other", inline(b"other"))).unwrap();
    let (from, to) = (path("/other"), path("/b/d/k"));
    rig.alone.act(Op::Link(v1::Link { from, to })).unwrap();
    assert_eq!(rig.retain(Compliance, DAY_US, false), Err(Code::Invalid));
    let hold = lock_object::Change::LegalHold(true);
    assert_eq!(rig.lock(hold, false), Err(Code::Invalid));
    rig.alone.act(remove("/other")).unwrap();
    assert_eq!(rig.retain(Compliance, DAY_US, false), Ok(()));
    rig.assert_locked(remove("/b/d"));
}

/// Both versions have the same bytes and the same lock, so only their ids differ.
#[test]
fn a_restore_does_not_give_a_locked_version_the_id_of_another_one() {
    let mut rig = Rig::with_lock(Compliance);
    rig.put("d/k", "same");
    let lsn = rig.alone.snapshot().stamp.lsn;
    rig.put("d/k", "same");
    let restore = v1::RestoreEntry {
        tree: 0,
        from: "/b/d/k".to_owned().into(),
        lsn,
        to: "/b/d/k".to_owned().into(),
        only_link: false,
    };
    let alone = &rig.alone;
    let at = At::lsn(alone.snapshot(), lsn).unwrap();
    let earlier = Earlier::of_restore(at, &restore, &alone.caller).unwrap();
    let planning = Planning {
        overlay: &alone.overlay,
        folded: alone.snapshot(),
    };
    let (asked, mut ids) = (op(Op::RestoreEntry(restore)), alone.ids.clone());
    match earlier.plan(planning, &asked, &alone.context(), &mut ids) {
        Err(Unplanned::Refused(it)) => assert_eq!(it.state_cause(), StateCause::ObjectLocked),
        other => panic!("it was not refused: {other:?}"),
    }
    let tag = v1::TagObject {
        version: None,
        tags: "tags".into(),
    };
    rig.change(request("d/k", Change::Tag(tag))).unwrap();
}

#[test]
fn an_upload_has_the_lock_that_it_began_with_and_a_copy_has_the_default() {
    let mut rig = Rig::with_lock(Governance);
    let lock = v1::ObjectLock {
        mode: Compliance.into(),
        until_us: 9 * DAY_US,
        has_legal_hold: true,
    };
    let begin = Change::BeginUpload(v1::BeginUpload {
        lock: Some(lock),
        ..v1::BeginUpload::default()
    });
    let upload = rig.change(request("d/k", begin)).unwrap().number;
    let parts = Vec::new();
    rig.put_from(
        "d/k",
        Source::PartsOf(v1::UploadedParts {
            upload,
            parts,
            may_take_steps: true,
        }),
    );
    assert_eq!(rig.lock_of("d/k"), lock);
    let copied = v1::CopiedObject {
        bucket: "/b".into(),
        key: "d/k".to_owned(),
        version: None,
        etag: rig.etag("d/k", None).unwrap().unwrap(),
    };
    rig.put_from("copy", Source::CopyOf(copied));
    let default = v1::ObjectLock {
        mode: Governance.into(),
        until_us: rig.alone.context().expiry_us + DAY_US,
        has_legal_hold: false,
    };
    assert_eq!(rig.lock_of("copy"), default);
}
