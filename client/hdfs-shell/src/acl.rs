//! `-getfacl`, `-setfacl`: access control lists.
use super::words::Words;
use super::{Complaint, Path, ShellResult, action, print, resolve};
use dfs_cli::acl::{self, Perms, Spec, for_kind, with_x_decided};
use dfs_cli::call::Call;
use dfs_cli::owner::{IdOf, Names, Unknown, Wanted};
use dfs_fs::v1::{self, AclTag};
use dfs_fs::{Entry, Kind};

/// The only bit beyond rwx that HDFS supports.
const STICKY: u32 = 0o1000;

pub(super) async fn get(call: &Call, mut words: Words) -> ShellResult {
    let recursive = !words.options(&["R"])?.is_empty();
    let paths = [words.path()?];
    let show = |path: Path, entry: Entry| async move {
        let names = call.names(&path.place).await?;
        let block = block(&entry, &path.shown, &names).join("\n");
        print(call, &format!("{block}\n"))
    };
    resolve::each(call, "getfacl", &paths, |path| {
        resolve::below(call, "getfacl", path, recursive, show)
    })
    .await
}

fn block(entry: &Entry, shown: &str, names: &Names) -> Vec<String> {
    let mut lines = vec![
        format!("# file: {shown}"),
        format!("# owner: {}", names.user(entry.uid)),
        format!("# group: {}", names.group(entry.gid)),
    ];
    if entry.mode & STICKY != 0 {
        let letter = if entry.mode & 1 != 0 { 't' } else { 'T' };
        lines.push(format!("# flags: --{letter}"));
    }
    // HDFS stores names, not numbers, and sorts by them.
    let by_name = |mut entries: Vec<v1::AclEntry>| {
        entries.sort_by_cached_key(|entry| (entry.tag, acl::whom(entry, names)));
        entries
    };
    acl::lines_of(&by_name(entry.access_acl()), "", names, &mut lines);
    if let Some(default) = &entry.default_acl {
        let entries = by_name(default.entries.clone());
        acl::lines_of(&entries, "default:", names, &mut lines);
    }
    lines
}

pub(super) async fn set(call: &Call, mut words: Words) -> ShellResult {
    let options = words.options(&["R", "b", "k", "m", "x", "-set"])?;
    let recursive = options.iter().any(|option| option == "R");
    let what: Vec<&str> = options.iter().map(String::as_str).collect();
    let what: Vec<&str> = what.into_iter().filter(|option| *option != "R").collect();
    let [what] = what[..] else {
        let why = match what.is_empty() {
            true => "Expected one of -b, -k, -m, -x or --set options",
            false => "Specified flags contains both remove and modify flags",
        };
        return Err(Complaint::usage(why.into()));
    };
    let missing = |_| Complaint::usage("Missing arguments: <acl_spec> <path>".into());
    let text = &match what {
        "b" | "k" => String::new(),
        _ => words.argument().map_err(missing)?,
    };
    // Checks the syntax before any request, and collects the names.
    let mut typed = Wanted::default();
    change(what, text, &mut |name| Ok(typed.note(name)))?;
    let typed = &typed;
    let unknown = match what {
        "x" => Unknown::Left,
        _ => Unknown::Added,
    };
    let paths = [words.path()?];
    let set = |path: Path, entry: Entry| async move {
        let names = call.names_for(&path.place, typed, unknown).await?;
        let asked = change(what, text, &mut |name| names.id(name))?;
        let asked = with_x_decided(asked, &entry);
        let mut wanted = match recursive {
            true => for_kind(&asked, &entry),
            false => asked,
        };
        if what == "b" {
            // HDFS restores all permissions of the group's own entry, even those that the mask had removed.
            let own = entry.access_acl().into_iter();
            wanted.modify = own.filter(|own| own.tag() == AclTag::GroupObj).collect();
        }
        if wanted == v1::SetAcl::default() || (recursive && entry.kind == Kind::Symlink) {
            return Ok(()); // a default ACL was requested, and this is not a directory
        }
        if !wanted.modify_in_default.is_empty() && !entry.is_directory() {
            let why = "Invalid ACL: only directories may have a default ACL. Path: ";
            return Err(Complaint::of(format!("{why}{}", path.shown)));
        }
        let set = async {
            let set = path.place.fs.set_acl(&path.place.at, wanted).await;
            set.map(drop).map_err(path.refused())
        };
        action::carry_out(
            call,
            &path.place,
            format!("changed the ACL of {}", path.shown),
            set,
        )
        .await
    };
    resolve::each(call, "setfacl", &paths, |path| {
        resolve::below(call, "setfacl", path, recursive, set)
    })
    .await
}

fn change(what: &str, text: &str, id_of: &mut IdOf<'_>) -> ShellResult<v1::SetAcl> {
    let mut spec = |perms| {
        let spec = acl::parse(text, perms, id_of);
        spec.map_err(|why| Complaint::usage(format!("Invalid <aclSpec> : {why}")))
    };
    let nothing = v1::SetAcl::default();
    Ok(match what {
        "b" => v1::SetAcl {
            remove_access: true,
            remove_default: true,
            ..nothing
        },
        "k" => v1::SetAcl {
            remove_default: true,
            ..nothing
        },
        "x" => {
            let Spec { access, default } = spec(Perms::None)?;
            v1::SetAcl {
                remove: access,
                remove_in_default: default,
                ..nothing
            }
        }
        _ => {
            let Spec { access, default } = spec(Perms::Given)?;
            let whole = what == "-set";
            if whole && !access.is_empty() && !is_whole(&access) {
                let why = "Invalid ACL: the user, group and other entries are required.";
                return Err(Complaint::of(why.into()));
            }
            v1::SetAcl {
                remove_access: whole && !access.is_empty(),
                remove_default: whole && !default.is_empty(),
                modify: access,
                modify_in_default: default,
                ..nothing
            }
        }
    })
}

fn is_whole(access: &[v1::AclEntry]) -> bool {
    let has = |tag| access.iter().any(|entry| entry.tag() == tag);
    [AclTag::UserObj, AclTag::GroupObj, AclTag::Other]
        .into_iter()
        .all(has)
}
