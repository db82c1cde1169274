//! The directory of a development system, with its lock and the file `dev.json`, which has the address of the system.
use dfs_cli::profile::Profile;
use dfs_cli::quote;
use dfs_cli::{Exit, Failure, Outcome};
use dfs_env::given::{expanded, variable};
use dfs_node::directory::{CHECKED_WITHIN, LOCK_EVERY};
use dfs_node::entries::{LOCK, remove_own};
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const STATE: &str = "dev.json";
const STATE_DRAFT: &str = "dev.json.new";
const LOG: &str = "dev.log";
/// The file that `process::claim` locks. It also shows that `dev.log` is not a file of the user.
pub(super) const CLAIM: &str = "PROCESS";

/// The content of `dev.json`. It stays after a stop, because the numbers of the next start have to match it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Running {
    /// The process that wrote this file. Later the number may belong to another process, so `process::server_of`
    /// finds the running one.
    pub(crate) pid: u32,
    /// host:port of all roles of the process, except for further materializers.
    pub(crate) address: String,
    pub(crate) units: u32,
    /// The number of units with which the system was created, if it has more now. It determined how many copies are
    /// stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) first_units: Option<u32>,
    /// The number of sequencer voters.
    #[serde(default = "one")]
    pub(crate) sequencers: u32,
    /// The number of materializers. Each serves the whole tree.
    #[serde(default = "one")]
    pub(crate) materializers: u32,
    /// How long the history stays readable; absent: the system was restored, or an older build created it.
    #[serde(default)]
    pub(crate) retention_seconds: Option<u64>,
    /// In hexadecimal.
    pub(crate) cluster_id: String,
    /// The path of the directory when this was written. In a copy of the directory, this is the path of the original.
    /// Absent: an older build wrote the file.
    #[serde(default)]
    pub(crate) directory: Option<PathBuf>,
    /// The URL of its gateway for S3; absent: it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) s3: Option<String>,
    /// The directories of further materializers that do not run, because they were removed from the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) removed: Vec<PathBuf>,
    /// False until the system has answered for the first time. After that it stays true, even if the system is
    /// killed.
    pub(crate) ready: bool,
}

impl Running {
    /// Returns the profile with which commands find the system.
    pub(crate) fn profile(&self) -> Profile {
        Profile {
            sequencers: vec![self.address.clone()],
            cluster_id: self.cluster_id.clone(),
            ..Profile::default()
        }
    }

    /// `None`: the system never served.
    pub(crate) fn port(&self) -> Option<u16> {
        let (_, port) = self.address.rsplit_once(':')?;
        port.parse().ok()
    }
}

fn one() -> u32 {
    1
}

pub(crate) struct DevDirectory {
    path: PathBuf,
}

/// Held by the only process that serves the directory. The kernel releases it when the process ends for any reason.
pub(crate) struct Lock {
    _file: File,
}

impl DevDirectory {
    pub(crate) fn new(given: Option<PathBuf>) -> Outcome<DevDirectory> {
        let path = given.map_or_else(default_path, Ok)?;
        let absolute = std::path::absolute(&path);
        let path = absolute.map_err(|e| Failure::local("find", &path, &e))?;
        Ok(DevDirectory { path })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the directory of a further materializer. Its number begins with 2.
    pub(crate) fn replica(&self, number: u32) -> PathBuf {
        self.path.join(format!("replica-{number}"))
    }

    /// Counts the directories of a role, such as `unit`; `None` if there are none. A restore leaves them without a state.
    pub(crate) fn slots(&self, role: &str) -> Option<u32> {
        let is_there = |slot: &u32| self.path.join(format!("{role}-{slot}")).is_dir();
        (1..=64).take_while(is_there).last()
    }

    /// Counts the sequencers once a unit exists. Before that, an interrupted first start may have made only some of them.
    pub(crate) fn sequencers(&self) -> Option<u32> {
        self.slots("unit").and(self.slots("sequencer"))
    }

    pub(crate) fn log_path(&self) -> PathBuf {
        self.path.join(LOG)
    }

    pub(crate) fn lock_path(&self) -> PathBuf {
        self.path.join(LOCK)
    }

    /// Takes the lock. `None` if another process serves the directory.
    pub(crate) fn lock(&self) -> Outcome<Option<Lock>> {
        // Another command that checks whether a process runs holds a shared lock for a moment.
        for _ in 0..CHECKED_WITHIN.as_millis() / LOCK_EVERY.as_millis() {
            let lock = self.lock_with(File::try_lock)?;
            if lock.is_some() || self.is_served()? {
                return Ok(lock);
            }
            dfs_env::hold_thread(LOCK_EVERY);
        }
        Ok(None)
    }

    fn lock_with(&self, take: fn(&File) -> Result<(), TryLockError>) -> Outcome<Option<Lock>> {
        let path = self.lock_path();
        let failed = |e: &io::Error| Failure::local("lock", &path, e);
        dfs_env::make_private_directory(&self.path)
            .map_err(|e| Failure::local("make", &self.path, &e))?;
        let mut options = File::options();
        let file = options
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path);
        let file = file.map_err(|e| failed(&e))?;
        match take(&file) {
            Ok(()) => Ok(Some(Lock { _file: file })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(e)) => Err(failed(&e)),
        }
    }

    /// Returns the inode of the lock file. Another one belongs to another system. `None` if there is no file.
    pub(crate) fn lock_file(&self) -> io::Result<Option<u64>> {
        match fs::metadata(self.lock_path()) {
            Ok(found) => Ok(Some(found.ino())),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Returns whether a process serves the directory now. Does not create the directory.
    pub(crate) fn is_served(&self) -> Outcome<bool> {
        if !self.lock_path().exists() {
            return Ok(false);
        }
        // The lock is shared, so that neither another check nor a start takes this check for a running process.
        Ok(self.lock_with(File::try_lock_shared)?.is_none())
    }

    /// Returns what the last process wrote; `None` before the first one.
    pub(crate) fn state(&self) -> Outcome<Option<Running>> {
        let path = self.path.join(STATE);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(e) => return Err(Failure::local("read", &path, &e)),
        };
        serde_json::from_str(&text).map(Some).map_err(|e| {
            let what = format!("cannot use {}", path.display());
            let advice = "Restore the file, or choose another --dir";
            Failure::new(Exit::State, what, e.to_string(), advice)
        })
    }

    /// Returns the directory of which this one is a copy, if it still exists. Both then have the same cluster id.
    pub(crate) fn original(&self) -> Outcome<Option<PathBuf>> {
        let Some(own) = self.state()? else {
            return Ok(None);
        };
        let Some(written) = own.directory.filter(|written| *written != self.path) else {
            return Ok(None);
        };
        let other = DevDirectory { path: written };
        // If the original was moved, its path may hold something else: an unreadable file, or another cluster.
        let state = other.state().ok().flatten();
        let same = state.is_some_and(|state| state.cluster_id == own.cluster_id);
        Ok(same.then_some(other.path))
    }

    /// Replaces `dev.json` atomically.
    pub(crate) fn write_state(&self, running: &Running) -> Outcome {
        let path = self.path.join(STATE);
        let draft = self.path.join(STATE_DRAFT);
        let text = serde_json::to_string_pretty(running).map_err(io::Error::other);
        text.and_then(|text| fs::write(&draft, text + "\n"))
            .and_then(|()| fs::rename(&draft, &path))
            .map_err(|e| Failure::local("write", &path, &e))
    }

    pub(super) fn names(&self) -> io::Result<Vec<OsString>> {
        let entries = fs::read_dir(&self.path)?;
        entries.map(|entry| Ok(entry?.file_name())).collect()
    }

    /// Removes the entries of the system, and the directory if it has no others.
    pub(crate) fn remove(&self, held: Lock) -> Outcome {
        let removed = self.remove_except(&[], &held);
        removed.map_err(|e| Failure::local("remove", &self.path, &e))?;
        let _ = fs::remove_dir(&self.path); // only if it is empty
        Ok(())
    }

    /// Removes the entries of the system that are not in `kept`.
    pub(super) fn remove_except(&self, kept: &[OsString], _held: &Lock) -> io::Result<()> {
        // The given path may lead through an entry that is removed.
        let root = self.path.canonicalize()?;
        let mut names = self.names()?;
        names.retain(|name| !kept.contains(name));
        // The state and the lock come last, so that an interrupted reset can be repeated.
        names.sort_by_key(|name| (name == LOCK, name == STATE));
        for name in names.iter().filter_map(|name| name.to_str()) {
            let replica = name.strip_prefix("replica-").map(str::parse::<u8>);
            let path = root.join(name);
            match name {
                STATE | STATE_DRAFT | LOG | CLAIM => fs::remove_file(path)?,
                _ if matches!(replica, Some(Ok(_))) && path.is_dir() => fs::remove_dir_all(path)?,
                _ => remove_own(&root, name)?,
            }
        }
        Ok(())
    }
}

fn default_path() -> Outcome<PathBuf> {
    let set = |name| variable(name).map(PathBuf::from);
    if let Some(path) = set("DFSCTL_DEV_DIR") {
        return Ok(expanded(&path));
    }
    let data = set("XDG_DATA_HOME").or_else(|| set("HOME").map(|home| home.join(".local/share")));
    data.map(|data| data.join("dfsctl/dev")).ok_or_else(|| {
        let why = "neither HOME nor DFSCTL_DEV_DIR is set";
        Failure::usage(
            "nowhere to keep the data",
            why,
            "Give a directory: --dir DIR",
        )
    })
}

/// Returns the flag that a command needs to use the same directory.
pub(super) fn dir_flag(directory: &DevDirectory) -> String {
    match DevDirectory::new(None) {
        Ok(default) if default.path() == directory.path() => String::new(),
        _ => format!(" --dir {}", quote::path_for_shell(directory.path())),
    }
}

#[cfg(test)]
mod tests {
    use super::DevDirectory;

    #[test]
    fn a_reset_keeps_the_files_of_the_user() {
        let top = tempfile::tempdir().expect("a directory");
        for (name, stays) in [
            ("unit-tests/a", true),
            ("unit-1/a", false),
            ("replica-2/a", false),
            ("audit/report", true),
            ("audit/reads-000001.jsonl", false),
            ("security/notes", true),
            ("security/secret", false),
            ("security/ca.pem", true),
        ] {
            let file = top.path().join(name);
            std::fs::create_dir_all(file.parent().expect("a parent")).expect("made");
            std::fs::write(&file, "").expect("written");
            let directory = DevDirectory::new(Some(top.path().into()));
            let removed = directory.and_then(|it| it.remove(it.lock()?.expect("free")));
            assert!(removed.is_ok());
            assert_eq!(file.exists(), stays, "{name}");
        }
        assert!(top.path().join("audit/report").exists());
        assert!(top.path().join("security/notes").exists());
    }

    #[test]
    fn sequencers_of_an_interrupted_start_do_not_count() {
        let top = tempfile::tempdir().expect("a directory");
        for (name, sequencers) in [("sequencer-1", None), ("unit-1", Some(1))] {
            std::fs::create_dir(top.path().join(name)).expect("made");
            let directory = DevDirectory::new(Some(top.path().into()));
            assert!(directory.is_ok_and(|it| it.sequencers() == sequencers));
        }
    }
}
