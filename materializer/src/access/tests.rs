//! Tests the rules for users and keys from the request to the folded table.
use super::keys::KEPT_US;
use super::users::FIRST_ID;
use super::{lender, require_gateway, visible};
use crate::alone::{Alone, op};
use crate::plan::Unplanned;
use crate::state;
use crate::state::values::EntryValue;
use dfs_env::Env;
use dfs_rpc::access::Gate;
use dfs_rpc::caller::{Caller, Proof, Verified};
use dfs_wire::access::SALT_BYTES;
use dfs_wire::format::{MACHINES, USER_POLICIES, USERS};
use dfs_wire::v1::UserRole;
use dfs_wire::v1::access_change::Change;
use dfs_wire::v1::access_changed::Fact;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, v1};
use prost::Message;

const CERTIFICATE: Proof = Proof::Certificate { expires_us: 0 };

fn request(change: Change) -> Op {
    let change = Some(change);
    Op::ChangeAccess(v1::ChangeAccess {
        change: Some(v1::AccessChange { change }),
        salt: vec![7; SALT_BYTES].into(),
    })
}

fn act(alone: &mut Alone, change: Change) -> Result<(), Code> {
    match alone.act(request(change)) {
        Ok(_) => Ok(()),
        Err(Unplanned::Refused(refusal)) => Err(refusal.code()),
        Err(blocked) => panic!("{blocked:?}"),
    }
}

fn table(alone: &Alone) -> v1::Access {
    state::access::table(alone.snapshot()).unwrap()
}

fn user(alone: &Alone, name: &str) -> v1::User {
    let mut users = table(alone).users.into_iter();
    users.find(|user| user.name == name).unwrap()
}

fn add(name: &str, uid: Option<u32>) -> Change {
    Change::AddUser(v1::AddUser {
        name: name.into(),
        uid,
        ..v1::AddUser::default()
    })
}

fn set_role(name: &str, role: UserRole) -> Change {
    Change::SetUser(v1::SetUser {
        name: name.into(),
        role: Some(role.into()),
        ..v1::SetUser::default()
    })
}

fn key_id(number: u32) -> String {
    format!("{number:020}")
}

fn key(owner: &v1::User, number: u32) -> Change {
    Change::CreateKey(v1::CreateKey {
        user: owner.name.clone(),
        lifetime_us: 0,
        drawn: Some(v1::AccessKey {
            id: key_id(number),
            uid: owner.uid,
            sealed_secret: vec![1; 60].into(),
            ..v1::AccessKey::default()
        }),
    })
}

fn sign_in(alone: &mut Alone, name: &str, proof: Proof) {
    let verified = Verified {
        user: user(alone, name),
        proof,
        gate: Gate::new(Env::real()),
        lsn: 0,
    };
    alone.caller = Caller::of_user(verified, None);
}

/// Returns a cluster with the administrator root and the user ann.
fn with_users() -> Alone {
    let mut alone = Alone::in_format(USERS);
    act(&mut alone, add("root", None)).unwrap();
    act(&mut alone, add("ann", None)).unwrap();
    alone
}

#[test]
fn users_need_their_format_and_security_needs_an_administrator() {
    let mut alone = Alone::in_format(USERS - 1);
    assert_eq!(act(&mut alone, add("root", None)), Err(Code::State));
    alone.raise_format(USERS);
    let require = Change::SetSecurity(v1::Security::Required.into());
    assert_eq!(act(&mut alone, require.clone()), Err(Code::State));
    assert_eq!(table(&alone), v1::Access::default());
    act(&mut alone, add("root", None)).unwrap();
    act(&mut alone, require).unwrap();
    let folded = table(&alone);
    assert_eq!(folded.lsn, alone.snapshot().stamp.lsn);
    assert_eq!(folded.security(), v1::Security::Required);
    assert_eq!(folded.signing_keys.len(), 1);
    assert_eq!(folded.users[0].role(), UserRole::Administer);
    assert_eq!(folded.users[0].gids, [FIRST_ID]);
}

#[test]
fn the_last_administrator_stays() {
    let mut alone = with_users();
    let disable = Change::SetUser(v1::SetUser {
        name: "root".into(),
        is_disabled: Some(true),
        ..v1::SetUser::default()
    });
    let remove = Change::RemoveUser("root".into());
    for change in [disable, set_role("root", UserRole::Operate), remove.clone()] {
        assert_eq!(act(&mut alone, change), Err(Code::State));
    }
    act(&mut alone, set_role("ann", UserRole::Administer)).unwrap();
    act(&mut alone, remove).unwrap();
}

#[test]
fn a_number_is_never_given_again_and_a_name_keeps_its_number() {
    let mut alone = with_users();
    act(&mut alone, Change::RemoveUser("ann".into())).unwrap();
    let again = add("ann", Some(FIRST_ID + 1));
    assert_eq!(act(&mut alone, again), Err(Code::Exists));
    let names = Change::AddNames(v1::OwnerNames {
        users: vec!["etl".into(), "root".into(), "etl".into()],
        groups: vec!["analysts".into()],
    });
    act(&mut alone, names).unwrap();
    let named = user(&alone, "etl");
    assert!(named.is_only_name() && named.uid == FIRST_ID + 2);
    assert_eq!(act(&mut alone, key(&named, 1)), Err(Code::State));
    act(&mut alone, add("etl", None)).unwrap();
    let added = user(&alone, "etl");
    assert!(!added.is_disabled && added.uid == named.uid);
    assert_eq!(
        (table(&alone).users.len(), added.role()),
        (2, UserRole::None)
    );
    assert_eq!(act(&mut alone, add("etl", None)), Err(Code::Exists));
    for bad in ["", "12", "+1", "-x", "a:b", "a,b", "node/3", "a\n"] {
        assert_eq!(act(&mut alone, add(bad, None)), Err(Code::Invalid), "{bad}");
    }
}

#[tokio::test]
async fn users_manage_only_their_own_keys_until_they_are_revoked() {
    let mut alone = with_users();
    let (root, ann) = (user(&alone, "root"), user(&alone, "ann"));
    act(&mut alone, key(&root, 1)).unwrap();
    let (id, expires_us) = (String::new(), 0);
    sign_in(&mut alone, "ann", Proof::Token { id, expires_us });
    assert_eq!(act(&mut alone, key(&ann, 2)), Err(Code::Denied));
    sign_in(&mut alone, "ann", CERTIFICATE);
    act(&mut alone, key(&ann, 2)).unwrap();
    let promote = set_role("ann", UserRole::Administer);
    for change in [key(&root, 3), promote, Change::RotateSigningKey(true)] {
        assert_eq!(act(&mut alone, change), Err(Code::Denied));
    }
    let delete = Change::DeleteKey(key_id(1));
    assert_eq!(act(&mut alone, delete), Err(Code::NotFound));
    let seen = visible(&table(&alone), &alone.caller).unwrap();
    assert_eq!((seen.users.len(), seen.keys.len()), (2, 1));
    assert!(seen.keys[0].sealed_secret.is_empty() && seen.signing_keys[0].salt.is_empty());

    let before = alone.caller.clone();
    sign_in(&mut alone, "root", CERTIFICATE);
    act(&mut alone, Change::RevokeUser("ann".into())).unwrap();
    assert_eq!(user(&alone, "ann").generation, 1);
    assert_eq!(table(&alone).keys.len(), 1);
    alone.caller = before;
    assert_eq!(act(&mut alone, key(&ann, 4)), Err(Code::Denied));
}

#[test]
fn the_lifetime_of_a_key_begins_when_it_is_drawn() {
    let mut alone = with_users();
    let ann = user(&alone, "ann");
    for (number, lifetime_us) in [(1, 0), (2, 60)] {
        let create = v1::CreateKey {
            user: ann.name.clone(),
            lifetime_us,
            drawn: Some(v1::AccessKey {
                id: key_id(number),
                uid: ann.uid,
                created_us: 1000,
                ..v1::AccessKey::default()
            }),
        };
        act(&mut alone, Change::CreateKey(create)).unwrap();
    }
    let keys = table(&alone).keys;
    assert_eq!((keys[0].expires_us, keys[1].expires_us), (0, 1060));
}

#[test]
fn a_text_that_no_token_has_as_its_id_is_not_revoked() {
    let mut alone = with_users();
    for text in ["", "alice", "0af7651916cd", "0AF7651916CD43DD8448EB21"] {
        let revoked = act(&mut alone, Change::RevokeToken(text.into()));
        assert_eq!(revoked, Err(Code::Invalid), "{text}");
    }
}

#[test]
fn old_signing_keys_and_revocations_are_dropped_by_a_later_change() {
    let mut alone = with_users();
    act(&mut alone, Change::RotateSigningKey(true)).unwrap();
    act(&mut alone, Change::RevokeToken("ab12".repeat(6))).unwrap();
    let mut left_after = |us: u64| {
        alone.now_ns += us as i64 * 1000;
        act(&mut alone, Change::AuditReads(true)).unwrap();
        let folded = table(&alone);
        let ids: Vec<u32> = folded.signing_keys.iter().map(|key| key.id).collect();
        (ids, folded.revoked_tokens.len())
    };
    assert_eq!(left_after(KEPT_US - 1), (vec![1, 2], 1));
    assert_eq!(left_after(1), (vec![2], 0));
}

#[test]
fn an_issuer_needs_a_url_from_which_keys_are_fetched() {
    let mut alone = with_users();
    for (url, expected) in [
        ("https://id.example/realm", Ok(())),
        ("http://127.0.0.2:8080", Ok(())),
        ("http://id.example", Err(Code::Invalid)),
        ("https://<host>", Err(Code::Invalid)),
        ("https://", Err(Code::Invalid)),
    ] {
        let issuer = v1::Issuer {
            url: url.into(),
            audience: "dfs".into(),
            ..v1::Issuer::default()
        };
        assert_eq!(
            act(&mut alone, Change::AddIssuer(issuer)),
            expected,
            "{url}"
        );
    }
}

#[test]
fn the_issuer_of_the_only_administrator_stays_until_there_is_a_key() {
    let mut alone = with_users();
    let issuer = v1::Issuer {
        url: "https://id.example".into(),
        audience: "dfs".into(),
        ..v1::Issuer::default()
    };
    let mut mistyped = issuer.clone();
    mistyped.audience.push('s');
    let remove = Change::RemoveIssuer(issuer.url.clone());
    act(&mut alone, Change::AddIssuer(issuer.clone())).unwrap();
    act(
        &mut alone,
        Change::SetSecurity(v1::Security::Required.into()),
    )
    .unwrap();
    let expires_us = 0;
    let url = issuer.url.clone();
    sign_in(
        &mut alone,
        "root",
        Proof::Issuer {
            url,
            issuer,
            expires_us,
        },
    );
    for change in [remove.clone(), Change::AddIssuer(mistyped)] {
        assert_eq!(act(&mut alone, change), Err(Code::State));
    }
    let root = user(&alone, "root");
    act(&mut alone, key(&root, 1)).unwrap();
    act(&mut alone, remove).unwrap();
}

#[test]
fn a_change_waits_for_the_one_in_flight() {
    let mut alone = with_users();
    let request = op(request(add("bob", None)));
    let planned = alone.plan(&request, None, None).unwrap();
    alone.fly(planned);
    let second = alone.plan(&request, None, None);
    assert!(matches!(second, Err(Unplanned::Blocked(_))), "{second:?}");
}

/// If these bytes change, logs and snapshots of other builds cannot be read.
#[test]
fn a_record_and_its_row_are_what_they_always_were() {
    let fact = Some(Fact::UserRemoved(5));
    let kind = Some(v1::mutation::Kind::AccessChanged(v1::AccessChanged {
        fact,
    }));
    assert_eq!(v1::Mutation { kind }.encode_to_vec(), [0xba, 3, 2, 0x20, 5]);
    assert_eq!(state::access::AccessRow::User(5).key(), b"Uu\0\0\0\x05");
}

fn set_policy(name: &str, policy: &'static str) -> Change {
    Change::SetPolicy(v1::SetUserPolicy {
        name: name.into(),
        policy: policy.into(),
    })
}

#[tokio::test]
async fn the_role_machine_needs_its_format_and_manages_no_users() {
    let trust = || {
        Change::SetUser(v1::SetUser {
            name: "ann".to_owned(),
            role: Some(UserRole::Machine as i32),
            ..v1::SetUser::default()
        })
    };
    assert_eq!(act(&mut with_users(), trust()), Err(Code::State));
    let mut alone = Alone::in_format(MACHINES);
    for change in [add("root", None), add("ann", None), trust()] {
        act(&mut alone, change).unwrap();
    }
    sign_in(&mut alone, "ann", CERTIFICATE);
    assert_eq!(act(&mut alone, add("bob", None)), Err(Code::Denied));
    assert!(alone.caller.require(UserRole::Observe, "look").is_err());
}

#[tokio::test]
async fn only_administrators_set_policies_and_a_lent_token_is_none() {
    assert_eq!(
        act(&mut with_users(), set_policy("ann", "{}")),
        Err(Code::State)
    );
    let mut alone = Alone::in_format(USER_POLICIES);
    for change in [
        add("root", None),
        add("ann", None),
        set_policy("root", "{}"),
    ] {
        act(&mut alone, change).unwrap();
    }
    assert_eq!(act(&mut alone, set_policy("ann", "")), Err(Code::NotFound));
    let bucket = EntryValue {
        kind: v1::Kind::Directory as i32,
        attr: Some(v1::Attr {
            uid: user(&alone, "ann").uid,
            ..v1::Attr::default()
        }),
        ..EntryValue::default()
    };
    let users = table(&alone);
    let lends = |borrower: &str| lender(&users, &bucket, borrower, "").is_ok();
    assert_eq!(["root", "ann", ""].map(lends), [true, false, false]);

    sign_in(&mut alone, "ann", CERTIFICATE);
    assert_eq!(act(&mut alone, set_policy("ann", "{}")), Err(Code::Denied));
    let seen = visible(&users, &alone.caller).unwrap();
    assert!(seen.users.iter().all(|user| user.policy.is_empty()));
    let (id, expires_us) = ("s3:ann".to_owned(), 0);
    sign_in(&mut alone, "root", Proof::Token { id, expires_us });
    assert!(alone.caller.restricted().is_some());
    assert_eq!(act(&mut alone, set_policy("root", "")), Err(Code::Denied));
    assert!(require_gateway(&users, &alone.caller, "").is_err());
}
