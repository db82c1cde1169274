//! Reads the directory of a stopped log unit. Changes nothing there.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use dfs_env::Disk;
use dfs_keys::{KeyError, KeyRing};
use dfs_segment::{Reader, Scanned, look};
use dfs_wire::v1;

use crate::identity;
use crate::log::entries::{self, Entry};
use crate::log::stream::{DIR, RecoverError, recover};
use crate::order_copy;
use crate::unit::Unit;
use crate::unit::note::{Note, Stamp};
use crate::unit::renewals::outdated_from;
use crate::unit::runs::Runs;
use crate::unit::witness::Witness;

/// The part of the log that a unit can prove.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// 16 bytes.
    pub nonce: Bytes,
    /// 16 bytes; empty if the unit never belonged to a cluster.
    pub cluster_id: Bytes,
    /// LSNs whose place is stamped here and whose records are intact here, in ascending order and without overlaps.
    pub lsns: Vec<Range<u64>>,
    pub lanes: Vec<LaneSurvey>,
    /// The last runs of lanes on other units (LOG-U12).
    pub witnessed: Vec<v1::StampedRun>,
    /// The highest numbers of all cuts that it knows. `lsn` is the last LSN that its stamps cover.
    pub newest: v1::Stamp,
    pub log_time_us: u64,
    /// Damaged or missing records.
    pub damage: Vec<v1::LaneRange>,
    /// The oldest part of the log was released.
    pub is_trimmed: bool,
    /// The copy of the sequencer's order that the unit has kept.
    pub order: Option<Bytes>,
    runs: Vec<Runs>,
}

#[derive(Clone, Debug, Default)]
pub struct LaneSurvey {
    pub lane: u64,
    /// 0: not known.
    pub stripe: u64,
    pub owner: Option<v1::Owner>,
    /// The length of the lane in the newest stamp, and the chain there.
    pub cut_idx: u64,
    pub cut_chain: Option<u128>,
    /// The ends and chains of frames above it, which no stamp covers.
    pub ends: Vec<(u64, u128)>,
    /// For each term that frames of this lane name in their `order`, the idx of the first of them.
    pub terms: BTreeMap<u64, u64>,
    /// The shard that these frames name.
    pub shard: u64,
}

/// Reads the disk of a unit's log. `keys`: its ring, if it has one.
///
/// # Errors
/// If the disk does not belong to a unit, cannot be read, or was written by a newer build.
pub async fn survey(log: &dyn Disk, keys: Option<KeyRing>) -> Result<Survey, RecoverError> {
    let (found, _, state) = examine(log, keys).await?;
    let runs = state.all_runs().cloned().collect();
    Ok(Survey { runs, ..found })
}

/// Returns the survey without its runs, the stream, and the state that a unit would recover from it.
pub(crate) async fn examine(
    log: &dyn Disk,
    keys: Option<KeyRing>,
) -> Result<(Survey, Reader, Unit), RecoverError> {
    let identity = identity::read(log).await?.ok_or(RecoverError::NoUnit)?;
    if identity.is_encrypted && keys.is_none() {
        return Err(RecoverError::Read(KeyError::RingIsLost.into()));
    }
    let (reader, _) = look(log, DIR, keys.clone()).await?;
    let mut state = Unit::new(0, identity.cluster_id.to_vec());
    state.recovering(reader.start().0);
    let mut found = Survey {
        nonce: identity.nonce,
        cluster_id: identity.cluster_id,
        is_trimmed: reader.start().0 > 0,
        order: order_copy::read(log, keys.as_ref()).await?,
        ..Survey::default()
    };
    let (mut owners, mut shards) = (BTreeMap::new(), BTreeMap::new());
    let mut witness = Witness::default();
    let mut terms: BTreeMap<u64, BTreeMap<u64, u64>> = BTreeMap::new();
    let mut scan = reader.scan(reader.start());
    while let Some(scanned) = scan.next().await? {
        let Scanned::Entry(at, entry) = scanned else {
            continue; // its lost entries appear as gaps
        };
        let entry = entries::decode(entry.kind, entry.bytes);
        let entry = entry.map_err(|e| RecoverError::Entry(at, e))?;
        match &entry {
            Entry::Note(Note::Lane(note)) => {
                let (node_id, incarnation) = (note.node_id, note.incarnation);
                let owner = v1::Owner {
                    node_id,
                    incarnation,
                };
                owners.insert(note.lane, owner);
            }
            Entry::Note(Note::Stamp(stamp) | Note::Copied(_, stamp)) => found.note(stamp),
            Entry::Note(Note::Witnessed(runs)) => runs.iter().for_each(|run| witness.keep(*run)),
            Entry::Frame(frame) => {
                let header = &frame.header;
                if let Some(order) = header.order {
                    shards.insert(header.lane, order.shard);
                    let first = terms.entry(header.lane).or_default().entry(order.term);
                    let first = first.or_insert(header.first_idx);
                    *first = header.first_idx.min(*first);
                }
            }
            _ => {}
        }
        recover(&mut state, at, entry);
    }
    state.recovered();
    found.lsns = state.provable();
    found.lanes = state.surveyed_lanes(&owners);
    for lane in &mut found.lanes {
        lane.terms = terms.remove(&lane.lane).unwrap_or_default();
        lane.shard = shards.remove(&lane.lane).unwrap_or_default();
    }
    found.note_witnessed(witness);
    found.damage = state.bad_ranges();
    Ok((found, reader, state))
}

impl Survey {
    /// Returns the LSN from which on its stamps are wrong, because the log was promoted without this unit.
    pub fn outdated_from(&self, renewals: &[v1::Renewal]) -> Option<u64> {
        let all = self.runs.iter();
        all.filter_map(|runs| outdated_from(runs, renewals)).min()
    }

    fn note_witnessed(&mut self, mut witness: Witness) {
        for run in witness.take_all() {
            self.newest.cut_seq = self.newest.cut_seq.max(run.cut_seq);
            self.log_time_us = self.log_time_us.max(run.log_time_us);
            self.witnessed.push(run.into());
        }
    }

    fn note(&mut self, stamp: &Stamp) {
        let newest = &mut self.newest;
        newest.lsn = newest.lsn.max(stamp.next_lsn.saturating_sub(1));
        newest.cut_seq = newest.cut_seq.max(stamp.cut_seq);
        newest.raft_index = newest.raft_index.max(stamp.raft_index);
        self.log_time_us = self.log_time_us.max(stamp.log_time_us);
    }
}
