//! Checks this source tree, and lists all faults at once.

use std::path::Path;

use dfs_tidy::{Checked, Tree, check};

#[test]
fn the_tree_is_tidy() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let tree = Tree::read(&root).expect("the tree can be read");
    let Checked { faults, summary } = check(&tree);
    println!("{summary}");
    let list: Vec<String> = faults.iter().map(ToString::to_string).collect();
    assert!(
        faults.is_empty(),
        "{} faults:\n{}\n",
        faults.len(),
        list.join("\n")
    );
}
