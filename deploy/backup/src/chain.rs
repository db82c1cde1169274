//! Continues a backup with the log: writes the extents that new frames name, and then a chunk with these frames.
use std::collections::BTreeSet;
use std::time::Duration;

use dfs_fs::{Digest, Fs};
use dfs_log::{Event, Follow, Follower, FrameAt, SharedLog};
use dfs_materializer::replay::extents_of;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, Tag, v1};
use futures::TryStreamExt;
use prost::Message;

use crate::archive::Archive;
use crate::catalog::{Backup, End, chunk_name};
use crate::messages::{Chunk, Place, StoredFrame};
use crate::packing::{Packer, Places};

/// A chunk ends with the frame that reaches one of these bounds. The first two limit memory, and the third the work
/// that a crash repeats.
const CHUNK_BYTES: usize = 4 << 20;
const CHUNK_EXTENTS: usize = 1 << 15;
const CHUNK_EXTENT_BYTES: u64 = 512 << 20;
/// After this time without a frame, the log units count as away.
const READ_WITHIN: Duration = Duration::from_secs(30);

/// The growing end of a backup.
pub(crate) struct Chain {
    pub(crate) backup: Backup,
    pub(crate) end: End,
    packer: Packer,
    /// Extents that need not be copied again if a copy of a file names them.
    known: Places,
}

/// The next chunk.
#[derive(Default)]
struct Draft {
    frames: Vec<FrameAt>,
    bytes: usize,
    named: BTreeSet<(u64, u64)>,
    places: Vec<Place>,
    lacking: Vec<v1::ExtentRef>,
    lacking_bytes: u64,
}

impl Draft {
    fn push(&mut self, at: FrameAt, known: &Places) -> Result<(), Refusal> {
        // FOLD-B2: a frame that names extents has the tags of their buckets. Others are not decoded.
        let is_bucket = |tag: &Tag| *tag == Tag::blocks(tag.0);
        if at.frame.header.tags.iter().any(is_bucket) {
            for extent in extents_of(&at)? {
                let id = extent.extent.unwrap_or_default();
                if !self.named.insert((id.session, id.counter)) {
                    continue;
                }
                match known.stored(&extent) {
                    Some(place) => self.places.push(place),
                    None => {
                        self.lacking_bytes += u64::from(extent.stored_length);
                        self.lacking.push(extent);
                    }
                }
            }
        }
        self.bytes += at.frame.bytes().len();
        self.frames.push(at);
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.bytes >= CHUNK_BYTES
            || self.named.len() >= CHUNK_EXTENTS
            || self.lacking_bytes >= CHUNK_EXTENT_BYTES
    }
}

impl Chain {
    /// Finds the end of a backup.
    ///
    /// # Errors
    /// TRIMMED if this log does not continue it, or if its base or its last chunk is damaged.
    pub(crate) async fn resume(
        archive: &Archive,
        number: u64,
        fs: &Fs,
        pin: &v1::PinId,
    ) -> Result<Chain, Refusal> {
        let ended = |why: String| {
            Refusal::new(
                Code::Trimmed,
                format!("cannot continue backup {number}"),
                why,
            )
        };
        let unread = |refusal: Refusal| match refusal.code() {
            Code::Corrupt => ended(refusal.to_string()),
            _ => refusal,
        };
        let backup = Backup::read(archive, number).await.map_err(unread)?;
        if backup.base.lineage != fs.lineage().await? {
            return Err(ended("the log was promoted since".to_owned()));
        }
        let (end, mut known) = (backup.end().await.map_err(unread)?, Places::default());
        known.add(&backup.places().await.map_err(unread)?);
        let packer = Packer {
            archive: backup.archive.clone(),
            backup: backup.number,
            fs: fs.clone(),
            pin: pin.clone(),
        };
        Ok(Chain {
            backup,
            end,
            packer,
            known,
        })
    }

    /// Returns a reader of the log after the end.
    pub(crate) async fn reader(&self, log: &dyn SharedLog) -> Result<Reader, Refusal> {
        Ok(Reader {
            follower: log.follow(self.end.lsn + 1, Follow::default()).await?,
            events: Vec::new().into_iter(),
        })
    }

    /// Archives one chunk on the way to `until`, which is a later state of the cluster.
    ///
    /// # Errors
    /// CONFLICT if another archiver has written this chunk. TRIMMED if the cluster no longer has the log or its files.
    pub(crate) async fn extend(
        &mut self,
        reader: &mut Reader,
        until: Digest,
    ) -> Result<(), Refusal> {
        let (mut draft, mut last_lsn) = (Draft::default(), self.end.lsn);
        let mut last_time_us = self.end.time_us;
        while last_lsn < until.lsn && !draft.is_full() {
            let at = reader.frame(&self.packer.fs).await?;
            if at.first_lsn != last_lsn + 1 {
                let what = format!("cannot continue backup {}", self.backup.number);
                let why = format!("no frame of the log begins after LSN {last_lsn}");
                return Err(Refusal::new(Code::Trimmed, what, why));
            }
            (last_lsn, last_time_us) = (at.last_lsn(), at.log_time_us);
            draft.push(at, &self.known)?;
        }
        let mut packs = self.packer.copy(draft.lacking, last_lsn);
        while let Some(places) = packs.try_next().await? {
            self.known.add(&places);
            draft.places.extend(places);
        }
        if draft.places.iter().any(Place::is_absent) {
            self.packer.check_kept(self.end.lsn).await?;
        }
        let changed_lsn = draft
            .frames
            .iter()
            .rfind(|at| has_change(at))
            .map(FrameAt::last_lsn);
        let chunk = Chunk {
            last_lsn,
            last_time_us,
            previous: self.end.hash.clone(),
            digest: (last_lsn == until.lsn).then_some(until.digest),
            changed_lsn: changed_lsn.unwrap_or(self.end.changed_lsn),
            places: draft.places,
            frames: draft.frames.iter().map(stored).collect(),
        };
        let (archive, name) = (
            &self.backup.archive,
            chunk_name(self.backup.number, self.end.lsn + 1),
        );
        let Some(hash) = archive.create(&name, &chunk).await? else {
            let what = format!("cannot write {}", archive.store.shown(&name));
            return Err(Refusal::new(
                Code::Conflict,
                what,
                "another archiver has written it",
            ));
        };
        self.end = End::after(&chunk, hash);
        Ok(())
    }
}

/// Returns the frames of the log one by one.
pub(crate) struct Reader {
    follower: Follower,
    events: std::vec::IntoIter<Event>,
}

impl Reader {
    async fn frame(&mut self, fs: &Fs) -> Result<FrameAt, Refusal> {
        loop {
            match self.events.next() {
                Some(Event::Frame(at)) => return Ok(at),
                Some(Event::Through { .. }) => continue,
                None => {}
            }
            let Ok(batch) = fs.env().timeout(READ_WITHIN, self.follower.next()).await else {
                let late = || {
                    Refusal::new(
                        Code::Unavailable,
                        "cannot read the log",
                        "no log unit answers",
                    )
                };
                return Err(self.follower.waits_for().unwrap_or_else(late));
            };
            self.events = batch?.events.into_iter();
        }
    }
}

fn stored(at: &FrameAt) -> StoredFrame {
    StoredFrame {
        log_time_us: at.log_time_us,
        cut_seq: at.cut_seq,
        bytes: at.frame.bytes().clone(),
    }
}

/// Returns whether a frame has more than the cluster's own bookkeeping. Only such frames make the archiver write a
/// record or a base, so neither causes the next one.
fn has_change(at: &FrameAt) -> bool {
    let records = at.frame.records().unwrap_or_default().into_iter();
    let records = records.filter_map(|record| v1::Record::decode(record).ok());
    let mut kinds = records.flat_map(|it| it.mutations).filter_map(|it| it.kind);
    kinds.any(|kind| match kind {
        Kind::PinSet(pin) => pin.kind().is_point(),
        Kind::PinRemoved(id) => id.kind().is_point(),
        // The cluster keeps its clock for expiries as a setting that people cannot name.
        Kind::SettingChanged(it) => v1::Setting::try_from(it.setting as i32).is_ok(),
        other => matches!(
            other,
            Kind::Made(_)
                | Kind::Removed(_)
                | Kind::Moved(_)
                | Kind::Exchanged(_)
                | Kind::Linked(_)
                | Kind::ContentSet(_)
                | Kind::Spliced(_)
                | Kind::ContentCopied(_)
                | Kind::ContentReleased(_)
                | Kind::LetGo(_)
                | Kind::ParentTouched(_)
                | Kind::AttrSet(_)
                | Kind::XattrSet(_)
                | Kind::AclSet(_)
                | Kind::AccessChanged(_)
        ),
    })
}
