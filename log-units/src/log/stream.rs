//! Opens the segments of a unit's log, and reads them once (LOG.md §6).

use std::io;

use dfs_env::Env;
use dfs_keys::KeyError;
use dfs_segment::{OpenError, Opened, Options, Position, Scanned};

use crate::config::UnitConfig;
use crate::log::entries::{self, Entry, EntryError};
use crate::unit::Unit;
use crate::unit::note::Note;

/// The directory of the segments on the log's disk.
pub(crate) const DIR: &str = "stream";

#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error("there is no log unit: its IDENTITY is missing")]
    NoUnit,
    #[error(transparent)]
    Open(OpenError),
    #[error("read the log: {0}")]
    Read(#[from] io::Error),
    #[error("read the log at {0}: {1}")]
    Entry(Position, EntryError),
}

impl RecoverError {
    pub fn is_of_newer_build(&self) -> bool {
        matches!(self, RecoverError::Entry(_, EntryError::Unknown(_)))
    }
}

/// A missing key is always [`RecoverError::Read`], so that callers find it in one place, and never take it for damage.
impl From<OpenError> for RecoverError {
    fn from(error: OpenError) -> RecoverError {
        match error {
            OpenError::Io(e) if KeyError::behind(&e).is_some() => RecoverError::Read(e),
            other => RecoverError::Open(other),
        }
    }
}

/// Opens the stream, and rebuilds the state from all of its entries.
pub(crate) async fn open_log(
    env: &Env,
    config: &UnitConfig,
) -> Result<(Opened, Unit), RecoverError> {
    let options = Options {
        segment_bytes_min: config.segment_bytes_min,
        segment_bytes_max: config.segment_bytes_max,
        keep_free_bytes: config.log.space().await?.headroom(),
        keys: config.log_keys.clone(),
    };
    let opened = dfs_segment::open(env, config.log.clone(), DIR, options).await?;
    let unit_id = config.unit_id;
    if let Some(cut_at) = opened.report.tail_cut_at {
        tracing::info!(unit_id, %cut_at, "the last write to the log was not complete, and was removed");
    }
    let mut state = Unit::new(unit_id, config.cluster_id.to_vec());
    state.recovering(opened.reader.start().0);
    let mut scan = opened.reader.scan(opened.reader.start());
    while let Some(scanned) = scan.next().await? {
        match scanned {
            Scanned::Entry(at, entry) => {
                let entry = entries::decode(entry.kind, entry.bytes);
                recover(
                    &mut state,
                    at,
                    entry.map_err(|e| RecoverError::Entry(at, e))?,
                );
            }
            // The lost entries appear as gaps in lanes and stamps (LOG-U7).
            Scanned::Corrupt(damage) => {
                tracing::error!(unit_id, from = %damage.start, to = %damage.end, "a part of the log is damaged");
            }
        }
    }
    state.recovered();
    Ok((opened, state))
}

pub(crate) fn recover(state: &mut Unit, at: Position, entry: Entry) {
    state.passes(at.0);
    match entry {
        Entry::Frame(frame) => state.recover_frame(&frame, at.0),
        Entry::Note(Note::Lane(lane)) => state.recover_lane(lane),
        Entry::Note(Note::Stamp(stamp)) => state.recover_stamp(&stamp),
        Entry::Note(Note::Begin(begin)) => state.recover_begin(begin),
        Entry::Note(Note::Copied(stripe, stamp)) => state.recover_copied(stripe, &stamp),
        Entry::Note(Note::Witnessed(_)) => {} // only a survey needs them
    }
}
