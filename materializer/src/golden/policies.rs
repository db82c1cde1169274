//! A sample of the record of format 13 that gives a user a policy.
use bytes::Bytes;
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;

pub(super) fn records() -> Vec<(&'static str, Kind)> {
    let fact = Some(v1::access_changed::Fact::User(v1::User {
        name: "s3".to_owned(),
        policy: Bytes::from_static(b"{}"),
        ..v1::User::default()
    }));
    let changed = Kind::AccessChanged(v1::AccessChanged { fact });
    vec![("user_with_a_policy", changed)]
}
