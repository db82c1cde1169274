//! Reads all extents from time to time, to find damage before the other copies are damaged, too (LOG-U7).
//!
//! A pass reads each copy from the device in the order of the disk: its header, its data, its checksums. A damaged copy
//! is reported like any other change, so the primary asks the unit to fetch it again (`report.rs`, `mend.rs`). Copies that are
//! stored during a pass wait for the next one. `src/config.rs` has the usual interval and speed.
//!
//! - `scrub/check.rs`: judges one copy (pure); `scrub/examine.rs`: reads it, also if a reader has met damage
//! - `scrub/order.rs`: which copies come next
//! - `scrub/control.rs`: orders and answers; `scrub/record.rs`: the file that lets a pass continue after a restart
mod check;
pub(crate) mod control;
pub(crate) mod examine;
mod order;
mod record;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::{DiskFailure, Env, is_full};
use dfs_wire::limits::PART_BYTES_MAX;
use dfs_wire::v1;
use tokio::time::Instant;

use crate::extents::index::{DiskPosition, Entry, Id};
use crate::extents::layout::{decode_file_header, encode_file_header};
use crate::extents::open::Found;
use crate::extents::store::Extents;
use crate::log::ledger::{Ledger, STAGED_BYTES_MAX};
use control::Control;
use examine::{Examining, Next, Wrong};
use order::{copies_per_list, next_on_disk};
use record::Record;

/// The interval of the look whether a pass is due. A pass that a restart has interrupted waits as long, because a unit
/// that has just started has other work.
const LOOK_EVERY: Duration = Duration::from_secs(600);
/// The interval at which the place of a pass is made durable: what a restart reads again.
const SAVE_EVERY: Duration = Duration::from_secs(60);
/// The wait after a disk did not work for another reason than damage.
const AGAIN: Duration = Duration::from_secs(60);
/// The least speed of a scheduled pass in bytes per second. Clients do not notice it.
const BYTES_PER_S_MIN: u64 = 1 << 20;
/// The number of bytes between two pauses.
const STEP_BYTES: u64 = PART_BYTES_MAX as u64;
/// While clients wait for the disk, the scrub waits for this time and looks again.
const BUSY_WAIT: Duration = Duration::from_millis(20);
/// The largest number of such waits before a step. A disk that is always busy can be damaged, too.
const BUSY_WAITS_MAX: u32 = 50;
/// The same for a pass that is late, or that a person waits for.
const BUSY_WAITS_MAX_IN_HASTE: u32 = 5;
/// The part of a file that has its header and not its mark.
const FILE_HEADER_BYTES: usize = 512;

impl Extents {
    /// Carries out an order, and returns the pass that it is about.
    pub(crate) fn order_scrub(&self, order: v1::ScrubOrder) -> v1::ScrubStarted {
        match order {
            v1::ScrubOrder::Unspecified => return self.scrub_now(),
            v1::ScrubOrder::Pause => self.scrub.pause(true),
            v1::ScrubOrder::Resume => self.scrub.pause(false),
            v1::ScrubOrder::Cancel => self.scrub.cancel(self.env.wall_us()),
        }
        v1::ScrubStarted {
            pass: self.scrub.record.lock().pass,
            was_running: false,
        }
    }

    /// Begins a pass that a person has asked for. If such a pass is under way, it continues.
    fn scrub_now(&self) -> v1::ScrubStarted {
        let mut record = self.scrub.record.lock();
        let was_running = record.is_running() && record.is_requested;
        if !was_running {
            self.begin_pass(&mut record, true);
            self.scrub.asked.notify_one();
        }
        v1::ScrubStarted {
            pass: record.pass,
            was_running,
        }
    }

    fn begin_pass(&self, record: &mut Record, is_requested: bool) {
        self.index.begin_scrub();
        let now_us = self.env.wall_us();
        let newest = self.files.lock().last_key_value().map(|(no, _)| *no);
        *record = Record {
            pass: record.pass + 1,
            is_requested,
            started_us: now_us,
            since_us: now_us,
            last_file_no: newest.unwrap_or(0),
            total_bytes: self.index.totals().1,
            refused_before: self.index.refused_reads().count,
            last_ended_us: record.last_ended_us,
            ..Record::default()
        };
    }
}

/// The task that reads.
pub(crate) struct Scrub {
    env: Env,
    ledger: Arc<Ledger>,
    extents: Arc<Extents>,
    save_at: Instant,
    /// The number of bytes that were read since the last pause.
    step_bytes: u64,
}

impl Scrub {
    pub(crate) fn new(env: &Env, ledger: &Arc<Ledger>, extents: &Arc<Extents>) -> Scrub {
        Scrub {
            env: env.clone(),
            ledger: ledger.clone(),
            extents: extents.clone(),
            save_at: env.now() + SAVE_EVERY,
            step_bytes: 0,
        }
    }

    /// Runs until the role stops.
    pub(crate) async fn run(mut self) {
        let (ledger, extents) = (self.ledger.clone(), self.extents.clone());
        tokio::select! {
            biased;
            () = ledger.stopped() => {}
            () = extents.examine_suspects() => {}
            () = self.scrub_forever() => {}
        }
    }

    fn control(&self) -> &Control {
        &self.extents.scrub
    }

    async fn scrub_forever(&mut self) {
        self.plan_first();
        let every = self.ledger.config.extent_scrub_every;
        let look_every = if every.is_zero() {
            LOOK_EVERY
        } else {
            LOOK_EVERY.min(every)
        };
        loop {
            tokio::select! {
                biased;
                () = self.extents.scrub.asked.notified() => {}
                () = self.env.sleep(look_every) => {}
            }
            while self.is_due() {
                self.save().await;
                if let Err(e) = self.pass().await {
                    let unit_id = self.ledger.config.unit_id;
                    tracing::warn!(
                        unit_id,
                        "scrub extents: {e}; the unit tries again in a minute"
                    );
                    self.env.sleep(AGAIN).await;
                }
            }
            self.save().await;
        }
    }

    /// Lets the units of a new cluster begin at different times.
    fn plan_first(&self) {
        let (config, now_us) = (&self.ledger.config, self.env.wall_us());
        let every_us = config.extent_scrub_every.as_micros() as u64;
        let mut record = self.control().record.lock();
        if record.since_us == 0 || record.since_us > now_us {
            let chance = config.nonce.iter().take(8);
            let chance = chance.fold(0, |sum, byte| sum << 8 | u64::from(*byte));
            let passed_us = chance.checked_rem(every_us).unwrap_or(0);
            record.since_us = now_us.saturating_sub(passed_us).max(1);
        }
    }

    /// Returns true if there is something to read. Begins a pass if it is time.
    fn is_due(&self) -> bool {
        let every = self.ledger.config.extent_scrub_every;
        let mut record = self.control().record.lock();
        if record.is_running() {
            return true;
        }
        // A time in the future was noted while the clock was wrong, so nobody knows how long ago it is.
        let passed_us = self.env.wall_us().checked_sub(record.since_us);
        let is_over = passed_us.is_none_or(|passed_us| passed_us >= every.as_micros() as u64);
        let is_due = !every.is_zero() && is_over;
        if is_due {
            self.extents.begin_pass(&mut record, false);
        }
        is_due
    }

    /// Reads what is left of the current pass.
    async fn pass(&mut self) -> io::Result<()> {
        let (pass, mut after, last_file_no) = {
            let record = self.control().record.lock();
            (record.pass, record.place, record.last_file_no)
        };
        let mut file_no = 0;
        loop {
            let index = &self.extents.index;
            let next = next_on_disk(index, after, copies_per_list(index.totals().0)).await;
            let next: Vec<_> = next
                .into_iter()
                .take_while(|(place, _)| place.file_no <= last_file_no)
                .collect();
            if next.is_empty() {
                self.end(pass);
                return Ok(());
            }
            for (place, id) in next {
                self.control().goes_on().await;
                if !self.control().record.lock().is_in(pass) {
                    return Ok(()); // a person has cancelled it, or has asked for a new one
                }
                if file_no != place.file_no {
                    file_no = place.file_no;
                    self.mend_header(file_no).await?;
                }
                self.copy(place, id).await?;
                after = place;
                if self.env.now() >= self.save_at {
                    self.save().await;
                }
            }
        }
    }

    /// The disk counts as healthy again if a whole pass has met no refused read.
    fn end(&self, pass: u64) {
        let (index, now_us) = (&self.extents.index, self.env.wall_us());
        let mut record = self.control().record.lock();
        if !record.is_in(pass) {
            return;
        }
        (record.ended_us, record.last_ended_us) = (now_us, now_us);
        if index.refused_reads().count == record.refused_before {
            index.forget_refused_reads();
        }
        let (unit_id, extents, bytes) = (self.ledger.config.unit_id, record.extents, record.bytes);
        let (damaged, _) = index.scrub_damage();
        tracing::info!(
            unit_id,
            extents,
            bytes,
            damaged,
            "the scrub has read all extents"
        );
        self.control().passes.add(1);
    }

    /// Reads a copy, unless it was deleted or stored again since the list was made.
    async fn copy(&mut self, place: DiskPosition, id: Id) -> io::Result<()> {
        let extents = self.extents.clone();
        let held = extents.index.look(|known| known.extents.get(&id).copied());
        let found = extents.files.lock().get(&place.file_no).cloned();
        let (Some(entry), Some(found)) = (held, found) else {
            return Ok(());
        };
        if entry.place() != place {
            return Ok(());
        }
        let mut wrong = self.check(&found, id, entry).await?;
        if let Some(first) = &wrong {
            if let Wrong::Refused(offset, e) = first {
                extents.index.read_refused(place.file_no, *offset, e);
            }
            // The error may have happened on the way from the disk. Then the copy is intact.
            wrong = self.check(&found, id, entry).await?;
        }
        match wrong {
            None => extents.index.is_intact(id, entry),
            Some(wrong) => {
                extents.index.met_by_scrub(id, &entry);
                let is_news = extents.is_damaged(id, &entry, &wrong).await;
                extents.scrub.found.add(u64::from(is_news));
            }
        }
        let mut record = extents.scrub.record.lock();
        record.place = place;
        record.extents += 1;
        record.bytes += u64::from(entry.length);
        Ok(())
    }

    /// Returns what is wrong with a copy.
    async fn check(&mut self, found: &Found, id: Id, entry: Entry) -> io::Result<Option<Wrong>> {
        let mut examining = Examining::new(found, id, entry);
        loop {
            match examining.next().await? {
                Next::Read(len) => {
                    self.control().bytes.add(len as u64);
                    self.pause(len as u64).await;
                }
                Next::Whole(_) => return Ok(None),
                #[cfg(test)]
                Next::Wrong(_) if self.ledger.config.scrub_believes => return Ok(None),
                Next::Wrong(wrong) => return Ok(Some(wrong)),
            }
        }
    }

    /// Writes the header of a file again if it is damaged. Without it, the next start would find none of the extents.
    async fn mend_header(&self, file_no: u32) -> io::Result<()> {
        let Some(found) = self.extents.files.lock().get(&file_no).cloned() else {
            return Ok(());
        };
        let header = match found.file.read_device(0, FILE_HEADER_BYTES).await {
            Ok(header) => header,
            Err(e) if DiskFailure::of(&e) == DiskFailure::Unreadable => {
                self.extents.index.read_refused(file_no, 0, &e);
                return Ok(());
            }
            Err(e) => return Err(e),
        };
        if decode_file_header(&header, file_no).is_some_and(|(nonce, _)| nonce == found.file_nonce)
        {
            return Ok(());
        }
        tracing::warn!(
            file_no,
            "the scrub writes the damaged header of an extent file again"
        );
        let header = encode_file_header(found.file_nonce, file_no, found.version);
        let written = found
            .file
            .write_and_sync(0, vec![header.slice(..FILE_HEADER_BYTES)]);
        match written.await {
            // The unit itself may have removed the file since, because it was empty.
            Err(e) if !is_full(&e) && self.extents.files.lock().contains_key(&file_no) => {
                self.extents
                    .failure
                    .set(format!("write the header of an extent file: {e}"));
                Err(e)
            }
            _ => Ok(()), // without space, the next pass tries again
        }
    }

    /// Makes the place of the pass durable, if it has changed.
    async fn save(&mut self) {
        self.save_at = self.env.now() + SAVE_EVERY;
        self.control().save(&self.extents.index).await;
    }

    /// Limits the speed, and lets clients go first.
    async fn pause(&mut self, bytes: u64) {
        self.step_bytes += bytes;
        if self.step_bytes < STEP_BYTES {
            return;
        }
        let bytes = std::mem::take(&mut self.step_bytes);
        let Pace { per_s, busy_waits } = self.pace();
        let us = bytes.saturating_mul(1_000_000) / per_s;
        self.env.sleep(Duration::from_micros(us)).await;
        for _ in 0..busy_waits {
            let is_log_idle = self.ledger.room.available_permits() >= STAGED_BYTES_MAX;
            if is_log_idle && !self.extents.loads.waiting.is_any() {
                return;
            }
            self.env.sleep(BUSY_WAIT).await;
        }
    }

    /// A scheduled pass takes half of the interval, if the highest speed allows that.
    fn pace(&self) -> Pace {
        let config = &self.ledger.config;
        let (most, every) = (
            config.extent_scrub_bytes_per_s.max(1),
            config.extent_scrub_every,
        );
        let record = self.control().record.lock();
        if record.is_requested || every.is_zero() {
            return Pace {
                per_s: most,
                busy_waits: BUSY_WAITS_MAX_IN_HASTE,
            };
        }
        let (total, read) = (u128::from(record.total_bytes), u128::from(record.bytes));
        let passed_us = self.env.wall_us().saturating_sub(record.started_us);
        let is_late = total * u128::from(passed_us) > read * every.as_micros();
        let needed = 2 * record.total_bytes / every.as_secs().max(1);
        Pace {
            per_s: needed.max(BYTES_PER_S_MIN).min(most),
            busy_waits: match is_late {
                true => BUSY_WAITS_MAX_IN_HASTE,
                false => BUSY_WAITS_MAX,
            },
        }
    }
}

/// How fast a pass reads, and how often it gives way to clients before a step.
struct Pace {
    per_s: u64,
    busy_waits: u32,
}
