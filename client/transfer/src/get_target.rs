//! The local file or symlink that a get writes. It gets its name when it is complete and durable.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use dfs_fs::{Entry, Kind};
use dfs_wire::{Code, Refusal};
use rustix::fs::{XattrFlags, fgetxattr, fremovexattr, fsetxattr};

use super::attributes::{self, On, Unset};
use super::durable::{self, Open};
use super::get::{Get, attr_of, bytes_of};
use super::local::Found;
use super::unfinished::{hold, is_at, remove_local};
use super::{Skip, contents, local, times};

/// This attribute of an unfinished file names the version whose bytes it has, because two versions can have equal checksums.
/// Without it, only the checksums decide.
const VERSION: &str = "user.dfs.unfinished";

/// A file or symlink that now equals its source.
pub(super) struct Got {
    /// True if an equal one existed before.
    pub(super) was_there: bool,
    pub(super) unset: Vec<Unset>,
}

/// A file that has its contents and attributes, but not its name yet.
pub(super) struct Written {
    open: Open,
    unset: Vec<Unset>,
}

/// Gives a file its name once its contents are durable. A file with this name, size and time counts as complete, even
/// after a power failure, and the file that it replaces may be the only good copy here.
pub(super) async fn name(
    get: &Get,
    target: &Arc<Target>,
    written: Written,
) -> Result<Got, Refusal> {
    let (env, Written { open, unset }) = (get.fs.env(), written);
    // The file stays open until it has its name, because this keeps other gets away.
    if let Err(e) = get.durable.sync(env, open.clone()).await {
        // The next get would find data in memory that the disk does not have.
        target.resumes.store(false, Ordering::Relaxed);
        return Err(durable::refusal(&target.path, &e));
    }
    let renaming = target.clone();
    let rename = move || {
        let renamed = renaming.rename().map_err(|e| renaming.refusal(&e));
        drop(open);
        renamed
    };
    env.blocking(rename).await?;
    Ok(Got {
        was_there: false,
        unset,
    })
}

/// A local path that has to become equal to `entry`.
pub(super) struct Target {
    pub(super) path: PathBuf,
    pub(super) unfinished: PathBuf,
    /// True if this get owns the file `unfinished`.
    pub(super) begun: AtomicBool,
    /// True if the unfinished file is kept for the next get if this one ends early.
    pub(super) resumes: AtomicBool,
    pub(super) entry: Entry,
    pub(super) skip: Skip,
    pub(super) create_only: bool,
    pub(super) keep_attr: bool,
    pub(super) keep_owner: bool,
}

impl Target {
    /// Returns a result if an equal entry exists. Then sets only the attributes that differ.
    pub(super) fn is_there(&self) -> Result<Option<Got>, Refusal> {
        if self.skip == Skip::Nothing {
            return Ok(None);
        }
        let found = match local::look(&self.path) {
            Ok(found) => found,
            Err(refusal) if refusal.code() == Code::NotFound => return Ok(None),
            Err(refusal) => return Err(refusal),
        };
        let has_time = found.has_time(self.entry.mtime_ns);
        let is_equal = found.kind == self.entry.kind
            && found.size == bytes_of(&self.entry)
            && match (found.kind, self.skip) {
                (Kind::Symlink, _) => {
                    has_time && local::read_link(&self.path)? == self.entry.link_target
                }
                (_, Skip::SameChecksum) => self.has_checksum(),
                _ => has_time && (self.is_certain(&found) || self.has_checksum()),
            };
        if !is_equal {
            return Ok(None);
        }
        let mut got = Got {
            was_there: true,
            unset: Vec::new(),
        };
        let attr = attr_of(&self.entry);
        let are_kept = attributes::are_kept(&found.attr, found.kind, &attr, self.keep_owner);
        if found.kind == Kind::File && !(has_time && are_kept) {
            // The owner may not read the file, so it is replaced.
            let Ok(file) = local::open(&self.path) else {
                return Ok(None);
            };
            got.unset = self.set_attributes(On::File(&file));
        }
        Ok(Some(got))
    }

    /// A file that cannot be read does not count as equal, and is replaced.
    fn has_checksum(&self) -> bool {
        contents::checksum(&self.path).is_ok_and(|crc32c| crc32c == self.entry.crc32c)
    }

    fn is_certain(&self, found: &Found) -> bool {
        times::are_certain(found.time_unit_ns, self.entry.log_time_us, found.ctime_us())
    }

    fn set_attributes(&self, on: On<'_>) -> Vec<Unset> {
        let attr = attr_of(&self.entry);
        attributes::set(&self.path, on, self.entry.kind, &attr, self.keep_owner)
    }

    pub(super) fn refusal(&self, error: &io::Error) -> Refusal {
        local::refusal("writing", &self.path, error)
    }

    /// Opens the file that an earlier get has left. `None` if there is no such file of this user, or another get is
    /// writing it.
    pub(super) fn take_up(&self) -> Option<Open> {
        // Any user who may write to the directory could have put a link or another file there.
        let mut options = OpenOptions::new();
        let options = options.read(true).write(true);
        let options = options.custom_flags(rustix::fs::OFlags::NOFOLLOW.bits() as i32);
        let file = options.open(&self.unfinished).ok()?;
        file.try_lock().ok()?;
        let held = file.metadata().ok()?;
        let is_ours = held.uid() == rustix::process::geteuid().as_raw();
        let is_still_it = is_at(&file, &self.unfinished).ok()?;
        // A get that keeps attributes makes the file private, and one that does not opens it to others. Only a file
        // of the same sort is continued.
        let is_as_made = self.keep_attr == (held.mode() & 0o077 == 0);
        let is_one = held.is_file() && held.nlink() == 1;
        if !is_one || !is_ours || !is_still_it || !is_as_made {
            return None;
        }
        self.begun.store(true, Ordering::Relaxed);
        Some(Open::taken_up(file))
    }

    pub(super) fn note_version(&self, file: &File) {
        if self.resumes.load(Ordering::Relaxed) {
            // Not every file system has extended attributes.
            let _ = fsetxattr(
                file,
                VERSION,
                self.version().as_flattened(),
                XattrFlags::empty(),
            );
        }
    }

    pub(super) fn has_other_version(&self, file: &File) -> bool {
        let mut noted = [[0; 8]; 2];
        fgetxattr(file, VERSION, noted.as_flattened_mut()).is_ok() && noted != self.version()
    }

    fn version(&self) -> [[u8; 8]; 2] {
        [self.entry.inode, self.entry.lsn].map(u64::to_le_bytes)
    }

    /// Creates the file. If attributes are kept, only the owner may read it until it has its final mode. Otherwise it
    /// gets the mode of any new local file.
    pub(super) fn create(&self) -> Result<Open, Refusal> {
        let mode = if self.keep_attr { 0o600 } else { 0o666 };
        let create = || {
            let mut options = OpenOptions::new();
            let options = options.read(true).write(true).create_new(true).mode(mode);
            options.open(&self.unfinished)
        };
        let created = create().or_else(|e| match e.kind() {
            ErrorKind::AlreadyExists => remove_local(&self.unfinished).and_then(|()| create()),
            _ => Err(e),
        });
        let file = created.map_err(|e| self.refusal(&e))?;
        hold(&file, &self.unfinished).map_err(|e| self.refusal(&e))?;
        self.begun.store(true, Ordering::Relaxed);
        Ok(Open::new(file))
    }

    fn rename(&self) -> io::Result<()> {
        if !self.create_only {
            fs::rename(&self.unfinished, &self.path)?;
        } else if let Err(e) = local::rename_to_new(&self.unfinished, &self.path) {
            self.resumes
                .fetch_and(e.kind() != ErrorKind::AlreadyExists, Ordering::Relaxed);
            return Err(e);
        }
        self.begun.store(false, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn write(&self, mut file: &File, bytes: &[u8]) -> Result<(), Refusal> {
        file.write_all(bytes).map_err(|e| {
            // Do not keep the unfinished file, because it takes space on a full disk.
            self.resumes.store(false, Ordering::Relaxed);
            self.refusal(&e)
        })
    }

    /// Sets the attributes of a file that has its contents. The file gets its name even if some of them could not be
    /// set.
    pub(super) fn written(&self, open: Open) -> Written {
        if self.resumes.load(Ordering::Relaxed) {
            let _ = fremovexattr(&*open.file, VERSION);
        }
        let unset = self.set_kept(On::File(&open.file));
        Written { open, unset }
    }

    fn set_kept(&self, on: On<'_>) -> Vec<Unset> {
        match self.keep_attr {
            true => self.set_attributes(on),
            false => Vec::new(),
        }
    }

    pub(super) fn make_file(&self, bytes: &[Bytes]) -> Result<Written, Refusal> {
        let open = self.create()?;
        for part in bytes {
            self.write(&open.file, part)?;
        }
        Ok(self.written(open))
    }

    pub(super) fn make_link(&self) -> Result<Got, Refusal> {
        let target = std::ffi::OsStr::from_bytes(&self.entry.link_target);
        let make = || std::os::unix::fs::symlink(target, &self.unfinished);
        let made = make().or_else(|e| match e.kind() {
            ErrorKind::AlreadyExists => remove_local(&self.unfinished).and_then(|()| make()),
            _ => Err(e),
        });
        made.map_err(|e| self.refusal(&e))?;
        self.begun.store(true, Ordering::Relaxed);
        let unset = self.set_kept(On::Path(&self.unfinished));
        self.rename().map_err(|e| self.refusal(&e))?;
        Ok(Got {
            was_there: false,
            unset,
        })
    }
}

/// This also runs if the get is cancelled.
impl Drop for Target {
    fn drop(&mut self) {
        if *self.begun.get_mut() && !*self.resumes.get_mut() {
            let _ = fs::remove_file(&self.unfinished);
        }
    }
}
