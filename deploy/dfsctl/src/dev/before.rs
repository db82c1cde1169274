//! Records the content of a directory before a system is created there, so that a failed start leaves nothing behind.
use super::directory::{CLAIM, DevDirectory, Running};
use dfs_cli::{Exit, Failure, Outcome};
use std::ffi::OsString;
use std::fs;

pub(super) struct Before {
    /// `None` if there already was a system, or if the directory cannot be listed. Then no file counts as new.
    names: Option<Vec<OsString>>,
    existed: bool,
}

impl Before {
    /// Makes the directory and lists it.
    pub(super) fn prepare(directory: &DevDirectory) -> Outcome<Before> {
        let existed = directory.path().exists();
        // This precedes the checks, because `missing/../old` leads to an existing directory once `missing` is made.
        // The start reports an error.
        let _ = dfs_env::make_private_directory(directory.path());
        let is_new = directory.state()?.is_none();
        let names = directory.names().ok().filter(|_| is_new);
        Ok(Before { names, existed })
    }

    /// Fails if the log of a new system would replace a file of the user.
    pub(super) fn check_log(&self, directory: &DevDirectory) -> Outcome {
        let log = directory.log_path();
        let has_log = fs::metadata(&log).is_ok_and(|found| found.len() > 0);
        if self.names.is_none() || !has_log || directory.path().join(CLAIM).exists() {
            return Ok(());
        }
        let what = format!("cannot start a system in {}", directory.path().display());
        let why = format!("its log would replace {}", log.display());
        let advice = "Rename that file, or choose another --dir";
        Err(Failure::new(Exit::State, what, why, advice))
    }

    /// Removes the new files. Does nothing if another process serves the directory now, or if the system has served
    /// and may hold files.
    pub(super) fn restore(&self, directory: &DevDirectory) {
        let has_served = |state: Option<Running>| state.is_some_and(|state| state.ready);
        if directory.state().map_or(true, has_served) {
            return;
        }
        let Some(before) = self.names.as_ref().filter(|_| directory.path().exists()) else {
            return;
        };
        let Ok(Some(held)) = directory.lock() else {
            return;
        };
        // If a file cannot be removed, the next start reports it.
        let _ = directory.remove_except(before, &held);
        if !self.existed {
            let _ = fs::remove_dir(directory.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Before, CLAIM, DevDirectory, fs};

    #[test]
    fn a_first_start_keeps_the_files_of_the_user() {
        let top = tempfile::tempdir().expect("a directory");
        let at = |name: &str| top.path().join(name);
        let write = |name: &str| fs::write(at(name), "text").expect("written");
        let directory = DevDirectory::new(Some(at("missing/.."))).expect("a path");
        write("RUN");
        let before = Before::prepare(&directory).expect("usable");
        write("IDENTITY");
        before.restore(&directory);
        assert!(at("RUN").exists() && !at("IDENTITY").exists());
        write("dev.log");
        assert!(before.check_log(&directory).is_err());
        write(CLAIM);
        assert!(before.check_log(&directory).is_ok());
    }
}
