//! Finds the paths that the words of a command mean, and runs an action for each.
use super::location::Location;
use super::{Complaint, Path, ShellResult, authority, go_on, local_path, uri};
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::quote;
use dfs_fs::{Entry, When};
use futures::TryStreamExt;
use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};

/// Returns the paths that a word means, in the order of their names. Fails if there is none.
pub(super) async fn paths(call: &Call, word: &OsString) -> ShellResult<Vec<Path>> {
    let locations = locations(call, word).await?;
    locations.into_iter().map(Location::in_cluster).collect()
}

/// Does the same for a word that may also mean files of this machine.
pub(super) async fn locations(call: &Call, word: &OsString) -> ShellResult<Vec<Location>> {
    locations_at(call, word, "").await
}

/// Returns the paths that a word means now, whichever moment `--at` names.
pub(super) async fn present_paths(call: &Call, word: &OsString) -> ShellResult<Vec<Path>> {
    let mut paths = Vec::new();
    for location in locations_at(call, word, "@head").await? {
        let mut path = location.in_cluster()?;
        path.place.typed.moment = None;
        paths.push(path);
    }
    Ok(paths)
}

/// `moment` is added to the address.
async fn locations_at(call: &Call, word: &OsString, moment: &str) -> ShellResult<Vec<Location>> {
    if let Some(path) = uri::local_path(word.as_bytes())? {
        let found = local_path::meant(call, word.as_bytes(), path).await?;
        return Ok(found.into_iter().map(Location::Local).collect());
    }
    let shown = uri::shown(word.as_bytes());
    let mut argument = OsString::from_vec(address(call, word.as_bytes())?);
    argument.push(moment);
    // An unknown cluster or profile must not be reported as a missing file.
    call.place(&argument).await?;
    let meant = call.meant_in_hdfs(&argument).await;
    let meant = match meant {
        Err(failure) if failure.exit == Exit::NotFound => {
            return Err(Complaint::absent(&shown));
        }
        meant => meant?,
    };
    let mut locations = Vec::with_capacity(meant.len());
    for found in meant {
        let place = call.place(&found).await?;
        let shown = match found == argument {
            true => shown.clone(),
            false => uri::shown_found(word.as_bytes(), place.at.path()),
        };
        locations.push(Location::Cluster(Path { shown, place }));
    }
    Ok(locations)
}

/// Returns the address as other commands accept it, with the profile of the cluster that the word names.
pub(super) fn address(call: &Call, word: &[u8]) -> ShellResult<Vec<u8>> {
    let path = uri::address_of(word)?;
    let profile = match uri::authority_of(word) {
        Some(authority) => authority::profile_of(call, authority)?,
        None => None,
    };
    Ok(match profile {
        Some(profile) => [authority::prefix(&profile), path].concat(),
        None => path,
    })
}

/// Runs `one` for everything that the words mean. Reports failures, and continues with the rest.
pub(super) async fn each<F: Future<Output = ShellResult>>(
    call: &Call,
    name: &str,
    words: &[OsString],
    one: impl Fn(Path) -> F,
) -> ShellResult {
    let one = &one;
    let in_cluster = |location: Location| async move {
        let mut path = location.in_cluster()?;
        if super::changes_files(name) {
            path = path.up_to_date();
        }
        one(path).await
    };
    each_location(call, name, words, in_cluster).await
}

/// Does the same, also for files of this machine.
pub(super) async fn each_location<F: Future<Output = ShellResult>>(
    call: &Call,
    name: &str,
    words: &[OsString],
    one: impl Fn(Location) -> F,
) -> ShellResult {
    for word in words {
        let locations = match locations(call, word).await {
            Ok(locations) => locations,
            Err(complaint) => {
                go_on(call, name, Err(complaint))?;
                continue;
            }
        };
        for location in locations {
            go_on(call, name, one(location).await)?;
        }
    }
    Ok(())
}

/// Runs `one` for a path. With `-R`, also for everything below it, and for a directory before its entries.
pub(super) async fn below<F: Future<Output = ShellResult>>(
    call: &Call,
    name: &str,
    path: Path,
    recursive: bool,
    one: impl Fn(Path, Entry) -> F,
) -> ShellResult {
    let seen = path.stat().await?;
    let (lsn, is_directory) = (seen.lsn, seen.is_directory());
    one(path.clone(), seen.value).await?;
    if !recursive || !is_directory {
        return Ok(());
    }
    let top = Box::pin(path.place.fixed(When::Lsn(lsn))).await?;
    let above = top.at.path().len();
    let mut walk = top.fs.walk_deep(&top.at, When::Lsn(lsn), usize::MAX);
    while let Some(reached) = walk.try_next().await.map_err(path.refused())? {
        let (whole, found) = (reached.shared_path(), reached.walked);
        let relative = quote::shown(&whole[above..]);
        let below = Path {
            shown: uri::shown_below(&path.shown, relative.trim_matches('/')),
            place: top.found_at(found.address, &whole),
        };
        go_on(call, name, one(below, found.entry).await)?;
    }
    Ok(())
}
