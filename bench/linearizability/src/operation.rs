//! The operations of a history, and their meaning in the reference file system.
use dfs_model::{Model, Node, Tree};
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, Refusal, v1};

/// Refusals with these codes describe the tree. Others describe the cluster, such as a full disk.
const ABOUT_THE_TREE: [Code; 4] = [
    Code::NotFound,
    Code::Exists,
    Code::WrongKind,
    Code::NotEmpty,
];

/// An operation of a client. All times of a history are from one clock.
#[derive(Clone, Debug)]
pub struct Operation {
    pub client: String,
    /// Taken before the request was sent.
    pub start_us: u64,
    /// Taken after the answer had arrived. An operation that starts in the same µs counts as concurrent.
    pub end_us: u64,
    /// The LSN of the change, or the one at which a read or a refusal saw the tree; `u64::MAX` if it is not known.
    /// Good hints make the search fast, and wrong ones cannot change the verdict.
    pub hint: u64,
    pub call: Call,
}

/// A request with its answer.
#[derive(Clone, Debug)]
pub enum Call {
    /// A change that was acknowledged.
    Done(Box<Op>),
    /// A change without an outcome. It may happen at any time after its start, or never.
    Unknown(Box<Op>),
    Refused(Box<Op>, Code),
    Stat(v1::Path, Result<Shape, Code>),
    /// All entries of a directory, sorted by name.
    List(v1::Path, Result<Vec<(Vec<u8>, Shape)>, Code>),
    /// All bytes of a file. Of bytes in extents only the number is checked, because the model does not have them.
    Read(v1::Path, Result<Vec<u8>, Code>),
}

/// The attributes of an entry that are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    pub kind: v1::Kind,
    pub size: u64,
}

/// Returns a path of the main tree.
pub fn path(text: &str) -> v1::Path {
    v1::Path {
        path: text.as_bytes().to_vec().into(),
        ..v1::Path::default()
    }
}

/// Returns the answer to a read; `None` if it says nothing about the tree, such as a time-out.
pub fn evidence<T>(answer: Result<T, &Refusal>) -> Option<Result<T, Code>> {
    match answer.map_err(Refusal::code) {
        Err(code) if !ABOUT_THE_TREE.contains(&code) => None,
        answer => Some(answer),
    }
}

/// Returns the hint of an operation from the LSN of its answer.
pub fn hint(answer: Result<u64, &Refusal>) -> u64 {
    match answer.unwrap_or_else(|refusal| refusal.get().lsn) {
        0 => u64::MAX,
        lsn => lsn,
    }
}

impl Operation {
    /// Returns the last moment at which it can have happened.
    pub(crate) fn latest_us(&self) -> u64 {
        match self.call {
            Call::Unknown(_) => u64::MAX,
            _ => self.end_us,
        }
    }
}

impl Shape {
    pub(crate) fn of(node: &Node) -> Shape {
        Shape {
            kind: node.kind,
            size: node.content.size,
        }
    }
}

impl Call {
    /// Returns a change with its outcome; `None` if it did not happen, for a reason that says nothing about the tree.
    pub fn of_change(op: Op, refusal: Option<&Refusal>) -> Option<Call> {
        let op = Box::new(op);
        let Some(refusal) = refusal else {
            return Some(Call::Done(op));
        };
        if !refusal.get().not_done {
            return Some(Call::Unknown(op));
        }
        let code = refusal.code();
        let is_evidence = ABOUT_THE_TREE.contains(&code);
        is_evidence.then_some(Call::Refused(op, code))
    }

    pub(crate) fn is_change(&self) -> bool {
        matches!(self, Call::Done(_) | Call::Unknown(_))
    }

    /// Returns the tree after this change; `None` if it is no change, or cannot happen in this tree.
    pub(crate) fn after(&self, past: &Model, tree: &Tree) -> Option<Tree> {
        match self {
            Call::Done(op) | Call::Unknown(op) => applied(past, tree, op).ok(),
            _ => None,
        }
    }

    /// Returns 0 if this can happen in this tree. Otherwise it is the number of wrong entries of a listing, or 1.
    pub(crate) fn distance(&self, past: &Model, tree: &Tree) -> usize {
        match self {
            Call::Done(op) | Call::Unknown(op) => usize::from(applied(past, tree, op).is_err()),
            Call::List(path, Ok(answer)) => match listed(tree, path) {
                Ok(entries) => {
                    let equal = entries.iter().filter(|it| answer.contains(it)).count();
                    entries.len() + answer.len() - 2 * equal
                }
                Err(_) => usize::MAX,
            },
            _ => usize::from(!self.is_seen_in(past, tree)),
        }
    }

    /// Returns true if this is a read or a refusal, and this tree gives its answer.
    pub(crate) fn is_seen_in(&self, past: &Model, tree: &Tree) -> bool {
        match self {
            Call::Done(_) | Call::Unknown(_) => false,
            Call::Refused(op, code) => applied(past, tree, op).err() == Some(*code),
            Call::Stat(path, answer) => tree.stat(path).map(Shape::of) == *answer,
            Call::List(path, answer) => listed(tree, path) == *answer,
            Call::Read(path, answer) => match (content(tree, path), answer) {
                (Ok(content), Ok(bytes)) => {
                    bytes.len() as u64 == content.size && bytes.starts_with(&content.inline)
                }
                (Err(expected), Err(code)) => expected == *code,
                _ => false,
            },
        }
    }
}

fn applied(past: &Model, tree: &Tree, op: &Op) -> Result<Tree, Code> {
    let request = v1::Mutate {
        op: Some(op.clone()),
        ..v1::Mutate::default()
    };
    past.applied_to(tree, &request)
}

fn listed(tree: &Tree, path: &v1::Path) -> Result<Vec<(Vec<u8>, Shape)>, Code> {
    let entries = tree.list(path)?.into_iter();
    Ok(entries
        .map(|(name, node)| (name, Shape::of(node)))
        .collect())
}

fn content<'a>(tree: &'a Tree, path: &v1::Path) -> Result<&'a v1::Content, Code> {
    let node = tree.stat(path)?;
    match node.kind {
        v1::Kind::File => Ok(&node.content),
        _ => Err(Code::WrongKind),
    }
}
