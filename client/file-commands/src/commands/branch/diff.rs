//! `dfsctl branch diff`: lists what was changed in a branch since its fork.
use dfs_cli::exit::Exit;
use dfs_cli::failure::Outcome;
use dfs_cli::output::{Column, Item};
use dfs_cli::{Call, address, figures, json, quote};
use dfs_fs::v1::{BranchChange, BranchEntry, Kind};
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(super) async fn run(call: &Call, name: &str) -> Outcome {
    let root = call.place_unresolved("/").await?;
    let branch = root.fs.branch(name).await?;
    let seen = root.fs.branch_changes(&branch, root.when).await?;
    let moved = seen.value.iter().filter(|it| it.origin.is_some());
    let moved: BTreeSet<u64> = moved.filter_map(|it| Some(it.after?.inode)).collect();
    let mut list = call.output.list("BranchChangeList", vec![Column::text("")]);
    let mut count = 0;
    for mut change in seen.value {
        // A moved directory is listed at its new place.
        if change.before.map(|it| it.inode) != change.after.map(|it| it.inode) {
            change.before = change.before.filter(|it| !moved.contains(&it.inode));
        }
        if let Some(item) = item(&change) {
            count += 1;
            list.push(seen.lsn, item)?;
        }
    }
    list.end(seen.lsn, false)?;
    let changes = figures::count(count, "change", "changes");
    call.messages
        .note(&format!("{changes} since lsn {}", branch.fork_lsn));
    if count > 0 {
        call.exit.add(Exit::Other);
    }
    Ok(())
}

/// Returns a path, or the inode of a file whose path is not known.
pub(super) fn shown(path: &[u8], inode: u64) -> String {
    match path {
        [] => format!("inode {inode}"),
        path => quote::shown(path),
    }
}

fn item(change: &BranchChange) -> Option<Item> {
    let entry = change.after.or(change.before)?;
    let (mark, word, how) = match (change.before, change.after) {
        _ if change.origin.is_some() => {
            let from = quote::shown(&change.origin_path);
            (">", "moved", format!(" (from {from})"))
        }
        (None, _) => ("+", "added", String::new()),
        (_, None) => ("-", "removed", String::new()),
        (Some(old), Some(new)) if old.inode != new.inode => ("~", "replaced", " (replaced)".into()),
        (Some(old), Some(new)) if old.size != new.size => {
            let sizes = format!(" (size {} → {}, content)", old.size, new.size);
            ("~", "changed", sizes)
        }
        _ if change.is_written => ("~", "changed", " (content)".into()),
        _ => ("~", "changed", " (attributes)".into()),
    };
    let mut path = shown(&change.path, entry.inode);
    if entry.kind() == Kind::Directory && change.path.len() > 1 {
        path.push('/');
    }
    let mut fields = json!({
        "change": word, "written": change.is_written,
        "before": change.before.map(entry_json), "after": change.after.map(entry_json),
    });
    for (key, path) in [("path", &change.path), ("from", &change.origin_path)] {
        if !path.is_empty() {
            json::put_bytes(&mut fields, key, path);
        }
    }
    Some(Item {
        json: fields,
        name: address::escape(&change.path)[1..].to_vec(),
        cells: vec![format!("{mark} {path}{how}")],
    })
}

fn entry_json(entry: BranchEntry) -> Value {
    json!({ "type": entry.kind().word(), "inode": entry.inode, "size": entry.size })
}
