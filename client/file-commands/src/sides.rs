//! The two sides of diff and sync: each is an address or a local path.
use crate::local::Local;
use dfs_cli::address;
use dfs_cli::calendar;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::json;
use dfs_cli::output::Item;
use dfs_cli::quote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::Kind;
use dfs_transfer::compare::{Changes, LostSide, Node, Pair, Side};
use serde_json::{Value, json};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

/// A side of the comparison, with the text that the user typed.
pub(crate) enum Named {
    Local(PathBuf),
    Remote(Box<ResolvedAddress>),
}

impl Named {
    pub(crate) fn side(&self) -> Side {
        match self {
            Named::Local(path) => Side::Local(path.clone()),
            Named::Remote(place) => Side::Remote(place.fs.clone(), place.at.clone(), place.when),
        }
    }

    pub(crate) fn place(&self) -> Option<&ResolvedAddress> {
        match self {
            Named::Remote(place) => Some(place),
            Named::Local(_) => None,
        }
    }
}

/// Returns whether the argument is a local path. It is an address if it begins with `/`, or if a tree or a profile
/// stands before its first `/`.
pub(crate) fn is_local(argument: &OsStr) -> bool {
    let bytes = argument.as_bytes();
    let before = bytes.split(|b| *b == b'/').next().unwrap_or_default();
    bytes.starts_with(b"file:")
        || !bytes.contains(&b'/')
        || !(before.is_empty() || before.ends_with(b":"))
}

/// Opens a side for reading. `written`: opens it for writing.
pub(crate) async fn side(call: &Call, argument: &OsStr, written: bool) -> Outcome<Named> {
    if is_local(argument) {
        return match Local::parse(argument) {
            Local::Path(path) => Ok(Named::Local(path)),
            Local::Standard => {
                let advice = "Name a file or a directory";
                Err(Failure::usage(
                    "cannot compare `-`",
                    "standard input is not a file or a directory",
                    advice,
                ))
            }
        };
    }
    let place = match written {
        true => call.target(argument).await?,
        false => call.place(&call.meant_one(argument).await?).await?,
    };
    Ok(Named::Remote(Box::new(place)))
}

/// The difference between the left and the right side at one path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Become {
    Added,
    Removed,
    Changed,
}

/// Returns `None` if there is no difference that counts.
pub(crate) fn become_of(pair: &Pair, attributes: bool) -> Option<Become> {
    match (&pair.left, &pair.right) {
        (None, _) => Some(Become::Added),
        (_, None) => Some(Become::Removed),
        _ if pair.changes.content || attributes && pair.changes.attributes() => {
            Some(Become::Changed)
        }
        _ => None,
    }
}

/// Returns whether two files of one size count as different, although the checksum of one is not known.
pub(crate) fn differs_by_time_alone(pair: &Pair) -> bool {
    let (changes, mut nodes) = (&pair.changes, pair.left.iter().chain(&pair.right));
    let is_known = changes.kind || changes.size || changes.lost.is_some();
    let is_in_doubt = changes.content && changes.mtime && !is_known;
    is_in_doubt && nodes.any(|it| it.kind == Kind::File && it.crc32c.is_none())
}

/// Returns a line such as `~ a/b (size 10 → 12, content)` and its JSON.
pub(crate) fn item(pair: &Pair, became: Become, attributes: bool) -> Item {
    let path = match pair.path.as_slice() {
        b"" => b".".as_slice(),
        path => path,
    };
    let mut shown = quote::shown(path);
    let node = pair.right.as_ref().or(pair.left.as_ref());
    if node.is_some_and(Node::is_directory) && !pair.path.is_empty() {
        shown.push('/');
    }
    let (mark, word) = match became {
        Become::Added => ("+", "added"),
        Become::Removed => ("-", "removed"),
        Become::Changed => ("~", "changed"),
    };
    let differs = differences(pair, attributes);
    let more = match differs.is_empty() {
        true => String::new(),
        false => format!(" ({})", differs.join(", ")),
    };
    let mut fields = json!({ "change": word });
    json::put_bytes(&mut fields, "path", path);
    fields["left"] = pair.left.as_ref().map_or(Value::Null, node_json);
    fields["right"] = pair.right.as_ref().map_or(Value::Null, node_json);
    fields["differs"] = kinds(&pair.changes, attributes).into();
    if let Some(side) = pair.changes.lost {
        fields["left"]["lost"] = side.has_left().into();
        fields["right"]["lost"] = side.has_right().into();
    }
    Item {
        json: fields,
        name: address::escape(path)[1..].to_vec(),
        cells: vec![format!("{mark} {shown}{more}")],
    }
}

fn kinds(changes: &Changes, attributes: bool) -> Vec<&'static str> {
    let all = [
        (changes.kind, "kind"),
        (changes.size, "size"),
        (changes.content, "content"),
        (attributes && changes.mode, "mode"),
        (attributes && changes.owner, "owner"),
        (attributes && changes.mtime, "mtime"),
    ];
    all.iter()
        .filter(|(differs, _)| *differs)
        .map(|(_, name)| *name)
        .collect()
}

fn differences(pair: &Pair, attributes: bool) -> Vec<String> {
    let (Some(left), Some(right)) = (&pair.left, &pair.right) else {
        return Vec::new();
    };
    let changes = &pair.changes;
    let mut parts = Vec::new();
    if changes.kind {
        parts.push(format!("{} → {}", left.kind.name(), right.kind.name()));
    }
    if changes.size {
        parts.push(format!("size {} → {}", left.size, right.size));
    }
    if changes.content && !changes.kind {
        parts.push("content".to_string());
    }
    parts.extend(changes.lost.map(|side| match side {
        LostSide::Left => "lost in A".to_string(),
        LostSide::Right => "lost in B".to_string(),
        LostSide::Both => "lost in A and B".to_string(),
    }));
    if !attributes {
        return parts;
    }
    if changes.mode {
        parts.push(format!(
            "mode {:04o} → {:04o}",
            left.attr.mode, right.attr.mode
        ));
    }
    if changes.owner {
        let owner = |node: &Node| format!("{}:{}", node.attr.uid, node.attr.gid);
        parts.push(format!("owner {} → {}", owner(left), owner(right)));
    }
    if changes.mtime {
        let times = [left, right].map(|node| node.attr.mtime_ns);
        let [from, to] = match times.map(calendar::format_mtime) {
            [from, to] if from == to => times.map(calendar::format_mtime_ns),
            seconds => seconds,
        };
        parts.push(format!("modified {from} → {to}"));
    }
    parts
}

fn node_json(node: &Node) -> Value {
    let crc32c = node.crc32c.map(|sum| format!("{sum:08x}"));
    let mut fields = json!({
        "type": node.kind.name(), "size": node.size, "mode": node.attr.mode, "uid": node.attr.uid,
        "gid": node.attr.gid, "mtime_ns": node.attr.mtime_ns, "crc32c": crc32c,
    });
    if !node.target.is_empty() {
        json::put_bytes(&mut fields, "target", &node.target);
    }
    fields
}

/// The result of a comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Differences {
    /// The number of differences of each kind in [`Become`].
    pub(crate) counts: [u64; 3],
    /// The number of entries that could not be compared. Each was skipped with everything below it.
    pub(crate) unread: u64,
    /// The number of entries that a sync would refuse to change.
    pub(crate) refused: u64,
    /// The number of changed files whose contents were not compared.
    pub(crate) by_time: u64,
}

/// Returns text such as `3 differences: 1 added, 2 changed`.
pub(crate) fn sum(found: Differences) -> String {
    let words = ["added", "removed", "changed"];
    let parts = found.counts.iter().zip(words);
    let parts: Vec<String> = parts
        .filter(|(count, _)| **count > 0)
        .map(|(count, word)| format!("{} {word}", figures::thousands(*count)))
        .collect();
    let mut text = match (parts.is_empty(), found.unread, found.refused) {
        (true, 0, 0) => "no difference".to_string(),
        (true, 0, _) => "no other difference".to_string(),
        (true, _, _) => "no difference in what could be read".to_string(),
        (false, _, _) => format!(
            "{}: {}",
            figures::count(found.counts.iter().sum(), "difference", "differences"),
            parts.join(", ")
        ),
    };
    let left_out = [
        (found.unread, "could not be compared"),
        (found.refused, "would fail"),
    ];
    for (entries, why) in left_out.into_iter().filter(|(entries, _)| *entries > 0) {
        let entries = figures::count(entries, "entry", "entries");
        text = format!("{text}; {entries} {why}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_begin_with_a_slash_or_a_name_before_one() {
        for remote in ["/", "/a", "main:/a", "dev:main:/a"] {
            assert!(!is_local(OsStr::new(remote)), "{remote}");
        }
        for local in [
            "a", ".", "./a", "../a", "a/b", "file:/a", "file:a", "a:b", "-",
        ] {
            assert!(is_local(OsStr::new(local)), "{local}");
        }
    }

    #[test]
    fn differences_are_summed_up() {
        let sum = |counts, unread| {
            super::sum(Differences {
                counts,
                unread,
                ..Differences::default()
            })
        };
        assert_eq!(sum([0, 0, 0], 0), "no difference");
        assert_eq!(sum([1, 0, 0], 0), "1 difference: 1 added");
        assert_eq!(
            sum([1, 0, 2000], 0),
            "2,001 differences: 1 added, 2,000 changed"
        );
        assert_eq!(
            [sum([0, 0, 0], 1), sum([1, 0, 0], 2)],
            [
                "no difference in what could be read; 1 entry could not be compared",
                "1 difference: 1 added; 2 entries could not be compared"
            ]
        );
    }
}
