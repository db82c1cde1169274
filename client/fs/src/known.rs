//! Changes an entry that is named by its inode, at its current place.

use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::dialog::with_opened;
use crate::entry::{Committed, Entry};
use crate::fs::Fs;
use crate::links::places;
use crate::walk::Walked;
use crate::when::{Consistency, When};

/// Each failed attempt shows that another client has changed the entry. After this many, the client gives up.
const TRIES_MAX: u32 = 1_000;
/// A request is sent to this many places of a file. A file that is renamed each time before it arrives is not found.
const MOVES_MAX: u32 = 32;

impl Fs {
    /// Finds the current place of the entry, and sends the version seen there with the change. So a change never
    /// reaches another entry that has taken the name since.
    pub(crate) async fn mutate_known(&self, at: &Address, op: Op) -> Result<Committed, Refusal> {
        let newest = self.with_consistency(Consistency::Linearizable);
        let mut refused: Option<((u64, u64), Refusal)> = None;
        // An outdated version only causes a conflict, so the first one need not wait for the end of the log.
        let mut first = match self.consistency {
            Consistency::AtLeast(_) => Box::pin(self.find(at, When::Head)).await?,
            _ => None,
        };
        for _ in 0..TRIES_MAX {
            let entry = match first
                .take()
                .filter(|it| is_found_by_place(it) && it.links > 0)
            {
                Some(first) => first.value,
                None => newest.stat(at, When::Head).await?.value,
            };
            // A removed entry keeps its version and its place.
            if !is_found_by_place(&entry) || entry.name.is_empty() && is_about_name(&op) {
                return Err(nameless(at, &entry));
            }
            match refused {
                // Version and place have not changed, so the condition of the request itself has failed.
                Some((seen, refusal)) if seen == (entry.lsn, entry.parent) => return Err(refusal),
                _ => {}
            }
            let mut op = op.clone();
            if let Some(path) = changed(&mut op, &at.to_wire()) {
                *path = at.now_at(&entry).to_wire();
            }
            let version = self.if_lsn.unwrap_or(entry.lsn);
            let fs = self.with_if_lsn(Some(version));
            match with_opened(entry.inode, fs.mutate_there(at, op)).await {
                Err(refusal) if refusal.code() == Code::Conflict && self.if_lsn.is_none() => {
                    refused = Some(((entry.lsn, entry.parent), refusal));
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

impl Fs {
    /// Changes an entry that a walk has found, even if it was moved since. The change does not go through another entry
    /// that has taken the path of its directory. `change` gets the client and the address to use, and the present entry.
    pub async fn change_walked(
        &self,
        walked: &Walked,
        change: impl AsyncFn(&Fs, &Address, &Entry) -> Result<Committed, Refusal>,
    ) -> Result<Committed, Refusal> {
        let (at, seen) = (&walked.address, &walked.entry);
        match change(&self.with_if_lsn(Some(seen.lsn)), at, seen).await {
            Err(it) if matches!(it.code(), Code::Conflict | Code::NotFound | Code::WrongKind) => {}
            answered => return answered,
        }
        // Older builds do not name the parent.
        let place = if seen.parent == 0 {
            at.clone()
        } else {
            Address::place_of(at.tree(), seen)
        };
        let found = Box::pin(self.find(&place, When::Head)).await?;
        // An editor may have saved a new file under the name. Then both are changed.
        if let Some(present) = found.filter(|it| it.kind == seen.kind) {
            let done = change(self, &place, &present).await?;
            if present.inode == seen.inode {
                return Ok(done);
            }
        }
        if seen.parent == 0 {
            return Err(Refusal::new(
                Code::NotFound,
                at.to_string(),
                "it has left this name",
            ));
        }
        let itself = Address::of_entry(at.tree(), seen);
        let present = Box::pin(self.stat(&itself, When::Head)).await?;
        change(self, &itself, &present).await
    }

    /// Returns the address by inode of the file to which `at` leads. This costs a request only for a path.
    pub(crate) async fn file_at(&self, at: &Address) -> Result<Address, Refusal> {
        if at.known().is_some() {
            return Ok(at.clone());
        }
        let newest = self.with_consistency(Consistency::Linearizable);
        let (_, entry) = Box::pin(newest.follow_links(at, When::Head)).await?;
        match entry.is_file() {
            true => Ok(Address::of_entry(at.tree(), &entry)),
            false => Err(no_file(at, &entry)),
        }
    }

    /// Sends a request that names a place and an inode, and is refused if the file is not there. It then looks for the
    /// file, and sends the request again. So changes of other clients cause no conflicts, and a file that was not renamed
    /// needs one round trip. `file` comes from [`Fs::file_at`].
    pub(crate) async fn at_its_place<T, F>(
        &self,
        file: &Address,
        send: impl Fn(v1::Path, u64) -> F,
    ) -> Result<T, Refusal>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        let (inode, mut version) = file.known().map_or((0, 0), |it| (it.inode, it.lsn));
        let mut place = file.to_wire();
        for _ in 1..MOVES_MAX {
            let refusal = match with_opened(inode, Box::pin(send(place.clone(), inode))).await {
                Err(refusal) if is_of_place(refusal.code()) => refusal,
                answered => return answered,
            };
            let newest = self.with_consistency(Consistency::Linearizable);
            let entry = Box::pin(newest.stat(file, When::Head)).await?.value;
            if !is_found_by_place(&entry) {
                return Err(nameless(file, &entry));
            }
            let found = file.now_at(&entry).to_wire();
            if entry.lsn == version && found == place {
                return Err(refusal); // the file was there all the time
            }
            (place, version) = (found, entry.lsn);
        }
        with_opened(inode, Box::pin(send(place, inode))).await
    }
}

/// Returns whether a request may have been refused because its file has moved.
fn is_of_place(code: Code) -> bool {
    matches!(code, Code::NotFound | Code::WrongKind | Code::Denied)
}

pub(crate) fn no_file(at: &Address, entry: &Entry) -> Refusal {
    let why = format!("it is a {}, not a file", entry.kind_name());
    let refusal = Refusal::new(Code::WrongKind, at.to_string(), why);
    match entry.is_directory() {
        true => refusal.found(v1::Kind::Directory),
        false => refusal,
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
