//! Sets owner, mode and times of local entries. An attribute that cannot be set is reported, but the contents are
//! always kept.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use dfs_fs::Kind;
use dfs_wire::{Code, Refusal, v1};
use rustix::fs::{AtFlags, CWD, Mode, Timespec, Timestamps};
use rustix::io::Errno;

use super::local;

const NS: i64 = 1_000_000_000;
const SET_UID: u32 = 0o4000;
const SET_GID: u32 = 0o2000;

/// An attribute that is transferred with the contents of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attribute {
    Owner,
    /// The owner of the source, if it is another user. Only root can set it here.
    OtherOwner,
    /// Set-uid and set-gid, which are dropped if the owner is another user.
    SetId,
    Mode,
    Time,
    /// Owner, mode and time, which the cluster sets in one step.
    Basic,
    Xattrs,
    Acl,
}

impl Attribute {
    pub fn name(self) -> &'static str {
        match self {
            Attribute::Owner | Attribute::OtherOwner => "owner",
            Attribute::SetId => "set-uid and set-gid",
            Attribute::Mode => "mode",
            Attribute::Time => "time",
            Attribute::Basic => "owner, mode and time",
            Attribute::Xattrs => "extended attributes",
            Attribute::Acl => "ACL",
        }
    }
}

/// An attribute that could not be set, although the contents are there.
#[derive(Clone, Debug)]
pub(crate) struct Unset {
    pub(crate) attribute: Attribute,
    pub(crate) refusal: Refusal,
}

impl Unset {
    pub(crate) fn local(attribute: Attribute, path: &Path, error: &io::Error) -> Unset {
        let doing = format!("setting the {} of", attribute.name());
        Unset {
            attribute,
            refusal: local::refusal(&doing, path, error).advice(advice(attribute, error)),
        }
    }

    /// Returns whether only root could have set it.
    pub(crate) fn is_of_other_owner(&self) -> bool {
        matches!(self.attribute, Attribute::OtherOwner | Attribute::SetId)
    }

    fn other_owner(attribute: Attribute, path: &Path) -> Unset {
        let what = format!("setting the {} of {}", attribute.name(), path.display());
        let refusal = Refusal::new(Code::Denied, what, "only root can set another owner");
        Unset {
            attribute,
            refusal: refusal.advice("Run the command as root to keep owners"),
        }
    }
}

/// Advises to run as another user only if permissions are missing.
fn advice(attribute: Attribute, error: &io::Error) -> &'static str {
    const NOT_KEPT: [Errno; 6] = [
        Errno::OPNOTSUPP,
        Errno::NOSYS,
        Errno::NOSPC,
        Errno::DQUOT,
        Errno::RANGE,
        Errno::TOOBIG,
    ];
    let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
    let is_root = rustix::process::geteuid().is_root();
    let errno = Errno::from_io_error(error);
    let is_extended = matches!(attribute, Attribute::Xattrs | Attribute::Acl);
    match errno.is_some_and(|errno| NOT_KEPT.contains(&errno)) || is_denied && is_root {
        true if is_extended => "The local file system does not support them; omit --xattrs",
        true => "The local file system does not support it; use another file system if you need it",
        false if is_denied => "Run the command again as a user who may set it",
        false => "Check the local file system",
    }
}

/// The entry that gets attributes: an open file, or any other entry by its path.
#[derive(Clone, Copy)]
pub(crate) enum On<'a> {
    File(&'a File),
    Path(&'a Path),
}

impl On<'_> {
    fn set_owner(self, uid: Option<u32>, gid: Option<u32>) -> io::Result<()> {
        match self {
            On::File(file) => std::os::unix::fs::fchown(file, uid, gid),
            On::Path(path) => std::os::unix::fs::lchown(path, uid, gid),
        }
    }

    fn set_mode(self, mode: u32) -> io::Result<()> {
        let mode = Mode::from_raw_mode(mode);
        let set = match self {
            On::File(file) => rustix::fs::fchmod(file, mode),
            On::Path(path) => rustix::fs::chmod(path, mode),
        };
        set.map_err(io::Error::from)
    }

    fn set_time(self, mtime_ns: i64) -> io::Result<()> {
        let time = Timespec {
            tv_sec: mtime_ns.div_euclid(NS),
            tv_nsec: mtime_ns.rem_euclid(NS),
        };
        let times = Timestamps {
            last_access: time,
            last_modification: time,
        };
        let set = match self {
            On::File(file) => rustix::fs::futimens(file, &times),
            On::Path(path) => rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW),
        };
        set.map_err(io::Error::from)
    }

    fn owner(self) -> io::Result<Owner> {
        let found = match self {
            On::File(file) => file.metadata()?,
            On::Path(path) => path.symlink_metadata()?,
        };
        Ok(Owner {
            uid: found.uid(),
            gid: found.gid(),
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Owner {
    uid: u32,
    gid: u32,
}

impl Owner {
    fn of(attr: &v1::Attr) -> Owner {
        let (uid, gid) = (attr.uid, attr.gid);
        Owner { uid, gid }
    }
}

/// Returns whether an existing local entry already has the mode that a copy gets, and also the owner if owners are
/// kept. If so, copying it again loses nothing.
pub(crate) fn are_kept(found: &v1::Attr, kind: Kind, attr: &v1::Attr, keep_owner: bool) -> bool {
    let owner = Owner::of(found);
    let has_owner = !keep_owner || owner == Owner::of(attr);
    has_owner && found.mode == mode_for(attr, kind, owner)
}

/// Sets as many attributes of `attr` on the entry at `path` as possible. Call it for a directory only after all
/// changes below it.
pub(crate) fn set(
    path: &Path,
    on: On<'_>,
    kind: Kind,
    attr: &v1::Attr,
    keep_owner: bool,
) -> Vec<Unset> {
    let mut unset = Vec::new();
    let mut note = |attribute, done: io::Result<()>| {
        if let Err(e) = done {
            unset.push(Unset::local(attribute, path, &e));
        }
    };
    // The owner is set first, because this clears bits of the mode.
    if keep_owner {
        let done = on.set_owner(Some(attr.uid), Some(attr.gid));
        if done.is_err() {
            // This user may be a member of the group, and can then set the group alone.
            let _ = on.set_owner(None, Some(attr.gid));
        }
        note(Attribute::Owner, done);
    }
    let mut others = Vec::new();
    if !keep_owner && on.owner().is_ok_and(|owner| owner != Owner::of(attr)) {
        others.push(Unset::other_owner(Attribute::OtherOwner, path));
    }
    // A symlink has no mode of its own.
    if kind != Kind::Symlink {
        let has_rights = attr.mode & (SET_UID | SET_GID) != 0;
        let mode = match has_rights.then(|| on.owner()) {
            None => attr.mode,
            Some(Ok(owner)) => mode_for(attr, kind, owner),
            Some(Err(_)) => attr.mode & !(SET_UID | SET_GID),
        };
        note(Attribute::Mode, on.set_mode(mode));
        if mode != attr.mode {
            others.push(Unset::other_owner(Attribute::SetId, path));
        }
    }
    note(Attribute::Time, on.set_time(attr.mtime_ns));
    unset.extend(others);
    unset
}

/// Returns the mode of a copy that belongs to this owner. A program that runs with the rights of its owner must not
/// run with the rights of the user who copied it.
fn mode_for(attr: &v1::Attr, kind: Kind, Owner { uid, gid }: Owner) -> u32 {
    let mut mode = attr.mode;
    if uid != attr.uid {
        mode &= !SET_UID;
    }
    // On a directory, this bit only determines the group of new entries.
    if gid != attr.gid || uid != attr.uid && kind != Kind::Directory {
        mode &= !SET_GID;
    }
    mode
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rights_of_an_owner_go_where_the_owner_is_another() {
        let attr = v1::Attr {
            mode: 0o6755,
            uid: 1,
            gid: 2,
            mtime_ns: 0,
        };
        let file = |(uid, gid)| mode_for(&attr, Kind::File, Owner { uid, gid });
        assert_eq!(
            [(1, 2), (1, 9), (9, 2), (9, 9)].map(file),
            [0o6755, 0o4755, 0o755, 0o755]
        );
        let directory = |(uid, gid)| mode_for(&attr, Kind::Directory, Owner { uid, gid });
        assert_eq!([(9, 2), (9, 9)].map(directory), [0o2755, 0o755]);
    }

    #[test]
    fn an_owner_that_only_root_can_give_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        let file = File::create(&path).unwrap();
        let found = path.metadata().unwrap();
        let attr = |uid| v1::Attr {
            mode: 0o4755,
            uid,
            gid: found.gid(),
            mtime_ns: 0,
        };
        let unset = |uid| {
            let unset = set(&path, On::File(&file), Kind::File, &attr(uid), false);
            let attributes = unset.iter().map(|unset| unset.attribute);
            attributes.collect::<Vec<_>>()
        };
        assert_eq!(unset(found.uid()), []);
        let lost = [Attribute::OtherOwner, Attribute::SetId];
        assert_eq!(unset(found.uid() + 1), lost);
    }

    #[test]
    fn advice_follows_the_error() {
        let of = |attribute, errno: Errno| advice(attribute, &errno.into());
        for errno in [Errno::OPNOTSUPP, Errno::NOSPC, Errno::RANGE] {
            assert!(of(Attribute::Xattrs, errno).contains("omit --xattrs"));
            assert!(!of(Attribute::Owner, errno).contains("-X"));
        }
        assert!(of(Attribute::Xattrs, Errno::IO).contains("Check"));
    }

    #[test]
    fn what_cannot_be_set_does_not_keep_the_rest_from_being_set() {
        let dir = tempfile::tempdir().unwrap();
        let (path, gone) = (dir.path().join("f"), dir.path().join("gone"));
        let file = File::create(&path).unwrap();
        let attr = v1::Attr {
            mode: 0o640,
            uid: u32::MAX - 7,
            gid: u32::MAX - 7,
            mtime_ns: 5 * NS + 3,
        };
        // Root can set any owner, but not on a file that is gone.
        let unset = set(&gone, On::Path(&gone), Kind::File, &attr, true);
        let unset = unset.iter().map(|unset| unset.attribute);
        let all = [Attribute::Owner, Attribute::Mode, Attribute::Time];
        assert!(unset.eq(all));
        set(&path, On::File(&file), Kind::File, &attr, true);
        let found = path.metadata().unwrap();
        assert_eq!(
            (found.mode() & 0o7777, found.mtime(), found.mtime_nsec()),
            (0o640, 5, 3)
        );
    }
}
