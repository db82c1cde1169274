//! Gives new entries the default mode, this client as owner, and the current time.

use dfs_wire::v1::{self, CommitMode, mutate::Op};

use crate::fs::Fs;

impl Fs {
    /// Returns the same client, which does not keep the attributes of the files that it puts.
    pub fn making_new(&self) -> Fs {
        Fs {
            makes_new: true,
            ..self.clone()
        }
    }

    /// Returns the same client for copies of stored entries, whose owners an administrator keeps as they are given.
    /// Without this, the cluster replaces the local uid and gid by the user who has signed in.
    pub fn copying_owners(&self) -> Fs {
        Fs {
            copies_owners: true,
            ..self.clone()
        }
    }

    /// Returns the same client for a request that names the local user as the owner.
    pub(super) fn for_default_owner(&self) -> Fs {
        Fs {
            copies_owners: false,
            ..self.clone()
        }
    }

    /// Returns the same client, which tells the cluster whether somebody chose the mode of new entries.
    pub(super) fn for_mode(&self, chosen: Option<u32>) -> Fs {
        Fs {
            mode_not_chosen: chosen.is_none(),
            ..self.clone()
        }
    }

    /// Replaces the requested attributes by defaults. A commit that must create a file writes the unfinished file of
    /// a put, and keeps them: no other client reads that file, and its bytes get their attributes by a copy.
    /// Returns whether it replaced them.
    pub(super) fn give_defaults(&self, op: &mut Op) -> bool {
        let (attr, mode) = match op {
            Op::Commit(commit) if commit.mode() != CommitMode::Create => (&mut commit.attr, 0o644),
            Op::Copy(copy) => (&mut copy.attr, 0o644),
            Op::MakeDirectory(make) => (&mut make.attr, 0o755),
            Op::MakeSpecial(make) => (&mut make.attr, 0o644),
            Op::MakeUnnamed(make) => (&mut make.attr, 0o644),
            Op::MakeHeld(make) => (&mut make.attr, 0o644),
            Op::MakeSymlink(make) => (&mut make.attr, 0o777),
            _ => return false,
        };
        *attr = Some(v1::Attr {
            mode,
            uid: self.config().uid,
            gid: self.config().gid,
            mtime_ns: self.now_ns(),
        });
        true
    }
}
