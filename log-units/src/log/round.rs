//! Writes in rounds: the notes and frames of a round go to the stream together, and are synced once (LOG-U2).

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Env;
use dfs_segment::{AppendError, CommitError, Entry, Position, Room, Writer};
use dfs_wire::frame::Frame;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;

use crate::log::entries::{KIND_FRAME, encode_note};
use crate::log::ledger::Ledger;
use crate::log::traced::Traced;
use crate::unit::note::Note;

/// The size of one round. It is large enough that the sync takes most of the time, and small enough to finish soon.
const ROUND_BYTES_MAX: u64 = 8 << 20;
/// LOG-U6: the longest time that stamps wait for frames to be synced with them.
const STAMP_IDLE: Duration = Duration::from_secs(1);
/// If there are more stamps than this, they do not wait, because they are held in memory.
const NOTES_MAX: usize = 1024;
/// The mark for the last round is written after this time without another round (LOG.md §7). If it were written
/// immediately, each single append would cost a second write.
const MARK_IDLE: Duration = Duration::from_millis(20);
/// The interval at which the free space is checked. Between two checks, less than the headroom is written.
const ROOM_LOOK: Duration = Duration::from_millis(500);
const ROOM_LOOK_BYTES: u64 = 16 << 20;
/// LOG-U8: frames leave this part of the smallest segment free, for the notes that a release needs.
const RELEASE_PARTS: u64 = 16;
/// An upper bound of what headers and encryption add to a frame in the stream.
const FRAME_OVERHEAD_BYTES: u64 = 256;
/// Used when no timer is set.
const NEVER: Duration = Duration::from_secs(3600);

/// A frame that was accepted and is not durable yet, with the permit for its bytes.
pub(crate) struct StagedFrame {
    pub(crate) frame: Arc<Frame>,
    /// The frame replaces a damaged one when it is durable. Until then, the index does not know it.
    pub(crate) mends: bool,
    pub(crate) _room: Arc<StagingPermit>,
    /// Set if the frame holds records of sampled requests.
    pub(crate) traced: Option<Box<Traced>>,
}

impl StagedFrame {
    fn stream_bytes(&self) -> u64 {
        self.frame.bytes().len() as u64 + FRAME_OVERHEAD_BYTES
    }
}

/// Kept until the last frame of an order is durable or dropped.
pub(crate) struct StagingPermit {
    pub(crate) _permit: OwnedSemaphorePermit,
    pub(crate) _done: Option<oneshot::Sender<()>>,
}

/// The frames and notes that one sync covers.
#[derive(Default)]
pub(crate) struct Round {
    pub(crate) frames: Vec<StagedFrame>,
    /// The positions of the frames in the stream.
    pub(crate) positions: Vec<u64>,
    pub(crate) notes: Vec<Note>,
}

/// The result of a round, with the writer.
pub(crate) struct Ended {
    writer: Writer,
    round: Round,
    committed: Result<(), CommitError>,
}

impl Ended {
    /// Returns whether this was a release of a part of the log. A round that writes is never empty.
    pub(crate) fn is_release(&self) -> bool {
        self.round.frames.is_empty() && self.round.notes.is_empty()
    }
}

pub(crate) type Writing = Pin<Box<dyn Future<Output = Ended> + Send>>;

pub(crate) struct Rounds {
    env: Env,
    ledger: Arc<Ledger>,
    /// `None` while a round is written.
    writer: Option<Writer>,
    /// A round that the writer has accepted, but that did not fit the disk. It is written as soon as there is space.
    turned_away: Option<Round>,
    pause_until: Option<Instant>,
    notes_since: Option<Instant>,
    unmarked_since: Option<Instant>,
    room_seen: Instant,
    bytes_since_room: u64,
    /// The bytes of frames that the next round may have. It is limited only while the disk is full.
    frame_room: u64,
}

/// LOG-U8: returns how many bytes of frames fit into one segment, so that the notes of a release still fit after them.
/// Without these notes the unit could not free trimmed log.
fn frame_room(room: &Room, segment_bytes_min: u64) -> u64 {
    let in_new = match room.disk.available >= segment_bytes_min {
        true => segment_bytes_min,
        false => 0,
    };
    let largest = room.in_segment.max(room.in_spare).max(in_new);
    largest.saturating_sub(segment_bytes_min / RELEASE_PARTS)
}

impl Rounds {
    pub(crate) fn new(env: Env, ledger: Arc<Ledger>, writer: Writer) -> Rounds {
        let room_seen = env.now();
        Rounds {
            env,
            ledger,
            writer: Some(writer),
            turned_away: None,
            pause_until: None,
            notes_since: None,
            unmarked_since: None,
            room_seen,
            bytes_since_room: u64::MAX,
            frame_room: u64::MAX,
        }
    }

    /// Begins the next round if there is something to write: the staged frames up to the size of a round, and the
    /// notes before them. If there are only notes, waits up to a second for frames.
    pub(crate) fn begin(
        &mut self,
        staged: &mut VecDeque<StagedFrame>,
        stopping: bool,
    ) -> Result<Option<Writing>, String> {
        let now = self.env.now();
        let paused = self.pause_until.is_some_and(|until| now < until);
        if paused || self.writer.is_none() {
            return Ok(None);
        }
        let mut round = self.turned_away.take().unwrap_or_default();
        let again = !round.frames.is_empty() || !round.notes.is_empty();
        if !again {
            let frames = self.fitting(staged);
            round.notes = self.take_notes(now, frames, stopping);
            self.stage(&mut round, staged.drain(..frames))
                .map_err(|e| format!("write the log: {e}"))?;
        }
        if round.frames.is_empty() && round.notes.is_empty() {
            self.pause_until = None; // it has passed, and would wake the writer again and again
            return Ok(None);
        }
        self.trace_sync(&mut round);
        self.unmarked_since = None;
        let Some(mut writer) = self.writer.take() else {
            return Ok(None);
        };
        let (env, ledger) = (self.env.clone(), self.ledger.clone());
        Ok(Some(Box::pin(async move {
            let began = env.now();
            let committed = writer.commit().await.map(|_| ());
            if committed.is_ok() {
                let took = env.now().saturating_duration_since(began);
                ledger.metrics.log_syncs.took(took);
            }
            Ended {
                writer,
                round,
                committed,
            }
        })))
    }

    /// Returns how many of the first frames belong to the next round.
    fn fitting(&self, staged: &VecDeque<StagedFrame>) -> usize {
        let mut bytes = 0;
        let fits = |next: &&StagedFrame| {
            let has_begun_in_round = bytes < ROUND_BYTES_MAX;
            bytes += next.stream_bytes();
            has_begun_in_round && bytes <= self.frame_room
        };
        staged.iter().take_while(fits).count()
    }

    fn trace_sync(&self, round: &mut Round) {
        let frames = round.frames.len();
        let traced = round.frames.iter_mut();
        for traced in traced.filter_map(|staged| staged.traced.as_mut()) {
            traced.syncs(&self.env, &self.ledger.config, frames);
        }
    }

    /// Returns where the stream would begin after releasing everything that is not needed; `None` if this frees
    /// nothing. Also queues the notes that must be durable before the release.
    pub(crate) fn plan_release(&mut self) -> Option<Position> {
        let writer = self.writer.as_ref()?;
        let mut state = self.ledger.state.lock();
        let needed_from = Position(state.needed_from(writer.end().0));
        if !writer.has_below(needed_from) {
            return None;
        }
        state.note_begins();
        Some(needed_from)
    }

    /// Releases whole segments below `before`. This needs no space (LOG-U8), except on file systems that need space
    /// to write over older bytes.
    pub(crate) fn release(&mut self, before: Position) -> Option<Writing> {
        let mut writer = self.writer.take()?;
        let (env, ledger) = (self.env.clone(), self.ledger.clone());
        Some(Box::pin(async move {
            let began = env.now();
            let trimmed = writer.trim(before).await;
            let took = env.now().saturating_duration_since(began);
            ledger.metrics.log_syncs.took(took);
            if let Ok(start) = &trimmed {
                ledger.state.lock().released(start.0);
                tracing::info!(unit_id = ledger.config.unit_id, %start, "an old part of the log was deleted");
            }
            Ended {
                writer,
                round: Round::default(),
                committed: trimmed.map(|_| ()),
            }
        }))
    }

    fn take_notes(&mut self, now: Instant, frames: usize, stopping: bool) -> Vec<Note> {
        let mut state = self.ledger.state.lock();
        let waiting = state.notes_waiting();
        if waiting == 0 && frames == 0 {
            self.notes_since = None;
            return Vec::new();
        }
        let since = *self.notes_since.get_or_insert(now);
        if frames == 0 && !stopping && waiting <= NOTES_MAX && now < since + STAMP_IDLE {
            return Vec::new();
        }
        self.notes_since = None;
        state.take_notes()
    }

    fn stage(
        &mut self,
        round: &mut Round,
        frames: impl Iterator<Item = StagedFrame>,
    ) -> Result<(), AppendError> {
        let Some(writer) = &mut self.writer else {
            return Ok(());
        };
        let mut first = None;
        for (kind, bytes) in round.notes.iter().map(encode_note) {
            let position = writer.append(Entry { kind, bytes })?;
            first.get_or_insert(position);
        }
        for next in frames {
            let (kind, bytes) = (KIND_FRAME, next.frame.bytes().clone());
            let position = writer.append(Entry { kind, bytes })?;
            first.get_or_insert(position);
            round.positions.push(position.0);
            round.frames.push(next);
        }
        let mut state = self.ledger.state.lock();
        state.passes(first.unwrap_or_default().0);
        for note in &round.notes {
            if let Note::Stamp(stamp) | Note::Copied(_, stamp) = note {
                state.stamped(stamp);
            }
        }
        drop(state);
        self.bytes_since_room = self.bytes_since_room.saturating_add(writer.staged_bytes());
        Ok(())
    }

    /// Takes the writer back. Returns the round if it is durable.
    pub(crate) fn end(&mut self, ended: Ended) -> Result<Option<Round>, String> {
        self.writer = Some(ended.writer);
        match ended.committed {
            Ok(()) => {
                self.pause_until = None;
                self.unmarked_since = Some(self.env.now());
                Ok(Some(ended.round))
            }
            // LOG-U8: this is no failure. The frames stay staged, and may use the headroom.
            Err(CommitError::Full) => {
                self.turned_away.get_or_insert(ended.round); // a failed release must not replace the waiting round
                let first = self.pause_until.is_none();
                let pause = if first { Duration::ZERO } else { ROOM_LOOK };
                self.pause_until = Some(self.env.now() + pause);
                self.keep_free(0);
                Ok(None)
            }
            Err(CommitError::Poisoned(e)) => Err(format!("write the log: {e}")),
        }
    }

    /// Returns whether the last round waits for space.
    pub(crate) fn is_turned_away(&self) -> bool {
        self.turned_away.is_some()
    }

    fn keep_free(&mut self, bytes: u64) {
        if let Some(writer) = &mut self.writer {
            writer.set_keep_free_bytes(bytes);
        }
    }

    /// LOG-U8: returns whether the disk counts as full; `None` if the next check is not due yet.
    pub(crate) async fn look_at_room(&mut self) -> Result<Option<bool>, String> {
        let now = self.env.now();
        let full = self.ledger.state.lock().is_full();
        let waited = now >= self.room_seen + ROOM_LOOK;
        // The space is checked even if little was written, because other files on the file system grow, too.
        let has_written = self.bytes_since_room > 0;
        let may_differ = (waited && (full || has_written)) || (full && has_written);
        if self.bytes_since_room < ROOM_LOOK_BYTES && !may_differ && !self.is_turned_away() {
            return Ok(None);
        }
        (self.room_seen, self.bytes_since_room) = (now, 0);
        let space = self.ledger.config.log.space().await;
        let space = space.map_err(|e| format!("the free space of the disk cannot be read: {e}"))?;
        let full = self.is_turned_away() || space.is_full();
        self.keep_free(if full { 0 } else { space.headroom() });
        self.frame_room = u64::MAX;
        if let Some(writer) = self.writer.as_mut().filter(|_| full) {
            let room = writer.room().await;
            let room = room.map_err(|e| format!("write the log: {e}"))?;
            self.frame_room = frame_room(&room, self.ledger.config.segment_bytes_min);
        }
        Ok(Some(full))
    }

    /// Returns the time until the next timer.
    pub(crate) fn next_wake(&self) -> Duration {
        let Some(_) = &self.writer else { return NEVER };
        let now = self.env.now();
        let full = self.ledger.state.lock().is_full();
        let wakes = [
            self.notes_since.map(|since| since + STAMP_IDLE),
            self.unmarked_since.map(|since| since + MARK_IDLE),
            self.pause_until,
            full.then(|| self.room_seen + ROOM_LOOK),
        ];
        let wake = wakes.into_iter().flatten().min();
        wake.map_or(NEVER, |at| at.saturating_duration_since(now))
    }

    /// Writes the mark if nothing was written for a while. `at_once`: does not wait.
    pub(crate) async fn mark(&mut self, at_once: bool) -> Result<(), String> {
        let now = self.env.now();
        let due = self
            .unmarked_since
            .is_some_and(|since| at_once || now >= since + MARK_IDLE);
        if let Some(writer) = self.writer.as_mut().filter(|_| due) {
            self.unmarked_since = None;
            writer
                .idle()
                .await
                .map_err(|e| format!("mark the log: {e}"))?;
        }
        Ok(())
    }
}
