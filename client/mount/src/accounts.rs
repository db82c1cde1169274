//! Pairs the users and groups of the cluster with the accounts of a trusted machine, by their names.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dfs_fs::Fs;
use dfs_wire::{Code, Refusal, v1};
use nix::errno::Errno;
use nix::unistd::{Gid, Group, Uid, User};

use crate::mount::Mount;
use crate::rules::owners::{Named, Numbers, Owners};

/// Each round reads the whole table of users, and asks the name service about each name.
const READ_EVERY: Duration = Duration::from_secs(30);
/// The numbers without a name that can cause a further round in that time.
const MISSED_MAX: usize = 64;

/// The numbers without a name that have caused a round. Its lock allows one round at a time.
pub(crate) type Missed = tokio::sync::Mutex<BTreeSet<u32>>;

/// Some name services report an account that they lack as an error.
fn found<T>(answer: nix::Result<Option<T>>) -> nix::Result<Option<T>> {
    match answer {
        Err(Errno::ENOENT | Errno::ESRCH) => Ok(None),
        answer => answer,
    }
}

fn pair(table: &v1::Access) -> nix::Result<Owners> {
    let (mut users, mut groups) = (Vec::new(), Vec::new());
    for user in &table.users {
        let cluster = user.uid;
        let local = match found(User::from_name(&user.name))? {
            Some(account) => Some(account.uid.as_raw()),
            None if found(User::from_uid(Uid::from_raw(cluster)))?.is_some() => None,
            None => Some(cluster),
        };
        users.push(Named { cluster, local });
    }
    for group in &table.groups {
        let cluster = group.gid;
        let local = match found(Group::from_name(&group.name))? {
            Some(account) => Some(account.gid.as_raw()),
            None if found(Group::from_gid(Gid::from_raw(cluster)))?.is_some() => None,
            None => Some(cluster),
        };
        groups.push(Named { cluster, local });
    }
    Ok(Owners {
        user: Numbers::by_names(&users),
        group: Numbers::by_names(&groups),
    })
}

pub(crate) async fn read(fs: &Fs) -> Result<Owners, Refusal> {
    let table = Box::pin(fs.access()).await?;
    let paired = fs.env().blocking(move || pair(&table)).await;
    paired.map_err(|error| {
        let what = "cannot read the accounts of this machine";
        let refusal = Refusal::new(Code::Unavailable, what, error.to_string());
        refusal.advice("Check that `getent passwd` and `getent group` work")
    })
}

pub(crate) async fn keep_reading(mount: Arc<Mount>) {
    loop {
        mount.env.sleep(READ_EVERY).await;
        let mut missed = mount.missed.lock().await;
        missed.clear();
        mount.read_accounts().await;
    }
}

impl Mount {
    pub(crate) fn owners(&self) -> Arc<Owners> {
        self.with(|state| state.owners.clone())
    }

    /// Returns the numbers. Reads them again first if this user or group is unknown, because it may have just been added.
    pub(crate) async fn owners_with(&self, uid: Option<u32>, gid: Option<u32>) -> Arc<Owners> {
        let owners = self.owners();
        let uid = uid.filter(|uid| !owners.user.has_name(*uid));
        let gid = gid.filter(|gid| !owners.group.has_name(*gid));
        let Some(number) = uid.or(gid).filter(|_| self.options.is_machine) else {
            return owners;
        };
        let mut missed = self.missed.lock().await;
        if missed.len() < MISSED_MAX && missed.insert(number) {
            self.read_accounts().await;
        }
        self.owners()
    }

    async fn read_accounts(&self) {
        match read(&self.fs).await {
            Ok(owners) => self.with(|state| {
                // The kernel has cached attributes and ACLs with the old numbers.
                if !owners.shows_same(&state.owners) && state.table.has_stream() {
                    state.table.reset(true);
                }
                state.owners = Arc::new(owners);
            }),
            Err(refusal) => tracing::warn!(%refusal, "owners keep the numbers that they had"),
        }
    }
}
