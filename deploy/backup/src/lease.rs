//! Keeps a backup from being pruned while it is read (FORMAT.md).
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Task;
use dfs_wire::Refusal;
use parking_lot::Mutex;

use crate::archive::Archive;
use crate::catalog::{mark_name, no_backup};

/// The lease of a killed reader delays a prune for this time. The rest after a renewal allows for clocks that differ.
const LASTS_US: u64 = 30 * 60 * 1_000_000;
const RENEW_EVERY: Duration = Duration::from_secs(5 * 60);

/// It is renewed until it is released or dropped.
pub(crate) struct Lease {
    archive: Archive,
    /// Its files. Earlier ones stay, because a listing may miss a file that is being created.
    names: Arc<Mutex<Vec<String>>>,
    renewing: Task<()>,
    /// Says why the archive took no lease, as with credentials that only allow reading.
    pub(crate) refused: Option<Refusal>,
}

impl Lease {
    /// # Errors
    /// NOT_FOUND if the backup is marked as pruned.
    pub(crate) async fn take(archive: &Archive, backup: u64) -> Result<Lease, Refusal> {
        let names = Arc::new(Mutex::new(Vec::new()));
        let refused = write(archive, backup, &names).await.err();
        let (own, kept) = (archive.clone(), names.clone());
        let renewing = archive.store.env.spawn("lease", async move {
            loop {
                own.store.env.sleep(RENEW_EVERY).await;
                if let Err(refusal) = write(&own, backup, &kept).await {
                    tracing::debug!(%refusal, "the lease of a backup was not renewed");
                }
            }
        });
        let lease = Lease {
            archive: archive.clone(),
            names,
            renewing,
            refused,
        };
        // A prune writes its mark and then looks for leases, so at least one of the two sees the other.
        if archive.store.size(&mark_name(backup)).await?.is_some() {
            lease.release().await;
            return Err(no_backup(archive, Some(backup)));
        }
        Ok(lease)
    }

    pub(crate) async fn release(self) {
        self.renewing.abort();
        let names = std::mem::take(&mut *self.names.lock());
        if let Err(refusal) = self.archive.store.delete(names).await {
            tracing::debug!(%refusal, "the lease of a backup stays until it expires");
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.renewing.abort();
    }
}

async fn write(archive: &Archive, backup: u64, names: &Mutex<Vec<String>>) -> Result<(), Refusal> {
    let env = &archive.store.env;
    let (until_us, id) = (env.wall_us() + LASTS_US, env.random_u64());
    let name = format!("leases/{backup:08}-{until_us:020}-{id:016x}");
    archive.create(&name, &()).await?;
    names.lock().push(name);
    Ok(())
}

/// The leases of an archive.
#[derive(Default)]
pub(crate) struct Leases {
    /// The backups that are being read.
    pub(crate) held: BTreeSet<u64>,
    /// The files of those that have expired.
    pub(crate) expired: Vec<String>,
}

impl Leases {
    pub(crate) async fn read(archive: &Archive) -> Result<Leases, Refusal> {
        let files = archive.store.list("leases").await?;
        let (now_us, mut leases) = (archive.store.env.wall_us(), Leases::default());
        for file in files {
            match parse(&file.name) {
                Some((backup, until_us)) if until_us > now_us => _ = leases.held.insert(backup),
                Some(_) => leases.expired.push(file.name),
                None => {}
            }
        }
        Ok(leases)
    }
}

/// Returns the backup and the end of a lease.
fn parse(name: &str) -> Option<(u64, u64)> {
    let mut parts = name.strip_prefix("leases/")?.split('-');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}
