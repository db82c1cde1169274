//! Named consumers: a place in the change feed that the cluster keeps, in a range pin (FOLD-K3).
//!
//! The pin is at the LSN before the cursor, so every event that is not acknowledged stays readable, with the states
//! before and after it. `existing.rs` makes the events of a snapshot.

mod existing;

use bytes::Bytes;
use dfs_wire::v1::change_pin::Change;
use dfs_wire::v1::{ConsumerPosition, FeedAction, NamedPinKind, PinId, PinState};
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

use crate::address::Address;
use crate::entry::Committed;
use crate::fs::Fs;
use crate::ops::feed::Feed;
use crate::when::{Consistency, When};
use existing::Existing;

/// A position has this much of a path, so that it fits into a pin.
const AFTER_BYTES_MAX: usize = 192;
/// As in a page of the feed.
const EVENTS_MAX: u32 = 1024;
/// The least time between two records that only pass changes outside of the consumer's path.
pub(crate) const PASS_CHANGES_EVERY_US: u64 = 10_000_000;
/// Records without changes are passed only in these amounts, or after this log time. Acknowledgements are such records,
/// so the amount is well above the most consumers of a cluster.
pub(crate) const PASS_RECORDS: u64 = 1024;
pub(crate) const PASS_LOG_TIME_US: u64 = 30 * 60_000_000;
/// Attempts to take over a consumer that another process keeps moving.
const TAKE_OVER_ATTEMPTS: usize = 8;

/// The place at which a consumer begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Beginning {
    /// The consumer gets the changes after this moment.
    pub after: When,
    /// Before them, it gets one event for each entry that existed at that moment.
    pub with_snapshot: bool,
}

impl Beginning {
    fn position(self) -> Bytes {
        let position = ConsumerPosition {
            is_in_snapshot: self.with_snapshot,
            ..ConsumerPosition::default()
        };
        position.encode_to_vec().into()
    }
}

/// Reads the events of a named consumer, from the first one that is not acknowledged.
pub struct Consumer {
    fs: Fs,
    id: PinId,
    top: Address,
    feed: Feed,
    existing: Option<Existing>,
    limit: u32,
    /// The place after all events that were returned. Its holder is 0 if this reader acknowledges nothing.
    position: ConsumerPosition,
    /// A page that was read, but not returned yet.
    pending: Option<Vec<v1::FeedEvent>>,
    version: u64,
    acknowledged: v1::FeedCursor,
    /// The position in the pin at the last check.
    stored: ConsumerPosition,
    /// Since the last acknowledgement, events were returned or the snapshot has ended.
    has_news: bool,
    /// The value of [`Feed::passed`] at the last acknowledgement.
    passed: u64,
    passes_from_us: u64,
}

impl Fs {
    /// Makes a consumer for the changes at and below `top`. `options` has its budget and policy. It is listed, changed
    /// and removed like any other pin, with the id from [`Consumer::id`].
    pub async fn create_consumer(
        &self,
        name: &str,
        top: &Address,
        beginning: Beginning,
        options: v1::PinOptions,
    ) -> Result<Committed, Refusal> {
        let path = top.to_wire();
        if path.tree != 0 || path.base_inode != 0 {
            let why = "the path of a consumer must begin at the root of the main tree";
            return Err(Refusal::new(Code::Invalid, top.to_string(), why));
        }
        let mut create = v1::CreatePin {
            tree: path.tree,
            path: path.path,
            lsn: self.lsn_to_pin(beginning.after).await?,
            position: beginning.position(),
            options: Some(options),
        };
        let id = Consumer::id(name);
        loop {
            match self.change_pin(&id, Change::Create(create.clone())).await {
                Err(refusal) => create.lsn = Box::pin(self.skip_voids(create.lsn, refusal)).await?,
                created => return created,
            }
        }
    }

    /// Moves a consumer to any moment that is still kept, also one that has lost changes. A process that has it open
    /// then gets `Conflict`.
    pub async fn seek_consumer(&self, name: &str, to: Beginning) -> Result<Committed, Refusal> {
        let (id, mut after) = (Consumer::id(name), to.after);
        loop {
            match (self.seek_pin(&id, after, to.position()).await, after) {
                (Err(refusal), When::Lsn(lsn)) => {
                    after = When::Lsn(Box::pin(self.skip_voids(lsn, refusal)).await?);
                }
                (moved, _) => return moved,
            }
        }
    }

    /// Returns the last void record after an LSN that is too old for a pin, or else the refusal. A promoted mirror can
    /// pin only that one.
    async fn skip_voids(&self, lsn: u64, refusal: Refusal) -> Result<u64, Refusal> {
        if refusal.code() != Code::Trimmed {
            return Err(refusal);
        }
        let last = self.past_voids(lsn + 1).await? - 1;
        if last > lsn { Ok(last) } else { Err(refusal) }
    }

    /// Opens a consumer, and takes it over with one record: a process that had it open before gets `Conflict`.
    ///
    /// # Errors
    /// `Trimmed`: the consumer has lost changes, and needs [`Fs::seek_consumer`].
    pub async fn open_consumer(&self, name: &str) -> Result<Consumer, Refusal> {
        for _ in 0..TAKE_OVER_ATTEMPTS {
            let mut consumer = Box::pin(self.peek_consumer(name)).await?;
            if self.is_dry_run() {
                return Ok(consumer);
            }
            consumer.position.holder = self.env().random_u64().max(1);
            match Box::pin(consumer.store()).await {
                Err(refusal) if matches!(refusal.code(), Code::Conflict | Code::Trimmed) => {}
                stored => return stored.map(|_| consumer),
            }
        }
        Err(in_other_hands(&Consumer::id(name)))
    }

    /// Opens a consumer only to read: this writes nothing, and neither does [`Consumer::acknowledge`].
    pub async fn peek_consumer(&self, name: &str) -> Result<Consumer, Refusal> {
        // An older state of the pin would look like the work of another process.
        let fs = self.with_consistency(Consistency::Linearizable);
        let id = Consumer::id(name);
        let pin = active_pin(&fs, &id).await?;
        let top = Address::in_tree(pin.tree, &pin.path)?;
        let mut position = Consumer::position_of(&pin)?;
        let cursor = checked(&fs, &top, position.next.unwrap_or_default()).await;
        let cursor = cursor.map_err(|refusal| with_seek_advice(refusal, &id))?;
        (position.next, position.holder) = (Some(cursor), 0);
        let existing = match position.is_in_snapshot {
            true => Some(Box::pin(Existing::at(&fs, &top, &position)).await?),
            false => None,
        };
        Ok(Consumer {
            feed: fs.resume_feed(&top, cursor),
            fs,
            id,
            top,
            existing,
            limit: EVENTS_MAX,
            stored: position.clone(),
            position,
            pending: None,
            version: pin.version,
            acknowledged: cursor,
            has_news: false,
            passed: 0,
            passes_from_us: 0,
        })
    }

    /// Acknowledges the events before a position, for a program that reads with [`Fs::peek_consumer`]. Returns `None`
    /// if they are already acknowledged.
    pub async fn acknowledge_consumer(
        &self,
        name: &str,
        to: ConsumerPosition,
    ) -> Result<Option<Committed>, Refusal> {
        let mut consumer = Box::pin(self.peek_consumer(name)).await?;
        let cursor = to.next.unwrap_or_default();
        if order(&to) <= order(&consumer.position) {
            // The cluster checks the lineage first, so a cursor of another log is refused even if it is too old.
            return match checked(&consumer.fs, &consumer.top, cursor).await {
                Err(refusal) if refusal.code() != Code::Trimmed => Err(refusal),
                _ => Ok(None),
            };
        }
        checked(&consumer.fs, &consumer.top, cursor).await?;
        if to.is_in_snapshot && cursor.lsn != consumer.acknowledged.lsn {
            let why = "the cursor is from a snapshot that this consumer does not have";
            let refusal = Refusal::new(Code::Invalid, consumer.id.to_string(), why);
            return Err(refusal.advice("Use the cursor of an event of this consumer"));
        }
        consumer.position = ConsumerPosition { holder: 0, ..to };
        Box::pin(consumer.store()).await.map(Some)
    }
}

impl Consumer {
    /// Returns the id of the pin of a consumer.
    pub fn id(name: &str) -> PinId {
        PinId::new(NamedPinKind::Consumer, name)
    }

    /// Returns the place up to which the consumer with this pin has acknowledged.
    pub fn position_of(pin: &v1::NamedPin) -> Result<ConsumerPosition, Refusal> {
        let stored = ConsumerPosition::decode(&pin.position[..]).ok();
        let fits = |it: &ConsumerPosition| it.next.is_none_or(|next| next.lsn == pin.lsn + 1);
        let Some(mut position) = stored.filter(fits) else {
            let why = "another program has stored a position of its own in the pin";
            let refusal = Refusal::new(Code::Mismatch, pin.id().to_string(), why);
            return Err(refusal.advice("Create a consumer with another name"));
        };
        position.next.get_or_insert_default().lsn = pin.lsn + 1;
        Ok(position)
    }

    /// Returns the place after an event.
    pub fn position_after(event: &v1::FeedEvent) -> ConsumerPosition {
        let is_in_snapshot = event.action() == FeedAction::Existing;
        let (lsn, index, after_bytes) = match is_in_snapshot {
            true => (event.lsn + 1, 0, event.path_after.len()),
            false => (event.lsn, event.index + 1, 0),
        };
        ConsumerPosition {
            next: Some(v1::FeedCursor {
                lsn,
                index,
                log_time_us: event.log_time_us,
                lineage: event.lineage,
            }),
            is_in_snapshot,
            after: event.path_after.slice(..after_bytes.min(AFTER_BYTES_MAX)),
            holder: 0,
        }
    }

    /// Ends after the events of this LSN. A snapshot is returned in any case.
    pub fn until(mut self, lsn: u64) -> Consumer {
        self.feed = self.feed.until(lsn);
        self
    }

    /// Sets the most events in a page, from 1 to 1,024.
    pub fn limit(mut self, events: u32) -> Consumer {
        self.limit = events.clamp(1, EVENTS_MAX);
        self.feed = self.feed.limit(self.limit);
        self
    }

    /// Returns the place after all events that were returned so far.
    pub fn position(&self) -> &ConsumerPosition {
        &self.position
    }

    /// Returns the next events, like [`Feed::next_page`]. The call can be dropped, or repeated after a refusal.
    ///
    /// # Errors
    /// The errors of [`Consumer::check`] and of [`Feed::next_page`].
    pub async fn next_page(&mut self) -> Result<Option<Vec<v1::FeedEvent>>, Refusal> {
        if self.pending.is_none() {
            let page = match &mut self.existing {
                Some(existing) => Box::pin(existing.next_page(self.limit)).await.map(Some),
                None => self.feed.next_page().await,
            };
            self.pending = match page {
                Ok(None) => return Ok(None),
                Ok(page) => page,
                Err(refusal) if refusal.code() == Code::Trimmed => {
                    self.check().await?;
                    return Err(with_seek_advice(refusal, &self.id));
                }
                Err(refusal) => return Err(with_seek_advice(refusal, &self.id)),
            };
        }
        // Every change of the pin is a record, so it cannot have changed while the log stands still.
        if self.existing.is_some() || self.position.next != Some(self.feed.cursor()) {
            self.check().await?;
        }
        let events = self.pending.take().unwrap_or_default();
        self.has_news |= self.existing.is_some() || !events.is_empty();
        self.existing.take_if(|existing| existing.is_ended());
        let last = events.last().filter(|_| self.existing.is_some());
        self.position.after = last.map_or_else(Bytes::new, |it| Self::position_after(it).after);
        self.position.is_in_snapshot = self.existing.is_some();
        self.position.next = Some(self.feed.cursor());
        Ok(Some(events))
    }

    /// Acknowledges all events that were returned. Call it after each page, also after an empty one: it writes a record
    /// only if there were events, or if the consumer would otherwise keep too much of the past. It can be repeated
    /// after a refusal.
    pub async fn acknowledge(&mut self) -> Result<(), Refusal> {
        if self.position.holder == 0 || !self.is_due() {
            return Ok(());
        }
        if let Err(refusal) = Box::pin(self.store()).await {
            if !matches!(refusal.code(), Code::Conflict | Code::Trimmed) {
                return Err(refusal);
            }
            // An earlier attempt whose answer was lost may have changed the version.
            self.check().await?;
            Box::pin(self.store()).await?;
        }
        self.has_news = false;
        self.acknowledged = self.position.next.unwrap_or_default();
        // The count includes a page that was not returned yet.
        if self.pending.is_none() {
            self.passed = self.feed.passed();
        }
        self.passes_from_us = self.fs.env().elapsed_us() + PASS_CHANGES_EVERY_US;
        Ok(())
    }

    /// Checks that this process may continue.
    ///
    /// # Errors
    /// `Conflict`: another process has opened or moved the consumer. `Trimmed`: it has lost changes. `NotFound`: it was
    /// deleted.
    pub async fn check(&mut self) -> Result<(), Refusal> {
        let pin = active_pin(&self.fs, &self.id).await?;
        let stored = Consumer::position_of(&pin)?;
        match self.position.holder {
            // The program behind a mere reader would acknowledge the events that a seek has brought back.
            0 if has_begun_again(&self.stored, &stored) => {
                let advice = "Start again to read from its new position";
                return Err(in_other_hands(&self.id).advice(advice));
            }
            1.. if pin.position.is_empty() => {
                let why = "you may no longer see its position, or another program has removed that";
                let refusal =
                    Refusal::new(Code::Denied, format!("cannot continue {}", self.id), why);
                return Err(
                    refusal.advice("Run it as its owner, or as a user with the role operate")
                );
            }
            holder @ 1.. if holder != stored.holder => return Err(in_other_hands(&self.id)),
            _ => {}
        }
        self.stored = stored;
        self.version = pin.version;
        Ok(())
    }

    fn is_due(&self) -> bool {
        let (old, new) = (self.acknowledged, self.position.next.unwrap_or_default());
        let may_pass = self.feed.is_ended() || self.fs.env().elapsed_us() >= self.passes_from_us;
        self.has_news
            || (may_pass && self.feed.passed() > self.passed)
            || new.lsn >= old.lsn + PASS_RECORDS
            || new.log_time_us >= old.log_time_us + PASS_LOG_TIME_US
    }

    async fn store(&mut self) -> Result<Committed, Refusal> {
        let to = v1::MovePin {
            lsn: self.position.next.unwrap_or_default().lsn - 1,
            position: self.position.encode_to_vec().into(),
        };
        let committed = self.fs.advance_pin(&self.id, self.version, to).await?;
        self.version = committed.lsn;
        Ok(committed)
    }
}

/// Returns whether a position has gone back, or into another snapshot.
fn has_begun_again(old: &ConsumerPosition, new: &ConsumerPosition) -> bool {
    let [from, to] = [old, new].map(|it| {
        let (lsn, is_in_feed, index, _) = order(it);
        (lsn, is_in_feed, index)
    });
    to < from || (new.is_in_snapshot && to != from)
}

/// Returns a key that sorts positions in the order of their events.
fn order(position: &ConsumerPosition) -> (u64, bool, u32, Vec<&[u8]>) {
    let next = position.next.unwrap_or_default();
    let names = position.after.split(|byte| *byte == b'/').collect();
    (next.lsn, !position.is_in_snapshot, next.index, names)
}

/// Lets the cluster check a cursor, and returns it with its log time and its lineage.
pub(crate) async fn checked(
    fs: &Fs,
    top: &Address,
    at: v1::FeedCursor,
) -> Result<v1::FeedCursor, Refusal> {
    let mut feed = fs.resume_feed(top, at).until(at.lsn.saturating_sub(1));
    Box::pin(feed.next_page()).await?;
    Ok(feed.cursor())
}

/// Returns the pin of a consumer that has not lost any change.
async fn active_pin(fs: &Fs, id: &PinId) -> Result<v1::NamedPin, Refusal> {
    let pin = Box::pin(fs.pin(id)).await?.value.pin.unwrap_or_default();
    if pin.state() == PinState::Active {
        return Ok(pin);
    }
    let cause = match pin.loss.map_or(0, |loss| loss.budget_bytes) {
        0 => "the cluster was restored or promoted",
        _ => "it exceeded its budget",
    };
    let (state, lost) = (pin.state_word(), pin.lost_range().unwrap_or_default());
    let why = format!("it was {state} because {cause}, so it has not kept {lost}");
    let refusal = Refusal::new(Code::Trimmed, format!("cannot continue {id}"), why);
    Err(with_seek_advice(refusal, id))
}

fn with_seek_advice(refusal: Refusal, id: &PinId) -> Refusal {
    if !matches!(refusal.code(), Code::Trimmed | Code::Mismatch) {
        return refusal;
    }
    let name = &id.name;
    refusal.advice(format!(
        "Begin again with the entries that exist now: dfsctl feed consumer seek {name} --from-snapshot"
    ))
}

fn in_other_hands(id: &PinId) -> Refusal {
    let why = "another process has opened or moved it";
    Refusal::new(Code::Conflict, format!("cannot continue {id}"), why).advice(
        "Run one process for each consumer; if the other one has ended, start this one again",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(action: FeedAction, lsn: u64, path: &str) -> ConsumerPosition {
        Consumer::position_after(&v1::FeedEvent {
            lsn,
            action: action as i32,
            path_after: Bytes::copy_from_slice(path.as_bytes()),
            log_time_us: u64::MAX,
            lineage: u64::MAX,
            ..v1::FeedEvent::default()
        })
    }

    #[test]
    fn the_longest_position_fits_into_a_pin() {
        let mut position = after(FeedAction::Existing, u64::MAX - 1, &"/n".repeat(2000));
        position.holder = u64::MAX;
        assert!(position.encoded_len() <= dfs_wire::pins::POSITION_BYTES_MAX);
    }

    #[test]
    fn positions_are_in_the_order_of_their_events() {
        let all = [
            after(FeedAction::Create, 7, "/z"),
            after(FeedAction::Existing, 7, "/a"),
            after(FeedAction::Existing, 7, "/a/z"),
            after(FeedAction::Existing, 7, "/a.txt"),
            after(FeedAction::Create, 8, "/a"),
        ];
        assert!(all.windows(2).all(|it| order(&it[0]) < order(&it[1])));
    }
}
