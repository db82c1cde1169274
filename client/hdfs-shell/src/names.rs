//! `-mkdir`, `-rm`, `-rmdir`, `-mv`, `-cp`, `-truncate`, `-chmod`, `-chown`, `-chgrp`: change names and attributes.
use super::authority::refuse_two_clusters;
use super::contents::{get_all, put_one};
use super::copy_into::{CopyFlags, Transfer, copy_into};
use super::location::Location;
use super::words::Words;
use super::{Complaint, Path, ShellResult, action, complain, go_on, resolve, uri};
use dfs_cli::ask;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures::parse_bytes;
use dfs_cli::owner::{Owner, OwnerIds, Unknown};
use dfs_cli::quote;
use dfs_cli::{Call, ResolvedAddress, say};
use dfs_file_commands::attributes::{self, Below};
use dfs_file_commands::ended_streams::warn_after;
use dfs_file_commands::local::Local;
use dfs_file_commands::mode::Mode;
use dfs_file_commands::safeguard::Copies;
use dfs_fs::{AttrChange, Entry, When};
use futures::lock::Mutex;
use std::cell::Cell;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

/// With `-safely`, directories with more entries than this need a confirmation. This is the default of HDFS.
const ASK_ABOVE_ENTRIES: u64 = 100;

pub(super) async fn mkdir(call: &Call, mut words: Words) -> ShellResult {
    let options = words.options(&["p"])?;
    let parents = !options.is_empty();
    let (paths, is_first) = (words.paths()?, &Cell::new(true));
    resolve::each(call, "mkdir", &paths, |path| async move {
        make(call, &path, parents, is_first).await
    })
    .await
}

async fn make(call: &Call, path: &Path, parents: bool, is_first: &Cell<bool>) -> ShellResult {
    match path.find().await? {
        Some(there) if !there.is_directory() => Err(Complaint::no_directory(&path.shown)),
        Some(_) if parents => Ok(()),
        Some(_) => Err(Complaint::exists(&path.shown)),
        None => {
            let made = async {
                let made = path.place.fs.mkdir(&path.place.at, None, parents).await;
                made.map(drop).map_err(path.refused())
            };
            action::plan_first_or_carry_out(
                call,
                is_first,
                &path.place,
                format!("made {}", path.shown),
                made,
            )
            .await
        }
    }
}

pub(super) async fn rm(call: &Call, name: &str, mut words: Words) -> ShellResult {
    let options = words.options(&["r", "R", "f", "skipTrash", "safely"])?;
    let has = |option: &str| options.iter().any(|o| o == option);
    let removal = Removal {
        recursive: has("r") || has("R") || name == "rmr",
        safely: has("safely"),
    };
    for word in words.paths()? {
        let paths = match resolve::paths(call, &word).await {
            Err(complaint) if complaint.absent && has("f") => continue,
            paths => paths,
        };
        let paths = match paths {
            Ok(paths) => paths,
            Err(complaint) => {
                go_on(call, name, Err(complaint))?;
                continue;
            }
        };
        for path in paths.into_iter().map(Path::up_to_date) {
            match path.find().await {
                Ok(None) if has("f") => {}
                _ => {
                    let removed = remove(call, &path, removal).await;
                    go_on(call, name, removed)?;
                }
            }
        }
    }
    Ok(())
}

#[derive(Clone, Copy)]
struct Removal {
    recursive: bool,
    /// The removal of a directory may need a confirmation.
    safely: bool,
}

async fn remove(call: &Call, path: &Path, removal: Removal) -> ShellResult {
    let Removal { recursive, safely } = removal;
    let is_directory = path.stat().await?.is_directory();
    if is_directory && !recursive {
        return Err(Complaint::of(format!("`{}': Is a directory", path.shown)));
    }
    let remove = async {
        if safely && is_directory && !call.options.yes && !call.options.dry_run {
            confirm(path).await?;
        }
        let removed = path.place.fs.remove(&path.place.at, recursive).await;
        removed.map_err(path.refused())?;
        action::confirm(call, &format!("Deleted {}", path.shown))
    };
    let removing =
        action::plan_or_carry_out(call, &path.place, format!("removed {}", path.shown), remove);
    warn_after(call, &path.place, is_directory, Box::pin(removing)).await
}

/// # Errors
/// If many entries would be removed and the user has not confirmed it.
async fn confirm(path: &Path) -> ShellResult {
    let usage = Location::Cluster(path.clone()).usage().await?;
    let below = usage.files + usage.symlinks + usage.directories - 1;
    if below <= ASK_ABOVE_ENTRIES {
        return Ok(());
    }
    let question = format!("Proceed deleting {below} files?");
    ask::confirm(&question, false).map_err(|refused| {
        say(&format!("{question} {}. {}", refused.why, refused.advice));
        Complaint::of("Delete aborted at user request.".into())
    })
}

pub(super) async fn rmdir(call: &Call, mut words: Words) -> ShellResult {
    const IGNORE: &str = "-ignore-fail-on-non-empty";
    let ignore = !words.options(&[IGNORE])?.is_empty();
    let (paths, is_first) = (words.paths()?, &Cell::new(true));
    resolve::each(call, "rmdir", &paths, |path| async move {
        let seen = path.stat().await?;
        if !seen.is_directory() {
            return Err(Complaint::of(format!(
                "`{}': Is not a directory",
                path.shown
            )));
        }
        if seen.children > 0 && ignore {
            return Ok(());
        }
        let remove = async {
            let removed = path.place.fs.remove(&path.place.at, false).await;
            removed.map(drop).map_err(path.refused())
        };
        let removing = action::plan_first_or_carry_out(
            call,
            is_first,
            &path.place,
            format!("removed {}", path.shown),
            remove,
        );
        warn_after(call, &path.place, true, Box::pin(removing)).await
    })
    .await
}

/// # Errors
/// If a pattern matches more than one entry.
pub(super) async fn one(call: &Call, word: &OsString) -> ShellResult<Path> {
    only(word, resolve::paths(call, word).await?)
}

fn only(word: &OsString, mut meant: Vec<Path>) -> ShellResult<Path> {
    let one = meant.pop().filter(|_| meant.is_empty());
    one.ok_or_else(|| {
        let shown = quote::shown(word.as_bytes());
        Complaint::of(format!("`{shown}': Too many matches"))
    })
}

/// The target of copies or moves.
pub(super) struct Target {
    pub(super) path: Path,
    /// The sources go into this directory. Otherwise the path is the new name of a single source.
    is_directory: bool,
}

impl Target {
    /// Returns the new path of a source with this name.
    pub(super) fn path_of(&self, name: &[u8]) -> ShellResult<Path> {
        match self.is_directory {
            true => self.path.join(name),
            false => Ok(self.path.clone()),
        }
    }
}

/// Finds the target. One with a slash at its end must be a directory, and a pattern must match exactly one entry.
pub(super) async fn target(call: &Call, word: &OsString, several: bool) -> ShellResult<Target> {
    // `--at` is the moment of the sources.
    let path = match call.options.asks_for_past() {
        true => only(word, resolve::present_paths(call, word).await?)?,
        false => one(call, word).await?,
    };
    let path = path.up_to_date();
    let must_be_directory = several || path.place.typed.directory;
    let is_directory = match path.find().await? {
        Some(entry) if entry.is_directory() => true,
        Some(_) if must_be_directory => {
            let (path, seen) = path.followed().await?;
            if !seen.is_directory() {
                return Err(Complaint::no_directory(&path.shown));
            }
            return Ok(Target {
                path,
                is_directory: true,
            });
        }
        None if must_be_directory => return Err(Complaint::absent(&path.shown)),
        _ => false,
    };
    Ok(Target { path, is_directory })
}

/// Returns true if the sources may be more than one entry, because a pattern may match many. A missing source is
/// reported later, when it is copied.
pub(super) async fn several(call: &Call, sources: &[OsString]) -> ShellResult<bool> {
    let [one] = sources else {
        return Ok(sources.len() > 1);
    };
    match resolve::locations(call, one).await {
        Err(complaint) if complaint.absent => Ok(false),
        meant => Ok(meant?.len() > 1),
    }
}

pub(super) async fn mv(call: &Call, mut words: Words) -> ShellResult {
    words.options(&[])?;
    let (sources, last) = words.paths_and_target()?;
    let several = several(call, &sources).await?;
    let target = &target(call, &last, several).await?;
    resolve::each(call, "mv", &sources, |from| async move {
        let to = target.path_of(from.place.at.name().unwrap_or_default())?;
        refuse_two_clusters(call, &from, &to).await?;
        let is_directory = from.stat().await?.is_directory();
        let rename = async {
            let (fs, at) = (&from.place.fs, &from.place.at);
            let moved = fs.rename(at, &to.place.at, true).await;
            moved.map(drop).map_err(to.refused())
        };
        let moved = format!("moved {} to {}", from.shown, to.shown);
        let moving = action::plan_or_carry_out(call, &from.place, moved, rename);
        warn_after(call, &from.place, is_directory, Box::pin(moving)).await
    })
    .await
}

pub(super) async fn cp(call: &Call, mut words: Words) -> ShellResult {
    let kept = words.kept();
    // The other attributes of a file are always copied. `-p` adds those of directories.
    let keep_time = kept.is_some_and(|letters| letters.is_empty() || letters.contains('t'));
    let mut how = CopyFlags::take(call, &mut words, &["d"])?;
    how.keep_attr |= keep_time;
    let (sources, last) = words.paths_and_target()?;
    if let Some(target) = uri::local_path(last.as_bytes())? {
        return get_all(call, "cp", &sources, &Local::Path(target), how).await;
    }
    let several = several(call, &sources).await?;
    let target = &target(call, &last, several).await?;
    let copies = Mutex::new(Copies::new(call));
    let shared = &copies;
    resolve::each_location(call, "cp", &sources, |location| async move {
        match location {
            Location::Cluster(from) => Box::pin(copy(call, from, target, how, shared)).await,
            Location::Local(from) => put_one(call, "cp", from.path.as_os_str(), target, how).await,
        }
    })
    .await?;
    Ok(copies.into_inner().end(&target.path.place.fs).await?)
}

/// The symlinks on the way to a directory of the past may lead elsewhere by now, so only its path counts.
async fn is_inside(to: &ResolvedAddress, from: &ResolvedAddress) -> Outcome<bool> {
    Ok(match from.when {
        When::Head => to.fs.is_inside(&to.at, &from.at).await?,
        _ => from.at.contains(&to.at),
    })
}

async fn copy(
    call: &Call,
    from: Path,
    target: &Target,
    how: CopyFlags,
    copies: &Mutex<Copies<'_>>,
) -> ShellResult {
    let to = target.path_of(from.place.at.name().unwrap_or_default())?;
    refuse_two_clusters(call, &from, &to).await?;
    let (from, seen) = from.followed().await?;
    if seen.is_directory() && is_inside(&to.place, &from.place).await? {
        let why = format!(
            "Cannot copy a directory to its subdirectory: `{}'",
            to.shown
        );
        return Err(Complaint::of(why));
    }
    let (mut copies, is_directory) = (copies.lock().await, seen.is_directory());
    if how.force && (target.is_directory || is_directory) {
        copies.begin(&from.place, &to.place, is_directory).await?;
    }
    let transfer = Transfer::Copy(from.into(), to);
    let copied = copy_into(call, "cp", transfer, is_directory, how).await;
    // A copy that has failed may have changed something too. `Copies::end` counts the failures.
    copies.count(1, 0);
    copied
}

pub(super) async fn truncate(call: &Call, mut words: Words) -> ShellResult {
    words.options(&["w"])?;
    let length = parse_bytes(&words.argument()?).map_err(Complaint::usage)?;
    let paths = words.paths()?;
    resolve::each(call, "truncate", &paths, |path| async move {
        let (size, shown) = (path.followed().await?.1.size, &path.shown);
        if length > size {
            let why = "Cannot truncate to a larger file size. Current size:";
            let why = format!("{why} {size}, truncate size: {length}.");
            return Err(Complaint::usage(why));
        }
        let cut = async {
            let cut = path.place.fs.truncate(&path.place.at, length).await;
            cut.map_err(path.refused())?;
            action::confirm(call, &format!("Truncated {shown} to length: {length}"))
        };
        action::plan_or_carry_out(
            call,
            &path.place,
            format!("truncated {shown} to length: {length}"),
            cut,
        )
        .await
    })
    .await
}

/// The change that `-chmod`, `-chown` or `-chgrp` makes.
enum Change {
    Mode(Mode),
    Owner(Owner),
}

impl Change {
    fn parse(name: &str, text: &str) -> Result<Change, String> {
        Ok(match name {
            "chmod" => Change::Mode(text.parse()?),
            "chown" => Change::Owner(text.parse()?),
            _ => Change::Owner(Owner {
                user: None,
                group: Some(text.to_owned()),
            }),
        })
    }

    fn what(&self) -> &'static str {
        match self {
            Change::Mode(_) => "mode",
            Change::Owner(owner) if owner.user.is_none() => "group",
            Change::Owner(_) => "owner",
        }
    }

    /// Returns the numbers of the new owner in the cluster of this path.
    async fn ids(&self, call: &Call, path: &Path) -> ShellResult<OwnerIds> {
        let Change::Owner(owner) = self else {
            return Ok(OwnerIds::default());
        };
        let typed = owner.wanted();
        let names = call.names_for(&path.place, &typed, Unknown::Added).await?;
        owner.ids(&names).map_err(Complaint::usage)
    }

    fn of(&self, entry: &Entry, owner: OwnerIds) -> AttrChange {
        match self {
            Change::Mode(mode) => AttrChange::mode(mode.apply(entry.mode, entry.is_directory())),
            Change::Owner(_) => AttrChange {
                uid: owner.uid,
                gid: owner.gid,
                ..AttrChange::default()
            },
        }
    }
}

pub(super) async fn change(call: &Call, name: &str, mut words: Words) -> ShellResult {
    // A mode may look like an option: -w.
    let recursive = words.first_is(|word| word == "-R") && !words.options(&["R"])?.is_empty();
    let change = &Change::parse(name, &words.argument()?).map_err(Complaint::usage)?;
    let paths = words.paths()?;
    let (below, also) = match recursive {
        true => (Below::AllButSymlinks, " and all below it"),
        false => (Below::Nothing, ""),
    };
    resolve::each(call, name, &paths, |path| async move {
        // As in the shell, `-chown -R` of a link gives nobody the tree to which it leads.
        let (path, seen) = match change {
            Change::Owner(_) if recursive => (path.clone(), path.stat().await?),
            _ => path.followed().await?,
        };
        let owner = change.ids(call, &path).await?;
        let wanted = |entry: &Entry| change.of(entry, owner);
        let set = async {
            let report = |failure: Failure| complain(call, name, &Complaint::from(failure));
            attributes::change(call, &path.place, &seen, below, wanted, report).await?;
            Ok(())
        };
        let changed = format!("changed the {} of {}{also}", change.what(), path.shown);
        action::carry_out(call, &path.place, changed, set).await
    })
    .await
}
