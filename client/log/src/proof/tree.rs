//! The hash tree of RFC 9162, section 2.1, with SHA-256. All functions take leaves that are already hashed.
use dfs_keys::{Hash, sha256};

const LEAF: u8 = 0;
const NODE: u8 = 1;

/// Returns the hash of a leaf whose bytes are these pieces.
pub fn leaf(pieces: &[&[u8]]) -> Hash {
    let mut bytes = Vec::with_capacity(64);
    bytes.push(LEAF);
    for piece in pieces {
        bytes.extend_from_slice(piece);
    }
    sha256(&bytes)
}

fn node(left: &Hash, right: &Hash) -> Hash {
    let mut bytes = [NODE; 65];
    bytes[1..33].copy_from_slice(left);
    bytes[33..].copy_from_slice(right);
    sha256(&bytes)
}

/// Returns the number of leaves in the left subtree of a tree with at least two leaves.
fn left_size(leaves: u64) -> u64 {
    1 << (leaves - 1).ilog2()
}

fn halves(leaves: &[Hash]) -> (&[Hash], &[Hash]) {
    leaves.split_at(left_size(leaves.len() as u64) as usize)
}

pub fn root(leaves: &[Hash]) -> Hash {
    match leaves {
        [] => sha256(&[]),
        [only] => *only,
        _ => {
            let (left, right) = halves(leaves);
            node(&root(left), &root(right))
        }
    }
}

/// Returns the hashes that lead from the leaf at `index` to the root, the lowest first.
pub fn path(leaves: &[Hash], index: usize) -> Vec<Hash> {
    if leaves.len() < 2 {
        return Vec::new();
    }
    let (left, right) = halves(leaves);
    let (mut below, other) = match index.checked_sub(left.len()) {
        None => (path(left, index), right),
        Some(index) => (path(right, index), left),
    };
    below.push(root(other));
    below
}

/// Returns the root that a path leads to, or `None` if it is no path of this leaf in a tree of this size.
pub fn root_by_path(leaf: Hash, index: u64, size: u64, path: &[Hash]) -> Option<Hash> {
    if index >= size {
        return None;
    }
    if size == 1 {
        return path.is_empty().then_some(leaf);
    }
    let (other, below) = path.split_last()?;
    let left = left_size(size);
    Some(match index.checked_sub(left) {
        None => node(&root_by_path(leaf, index, left, below)?, other),
        Some(index) => node(other, &root_by_path(leaf, index, size - left, below)?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_env::hex;

    /// These are the leaves with which implementations of Certificate Transparency are tested.
    #[test]
    fn the_root_is_that_of_other_implementations() {
        let leaves = [
            "",
            "00",
            "10",
            "2021",
            "3031",
            "40414243",
            "5051525354555657",
            "606162636465666768696a6b6c6d6e6f",
        ];
        let leaves = leaves.map(|digits| leaf(&[hex::decode(digits).unwrap().as_slice()]));
        assert_eq!(
            hex::encode(&root(&leaves)),
            "5dc9da79a70659a9ad559cb701ded9a2ab9d823aad2f4960cfe370eff4604328"
        );
    }

    #[test]
    fn a_path_leads_to_the_root_only_from_its_own_place() {
        for size in 1..=19u64 {
            let leaves: Vec<Hash> = (0..size).map(|n| sha256(&n.to_be_bytes())).collect();
            let whole = Some(root(&leaves));
            for (index, hash) in (0..).zip(&leaves) {
                let path = path(&leaves, index as usize);
                for other in 0..=size {
                    let found = root_by_path(*hash, other, size, &path);
                    assert_eq!(found == whole, other == index, "{index} of {size}");
                }
                let longer = [path.as_slice(), &[*hash]].concat();
                assert_eq!(root_by_path(*hash, index, size, &longer), None);
            }
        }
    }
}
