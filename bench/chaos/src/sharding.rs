//! Divides the tree of a run into shards, and changes them while the load and the faults go on (FOLD-L7, FOLD-L10).
use crate::dice::Dice;
use crate::load::{Load, ROOT};
use crate::run::Options;
use anyhow::{Context, Result, anyhow, bail};
use dfs_env::{Env, Task};
use dfs_fs::{Code, Fs, Refusal};
use dfs_wire::v1;
use dfs_wire::v1::change_shards::Change;
use std::sync::Arc;
use std::time::Duration;

/// The first paths of shards, below the root of the run. The first ones divide the directories of the movers.
/// The very first border is never removed, so that each rename of a carrier crosses it.
const FIRST_PATHS: [&str; 6] = [
    "names/d1",
    "names/d2",
    "large",
    "names/d0/b",
    "registers/r2",
    "names/d1/a/b",
];
/// Half of the movers' listings accept a lease.
const LEASED: &str = "names/d2";
/// The time for the format, and for each shard to get its primary, on a machine that also runs other programs.
const DIVIDED_WITHIN: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// A new shard gets its primary much sooner, so most maps are in use for a while.
const PAUSE_MS_MAX: u64 = 4_000;

/// The task that changes the shards. Its result is the refusals that should not have happened.
pub(crate) struct Sharding(Option<Task<Vec<String>>>);

/// Splits the tree, and waits until each shard has its own primary.
pub(crate) async fn divide(env: &Env, fs: &Fs, shards: usize) -> Result<()> {
    if shards == 1 {
        return Ok(());
    }
    let deadline = env.now() + DIVIDED_WITHIN;
    for path in FIRST_PATHS.iter().take(shards - 1) {
        let split = first_change(env, fs, Change::SplitAt(whole(path))).await;
        split.context("cannot split a shard")?;
    }
    while fs.shards().await?.value.primaries.len() < shards {
        if env.now() > deadline {
            bail!("not all of the {shards} shards get a primary");
        }
        env.sleep(LOOK_EVERY).await;
    }
    Ok(())
}

/// Sets the copies of slices and buckets. The cluster moves them while the load fills the tree (FOLD-D6, FOLD-H4).
pub(crate) async fn set_copies(env: &Env, fs: &Fs, options: &Options) -> Result<()> {
    let changes = [
        options.slice_copies.map(Change::SliceCopies),
        options.bucket_copies.map(Change::BucketCopies),
    ];
    for change in changes.into_iter().flatten() {
        first_change(env, fs, change)
            .await
            .context("cannot set the copies")?;
    }
    Ok(())
}

/// Repeats a change, because a new cluster may not have switched to the format yet.
async fn first_change(env: &Env, fs: &Fs, change: Change) -> Result<(), Refusal> {
    let deadline = env.now() + DIVIDED_WITHIN;
    while let Err(refusal) = fs.change_shards(change.clone()).await {
        if refusal.code() != Code::State || env.now() > deadline {
            return Err(refusal);
        }
        env.sleep(LOOK_EVERY).await;
    }
    Ok(())
}

impl Sharding {
    pub(crate) fn begin(load: &Arc<Load>, fs: &Fs, options: &Options) -> Sharding {
        Sharding((options.shards > 1).then(|| {
            let dice = Dice::new(options.seed.rotate_left(32));
            let changing = change_until_end(load.clone(), fs.clone(), options.shards, dice);
            load.env.spawn("chaos-shards", changing)
        }))
    }

    pub(crate) async fn end(self) -> Result<Vec<String>> {
        match self.0 {
            Some(task) => task.await.map_err(|end| anyhow!("{end}")),
            None => Ok(Vec::new()),
        }
    }
}

async fn change_until_end(load: Arc<Load>, fs: Fs, shards: usize, mut dice: Dice) -> Vec<String> {
    let mut unexpected = Vec::new();
    loop {
        let pause = Duration::from_millis(dice.below(PAUSE_MS_MAX));
        if load.env.now() + pause >= load.until {
            return unexpected;
        }
        load.env.sleep(pause).await;
        match Box::pin(change(&fs, shards, &mut dice)).await {
            Ok(made) => eprintln!("{:8.3} s  {made:?}", load.now_us() as f64 / 1e6),
            // A shard may begin at the path already, an earlier change may have come late, and a node may be the primary.
            Err(it) if matches!(it.code(), Code::Exists | Code::NotFound | Code::State) => {}
            Err(it) if it.is_retryable() || it.code() == Code::TimedOut => {}
            Err(it) => unexpected.push(format!("the shards cannot be changed: {it}")),
        }
    }
}

/// Keeps the number of shards within one of `wanted`, and above one.
async fn change(fs: &Fs, wanted: usize, dice: &mut Dice) -> Result<Change, Refusal> {
    let map = fs.shards().await?.value.map.unwrap_or_default();
    let (count, others) = (map.shards.len(), map.shards.get(1..).unwrap_or_default());
    let shard = dice.one_of(others).map_or(1, |it| it.id);
    let node_id = dice.one_of(others).map_or(0, |it| it.node_id);
    let path = dice.one_of(&FIRST_PATHS).copied().unwrap_or_default();
    let border = whole(FIRST_PATHS[0]).slice(1..);
    let mergeable: Vec<_> = others.iter().filter(|it| it.first_path != border).collect();
    let merge = Change::Merge(dice.one_of(&mergeable).map_or(shard, |it| it.id));
    let change = match dice.below(4) {
        0 if map.read_leases.is_empty() => Change::AddLease(whole(LEASED)),
        0 => Change::RemoveLease(whole(LEASED)),
        1 if count > 2 => Change::MoveTo(v1::MoveShard { shard, node_id }),
        2 if count > 2 && count >= wanted => merge,
        _ if count > wanted => merge,
        _ => Change::SplitAt(whole(path)),
    };
    fs.change_shards(change.clone()).await?;
    Ok(change)
}

fn whole(path: &str) -> bytes::Bytes {
    format!("{ROOT}/{path}").into()
}
