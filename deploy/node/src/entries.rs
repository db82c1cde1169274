//! Names the entries that a process creates in its directory, and removes them. The user may keep other files there.
use crate::config::RoleName;
use crate::{access_file, directory, followed, restore, streams};
use dfs_rpc::audit;
use dfs_rpc::tls::SecurityDirectory;
use std::path::Path;
use std::{fs, io};

/// The file that a process locks while it uses the directory.
pub const LOCK: &str = "LOCK";
/// The directory for the states of backups.
pub const BACKUP_DIR: &str = "backup-work";
pub(crate) const AUDIT_DIR: &str = "audit";
/// The directory for the states of a mirror.
pub(crate) const MIRROR_DIR: &str = "mirror-work";
/// The file in which a mirror notes the cluster that has replaced its source.
pub(crate) const SUCCESSOR_FILE: &str = "mirror-successor";
/// The entries that belong to the process as a whole, except for those of roles.
const OWN: [&str; 9] = [
    LOCK,
    BACKUP_DIR,
    MIRROR_DIR,
    SUCCESSOR_FILE,
    access_file::NAME,
    directory::IDENTITY,
    followed::NAME,
    restore::UNFINISHED,
    streams::WORK_DIR,
];

/// Removes an entry of the data directory `root`, as far as a process has created it. Follows no symbolic link.
///
/// # Errors
/// If such an entry cannot be listed or removed.
pub fn remove_own(root: &Path, name: &str) -> io::Result<()> {
    let path = root.join(name);
    let is_dir = path.is_dir() && !path.is_symlink();
    match name {
        // These two names are common, so the user may have files there too.
        AUDIT_DIR if is_dir => {
            for file in fs::read_dir(&path)? {
                let file = file?;
                if audit::is_own_file(&file.file_name().to_string_lossy()) {
                    fs::remove_file(file.path())?;
                }
            }
        }
        SecurityDirectory::NAME if is_dir => {
            let files = SecurityDirectory::of(root).own_files();
            files.iter().try_for_each(fs::remove_file)?;
        }
        _ if !is_own(name) => return Ok(()),
        _ if is_dir => return fs::remove_dir_all(path),
        _ => return fs::remove_file(path),
    }
    let _ = fs::remove_dir(path); // only if it is empty
    Ok(())
}

fn is_own(name: &str) -> bool {
    // A crash can leave drafts with these marks.
    let name = name
        .trim_start_matches(".new-")
        .trim_end_matches(".promoted");
    let is_role = name
        .split_once('-')
        .is_some_and(|(role, slot)| role.parse::<RoleName>().is_ok() && slot.parse::<u8>().is_ok());
    is_role || OWN.contains(&name)
}
