//! Stores records in a stream of segments. Reads them all at the start. After that, only appends, syncs and releases
//! them.
use crate::raft::journal::invalid;
use bytes::Bytes;
use dfs_env::{Disk, Env};
use dfs_keys::KeyRing;
use dfs_segment::{AppendError, CommitError, Entry, OpenError, Opened, Options, Scanned, Writer};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

pub(super) use dfs_segment::Position;

pub(super) const DIR: &str = "journal";
/// The only kind of entry in these segments. The record itself says what it is.
const KIND_RECORD: u8 = 1;
/// The interval at which a write is tried again while the disk is full.
const FULL_AGAIN: Duration = Duration::from_millis(100);

pub(super) struct RecordStream {
    env: Env,
    writer: Writer,
}

impl RecordStream {
    /// Returns the records. A torn tail was never acknowledged, and is removed. Any other damage is an error, because
    /// an acknowledged vote or cut may be lost.
    pub(super) async fn open(
        env: &Env,
        disk: Arc<dyn Disk>,
        segment_bytes: u64,
        keys: Option<KeyRing>,
    ) -> io::Result<(RecordStream, Vec<(Position, Bytes)>)> {
        let options = Options {
            segment_bytes_min: segment_bytes,
            segment_bytes_max: 4 * segment_bytes,
            keys,
            ..Options::default()
        };
        let Opened {
            writer,
            reader,
            report,
        } = dfs_segment::open(env, disk, DIR, options)
            .await
            .map_err(unopened)?;
        if let Some(cut_at) = report.tail_cut_at {
            info!("the journal was truncated at {cut_at}: the last write was not complete");
        }
        if let Some(damage) = report.corrupt.first() {
            return Err(damaged(damage));
        }
        let mut found = Vec::new();
        let mut scan = reader.scan(report.start);
        while let Some(scanned) = scan.next().await? {
            match scanned {
                Scanned::Entry(place, entry) if entry.kind == KIND_RECORD => {
                    found.push((place, entry.bytes));
                }
                Scanned::Entry(place, entry) => {
                    let kind = entry.kind;
                    return Err(invalid(format!(
                        "an entry of unknown kind {kind} at {place}"
                    )));
                }
                Scanned::Corrupt(damage) => return Err(damaged(&damage)),
            }
        }
        Ok((
            RecordStream {
                env: env.clone(),
                writer,
            },
            found,
        ))
    }

    /// Writes records, which are durable when this returns. Waits while the disk is full: nothing is lost, but
    /// nothing continues.
    pub(super) async fn write_and_sync(&mut self, records: Vec<Bytes>) -> io::Result<Position> {
        let mut first = None;
        for bytes in records {
            let entry = Entry {
                kind: KIND_RECORD,
                bytes,
            };
            let place = self
                .writer
                .append(entry)
                .map_err(|e: AppendError| invalid(e.to_string()))?;
            first.get_or_insert(place);
        }
        let mut has_warned = false;
        loop {
            match self.writer.commit().await {
                Ok(end) => return Ok(first.unwrap_or(end)),
                Err(CommitError::Full) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        warn!(
                            "the sequencer's disk is full; it continues when there is free space"
                        );
                    }
                    self.env.sleep(FULL_AGAIN).await;
                }
                Err(CommitError::Poisoned(e)) => return Err(io::Error::new(e.kind(), e)),
            }
        }
    }

    /// Releases everything before `place`.
    pub(super) async fn forget_before(&mut self, place: Position) -> io::Result<()> {
        match self.writer.trim(place).await {
            Err(CommitError::Full) => Ok(()), // the next release includes this one
            released => released.map(drop).map_err(io::Error::other),
        }
    }

    /// Updates the mark while no write waits, so that it covers the last synced records.
    pub(super) async fn idle(&mut self) -> io::Result<()> {
        self.writer.idle().await.map_err(io::Error::other)
    }
}

pub(super) fn unopened(e: OpenError) -> io::Error {
    match e {
        OpenError::Io(e) => e,
        OpenError::Full => io::Error::new(io::ErrorKind::StorageFull, e.to_string()),
        OpenError::UnknownVersion { .. } => invalid(e.to_string()),
    }
}

fn damaged(damage: &dfs_segment::Damage) -> io::Error {
    let (from, to) = (damage.start, damage.end);
    invalid(format!(
        "the journal is damaged from {from} to {to}, although these bytes were synced"
    ))
}
