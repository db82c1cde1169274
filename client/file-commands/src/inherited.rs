//! Shows settings that directories inherit, and how files were stored under them: for `ec get` and `compress get`.
use dfs_cli::failure::Outcome;
use dfs_cli::quote;
use dfs_cli::{Call, ResolvedAddress};
use serde_json::Value;
use std::ffi::OsString;

/// How one file is stored, or how new files below a directory will be.
pub(crate) struct Description {
    pub(crate) lsn: u64,
    pub(crate) fields: Value,
    pub(crate) line: String,
}

/// Prints a description for each entry. If there may be several, each line begins with its path.
pub(crate) async fn show(
    call: &Call,
    kind: &str,
    paths: &[OsString],
    of_file: impl AsyncFn(&ResolvedAddress) -> Outcome<Description>,
    of_directory: impl AsyncFn(&ResolvedAddress) -> Outcome<Description>,
) -> Outcome {
    let (paths, several) = call.several(paths).await?;
    let one = async |path| {
        let place = call.place(path).await?;
        let description = match place.fs.stat(&place.at, place.when).await? {
            seen if seen.value.is_file() => of_file(&place.pinned(seen.lsn)).await?,
            _ => of_directory(&place).await?,
        };
        let (name, line) = (place.typed.name_of(place.at.path()), description.line);
        let line = match several {
            true => format!("{}  {line}", place.typed),
            false => line,
        };
        call.output
            .data(kind, description.lsn, description.fields, &name, &line)
    };
    call.each(&paths, one).await
}

/// Adds the directory that has the setting, which is this many levels above `place`. Returns the line for `name`.
pub(crate) fn set_on(
    place: &ResolvedAddress,
    above: u32,
    name: &str,
    fields: &mut Value,
) -> String {
    let from = (0..above).try_fold(place.at.clone(), |at, _| at.parent());
    let from = quote::shown(&[b"/", from.unwrap_or_default().path()].concat());
    let line = match above {
        0 => name.to_owned(),
        _ => format!("{name}  (set on {from})"),
    };
    fields["set_on"] = from.into();
    line
}
