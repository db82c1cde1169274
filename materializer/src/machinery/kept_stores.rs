//! Moves stores that cannot be used to another place instead of deleting them, because each may contain the only
//! remaining state.
//!
//! A store that had caught up with the log is **whole**. It is kept until another store is whole. If later stores break
//! too, they are deleted, and the older store is kept.
use std::fs::File;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

/// A store that could not be read. It is kept until another store has caught up.
pub(crate) const BROKEN_DIR: &str = "view.broken";
/// Contains the last store that differed from the log, so that somebody can find out what went wrong.
pub(super) const SUSPECT_DIR: &str = "view.odd";
/// Marks a store that has caught up. The file is inside the store, so that it moves with the store. fjall ignores it.
const WHOLE: &str = "whole";
/// Marks a store that was created by this build or a later one. A store without any mark is from an older build, and
/// may be whole.
const BEGUN: &str = "begun";
/// This file beside the store means that the log no longer continues from the store, so the next store begins from a
/// snapshot.
const ENDED: &str = "ended";
/// This file is written to find out whether the disk works.
const PROBE: &str = "probe";

/// Moves the store at `view` to `aside`, or deletes it if an older store has to be kept. Blocks on the disk.
pub(crate) fn set_aside(dir: &Path, view: &Path, aside: &str) -> std::io::Result<PathBuf> {
    let to = dir.join(aside);
    let has_older = [SUSPECT_DIR, BROKEN_DIR]
        .iter()
        .any(|at| dir.join(at).exists());
    if has_older && !was_whole(view) {
        tracing::warn!(path = %view.display(), "deleting a store that never caught up; an older one is kept");
        delete(view)?;
        return Ok(to);
    }
    delete(&to)?;
    match std::fs::rename(view, &to) {
        Err(e) if e.kind() != ErrorKind::NotFound => return Err(e),
        _ => File::open(dir)?.sync_all()?,
    }
    Ok(to)
}

/// If the disk does not answer, the store counts as whole, so that it is not deleted.
fn was_whole(view: &Path) -> bool {
    let has = |mark: &str| view.join(mark).try_exists();
    has(WHOLE).unwrap_or(true) || !has(BEGUN).unwrap_or(false)
}

/// Marks a new store.
pub(crate) fn note_begun(view: &Path) -> std::io::Result<()> {
    File::create(view.join(BEGUN))?.sync_all()
}

/// Marks the store as whole and deletes the broken store that was kept. Call this only when the store is durable.
pub(crate) fn note_whole(dir: &Path, view: &Path) -> std::io::Result<()> {
    if !view.join(WHOLE).try_exists()? {
        File::create(view.join(WHOLE))?.sync_all()?;
        File::open(view)?.sync_all()?;
    }
    let broken = dir.join(BROKEN_DIR);
    if broken.exists() {
        tracing::info!(path = %broken.display(), "the new store has caught up; deleting the broken one");
        delete(&broken)?;
    }
    Ok(())
}

/// Marks the store as ended. The next open moves it to another place.
pub(crate) fn note_ended(dir: &Path) -> std::io::Result<()> {
    File::create(dir.join(ENDED))?.sync_all()?;
    File::open(dir)?.sync_all()
}

/// Moves the store to another place if the log no longer continues from it.
pub(crate) fn settle_ended(dir: &Path, view: &Path) -> std::io::Result<()> {
    if !dir.join(ENDED).exists() {
        return Ok(());
    }
    let to = set_aside(dir, view, BROKEN_DIR)?;
    tracing::info!(path = %to.display(), "the log no longer continues from this store; it is kept until a new one has caught up");
    remove(dir, ENDED)
}

/// Returns whether a file beside the store can be written and synced.
pub(crate) fn disk_serves(dir: &Path) -> bool {
    let written = || {
        let mut file = File::create(dir.join(PROBE))?;
        file.write_all(&[1; 4096])?;
        file.sync_all()?;
        remove(dir, PROBE)
    };
    written().is_ok()
}

/// Returns the broken store that is still kept, unless it has never caught up.
pub(crate) fn kept(dir: &Path) -> Option<PathBuf> {
    let broken = dir.join(BROKEN_DIR);
    (broken.exists() && was_whole(&broken)).then_some(broken)
}

fn remove(dir: &Path, name: &str) -> std::io::Result<()> {
    match std::fs::remove_file(dir.join(name)) {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn delete(path: &Path) -> std::io::Result<()> {
    let deleted = match std::fs::symlink_metadata(path) {
        Ok(found) if !found.is_dir() => std::fs::remove_file(path),
        _ => std::fs::remove_dir_all(path),
    };
    match deleted {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
        deleted => deleted,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_whole_stays_until_another_is() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, view) = (dir.path(), dir.path().join("view"));
        let make = |what: &str| {
            std::fs::create_dir_all(&view).unwrap();
            std::fs::write(view.join("rows"), what).unwrap();
        };
        let broken = || std::fs::read_to_string(dir.join(BROKEN_DIR).join("rows")).ok();
        make("all");
        note_whole(dir, &view).unwrap();
        set_aside(dir, &view, BROKEN_DIR).unwrap();
        assert_eq!((view.exists(), broken().as_deref()), (false, Some("all")));
        make("half");
        note_begun(&view).unwrap();
        set_aside(dir, &view, BROKEN_DIR).unwrap();
        assert_eq!((view.exists(), broken().as_deref()), (false, Some("all")));
        make("new");
        note_begun(&view).unwrap();
        note_ended(dir).unwrap();
        settle_ended(dir, &view).unwrap();
        settle_ended(dir, &view).unwrap();
        assert_eq!((view.exists(), broken().as_deref()), (false, Some("all")));
        make("again all");
        note_whole(dir, &view).unwrap();
        assert_eq!((kept(dir), broken()), (None, None));
        assert!(disk_serves(dir) && !disk_serves(&dir.join("none")));
    }
}
