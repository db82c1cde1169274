//! Describes operations and trees for people. Control characters in names are written as escapes.
use crate::operation::{Call, Shape};
use dfs_model::{Tree, judged};
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, v1};
use std::fmt;

/// The number of bytes of a content that are shown. It is enough to recognize a value.
const BYTES_SHOWN: usize = 24;

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (request, answer) = match self {
            Call::Done(op) => (change(op), "done".to_owned()),
            Call::Unknown(op) => (change(op), "no outcome".to_owned()),
            Call::Refused(op, code) => (change(op), format!("{code:?}")),
            Call::Stat(at, answer) => (
                format!("stat {}", path(at)),
                answered(answer.map(|shape| shape.to_string())),
            ),
            Call::List(at, answer) => (
                format!("list {}", path(at)),
                answered(answer.as_deref().map(listing).map_err(|code| *code)),
            ),
            Call::Read(at, answer) => (
                format!("read {}", path(at)),
                answered(answer.as_deref().map(beginning).map_err(|code| *code)),
            ),
        };
        write!(f, "{request} → {answer}")
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            v1::Kind::File => write!(f, "{} bytes", self.size),
            kind => f.write_str(kind.word()),
        }
    }
}

/// Returns a line for each entry.
pub(crate) fn lines_of(tree: &Tree) -> Vec<String> {
    let mut lines = Vec::new();
    for (names, node) in tree.all() {
        let mut line = format!("/{} ({})", text(&names.join(&b'/')), Shape::of(node));
        if !node.content.inline.is_empty() {
            line = format!("{line} {}", beginning(&node.content.inline));
        }
        lines.push(line);
    }
    lines
}

fn change(op: &Op) -> String {
    let at = path(&judged(op));
    let other = |other: &Option<v1::Path>| other.as_ref().map(path).unwrap_or_default();
    match op {
        Op::MakeDirectory(_) => format!("mkdir {at}"),
        Op::Commit(op) => format!("write {at} {}", content(op.content.as_ref())),
        Op::Append(op) => format!("append {at} {}", content(op.content.as_ref())),
        Op::Truncate(op) => format!("truncate {at} to {} bytes", op.size),
        Op::Rename(op) => format!("rename {at} to {}", other(&op.to)),
        Op::Copy(op) => format!("copy {} to {at}", other(&op.from)),
        Op::Remove(_) => format!("remove {at}"),
        _ => format!("change {at}"),
    }
}

fn content(content: Option<&v1::Content>) -> String {
    let size = content.map_or(0, |content| content.size);
    let inline = content.map(|content| beginning(&content.inline));
    format!("({size} bytes) {}", inline.unwrap_or_default())
}

fn answered(answer: Result<String, Code>) -> String {
    answer.unwrap_or_else(|code| format!("{code:?}"))
}

fn listing(entries: &[(Vec<u8>, Shape)]) -> String {
    let mut described = Vec::new();
    for (name, shape) in entries {
        described.push(format!("{} ({shape})", text(name)));
    }
    format!("[{}]", described.join(", "))
}

fn beginning(bytes: &[u8]) -> String {
    let shown = &bytes[..bytes.len().min(BYTES_SHOWN)];
    let more = if shown.len() < bytes.len() { "…" } else { "" };
    format!("\"{}{more}\"", shown.escape_ascii())
}

fn path(path: &v1::Path) -> String {
    format!("/{}", text(&path.path).trim_start_matches('/'))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).escape_debug().to_string()
}
