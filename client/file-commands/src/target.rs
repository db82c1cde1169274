//! Finds the target of a copy, a move or a put: the given path itself, or a path inside it.
//!
//! A target with a `/` at its end, or the target of several sources, is a directory to copy into. Any other target is
//! the new name itself, even if a directory stands there. So a command that runs twice does the same both times.
use dfs_cli::address::Address;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Code, Entry, Kind, Refusal, Seen, When};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Display;

/// Splits the arguments into the sources and the target.
pub(crate) fn split(paths: &[OsString]) -> Outcome<(&[OsString], &OsString)> {
    match paths.split_last() {
        Some((target, sources)) if !sources.is_empty() => Ok((sources, target)),
        _ => {
            let why = "a source and a target are needed";
            Err(Failure::usage(
                "too few arguments",
                why,
                "Name the source, and then the target",
            ))
        }
    }
}

/// Refuses several sources with the same last name before anything is done. Each would replace the previous one,
/// which the same command has just made.
pub(crate) fn refuse_same_last_names(sources: &[OsString], target: impl Display) -> Outcome {
    let named = sources.iter().filter_map(|source| {
        let typed = Address::parse(source).ok()?; // the command itself reports the error
        let name = typed.name()?.to_vec();
        let plain = Address {
            directory: false,
            ..typed
        };
        Some((name, plain.to_string()))
    });
    refuse_same_names(named, target)
}

/// Does the same for any sources, given by their last names and the text that errors show. A source that is named
/// twice counts once.
pub(crate) fn refuse_same_names(
    named: impl Iterator<Item = (Vec<u8>, String)>,
    target: impl Display,
) -> Outcome {
    let mut first = BTreeMap::new();
    for (name, source) in named {
        let before = first.entry(name).or_insert_with(|| source.clone());
        if *before != source {
            let what = format!("cannot place both {before} and {source} in {target}");
            let why = "they have the same name: the second would replace the first";
            let advice = "Nothing was done; run one command for each, with different target names";
            return Err(Failure::new(Exit::Conflict, what, why, advice));
        }
    }
    Ok(())
}

/// Refuses a missing target directory for several sources. A directory among them would create it, but files before
/// that directory would fail.
pub(crate) async fn refuse_missing(target: &ResolvedAddress) -> Outcome {
    if target.fs.find(&target.at, When::Head).await?.is_some() {
        return Ok(());
    }
    let typed = &target.typed;
    let advice = format!(
        "Nothing was done; create it first: dfsctl mkdir -p {}",
        typed.for_shell()
    );
    let what = format!("cannot copy several into {typed}");
    let why = "there is no such directory";
    Err(Failure::new(Exit::NotFound, what, why, advice))
}

/// Returns `target`, or the path of `from`'s name in it.
pub(crate) fn at(
    from: &ResolvedAddress,
    target: &ResolvedAddress,
    into: bool,
) -> Outcome<ResolvedAddress> {
    if !into {
        return Ok(target.clone());
    }
    match from.typed.name() {
        Some(name) => target.join(name),
        None => {
            let what = format!("no name for {} in {}", from.typed, target.typed);
            Err(Failure::usage(
                what,
                "the root has no name",
                "Write the new name at the end of the address",
            ))
        }
    }
}

/// Refuses an operation that would need a record in two clusters.
pub(crate) async fn same_cluster(
    call: &Call,
    from: &ResolvedAddress,
    to: &ResolvedAddress,
) -> Outcome {
    if are_in_one_cluster(call, from, to).await? {
        return Ok(());
    }
    let what = format!(
        "the paths {} and {} are in different clusters",
        from.typed, to.typed
    );
    let why = "entries can only be moved or copied within one cluster";
    Err(Failure::usage(
        what,
        why,
        "Copy between clusters with dfsctl sync",
    ))
}

/// Returns whether both are in the same cluster. Two profiles may name the same cluster, and so may a profile and an
/// address without one.
pub(crate) async fn are_in_one_cluster(
    call: &Call,
    from: &ResolvedAddress,
    to: &ResolvedAddress,
) -> Outcome<bool> {
    if from.profile == to.profile {
        return Ok(true);
    }
    let from = call.connections.cluster_of(from.profile.as_deref()).await?;
    let to = call.connections.cluster_of(to.profile.as_deref()).await?;
    Ok(from.id().await? == to.id().await?)
}

/// Reads the current entry for a check before a copy or a move.
pub(crate) async fn found(place: &ResolvedAddress) -> Outcome<Option<Seen<Entry>>> {
    Ok(answered(place.fs.find(&place.at, When::Head).await)?)
}

/// The copy or the move itself reports a final refusal. After an outage, however, it could succeed without the check.
fn answered<T>(found: Result<Option<T>, Refusal>) -> Result<Option<T>, Refusal> {
    match found {
        Err(refusal) if refusal.is_final() => Ok(None),
        found => found,
    }
}

/// Refuses to replace a file by a symlink that leads to it. The symlink would lead to itself, and the file would be
/// lost.
pub(crate) async fn refuse_onto_its_end(
    verb: &str,
    from: &ResolvedAddress,
    entry: &Entry,
    to: &ResolvedAddress,
) -> Outcome {
    if entry.kind != Kind::Symlink {
        return Ok(());
    }
    let Some(there) = found(to).await? else {
        return Ok(());
    };
    let leads = from.fs.leads_to(&from.at, from.when, entry, &there);
    if there.is_directory() || !leads.await? {
        return Ok(());
    }
    let what = format!("cannot {verb} {} to {}", from.typed, to.typed);
    let why = format!(
        "{} is a symlink to it, and would then point to itself",
        from.typed
    );
    Err(Failure::new(
        Exit::Conflict,
        what,
        why,
        "Choose another name; ln -s makes another symlink to the same file",
    ))
}

/// Adds advice to the refusal of a copy or a move. If the target is a directory, the user probably wanted to go into
/// it. If the directory above is missing, it has to be made.
pub(crate) async fn refused(
    from: &ResolvedAddress,
    to: &ResolvedAddress,
    refusal: Refusal,
) -> Failure {
    match refusal.code() {
        Code::NotFound => match missing_above(from, to).await {
            Some(above) => refusal.advice(format!(
                "Create the directory first: dfsctl mkdir -p {}",
                above.for_shell()
            )),
            None => refusal,
        },
        Code::WrongKind | Code::Exists | Code::NotEmpty if !from.at.contains(&to.at) => {
            match to.fs.find(&to.at, When::Head).await {
                Ok(Some(there)) if there.is_directory() => {
                    refusal.advice("End the address with / to use this directory as the target")
                }
                _ => refusal,
            }
        }
        _ => refusal,
    }
    .into()
}

/// Returns the directory above `to` if it is missing. Returns `None` if the source is missing.
async fn missing_above(from: &ResolvedAddress, to: &ResolvedAddress) -> Option<Address> {
    from.fs.find(&from.at, from.when).await.ok()??;
    let path = to.at.path();
    let end = path.iter().rposition(|byte| *byte == b'/')?;
    let above = to.elsewhere(&path[..end]).ok()?;
    let found = above.fs.find(&above.at, When::Head).await;
    matches!(found, Ok(None)).then_some(above.typed)
}

#[cfg(test)]
mod tests {
    use super::{Code, Refusal, answered};

    #[test]
    fn an_outage_does_not_count_as_a_missing_entry() {
        let fails = |code| answered::<()>(Err(Refusal::new(code, "/f", ""))).is_err();
        assert!(fails(Code::TimedOut) && fails(Code::Unavailable) && !fails(Code::WrongKind));
    }
}
