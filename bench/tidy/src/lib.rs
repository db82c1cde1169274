//! Checks the rules of the source tree itself. Each check is a pure function of the files, and `tests/tree.rs` runs all
//! of them.
//!
//! `tree` reads the files that git tracks, and new ones. `rust` parses Rust files, and `manifests` parses each
//! Cargo.toml. Every other module checks one rule, and returns all [`Fault`]s at once.
//!
//! 1. A check sees only the [`Tree`] that it is given, so tests can show that it detects a bad example.
//! 2. A fault names the file, the line, and what to do.

pub mod arrows;
pub mod citations;
pub mod dependencies;
pub mod documents;
pub mod first_lines;
pub mod image;
pub mod leftovers;
pub mod lengths;
mod manifests;
pub mod modules;
pub mod names;
pub mod parameters;
pub mod programs;
pub mod purity;
pub mod root;
pub mod rust;
pub mod tree;

pub use tree::{SourceFile, Tree};

/// A place that breaks a rule. `what` says what is wrong and what to do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fault {
    /// Relative to the root of the tree.
    pub path: String,
    /// Counted from 1.
    pub line: usize,
    pub what: String,
}

impl Fault {
    pub(crate) fn new(path: &str, line: usize, what: impl Into<String>) -> Self {
        Self {
            path: path.to_owned(),
            line,
            what: what.into(),
        }
    }
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}: {}", self.path, self.line, self.what)
    }
}

/// The result of [`check`].
pub struct Checked {
    pub faults: Vec<Fault>,
    /// Describes the size of the tree in a line.
    pub summary: String,
}

/// Checks every rule for the whole tree. The faults are sorted by file and line.
pub fn check(tree: &Tree) -> Checked {
    let (parsed, mut faults) = rust::parse(tree);
    let compiled = modules::Compiled::find(tree, &parsed);
    faults.extend(arrows::check(tree));
    faults.extend(citations::check(tree));
    faults.extend(dependencies::check(tree, &parsed, &compiled));
    faults.extend(documents::check(tree));
    faults.extend(first_lines::check(tree));
    faults.extend(image::check(tree));
    faults.extend(leftovers::check(tree, &parsed));
    faults.extend(lengths::check(&parsed));
    faults.extend(modules::check(&parsed, &compiled));
    faults.extend(names::check(tree, &parsed));
    faults.extend(parameters::check(&parsed));
    faults.extend(programs::check(tree));
    faults.extend(purity::check(&parsed));
    faults.extend(root::check(tree));
    faults.sort();
    faults.dedup();
    let functions = lengths::functions(&parsed);
    let summary = format!(
        "{} files, {} functions, p95 {} lines (aim: {}, at most: {})",
        tree.files.len(),
        functions.len(),
        lengths::p95(&functions),
        lengths::P95_AIM,
        lengths::P95_MAX,
    );
    Checked { faults, summary }
}
