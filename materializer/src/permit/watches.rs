//! Limits watches to what a stat or a listing would show (FOLD-M5, FOLD-R9).
//!
//! Every refusal counts as "no", also one of the store. The client then only has to drop more of its cache.
use super::bits::{READ, SEARCH};
use super::reads::Reader;
use super::way::WHOLE_PATH;
use super::who::Who;
use crate::read::{self, At};
use crate::view::Snapshot;
use dfs_wire::v1::{self, NoticeKind, WatchAction};

/// Returns whether the user could read what a watch names, at its LSN and today. `who` has the grants of the step.
pub(crate) fn may_watch(
    snapshot: &Snapshot,
    who: Who<'_>,
    tree: u64,
    step: &v1::WatchStep,
) -> bool {
    let Ok(at) = At::lsn(snapshot, step.seen_lsn) else {
        return false;
    };
    if step.action() == WatchAction::Names {
        return opens(at, who, tree, step.inode, SEARCH);
    }
    let path = v1::Path {
        tree,
        base_inode: step.parent,
        path: step.name.clone(),
    };
    let reader = Reader::new(at, who, "watch", &path);
    let way = reader.way();
    let found = || way.locate().ok()?.located.entry;
    way.who.granted(step.inode) != 0 || found().is_some_and(|row| row.value.inode == step.inode)
}

/// Hides the names in directories that the user may not list, at the LSN of the notice or today.
pub(crate) fn hide_names(
    snapshot: &Snapshot,
    who: Who<'_>,
    tree: u64,
    notices: &mut [v1::WatchNotice],
) {
    for notice in notices
        .iter_mut()
        .filter(|it| it.kind() == NoticeKind::Name)
    {
        let at = At::lsn(snapshot, notice.lsn);
        if !at.is_ok_and(|at| opens(at, who, tree, notice.inode, READ | SEARCH)) {
            read::hide_name(notice);
        }
    }
}

/// Checks a permission on a directory that is named by its inode (FOLD-M4).
fn opens(at: At<'_>, who: Who<'_>, tree: u64, inode: u64, wanted: u32) -> bool {
    let path = v1::Path {
        tree,
        base_inode: inode,
        ..v1::Path::default()
    };
    let reader = Reader::new(at, who, "watch", &path);
    let way = reader.way();
    let found = way.locate().ok().and_then(|it| it.located.entry);
    found.is_some_and(|row| {
        let is_directory = row.value.inode == inode && row.value.kind() == v1::Kind::Directory;
        is_directory && way.need(&row.value, wanted, WHOLE_PATH, None).is_ok()
    })
}
