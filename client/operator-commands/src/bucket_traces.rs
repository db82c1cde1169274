//! Recognizes buckets by the traces that S3 leaves in the tree, because only a gateway knows its root.
use dfs_fs::{Address, Fs, When};
use dfs_wire::objects::{HIDDEN, INFO};

/// Returns a directory and those above it, without the root, which is never a bucket.
pub(crate) fn way_up(from: &Address) -> impl Iterator<Item = Address> {
    std::iter::successors(Some(from.clone()), Address::parent).filter(|it| !it.is_root())
}

/// Returns whether a path seems to be below a bucket, by other traces than its settings.
pub(crate) async fn is_in_bucket(fs: &Fs, top: &Address) -> bool {
    for (at, parent) in way_up(top).zip(way_up(top).skip(1)) {
        if is_made_by_put(fs, &at).await || has_traces_of_bucket(fs, &parent).await {
            return true;
        }
    }
    false
}

async fn is_made_by_put(fs: &Fs, at: &Address) -> bool {
    let found = Box::pin(fs.stat_with_object(at, When::Head)).await;
    let mut xattrs = found.iter().flat_map(|it| &it.value.xattrs);
    xattrs.any(|it| it.name == INFO && !it.value.is_empty())
}

async fn has_traces_of_bucket(fs: &Fs, at: &Address) -> bool {
    let found = Box::pin(fs.stat(at, When::Head)).await;
    if found.is_ok_and(|it| is_like_new_bucket(at.path(), it.mode)) {
        return true;
    }
    match at.join(HIDDEN) {
        Ok(hidden) => Box::pin(fs.stat(&hidden, When::Head)).await.is_ok(),
        Err(_) => false,
    }
}

/// Returns whether a gateway with the default root may have created this directory as a bucket.
fn is_like_new_bucket(path: &[u8], mode: u32) -> bool {
    let is_allowed = |byte: &u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-');
    mode == 0o700 && (3..=63).contains(&path.len()) && path.iter().all(is_allowed)
}
