//! Tests that a unit asks restricted users for capabilities before it does anything (FOLD-B20).

use bytes::Bytes;
use dfs_keys::Secret;
use dfs_rpc::access::Gate;
use dfs_rpc::access::capability::Signer;
use dfs_rpc::caller::{Caller, Proof, Verified};
use dfs_rpc::roles::LogUnit;
use dfs_wire::frame::crc32c;
use dfs_wire::v1::store_part::Part;
use dfs_wire::{Code, v1};
use futures::{StreamExt, stream};

use super::fake::UNIT;
use super::rig::{Rig, run};

const DENIED: Option<Code> = Some(Code::Denied);

fn user(uid: u32, role: v1::UserRole) -> Caller {
    let gate = Gate::new(dfs_env::current());
    gate.set_secret(Secret::from_bytes([1; 32]));
    gate.hear(v1::Access {
        lsn: 1,
        signing_keys: vec![v1::SigningKey::default()],
        ..v1::Access::default()
    });
    let user = v1::User {
        uid,
        role: role as i32,
        ..v1::User::default()
    };
    let proof = Proof::Certificate { expires_us: 0 };
    Caller::of_user(
        Verified {
            user,
            proof,
            gate,
            lsn: 1,
        },
        None,
    )
}

/// Returns an extent as a client without codecs sees it: with this codec, its id is marked.
fn extent(counter: u64, codec: v1::Codec) -> v1::ExtentRef {
    let extent = v1::ExtentRef {
        extent: Some(v1::ExtentId {
            session: 5,
            counter,
        }),
        codec: codec as i32,
        ..v1::ExtentRef::default()
    };
    extent.for_client(0)
}

async fn store(rig: &Rig, caller: &Caller, capability: Bytes) -> Option<Code> {
    let data = Bytes::from_static(b"bytes");
    let header = v1::StoreHeader {
        unit_id: UNIT,
        extent: extent(1, v1::Codec::None).extent,
        group: 1,
        length: 5,
        capability,
        ..v1::StoreHeader::default()
    };
    let trailer = v1::StoreTrailer {
        crc32c: crc32c(&data),
    };
    let parts = [
        Part::Header(header),
        Part::Data(data),
        Part::Trailer(trailer),
    ];
    let parts = parts.map(|part| v1::StorePart { part: Some(part) });
    let stored = rig.role.store(caller, stream::iter(parts).boxed()).await;
    stored.err().map(|refusal| refusal.code())
}

async fn load(
    rig: &Rig,
    caller: &Caller,
    extent: v1::ExtentRef,
    capability: &Bytes,
) -> Option<Code> {
    let request = v1::LoadRequest {
        unit_id: UNIT,
        extent: extent.extent,
        capability: capability.clone(),
        ..v1::LoadRequest::default()
    };
    let loaded = rig.role.load(caller, request).await;
    loaded.err().map(|refusal| refusal.code())
}

#[test]
fn only_the_user_of_a_capability_stores_and_loads() {
    run(1, |world| async move {
        let rig = Rig::new(&world).await;
        let (alice, bob) = (user(1, v1::UserRole::None), user(2, v1::UserRole::Operate));
        let admin = user(3, v1::UserRole::Administer);
        let signer = Signer::new(alice.verified().expect("a user")).expect("a key");
        let (first, none) = (extent(1, v1::Codec::None), Bytes::new());
        let (writing, reading) = (
            signer.writing(5, vec![1]),
            signer.reading(&[first]).remove(0),
        );

        assert_eq!(store(&rig, &alice, none.clone()).await, DENIED);
        assert_eq!(store(&rig, &alice, reading.clone()).await, DENIED);
        assert_eq!(store(&rig, &bob, writing.clone()).await, DENIED);
        assert_eq!(load(&rig, &admin, first, &none).await, Some(Code::Absent));
        // The answer is the same before and after the extent exists.
        assert_eq!(load(&rig, &bob, first, &reading).await, DENIED);
        assert_eq!(store(&rig, &alice, writing).await, None);
        assert_eq!(load(&rig, &bob, first, &reading).await, DENIED);
        // A second store would compare the bytes.
        assert_eq!(store(&rig, &bob, none.clone()).await, DENIED);

        assert_eq!(load(&rig, &alice, first, &reading).await, None);
        assert_eq!(load(&rig, &admin, first, &none).await, None);
        let (decoded, second) = (extent(1, v1::Codec::Zstd), extent(2, v1::Codec::Zstd));
        assert_eq!(load(&rig, &alice, decoded, &none).await, DENIED);
        assert_eq!(load(&rig, &alice, second, &reading).await, DENIED);
        // The unit is allowed to decode these bytes, and finds that they are not compressed.
        assert_eq!(
            load(&rig, &alice, decoded, &reading).await,
            Some(Code::Corrupt)
        );
    });
}
