//! Opens the store of folded state. A damaged store is moved to another place and the log is folded again, because
//! the store is only a cache of the log.
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::{Disk, DiskFailure, Env, hold_thread};
use dfs_wire::{Code, Refusal};

use super::config::Store;
use super::kept_stores::{self, BROKEN_DIR};
use super::suspect;
use crate::failure::Failure;
use crate::shard::Suspect;
use crate::state::walk::store_failed;
use crate::view::{LsmView, Stamp, View, ViewError};

/// The store is inside the role's directory, so that the lock of the directory remains when the store is deleted.
pub(crate) const VIEW_DIR: &str = "view";
/// After this many disk errors while the store is opened, the role tests whether the disk works at all.
const ATTEMPTS: u32 = 3;
const AGAIN_AFTER: Duration = Duration::from_millis(200);
/// The role reports an open that takes longer than this. It may be reading a long journal, or its disk may not
/// answer.
const SLOW: Duration = Duration::from_secs(30);

/// The store, and the disk that contains it.
pub(crate) struct Opened {
    pub(crate) view: Arc<dyn View>,
    pub(crate) disk: Option<Arc<dyn Disk>>,
    pub(crate) suspect: Option<Suspect>,
    /// The LSN of the snapshot that the state was built from.
    pub(crate) begun_lsn: u64,
}

/// Opens the store. `suspect` is set if the existing state is wrong.
pub(crate) async fn open(
    env: &Env,
    store: Store,
    suspect: Option<Suspect>,
) -> Result<Opened, Refusal> {
    Ok(match store {
        Store::Given(view) => {
            if suspect.is_some() {
                tracing::warn!("emptying a store in memory, because its state was wrong");
                let emptied = view
                    .begin_load()
                    .and_then(|()| view.end_load(Stamp::default()));
                emptied.map_err(view_failed)?;
            }
            Opened {
                view,
                disk: None,
                suspect,
                begun_lsn: 0, // a given store that has rows was folded from LSN 1
            }
        }
        Store::Directory(dir) => {
            let (own, place) = (env.clone(), dir.clone());
            let opening = env.blocking(move || open_directory(&own, &place, suspect));
            patiently(env, &dir, opening).await?
        }
    })
}

/// Reports once that the open takes long. It is not cancelled, because another attempt would wait for the same disk.
async fn patiently<T>(env: &Env, dir: &Path, opening: impl Future<Output = T>) -> T {
    let mut opening = std::pin::pin!(opening);
    if let Ok(opened) = env.timeout(SLOW, &mut opening).await {
        return opened;
    }
    tracing::warn!(
        path = %dir.display(),
        "opening the materializer's store takes long: its disk is slow or hangs; check it if this continues"
    );
    opening.await
}

/// Opens the store in a directory. Blocks on the disk.
fn open_directory(env: &Env, dir: &Path, suspect: Option<Suspect>) -> Result<Opened, Refusal> {
    let failed = |e: std::io::Error| unusable(dir, &e);
    let disk = env.disk(dir).map_err(failed)?;
    let path = dir.join(VIEW_DIR);
    super::scratch_store::remove_leftovers(dir);
    kept_stores::settle_ended(dir, &path).map_err(failed)?;
    let suspect = suspect::settle(dir, &path, suspect).map_err(failed)?;
    let begun_lsn = suspect::begun(dir).map_err(failed)?;
    Ok(Opened {
        view: Arc::new(open_or_rebuild(dir, &path)?),
        disk: Some(disk),
        suspect,
        begun_lsn,
    })
}

fn open_or_rebuild(dir: &Path, path: &Path) -> Result<LsmView, Refusal> {
    let begun = |view: LsmView| {
        kept_stores::note_begun(path).map_err(|e| unusable(path, &e))?;
        Ok(view)
    };
    let is_new = !path.exists();
    let error = match open_again(path) {
        Ok(view) if is_new => return begun(view),
        Ok(view) => return Ok(view),
        Err(error) => error,
    };
    // The disk always fails at the same place and works everywhere else, so that part of the store is lost. Errors of
    // this process say nothing about the store.
    let is_lost = matches!(error, ViewError::Unreadable(_)) && kept_stores::disk_serves(dir);
    if !error.wants_refold() && !is_lost {
        return Err(failed_at(path, error));
    }
    let to = kept_stores::set_aside(dir, path, BROKEN_DIR).map_err(|e| unusable(path, &e))?;
    tracing::warn!(
        path = %to.display(), %error,
        "the store cannot be read; the log is folded again, and the old store is kept until the new one has caught up"
    );
    LsmView::open(path)
        .map_err(|error| failed_at(path, error))
        .and_then(begun)
}

/// Tries again after a disk error, because the error may be temporary.
fn open_again(path: &Path) -> Result<LsmView, ViewError> {
    for _ in 1..ATTEMPTS {
        match LsmView::open(path) {
            Err(ViewError::Failed(_) | ViewError::Unreadable(_)) => hold_thread(AGAIN_AFTER),
            opened => return opened,
        }
    }
    LsmView::open(path)
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Refusal {
        match failure {
            Failure::Store(error) => view_failed(error),
            Failure::Refused(refusal) => refusal,
        }
    }
}

pub(crate) fn view_failed(error: ViewError) -> Refusal {
    refused("the materializer's store".into(), error)
}

/// The error also names the directory, because a person has to find it.
fn failed_at(path: &Path, error: ViewError) -> Refusal {
    refused(
        format!("the materializer's store in {}", path.display()),
        error,
    )
}

fn refused(what: String, error: ViewError) -> Refusal {
    let (code, advice) = match &error {
        ViewError::SliceAway(_) => return store_failed(error),
        ViewError::Disagree(_) | ViewError::Format(_) => (Code::Corrupt, ""),
        ViewError::Damaged => (
            Code::Corrupt,
            "The state is computed again automatically; check the disk and memory of this machine",
        ),
        ViewError::Full(_) => (
            Code::NoSpace,
            "Free some space on the materializer's disk; it then continues",
        ),
        ViewError::Refused { lack, .. } => (Code::Unavailable, lack.advice()),
        ViewError::Failed(_) | ViewError::Unreadable(_) | ViewError::InUse(_) => (
            Code::Unavailable,
            "Check the materializer's disk; the store is opened again automatically",
        ),
    };
    let refusal = Refusal::new(code, what, error.to_string());
    match advice {
        "" => refusal,
        advice => refusal.advice(advice),
    }
}

fn unusable(path: &Path, error: &std::io::Error) -> Refusal {
    let failure = DiskFailure::of(error);
    let code = match failure {
        DiskFailure::Full => Code::NoSpace,
        _ => Code::Unavailable,
    };
    Refusal::new(code, path.display().to_string(), error.to_string()).advice(failure.advice())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::process::Uid;
    use rustix::thread::set_thread_res_uid;
    use std::fs::{File, Permissions};
    use std::os::unix::fs::PermissionsExt;
    use std::process::Command;

    /// Tells the process that the test starts which directory contains the store.
    const STORE: &str = "DFS_TEST_STORE";
    /// The numbers of free descriptors when the store is opened. They range from too few for anything to enough.
    const LEFT: std::ops::Range<usize> = 1..40;

    fn opens(dir: &Path) -> Result<(), Refusal> {
        open_or_rebuild(dir, &dir.join(VIEW_DIR)).map(drop)
    }

    fn a_whole_store() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        opens(dir.path()).unwrap();
        opens(dir.path()).unwrap(); // the process before has closed it
        dir
    }

    /// The test runs itself in a separate process, which also has a separate limit of open files.
    #[test]
    fn a_store_is_kept_when_descriptors_are_missing() {
        if let Some(dir) = dfs_env::given::variable(STORE) {
            return open_with_few_descriptors(Path::new(&dir));
        }
        let dir = a_whole_store();
        let test = "machinery::open::tests::a_store_is_kept_when_descriptors_are_missing";
        let ran = Command::new("sh")
            .args(["-c", "ulimit -n 256 && exec \"$@\"", "sh"])
            .arg(std::env::current_exe().unwrap())
            .args([test, "--exact", "--nocapture"])
            .env(STORE, dir.path())
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&ran.stdout);
        let passed = ran.status.success() && said.contains("1 passed");
        assert!(passed, "{said}{}", String::from_utf8_lossy(&ran.stderr));
        assert_eq!(kept_stores::kept(dir.path()), None);
        opens(dir.path()).unwrap();
    }

    fn open_with_few_descriptors(dir: &Path) {
        let mut refused = 0;
        for left in LEFT {
            let mut taken: Vec<File> =
                std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
            taken.truncate(taken.len() - left);
            let opened = opens(dir);
            drop(taken);
            if let Err(refusal) = opened {
                refused += 1;
                assert_eq!(refusal.code(), Code::Unavailable, "{left}: {refusal}");
                assert!(
                    refusal.get().advice.contains("ulimit -n"),
                    "{left}: {refusal}"
                );
            }
            assert_eq!(kept_stores::kept(dir), None, "{left} were left");
        }
        assert!((1..LEFT.len()).contains(&refused), "{refused} were refused");
    }

    /// Somebody runs `sudo dfsctl serve` once, and then runs it as the usual user.
    #[test]
    #[allow(
        clippy::disallowed_methods,
        reason = "only a thread of its own may change its user"
    )]
    fn a_store_is_kept_when_rights_are_missing() {
        let dir = a_whole_store();
        let dir = dir.path();
        let allow = |path: &Path, mode| {
            std::fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        };
        let lock = dir.join(VIEW_DIR).join("lock");
        allow(dir, 0o777); // the disk works for this user everywhere else
        allow(&lock, 0);
        let refusal = std::thread::scope(|scope| {
            let as_another = || {
                // This ends with the thread. If the call is not permitted, the user is not root, and the modes apply
                // anyway.
                let _ = set_thread_res_uid(None, Uid::from_raw(65534), None);
                opens(dir)
            };
            scope.spawn(as_another).join().unwrap().unwrap_err()
        });
        assert_eq!(refusal.code(), Code::Unavailable, "{refusal}");
        assert!(refusal.get().advice.contains("chown -R"), "{refusal}");
        assert!(refusal.to_string().contains(&dir.display().to_string()));
        assert_eq!(kept_stores::kept(dir), None);
        allow(&lock, 0o600);
        opens(dir).unwrap();
    }
}
