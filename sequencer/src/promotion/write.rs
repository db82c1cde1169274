//! Reads an order from a sequencer's directory, and writes directories for sequencers that continue with an order.
use crate::order::Order;
use crate::raft::promoted;
use dfs_env::{Disk, Env};
use dfs_keys::KeyRing;
use futures::future::BoxFuture;
use std::io;
use std::path::{Path, PathBuf};

/// Reads the order from a sequencer's directory, which may be older than the log. Changes nothing there.
///
/// # Errors
/// If it is no such directory, or cannot be read.
pub fn read<'a>(disk: &'a dyn Disk, keys: Option<KeyRing>) -> BoxFuture<'a, io::Result<Order>> {
    Box::pin(promoted::read(disk, keys))
}

/// The suffix of a new directory until everything in it is synced.
const ASIDE: &str = ".promoted";

/// Writes a directory for each sequencer of a new group. Each must be missing or empty. They get their names only
/// when all of them are complete.
///
/// # Errors
/// If a disk does not accept them.
pub fn write<'a>(env: &'a Env, dirs: &'a [PathBuf], order: Order) -> BoxFuture<'a, io::Result<()>> {
    Box::pin(async move {
        let aside: Vec<PathBuf> = dirs.iter().map(|dir| beside(dir)).collect();
        for dir in &aside {
            env.blocking({
                let dir = dir.clone();
                move || remove(&dir)
            })
            .await?;
        }
        write_in_place(env, &aside, order).await?;
        let (aside, dirs) = (aside.clone(), dirs.to_vec());
        env.blocking(move || {
            let mut pairs = aside.iter().zip(&dirs);
            pairs.try_for_each(|(from, to)| put_in_place(from, to))
        })
        .await
    })
}

/// Writes the directories without renaming them, which also works on simulated disks. A crash leaves them incomplete.
#[doc(hidden)]
pub fn write_in_place<'a>(
    env: &'a Env,
    dirs: &'a [PathBuf],
    order: Order,
) -> BoxFuture<'a, io::Result<()>> {
    Box::pin(promoted::write(env, dirs, order))
}

fn beside(dir: &Path) -> PathBuf {
    let mut name = dir.file_name().unwrap_or_default().to_os_string();
    name.push(ASIDE);
    dir.with_file_name(name)
}

/// Removes an unfinished attempt.
fn remove(dir: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Gives the directory its name. Replaces an empty directory.
fn put_in_place(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::rename(from, to)?;
    let parent = to.parent().filter(|at| !at.as_os_str().is_empty());
    std::fs::File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}
