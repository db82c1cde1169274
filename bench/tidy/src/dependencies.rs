//! Finds dependencies that no code uses, or that only tests use.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::{Span, TokenStream, TokenTree};

use crate::manifests::{Dependency, Kind, Member, ROOT, Workspace};
use crate::modules::Compiled;
use crate::rust::RustFile;
use crate::{Fault, Tree};

/// Crates that are used by code from `include_proto!`.
const OF_GENERATED: [&str; 3] = ["prost", "tonic", "tonic_prost"];
const GENERATES: &str = "include_proto";

/// The kind of code in which a word is used.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Product,
    Build,
    Tests,
}

/// Every dependency that a crate's code names, with each kind of code that uses it.
type Words = BTreeSet<(String, Place)>;

pub fn check(tree: &Tree, parsed: &[RustFile<'_>], compiled: &Compiled) -> Vec<Fault> {
    // The check of arrows reports a broken manifest.
    let Ok(workspace) = Workspace::read(tree) else {
        return Vec::new();
    };
    let mut files: BTreeMap<&str, Vec<&RustFile<'_>>> = BTreeMap::new();
    for rust in parsed {
        if let Some(member) = workspace.member_of(&rust.file.path) {
            files.entry(&member.directory).or_default().push(rust);
        }
    }
    let mut faults = Vec::new();
    let mut asked = BTreeSet::new();
    for member in &workspace.members {
        let dependencies = member.dependencies(&workspace);
        let names = BTreeSet::from_iter(dependencies.iter().map(|it| it.key.replace('-', "_")));
        let mut words = Words::new();
        for rust in files.remove(member.directory.as_str()).unwrap_or_default() {
            collect(rust, member, compiled, &names, &mut words);
        }
        for dependency in &dependencies {
            let what = superfluous(dependency, member, &dependencies, &words);
            faults.extend(what.map(|what| Fault::new(&member.path, dependency.line, what)));
        }
        asked.extend(dependencies.into_iter().map(|dependency| dependency.key));
    }
    for (key, line) in workspace.shared() {
        if !asked.contains(key) {
            let what = format!("no member depends on `{key}`: remove this line");
            faults.push(Fault::new(ROOT, line, what));
        }
    }
    faults
}

/// Returns a message if the dependency should be removed or moved.
fn superfluous(
    dependency: &Dependency,
    member: &Member,
    all: &[Dependency],
    words: &Words,
) -> Option<String> {
    let key = dependency.key.as_str();
    let is_used = |place| words.contains(&(key.replace('-', "_"), place));
    let for_features = dependency.kind == Kind::Dev && dependency.asks_for_features;
    if for_features || dependency.directory.as_ref() == Some(&member.directory) {
        return None;
    }
    let is_there = |other: &Dependency| other.kind == Kind::Normal && other.key == key;
    match dependency.kind {
        Kind::Normal if is_used(Place::Product) => None,
        Kind::Normal if is_used(Place::Tests) => Some(format!(
            "only tests use `{key}`: move it to [dev-dependencies]"
        )),
        Kind::Build if is_used(Place::Build) => None,
        Kind::Dev if all.iter().any(is_there) => Some(format!(
            "`{key}` is among [dependencies] already: remove this line"
        )),
        Kind::Dev if is_used(Place::Tests) => None,
        _ => Some(format!("no code uses `{key}`: remove this line")),
    }
}

fn collect(
    rust: &RustFile<'_>,
    member: &Member,
    compiled: &Compiled,
    names: &BTreeSet<String>,
    words: &mut Words,
) {
    let path = &rust.file.path;
    let place = match member.inside(path) {
        Some("build.rs") => Place::Build,
        _ if compiled.is_for_tests(path) => Place::Tests,
        _ => Place::Product,
    };
    visit(rust.tokens.clone(), &mut |word, span| {
        if word != GENERATES && !names.contains(&word) {
            return;
        }
        let place = match rust.is_test_line(span.start().line) {
            true => Place::Tests,
            false => place,
        };
        if word == GENERATES {
            words.extend(OF_GENERATED.map(|used| (used.to_owned(), place)));
        }
        words.insert((word, place));
    });
}

/// Passes each identifier with its position to `found`. Words in comments and strings do not count.
fn visit(stream: TokenStream, found: &mut impl FnMut(String, Span)) {
    for token in stream {
        match token {
            TokenTree::Group(group) => visit(group.stream(), found),
            TokenTree::Ident(word) => found(word.to_string(), word.span()),
            TokenTree::Punct(_) | TokenTree::Literal(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rust;

    const CODE: &str = "//! Uses walkdir.\nuse serde_json::json;\n#[derive(thiserror::Error)]\n\
        struct A;\n#[cfg(test)]\nmod tests { use tempfile::tempdir; }\n";

    fn faults_of(manifest: &str) -> Vec<String> {
        let shared = "[workspace]\nmembers = [\"log\"]\n[workspace.dependencies]\n\
            serde-json = \"1\"\nlibc = \"1\"\n";
        let tree = Tree::of(&[
            (ROOT, shared),
            ("log/Cargo.toml", manifest),
            ("log/build.rs", "fn main() { protox::compile(); }"),
            ("log/src/lib.rs", CODE),
            ("log/src/wire.rs", "tonic::include_proto!(\"dfs\");"),
            ("log/tests/all.rs", "use proptest::prelude::any;"),
        ]);
        let (parsed, broken) = rust::parse(&tree);
        assert!(broken.is_empty());
        let faults = check(&tree, &parsed, &Compiled::find(&tree, &parsed));
        faults.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn what_no_code_uses_is_found_line_by_line() {
        let faults = faults_of(
            "[dependencies]\nserde-json = \"1\"\nwalkdir = \"2\"\ntempfile = \"3\"\nprotox = \"1\"\n\
             [dev-dependencies]\nserde-json = \"1\"\nrand = \"1\"\n[build-dependencies]\nprost = \"1\"\n",
        );
        let expected = [
            "log/Cargo.toml:3: no code uses `walkdir`",
            "log/Cargo.toml:4: only tests use `tempfile`",
            "log/Cargo.toml:5: no code uses `protox`",
            "log/Cargo.toml:7: `serde-json` is among [dependencies] already",
            "log/Cargo.toml:8: no code uses `rand`",
            "log/Cargo.toml:10: no code uses `prost`",
            "Cargo.toml:5: no member depends on `libc`",
        ];
        for expected in expected {
            let hits = faults.iter().filter(|fault| fault.starts_with(expected));
            assert_eq!(hits.count(), 1, "{expected}: {faults:#?}");
        }
        assert_eq!(faults.len(), expected.len(), "{faults:#?}");
    }

    #[test]
    fn what_is_used_or_only_adds_a_feature_passes() {
        let faults = faults_of(
            "[dependencies]\nserde-json = \"1\"\nthiserror = \"2\"\nprost = \"1\"\n\
             [dev-dependencies]\nproptest = \"1\"\ntempfile = \"3\"\n\
             serde-json = { version = \"1\", features = [\"preserve_order\"] }\n\
             [build-dependencies]\nprotox = \"1\"\n",
        );
        assert_eq!(
            faults,
            ["Cargo.toml:5: no member depends on `libc`: remove this line"]
        );
    }
}
