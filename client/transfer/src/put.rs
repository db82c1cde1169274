//! The state of a put, which its directories and files share.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dfs_fs::{Address, AttrChange, Committed, Consistency, Entry, Fs};
use dfs_wire::{Code, Refusal, v1};
use tokio::sync::Semaphore;

use super::TransferOptions;
use super::attributes::{Attribute, Unset};
use super::local::Found;
use super::lost::Lost;
use super::progress::{Progress, add};
use super::tally::{Tally, stops};

/// KiB of local files that are read and not yet passed on, in all.
const READ_KIB_MAX: usize = 32 << 10;

pub(super) struct Put {
    pub(super) fs: Fs,
    pub(super) options: TransferOptions,
    pub(super) tally: Tally,
    pub(super) memory: Arc<Semaphore>,
    /// Each name becomes equal to its source, and other names of the same file keep the old version. Without this,
    /// the names of a tree would overwrite each other. If it is false, all names of the file see the new contents, as
    /// after a write.
    pub(super) alone: bool,
    pub(super) lost: Lost,
    /// The LSN of the first answer, which is linearizable. Later reads only have to be at least as new, which costs the
    /// cluster half as much. 0: there is no answer yet.
    seen_lsn: AtomicU64,
}

/// The entry at a place of the target before the transfer.
#[derive(Clone, Debug, Default)]
pub(super) enum There {
    /// The entry is not known, so the cluster has to be asked.
    #[default]
    Unknown,
    Nothing,
    Entry(Box<Entry>),
}

/// The two places of an entry that is put.
#[derive(Clone, Copy)]
pub(super) struct Paths<'a> {
    pub(super) local: &'a Path,
    pub(super) remote: &'a Address,
}

impl There {
    /// Returns the version of the entry (0: there is none); `None`: it is not known.
    pub(super) fn version(&self) -> Option<u64> {
        match self {
            There::Unknown => None,
            There::Nothing => Some(0),
            There::Entry(entry) => Some(entry.lsn),
        }
    }
}

impl From<Option<Entry>> for There {
    fn from(entry: Option<Entry>) -> There {
        entry.map_or(There::Nothing, |entry| There::Entry(Box::new(entry)))
    }
}

impl Put {
    pub(super) fn new(fs: &Fs, options: TransferOptions, progress: Arc<Progress>) -> Put {
        let fs = match options.keep_attr {
            true => fs.clone(),
            false => fs.making_new(),
        };
        Put {
            fs,
            options,
            tally: Tally::new(progress),
            memory: Arc::new(Semaphore::new(READ_KIB_MAX)),
            alone: true,
            lost: Lost::default(),
            seen_lsn: AtomicU64::new(0),
        }
    }

    pub(super) fn saw(&self, lsn: u64) {
        self.seen_lsn.fetch_max(lsn, Ordering::Relaxed);
    }

    pub(super) fn consistency(&self) -> Consistency {
        match self.seen_lsn.load(Ordering::Relaxed) {
            0 => Consistency::Linearizable,
            lsn => Consistency::AtLeast(lsn),
        }
    }

    /// Like [`Fs::make_parent`], but returns only the address.
    pub(super) async fn make_parent(&self, remote: &Address) -> Result<Address, Refusal> {
        let (place, made) = self.fs.make_parent(remote).await?;
        if let Some(made) = made {
            self.committed(&made);
        }
        Ok(place)
    }

    pub(super) fn committed(&self, committed: &Committed) {
        self.tally
            .progress
            .last_lsn
            .fetch_max(committed.lsn, Ordering::Relaxed);
    }

    /// Notes the record of a change of attributes, or returns why they were not set. Returns a refusal that has
    /// another reason.
    pub(super) fn noted(&self, set: Result<Committed, Refusal>) -> Result<Option<Unset>, Refusal> {
        match set {
            Ok(committed) => self.committed(&committed),
            Err(refusal) if stops(&refusal) || refusal.code() == Code::NotFound => {
                return Err(refusal);
            }
            Err(refusal) => {
                let attribute = Attribute::Basic;
                return Ok(Some(Unset { attribute, refusal }));
            }
        }
        Ok(None)
    }

    pub(super) fn skipped(&self, found: &Found) {
        add(&self.tally.progress.skipped_files, 1);
        add(&self.tally.progress.skipped_bytes, found.size);
    }
}

/// Compares mode, owner and time, with the precision of the local file system.
pub(super) fn same_attr(fs: &Fs, entry: &Entry, found: &Found) -> bool {
    let attr = &found.attr;
    entry.mode == attr.mode
        && ((entry.uid, entry.gid) == (attr.uid, attr.gid) || !fs.keeps_owner(attr.uid, attr.gid))
        && found.has_time(entry.mtime_ns)
}

pub(super) fn change(fs: &Fs, attr: &v1::Attr) -> AttrChange {
    fs.kept_of(AttrChange {
        mode: Some(attr.mode),
        uid: Some(attr.uid),
        gid: Some(attr.gid),
        mtime_ns: Some(attr.mtime_ns),
    })
}

/// Returns the attributes of a directory that is still to be filled.
pub(super) fn to_fill(fs: &Fs, attr: v1::Attr) -> v1::Attr {
    let mode = fs.mode_to_fill(attr.mode);
    v1::Attr { mode, ..attr }
}
