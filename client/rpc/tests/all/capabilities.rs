//! Tests which loads and stores a capability allows, and the reasons of refusals.
use bytes::Bytes;
use dfs_env::Env;
use dfs_keys::Secret;
use dfs_rpc::access::Gate;
use dfs_rpc::access::capability::{Finder, LIFETIME_US, Signer, check_load, check_store};
use dfs_rpc::caller::{Proof, Verified};
use dfs_wire::{Code, Refusal, v1};

fn hear_keys(gate: &Gate, ids: &[u32]) {
    let key = |id: &u32| v1::SigningKey {
        id: *id,
        salt: id.to_le_bytes().to_vec().into(),
        created_us: 0,
    };
    gate.hear(v1::Access {
        lsn: gate.lsn() + 1,
        signing_keys: ids.iter().map(key).collect(),
        ..v1::Access::default()
    });
}

/// Returns a user as a process sees it that has key 1.
fn user(uid: u32) -> Verified {
    let gate = Gate::new(Env::real());
    gate.set_secret(Secret::from_bytes([1; 32]));
    hear_keys(&gate, &[1]);
    let user = v1::User {
        name: format!("user{uid}"),
        uid,
        generation: 1,
        ..v1::User::default()
    };
    let proof = Proof::Certificate { expires_us: 0 };
    Verified {
        user,
        proof,
        gate,
        lsn: 1,
    }
}

fn signer(user: &Verified) -> Signer {
    Signer::new(user).expect("a key")
}

fn id(session: u64, counter: u64) -> v1::ExtentId {
    v1::ExtentId { session, counter }
}

fn extent(id: v1::ExtentId) -> v1::ExtentRef {
    v1::ExtentRef {
        extent: Some(id),
        ..v1::ExtentRef::default()
    }
}

fn load(user: &Verified, capability: &Bytes, id: v1::ExtentId) -> Result<(), Refusal> {
    let request = v1::LoadRequest {
        extent: Some(id),
        capability: capability.clone(),
        ..v1::LoadRequest::default()
    };
    check_load(user, &request)
}

#[track_caller]
fn assert_denied(checked: Result<(), Refusal>, why: &str) {
    let refusal = checked.expect_err("a refusal");
    assert_eq!(refusal.code(), Code::Denied);
    assert!(refusal.get().why.contains(why), "{refusal}");
}

#[tokio::test]
async fn a_capability_serves_one_user_for_its_extents_until_it_expires() {
    let mut alice = user(1);
    let given = signer(&alice).reading(&[id(5, 2), id(5, 1), id(5, 4)].map(extent));
    let [given] = &given[..] else { panic!("one") };
    for counter in [1, 2, 4] {
        assert_eq!(load(&alice, given, id(5, counter)), Ok(()));
    }
    for other in [id(5, 0), id(5, 3), id(5, 5), id(6, 1), id(0, 0)] {
        assert_denied(load(&alice, given, other), "other extents");
    }
    assert_denied(load(&alice, &Bytes::new(), id(5, 1)), "no capability");
    assert_denied(load(&user(2), given, id(5, 1)), "another user");
    for at in 0..given.len() {
        let mut changed = given.to_vec();
        changed[at] ^= 1;
        assert!(load(&alice, &changed.into(), id(5, 1)).is_err(), "{at}");
        assert!(load(&alice, &given.slice(..at), id(5, 1)).is_err(), "{at}");
    }
    let of_other_cluster = user(1);
    of_other_cluster.gate.set_secret(Secret::random());
    assert_denied(load(&of_other_cluster, given, id(5, 1)), "was changed");
    alice
        .gate
        .hear_time(alice.gate.now_us() + LIFETIME_US + 1_000_000);
    assert_denied(load(&alice, given, id(5, 1)), "expired");
    alice.user.generation += 1;
    assert_denied(load(&alice, given, id(5, 1)), "revoked");
}

#[tokio::test]
async fn a_new_key_is_awaited_and_a_retired_one_is_refused() {
    let (at_materializer, at_unit) = (user(1), user(1));
    let old = signer(&at_materializer).writing(5, vec![1]);
    hear_keys(&at_materializer.gate, &[1, 2]);
    let new = signer(&at_materializer).writing(5, vec![1]);
    let early = load(&at_unit, &new, id(5, 1)).expect_err("not known");
    assert_eq!((early.code(), early.is_retryable()), (Code::NotYet, true));
    hear_keys(&at_unit.gate, &[1, 2]);
    assert_eq!(load(&at_unit, &new, id(5, 1)), Ok(()));
    assert_eq!(load(&at_unit, &old, id(5, 1)), Ok(()));
    hear_keys(&at_unit.gate, &[2]);
    assert_denied(load(&at_unit, &old, id(5, 1)), "retired");
}

#[tokio::test]
async fn stores_are_limited_to_a_session_and_its_groups() {
    let alice = user(1);
    let signer = signer(&alice);
    let header = |capability, session, group| v1::StoreHeader {
        capability,
        extent: Some(id(session, 1)),
        group,
        ..v1::StoreHeader::default()
    };
    let store = |header: v1::StoreHeader| check_store(&alice, &header);
    let given = || signer.writing(5, vec![3, 4]);
    assert_eq!(store(header(given(), 5, 4)), Ok(()));
    assert_denied(store(header(given(), 6, 4)), "this session");
    assert_denied(store(header(given(), 5, 2)), "other groups");
    assert_denied(
        store(header(signer.writing(0, vec![4]), 0, 4)),
        "this session",
    );
    let reading = signer.reading(&[extent(id(5, 1))]).remove(0);
    assert_denied(store(header(reading, 5, 4)), "this session");
    let privileged = v1::StoreHeader {
        privileged: true,
        ..header(given(), 5, 4)
    };
    assert_denied(store(privileged), "headroom");
    assert_denied(load(&alice, &given(), id(6, 1)), "other extents");
}

#[tokio::test]
async fn thousands_of_extents_need_few_bytes_and_each_finds_its_capability() {
    let alice = user(1);
    let mut file = vec![v1::ExtentRef::default(); 40];
    file.extend((1..=4000).map(|counter| extent(id(5, counter))));
    file.extend([id(9, 1), id(5, 7)].map(extent));
    let given = signer(&alice).reading(&file);
    assert!(given.iter().map(Bytes::len).sum::<usize>() < 2 * file.len());
    let mut finder = Finder::new(&given);
    for id in file.iter().filter_map(|extent| extent.extent) {
        assert_eq!(load(&alice, &finder.find(id), id), Ok(()));
    }
    assert!(finder.find(id(6, 1)).is_empty());
}
