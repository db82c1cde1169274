//! Handles a store whose state is known to differ from the log. The store is moved to another place, and the
//! suspicion is remembered until a new store is proved correct (FOLD-X4b).
use std::fs::File;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use dfs_wire::v1;

use super::kept_stores;
use crate::shard::Suspect;

/// This file beside the store means that the store must be moved to another place, or that its replacement is not
/// proved correct yet.
const MARK: &str = "odd";
/// This file beside the store contains the LSN of the snapshot that the store was built from.
const BEGUN: &str = "begun";

impl Suspect {
    /// Returns the LSN of the newest snapshot that may be tried. If a second attempt fails too, the mistake is older,
    /// so no snapshot is used.
    pub(crate) fn snapshot_max(&self) -> u64 {
        if self.attempt > 1 { 0 } else { self.agreed_lsn }
    }

    /// Returns whether the cluster has got a restored state since, because it was a mirror. All replicas agree on that
    /// state (FOLD-Y3), and no earlier snapshot is left.
    pub(crate) fn predates(&self, renewals: &[v1::Renewal]) -> bool {
        let mut restores = renewals.iter().filter(|it| it.is_restore());
        self.lsn > 0 && restores.any(|restore| restore.from_lsn > self.lsn)
    }

    fn encode(&self) -> String {
        let by = u8::from(self.by_majority);
        format!("{} {} {by} {}\n", self.lsn, self.agreed_lsn, self.attempt)
    }

    fn decode(text: &str) -> Option<Suspect> {
        let numbers = text.split_whitespace().map(str::parse);
        let numbers: Vec<u64> = numbers.collect::<Result<_, _>>().ok()?;
        let [lsn, agreed_lsn, by_majority, attempt] = numbers[..] else {
            return None;
        };
        Some(Suspect {
            lsn,
            agreed_lsn,
            by_majority: by_majority == 1,
            attempt: u32::try_from(attempt).ok()?,
        })
    }
}

/// Moves the store at `view` to another place, if this has not been done, and returns what its replacement must
/// prove. Blocks on the disk.
pub(crate) fn settle(
    dir: &Path,
    view: &Path,
    report: Option<Suspect>,
) -> std::io::Result<Option<Suspect>> {
    let known = read(dir)?;
    let Some(suspect) = report.filter(|report| known != Some(*report)) else {
        return Ok(report.or(known));
    };
    // The mark is written first. If a wrong store remains with the mark, it is found again. A new store without the
    // mark would not have to prove anything.
    write(dir, &suspect)?;
    // A store that could not be read does not help to find the mistake. It is kept until another store has caught up.
    let to = match suspect.lsn {
        0 => kept_stores::BROKEN_DIR,
        _ => kept_stores::SUSPECT_DIR,
    };
    match kept_stores::set_aside(dir, view, to) {
        Ok(aside) => {
            tracing::warn!(path = %aside.display(), lsn = suspect.lsn, "a wrong state was set aside");
        }
        Err(e) => {
            clear(dir)?; // the same store will be tried again
            return Err(e);
        }
    }
    Ok(Some(suspect))
}

fn write(dir: &Path, suspect: &Suspect) -> std::io::Result<()> {
    let mut file = File::create(mark(dir))?;
    file.write_all(suspect.encode().as_bytes())?;
    file.sync_all()?;
    File::open(dir)?.sync_all()
}

/// Removes the mark, because the store is proved correct.
pub(crate) fn clear(dir: &Path) -> std::io::Result<()> {
    match std::fs::remove_file(mark(dir)) {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Records the LSN that the store was built from. Blocks on the disk.
pub(crate) fn note_begun(dir: &Path, lsn: u64) -> std::io::Result<()> {
    let mut file = File::create(dir.join(BEGUN))?;
    file.write_all(lsn.to_string().as_bytes())?;
    file.sync_all()
}

/// Returns the LSN that the store was built from, or 0 if it was built from LSN 1. If the file cannot be decoded, the
/// state counts as not folded by this node.
pub(crate) fn begun(dir: &Path) -> std::io::Result<u64> {
    match std::fs::read_to_string(dir.join(BEGUN)) {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(0),
        Err(e) => Err(e),
        Ok(text) => Ok(text.parse().unwrap_or(u64::MAX)),
    }
}

fn read(dir: &Path) -> std::io::Result<Option<Suspect>> {
    match std::fs::read_to_string(mark(dir)) {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
        Ok(text) => Ok(Suspect::decode(&text)),
    }
}

fn mark(dir: &Path) -> PathBuf {
    dir.join(MARK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_set_aside_once_and_the_mark_stays_until_it_is_cleared() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, view) = (dir.path(), dir.path().join("view"));
        let make = |what: &str| {
            std::fs::create_dir(&view).unwrap();
            std::fs::write(view.join("rows"), what).unwrap();
        };
        let first = Suspect {
            lsn: 8192,
            agreed_lsn: 4096,
            by_majority: true,
            attempt: 1,
        };
        assert_eq!(settle(dir, &view, None).unwrap(), None);
        make("wrong");
        assert_eq!(settle(dir, &view, Some(first)).unwrap(), Some(first));
        let aside = || std::fs::read_to_string(dir.join("view.odd/rows")).unwrap();
        assert!(!view.exists() && aside() == "wrong");
        // The store is opened again, by the same process or by the next one. The new store is kept.
        make("new");
        crate::machinery::kept_stores::note_begun(&view).unwrap();
        assert_eq!(settle(dir, &view, Some(first)).unwrap(), Some(first));
        assert_eq!(settle(dir, &view, None).unwrap(), Some(first));
        assert!(view.exists() && aside() == "wrong");
        let again = Suspect {
            attempt: 2,
            ..first
        };
        assert_eq!(settle(dir, &view, Some(again)).unwrap(), Some(again));
        // The new store never caught up, so the store that was whole before is kept.
        assert!(!view.exists() && aside() == "wrong");
        clear(dir).unwrap();
        clear(dir).unwrap();
        assert_eq!(settle(dir, &view, None).unwrap(), None);
    }
}
