//! Collects garbage as a broken build would: it looks only at the files that have names now, and not at the history or at
//! held files (FOLD-B3, FOLD-N5).
use crate::client::address;
use crate::cluster::{self, Cluster};
use dfs_env::Env;
use dfs_fs::{Fs, When};
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::{Refusal, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often it looks at the files. It never notices a file that exists for a shorter time.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Runs until the world ends. Deletes the extents of files in the root directory `delay` after their names were removed.
pub(crate) async fn run(cluster: Cluster, env: Env, fs: Fs, delay: Duration) {
    let connector = cluster.outsider(&env, "collector");
    let mut last_seen = BTreeMap::new();
    loop {
        let now = env.now();
        if let Ok(named) = named(&fs).await {
            for copy in named {
                let id = copy.extent.unwrap_or_default();
                last_seen.insert((id.session, id.counter), (now, copy));
            }
            let mut garbage = Vec::new();
            last_seen.retain(|_, (seen, copy)| {
                let is_garbage = now > *seen + delay;
                garbage.extend(is_garbage.then_some(*copy));
                !is_garbage
            });
            if !garbage.is_empty() {
                delete(&cluster, &connector, &garbage).await;
            }
        }
        env.sleep(LOOK_EVERY).await;
    }
}

/// Returns the copies that the files in the root directory need.
async fn named(fs: &Fs) -> Result<Vec<v1::ExtentCopy>, Refusal> {
    let root = address("/");
    let page = fs.list_with_content(&root, When::Head, b"", 0).await?;
    let entries = page.value.entries.iter();
    let contents = entries.filter_map(|entry| entry.content.as_ref());
    let extents = contents.flat_map(|content| &content.extents);
    let copies = extents.map(|extent| v1::ExtentCopy {
        extent: extent.extent,
        shard: 0,
        group: extent.group,
    });
    Ok(copies.collect())
}

async fn delete(cluster: &Cluster, connector: &Arc<dyn Connector>, copies: &[v1::ExtentCopy]) {
    for name in cluster.units() {
        let Some((unit_id, _)) = cluster.unit(name) else {
            continue;
        };
        let request = v1::DeleteRequest {
            unit_id,
            copies: copies.to_vec(),
            ..v1::DeleteRequest::default()
        };
        if let Ok(role) = connector.unit(unit_id, &cluster::address(name)).await {
            let _ = role.delete_extents(Caller::own(), request).await; // the judge notices what is lost
        }
    }
}
