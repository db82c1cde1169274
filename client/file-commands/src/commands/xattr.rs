//! `dfsctl xattr list|get|set|remove`: shows and changes extended attributes of an entry.
use clap::Subcommand;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::json;
use dfs_cli::quote;
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Seen, v1};
use serde_json::json;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::slice;

const BOUNDS: &str = "Names begin with `user.` and have at most 255 bytes. All names and values of an entry together have at most \
     64 KiB, without the longest name. Hard links of a file share its attributes. mv and cp keep them; put, get and sync copy them with --xattrs.";

const EXAMPLES: &str = "

Examples:
  dfsctl xattr set /demo/a.txt user.origin=camera
  dfsctl xattr list /demo/a.txt";

#[derive(Subcommand, Debug)]
#[command(after_help = [BOUNDS, EXAMPLES].concat())]
pub enum Args {
    /// List the attributes of an entry
    List(List),
    /// Print the value of an attribute
    Get(Get),
    /// Set attributes, all of them or none
    Set(Set),
    /// Remove attributes, all of them or none
    Remove(Remove),
}

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl xattr list /demo/a.txt\n  dfsctl xattr list /demo/a.txt@-1h -o json"
)]
pub struct List {
    /// A file or directory, such as /demo/a.txt
    #[arg(value_name = "ADDRESS")]
    path: OsString,
}

#[derive(clap::Args, Debug)]
#[command(
    after_help = "The value is printed without any change, even if it is binary.\n\nExamples:\n  dfsctl xattr get /demo/a.txt user.origin\n  dfsctl xattr get /demo/a.txt@-1h user.origin > value"
)]
pub struct Get {
    /// A file or directory, such as /demo/a.txt
    #[arg(value_name = "ADDRESS")]
    path: OsString,
    /// Name of the attribute, such as user.origin
    #[arg(value_name = "NAME")]
    name: OsString,
}

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl xattr set /demo/a.txt user.origin=camera user.rating=5\n  dfsctl xattr set --if-lsn 1219 /demo/a.txt user.rating=4"
)]
pub struct Set {
    /// A file or directory, such as /demo/a.txt
    #[arg(value_name = "ADDRESS")]
    path: OsString,
    /// Attributes with their values, such as user.origin=camera
    #[arg(required = true, value_name = "NAME=VALUE")]
    pairs: Vec<OsString>,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:\n  dfsctl xattr remove /demo/a.txt user.rating")]
pub struct Remove {
    /// A file or directory, such as /demo/a.txt
    #[arg(value_name = "ADDRESS")]
    path: OsString,
    /// Names of the attributes, such as user.origin
    #[arg(required = true, value_name = "NAME")]
    names: Vec<OsString>,
}

impl Args {
    /// Returns the verb after `cannot` in errors.
    pub(crate) fn verb(&self) -> &'static str {
        match self {
            Args::List(_) | Args::Get(_) => "look at",
            Args::Set(_) | Args::Remove(_) => "change",
        }
    }
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::List(args) => list(call, &args).await,
        Args::Get(args) => get(call, &args).await,
        Args::Set(args) => set(call, args).await,
        Args::Remove(args) => remove(call, args).await,
    }
}

async fn read(call: &Call, path: &OsStr) -> Outcome<(ResolvedAddress, Seen<dfs_fs::Entry>)> {
    let place = call.place(path).await?;
    let seen = place.fs.stat_with_xattrs(&place.at, place.when).await?;
    Ok((place, seen))
}

async fn list(call: &Call, args: &List) -> Outcome {
    let (paths, several) = call.several(slice::from_ref(&args.path)).await?;
    call.each(&paths, |path| list_one(call, path, several))
        .await
}

/// Prints the attributes of an entry. If there may be several entries, each line begins with the path.
async fn list_one(call: &Call, path: &OsStr, several: bool) -> Outcome {
    let (place, seen) = read(call, path).await?;
    let mut fields = json::at_path(place.at.path());
    fields["xattrs"] = seen.xattrs.iter().map(json::of_xattr).collect();
    let line = |xattr: &v1::Xattr| {
        let before = match several {
            true => format!("{}  ", place.typed),
            false => String::new(),
        };
        let name = quote::shown(&xattr.name);
        format!("{before}{name}={}", quote::shown(&xattr.value))
    };
    let lines: Vec<String> = seen.xattrs.iter().map(line).collect();
    let name = place.typed.name_of(place.at.path());
    if lines.is_empty() && !call.output.is_json() {
        return Ok(());
    }
    call.output
        .data("Xattrs", seen.lsn, fields, &name, &lines.join("\n"))
}

async fn get(call: &Call, args: &Get) -> Outcome {
    let path = call.meant_one(&args.path).await?;
    let (place, seen) = read(call, &path).await?;
    let wanted = args.name.as_bytes();
    let Some(xattr) = seen.xattrs.iter().find(|xattr| xattr.name == wanted) else {
        let what = format!("no attribute {} of {}", quote::shown(wanted), place.typed);
        let why = match seen.xattrs.len() {
            0 => "the entry has no attributes".to_string(),
            n => format!("the entry has {n} other attributes"),
        };
        let advice = "Run dfsctl xattr list to see all attributes of the entry";
        return Err(Failure::new(Exit::NotFound, what, why, advice));
    };
    call.output.raw(&xattr.value)
}

async fn set(call: &Call, args: Set) -> Outcome {
    let mut set = Vec::new();
    for pair in args.pairs {
        let pair = pair.into_vec();
        let Some(at) = pair.iter().position(|byte| *byte == b'=') else {
            let what = format!("no value in `{}`", quote::shown(&pair));
            return Err(Failure::usage(
                what,
                "NAME=VALUE is expected",
                "Write user.NAME=VALUE",
            ));
        };
        set.push(v1::Xattr {
            name: pair[..at].to_vec().into(),
            value: pair[at + 1..].to_vec().into(),
        });
    }
    change(call, &args.path, set, Vec::new()).await
}

async fn remove(call: &Call, args: Remove) -> Outcome {
    let names = args.names.into_iter().map(|name| name.into_vec().into());
    change(call, &args.path, Vec::new(), names.collect()).await
}

async fn change(
    call: &Call,
    path: &OsString,
    set: Vec<v1::Xattr>,
    remove: Vec<bytes::Bytes>,
) -> Outcome {
    let paths = call.meant(slice::from_ref(path)).await?;
    call.each(&paths, |path| change_one(call, path, &set, &remove))
        .await
}

async fn change_one(
    call: &Call,
    path: &OsStr,
    set: &[v1::Xattr],
    remove: &[bytes::Bytes],
) -> Outcome {
    let place = call.target(path).await?;
    let names: Vec<String> = set
        .iter()
        .map(|xattr| quote::shown(&xattr.name))
        .chain(remove.iter().map(|name| quote::shown(name)))
        .collect();
    let did = if remove.is_empty() { "set" } else { "removed" };
    let lsn = place
        .fs
        .set_xattrs(&place.at, set.to_vec(), remove.to_vec())
        .await?
        .lsn;
    call.wrote(Wrote {
        kind: "XattrSet",
        did: &format!("{did} attributes of"),
        place: &place,
        more: format!("  {}", names.join(" ")),
        fields: json!({ "names": names }),
        lsn,
    })
}
