//! Samples of the records and rows of format 13 for quotas and object lock.
use crate::state::totals::{self, TotalsValue};
use dfs_env::hex;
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

/// The digest is computed from these bytes (FOLD-X4).
#[test]
fn the_rows_of_totals_are_what_they_always_were() {
    let row = TotalsValue {
        sums: v1::Totals {
            bytes: 1,
            entries: 2,
            reserved_bytes: 3,
            legal_holds: 4,
            retained: 5,
            retained_until_us: 6,
        },
        next_name: Some("n".into()),
        rules: v1::DirectoryRules {
            bytes_max: Some(7),
            ..v1::DirectoryRules::default()
        },
        reserved_here: 8,
    };
    let samples: [(Vec<u8>, &str); 7] = [
        (totals::USED.to_vec(), "57"),
        (totals::key(3), "570000000000000003"),
        (totals::buckets_key(3), "5700000000000000030000000000000000"),
        (
            totals::link_key(4, 3, b"n"),
            "57000000000000000400000000000000036e",
        ),
        (
            totals::reservation_key(2, 3),
            "4e000000000000000200000000000000000000000000000003",
        ),
        (TotalsValue::default().encode_to_vec(), "0a001a00"),
        (
            row.encode_to_vec(),
            "0a0c08011002180320042805300612016e1a0208072008",
        ),
    ];
    for (bytes, expected) in samples {
        assert_eq!(hex::encode(&bytes), expected);
    }
}
