//! Keeps the directories that the kernel knows usable. A mount names them by their inodes, which needs a grant if the user
//! may not list a directory above them (FOLD-M4).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dfs_fs::{Address, Code, Fs, When};

use crate::mount::{Mount, Options, Place};
use crate::rules::table::{Past, ROOT};

const LOOK_EVERY: Duration = Duration::from_secs(600);
/// A grant is renewed after half of its life.
const LEFT_US: u64 = 6 * 3_600_000_000;

/// Each process of a mount begins without this grant.
pub(crate) async fn fetch_for_root(fs: &Fs, options: &Options, inode: u64, past: Option<Past>) {
    if options.restricted.is_some() {
        let when = past.map_or(When::Head, |past| When::Lsn(past.lsn));
        fetch(fs, inode, &options.root, when).await;
    }
}

/// Gets the grant for a directory that is at this address. Returns true if another attempt would fail too. The calls that
/// need the grant then report the reason.
async fn fetch(fs: &Fs, inode: u64, at: &Address, when: When) -> bool {
    let found = Box::pin(fs.stat(at, when)).await;
    fs.keep_grants(inode, true);
    found.is_err_and(|refusal| matches!(refusal.code(), Code::Denied | Code::NotFound))
}

pub(crate) async fn keep_renewing(mount: Arc<Mount>) {
    // Each further attempt would put a refusal into the audit.
    let mut refused = BTreeSet::new();
    loop {
        mount.env.sleep(LOOK_EVERY).await;
        let mut directories = mount.with(|state| Vec::from_iter(state.table.directories()));
        directories.sort_unstable(); // most parents then come first
        let before = std::mem::take(&mut refused);
        for ino in [ROOT].into_iter().chain(directories) {
            let Some(place) = due(&mount, ino) else {
                continue;
            };
            if before.contains(&ino) || fetch(&mount.fs, place.inode, &place.at, place.when()).await
            {
                refused.extend((ino != ROOT).then_some(ino));
            }
            mount.with(|state| state.table.unnoted.push(ino));
        }
    }
}

/// Returns where a directory gets its next grant, if it needs one. The root is kept like an open file. The others are looked
/// up by their names, so they get the present permissions, and must wait while the grant of their parent has expired.
fn due(mount: &Mount, ino: u64) -> Option<Place> {
    let place = mount.place(ino).ok()?;
    let at = match (ino, left_us(mount, &place)) {
        (ROOT, None | Some(0)) => mount.options.root.clone(),
        (_, None | Some(LEFT_US..)) => return None,
        (ROOT, _) => return Some(place),
        _ => {
            let at = mount.with(|state| state.table.node(ino).map(|it| it.at.clone()))?;
            let parent = mount
                .place(at.parent)
                .ok()
                .filter(|it| left_us(mount, it) != Some(0))?;
            Address::below(mount.tree(), parent.inode, &at.name).ok()?
        }
    };
    Some(Place { at, ..place })
}

/// Returns how long the grant of a directory lasts; `None` if it has none.
fn left_us(mount: &Mount, place: &Place) -> Option<u64> {
    let grants = mount.fs.grants_of(place.inode).into_iter();
    let grants = grants.filter(|it| it.is_of_past == place.past.is_some());
    grants
        .map(|it| it.expires_us.saturating_sub(mount.env.wall_us()))
        .max()
}
