//! Copies an entry to a target with the rules of HDFS. A directory is merged into an existing one. An existing file
//! is reported, and overwritten only with `-f`.
use super::contents::{dashed, options, refused, whole};
use super::words::Words;
use super::{Complaint, Path, ShellResult, action, complain, generic, go_on};
use dfs_cli::call::Call;
use dfs_cli::quote;
use dfs_cli::walk::Listing;
use dfs_file_commands::copying::Copying;
use dfs_fs::{CopyOptions, is_unfinished};
use dfs_transfer::{Progress, Transfers};
use futures::StreamExt;
use futures::stream;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::sync::Arc;

/// Files of one directory that are checked and copied at the same time, because each costs some round trips.
const FILES_AT_ONCE: usize = 32;

/// The options `-f` and `-p`.
#[derive(Clone, Copy)]
pub(super) struct CopyFlags {
    /// Overwrites existing files.
    pub(super) force: bool,
    /// `put` and `get` also copy times, mode and owner. A copy by reference always has all of them except the time.
    pub(super) keep_attr: bool,
    /// The entry is a part of a directory that is merged into another one.
    is_part: bool,
}

impl CopyFlags {
    /// Takes these options from the front. `tuning` options and the number of threads have no effect here, and a
    /// message says so.
    pub(super) fn take(call: &Call, words: &mut Words, tuning: &[&str]) -> ShellResult<CopyFlags> {
        let mut without_meaning = Vec::new();
        for name in ["t", "q"] {
            let Some(number) = words.option_with_argument(name)? else {
                continue;
            };
            let number = number.to_string_lossy();
            if number.parse::<u32>().is_err() {
                return Err(Complaint::usage(format!("For input string: \"{number}\"")));
            }
            without_meaning.push(format!("-{name}"));
        }
        let mut options = words.options(&[&["f", "p"], tuning].concat())?;
        let has = |option: &str| options.iter().any(|o| o == option);
        let flags = CopyFlags {
            force: has("f"),
            keep_attr: has("p"),
            is_part: false,
        };
        options.retain(|option| tuning.contains(&option.as_str()));
        without_meaning.extend(dashed(&options));
        generic::warn_without_meaning(call, &without_meaning);
        Ok(flags)
    }
}

/// The source and the target.
pub(super) enum Transfer {
    Put(PathBuf, Path),
    Get(Box<Path>, PathBuf),
    Copy(Box<Path>, Path),
}

/// The name of an entry. True if it is a directory.
type Named = (Vec<u8>, bool);

/// Copies an entry. Failures below a directory are reported, and the rest continues.
pub(super) async fn copy_into(
    call: &Call,
    name: &str,
    transfer: Transfer,
    is_directory: bool,
    flags: CopyFlags,
) -> ShellResult {
    let copy = async {
        let copying = Box::pin(transfer.copy(call, name, is_directory, flags));
        match &transfer {
            Transfer::Get(..) => action::carry_out_locally(call, transfer.done(), copying).await,
            Transfer::Put(_, to) | Transfer::Copy(_, to) => {
                action::carry_out(call, &to.place, transfer.done(), copying).await
            }
        }
    };
    match transfer.target_is_directory().await? {
        None => return copy.await,
        Some(true) if is_directory => {}
        Some(false) if is_directory => return Err(Complaint::no_directory(&transfer.shown())),
        Some(false) if flags.force => return copy.await,
        Some(_) => return Err(Complaint::exists(&transfer.shown())),
    }
    let (directories, files): (Vec<Named>, Vec<Named>) = transfer
        .names(call)
        .await?
        .into_iter()
        .filter(|(name, _)| !is_unfinished(name))
        .partition(|named| named.1);
    let flags = CopyFlags {
        is_part: true,
        ..flags
    };
    let one = |(below, is_directory): Named| {
        let below = transfer.join(&below);
        async move { Box::pin(copy_into(call, name, below?, is_directory, flags)).await }
    };
    // Directories are copied one after the other, because each may have as many files again.
    let files = stream::iter(files).map(one).buffered(FILES_AT_ONCE);
    let mut all = std::pin::pin!(files.chain(stream::iter(directories).then(one)));
    while let Some(done) = all.next().await {
        go_on(call, name, done)?;
    }
    Ok(())
}

impl Transfer {
    fn join(&self, name: &[u8]) -> ShellResult<Transfer> {
        let local = |path: &PathBuf| path.join(OsStr::from_bytes(name));
        Ok(match self {
            Transfer::Put(from, to) => Transfer::Put(local(from), to.join(name)?),
            Transfer::Get(from, to) => Transfer::Get(from.join(name)?.into(), local(to)),
            Transfer::Copy(from, to) => Transfer::Copy(from.join(name)?.into(), to.join(name)?),
        })
    }

    /// Returns the target as text.
    fn shown(&self) -> String {
        match self {
            Transfer::Put(_, to) | Transfer::Copy(_, to) => to.shown.clone(),
            Transfer::Get(_, to) => quote::shown(to.as_os_str().as_bytes()),
        }
    }

    /// Returns true if the target is a directory, and `None` if it does not exist.
    async fn target_is_directory(&self) -> ShellResult<Option<bool>> {
        match self {
            Transfer::Put(_, to) | Transfer::Copy(_, to) => {
                Ok(to.find().await?.map(|entry| entry.is_directory()))
            }
            Transfer::Get(_, to) => match to.symlink_metadata() {
                // A link to a directory counts as that directory.
                Ok(there) => Ok(Some(there.is_dir() || to.is_dir())),
                Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
                Err(e) => Err(Complaint::of(format!("`{}': {e}", self.shown()))),
            },
        }
    }

    /// Returns the entries of the source directory, in the order of their names.
    async fn names(&self, call: &Call) -> ShellResult<Vec<Named>> {
        let from = match self {
            Transfer::Get(from, _) | Transfer::Copy(from, _) => {
                let entries = Listing::new(&from.place).all().await?.into_iter();
                let named = entries.map(|entry| (entry.name.to_vec(), entry.is_directory()));
                return Ok(named.collect());
            }
            Transfer::Put(from, _) => from.clone(),
        };
        let shown = quote::shown(from.as_os_str().as_bytes());
        let read = move || {
            let named = |entry: io::Result<std::fs::DirEntry>| {
                let entry = entry?;
                let is_directory = entry.file_type()?.is_dir();
                Ok((entry.file_name().as_bytes().to_vec(), is_directory))
            };
            let names: io::Result<Vec<Named>> = std::fs::read_dir(from)?.map(named).collect();
            names
        };
        let names = call.env.blocking(read).await;
        let mut names = names.map_err(|e| Complaint::of(format!("`{shown}': {e}")))?;
        names.sort();
        Ok(names)
    }

    /// Describes the result, for a message with `would have`.
    fn done(&self) -> String {
        let to = self.shown();
        match self {
            Transfer::Put(..) => format!("put {to}"),
            Transfer::Get(from, _) => format!("got {} to {to}", from.shown),
            Transfer::Copy(from, _) => format!("copied {} to {to}", from.shown),
        }
    }

    /// Copies the entry with everything below it.
    async fn copy(
        &self,
        call: &Call,
        name: &str,
        is_directory: bool,
        flags: CopyFlags,
    ) -> ShellResult {
        let (progress, mut options) = (Arc::new(Progress::default()), options(flags.keep_attr));
        options.create_only = !flags.force;
        match self {
            Transfer::Put(from, to) => {
                let (fs, at) = (&to.place.fs, &to.place.at);
                let put = match flags.is_part {
                    true => Box::pin(fs.put_alone(from, at, options, progress)).await,
                    false => Box::pin(fs.put_tree(from, at, options, progress)).await,
                };
                let put = put.map_err(|refusal| refused(from, &to.shown, &refusal))?;
                whole(call, name, put)
            }
            Transfer::Get(from, to) => {
                let (fs, at, when) = (&from.place.fs, &from.place.at, from.place.when);
                let got = fs.get_tree(at, when, to, options, progress);
                whole(call, name, Box::pin(got).await.map_err(from.refused())?)
            }
            Transfer::Copy(from, to) if is_directory || flags.is_part => {
                copy_tree(call, from, to, flags).await
            }
            Transfer::Copy(from, to) => {
                let (fs, at, when) = (&from.place.fs, &from.place.at, from.place.when);
                let options = CopyOptions {
                    create_only: !flags.force,
                    keep_time: flags.keep_attr,
                };
                let copied = fs.copy_with(at, when, &to.place.at, options).await;
                copied.map(drop).map_err(to.refused())
            }
        }
    }
}

async fn copy_tree(call: &Call, from: &Path, to: &Path, flags: CopyFlags) -> ShellResult {
    let seen = from.stat().await?;
    let copying = Copying {
        call,
        from: &from.place.pinned(seen.lsn),
        keep: flags.keep_attr,
        no_replace: !flags.force,
        jobs: FILES_AT_ONCE,
        tell: |call, failure| complain(call, "cp", &failure.clone().into()),
    };
    if !seen.is_directory() {
        return Ok(Box::pin(copying.copy_beside_others(seen.value, to.place.clone())).await?);
    }
    Ok(Box::pin(copying.copy(&seen, &to.place)).await.map(drop)?)
}
