//! Transfers extended attributes and ACLs, which an entry has beside its mode, owner and time. Makes them equal on
//! both sides.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use dfs_fs::{Address, Entry, Fs, When};
use dfs_wire::limits::USER_XATTRS;
use dfs_wire::{Code, Refusal, limits, v1};
use rustix::fs::{XattrFlags, lgetxattr, llistxattr, lremovexattr, lsetxattr};
use rustix::io::Errno;

use super::attributes::{Attribute, Unset};
use super::get::Get;
use super::progress::Summary;
use super::put::Put;
use super::{TransferOptions, alone, posix_acl};

const ACCESS: &str = "system.posix_acl_access";
const DEFAULT: &str = "system.posix_acl_default";

#[derive(Debug, Default, PartialEq)]
struct Extended {
    /// Everything could be read. Otherwise an attribute that is absent here is not removed on the other side.
    is_whole: bool,
    xattrs: BTreeMap<Bytes, Bytes>,
    /// The whole ACL, including the entries that follow from the mode.
    access: Vec<v1::AclEntry>,
    default: Vec<v1::AclEntry>,
}

/// Attributes of one entry that could not be read or set.
type Failed = Vec<(Attribute, io::Error)>;

/// The number of attempts for a change that the cluster refuses for a temporary reason.
const TRIES_MAX: u32 = 3;

/// Transfers them from a local file or directory to the entry at `to`.
pub(super) async fn put(put: &Put, from: &Path, to: &Address) -> Vec<Unset> {
    let path = from.to_owned();
    let read = move || Extended::of_local(&path);
    let (wanted, failed) = put.fs.env().blocking(read).await;
    let mut unset = unset(from, failed);
    unset.extend(wanted.set(put, to).await);
    unset
}

/// Transfers them from a file or directory of the cluster, at the moment of the get, to the local one at `to`.
pub(super) async fn get(get: &Get, from: &Address, to: &Path) -> Vec<Unset> {
    let from = match get.fs.stat_with_xattrs(from, get.when).await {
        Ok(from) => from,
        Err(refusal) => return vec![unread(refusal)],
    };
    let (wanted, to) = (Extended::of_entry(&from), to.to_owned());
    get.fs.env().blocking(move || wanted.set_local(&to)).await
}

/// An entry of a cluster at one moment.
pub(super) struct Original<'a> {
    pub(super) fs: &'a Fs,
    pub(super) at: &'a Address,
    pub(super) when: When,
}

/// Transfers them from one cluster to another, or within one cluster.
pub(super) async fn copy(from: Original<'_>, put: &Put, to: &Address) -> Vec<Unset> {
    match from.fs.stat_with_xattrs(from.at, from.when).await {
        Ok(from) => Extended::of_entry(&from).set(put, to).await,
        Err(refusal) => vec![unread(refusal)],
    }
}

fn unread(refusal: Refusal) -> Unset {
    let attribute = Attribute::Xattrs;
    Unset { attribute, refusal }
}

fn unset(path: &Path, failed: Failed) -> Vec<Unset> {
    let unset = failed.into_iter();
    let unset = unset.map(|(attribute, error)| Unset::local(attribute, path, &error));
    unset.collect()
}

/// See [`Transfers::copy_extended`](crate::Transfers::copy_extended).
pub(crate) async fn copy_one(
    fs: &Fs,
    at: &Address,
    when: When,
    to: &Address,
) -> Result<(), Refusal> {
    let mut put = Put::new(fs, TransferOptions::default(), Arc::default());
    put.alone = false;
    first(copy(Original { fs, at, when }, &put, to).await)
}

/// See [`Transfers::put_extended`](crate::Transfers::put_extended).
pub(crate) async fn put_one(fs: &Fs, from: &Path, to: &Address) -> Summary {
    // The condition on the version applies to the contents, and not to these changes.
    let fs = fs.with_if_lsn(None);
    let mut put = Put::new(&fs, TransferOptions::default(), Arc::default());
    put.alone = false;
    let unset = self::put(&put, from, to).await;
    put.tally.unset(from, to, unset);
    put.tally.summary()
}

fn first(unset: Vec<Unset>) -> Result<(), Refusal> {
    let mut unset = unset.into_iter();
    unset.next().map_or(Ok(()), |unset| Err(unset.refusal))
}

impl Extended {
    fn of_entry(entry: &Entry) -> Extended {
        let xattrs = entry.xattrs.iter();
        let default = entry.default_acl.iter().flat_map(|acl| &acl.entries);
        let mut default: Vec<_> = default.copied().collect();
        default.sort_by_key(|entry| (entry.tag, entry.id));
        Extended {
            is_whole: true,
            xattrs: xattrs
                .map(|xattr| (xattr.name.clone(), xattr.value.clone()))
                .collect(),
            access: entry.access_acl(),
            default,
        }
    }

    /// Reads them from a local entry. Also returns the ones that could not be read, and still transfers the rest.
    fn of_local(path: &Path) -> (Extended, Failed) {
        let (mut extended, mut failed) = (Extended::default(), Failed::new());
        let read = path.symlink_metadata().and_then(|meta| {
            extended.access = posix_acl::of_mode(meta.permissions().mode());
            names(path)
        });
        let names = read.unwrap_or_else(|e| {
            failed.push((Attribute::Xattrs, e));
            Vec::new()
        });
        for name in names {
            let attribute = match name.as_slice() {
                name if name.starts_with(USER_XATTRS) => Attribute::Xattrs,
                name if name == ACCESS.as_bytes() || name == DEFAULT.as_bytes() => Attribute::Acl,
                _ => continue,
            };
            if let Err(e) = value(path, &name).and_then(|value| extended.take(name, value)) {
                failed.push((attribute, e));
            }
        }
        extended.is_whole = failed.is_empty();
        (extended, failed)
    }

    fn take(&mut self, name: Vec<u8>, value: Bytes) -> io::Result<()> {
        match name.as_slice() {
            name if name == ACCESS.as_bytes() => self.access = acl(&value)?,
            name if name == DEFAULT.as_bytes() => self.default = acl(&value)?,
            _ => drop(self.xattrs.insert(name.into(), value)),
        }
        Ok(())
    }

    /// Returns what has to be set and what has to be removed to make `there` equal to this.
    fn changes(&self, there: &Extended) -> (Vec<v1::Xattr>, Vec<Bytes>) {
        let differs = |(name, value): &(&Bytes, &Bytes)| there.xattrs.get(*name) != Some(*value);
        let set = self.xattrs.iter().filter(differs);
        let set = set.map(|(name, value)| v1::Xattr {
            name: name.clone(),
            value: value.clone(),
        });
        let gone = there.xattrs.keys();
        let gone = gone.filter(|name| self.is_whole && !self.xattrs.contains_key(*name));
        (set.collect(), gone.cloned().collect())
    }

    async fn set(&self, put: &Put, at: &Address) -> Vec<Unset> {
        let entry = match put.fs.stat_with_xattrs(at, When::Head).await {
            Ok(entry) => entry.value,
            Err(refusal) => return vec![unread(refusal)],
        };
        let there = Extended::of_entry(&entry);
        let (set, remove) = self.changes(&there);
        let sets_xattrs = !set.is_empty() || !remove.is_empty();
        let sets_acl =
            self.is_whole && (&self.access, &self.default) != (&there.access, &there.default);
        if put.alone
            && entry.links > 1
            && (sets_xattrs || sets_acl)
            && let Err(refusal) = Box::pin(alone::separate(&put.fs, at, &entry)).await
        {
            return vec![unread(refusal)];
        }
        let mut done = Vec::new();
        if sets_xattrs {
            let set = || put.fs.set_xattrs(at, set.clone(), remove.clone());
            done.push((Attribute::Xattrs, tried(set).await));
        }
        if sets_acl {
            let change = v1::SetAcl {
                remove_access: true,
                remove_default: true,
                modify: self.access.clone(),
                modify_in_default: self.default.clone(),
                ..v1::SetAcl::default()
            };
            let set = || put.fs.set_acl(at, change.clone());
            done.push((Attribute::Acl, tried(set).await));
        }
        let mut unset = Vec::new();
        for (attribute, done) in done {
            match done {
                Ok(committed) => put.committed(&committed),
                Err(refusal) => unset.push(Unset { attribute, refusal }),
            }
        }
        unset
    }

    fn set_local(&self, path: &Path) -> Vec<Unset> {
        let is_denied = |(_, e): &(Attribute, io::Error)| e.kind() == ErrorKind::PermissionDenied;
        let mut failed = self.try_set(path);
        if failed.iter().any(is_denied) {
            failed = self.set_protected(path).unwrap_or(failed);
        }
        unset(path, failed)
    }

    /// Sets them on a file that its own owner may not read or write.
    fn set_protected(&self, path: &Path) -> io::Result<Failed> {
        let mode = path.symlink_metadata()?.permissions();
        std::fs::set_permissions(path, Permissions::from_mode(mode.mode() | 0o600))?;
        let mut failed = self.try_set(path);
        if let Err(e) = std::fs::set_permissions(path, mode) {
            failed.push((Attribute::Mode, e));
        }
        Ok(failed)
    }

    fn try_set(&self, path: &Path) -> Failed {
        let (there, mut failed) = Extended::of_local(path);
        if *self == there {
            return failed;
        }
        let (set, remove) = self.changes(&there);
        for xattr in &set {
            let done = lsetxattr(path, &xattr.name[..], &xattr.value, XattrFlags::empty());
            note(&mut failed, Attribute::Xattrs, done);
        }
        for name in &remove {
            note(
                &mut failed,
                Attribute::Xattrs,
                lremovexattr(path, &name[..]),
            );
        }
        for (name, wanted, there) in [
            (ACCESS, &self.access, &there.access),
            (DEFAULT, &self.default, &there.default),
        ] {
            if wanted != there {
                note(&mut failed, Attribute::Acl, set_acl(path, name, wanted));
            }
        }
        failed
    }
}

/// Keeps the first error of each kind of attribute.
fn note(failed: &mut Failed, attribute: Attribute, done: rustix::io::Result<()>) {
    let is_known = failed.iter().any(|(known, _)| *known == attribute);
    if let Err(e) = done.map_err(io::Error::from)
        && !is_known
    {
        failed.push((attribute, e));
    }
}

fn set_acl(path: &Path, name: &str, wanted: &[v1::AclEntry]) -> rustix::io::Result<()> {
    if posix_acl::is_more_than_a_mode(wanted) || name == DEFAULT && !wanted.is_empty() {
        return lsetxattr(path, name, &posix_acl::encode(wanted), XattrFlags::empty());
    }
    match lremovexattr(path, name) {
        Err(Errno::NODATA | Errno::OPNOTSUPP) => Ok(()),
        removed => removed,
    }
}

async fn tried<T, F>(change: impl Fn() -> F) -> Result<T, Refusal>
where
    F: Future<Output = Result<T, Refusal>>,
{
    for _ in 1..TRIES_MAX {
        match change().await {
            Err(refusal)
                if matches!(
                    refusal.code(),
                    Code::TimedOut | Code::Void | Code::SessionGone | Code::Conflict
                ) => {}
            done => return done,
        }
    }
    change().await
}

/// Returns no names if the file system does not support extended attributes.
fn names(path: &Path) -> io::Result<Vec<Vec<u8>>> {
    let mut list = Vec::with_capacity(limits::XATTR_BYTES_MAX);
    match llistxattr(path, rustix::buffer::spare_capacity(&mut list)) {
        Err(Errno::OPNOTSUPP) => return Ok(Vec::new()),
        listed => listed?,
    };
    let names = list.split(|byte| *byte == 0);
    let names = names.filter(|name| !name.is_empty());
    Ok(names.map(<[u8]>::to_vec).collect())
}

fn value(path: &Path, name: &[u8]) -> io::Result<Bytes> {
    let mut value = Vec::with_capacity(limits::XATTR_BYTES_MAX);
    lgetxattr(path, name, rustix::buffer::spare_capacity(&mut value))?;
    Ok(Bytes::copy_from_slice(&value))
}

fn acl(value: &[u8]) -> io::Result<Vec<v1::AclEntry>> {
    let unknown = || io::Error::new(ErrorKind::InvalidData, "its ACL is of an unknown form");
    posix_acl::decode(value).ok_or_else(unknown)
}
