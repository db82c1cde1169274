//! Puts a file that is larger than a piece. Appends piece by piece to an unfinished file beside the target. When that
//! file is complete, its bytes become those of the target, by reference. After an interruption, the same put
//! continues after the last piece.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use dfs_fs::{
    Address, AppendOptions, AttrChange, Committed, Entry, Part, Source, When, WriteOptions,
};
use dfs_wire::v1::StateCause;
use dfs_wire::{Code, Refusal};
use futures::stream::{self, StreamExt};
use parking_lot::Mutex;

use super::contents::Contents;
use super::local::Found;
use super::one_version::{is_touched, mixture};
use super::progress::{Moved, add};
use super::put::{Paths, Put};
use super::unfinished;

/// The largest number of pieces of one file, unless they would be too long or have too many holes. Before data format 3,
/// the record of each piece names all extents so far.
const PIECES_MAX: u32 = 64;
/// For each longer piece, a stream would send the whole file. The list of its extents must also fit a record.
const PIECE_BYTES_MAX: u64 = dfs_wire::limits::SENT_RANGE_BYTES_MAX;
/// A stream sends up to 1,024 extents of a piece. The longest piece has 512, and each hole adds two.
const PIECE_HOLES_MAX: u32 = 200;

/// Returns the largest number of pieces that a file of this size can have.
pub(super) fn pieces_max(size: u64) -> u32 {
    let shortened = size / (u64::from(PIECE_HOLES_MAX) * dfs_extents::HOLE_BYTES_MIN as u64);
    PIECES_MAX.saturating_add(u32::try_from(shortened).unwrap_or(u32::MAX))
}

/// Puts the file at `place`, which stands for `remote`. `None`: it cannot be put in pieces, and nothing was done.
/// `Conflict`: another put of the same file has stored a piece first. A retry then continues after that piece.
pub(super) async fn put(
    put: &Put,
    Paths { local, remote }: Paths<'_>,
    found: &Found,
    place: &Address,
    moved: &Arc<Moved>,
) -> Result<Option<Committed>, Refusal> {
    // The name of the unfinished file may be too long for the path.
    let Ok(unfinished) = unfinished::of_put(remote, found) else {
        return Ok(None);
    };
    let path = local.to_owned();
    let open = move || Contents::open(&path);
    let large = Large {
        put,
        began_us: put.fs.env().wall_us(),
        local,
        remote,
        contents: Arc::new(put.fs.env().blocking(open).await?),
        unfinished,
        moved: moved.clone(),
    };
    let Some(begun) = large.begin(found).await? else {
        return Ok(None);
    };
    let kept = &put.tally.progress.skipped_bytes;
    add(kept, begun.size);
    let mut at = begun;
    let done = large.go_on(&mut at, place, found).await;
    if !matches!(done, Ok(Some(_))) {
        // The next attempt counts these bytes again.
        kept.fetch_sub(begun.size, Ordering::Relaxed);
    }
    if done.as_ref().is_err_and(is_final) && at.version > 0 {
        // The caller gets the first refusal, and not an error of this removal.
        let _ = unfinished::remove(put, &large.unfinished, at.version).await;
    }
    done
}

/// Returns whether a retry would be refused, too. Then its pieces are of no use, and they would take space on a full
/// disk.
fn is_final(refusal: &Refusal) -> bool {
    matches!(
        refusal.code(),
        Code::NoSpace | Code::Invalid | Code::WrongKind
    )
}

/// Counts the parts of one piece.
#[derive(Clone, Copy, Default)]
struct Taken {
    bytes: u64,
    holes: u32,
    is_in_hole: bool,
}

impl Taken {
    fn add(&mut self, part: &Part) {
        let is_hole = part.is_stored_as_hole();
        self.bytes += part.length();
        self.holes += u32::from(is_hole && !self.is_in_hole);
        self.is_in_hole = is_hole;
    }

    fn is_full(&self) -> bool {
        self.holes >= PIECE_HOLES_MAX
    }
}

struct Large<'a> {
    put: &'a Put,
    began_us: u64,
    local: &'a Path,
    remote: &'a Address,
    contents: Arc<Contents>,
    unfinished: Address,
    moved: Arc<Moved>,
}

/// The state of the unfinished file. Each record requires its version (0: there is none), so that two puts cannot mix
/// their bytes.
#[derive(Clone, Copy, Default)]
struct At {
    size: u64,
    version: u64,
    /// The LSN of this state.
    lsn: u64,
}

impl Large<'_> {
    /// Returns where to continue. The stored bytes must equal the beginning of the local file, whose position is then
    /// after them. `None`: the unfinished file belongs to another file with the same name, size and time, and another
    /// put may be writing it. Pieces that the cluster has lost are removed.
    async fn begin(&self, found: &Found) -> Result<Option<At>, Refusal> {
        let fs = &self.put.fs;
        let Some(there) = fs.find(&self.unfinished, When::Head).await? else {
            return Ok(Some(At::default()));
        };
        if !there.is_file() || there.size > found.size {
            return Ok(None);
        }
        let at = At {
            size: there.size,
            version: there.value.lsn,
            lsn: there.lsn,
        };
        if !self.is_beginning(&there).await? {
            return Ok(None);
        }
        let pieces = self.put.lost.has(fs, &self.unfinished, When::Lsn(at.lsn));
        if !Box::pin(pieces).await? {
            return Ok(Some(at));
        }
        unfinished::remove(self.put, &self.unfinished, at.version).await?;
        let contents = self.contents.clone();
        fs.env().blocking(move || contents.rewind()).await?;
        Ok(Some(At::default()))
    }

    /// Returns whether the local file begins with the stored bytes. Its position is then after them.
    async fn is_beginning(&self, stored: &Entry) -> Result<bool, Refusal> {
        let (contents, size) = (self.contents.clone(), stored.size);
        let sum = move || {
            contents.rewind()?;
            contents.checksum(size)
        };
        Ok(self.put.fs.env().blocking(sum).await? == stored.crc32c)
    }

    async fn go_on(
        &self,
        at: &mut At,
        place: &Address,
        found: &Found,
    ) -> Result<Option<Committed>, Refusal> {
        while at.size < found.size {
            let is_first = at.version == 0;
            match self.piece(at, found).await {
                Ok(true) => {}
                Ok(false) => break,
                // The directory is full, or the names have to be shorter.
                Err(refusal)
                    if is_first && matches!(refusal.code(), Code::State | Code::Invalid) =>
                {
                    return Ok(None);
                }
                Err(refusal) => return Err(refusal),
            }
        }
        self.refuse_mixture(at, found).await?;
        self.finish(at, place, found).await.map(Some)
    }

    /// Gives the target the bytes of the unfinished file, and removes that.
    async fn finish(
        &self,
        at: &mut At,
        place: &Address,
        found: &Found,
    ) -> Result<Committed, Refusal> {
        // A single record changes the contents, as a write does: an existing file keeps its inode, and all its names see
        // the new contents.
        let fs = &match self.put.options.create_only {
            true => self.put.fs.with_if_lsn(Some(0)),
            false => self.put.fs.clone(),
        };
        let when = When::Lsn(at.lsn);
        let copy = || Box::pin(fs.copy_bytes(&self.unfinished, when, place, found.attr));
        let no_room = match copy().await {
            Ok(done) => {
                unfinished::remove(self.put, &self.unfinished, at.version).await?;
                return Ok(done);
            }
            Err(refusal) if refusal.state_cause() == StateCause::QuotaExceeded => refusal,
            Err(refusal) if self.put.options.create_only && refusal.code() == Code::Conflict => {
                unfinished::remove(self.put, &self.unfinished, at.version).await?;
                return Err(refusal);
            }
            Err(refusal) => return Err(refusal),
        };
        if let Some(renamed) = Box::pin(self.rename(at, place, found)).await? {
            return Ok(renamed);
        }
        // The history still has the pieces, and no quota counts it. This is the last resort, because a put that is
        // interrupted here begins again, and a stream sends the bytes twice.
        unfinished::remove(self.put, &self.unfinished, at.version).await?;
        match copy().await {
            // The directory keeps no history.
            Err(refusal) if refusal.code() == Code::Trimmed => Err(no_room),
            copied => copied,
        }
    }

    /// Makes the unfinished file the target, so that a quota needs no room for both. `None`: the result would differ from
    /// that of a copy, because the target exists, or its directory decides its permissions.
    async fn rename(
        &self,
        at: &mut At,
        place: &Address,
        found: &Found,
    ) -> Result<Option<Committed>, Refusal> {
        let (fs, parent) = (&self.put.fs, place.parent().unwrap_or_default());
        let directory = fs.stat_with_xattrs(&parent, When::Head).await?;
        let is_plain = directory.is_directory() && directory.default_acl.is_none();
        if !is_plain
            || self.unfinished.parent() != Some(parent)
            || fs.find(place, When::Head).await?.is_some()
        {
            return Ok(None);
        }
        let change = AttrChange {
            mtime_ns: Some(found.attr.mtime_ns),
            ..AttrChange::mode(found.attr.mode)
        };
        let unchanged = fs.with_if_lsn(Some(at.version));
        at.version = unchanged.set_attr(&self.unfinished, change).await?.lsn;
        let unchanged = fs.with_if_lsn(Some(at.version));
        unchanged
            .rename(&self.unfinished, place, true)
            .await
            .map(Some)
    }

    /// Refuses pieces that come from several versions, because no put could continue them.
    async fn refuse_mixture(&self, at: &At, found: &Found) -> Result<(), Refusal> {
        let (contents, then) = (self.contents.clone(), *found);
        let began_us = self.began_us;
        let look = move || is_touched(&contents, &then, began_us);
        if !self.put.fs.env().blocking(look).await? {
            return Ok(());
        }
        // Reads at that LSN, because another put of the same file may have finished and removed it.
        let when = When::Lsn(at.lsn);
        let stored = self.put.fs.stat(&self.unfinished, when).await?;
        if stored.size == found.size && self.is_beginning(&stored).await? {
            return Ok(());
        }
        // The other put may have removed it, too.
        let _ = unfinished::remove(self.put, &self.unfinished, at.version).await;
        Err(mixture(self.local))
    }

    /// Stores the next piece, which is durable when this returns. Returns false if the file ended before it.
    async fn piece(&self, at: &mut At, found: &Found) -> Result<bool, Refusal> {
        let piece_bytes = self.put.options.piece_bytes;
        let piece_bytes = piece_bytes.max(found.size / u64::from(PIECES_MAX));
        let piece_bytes = piece_bytes.min(PIECE_BYTES_MAX);
        let piece_bytes = piece_bytes.min(found.size - at.size);
        let taken = Arc::new(Mutex::new(Taken::default()));
        let source = self.source(piece_bytes, taken.clone());
        let size = Some(piece_bytes);
        let done = match at.version {
            0 => {
                let options = WriteOptions {
                    mode: Some(0o600),
                    uid: Some(found.attr.uid),
                    gid: Some(found.attr.gid),
                    size,
                    create_only: true,
                    ..WriteOptions::default()
                };
                self.put.fs.write(&self.unfinished, source, options).await
            }
            version => {
                let options = AppendOptions {
                    size,
                    ..AppendOptions::default()
                };
                let fs = self.put.fs.with_if_lsn(Some(version));
                fs.append(&self.unfinished, source, options).await
            }
        };
        let taken = *taken.lock();
        let is_first = at.version == 0;
        let done = done.map_err(|refusal| self.explained(refusal, is_first))?;
        *at = At {
            size: at.size + taken.bytes,
            version: done.lsn,
            lsn: done.lsn,
        };
        Ok(taken.bytes == piece_bytes || taken.is_full())
    }

    fn explained(&self, refusal: Refusal, is_first: bool) -> Refusal {
        match refusal.code() {
            // The directory was removed.
            Code::NotFound if is_first => refusal,
            Code::Exists | Code::Conflict | Code::NotFound => {
                let why = "another transfer writes the same file";
                let refusal = Refusal::new(Code::Conflict, self.unfinished.to_string(), why);
                refusal.advice("Wait until that transfer has ended, and run the command again")
            }
            _ if refusal.state_cause() == StateCause::QuotaExceeded => {
                let advice = format!(
                    "A file that this put replaces counts until the put ends. {}",
                    refusal.get().advice
                );
                refusal
                    .naming(format!("put {}", self.remote))
                    .advice(advice)
            }
            _ => refusal,
        }
    }

    /// Returns at most `limit` bytes from the current position of the file. `taken` counts them.
    fn source(&self, limit: u64, taken: Arc<Mutex<Taken>>) -> Source {
        let (env, contents) = (self.put.fs.env().clone(), self.contents.clone());
        let moved = self.moved.clone();
        let parts = stream::try_unfold(limit, move |left| {
            let (env, contents) = (env.clone(), contents.clone());
            let (moved, taken) = (moved.clone(), taken.clone());
            async move {
                if left == 0 || taken.lock().is_full() {
                    return Ok(None);
                }
                let part = env.blocking(move || contents.next(left, left)).await?;
                let length = part.length();
                moved.add(length);
                taken.lock().add(&part);
                Ok((length > 0).then_some((part, left - length)))
            }
        });
        parts.boxed()
    }
}
