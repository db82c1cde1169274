//! Records the content of a directory before a system is created there, so that a failed start leaves nothing behind.
use super::directory::{DevDirectory, Running, is_own};
use dfs_cli::Outcome;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::{fs, io};

pub(super) struct Before {
    /// `None` if there already was a system, or if the directory cannot be listed. Then no file counts as new.
    names: Option<BTreeSet<OsString>>,
    existed: bool,
}

impl Before {
    pub(super) fn look(directory: &DevDirectory) -> Outcome<Before> {
        let made = directory.state()?.is_some();
        Ok(Before {
            names: (!made).then(|| names(directory)).flatten(),
            existed: directory.path().exists(),
        })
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
        let Ok(Some(_held)) = directory.lock() else {
            return;
        };
        let now = names(directory).unwrap_or_default();
        for name in now.difference(before).filter(|name| is_own(name)) {
            let path = directory.path().join(name);
            // If a file cannot be removed, the next start reports it.
            let _ = match path.is_dir() {
                true => fs::remove_dir_all(path),
                false => fs::remove_file(path),
            };
        }
        if !self.existed {
            let _ = fs::remove_dir(directory.path());
        }
    }
}

fn names(directory: &DevDirectory) -> Option<BTreeSet<OsString>> {
    match fs::read_dir(directory.path()) {
        Ok(entries) => entries.map(|entry| Some(entry.ok()?.file_name())).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            // `missing/../old` leads to an existing directory as soon as the start has made `missing`.
            let mut missing = directory.path().ancestors().take_while(|at| !at.exists());
            missing.all(|at| !at.ends_with("..")).then(BTreeSet::new)
        }
        Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::{DevDirectory, names};

    #[test]
    fn a_failed_listing_does_not_count_as_empty() {
        let top = tempfile::tempdir().expect("a directory");
        std::fs::write(top.path().join("file"), "").expect("written");
        for (path, is_known) in [("new/dev", true), ("new/../dev", false), ("file", false)] {
            let directory = DevDirectory::new(Some(top.path().join(path)));
            assert!(directory.is_ok_and(|it| names(&it).is_some() == is_known));
        }
    }
}
