//! Samples of the records of format 13 for quotas and object lock.
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;
use prost::Message;

pub(super) fn records() -> Vec<(&'static str, Kind)> {
    let counted = v1::TotalsCounted {
        directory: 3,
        entries: 512,
    };
    let rules = v1::DirectoryRules {
        bytes_max: Some(0),
        entries_max: Some(10),
        object_lock: Some(v1::LockRule {
            mode: v1::RetentionMode::Governance.into(),
            days: 7,
            years: 0,
        }),
    };
    let set = v1::RulesSet {
        directory: 3,
        rules: Some(rules),
        path: "/b".to_owned(),
    };
    let spent = v1::Reserved {
        session: 2,
        directory: 3,
        bytes: 100,
        is_spent: true,
    };
    let info = v1::ObjectInfo {
        lock: Some(v1::ObjectLock {
            mode: v1::RetentionMode::Compliance.into(),
            until_us: 9,
            has_legal_hold: true,
        }),
        ..v1::ObjectInfo::default()
    };
    let locked = v1::XattrSet {
        set: vec![v1::Xattr {
            name: dfs_wire::objects::INFO.into(),
            value: info.encode_to_vec().into(),
        }],
        ..v1::XattrSet::default()
    };
    vec![
        ("totals_counted", Kind::TotalsCounted(counted)),
        ("rules_set", Kind::RulesSet(set)),
        ("reservation_spent", Kind::Reserved(spent)),
        ("object_locked", Kind::XattrSet(locked)),
    ]
}
