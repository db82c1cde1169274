//! Writes the records, the changes and the entries that a rewind gives up into a local directory.
use super::objects;
use crate::commands::log;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::owner::Names;
use dfs_cli::{Exit, acl, events, figures, json, quote};
use dfs_fs::{Address, Branch, Entry, Fs, Kind, MAIN_TREE, Part, When};
use dfs_wire::v1::NamedPinKind;
use dfs_wire::{Code, Refusal};
use futures::{StreamExt, TryStreamExt};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufWriter, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The longest path that Linux accepts.
const LOCAL_PATH_BYTES_MAX: usize = 4095;
/// The directory of the export for the files whose paths there would be longer.
const LONG: &str = "long";

/// The records that only this cluster has.
pub(super) struct Export<'a> {
    pub(super) call: &'a Call,
    pub(super) fs: &'a Fs,
    pub(super) peer: &'a Fs,
    pub(super) dir: &'a Path,
    pub(super) lsns: Range<u64>,
    pub(super) gives_up_lost: bool,
}

/// The numbers of files in an export, and of its objects with a lock in force.
pub(super) struct Exported {
    pub(super) files: u64,
    pub(super) locked: u64,
}

/// The entries that an export has met.
struct Met {
    /// Has a line for each of them.
    list: Written,
    /// The number of written files.
    written: u64,
    /// The number of written files that are in [`LONG`].
    long: u64,
    unreadable: u64,
    /// The number of entries of the main tree with an object lock in force.
    locked: u64,
    /// The inodes and LSNs of the versions in the main tree.
    in_main: BTreeSet<(u64, u64)>,
}

/// A file of the export.
struct Written {
    path: PathBuf,
    file: BufWriter<File>,
}

impl Written {
    fn create(path: PathBuf) -> Outcome<Written> {
        let made = std::fs::create_dir_all(path.parent().unwrap_or(&path));
        let file = made.and_then(|()| File::create_new(&path));
        let file = BufWriter::new(file.map_err(|e| Failure::local("create", &path, &e))?);
        Ok(Written { path, file })
    }

    fn checked(&self, done: io::Result<()>) -> Outcome {
        done.map_err(|error| Failure::local("write", &self.path, &error))
    }

    fn push(&mut self, bytes: &[u8]) -> Outcome {
        let done = self.file.write_all(bytes);
        self.checked(done)
    }

    fn push_hole(&mut self, zeros: u64) -> Outcome {
        let end = self.file.seek(SeekFrom::Current(zeros.cast_signed()));
        self.checked(end.and_then(|end| self.file.get_ref().set_len(end)))
    }

    fn line(&mut self, value: &Value) -> Outcome {
        self.push(format!("{value}\n").as_bytes())
    }

    fn end(mut self) -> Outcome {
        let done = self.file.flush();
        self.checked(done)
    }
}

impl Export<'_> {
    /// Returns once everything is durable.
    pub(super) async fn write(&self, trim_lsn: u64) -> Outcome<Exported> {
        let mut records = Written::create(self.dir.join("records.jsonl"))?;
        let kept = self.lsns.start.max(trim_lsn)..self.lsns.end;
        let is_whole = kept == self.lsns;
        Box::pin(log::export(self.call, kept.clone(), |it| records.line(&it))).await?;
        records.end()?;
        if !(Box::pin(self.changes(kept.start)).await? && is_whole) {
            self.call.exit.add(Exit::Partial);
            self.call.messages.note(
                "this cluster lacks the oldest of these records or their history, so the export lists only the changes that are still \
                 kept; it has the last version of each changed file",
            );
        }
        let mut met = Met {
            list: Written::create(self.dir.join("entries.jsonl"))?,
            written: 0,
            long: 0,
            unreadable: 0,
            locked: 0,
            in_main: BTreeSet::new(),
        };
        Box::pin(self.entries(MAIN_TREE, None, &mut met)).await?;
        let branches = self.fs.pins(NamedPinKind::Branch).await?.value;
        for pin in branches.into_iter().filter_map(|report| report.pin) {
            if pin.is_restoring() {
                self.call.messages.note(&format!(
                    "note: the export lacks the branch {}, because its restore has not finished; its files are in the archive",
                    pin.name
                ));
                continue;
            }
            let tree = Branch::of(&pin).tree;
            Box::pin(self.entries(tree, Some(&pin.name), &mut met)).await?;
        }
        met.list.end()?;
        if met.long > 0 {
            self.call.messages.note(&format!(
                "note: {} has {} with paths that are too long for this machine; NUMBER.path has the path of the file NUMBER",
                self.dir.join(LONG).display(),
                figures::count(met.long, "file", "files")
            ));
        }
        if met.unreadable > 0 {
            if !self.gives_up_lost {
                let files = figures::count(met.unreadable, "file", "files");
                let (what, why) = (
                    format!("cannot export {files}"),
                    "bytes are lost or damaged",
                );
                let advice = "To continue without them, add --give-up-lost";
                return Err(Failure::new(Exit::Integrity, what, why, advice));
            }
            self.call.exit.add(Exit::Partial);
        }
        let synced = File::open(self.dir).and_then(|dir| Ok(rustix::fs::syncfs(dir)?));
        synced.map_err(|error| Failure::local("sync", self.dir, &error))?;
        Ok(Exported {
            files: met.written,
            locked: met.locked,
        })
    }

    /// Writes the events of the main tree. Returns false if the oldest ones are no longer kept.
    async fn changes(&self, first_lsn: u64) -> Outcome<bool> {
        let mut changes = Written::create(self.dir.join("changes.jsonl"))?;
        // The history may be shorter than the log. Safe mode keeps its beginning in place.
        let floor_lsn = Box::pin(self.events(first_lsn, &mut changes)).await?;
        if let Some(floor_lsn) = floor_lsn.filter(|it| *it >= first_lsn) {
            Box::pin(self.events(floor_lsn + 1, &mut changes)).await?;
        }
        changes.end().map(|()| floor_lsn.is_none())
    }

    /// Writes the events from this LSN on. If they are no longer kept, returns the LSN at which the history begins.
    async fn events(&self, first_lsn: u64, changes: &mut Written) -> Outcome<Option<u64>> {
        let feed = self.fs.feed(&Address::default(), first_lsn);
        let mut feed = feed.until(self.lsns.end - 1);
        loop {
            let page = match feed.next_page().await {
                Err(refusal) if refusal.code() == Code::Trimmed => {
                    return Ok(Some(refusal.get().lsn));
                }
                page => page?,
            };
            let Some(page) = page else { return Ok(None) };
            for event in &page {
                changes.line(&events::to_json(event))?;
            }
        }
    }

    /// Writes the last version of each entry of a tree that these records have changed. A branch leaves out the versions
    /// of the main tree. Others that it has inherited are written, because the main tree no longer has them.
    async fn entries(&self, tree: u64, branch: Option<&str>, met: &mut Met) -> Outcome {
        let top = match branch {
            Some(name) => self.dir.join("branches").join(name),
            None => self.dir.join("files"),
        };
        let when = self.last_state();
        let mut walk = self.fs.walk_deep(&Address::root(tree), when, usize::MAX);
        // An undo brings a directory back without changing the entries below it.
        let mut new_directories = BTreeSet::new();
        while let Some(reached) = walk.try_next().await? {
            let (at, entry) = (&reached.walked.address, &reached.walked.entry);
            let is_changed = entry.lsn >= self.lsns.start;
            if !is_changed && !new_directories.contains(&entry.parent) {
                continue;
            }
            let is_inner = entry.is_directory() && !at.path().is_empty();
            if is_inner && !(is_changed && Box::pin(self.was_common(tree, entry.inode)).await?) {
                new_directories.insert(entry.inode);
            }
            let version = (entry.inode, entry.lsn);
            if tree == MAIN_TREE {
                met.in_main.insert(version);
            } else if met.in_main.contains(&version) {
                continue;
            }
            let (path, whole) = (reached.path(), self.fs.stat_with_object(at, when));
            let mut whole = Box::pin(whole).await?.value;
            let object = objects::take(&mut whole);
            let lock = object.as_ref().and_then(|it| it.lock).unwrap_or_default();
            met.locked += u64::from(tree == MAIN_TREE && lock.is_in_force(self.call.env.wall_us()));
            let mut fields = entry_json(&whole, &path, branch);
            fields["object"] = object.map(|it| objects::to_json(&it, &path)).into();
            met.list.line(&fields)?;
            if entry.kind == Kind::File && entry.special.is_none() {
                Box::pin(self.file(at, top.join(OsStr::from_bytes(&path)), met)).await?;
            }
        }
        Ok(())
    }

    fn last_state(&self) -> When {
        When::Lsn(self.lsns.end - 1)
    }

    /// Writes a file to `wanted`, or into [`LONG`]. Names it if its bytes are lost or damaged.
    async fn file(&self, at: &Address, wanted: PathBuf, met: &mut Met) -> Outcome {
        let is_long = wanted.as_os_str().len() > LOCAL_PATH_BYTES_MAX;
        let path = match is_long {
            true => self.dir.join(LONG).join((met.long + 1).to_string()),
            false => wanted.clone(),
        };
        if let Some(loss) = Box::pin(self.bytes(at, path.clone())).await? {
            std::fs::remove_file(&path).map_err(|e| Failure::local("remove", &path, &e))?;
            let shown = quote::shown(wanted.as_os_str().as_bytes());
            dfs_cli::say(&format!("cannot export {shown}: {}", loss.get().why));
            met.unreadable += 1;
            return Ok(());
        }
        if is_long {
            self.write_path(&path, &wanted)?;
            met.long += 1;
        }
        met.written += 1;
        Ok(())
    }

    /// Writes beside a file in [`LONG`] which path it should have had in the export.
    fn write_path(&self, file: &Path, wanted: &Path) -> Outcome {
        let inner = wanted.strip_prefix(self.dir).unwrap_or(wanted);
        let mut beside = Written::create(file.with_extension("path"))?;
        beside.push(inner.as_os_str().as_bytes())?;
        beside.end()
    }

    /// Returns true if a directory existed before these records, at any path. If that state is gone, the peer must have it.
    async fn was_common(&self, tree: u64, inode: u64) -> Outcome<bool> {
        let Some(lsn @ 1..) = self.lsns.start.checked_sub(1) else {
            return Ok(false);
        };
        // The number of a tree is the LSN at which it was made.
        let at = Address::below(if tree <= lsn { tree } else { MAIN_TREE }, inode, "")?;
        match self.fs.find(&at, When::Lsn(lsn)).await {
            Err(refusal) if refusal.code() == Code::Trimmed => {
                Ok(self.peer.find(&at, When::Head).await?.is_some())
            }
            found => Ok(found?.is_some()),
        }
    }

    /// Returns the refusal if bytes of the file are lost or damaged.
    async fn bytes(&self, at: &Address, path: PathBuf) -> Outcome<Option<Refusal>> {
        let (mut file, when) = (Written::create(path)?, self.last_state());
        let whole = Box::pin(self.fs.stat_with_content(at, when)).await?;
        let mut parts = self.fs.read_entry(at, when, &whole, None)?;
        while let Some(part) = parts.next().await {
            match part {
                Ok(Part::Bytes(bytes)) => file.push(&bytes)?,
                Ok(Part::Hole(zeros)) => file.push_hole(zeros)?,
                Err(refusal) if refusal.is_data_loss() => return Ok(Some(refusal)),
                Err(refusal) => return Err(refusal.into()),
            }
        }
        file.end().map(|()| None)
    }
}

/// Returns all that a user can set for an entry, except for the bytes of a file. `branch` is `None` in the main tree.
fn entry_json(entry: &Entry, path: &[u8], branch: Option<&str>) -> Value {
    let mut fields = json::of_entry(entry, path);
    fields["branch"] = branch.into();
    if let Some(special) = entry.special {
        fields["major"] = special.major.into();
        fields["minor"] = special.minor.into();
    }
    fields["acl"] = acl::to_json(entry, &Names::default());
    fields["xattrs"] = entry.xattrs.iter().map(json::of_xattr).collect();
    fields
}
