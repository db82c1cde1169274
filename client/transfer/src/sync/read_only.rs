//! Lets a user whom permissions limit change their own read-only directories in a cluster, as rsync does.

use std::collections::BTreeMap;
use std::sync::Arc;

use dfs_fs::{Address, AttrChange, Committed, Entry, Fs, Kind, When};
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::tally::stops;

/// The entries that are listed at a time.
const PAGE_ENTRIES: u32 = 1024;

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
            let at = target.join(above).ok()?;
            let entry = fs.stat(&at, When::Head).await.ok()?.value;
            open(fs, &at, &entry).await.then_some(entry.mode)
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
            let (Some(mode), Ok(at)) = (former.get().copied().flatten(), target.join(path)) else {
                continue;
            };
            // If the cluster does not answer, each further request would wait as long. The next sync sets the modes.
            if set_mode(fs, &at, mode).await.is_err_and(|it| stops(&it)) {
                return;
            }
        }
    }
}

/// Removes an entry. `all`: with everything below it, also if the user has read-only directories there.
pub(super) async fn remove(fs: &Fs, at: &Address, all: bool) -> Result<Committed, Refusal> {
    match fs.remove(at, all).await {
        Err(refusal) if refusal.code() == Code::Denied && all => {
            Box::pin(open_tree(fs, at)).await.map_err(|_| refusal)?;
            Box::pin(fs.remove(at, all)).await
        }
        removed => removed,
    }
}

async fn open_tree(fs: &Fs, top: &Address) -> Result<(), Refusal> {
    let mut todo = vec![(top.clone(), fs.stat(top, When::Head).await?.value)];
    while let Some((at, entry)) = todo.pop() {
        if entry.kind != Kind::Directory || entry.children == 0 {
            continue;
        }
        open(fs, &at, &entry).await;
        let (mut after, mut has_more) = (Vec::new(), true);
        while has_more {
            let page = fs.list(&at, When::Head, &after, PAGE_ENTRIES).await?.value;
            has_more = page.more;
            for below in page.entries {
                after = below.name.to_vec();
                if below.kind == Kind::Directory {
                    todo.push((at.join(&below.name)?, below));
                }
            }
        }
    }
    Ok(())
}

/// Returns true if the mode was changed. This fails for a directory of another user.
async fn open(fs: &Fs, at: &Address, entry: &Entry) -> bool {
    let mode = fs.mode_to_fill(entry.mode);
    entry.kind == Kind::Directory && mode != entry.mode && set_mode(fs, at, mode).await.is_ok()
}

async fn set_mode(fs: &Fs, at: &Address, mode: u32) -> Result<Committed, Refusal> {
    let change = AttrChange {
        mode: Some(mode),
        ..AttrChange::default()
    };
    Box::pin(fs.set_attr(at, change)).await
}
