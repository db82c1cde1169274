//! Tests which answers have capabilities, and that units would accept them (FOLD-B20).
use super::copies::stored;
use super::end_to_end::unit;
use super::*;
use dfs_keys::Secret;
use dfs_rpc::access::Gate;
use dfs_rpc::access::capability::{check_load, check_store};
use dfs_rpc::caller::{Proof, Verified};

/// Connects a user whom permissions limit.
pub(super) async fn sign_in(node: &Node, uid: u32) -> (Verified, Client) {
    let gate = Gate::new(node.env.clone());
    let user = v1::User {
        name: format!("user{uid}"),
        uid,
        gids: vec![uid],
        ..v1::User::default()
    };
    gate.set_secret(Secret::from_bytes([1; 32]));
    gate.hear(v1::Access {
        lsn: 1,
        users: vec![user.clone()],
        signing_keys: vec![v1::SigningKey::default()],
        ..v1::Access::default()
    });
    let proof = Proof::Certificate { expires_us: 0 };
    let verified = Verified {
        user,
        proof,
        gate,
        lsn: 1,
    };
    let caller = Caller::of_user(verified.clone(), None);
    let (requests, incoming) = mpsc::channel(64);
    let answers = node
        .role
        .requests(&caller, tokio_stream(incoming))
        .await
        .unwrap();
    let client = Client {
        requests,
        answers,
        ..node.client().await
    };
    (verified, client)
}

async fn place(client: &mut Client, session: u64) -> Result<v1::Placement, Refusal> {
    let place = v1::Place {
        session,
        ..v1::Place::default()
    };
    match client.ask(request(Op::Place(place))).await?.body {
        Some(Body::Placement(placement)) => Ok(placement),
        other => panic!("not a placement: {other:?}"),
    }
}

#[test]
fn entries_with_extents_have_capabilities_for_restricted_users_only() {
    SimWorld::run(2301, |world| async move {
        let mut cluster = Cluster::new(&world);
        let node = cluster.start(1).await;
        node.is("primary").await;
        cluster.set_units(vec![unit(1)]);
        let mut own = node.client().await;
        let session = own.open_session(7).await;
        let placed = place(&mut own, session).await.unwrap();
        assert!(placed.capability.is_empty());
        let file = stored("f", session, placed.groups[0].group);
        own.mutate(0, 1, file).await.unwrap();
        let plain = own.stat("f", None).await.unwrap();
        assert!(plain.capabilities.is_empty());

        let (alice, mut client) = sign_in(&node, 1000).await;
        let (bob, _) = sign_in(&node, 1001).await;
        for with_content in [false, true] {
            let list = v1::ListRequest {
                path: Some(at("")),
                with_content,
                ..v1::ListRequest::default()
            };
            let answer = client.ask(request(Op::List(list))).await.unwrap();
            let Some(Body::Listing(listing)) = answer.body else {
                panic!("a listing")
            };
            assert_eq!(
                listing.entries[0].capabilities.len(),
                usize::from(with_content)
            );
        }
        let entry = client.stat("f", None).await.unwrap();
        assert_eq!(
            entry.content, plain.content,
            "contents have no capabilities"
        );
        let load = v1::LoadRequest {
            extent: entry.content.as_ref().unwrap().extents[0].extent,
            capability: entry.capabilities[0].clone(),
            ..v1::LoadRequest::default()
        };
        assert_eq!(check_load(&alice, &load), Ok(()));
        assert!(check_load(&bob, &load).is_err());
    });
}

#[test]
fn a_placement_has_a_capability_only_for_a_session_of_the_caller() {
    SimWorld::run(2302, |world| async move {
        let mut cluster = Cluster::new(&world);
        let node = cluster.start(1).await;
        node.is("primary").await;
        cluster.set_units(vec![unit(1)]);
        let (alice, mut client) = sign_in(&node, 1000).await;
        let session = client.open_session(7).await;
        for named in [session, 0] {
            let placed = place(&mut client, named).await.unwrap();
            let header = v1::StoreHeader {
                extent: Some(v1::ExtentId {
                    session,
                    counter: 1,
                }),
                group: placed.groups[0].group,
                capability: placed.capability,
                ..v1::StoreHeader::default()
            };
            assert_eq!(check_store(&alice, &header).is_ok(), named == session);
        }
        let (_, mut other) = sign_in(&node, 1001).await;
        let refused = place(&mut other, session).await.unwrap_err();
        assert_eq!(refused.code(), Code::Denied);
        let unknown = place(&mut client, session + 1000).await.unwrap_err();
        assert_eq!(unknown.code(), Code::SessionGone);
    });
}
