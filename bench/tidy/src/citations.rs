//! Checks that every cited rule exists: `LOG-…` in client/log/LOG.md, `FOLD-…` in materializer/FOLD.md, and the rules of
//! a single crate in its `src/lib.rs`.

use std::collections::BTreeSet;

use crate::{Fault, Tree};

/// The prefixes of citations, and the documents with these rules.
const DOCUMENTS: [(&str, &str); 18] = [
    ("LOG-", "client/log/LOG.md"),
    ("FOLD-", "materializer/FOLD.md"),
    ("BRIDGES-", "client/bridges/src/lib.rs"),
    ("CLI-", "client/cli/src/lib.rs"),
    ("ENV-", "client/env/src/lib.rs"),
    ("EXTENTS-", "client/extents/src/lib.rs"),
    ("FS-", "client/fs/src/lib.rs"),
    ("MATERIALIZER-", "materializer/src/lib.rs"),
    ("MIRROR-", "deploy/mirror/src/lib.rs"),
    ("MOUNT-", "client/mount/src/lib.rs"),
    ("NODE-", "deploy/node/src/lib.rs"),
    ("RPC-", "client/rpc/src/lib.rs"),
    ("SEEING-", "bench/seeing/src/lib.rs"),
    ("SEGMENT-", "log-units/segment/src/lib.rs"),
    ("SEQUENCER-", "sequencer/src/lib.rs"),
    ("SIM-", "bench/sim/src/lib.rs"),
    ("TRANSFER-", "client/transfer/src/lib.rs"),
    ("UNIT-", "log-units/src/lib.rs"),
];

pub fn check(tree: &Tree) -> Vec<Fault> {
    // A document that does not exist has no rules, so every citation of it is a fault.
    let known = DOCUMENTS.map(|(_, path)| {
        let rules = tree.file(path).map(|document| rules(&document.text));
        rules.unwrap_or_default()
    });
    let mut faults = Vec::new();
    let files = tree.files.iter();
    for file in files.filter(|file| matches!(file.extension(), "rs" | "proto" | "md")) {
        for (at, _) in file.text.match_indices('-') {
            let (before, after) = file.text.split_at(at + 1);
            if let Some(id) = leading_id(after)
                && let Some(document) = cited_document(before)
                && !known[document].contains(id)
            {
                let (prefix, path) = DOCUMENTS[document];
                let what =
                    format!("`{prefix}{id}` is not in {path}: cite the rule you mean, or write it");
                faults.push(Fault::new(&file.path, before.lines().count(), what));
            }
        }
    }
    faults
}

/// Returns the ids of the rules in a document, or in the comment at the top of a crate. A rule has a heading
/// (`### B9: a group…`), begins a list item (`- U7b Each unit…`), or is in the section of invariants
/// (`I1 (lane, idx)… I2 …`).
fn rules(document: &str) -> BTreeSet<String> {
    let mut rules = BTreeSet::new();
    let mut in_invariants = false;
    for line in document.lines() {
        let line = line.strip_prefix("//! ").unwrap_or(line);
        if line.starts_with('#') {
            in_invariants = line.contains("Invariants");
        }
        let begin = line.strip_prefix("### ").or(line.strip_prefix("- "));
        rules.extend(begin.and_then(leading_id).map(str::to_owned));
        if in_invariants {
            let ids = line.split_whitespace().filter_map(leading_id);
            rules.extend(ids.filter(|id| id.starts_with('I')).map(str::to_owned));
        }
    }
    rules
}

/// Returns `U7b` for `U7b Each unit`. An id has one capital letter, a number, and at most one small letter.
fn leading_id(text: &str) -> Option<&str> {
    let after_letter = text.strip_prefix(|first: char| first.is_ascii_uppercase())?;
    let after_number = after_letter.trim_start_matches(|digit: char| digit.is_ascii_digit());
    if after_number.len() == after_letter.len() {
        return None;
    }
    let rest = after_number
        .strip_prefix(|last: char| last.is_ascii_lowercase())
        .unwrap_or(after_number);
    let ends = !rest.starts_with(|next: char| next.is_alphanumeric() || next == '_');
    ends.then(|| &text[..text.len() - rest.len()])
}

/// Returns the place in [`DOCUMENTS`] of the prefix that ends this text. The end of a longer word does not count.
fn cited_document(text: &str) -> Option<usize> {
    let is_of_word = |last: char| last.is_alphanumeric() || matches!(last, '_' | '-');
    DOCUMENTS.iter().position(|(prefix, _)| {
        let before = text.strip_suffix(*prefix);
        before.is_some_and(|before| !before.ends_with(is_of_word))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "# Log\n### B9: a group\n- U7 A checksum.\n- U7b Each.\nU9 in prose.\n## 5. Invariants (cite)\n\
        I1 (lane) has one. I16 every.\n## 6. Rest\nI17 is not.\n";

    #[test]
    fn rules_are_collected_from_headings_from_items_and_from_the_invariants() {
        let rules: Vec<String> = rules(LOG).into_iter().collect();
        assert_eq!(rules, ["B9", "I1", "I16", "U7", "U7b"]);
    }

    #[test]
    fn a_citation_of_no_rule_is_refused() {
        let code = concat!(
            "//! Keeps LOG-U7, LOG-I16, CATALOG-U1 and LOG-xx.\n",
            "// ",
            "LOG",
            "-U8 and ",
            "FOLD",
            "-T9\n",
        );
        let tree = Tree::of(&[
            ("client/log/LOG.md", LOG),
            ("materializer/FOLD.md", "- T1 A term.\n"),
            ("a.rs", code),
        ]);
        let faults = check(&tree);
        assert_eq!(faults.len(), 2);
        assert!(
            faults
                .iter()
                .all(|fault| fault.path == "a.rs" && fault.line == 2)
        );
        assert!(faults[0].what.contains("-U8`") && faults[1].what.contains("-T9`"));
    }

    #[test]
    fn a_citation_of_a_missing_document_is_a_fault() {
        let code = concat!("// ", "LOG", "-U7\n");
        assert_eq!(check(&Tree::of(&[("a.rs", code)])).len(), 1);
    }

    #[test]
    fn the_rules_of_a_crate_are_in_its_library() {
        let cited = concat!("// ", "UNIT", "-N1 and ", "UNIT", "-N2\n");
        let library = "//! Stores the log.\n//!\n//! # Invariants\n//! - N1 Only once.\n";
        let files = [("log-units/src/lib.rs", library), ("a.rs", cited)];
        let faults = check(&Tree::of(&files));
        assert_eq!(faults.len(), 1);
        assert!(faults[0].what.contains("-N2`"));
    }
}
