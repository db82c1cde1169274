//! The local side of `-moveFromLocal`: removes what the target has. Files that were written in the meantime stay.
use super::contents::not_there;
use super::{Complaint, Path, ShellResult, action};
use dfs_cli::call::Call;
use dfs_cli::quote;
use dfs_file_commands::local;
use dfs_fs::When;
use dfs_transfer::compare::{CompareOptions, Node, Side, compare};
use futures::TryStreamExt;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

/// Removes `from`, which was copied to `to`. If it is a link, only the link is removed, not its target.
pub(super) async fn remove(call: &Call, from: PathBuf, to: &Path) -> ShellResult {
    let from: PathBuf = from.components().collect(); // a slash after a link would lead to its target
    let shown = quote::shown(from.as_os_str().as_bytes());
    let remove = async {
        match from.is_symlink() {
            true => fs::remove_file(&from).map_err(|e| not_there(from.as_os_str(), &e)),
            false => remove_tree(call, &from, to).await,
        }
    };
    action::carry_out_locally(call, format!("removed {shown} from this machine"), remove).await
}

/// Removes a directory. The error names only the first file that stays.
async fn remove_tree(call: &Call, from: &std::path::Path, to: &Path) -> ShellResult {
    let failed = |e: io::Error| not_there(from.as_os_str(), &e);
    let there = Side::Remote(to.place.fs.clone(), to.place.at.clone(), When::Head);
    let here = Side::Local(from.to_path_buf());
    // Equal size and time do not prove equal contents.
    let options = CompareOptions {
        checksum: true,
        ..CompareOptions::default()
    };
    let mut pairs = compare(&call.env, here, there, options);
    let (mut directories, mut left) = (Vec::new(), None);
    while let Some(pair) = pairs.try_next().await.map_err(to.refused())? {
        let is_equal = pair.is_equal();
        let Some(node) = pair.left else {
            continue;
        };
        let path = match node.path.as_slice() {
            b"" => from.to_path_buf(),
            below => from.join(OsStr::from_bytes(below)),
        };
        if is_equal && node.is_directory() {
            directories.push(path);
            continue;
        }
        let file = path.clone();
        let remove = move || remove_as_seen(&file, &node);
        if !is_equal || !call.env.blocking(remove).await.map_err(failed)? {
            left.get_or_insert(path);
        }
    }
    let removed = call.env.blocking(move || remove_empty(&directories)).await;
    match left {
        None => removed.map_err(failed),
        Some(path) => {
            let shown = quote::shown(path.as_os_str().as_bytes());
            let why = format!("`{shown}': not removed, because it has changed since it was copied");
            Err(Complaint::of(why))
        }
    }
}

/// Returns false if the file was written since it was compared. It then stays.
fn remove_as_seen(path: &std::path::Path, node: &Node) -> io::Result<bool> {
    let now = path.symlink_metadata()?;
    let is_as_seen = local::mtime_ns(path, &now) == node.attr.mtime_ns;
    if is_as_seen {
        fs::remove_file(path)?;
    }
    Ok(is_as_seen)
}

/// Each directory comes after its parent. A directory that is not empty stays, and the others are removed.
fn remove_empty(directories: &[PathBuf]) -> io::Result<()> {
    let removed = directories.iter().rev().map(fs::remove_dir);
    removed.fold(Ok(()), Result::and)
}
