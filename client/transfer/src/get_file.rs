//! Gets one file or symlink. Skips it if an equal one exists. Otherwise writes it under a temporary name, makes it
//! durable and renames it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use dfs_fs::{Address, Entry, Kind};
use dfs_wire::Refusal;
use futures::TryStreamExt;

use super::get::{Get, bytes_of};
use super::get_target::{Got, Target, Written, name};
use super::progress::{Moved, add};
use super::same_bytes::are_equal;
use super::unfinished::unfinished;
use super::{Skip, contents, extended, get_large, local};

pub(super) async fn get(get: &Get, path: &Path, remote: &Address, entry: Entry) {
    let progress = &get.tally.progress;
    let moved = Moved::new(progress);
    let done = async {
        let mut got = once(get, path, remote, &entry, &moved).await?;
        if get.options.xattrs && entry.is_file() {
            got.unset.extend(extended::get(get, remote, path).await);
            get.durable.sync_path(get.fs.env(), path).await?;
        }
        Ok(got)
    };
    let got = match get.fs.as_one("get", Box::pin(done)).await {
        Ok(got) => got,
        Err(refusal) => {
            moved.undo();
            let refusal = get.fs.why_unread(get.when, refusal).await;
            return get.tally.failed(path, remote, refusal);
        }
    };
    match got.was_there {
        true => {
            add(&progress.skipped_files, 1);
            add(&progress.skipped_bytes, bytes_of(&entry));
        }
        false if entry.kind == Kind::Symlink => add(&progress.symlinks, 1),
        false => add(&progress.files, 1),
    }
    get.tally.unset(path, remote, got.unset);
}

async fn once(
    get: &Get,
    path: &Path,
    remote: &Address,
    entry: &Entry,
    moved: &Moved,
) -> Result<Got, Refusal> {
    if entry.content.is_none() && entry.is_file() && entry.size > 0 {
        // Listings omit the extents of files that have thousands of them, and all contents that the user may not read.
        let whole = get.fs.stat_with_content(remote, get.when).await?.value;
        return Box::pin(once(get, path, remote, &whole, moved)).await;
    }
    let skip = skip_for(get, path, remote, entry).await;
    let target = Target {
        unfinished: unfinished(path),
        begun: AtomicBool::new(false),
        path: path.to_owned(),
        entry: Entry {
            content: None,
            capabilities: Vec::new(),
            ..entry.clone()
        },
        skip,
        create_only: get.options.create_only,
        resumes: AtomicBool::new(entry.size > get.options.piece_bytes),
        keep_attr: get.options.keep_attr,
        keep_owner: get.options.keep_owner,
    };
    let in_record = entry
        .content
        .as_ref()
        .is_none_or(|content| content.extents.is_empty());
    if entry.kind == Kind::Symlink || in_record {
        return get_small(get, remote, entry, target, moved).await;
    }
    let target = Arc::new(target);
    let looking = target.clone();
    if let Some(got) = get.fs.env().blocking(move || looking.is_there()).await? {
        return Ok(got);
    }
    get_large::get(get, remote, entry, &target, moved).await
}

/// Returns `Nothing` if a local file with another time has other bytes, which its checksum may not show.
async fn skip_for(get: &Get, path: &Path, remote: &Address, entry: &Entry) -> Skip {
    if entry.is_file() && get.options.skip == Skip::SameChecksum {
        let (looked, size, mtime_ns) = (path.to_owned(), entry.size, entry.mtime_ns);
        let checksum_in_doubt = move || {
            let found = local::look(&looked).ok()?;
            let is_in_doubt =
                (found.kind, found.size) == (Kind::File, size) && !found.has_time(mtime_ns);
            is_in_doubt.then(|| contents::checksum(&looked).ok())
        };
        // Another checksum saves the download for the comparison.
        if let Some(crc32c) = get.fs.env().blocking(checksum_in_doubt).await
            && !(crc32c == Some(entry.crc32c)
                && Box::pin(are_equal(&get.fs, remote, get.when, path)).await)
        {
            return Skip::Nothing;
        }
    }
    get.options.skip
}

/// Gets the file in one step on a thread that may block.
async fn get_small(
    get: &Get,
    remote: &Address,
    entry: &Entry,
    target: Target,
    moved: &Moved,
) -> Result<Got, Refusal> {
    let bytes = get
        .fs
        .read_content(&remote.to_string(), entry.content.as_ref(), None)?;
    let bytes: Vec<Bytes> = bytes.try_collect().await?;
    let length = bytes.iter().map(|part| part.len() as u64).sum();
    let target = Arc::new(target);
    let making = target.clone();
    let make = move || {
        if let Some(got) = making.is_there()? {
            return Ok(Made::Got(got));
        }
        match making.entry.kind {
            Kind::Symlink => making.make_link().map(Made::Got),
            _ => making.make_file(&bytes).map(Made::Written),
        }
    };
    let got = match get.fs.env().blocking(make).await? {
        Made::Got(got) => got,
        Made::Written(written) => name(get, &target, written).await?,
    };
    moved.add(if got.was_there { 0 } else { length });
    Ok(got)
}

enum Made {
    Got(Got),
    Written(Written),
}
