//! Splits, merges and moves shards while the clients of a seed work (FOLD-L7), and moves slices and buckets (FOLD-D5, FOLD-H4).
use crate::cluster::Cluster;
use crate::{alarms, draining};
use dfs_env::sim::SimWorld;
use dfs_env::{Env, Task};
use dfs_fs::{Fs, FsConfig};
use dfs_wire::v1::change_shards::Change;
use dfs_wire::{Code, Refusal, v1};
use futures::future::{OptionFuture, join};
use std::time::Duration;

/// Seeds from this one on have several shards. It is a multiple of all rounds, so they have the same faults as those from 0.
pub const FIRST_SEED_WITH_SHARDS: u64 = 168_000_000;
/// Seeds from this one on also have slices, and again the same faults.
pub const FIRST_SEED_WITH_SLICES: u64 = 2 * FIRST_SEED_WITH_SHARDS;
/// Seeds from this one on also divide the block map.
pub const FIRST_SEED_WITH_BUCKETS: u64 = 3 * FIRST_SEED_WITH_SHARDS;
/// Seeds from this one on also drain materializers.
pub const FIRST_SEED_WITH_DRAINS: u64 = 4 * FIRST_SEED_WITH_SHARDS;
/// The clients use these names. A shard that begins at `/a` or `/b/b` divides the root or a directory.
const PATHS: [&str; 6] = ["a", "a/b", "b", "b/b", "b/c/b", "c"];
const CHANGES: u32 = 8;
/// A new shard gets its primary within about 200 ms, so most maps are in use for a while.
const PAUSE_MS_MAX: u64 = 700;
/// The time-out of requests. It is longer than any fault.
const PATIENCE: Duration = Duration::from_secs(120);
/// The pause between attempts until the data format allows shards.
const ASK_AGAIN: Duration = Duration::from_millis(20);

/// Makes the first split in a seed with shards, so that its clients begin with two. Returns the task for further changes.
pub(crate) async fn begin(cluster: &Cluster, env: &Env) -> Option<Task<()>> {
    let world = cluster.network.world().clone();
    if world.seed() < FIRST_SEED_WITH_SHARDS {
        return None;
    }
    match split_once(cluster, env).await {
        Ok(fs) => {
            let drains = draining::now_and_then(cluster.clone(), env.clone());
            Some(env.spawn("shards", async {
                let has_drains = world.seed() >= FIRST_SEED_WITH_DRAINS;
                let drains = OptionFuture::from(has_drains.then_some(drains));
                join(change_now_and_then(fs, world), drains).await;
            }))
        }
        Err(refusal) => {
            alarms::raise(format!("the first split has failed: {refusal:?}"));
            None
        }
    }
}

/// Returns the client of the operator.
async fn split_once(cluster: &Cluster, env: &Env) -> Result<Fs, Refusal> {
    let config = FsConfig {
        timeout: PATIENCE,
        ..FsConfig::default()
    };
    let fs = Fs::connect(env.clone(), cluster.outsider(env, "splitter"), config).await?;
    loop {
        match fs.change_shards(Change::SplitAt("b".into())).await {
            Err(refusal) if refusal.code() == Code::State => env.sleep(ASK_AGAIN).await,
            split => {
                split?;
                break;
            }
        }
    }
    while fs.shards().await?.value.primary(1).is_none() {
        env.sleep(ASK_AGAIN).await;
    }
    if has_slices(cluster.network.world()) {
        let copies = 1 + cluster
            .network
            .world()
            .below(cluster.materializers().len() as u64 - 1);
        fs.change_shards(Change::SliceCopies(copies as u32)).await?;
    }
    if has_buckets(cluster.network.world()) {
        fs.change_shards(Change::BucketCopies(2)).await?;
    }
    Ok(fs)
}

pub(crate) fn has_slices(world: &SimWorld) -> bool {
    world.seed() >= FIRST_SEED_WITH_SLICES
}

pub(crate) fn has_buckets(world: &SimWorld) -> bool {
    world.seed() >= FIRST_SEED_WITH_BUCKETS
}

async fn change_now_and_then(fs: Fs, world: SimWorld) {
    for _ in 0..CHANGES {
        let pause = Duration::from_millis(world.below(PAUSE_MS_MAX));
        fs.env().sleep(pause).await;
        // A shard may begin at the path already, an earlier change may have come late, and a node may be the primary.
        if let Err(refusal) = Box::pin(change(&fs, &world)).await
            && !matches!(refusal.code(), Code::Exists | Code::NotFound | Code::State)
            && !refusal.is_retryable()
        {
            alarms::raise(format!("the shards cannot be changed: {refusal:?}"));
        }
    }
}

async fn change(fs: &Fs, world: &SimWorld) -> Result<(), Refusal> {
    let list = fs.shards().await?.value;
    let shards = list.map.unwrap_or_default().shards;
    let any = |count: usize| world.below(count as u64) as usize;
    let (one, other) = (&shards[any(shards.len())], &shards[any(shards.len())]);
    let change = match world.below(3) {
        _ if has_buckets(world) && any(3) == 0 => Change::BucketCopies([0, 2, 2, 3][any(4)]),
        _ if has_slices(world) && any(3) == 0 => Change::SliceCopies([0, 1, 1, 1, 2, 2][any(6)]),
        0 if one.id != 0 && shards.len() > 2 => Change::Merge(one.id),
        1 if one.id != 0 && other.node_id != 0 => Change::MoveTo(v1::MoveShard {
            shard: one.id,
            node_id: other.node_id,
        }),
        _ => Change::SplitAt(PATHS[any(PATHS.len())].into()),
    };
    fs.change_shards(change).await.map(drop)
}
