//! Reads a stream without writing, so that people can examine the directory of a stopped process.

use std::sync::Arc;

use dfs_env::Disk;
use dfs_keys::KeyRing;
use parking_lot::RwLock;

use crate::file::find;
use crate::reader::{Reader, Stream};
use crate::recover::{OldStream, OpenError, Report};
use crate::{Options, Position};

/// Finds the stream in directory `dir` of a disk as [`crate::open`] would, and changes nothing.
///
/// # Errors
/// The same as for [`crate::open`], except that a full disk is no error.
pub async fn look(
    disk: &dyn Disk,
    dir: &str,
    keys: Option<KeyRing>,
) -> Result<(Reader, Report), OpenError> {
    let options = Options {
        keys,
        ..Options::default()
    };
    let old = OldStream::of(find(disk, dir).await?.live, &options).await?;
    let end = old.rewrite_to();
    let report = old.report(end);
    let kept_from = report.start.0;
    let mut segments = old.closed;
    segments.extend(old.newest.map(|(newest, _)| newest));
    let stream = Stream {
        segments: segments.into_iter().map(Arc::new).collect(),
        kept_from,
        end,
        keys: options.keys.clone(),
    };
    let reader = Reader {
        stream: Arc::new(RwLock::new(stream)),
        entry_bytes_max: options.entry_bytes_max(),
    };
    debug_assert_eq!(report.end, Position(end));
    Ok((reader, report))
}
