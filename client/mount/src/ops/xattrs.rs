//! Serves extended attributes. Linux also reads and sets ACLs as such attributes.

use bytes::Bytes;
use dfs_fs::{AttrChange, Entry};
use dfs_wire::limits::USER_XATTRS;
use dfs_wire::{Code, v1};
use fuser::Errno;

use crate::errno::{Answered, errno, errno_of_owner};
use crate::mount::Mount;
use crate::rules::acl;
use crate::rules::processes::Process;
use crate::rules::table::ROOT;

const ACCESS: &[u8] = b"system.posix_acl_access";
const DEFAULT: &[u8] = b"system.posix_acl_default";
/// Reading one of these attributes of the root stores all unsaved bytes. Its value is the process id of the keeper. Earlier
/// builds know only the second name, for which the kernel first checks permissions, and so waits for the cluster.
pub(crate) const STORE_ALL: [&[u8]; 2] = [b"system.dfs_store_all", b"dfs.store_all"];

/// Returns false for attributes that no file has. The kernel asks for one of them before each write.
pub(crate) fn is_supported(name: &[u8]) -> bool {
    name.starts_with(USER_XATTRS) || [ACCESS, DEFAULT].contains(&name) || STORE_ALL.contains(&name)
}

impl Mount {
    /// Refuses other users unless they are allowed. The kernel skips this check for the attributes `system.*`.
    pub(crate) fn refuse_stranger(&self, process: Process) -> Answered {
        match self.options.allows_others || process.uid == self.options.local_user {
            true => Ok(()),
            false => Err(Errno::EACCES),
        }
    }

    async fn entry_with_xattrs(&self, ino: u64) -> Answered<Entry> {
        let place = self.place(ino)?;
        // The cluster does not have `.at` and its symlinks.
        if place.inode == 0 {
            return self.entry(ino).await;
        }
        let answer = Box::pin(place.fs.stat_with_xattrs(&place.at, place.when())).await;
        Ok(answer.map_err(errno)?.value)
    }

    pub(crate) async fn xattr(&self, ino: u64, name: &[u8]) -> Answered<Vec<u8>> {
        if ino == ROOT && STORE_ALL.contains(&name) {
            self.store_all().await?;
            return Ok(std::os::unix::process::parent_id().to_string().into_bytes());
        }
        if name.starts_with(USER_XATTRS) {
            let all = self.entry_with_xattrs(ino).await?.xattrs;
            let found = all.into_iter().find(|xattr| xattr.name == name);
            return found.map(|it| it.value.to_vec()).ok_or(Errno::ENODATA);
        }
        let mut entry = self.entry(ino).await?;
        let pending = self.with(|state| state.file(ino).map(|file| file.unsaved.pending()));
        entry.mode = pending.ok().and_then(|it| it.mode).unwrap_or(entry.mode);
        let entries = match name {
            ACCESS if entry.acl.is_some() => Some(entry.access_acl()),
            DEFAULT => entry.default_acl.map(|acl| acl.entries),
            _ => None,
        };
        let entries = entries.ok_or(Errno::ENODATA)?;
        Ok(acl::encode(&entries, &self.owners()))
    }

    /// Returns the names, each followed by a NUL byte.
    pub(crate) async fn xattr_names(&self, ino: u64) -> Answered<Vec<u8>> {
        let entry = self.entry_with_xattrs(ino).await?;
        let names = entry.xattrs.iter().map(|xattr| &xattr.name[..]);
        let mut names: Vec<&[u8]> = names.filter(|name| name.starts_with(USER_XATTRS)).collect();
        names.extend(entry.acl.as_ref().map(|_| ACCESS));
        names.extend(entry.default_acl.as_ref().map(|_| DEFAULT));
        let ended = names.into_iter().flat_map(|name| name.iter().chain(&[0]));
        Ok(ended.copied().collect())
    }

    /// Sets an attribute, or removes it if there is no value.
    pub(crate) async fn set_xattr(
        &self,
        ino: u64,
        name: Bytes,
        value: Option<Bytes>,
        flags: i32,
    ) -> Answered {
        let at = self.changeable(ino)?.at;
        if name == ACCESS || name == DEFAULT {
            return Box::pin(self.set_acl(ino, &name, value)).await;
        }
        if !name.starts_with(USER_XATTRS) {
            return Err(Errno::EOPNOTSUPP);
        }
        if flags != 0 && !self.noting.has_earlier() {
            let all = self.entry_with_xattrs(ino).await?.xattrs;
            match all.iter().any(|xattr| xattr.name == name) {
                true if flags & libc::XATTR_CREATE != 0 => return Err(Errno::EEXIST),
                false if flags & libc::XATTR_REPLACE != 0 => return Err(Errno::ENODATA),
                _ => {}
            }
        }
        let (set, removed) = match value {
            Some(value) => (vec![v1::Xattr { name, value }], Vec::new()),
            None => (Vec::new(), vec![name]),
        };
        let removes = set.is_empty();
        let done = match Box::pin(self.fs.set_xattrs(&at, set, removed)).await {
            Err(refusal) if refusal.code() == Code::NotFound && removes => Err(Errno::ENODATA),
            // The attributes of the file would be too large together.
            Err(refusal) if refusal.code() == Code::Invalid => Err(Errno::ENOSPC),
            done => done.map_err(errno),
        }?;
        self.changed(ino, done.lsn);
        Ok(())
    }

    /// Clears set-gid before a caller outside the file's group sets its ACL, as Linux does at `chmod`. The kernel leaves this
    /// to the mount. The cluster does it only for users that it knows.
    pub(crate) async fn prepare_acl(&self, ino: u64, name: &[u8], process: Process) -> Answered {
        let is_known = self.options.restricted.is_some() || self.options.is_machine;
        if name != ACCESS || process.uid == 0 || is_known {
            return Ok(());
        }
        let at = self.changeable(ino)?.at;
        let attr = self.attributes(ino).await?.attr;
        let mode = u32::from(attr.perm);
        if mode & libc::S_ISGID == 0 {
            return Ok(());
        }
        let status = self.status_of(process).await;
        if process.has_group(attr.gid, &status) {
            return Ok(());
        }
        self.store(ino).await?;
        let change = AttrChange {
            mode: Some(mode & !libc::S_ISGID),
            uid: None,
            gid: None,
            mtime_ns: None,
        };
        let done = Box::pin(self.fs.set_attr(&at, change)).await;
        self.changed(ino, done.map_err(errno_of_owner)?.lsn);
        Ok(())
    }

    async fn set_acl(&self, ino: u64, name: &[u8], value: Option<Bytes>) -> Answered {
        let entries = match value.filter(|value| !value.is_empty()) {
            Some(value) => acl::decode(&value, &self.owners()).ok_or(Errno::EINVAL)?,
            None => Vec::new(),
        };
        let change = match name {
            ACCESS => v1::SetAcl {
                remove_access: true,
                modify: entries,
                ..v1::SetAcl::default()
            },
            _ => v1::SetAcl {
                remove_default: true,
                modify_in_default: entries,
                ..v1::SetAcl::default()
            },
        };
        // A mode that waits with unsaved bytes is older than this change.
        self.store(ino).await?;
        let at = self.place(ino)?.at;
        let done = self.fs.set_acl(&at, change).await;
        self.changed(ino, done.map_err(errno_of_owner)?.lsn);
        Ok(())
    }
}
