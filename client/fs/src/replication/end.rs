//! Reads the pin and the feed of a stream in one of its clusters.

use std::collections::BTreeMap;

use bytes::Bytes;
use dfs_wire::v1::{FeedCursor, PinId, PinState, StreamPlace};
use dfs_wire::{Code, Refusal, v1};
use prost::Message;
use tokio::time::Instant;

use super::backlog::Backlog;
use super::explain::{advice, diff_command, lost};
use super::losses::Losses;
use super::spool::Spool;
use super::{Side, Stream, StreamOptions};
use crate::address::{Address, MAIN_TREE};
use crate::consumer::{PASS_CHANGES_EVERY_US, PASS_LOG_TIME_US, PASS_RECORDS, checked};
use crate::entry::Entry;
use crate::fs::Fs;
use crate::when::{Consistency, When};

pub(super) struct End {
    pub(super) fs: Fs,
    pub(super) name: String,
    pub(super) settings: v1::StreamSettings,
    pub(super) peer_cluster: u64,
    pub(super) top: Address,
    pub(super) top_inode: u64,
    /// The record that made the pin, and its log time.
    pub(super) created_lsn: u64,
    pub(super) created_us: u64,
    /// The version of the pin, and the position that it has.
    pub(super) version: u64,
    pub(super) stored: v1::StreamPosition,
    /// The place of the first change that is not handled.
    pub(super) cursor: FeedCursor,
    pub(super) backlog: Backlog,
    /// The entries that were read ahead.
    pub(super) known: BTreeMap<Lookup, Option<Entry>>,
    /// The last record that was read and may have changed the path of a directory; 0: there is none.
    pub(super) renamed_lsn: u64,
    /// Until then, the cluster is taken for a build that cannot displace a file (FS-F17).
    pub(super) older_until: Option<Instant>,
    pub(super) losses: Losses,
    /// The feed continues here, at the beginning of a record.
    unread: FeedCursor,
    /// Since the pin was moved, changes were handled, or changes that are not sent were passed.
    has_news: bool,
    has_passed: bool,
    /// From this time on, changes that were only passed are a reason to move the pin.
    passes_from_us: u64,
}

impl Stream {
    /// Returns the pin of a stream. A cluster hides it, or its settings, from users with a low role (FOLD-K7). They get
    /// `Denied`, because the stream would seem to be deleted.
    pub async fn pin_in(fs: &Fs, name: &str) -> Result<v1::NamedPin, Refusal> {
        let found = Box::pin(fs.pin(&PinId::of_stream(name))).await;
        let found = found.map(|report| report.value.pin.unwrap_or_default());
        let may_be_hidden = match &found {
            Ok(pin) => pin.settings.is_empty(),
            Err(refusal) => refusal.code() == Code::NotFound,
        };
        if !may_be_hidden || !fs.lacks_role(v1::UserRole::Operate) {
            return found;
        }
        let why = "the user does not have the role `administer` in one of its clusters";
        let advice =
            "Give the user that role with dfsctl role set, or sign in as an administrator there";
        Err(Refusal::new(Code::Denied, format!("cannot read stream/{name}"), why).advice(advice))
    }
}

/// Returns the pin of a stream that can continue.
pub(super) async fn active_pin(fs: &Fs, name: &str) -> Result<v1::NamedPin, Refusal> {
    let pin = Stream::pin_in(fs, name).await?;
    if pin.state() != PinState::Active {
        let range = pin.lost_range().unwrap_or_default();
        let settings = Stream::settings_of(&pin).ok();
        let side = settings
            .as_ref()
            .map_or("cluster", |it| Side::of(it).word());
        let state = pin.state_word();
        let why = format!("it was {state} in the {side}, so it has not kept {range}");
        let diff = settings.and_then(|it| diff_command(&pin.path, &it));
        return Err(lost(name, Code::Trimmed, why).advice(advice(name, diff, None)));
    }
    Stream::settings_of(&pin)?;
    Ok(pin)
}

impl End {
    pub(super) async fn load(fs: &Fs, name: &str, options: &StreamOptions) -> Result<End, Refusal> {
        let fs = fs.with_consistency(Consistency::Linearizable);
        let fs = fs.with_if_lsn(None).with_operation(None);
        let pin = Box::pin(active_pin(&fs, name)).await?;
        let stored = v1::StreamPosition::decode(&pin.position[..]);
        let stored = stored.map_err(|_| lost(name, Code::Mismatch, "its position is damaged"))?;
        let cursor = FeedCursor {
            lsn: pin.created_lsn,
            ..FeedCursor::default()
        };
        Ok(End {
            name: name.to_owned(),
            settings: Stream::settings_of(&pin)?,
            peer_cluster: 0,
            top: Address::new(&pin.path)?,
            top_inode: 0,
            created_lsn: pin.created_lsn,
            created_us: pin.created_us,
            version: pin.version,
            stored,
            cursor,
            backlog: Backlog::new(Spool::new(fs.env().clone(), options)),
            known: BTreeMap::new(),
            renamed_lsn: 0,
            older_until: None,
            losses: Losses::default(),
            unread: cursor,
            has_news: false,
            has_passed: false,
            passes_from_us: 0,
            fs,
        })
    }

    /// Returns false for a cursor that the log does not continue (FOLD-Y5).
    pub(super) async fn continues_cursor(&self) -> Result<bool, Refusal> {
        if self.cursor.log_time_us == 0 {
            return Ok(true);
        }
        match Box::pin(checked(&self.fs, &self.top, self.cursor)).await {
            Err(it) if it.code() == Code::Mismatch => Ok(false),
            // A process that still runs has moved the pin past the cursor that was read.
            Err(it) if it.code() == Code::Trimmed => {
                Box::pin(self.check_version()).await.and(Err(it))
            }
            result => result.map(|_| true),
        }
    }

    /// Refuses if somebody else has changed the pin since the last step.
    pub(super) async fn check_version(&self) -> Result<(), Refusal> {
        match Box::pin(active_pin(&self.fs, &self.name)).await?.version == self.version {
            true => Ok(()),
            false => Err(in_other_hands(&self.name)),
        }
    }

    /// Steps check only the pin of the cluster that they change. So without this, a deleted end would still send.
    pub(super) async fn check_not_deleted(&self) -> Result<(), Refusal> {
        match Box::pin(active_pin(&self.fs, &self.name)).await {
            Ok(pin) if pin.created_lsn == self.created_lsn => Ok(()),
            Err(refusal) if refusal.code() != Code::NotFound => Err(refusal),
            _ => Err(lost(
                &self.name,
                Code::NotFound,
                "one of its ends was deleted",
            )),
        }
    }

    /// Returns the LSN at which the pin must be for a cursor: the state before a change is needed too.
    pub(super) fn kept_lsn(&self, cursor: FeedCursor) -> u64 {
        cursor.lsn.saturating_sub(1).max(self.created_lsn)
    }

    /// Finds the directory, and reads the changes that the record at the cursor still has.
    pub(super) async fn begin(&mut self) -> Result<(), Refusal> {
        let lsn = self.kept_lsn(self.cursor);
        let top = Box::pin(self.fs.stat_itself(&self.top, When::Lsn(lsn))).await?;
        // A stream that fails is opened again and again, and must still move its pins.
        (self.top_inode, self.passes_from_us) = (top.inode, 0);
        self.unread = FeedCursor {
            lsn: lsn + 1,
            ..FeedCursor::default()
        };
        if self.cursor.lsn == self.created_lsn && self.sends() {
            Box::pin(self.add_existing()).await?;
        }
        Ok(())
    }

    /// Returns false for the target of a one-way stream.
    pub(super) fn sends(&self) -> bool {
        self.settings.is_two_way || !self.settings.is_target
    }

    /// Returns the last LSN that was read. The stream decides by the state of this LSN (FS-F11).
    pub(super) fn seen_lsn(&self) -> u64 {
        self.unread.lsn - 1
    }

    pub(super) async fn read_until(&mut self, lsn: u64) -> Result<(), Refusal> {
        if lsn <= self.seen_lsn() {
            return Ok(());
        }
        let feed = self.fs.resume_feed(&self.top, self.unread);
        let (mut feed, mut record) = (feed.until(lsn).for_stream(), Vec::new());
        while let Some(events) = Box::pin(feed.next_page()).await? {
            // The pin must also pass events that are not sent, or they would count as waiting.
            self.has_passed |= !events.is_empty();
            for event in events {
                if (record.first()).is_some_and(|it: &v1::FeedEvent| it.lsn != event.lsn) {
                    Box::pin(self.add_record(&record)).await?;
                    record.clear();
                }
                record.push(event);
            }
        }
        Box::pin(self.add_record(&record)).await?;
        self.unread = feed.cursor();
        self.has_passed |= feed.passed() > 0;
        if self.backlog.first().is_none() {
            self.cursor = self.unread;
        }
        Ok(())
    }

    /// Returns when the log has a record that is not read, or after a moment. The next read reports a refusal.
    pub(super) async fn wait(&self) {
        let mut feed = self.fs.resume_feed(&self.top, self.unread).limit(1);
        let _ = Box::pin(feed.next_page()).await;
    }

    /// Moves the cursor past the first change of the backlog. `is_inside`: it concerns the directory.
    pub(super) async fn pass(&mut self, is_inside: bool) -> Result<(), Refusal> {
        let passed = Box::pin(self.backlog.pop()).await?;
        self.cursor = match (passed, self.backlog.first()) {
            (Some(passed), Some(_)) => passed.after,
            _ => self.unread,
        };
        self.has_news |= is_inside;
        self.has_passed = true;
        Ok(())
    }

    /// Returns whether the pin needs a record of its own. As for a consumer, its own records are no reason.
    pub(super) fn is_due(&self) -> bool {
        let stored = match self.settings.is_target {
            true => self.stored.target,
            false => self.stored.source,
        };
        let (old, new) = (stored.unwrap_or_default(), self.cursor);
        let may_pass = self.fs.env().elapsed_us() >= self.passes_from_us;
        self.has_news
            || (self.has_passed && may_pass)
            || new.lsn >= old.lsn + PASS_RECORDS
            || new.log_time_us >= old.log_time_us + PASS_LOG_TIME_US
    }

    /// Notes a record that has moved the pin.
    pub(super) fn moved(&mut self, version: u64, position: v1::StreamPosition) {
        (self.version, self.stored) = (version, position);
        (self.has_news, self.has_passed) = (false, false);
        self.passes_from_us = self.fs.env().elapsed_us() + PASS_CHANGES_EVERY_US;
    }

    /// Returns the entry that has a name in the state that was read.
    pub(super) async fn entry_at(&self, place: &StreamPlace) -> Result<Option<Entry>, Refusal> {
        self.entry(Lookup::of(place, self.seen_lsn())).await
    }

    pub(super) async fn entry(&self, lookup: Lookup) -> Result<Option<Entry>, Refusal> {
        match self.known.get(&lookup) {
            Some(entry) => Ok(entry.clone()),
            None => Box::pin(self.reader().entry(&lookup)).await,
        }
    }

    /// Returns the directories from `inode` up to the one below `top`, or `None` if `top` is not at or above it.
    pub(super) async fn way_up(
        &self,
        mut inode: u64,
        top: u64,
        lsn: u64,
    ) -> Result<Option<Vec<Entry>>, Refusal> {
        let mut way = Vec::new();
        while inode != top {
            if inode == self.top_inode || inode == 0 {
                return Ok(None);
            }
            let at = Address::below(MAIN_TREE, inode, "")?;
            let Some(found) = Box::pin(self.fs.find(&at, When::Lsn(lsn))).await? else {
                return Ok(None);
            };
            inode = found.parent;
            way.push(found.value);
        }
        Ok(Some(way))
    }

    pub(super) fn reader(&self) -> Reader {
        Reader {
            fs: self.fs.clone(),
            name: self.name.clone(),
        }
    }
}

/// A name at an LSN.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lookup {
    lsn: u64,
    parent: u64,
    name: Bytes,
}

impl Lookup {
    pub(super) fn of(place: &StreamPlace, lsn: u64) -> Lookup {
        let StreamPlace { parent, name } = place.clone();
        Lookup { lsn, parent, name }
    }
}

/// Asks the cluster of an end, also while that end reads its feed.
pub(super) struct Reader {
    pub(super) fs: Fs,
    pub(super) name: String,
}

impl Reader {
    /// The entry has its extended attributes, and its object.
    pub(super) async fn entry(&self, lookup: &Lookup) -> Result<Option<Entry>, Refusal> {
        let at = Address::below(MAIN_TREE, lookup.parent, &lookup.name)?;
        match Box::pin(self.fs.stat_with_object(&at, When::Lsn(lookup.lsn))).await {
            Err(refusal) if refusal.code() == Code::NotFound => Ok(None),
            found => Ok(Some(found?.value)),
        }
    }
}

pub(super) fn address(place: &StreamPlace) -> Result<Address, Refusal> {
    Address::below(MAIN_TREE, place.parent, &place.name)
}

pub(super) fn place_of(entry: &Entry) -> StreamPlace {
    StreamPlace {
        parent: entry.parent,
        name: entry.name.clone(),
    }
}

pub(super) fn in_other_hands(name: &str) -> Refusal {
    let what = format!("cannot continue stream/{name}");
    Refusal::new(Code::Conflict, what, "another process has opened it")
        .advice("Run one process for each stream; if the other one has ended, start this one again")
}
