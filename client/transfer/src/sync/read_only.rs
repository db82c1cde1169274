//! Lets a user whom permissions limit change their own read-only directories in a cluster, as rsync does.

use std::collections::BTreeMap;
use std::sync::Arc;

use dfs_fs::{Address, AttrChange, Fs, Refusal, When};
use dfs_wire::v1;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::alone::Alone;
use crate::tally::stops;

/// The former mode of a directory; `None` if its mode was not changed.
type Former = Arc<OnceCell<Option<u32>>>;

/// The directories in which a sync changes entries, by their paths below the target.
#[derive(Default)]
pub(super) struct ReadOnly(Mutex<BTreeMap<Vec<u8>, Former>>);

impl ReadOnly {
    /// Opens the directory that has the entry `path`, once. If it stays closed, the changes in it report the reason.
    pub(super) async fn open_above(&self, fs: &Fs, target: &Address, path: &[u8]) {
        if path.is_empty() || !fs.is_restricted() {
            return;
        }
        let above = &path[..path.iter().rposition(|b| *b == b'/').unwrap_or(0)];
        let former = self.0.lock().entry(above.to_vec()).or_default().clone();
        let opening = Box::pin(async {
            let at = fs.address_below(target, above, When::Head).await.ok()?;
            let entry = fs.stat(&at, When::Head).await.ok()?.value;
            fs.open_to_owner(&at, &entry).await.then_some(entry.mode)
        });
        former.get_or_init(|| opening).await;
    }

    /// Restores the modes, the deepest first, except for the directories that are about to get their attributes.
    pub(super) async fn close(&self, fs: &Fs, target: &Address, to_finish: &[(Vec<u8>, v1::Attr)]) {
        let mut opened = std::mem::take(&mut *self.0.lock());
        for (path, _) in to_finish {
            opened.remove(path);
        }
        for (path, former) in opened.into_iter().rev() {
            let Some(mode) = former.get().copied().flatten() else {
                continue;
            };
            let setting = Box::pin(async {
                let at = fs.address_below(target, &path, When::Head).await?;
                fs.set_attr(&at, AttrChange::mode(mode)).await
            });
            // If the cluster does not answer, each further request would wait as long. The next sync sets the modes.
            if setting.await.is_err_and(|it| stops(&it)) {
                return;
            }
        }
    }
}

/// Lets the owner write a read-only file, and repeats its replacement, which sets the final mode.
pub(super) async fn retry_writable(
    fs: &Fs,
    at: &Address,
    denied: Refusal,
    replace: impl Future<Output = Result<(), Refusal>>,
) -> Result<(), Refusal> {
    let Ok(entry) = fs.stat(at, When::Head).await else {
        return Err(denied);
    };
    let set = async |mode| {
        let alone = Alone::new(fs, at, Some(&entry)).await?;
        let set = fs.set_attr(alone.place(), AttrChange::mode(mode)).await;
        alone.done(set).await
    };
    if entry.mode & 0o200 != 0 || set(entry.mode | 0o200).await.is_err() {
        return Err(denied);
    }
    let replaced = replace.await;
    if replaced.as_ref().is_err_and(|it| !stops(it)) {
        set(entry.mode).await?;
    }
    replaced
}
