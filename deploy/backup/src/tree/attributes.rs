//! Gives a restored entry its archived owner, permissions and times.
use dfs_fs::{Address, AttrChange, Entry, Fs, Kind};
use dfs_wire::modes::SET_IDS;
use dfs_wire::{Code, Refusal, v1};

pub(super) async fn acls_and_times(fs: &Fs, at: &Address, entry: &Entry) -> Result<(), Refusal> {
    if entry.acl.is_some() || entry.default_acl.is_some() {
        let change = v1::SetAcl {
            modify: entry.access_acl(),
            modify_in_default: entry.default_acl.clone().unwrap_or_default().entries,
            ..v1::SetAcl::default()
        };
        fs.set_acl(at, change).await?;
    }
    if entry.atime_ns != entry.mtime_ns {
        fs.set_times(at, Some(entry.atime_ns), None).await?;
    }
    Ok(())
}

/// Leaves out the owner, and then also the group, if the user may not set them. No file then gets a bit that would
/// lend the rights of this user.
pub(super) async fn set_attr(fs: &Fs, at: &Address, entry: &Entry) -> Result<(), Refusal> {
    let mut change = AttrChange::of(entry);
    change.mode.take_if(|_| entry.kind == Kind::Symlink);
    loop {
        let denied = match fs.set_attr(at, change).await {
            Err(refusal) if refusal.code() == Code::Denied => refusal,
            done => return done.map(drop),
        };
        if change.uid.take().or_else(|| change.gid.take()).is_none() {
            return Err(denied);
        }
        if !entry.is_directory() {
            change.mode = change.mode.map(|mode| mode & !SET_IDS);
        }
    }
}

/// Removes the ACLs that the present entry has inherited.
pub(super) async fn remove_acls(fs: &Fs, at: &Address, entry: &Entry) -> Result<(), Refusal> {
    if entry.acl.is_some() || entry.default_acl.is_some() {
        let change = v1::SetAcl {
            remove_access: true,
            remove_default: true,
            ..v1::SetAcl::default()
        };
        fs.set_acl(at, change).await?;
    }
    Ok(())
}
