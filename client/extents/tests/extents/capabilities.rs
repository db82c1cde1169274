//! Tests that every request to a unit has the capability, and that its refusal harms no unit or group (EXTENTS-C1).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use dfs_env::Env;
use dfs_extents::{Extents, ExtentsConfig, Stored, filled};
use dfs_wire::{Code, Refusal, v1};
use futures::TryStreamExt;
use prost::Message;

use crate::fake::{Cluster, Fault, bytes};

/// Makes the units accept only a new capability, which the placer gives from now on.
fn expire(cluster: &Cluster, expires_us: u64) -> Bytes {
    let terms = v1::CapabilityTerms {
        session: 7,
        expires_us,
        ..v1::CapabilityTerms::default()
    };
    let capability = Bytes::from([vec![0; 16], terms.encode_to_vec()].concat());
    for unit in cluster.units.values() {
        *unit.capability.lock() = capability.clone();
    }
    capability
}

fn clusters() -> [Arc<Cluster>; 2] {
    let groups: &[&[u64]] = &[&[1, 2, 3], &[4, 5, 6]];
    let encoded = v1::Redundancy::by_name("rs-2-1").unwrap();
    [Cluster::new(groups), Cluster::with(groups, Some(encoded))]
}

async fn store(extents: &Extents, bytes: &Bytes, codec: v1::Codec) -> Stored {
    let mut writer = extents.writer(None, None).compressed(codec);
    writer.push(bytes.clone()).await.unwrap();
    writer.finish().await.unwrap()
}

async fn load(
    extents: &Extents,
    file: &[v1::ExtentRef],
    capability: &Bytes,
) -> Result<Bytes, Refusal> {
    let parts = extents.read_with(file, std::slice::from_ref(capability), 0..u64::MAX, None);
    let parts: Vec<Bytes> = filled(parts).try_collect().await?;
    Ok(parts.concat().into())
}

#[tokio::test(start_paused = true)]
async fn writers_renew_their_capability_and_readers_report_that_it_is_refused() {
    let text = Bytes::from(b"capability ".repeat(20_000));
    for codec in [v1::Codec::None, v1::Codec::Lz4] {
        for cluster in clusters() {
            let extents = cluster.extents(ExtentsConfig::default());
            let old = expire(&cluster, 1);
            store(&extents, &text, codec).await;
            let new = expire(&cluster, 2);
            let stored = store(&extents, &text, codec).await.extents;
            assert_eq!(stored[0].group, 1);
            assert!(cluster.reported.lock().is_empty());
            let denied = load(&extents, &stored, &old).await.unwrap_err();
            assert_eq!(denied.code(), Code::Denied);
            assert!(cluster.loads() <= 3, "no unit is asked twice");
            cluster.set(1, Fault::Hangs);
            assert!(load(&extents, &stored, &new).await.unwrap() == text);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn extents_are_stored_again_after_their_capability_has_expired() {
    for cluster in clusters() {
        let (extents, bytes) = (cluster.extents(ExtentsConfig::default()), bytes(50_000));
        expire(&cluster, 1);
        let stored = store(&extents, &bytes, v1::Codec::None).await.extents;
        let new = expire(&cluster, 2);
        let again = extents.store_again(&stored, &[1]).await.unwrap();
        assert_ne!(again[0].extent, stored[0].extent);
        assert!(load(&extents, &again, &new).await.unwrap() == bytes);
    }
}

#[tokio::test(start_paused = true)]
async fn units_that_do_not_know_the_key_yet_are_asked_again() {
    for cluster in clusters() {
        let (extents, bytes) = (cluster.extents(ExtentsConfig::default()), bytes(50_000));
        let capability = expire(&cluster, 1);
        cluster.set_all(Fault::RefusesNext(4, Code::NotYet));
        let stored = store(&extents, &bytes, v1::Codec::None).await.extents;
        assert_eq!(stored[0].group, 1);
        assert!(cluster.reported.lock().is_empty());
        cluster.set_all(Fault::LacksKey);
        let hearing = async {
            Env::real().sleep(Duration::from_secs(1)).await;
            assert!(cluster.units[&1].loads.load(Ordering::SeqCst) > 1);
            cluster.set_all(Fault::None);
        };
        let (loaded, ()) = futures::join!(load(&extents, &stored, &capability), hearing);
        assert!(loaded.unwrap() == bytes);
    }
}
