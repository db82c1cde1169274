//! `dfsctl setfacl`: changes the ACL of an entry, and the default ACL for new entries in a directory.
use crate::{attributes, links};
use dfs_cli::acl::{self, Perms, Spec, for_kind, with_x_decided};
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::owner::{IdOf, Unknown, Wanted};
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Kind, When, v1};
use futures::TryStreamExt;
use serde_json::json;
use std::ffi::OsString;

#[derive(clap::Args, Debug)]
#[command(
    group(clap::ArgGroup::new("what").required(true).multiple(true)),
    after_help = "ENTRIES is a list such as u:NAME:rwx,g:NAME:rx. Without a name, u::rwx, g::rwx and \
        o::rwx are the owner, the group and all others, and m::rwx is the mask. An entry that begins with d: \
        belongs to the default ACL of a directory, which new files and directories in it inherit. Unless \
        you give the mask, it is the union of the permissions that it limits. If an ACL has a mask, chmod \
        changes the mask instead of the permissions of the group. X is x only for directories, and for \
        files that are executable already.

Names are looked up as by chown, and stored as numbers. If ADDRESS is a symlink, the ACL of its \
        target is changed. ACLs apply to users who have signed in.

Examples:
  dfsctl setfacl -m u:1000:rwx,g:100:rx /demo/a.txt
  dfsctl setfacl -R -m d:u:1000:rwx,u:1000:rwx /demo
  dfsctl setfacl -x u:1000 /demo/a.txt
  dfsctl setfacl -b /demo/a.txt                        only the mode is left"
)]
pub struct Args {
    /// Add or change entries
    #[arg(short, long, group = "what", value_name = "ENTRIES")]
    modify: Option<String>,
    /// Remove entries, which are written without permissions: u:alice,d:g:dev
    #[arg(short = 'x', long, group = "what", value_name = "ENTRIES")]
    remove: Option<String>,
    /// Remove the whole ACL and the default ACL; only the mode is left
    #[arg(short = 'b', long, group = "what")]
    remove_all: bool,
    /// Remove the default ACL
    #[arg(short = 'k', long, group = "what")]
    remove_default: bool,
    /// Replace all entries; u::, g:: and o:: are required
    #[arg(long, group = "what", value_name = "ENTRIES", conflicts_with_all = ["modify", "remove", "remove_all"])]
    set: Option<String>,
    /// Also change everything below a directory, except symlinks; only directories get default entries
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Files or directories, such as /demo/a.txt
    #[arg(required = true, value_name = "ADDRESS")]
    paths: Vec<OsString>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    // Checks the syntax before any request, and collects the names.
    let (mut all, mut given) = (Wanted::default(), Wanted::default());
    change_of(&args, &mut |name| Ok(all.note(name)))?;
    for text in [&args.modify, &args.set] {
        spec(text, Perms::Given, &mut |name| Ok(given.note(name)))?;
    }
    let paths = call.meant(&args.paths).await?;
    let named = Named { all, given };
    call.each(&paths, |path| set(call, path, &args, &named))
        .await
}

/// The names in the entries.
struct Named {
    all: Wanted,
    /// The names that get permissions. The cluster adds them if it lacks them.
    given: Wanted,
}

fn spec(text: &Option<String>, perms: Perms, id_of: &mut IdOf<'_>) -> Outcome<Spec> {
    let Some(text) = text else {
        return Ok(Spec::default());
    };
    acl::parse(text, perms, id_of).map_err(|why| {
        let what = format!("cannot understand the entries `{text}`");
        Failure::usage(
            what,
            why,
            "Write entries such as u:alice:rwx,g:dev:rx; dfsctl setfacl --help explains them",
        )
    })
}

fn change_of(args: &Args, id_of: &mut IdOf<'_>) -> Outcome<v1::SetAcl> {
    let (modify, remove) = (
        spec(&args.modify, Perms::Given, id_of)?,
        spec(&args.remove, Perms::None, id_of)?,
    );
    let set = spec(&args.set, Perms::Given, id_of)?;
    Ok(v1::SetAcl {
        remove_access: args.remove_all || !set.access.is_empty(),
        remove_default: args.remove_all || args.remove_default || !set.default.is_empty(),
        remove: remove.access,
        modify: [modify.access, set.access].concat(),
        remove_in_default: remove.default,
        modify_in_default: [modify.default, set.default].concat(),
        ..v1::SetAcl::default()
    })
}

async fn set(call: &Call, path: &OsString, args: &Args, named: &Named) -> Outcome {
    let recursive = args.recursive;
    if recursive {
        call.options.one_record("-R changes many entries")?;
    }
    let (place, seen) = links::follow(call.target(path).await?).await?;
    call.names_for(&place, &named.given, Unknown::Added).await?;
    let names = call.names_for(&place, &named.all, Unknown::Left).await?;
    let change = &change_of(args, &mut |name| names.id(name))?;
    let (entries, lsn) = match recursive && seen.is_directory() {
        true => {
            let wanted = with_x_decided(change.clone(), &seen);
            let first = place.fs.set_acl(&place.at, wanted).await?;
            let when = attributes::moment_of(call, &place, first.lsn);
            let (below, lsn) = below(&place, when, change).await?;
            (below + 1, lsn.max(first.lsn))
        }
        false => {
            let wanted = match recursive {
                true => for_kind(change, &seen),
                false => change.clone(),
            };
            let wanted = with_x_decided(wanted, &seen);
            (1, place.fs.set_acl(&place.at, wanted).await?.lsn)
        }
    };
    let more = match recursive {
        true => format!("  {}", figures::count(entries, "entry", "entries")),
        false => String::new(),
    };
    call.wrote(Wrote {
        kind: "AclSet",
        did: "changed the ACL of",
        place: &place,
        more,
        fields: json!({ "entries": entries }),
        lsn,
    })
}

/// Changes everything below a directory. Returns the number of entries and the last LSN.
async fn below(place: &ResolvedAddress, when: When, change: &v1::SetAcl) -> Outcome<(u64, u64)> {
    let mut walk = place.fs.walk_deep(&place.at, when, usize::MAX);
    let (mut entries, mut lsn) = (0, 0);
    while let Some(reached) = walk.try_next().await? {
        let found = reached.walked;
        if found.entry.kind == Kind::Symlink {
            continue;
        }
        let set = place.fs.change_walked(&found, async |fs, at, entry| {
            fs.set_acl(at, with_x_decided(for_kind(change, entry), entry))
                .await
        });
        lsn = match Box::pin(set).await {
            // The entry was removed after it was listed.
            Err(refusal) if refusal.code() == dfs_fs::Code::NotFound => continue,
            set => set?.lsn,
        };
        entries += 1;
    }
    Ok((entries, lsn))
}
