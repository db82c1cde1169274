//! Writes and reads the entries of the journal (format 14). Field numbers are never reused.
//!
//! An entry is cut into pieces, each of which is a record. It counts only if no other record lies between them. So a
//! reader can begin after any entry. The frames have guards that never hold, so a materializer passes them as void.
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dfs_env::Env;
use dfs_log::{Appender, Draft, Event, Follow, Follower, FrameAt, SharedLog};
use dfs_materializer::replay::void_guards;
use dfs_wire::frame::Frame;
use dfs_wire::{Code, Refusal, Tag, v1};
use prost::Message;

use crate::advice::NAME;
use crate::hub::changed;

/// Half of the largest record.
const PIECE_BYTES: usize = 512 << 10;
/// After this time, the log units of the mirror count as away or full.
const APPEND_WITHIN: Duration = Duration::from_secs(60);

/// An entry without a kind is the claim of an older build, which names no epoch.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Entry {
    #[prost(message, optional, tag = "1")]
    pub(crate) batch: Option<Batch>,
    #[prost(message, optional, tag = "2")]
    pub(crate) part: Option<Part>,
}

/// Successive frames of the source.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Batch {
    #[prost(fixed64, tag = "1")]
    pub(crate) epoch: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) frames: Vec<SourceFrame>,
    #[prost(message, optional, tag = "3")]
    pub(crate) facts: Option<Facts>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SourceFrame {
    #[prost(uint64, tag = "1")]
    pub(crate) first_lsn: u64,
    #[prost(uint64, tag = "2")]
    log_time_us: u64,
    #[prost(uint64, tag = "3")]
    cut_seq: u64,
    /// The bytes that the source has stored.
    #[prost(bytes = "bytes", tag = "4")]
    bytes: Bytes,
    /// The digest that the source had after this frame, if it was asked there.
    #[prost(fixed64, optional, tag = "5")]
    pub(crate) digest: Option<u64>,
}

/// The data that a mirror keeps beside the state. A base has all of it, and a batch has the additions.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Facts {
    #[prost(message, optional, tag = "1")]
    pub(crate) lineage: Option<v1::LogLineage>,
    /// Groups of the source, with their units and their redundancy in the mirror.
    #[prost(message, repeated, tag = "2")]
    pub(crate) groups: Vec<v1::Group>,
    #[prost(uint64, tag = "3")]
    pub(crate) lost_extents: u64,
    /// Only in a base.
    #[prost(uint64, tag = "4")]
    pub(crate) proven_lsn: u64,
}

/// A part of a base. The first one has the facts, the next ones the snapshot (SNAPSHOT.md), and the last one nothing.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Part {
    #[prost(fixed64, tag = "1")]
    pub(crate) base: u64,
    #[prost(message, optional, tag = "2")]
    pub(crate) facts: Option<Facts>,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) bytes: Bytes,
}

/// A record of the journal.
#[derive(Clone, PartialEq, Message)]
struct Piece {
    /// A random number for each entry.
    #[prost(fixed64, tag = "1")]
    entry: u64,
    #[prost(uint32, tag = "2")]
    index: u32,
    #[prost(bool, tag = "3")]
    is_last: bool,
    #[prost(bytes = "bytes", tag = "4")]
    bytes: Bytes,
}

impl Entry {
    /// Returns the batch without frames that a copier writes before it stores any extent for this epoch.
    pub(crate) fn claim(epoch: u64) -> Entry {
        let batch = Some(Batch {
            epoch,
            ..Batch::default()
        });
        Entry { batch, part: None }
    }

    /// Returns a part of no base. It only gives its writer an LSN.
    pub(crate) fn filler() -> Entry {
        Entry {
            batch: None,
            part: Some(Part::default()),
        }
    }

    /// Returns whether its writer may store extents for this epoch.
    pub(crate) fn claims(&self, epoch: u64) -> bool {
        match &self.batch {
            Some(batch) => batch.epoch == epoch,
            None => self.part.is_none(),
        }
    }
}

impl SourceFrame {
    pub(crate) fn of(at: &FrameAt, digest: Option<u64>) -> SourceFrame {
        SourceFrame {
            first_lsn: at.first_lsn,
            log_time_us: at.log_time_us,
            cut_seq: at.cut_seq,
            bytes: at.frame.bytes().clone(),
            digest,
        }
    }

    pub(crate) fn parse(&self) -> Result<FrameAt, Refusal> {
        Ok(FrameAt {
            first_lsn: self.first_lsn,
            cut_seq: self.cut_seq,
            log_time_us: self.log_time_us,
            frame: Frame::parse(self.bytes.clone()).map_err(damaged)?,
        })
    }
}

fn pieces(id: u64, entry: &Entry) -> Vec<Bytes> {
    let (mut rest, mut pieces) = (Bytes::from(entry.encode_to_vec()), Vec::new());
    loop {
        let bytes = rest.split_to(rest.len().min(PIECE_BYTES));
        let piece = Piece {
            entry: id,
            index: pieces.len() as u32,
            is_last: rest.is_empty(),
            bytes,
        };
        pieces.push(Bytes::from(piece.encode_to_vec()));
        if rest.is_empty() {
            return pieces;
        }
    }
}

/// Appends entries. It keeps its lane from one copier to the next.
pub(crate) struct Writer {
    env: Env,
    log: Arc<dyn SharedLog>,
    owner: v1::Owner,
    appender: tokio::sync::Mutex<Option<Appender>>,
}

impl Writer {
    pub(crate) fn new(env: Env, log: Arc<dyn SharedLog>, owner: v1::Owner) -> Writer {
        Writer {
            env,
            log,
            owner,
            appender: tokio::sync::Mutex::new(None),
        }
    }

    /// Returns the LSN of its last record, once the entry is durable.
    pub(crate) async fn append(&self, entry: Entry) -> Result<u64, Refusal> {
        let records = pieces(self.env.random_u64(), &entry);
        let mut slot = self.appender.lock().await;
        let appending = Box::pin(self.append_all(&mut slot, records));
        let Ok(appended) = self.env.timeout(APPEND_WITHIN, appending).await else {
            let (what, why) = ("cannot write the journal", "no log unit takes its records");
            let advice = "Run dfsctl status on the mirror, and see which units are away or full";
            return Err(Refusal::new(Code::Unavailable, what, why).advice(advice));
        };
        let lsns = appended.inspect_err(|_| *slot = None)?;
        match lsns.windows(2).all(|pair| pair[0] + 1 == pair[1]) {
            true => Ok(lsns.last().copied().unwrap_or_default()),
            false => Err(changed("another copier has written at the same time")),
        }
    }

    async fn append_all(
        &self,
        slot: &mut Option<Appender>,
        records: Vec<Bytes>,
    ) -> Result<Vec<u64>, Refusal> {
        let appender = match slot.take() {
            Some(appender) => appender,
            None => self.log.appender(self.owner).await?,
        };
        let (appender, mut tickets) = (slot.insert(appender), Vec::new());
        for record in records {
            let draft = Draft {
                tags: vec![Tag::CONTROL],
                guards: void_guards(),
                record,
                ..Draft::default()
            };
            tickets.push(appender.append(draft).await?);
        }
        let mut lsns = Vec::new();
        for ticket in tickets {
            lsns.push(ticket.committed().await?.lsn);
        }
        Ok(lsns)
    }
}

/// Joins records into entries.
#[derive(Default)]
struct Joiner {
    /// The number of the unfinished entry, and the index of its next piece.
    next: Option<(u64, u32)>,
    bytes: BytesMut,
}

impl Joiner {
    /// Takes the next record of the log; `None` stands for one that is not of the journal.
    fn push(&mut self, record: Option<Bytes>) -> Result<Option<Entry>, Refusal> {
        let expected = self.next.take();
        let Some(record) = record else {
            return Ok(None);
        };
        let piece = Piece::decode(record).map_err(damaged)?;
        if piece.index == 0 {
            self.bytes.clear();
        } else if expected != Some((piece.entry, piece.index)) {
            return Ok(None);
        }
        self.bytes.extend_from_slice(&piece.bytes);
        if !piece.is_last {
            self.next = Some((piece.entry, piece.index + 1));
            return Ok(None);
        }
        let whole = self.bytes.split().freeze();
        Entry::decode(whole).map(Some).map_err(damaged)
    }
}

/// Returns the entries from an LSN on.
pub(crate) struct Reader {
    follower: Follower,
    guards: Bytes,
    joiner: Joiner,
    /// The first LSN that is not read yet.
    next_lsn: u64,
    entries: VecDeque<(u64, Entry)>,
}

impl Reader {
    pub(crate) async fn open(log: &dyn SharedLog, from_lsn: u64) -> Result<Reader, Refusal> {
        let everything = Follow {
            tags: Vec::new(),
            own: true,
        };
        Ok(Reader {
            follower: log.follow(from_lsn, everything).await?,
            guards: void_guards(),
            joiner: Joiner::default(),
            next_lsn: from_lsn,
            entries: VecDeque::new(),
        })
    }

    /// Returns whether all entries below this LSN were returned.
    pub(crate) fn has_reached(&self, end_lsn: u64) -> bool {
        self.entries.is_empty() && self.next_lsn >= end_lsn
    }

    /// Returns an LSN up to which all entries were returned.
    pub(crate) fn passed_lsn(&self) -> u64 {
        let unread = self.entries.front().map_or(self.next_lsn, |(lsn, _)| *lsn);
        unread.saturating_sub(1)
    }

    /// Returns the next entry with the LSN of its last record, or `None` if the next records complete none. Dropping
    /// the future loses nothing.
    pub(crate) async fn read(&mut self) -> Result<Option<(u64, Entry)>, Refusal> {
        if self.entries.is_empty() {
            let batch = self.follower.next().await?;
            for event in batch.events {
                if let Event::Frame(at) = event {
                    self.take(&at)?;
                }
            }
        }
        Ok(self.entries.pop_front())
    }

    fn take(&mut self, at: &FrameAt) -> Result<(), Refusal> {
        if at.frame.header.guards != self.guards {
            self.joiner.push(None)?;
        } else {
            for (lsn, record) in (at.first_lsn..).zip(at.frame.records().map_err(damaged)?) {
                if lsn >= self.next_lsn {
                    let entry = self.joiner.push(Some(record))?;
                    self.entries.extend(entry.map(|entry| (lsn, entry)));
                }
            }
        }
        self.next_lsn = self.next_lsn.max(at.last_lsn() + 1);
        Ok(())
    }
}

fn damaged(why: impl std::fmt::Display) -> Refusal {
    let advice = format!("Fetch the state again: dfsctl repl verify {NAME} --repair");
    Refusal::new(Code::Corrupt, "the journal of the mirror", why.to_string()).advice(advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(length: usize) -> Entry {
        let part = Part {
            base: 2,
            facts: None,
            bytes: vec![7; length].into(),
        };
        Entry {
            batch: None,
            part: Some(part),
        }
    }

    #[test]
    fn entries_keep_their_bytes() {
        let golden =
            b"\x09\x01\0\0\0\0\0\0\0\x18\x01\x22\x0e\x12\x0c\x09\x02\0\0\0\0\0\0\0\x1a\x01\x07";
        assert_eq!(pieces(1, &part(1)), [&golden[..]]);
        let frame = SourceFrame {
            first_lsn: 1,
            log_time_us: 2,
            cut_seq: 3,
            bytes: "f".into(),
            digest: Some(0),
        };
        let facts = Facts {
            lineage: Some(v1::LogLineage::default()),
            groups: vec![v1::Group::default()],
            lost_extents: 4,
            proven_lsn: 5,
        };
        let batch = Batch {
            epoch: 6,
            frames: vec![frame],
            facts: Some(facts),
        };
        let golden =
            b"\x09\x06\0\0\0\0\0\0\0\x12\x12\x08\x01\x10\x02\x18\x03\x22\x01f\x29\0\0\0\0\0\0\0\0\
                       \x1a\x08\x0a\0\x12\0\x18\x04\x20\x05";
        assert_eq!(batch.encode_to_vec(), golden);
    }

    #[test]
    fn only_a_copier_of_the_epoch_or_of_an_older_build_claims_it() {
        let claims = |entry: Entry| Entry::decode(&entry.encode_to_vec()[..]).unwrap().claims(7);
        assert!(claims(Entry::claim(7)) && claims(Entry::default()));
        assert!(!claims(Entry::claim(6)) && !claims(Entry::filler()));
    }

    #[test]
    fn an_entry_counts_only_if_nothing_lies_between_its_pieces() {
        let (long, short) = (part(PIECE_BYTES + 1), part(1));
        let of = |id: u64, entry: &Entry, index: usize| Some(pieces(id, entry)[index].clone());
        let records = [
            of(1, &long, 0),
            None,
            of(1, &long, 1),
            of(2, &long, 0),
            of(3, &short, 0),
            of(2, &long, 1),
            of(4, &long, 0),
            of(5, &long, 0),
            of(5, &long, 1),
            of(6, &Entry::default(), 0),
        ];
        let mut joiner = Joiner::default();
        let joined = records
            .into_iter()
            .filter_map(|it| joiner.push(it).unwrap());
        assert!(Vec::from_iter(joined) == [short, long, Entry::default()]);
    }
}
