//! Opens a stream: finds its files, judges its end, writes batches above the mark again, and removes leftovers.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use dfs_env::{Disk, Env};
use dfs_keys::KeyError;
use parking_lot::RwLock;
use zerocopy::{FromZeros, IntoBytes};

use crate::chain::{Chain, chain_below};
use crate::file::{FindError, Found, Live, Spare, find, front_pages, name_of, write_mark};
use crate::judge::{Survey, Verdict, is_complete, judge};
use crate::layout::{
    BATCH_ALIGN, BATCH_HEADER_BYTES, BatchHeader, DATA_AT, ENCRYPTED_VERSION, FLAG_CLEAR,
    FLAG_REWRITE, KIND_OLD_ENDS, OLD_ENDS_BYTES, OldEnds, SegmentHeader, UnknownVersion,
};
use crate::reader::{Reader, Stream};
use crate::spare::make_at_once;
use crate::stage::Batch;
use crate::walk::{Step, Walk, survey};
use crate::writer::{Start, Writer};
use crate::{Damage, Options, Position};

/// The bytes of batches that are collected before they are written to the new segment.
const REWRITE_BYTES: u64 = 4 << 20;
/// The number of blank files that are kept for later segments. Others are removed.
const SPARES_MAX: usize = 1;

/// An open stream.
pub struct Opened {
    pub writer: Writer,
    pub reader: Reader,
    pub report: Report,
}

/// The findings of an open. It does not search older segments for damage. A [`crate::Scan`] of the stream finds every
/// damaged range, including those listed here.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// An unfinished write was cut off at this position. It was never acknowledged.
    pub tail_cut_at: Option<Position>,
    /// Damaged ranges below the mark: in the newest segment, and missing segments.
    pub corrupt: Vec<Damage>,
    /// The lowest position that is kept.
    pub start: Position,
    /// Everything below this position is durable. New entries come after it.
    pub end: Position,
}

/// The reason why a stream cannot be opened. The attempt has lost nothing.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("opening segments: {0}")]
    Io(#[from] io::Error),
    #[error("the disk is full: an open needs one new segment")]
    Full,
    #[error("segment file {file} has format version {version}; this program knows 1 and 2")]
    UnknownVersion { file: String, version: u16 },
}

impl From<FindError> for OpenError {
    fn from(e: FindError) -> OpenError {
        match e {
            FindError::Io(e) => OpenError::Io(e),
            FindError::Version(file, UnknownVersion(version)) => {
                OpenError::UnknownVersion { file, version }
            }
        }
    }
}

/// Opens the stream in directory `dir` of a disk, or begins a new one there. It must have no other writer. Every open
/// begins a new segment, and costs three syncs.
pub async fn open(
    env: &Env,
    disk: Arc<dyn Disk>,
    dir: &str,
    options: Options,
) -> Result<Opened, OpenError> {
    let Found {
        live,
        mut blank,
        unknown,
        mut next_id,
    } = find(&*disk, dir).await?;
    let highest = live.first().map_or(0, |live| live.header.number.get());
    let old = OldStream::of(live, &options).await?;
    let plan = Plan::new(&old, highest + 1, env.random_u64() as u32, &options);
    if !blank.is_empty() {
        disk.sync_dir().await?; // an earlier run may have ended before the names were durable
    }
    let needed = plan.bytes_needed();
    let finished = take_blank(&mut blank, needed, &options, Spare::is_finished);
    let spare = match finished {
        Some(spare) => spare,
        None => {
            let name = name_of(dir, next_id);
            next_id += 1;
            match make_fresh(&disk, name, needed, options.segment_bytes_min).await {
                // An unfinished file makes writes slower, but is better than none.
                Err(OpenError::Full) => {
                    let unfinished = take_blank(&mut blank, needed, &options, |_| true);
                    unfinished.ok_or(OpenError::Full)?
                }
                made => made?,
            }
        }
    };
    let fresh = Fresh::write(plan, spare, &old).await?;
    let end = fresh.end;
    let report = old.report(end);
    let surplus = take_surplus(&mut blank, options.segment_bytes_min);
    let mut stream = clean_up(&*disk, old, fresh, unknown, surplus).await?;
    stream.keys.clone_from(&options.keys);
    let stream = Arc::new(RwLock::new(stream));
    let entry_bytes_max = options.entry_bytes_max();
    let reader = Reader {
        stream: stream.clone(),
        entry_bytes_max,
    };
    let start = Start {
        dir: dir.into(),
        end,
        next_id,
        spare: blank.pop(),
        options,
    };
    let writer = Writer::new(env.clone(), disk, stream, start);
    Ok(Opened {
        writer,
        reader,
        report,
    })
}

fn take_blank(
    blank: &mut Vec<Spare>,
    bytes_min: u64,
    options: &Options,
    is_meant: impl Fn(&Spare) -> bool,
) -> Option<Spare> {
    let bytes_max = options.segment_bytes_max.max(bytes_min);
    let fits = |spare: &Spare| (bytes_min..=bytes_max).contains(&spare.len);
    let index = blank
        .iter()
        .position(|spare| fits(spare) && is_meant(spare))?;
    Some(blank.swap_remove(index))
}

/// Returns the blank files that will not become a segment: all but the first that is long enough. A program that
/// ended while it made a file may have left it without any length. Nothing would fit into such a segment, and its
/// successor would refer to one that never existed.
fn take_surplus(blank: &mut Vec<Spare>, bytes_min: u64) -> Vec<Spare> {
    let all = std::mem::take(blank).into_iter();
    let (mut long, mut surplus): (Vec<Spare>, _) = all.partition(|spare| spare.len >= bytes_min);
    surplus.extend(long.split_off(long.len().min(SPARES_MAX)));
    *blank = long;
    surplus
}

/// Makes the file of the new segment. If there is no space for a whole segment, it makes one with just enough space
/// for the open, so that existing data can be read.
async fn make_fresh(
    disk: &Arc<dyn Disk>,
    name: String,
    needed: u64,
    whole: u64,
) -> Result<Spare, OpenError> {
    let is_full = |made: &io::Result<Spare>| {
        let error = made.as_ref().err();
        error.is_some_and(dfs_env::is_full)
    };
    let mut made = make_at_once(&**disk, name.clone(), needed.max(whole), 0).await;
    if is_full(&made) && needed < whole {
        made = make_at_once(&**disk, name, needed, 0).await;
    }
    match made {
        made if is_full(&made) => Err(OpenError::Full),
        made => Ok(made?),
    }
}

/// The files of an existing stream, before a new segment is made.
pub(crate) struct OldStream {
    /// The segments below the newest one, the oldest first.
    pub(crate) closed: Vec<Live>,
    pub(crate) newest: Option<(Live, Verdict)>,
    /// Files that are no longer needed: unfinished rewrites, and segments that were discarded or released earlier.
    garbage: Vec<Live>,
    missing: Vec<Range<u64>>,
    /// The highest base of an unfinished rewrite. It is as valid as the mark from which it was taken.
    mark: u64,
    kept_from: u64,
}

impl OldStream {
    /// Sorts the files of a stream into these groups. `live` must be in descending order of numbers.
    pub(crate) async fn of(live: Vec<Live>, options: &Options) -> Result<OldStream, OpenError> {
        let is_encrypted = |live: &Live| live.header.version.get() == ENCRYPTED_VERSION;
        if options.keys.is_none() && live.iter().any(is_encrypted) {
            return Err(OpenError::Io(KeyError::NoMasterKey.into()));
        }
        let (mut newest, mut garbage, mut others) = (None, Vec::new(), Vec::new());
        let (mut mark, mut kept_from) = (0, 0);
        for live in live {
            if newest.is_some() {
                others.push(live);
                continue;
            }
            let mut survey = read_survey(&live, options).await?;
            kept_from = kept_from.max(live.header.kept_from.get());
            if live.header.is_rewrite() && !completed(&live, &survey, options) {
                mark = mark.max(live.header.base.get());
                garbage.push(live);
            } else {
                survey.mark = survey.mark.max(mark);
                let verdict = judge(live.header.base.get(), &survey);
                newest = Some((live, verdict));
            }
        }
        let headers: Vec<SegmentHeader> = others.iter().map(|live| live.header).collect();
        let chain = newest
            .as_ref()
            .map(|(live, _)| chain_below(&live.header, &headers));
        let nothing_found = || Chain {
            missing: (kept_from < mark).then_some(kept_from..mark),
            ..Chain::default()
        };
        let Chain { members, missing } = chain.unwrap_or_else(nothing_found);
        let mut missing: Vec<Range<u64>> = missing.into_iter().collect();
        let mut others: Vec<Option<Live>> = others.into_iter().map(Some).collect();
        let mut closed = Vec::new();
        for member in members {
            let Some(mut live) = others[member.index].take() else {
                continue;
            };
            if let Some(gap_to) = member.gap_to {
                missing.push(distrust(&mut live, gap_to).await?);
            }
            closed.push(live);
        }
        garbage.extend(others.into_iter().flatten());
        Ok(OldStream {
            closed,
            newest,
            garbage,
            missing,
            mark,
            kept_from,
        })
    }

    /// Returns the end of the stream. This includes the intact batches above the mark, which are written again.
    pub(crate) fn rewrite_to(&self) -> u64 {
        let verdict = self.newest.as_ref().map(|(_, verdict)| verdict);
        verdict.map_or(self.mark, |verdict| verdict.rewrite_to)
    }

    pub(crate) fn report(&self, end: u64) -> Report {
        let verdict = self.newest.as_ref().map(|(_, verdict)| verdict);
        let damaged = verdict
            .map(|verdict| verdict.corrupt.clone())
            .unwrap_or_default();
        let damaged = self.missing.iter().cloned().chain(damaged);
        Report {
            tail_cut_at: verdict
                .and_then(|verdict| verdict.tail_cut_at)
                .map(Position),
            corrupt: damaged
                .map(|range| Position(range.start)..Position(range.end))
                .collect(),
            start: Position(self.kept_from),
            end: Position(end),
        }
    }

    /// Returns the number of the segment that ends where the new one begins; 0 if there is none.
    fn previous(&self) -> u64 {
        match &self.newest {
            None => 0,
            Some((live, verdict)) if verdict.keep_below > live.header.base.get() => {
                live.header.number.get()
            }
            Some((live, _)) => live.header.previous.get(),
        }
    }
}

/// If a segment is missing, only the marks in the one before it show how much of that one counts. Above them it may
/// have data that the missing segment had replaced. Returns the gap.
async fn distrust(live: &mut Live, gap_to: u64) -> io::Result<Range<u64>> {
    live.trusted = survey(&live.header, &live.file).await?.mark.min(gap_to);
    Ok(live.trusted..gap_to)
}

async fn read_survey(live: &Live, _options: &Options) -> io::Result<Survey> {
    #[cfg_attr(not(test), allow(unused_mut))]
    let mut survey = survey(&live.header, &live.file).await?;
    #[cfg(test)]
    if _options.sabotage == Some(crate::tests::Sabotage::IgnoreMarks) {
        survey.mark = live.header.base.get();
    }
    Ok(survey)
}

fn completed(live: &Live, survey: &Survey, _options: &Options) -> bool {
    #[cfg(test)]
    if _options.sabotage == Some(crate::tests::Sabotage::TrustUnfinishedRewrite) {
        return true;
    }
    is_complete(live.header.base.get(), survey)
}

/// The new segment before it is written.
struct Plan {
    header: SegmentHeader,
    rewrite_to: u64,
}

impl Plan {
    fn new(old: &OldStream, number: u64, salt: u32, options: &Options) -> Plan {
        let verdict = old.newest.as_ref().map(|(_, verdict)| verdict);
        let base = verdict.map_or(old.mark, |verdict| verdict.keep_below);
        let mut header = SegmentHeader::new_zeroed();
        header.flags = FLAG_REWRITE.into();
        if options.keys.is_some() {
            header.version = ENCRYPTED_VERSION.into();
            // After an orderly stop, only a batch without entries is above the mark.
            let has_entries = old.rewrite_to() - base > BATCH_ALIGN;
            let newest = old.newest.as_ref();
            if has_entries && newest.is_some_and(|(live, _)| live.header.may_be_clear()) {
                header.flags = (FLAG_REWRITE | FLAG_CLEAR).into();
            }
        }
        header.salt = salt.into();
        header.number = number.into();
        header.base = base.into();
        header.previous = old.previous().into();
        header.kept_from = old.kept_from.into();
        Plan {
            header,
            rewrite_to: old.rewrite_to(),
        }
    }

    /// Returns the space for the batches to write again, the end record and the mark, and for as much again.
    fn bytes_needed(&self) -> u64 {
        let again = self.rewrite_to - self.header.base.get();
        (DATA_AT + 2 * again + 16384).next_multiple_of(4096)
    }
}

/// The new segment while and after it is written.
struct Fresh {
    live: Live,
    /// Batches below this position were added to `waiting`.
    at: u64,
    waiting: Vec<Bytes>,
    waiting_at: u64,
    /// Everything below this position is durable.
    end: u64,
}

impl Fresh {
    async fn write(plan: Plan, spare: Spare, old: &OldStream) -> io::Result<Fresh> {
        let Plan {
            mut header,
            rewrite_to,
        } = plan;
        header.file_bytes = spare.len.into();
        let header = header.sealed();
        let base = header.base.get();
        let waiting = vec![front_pages(&header)];
        let live = Live::new(spare.name, header, spare.file, spare.len);
        let mut fresh = Fresh {
            live,
            at: base,
            waiting,
            waiting_at: 0,
            end: base,
        };
        if let Some((newest, _)) = &old.newest {
            fresh.copy(newest, rewrite_to).await?;
        }
        fresh.put_old_ends();
        fresh.flush().await?;
        fresh.live.file.sync_data().await?;
        fresh.end = fresh.at;
        write_mark(&*fresh.live.file, &fresh.live.header, fresh.end).await?;
        fresh.put_mark();
        fresh.flush().await?;
        fresh.live.file.sync_data().await?;
        fresh.end = fresh.at;
        Ok(fresh)
    }

    /// Copies the batches above the mark. Their positions and bytes stay the same.
    async fn copy(&mut self, newest: &Live, rewrite_to: u64) -> io::Result<()> {
        let mut walk = Walk::open_ended(newest.header, newest.file.clone()).from(self.at);
        while self.at < rewrite_to {
            let Step::Batch(former, body) = walk.next().await? else {
                // This batch was intact a moment ago, so the disk is failing. Nothing was changed yet.
                return Err(io::Error::other("a batch above the mark became unreadable"));
            };
            let mut header =
                BatchHeader::new(&self.live.header, self.at, self.live.header.base.get());
            header.body_bytes = former.body_bytes;
            header.body_crc = former.body_crc;
            header.entries = former.entries;
            let padding = header.batch_bytes() as usize - BATCH_HEADER_BYTES - body.len();
            self.waiting
                .push(Bytes::copy_from_slice(header.sealed().as_bytes()));
            self.waiting.push(body);
            self.waiting
                .push(Bytes::from_static(&[0; BATCH_ALIGN as usize][..padding]));
            self.at += header.batch_bytes();
            if self.live.header.file_offset(self.at) - self.waiting_at > REWRITE_BYTES {
                self.flush().await?;
            }
        }
        Ok(())
    }

    /// Adds the end record {old segment ends at X} (LOG.md §7). Without it, this segment does not count.
    fn put_old_ends(&mut self) {
        let header = &self.live.header;
        let (completes, old, ends_at) = (header.number, header.previous, header.base);
        let ends = OldEnds {
            completes,
            old,
            ends_at,
        };
        let mut batch = Batch::new(self.at);
        let mut bytes = BytesMut::zeroed(OLD_ENDS_BYTES);
        bytes[..size_of::<OldEnds>()].copy_from_slice(ends.as_bytes());
        batch.push(KIND_OLD_ENDS, bytes.freeze());
        self.waiting.extend(batch.seal(header, header.base.get()));
        self.at = batch.end();
    }

    /// Adds a batch that only carries the mark: the rewritten batches are synced.
    fn put_mark(&mut self) {
        let mut batch = Batch::new(self.at);
        self.waiting.extend(batch.seal(&self.live.header, self.end));
        self.at = batch.end();
    }

    async fn flush(&mut self) -> io::Result<()> {
        let bufs = std::mem::take(&mut self.waiting);
        self.live.file.write_at(self.waiting_at, bufs).await?;
        self.waiting_at = self.live.header.file_offset(self.at);
        Ok(())
    }
}

/// Removes the files that the new segment replaces, durably. The new segment must already have its mark (SEGMENT-S6).
async fn clean_up(
    disk: &dyn Disk,
    old: OldStream,
    fresh: Fresh,
    unknown: Vec<String>,
    surplus: Vec<Spare>,
) -> io::Result<Stream> {
    let OldStream {
        mut closed,
        newest,
        mut garbage,
        missing,
        ..
    } = old;
    let kept_from = fresh.live.header.kept_from.get();
    if let Some((mut newest, verdict)) = newest {
        if verdict.keep_below > newest.header.base.get() {
            let len = newest.header.file_offset(verdict.keep_below);
            if newest.len > len {
                newest.file.set_len(len).await?;
                newest.file.sync_data().await?; // the part that was cut off must not come back
                newest.len = len;
            }
            closed.push(newest);
        } else {
            garbage.push(newest);
        }
    }
    // A file that cannot be read may be the missing segment, so it is renamed and not deleted.
    let unknown = if missing.is_empty() {
        unknown
    } else {
        Vec::new()
    };
    let names = garbage.into_iter().map(|live| live.name);
    let names = names
        .chain(unknown)
        .chain(surplus.into_iter().map(|spare| spare.name));
    let names: Vec<String> = names.collect();
    for name in &names {
        disk.remove(name).await?;
    }
    if !names.is_empty() {
        disk.sync_dir().await?;
    }
    let segments = closed
        .into_iter()
        .chain([fresh.live])
        .map(Arc::new)
        .collect();
    Ok(Stream {
        segments,
        kept_from,
        end: fresh.end,
        keys: None,
    })
}
