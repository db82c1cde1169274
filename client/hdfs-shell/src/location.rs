//! A source or a target, in a cluster or on this machine (`file:///a`). Commands that read accept both.
use super::local_path::LocalPath;
use super::{Complaint, Path, ShellResult, uri};
use bytes::Bytes;
use dfs_cli::call::Call;
use dfs_cli::owner::Names;
use dfs_cli::quote;
use dfs_cli::walk::Listing;
use dfs_fs::{Entry, Refusal, Usage};
use futures::stream::{BoxStream, StreamExt, TryStreamExt};
use std::ops::Range;
use std::sync::Arc;

/// The contents of a file, as they arrive.
pub(super) type Parts = BoxStream<'static, ShellResult<Bytes>>;

#[derive(Clone)]
#[allow(clippy::large_enum_variant, reason = "a command has only a few")]
pub(super) enum Location {
    Cluster(Path),
    Local(LocalPath),
}

impl Location {
    pub(super) fn shown(&self) -> &str {
        match self {
            Location::Cluster(path) => &path.shown,
            Location::Local(local) => &local.shown,
        }
    }

    /// # Errors
    /// If it is a file of this machine. The shell has its own commands for those.
    pub(super) fn in_cluster(self) -> ShellResult<Path> {
        match self {
            Location::Cluster(path) => Ok(path),
            Location::Local(local) => {
                let shown = &local.shown;
                let why = format!("`{shown}': is on this machine: use the command of the shell");
                Err(Complaint::of(why))
            }
        }
    }

    pub(super) async fn stat(&self) -> ShellResult<Entry> {
        match self {
            Location::Cluster(path) => Ok(path.stat().await?.value),
            Location::Local(local) => local.stat().await,
        }
    }

    /// Like `stat`, but for a symlink it returns the entry to which that leads. A local one must lead somewhere.
    pub(super) async fn followed(self) -> ShellResult<(Location, Entry)> {
        let Location::Cluster(path) = self else {
            return self.pinned().await;
        };
        let (path, seen) = path.followed().await?;
        Ok((Location::Cluster(path), seen.value))
    }

    /// Returns the names with which owners are shown here.
    pub(super) async fn names(&self, call: &Call) -> ShellResult<Arc<Names>> {
        match self {
            Location::Cluster(path) => Ok(call.names(&path.place).await?),
            Location::Local(_) => Ok(Arc::default()),
        }
    }

    /// Like `stat`, and fixes the moment, so that the contents of a directory are read at the same one.
    pub(super) async fn pinned(self) -> ShellResult<(Location, Entry)> {
        let Location::Cluster(path) = self else {
            let entry = self.stat().await?;
            return Ok((self, entry));
        };
        let seen = path.stat().await?;
        let place = path.place.pinned(seen.lsn);
        Ok((Location::Cluster(Path { place, ..path }), seen.value))
    }

    /// Returns the entries of a directory, in the order of their names.
    pub(super) async fn list(&self) -> ShellResult<Vec<Entry>> {
        match self {
            Location::Cluster(path) => Ok(Listing::new(&path.place).all().await?),
            Location::Local(local) => local.list().await,
        }
    }

    /// Does the same, with the extents of files in [`Entry::content`].
    pub(super) async fn list_with_extents(&self) -> ShellResult<Vec<Entry>> {
        let Location::Cluster(path) = self else {
            return self.list().await;
        };
        let place = &path.place;
        let walk = place.fs.walk_deep_with_extents(&place.at, place.when, 1);
        let entries = walk.map_ok(|it| it.walked.entry).try_collect();
        let mut entries: Vec<Entry> = entries.await.map_err(path.refused())?;
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    /// Returns the location of an entry of this directory.
    pub(super) fn join(&self, entry: &Entry) -> ShellResult<Location> {
        Ok(match self {
            Location::Cluster(path) => Location::Cluster(Path {
                shown: uri::shown_below(&path.shown, &quote::shown(&entry.name)),
                place: path.place.join_entry(entry)?,
            }),
            Location::Local(local) => Location::Local(local.join(&entry.name)),
        })
    }

    pub(super) fn name(&self) -> &[u8] {
        match self {
            Location::Cluster(path) => path.place.at.name().unwrap_or_default(),
            Location::Local(local) => local.name(),
        }
    }

    pub(super) async fn usage(&self) -> ShellResult<Usage> {
        match self {
            Location::Cluster(path) => {
                let usage = path.place.fs.du(&path.place.at, path.place.when).await;
                Ok(usage.map_err(path.refused())?.value)
            }
            Location::Local(local) => local.usage().await,
        }
    }

    /// Returns a file, or the file to which a link leads, and its size. The moment is fixed.
    pub(super) async fn file(self) -> ShellResult<(Location, u64)> {
        let (end, is_file, size) = match self {
            Location::Cluster(path) => {
                let place = &path.place;
                let found = place.fs.follow_links(&place.at, place.when).await;
                let (_, seen) = found.map_err(path.refused())?;
                let place = place.pinned(seen.lsn);
                let (is_file, size) = (seen.is_file(), seen.size);
                (Location::Cluster(Path { place, ..path }), is_file, size)
            }
            Location::Local(local) => {
                let entry = local.stat().await?;
                (Location::Local(local), !entry.is_directory(), entry.size)
            }
        };
        match is_file {
            true => Ok((end, size)),
            false => Err(Complaint::of(format!("`{}': Is a directory", end.shown()))),
        }
    }

    /// Returns the contents of a file, or a range of them.
    pub(super) async fn read(&self, range: Option<Range<u64>>) -> ShellResult<Parts> {
        match self {
            Location::Cluster(path) => {
                let place = &path.place;
                let reading = place.fs.read(&place.at, place.when, range).await;
                let bytes = reading.map_err(path.refused())?.bytes;
                let shown = path.shown.clone();
                let refused = move |refusal: Refusal| super::complaint(&shown, &refusal);
                Ok(bytes.map(move |part| part.map_err(&refused)).boxed())
            }
            Location::Local(local) => local.read(range).await,
        }
    }
}
