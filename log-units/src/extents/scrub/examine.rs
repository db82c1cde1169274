//! Reads one copy from the device and judges it. A copy that a reader could not read, or that counts as damaged, is read
//! again here before anybody gives it up.

use std::io;
use std::time::Duration;

use dfs_env::DiskFailure;

use super::check::Check;
use crate::extents::index::{Entry, Id, name};
use crate::extents::open::Found;
use crate::extents::store::Extents;

/// The wait after a disk did not work for another reason than damage.
const AGAIN: Duration = Duration::from_secs(60);

/// The reason why a copy is damaged.
#[derive(Debug)]
pub(crate) enum Wrong {
    Damaged(&'static str),
    /// The disk refuses to read this offset of its file.
    Refused(u64, io::Error),
}

/// Reads a copy in parts, so that the caller can pause between them.
pub(super) struct Examining {
    found: Found,
    check: Option<Check>,
}

pub(super) enum Next {
    /// This many bytes were read, and more follow.
    Read(usize),
    /// The copy is whole, and has this checksum.
    Whole(u32),
    Wrong(Wrong),
}

impl Examining {
    pub(super) fn new(found: &Found, id: Id, entry: Entry) -> Examining {
        Examining {
            found: found.clone(),
            check: Some(Check::new(id, entry, found.keys.clone())),
        }
    }

    /// Reads the next part.
    pub(super) async fn next(&mut self) -> io::Result<Next> {
        let part = self.check.as_ref().and_then(Check::next);
        let Some((offset, len)) = part else {
            let ended = self.check.take();
            let ended = ended.map_or(Err("it was read already"), |check| {
                check.finish(self.found.file_nonce)
            });
            return Ok(ended.map_or_else(|why| Next::Wrong(Wrong::Damaged(why)), Next::Whole));
        };
        Ok(match self.found.file.read_device(offset, len).await {
            Ok(part) if self.check.as_mut().is_some_and(|it| it.take(&part)) => Next::Read(len),
            Ok(_) => Next::Wrong(Wrong::Damaged("its file ends within it")),
            Err(e) => match DiskFailure::of(&e) {
                DiskFailure::Unreadable => Next::Wrong(Wrong::Refused(offset, e)),
                DiskFailure::Damaged => Next::Wrong(Wrong::Damaged("its file is damaged")),
                _ => return Err(e),
            },
        })
    }
}

/// The result of reading a copy again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Again {
    /// The copy is not in doubt, or the unit does not have it.
    NotNeeded,
    Whole,
    Damaged,
}

impl Extents {
    /// Reads a copy that may be damaged. If it is whole, it counts again.
    pub(crate) async fn read_again(&self, id: Id) -> io::Result<Again> {
        let Some(entry) = self.index.doubted(id) else {
            self.index.acquit(id);
            return Ok(Again::NotNeeded);
        };
        let found = self.files.lock().get(&entry.file_no).cloned();
        let Some(found) = found else {
            let wrong = Wrong::Damaged("its file is gone");
            self.is_damaged(id, &entry, &wrong).await;
            return Ok(Again::Damaged);
        };
        let mut examining = Examining::new(&found, id, entry);
        let wrong = loop {
            match examining.next().await? {
                Next::Read(_) => {}
                Next::Whole(crc32c) => {
                    tracing::info!(extent = name(id), "a copy in doubt is whole after all");
                    let mut whole = entry;
                    whole.crc32c = crc32c;
                    self.index.is_intact(id, whole);
                    return Ok(Again::Whole);
                }
                Next::Wrong(wrong) => break wrong,
            }
        };
        if let Wrong::Refused(offset, e) = &wrong {
            self.index.read_refused(entry.file_no, *offset, e);
        }
        self.is_damaged(id, &entry, &wrong).await;
        Ok(Again::Damaged)
    }

    /// Notes that a copy is damaged, and then reports it: after a restart, the unit must still know the damage that others
    /// have heard of. Returns false if the damage was known.
    pub(crate) async fn is_damaged(&self, id: Id, entry: &Entry, wrong: &Wrong) -> bool {
        let is_news = self.scrub.condemn(&self.index, id, entry).await;
        self.index.acquit(id);
        if is_news {
            let (unit_id, extent) = (self.unit_id, name(id));
            tracing::warn!(unit_id, extent, %wrong, "an extent is damaged on the disk");
        }
        is_news
    }

    /// Reads the copies again that readers could not read.
    pub(super) async fn examine_suspects(&self) {
        loop {
            self.index.suspected.notified().await;
            while let Some(id) = self.index.next_suspect() {
                match self.read_again(id).await {
                    Ok(Again::Damaged) => self.loads.found_damaged.add(1),
                    Ok(Again::NotNeeded | Again::Whole) => {}
                    Err(e) => {
                        tracing::warn!(
                            "read an extent again: {e}; the unit tries again in a minute"
                        );
                        self.env.sleep(AGAIN).await;
                    }
                }
            }
        }
    }
}

impl std::fmt::Display for Wrong {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Wrong::Damaged(why) => f.write_str(why),
            Wrong::Refused(_, e) => write!(f, "the disk refused to read it: {e}"),
        }
    }
}
