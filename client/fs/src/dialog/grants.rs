//! Keeps the grants that materializers send, and adds them to the requests that name their inodes (FOLD-M4). A request by
//! path carries none, so it gets the present permissions, as `open(2)` does.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI32, Ordering};

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::v1::{self, UserRole, mutate};
use parking_lot::Mutex;

use crate::links::places;

/// Grants that were not used while this many others arrived are dropped, unless they are held or kept. So the others take at
/// most some MiB.
const ROUND_GRANTS: u64 = 1 << 15;
const NO_ROLE: i32 = -1;

tokio::task_local! {
    static OPENED: u64;
}

/// Runs steps that work on a file that was opened before. Their requests carry its grants, even if they name a path.
pub(crate) fn with_opened<F: Future>(inode: u64, steps: F) -> impl Future<Output = F::Output> {
    OPENED.scope(inode, steps)
}

pub(crate) struct Grants {
    /// The role in the last answer to a verified user.
    role: AtomicI32,
    kept: Mutex<Kept>,
}

#[derive(Default)]
struct Kept {
    by_inode: BTreeMap<u64, OfInode>,
    /// Counts the grants that have arrived.
    arrived: u64,
}

#[derive(Default)]
struct OfInode {
    /// The newest grant for each set of rights.
    grants: Vec<v1::Grant>,
    /// The value of `Kept::arrived` at the last use.
    used: u64,
    is_held: bool,
    /// The program has asked to keep them.
    is_kept: bool,
}

/// How a request changes the files that this client holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Holding {
    Unchanged,
    Begins,
    Ends(u64),
}

impl Holding {
    pub(super) fn of(op: &Op) -> Holding {
        let Op::Mutate(mutate) = op else {
            return Holding::Unchanged;
        };
        match &mutate.op {
            Some(mutate::Op::Hold(_) | mutate::Op::MakeUnnamed(_) | mutate::Op::MakeHeld(_)) => {
                Holding::Begins
            }
            Some(mutate::Op::Release(release)) => Holding::Ends(release.inode),
            _ => Holding::Unchanged,
        }
    }
}

impl Grants {
    pub(super) fn new() -> Grants {
        Grants {
            role: AtomicI32::new(NO_ROLE),
            kept: Mutex::default(),
        }
    }

    /// `None`: no materializer has verified the user of this client.
    pub(crate) fn role(&self) -> Option<UserRole> {
        UserRole::try_from(self.role.load(Ordering::Relaxed)).ok()
    }

    /// Returns the grants for a request.
    pub(super) fn carried(&self, op: &mut Op) -> Vec<v1::Grant> {
        if self.role().is_none() {
            return Vec::new();
        }
        let base = |path: &Option<v1::Path>| path.as_ref().map_or(0, |path| path.base_inode);
        let mut source = 0;
        let [first, second] = match op {
            Op::Stat(stat) => [base(&stat.path), stat.inode],
            Op::List(list) => [base(&list.path), 0],
            Op::TestLock(test) => [base(&test.path), test.inode],
            Op::Mutate(mutate) | Op::Plan(mutate) => {
                if let Some(mutate::Op::CopyRange(copy)) = &mutate.op {
                    source = copy.from_inode;
                }
                let paths = mutate.op.as_mut().map(places).unwrap_or_default();
                [0, 1].map(|at: usize| paths.get(at).map_or(0, |(path, _)| path.base_inode))
            }
            _ => return Vec::new(),
        };
        let opened = OPENED.try_with(|inode| *inode).unwrap_or(0);
        self.of_inodes(&[first, second, source, opened])
    }

    /// Returns the grants for these inodes, of which some may be 0 or equal.
    pub(crate) fn of_inodes(&self, inodes: &[u64]) -> Vec<v1::Grant> {
        let mut carried = Vec::new();
        for (at, inode) in inodes.iter().enumerate() {
            if *inode != 0 && !inodes[..at].contains(inode) {
                carried.extend(self.kept.lock().use_of(*inode));
            }
        }
        carried
    }

    pub(crate) fn adopt(&self, grants: Vec<v1::Grant>, is_held: bool) {
        for grant in grants {
            self.kept.lock().add(grant, is_held);
        }
    }

    pub(crate) fn keep(&self, inode: u64, is_kept: bool) {
        if let Some(of_inode) = self.kept.lock().by_inode.get_mut(&inode) {
            of_inode.is_kept = is_kept;
        }
    }

    /// Drops the grants of files that were released together with another one.
    pub(crate) fn forget(&self, inodes: &[u64]) {
        let mut kept = self.kept.lock();
        for inode in inodes {
            kept.by_inode.remove(inode);
        }
    }

    /// Takes the grants out of an answer.
    pub(super) fn hear(&self, answer: &mut v1::Answer, holding: Holding) {
        let Some(role) = answer.role else {
            return;
        };
        self.role.store(role, Ordering::Relaxed);
        let (mut grants, mut done) = (std::mem::take(&mut answer.grants), None);
        match &mut answer.body {
            Some(Body::Entry(entry)) => grants.append(&mut entry.grants),
            Some(Body::Listing(listing)) => {
                for entry in listing.directory.iter_mut().chain(&mut listing.entries) {
                    grants.append(&mut entry.grants);
                }
            }
            Some(Body::Done(it)) => done = Some(it.inode),
            Some(Body::Begun(begun)) => done = begun.done.map(|it| it.inode),
            _ => {}
        }
        for grant in grants {
            let is_held = holding == Holding::Begins && done == Some(grant.inode);
            self.kept.lock().add(grant, is_held);
        }
        if let (Holding::Ends(inode), Some(_)) = (holding, done) {
            self.kept.lock().by_inode.remove(&inode);
        }
    }
}

impl Kept {
    fn use_of(&mut self, inode: u64) -> Vec<v1::Grant> {
        let Some(of_inode) = self.by_inode.get_mut(&inode) else {
            return Vec::new();
        };
        of_inode.used = self.arrived;
        of_inode.grants.clone()
    }

    fn add(&mut self, mut grant: v1::Grant, is_held: bool) {
        // Otherwise it would keep the whole message in memory.
        grant.signature = grant.signature.to_vec().into();
        self.arrived += 1;
        let arrived = self.arrived;
        let of_inode = self.by_inode.entry(grant.inode).or_default();
        let kind = |grant: &v1::Grant| (grant.rights, grant.is_of_past);
        of_inode.grants.retain(|old| kind(old) != kind(&grant));
        of_inode.grants.reserve_exact(1);
        of_inode.grants.push(grant);
        of_inode.used = arrived;
        of_inode.is_held |= is_held;
        if arrived.is_multiple_of(ROUND_GRANTS) {
            let is_needed =
                |it: &OfInode| it.is_held || it.is_kept || it.used + ROUND_GRANTS > arrived;
            self.by_inode.retain(|_, it| is_needed(it));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(grants: &Grants, inode: u64, rights: u32, holding: Holding) {
        let done = v1::Done {
            inode,
            ..v1::Done::default()
        };
        let grant = v1::Grant {
            inode,
            rights,
            ..v1::Grant::default()
        };
        let mut answer = v1::Answer {
            role: Some(UserRole::None as i32),
            grants: vec![grant],
            body: Some(Body::Done(done)),
            ..v1::Answer::default()
        };
        grants.hear(&mut answer, holding);
    }

    fn rights(grants: &Grants, inode: u64) -> Vec<u32> {
        let mut stat = Op::Stat(v1::StatRequest {
            inode,
            ..v1::StatRequest::default()
        });
        let carried = grants.carried(&mut stat);
        carried.iter().map(|grant| grant.rights).collect()
    }

    #[test]
    fn a_weaker_grant_does_not_replace_a_stronger_one_and_held_files_keep_theirs() {
        let grants = Grants::new();
        for rights in [14, 12, 12] {
            made(&grants, 5, rights, Holding::Unchanged);
        }
        made(&grants, 6, 14, Holding::Begins);
        assert_eq!(rights(&grants, 5), [14, 12]);
        assert!(rights(&grants, 0).is_empty(), "a path carries nothing");
        assert_eq!(OPENED.sync_scope(6, || rights(&grants, 0)), [14]);
        made(&grants, 7, 8, Holding::Unchanged);
        grants.keep(7, true);
        for inode in 100..100 + 2 * ROUND_GRANTS {
            made(&grants, inode, 14, Holding::Unchanged);
        }
        assert!(rights(&grants, 5).is_empty());
        assert_eq!(rights(&grants, 6), [14]);
        assert_eq!(rights(&grants, 7), [8]);
        made(&grants, 6, 14, Holding::Ends(6));
        assert!(rights(&grants, 6).is_empty());
    }
}
