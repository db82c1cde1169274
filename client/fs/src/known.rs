//! Changes an entry that is named by its inode, at its current place.

use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::dialog::with_opened;
use crate::entry::{Committed, Entry};
use crate::fs::Fs;
use crate::links::places;
use crate::when::{Consistency, When};

/// Each failed attempt shows that another client has changed the entry. After this many, the client gives up.
const TRIES_MAX: u32 = 1_000;

impl Fs {
    /// Finds the current place of the entry, and sends the version seen there with the change. So a change never
    /// reaches another entry that has taken the name since.
    pub(crate) async fn mutate_known(&self, at: &Address, op: Op) -> Result<Committed, Refusal> {
        let newest = self.with_consistency(Consistency::Linearizable);
        let mut refused: Option<(u64, Refusal)> = None;
        for _ in 0..TRIES_MAX {
            let entry = newest.stat(at, When::Head).await?.value;
            match refused {
                // The version has not changed, so the condition of the request itself has failed.
                Some((version, refusal)) if version == entry.lsn => return Err(refusal),
                _ => {}
            }
            if !is_found_by_place(&entry) || entry.name.is_empty() && is_about_name(&op) {
                return Err(nameless(at, &entry));
            }
            let mut op = op.clone();
            if let Some(path) = changed(&mut op, &at.to_wire()) {
                *path = at.now_at(&entry).to_wire();
            }
            let version = self.if_lsn.unwrap_or(entry.lsn);
            let fs = self.with_if_lsn(Some(version));
            match with_opened(entry.inode, fs.mutate_there(at, op)).await {
                Err(refusal) if refusal.code() == Code::Conflict && self.if_lsn.is_none() => {
                    refused = Some((entry.lsn, refusal));
                }
                answered => return answered,
            }
        }
        let refusal = refused.map(|(_, refusal)| refusal);
        Err(refusal.unwrap_or_else(|| {
            Refusal::new(
                Code::Conflict,
                at.to_string(),
                "other clients keep changing it",
            )
        }))
    }
}

/// Returns the path of the entry that is changed. The other path of the operation may be a former name of the entry,
/// and is not replaced.
fn changed<'a>(op: &'a mut Op, at: &v1::Path) -> Option<&'a mut v1::Path> {
    let is_copy = matches!(op, Op::Copy(_));
    let mut places = places(op);
    if is_copy {
        places.reverse();
    }
    let mut paths = places.into_iter().map(|(path, _)| path);
    paths.find(|path| *path == at)
}

/// Returns whether the answer says where the entry stands now: under a name, or without a name as its own parent.
fn is_found_by_place(entry: &Entry) -> bool {
    match entry.name.is_empty() {
        true => entry.parent == entry.inode,
        false => entry.links > 0,
    }
}

/// Returns whether the operation changes the name of the entry, and not the file.
fn is_about_name(op: &Op) -> bool {
    matches!(op, Op::Remove(_) | Op::Rename(_) | Op::Exchange(_))
}

fn nameless(at: &Address, entry: &Entry) -> Refusal {
    let why = match entry.links {
        0 => "its last name was removed",
        _ => "this name was removed, but the file has others",
    };
    Refusal::new(Code::NotFound, at.to_string(), why)
}
