//! The dry run of a put or a get. Compares both sides as a sync does, and shows what would be transferred.
use crate::transfer;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::quote;
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::Kind;
use dfs_transfer::compare::{
    CompareOptions, Node, Pair, Side, compare, confirm_by_bytes, is_below,
};
use dfs_transfer::{Skip, Specials};
use futures::TryStreamExt;
use serde_json::json;

/// The counters have the same names and meanings as in the report of the transfer itself.
#[derive(Default)]
struct Preview {
    files: u64,
    symlinks: u64,
    /// New directories.
    directories: u64,
    bytes: u64,
    /// Existing files and symlinks that are equal, with their bytes.
    skipped_files: u64,
    skipped_bytes: u64,
    specials: Specials,
}

/// A transfer that is only described.
pub(crate) struct Planned<'a> {
    /// As in [`Wrote`].
    pub(crate) kind: &'static str,
    pub(crate) did: &'static str,
    /// The side in the cluster.
    pub(crate) place: &'a ResolvedAddress,
    pub(crate) from: Side,
    pub(crate) to: Side,
    pub(crate) skip: Skip,
}

/// Compares both sides and prints the result. Reports entries of the wrong kind at the target as failures.
pub(crate) async fn preview(call: &Call, planned: Planned<'_>) -> Outcome {
    let Planned {
        kind, did, place, ..
    } = planned;
    let found = differing(call, planned.from, planned.to, planned.skip).await?;
    let mut more = figures::count(found.files + found.symlinks, "file", "files");
    more = format!("  {more} {}", figures::bytes(found.bytes));
    if found.skipped_files > 0 {
        let equal = figures::thousands(found.skipped_files);
        more.push_str(&format!(", {equal} unchanged"));
    }
    if let Some(skipped) = transfer::skipped(&found.specials) {
        more.push_str(&format!(", {skipped}"));
    }
    call.wrote(Wrote {
        kind,
        did,
        place,
        more,
        fields: json!({
            "files": found.files, "directories": found.directories, "symlinks": found.symlinks,
            "bytes": found.bytes, "skipped_files": found.skipped_files, "skipped_bytes": found.skipped_bytes,
            "skipped_special": found.specials.total(),
        }),
        lsn: 0,
    })
}

impl Preview {
    /// Counts `node`, which is the source in `pair`.
    fn add(&mut self, node: &Node, pair: &Pair, skip: Skip) {
        let is_equal = pair.is_equal() && skip != Skip::Nothing;
        match node.kind {
            Kind::Directory => self.directories += u64::from(pair.right.is_none()),
            _ if is_equal => {
                self.skipped_files += 1;
                self.skipped_bytes += node.size;
            }
            Kind::File => {
                self.files += 1;
                self.bytes += node.size;
            }
            Kind::Symlink => self.symlinks += 1,
        }
    }
}

async fn differing(call: &Call, from: Side, to: Side, skip: Skip) -> Outcome<Preview> {
    let options = CompareOptions {
        checksum: skip == Skip::SameChecksum,
        ..CompareOptions::default()
    };
    let replaces_links = matches!(to, Side::Local(_));
    let (mut found, mut done_below) = (Preview::default(), None);
    let pairs = compare(&call.env, from.clone(), to.clone(), options);
    let mut pairs = confirm_by_bytes(pairs, from, to);
    while let Some(pair) = pairs.try_next().await? {
        let Some(node) = pair
            .left
            .as_ref()
            .filter(|_| !is_below(&pair.path, &done_below))
        else {
            continue;
        };
        if let Some(special) = node.special {
            found.specials.add(special);
            continue;
        }
        if let Some(failure) = failure(node, &pair, replaces_links) {
            call.failed(&failure);
            done_below = Some(pair.path);
            continue;
        }
        found.add(node, &pair, skip);
    }
    Ok(found)
}

fn failure(node: &Node, pair: &Pair, replaces_links: bool) -> Option<Failure> {
    if let Some(refusal) = &node.unreadable {
        return Some(Failure::from(refusal.clone()));
    }
    let there = pair.right.as_ref()?.kind;
    let is_replaced = match (node.kind, there) {
        (kind, there) if kind == there => true,
        (Kind::Directory, _) | (_, Kind::Directory) => false,
        (Kind::File, Kind::Symlink) => replaces_links,
        _ => true,
    };
    if is_replaced {
        return None;
    }
    // Like the transfer, continues with the rest of a tree.
    let (path, exit) = match node.path.as_slice() {
        b"" => (b".".as_slice(), Exit::Conflict),
        path => (path, Exit::Partial),
    };
    let what = format!("{} would not be copied", quote::shown(path));
    let (there, wanted) = (there.name(), node.kind.name());
    let why = format!("the target is a {there}, and should be a {wanted}");
    let advice = "Remove it first, or choose another target";
    Some(Failure::new(exit, what, why, advice))
}
