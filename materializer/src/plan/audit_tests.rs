//! Tests what records say about their users.
use crate::alone::{Alone, make, op};
use dfs_rpc::access::Gate;
use dfs_rpc::caller::{Caller, Proof, Verified};
use dfs_wire::format::USERS;
use dfs_wire::v1;

#[tokio::test]
async fn only_records_of_verified_users_have_a_proof() {
    let mut alone = Alone::in_format(USERS);
    let claimed = alone.plan(&op(make("a")), None, None).unwrap();
    assert_eq!(claimed.record.verified, None);
    let verified = Verified {
        user: v1::User {
            name: "alice".into(),
            role: v1::UserRole::Administer as i32,
            ..v1::User::default()
        },
        proof: Proof::AccessKey { id: "K1".into() },
        gate: Gate::new(dfs_env::Env::real()),
        lsn: 0,
    };
    alone.caller = Caller::of_user(verified, "10.0.0.7:9".parse().ok());
    let record = alone.plan(&op(make("a")), None, None).unwrap().record;
    let proved = record.verified.unwrap();
    assert_eq!((&*record.actor, &*proved.key_id), ("alice", "K1"));
    assert_eq!((proved.ipv4, proved.port), (0x0a00_0007, 9));
}
