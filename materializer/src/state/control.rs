//! Reads CONTROL for guards, planners and the machinery (FOLD-G2).
use super::keys::{self, letter};
use super::rows::value_of;
use super::values::{
    AgreedValue, CountingValue, CountsValue, DigestValue, EndedValue, FloorValue, ForgottenValue,
    FormatValue, NonceValue, OrderValue, SessionUserValue, SessionValue, SlotValue, TermValue,
};
use super::{Session, Slot, Term};
use crate::view::{Keyspace, Read, ViewError};
use dfs_wire::format::FIRST_FORMAT;
use dfs_wire::{CONTROL_SHARD, v1};
use prost::Message;
use std::collections::BTreeSet;

pub(crate) fn value<V: Message + Default>(
    read: &dyn Read,
    key: &[u8],
) -> Result<Option<V>, ViewError> {
    read.get(Keyspace::Control, key)?.map(value_of).transpose()
}

/// Returns the term, or `None` if there is none yet (before genesis).
pub fn term(read: &dyn Read, shard: u64) -> Result<Option<Term>, ViewError> {
    let Some(term) = value::<TermValue>(read, &keys::control(letter::TERM, &[shard]))? else {
        return Ok(None);
    };
    let order: OrderValue =
        value(read, &keys::control(letter::ORDER, &[shard]))?.unwrap_or_default();
    let frames = if order.term == term.term {
        order.frames
    } else {
        0
    };
    Ok(Some(Term {
        lsn: term.term,
        owner: term.owner.unwrap_or_default(),
        frames,
    }))
}

/// Returns the node ids in ascending order.
pub fn replicas(read: &dyn Read, shard: u64) -> Result<Vec<u64>, ViewError> {
    let (from, to) = keys::all_of(letter::REPLICA, shard);
    let rows = read.scan(Keyspace::Control, &from, &to);
    rows.map(|row| Ok(keys::last_number(&row?.0))).collect()
}

pub(crate) fn is_replica(read: &dyn Read, shard: u64, node_id: u64) -> Result<bool, ViewError> {
    let key = keys::control(letter::REPLICA, &[shard, node_id]);
    Ok(read.get(Keyspace::Control, &key)?.is_some())
}

/// Returns the last two snapshots, the older one first (FOLD-X2).
pub fn snapshots(read: &dyn Read, shard: u64) -> Result<Vec<v1::SnapshotTaken>, ViewError> {
    let (from, to) = keys::all_of(letter::SNAPSHOT, shard);
    let rows = read.scan(Keyspace::Control, &from, &to);
    rows.map(|row| value_of(row?.1)).collect()
}

/// Counts the `snapshots` whose lists name units that have since left their groups (FOLD-B9).
pub(crate) fn old_snapshots(
    read: &dyn Read,
    snapshots: &[v1::SnapshotTaken],
) -> Result<u64, ViewError> {
    let mut old = 0;
    for taken in snapshots {
        let groups: BTreeSet<u64> = taken.extents.iter().map(|extent| extent.group).collect();
        let mut is_old = false;
        for id in groups {
            is_old |= group(read, id)?.is_some_and(|group| group.changed_lsn > taken.lsn);
        }
        old += u64::from(is_old);
    }
    Ok(old)
}

/// Returns the oldest LSN that can be read (FOLD-X3), or 0 if all can be read.
pub fn floor(read: &dyn Read) -> Result<u64, ViewError> {
    let floor = value::<FloorValue>(read, &[letter::FLOOR])?;
    Ok(floor.map_or(0, |floor| floor.lsn))
}

/// Returns the format that records may use (`dfs_wire::format`).
pub fn format(read: &dyn Read) -> Result<u32, ViewError> {
    let format = value::<FormatValue>(read, &[letter::FORMAT])?;
    Ok(format.map_or(FIRST_FORMAT, |format| format.format))
}

/// Returns how far the subdirectories are counted. `None` if the format in force does not count them.
pub(crate) fn counting(read: &dyn Read) -> Result<Option<CountingValue>, ViewError> {
    value(read, &[letter::COUNTING])
}

/// Returns the bytes of all folded frames, including void ones.
pub(crate) fn log_bytes(read: &dyn Read) -> Result<u64, ViewError> {
    let row = read.get(Keyspace::Control, &[letter::LOG_BYTES])?;
    let bytes = row.and_then(|row| row.first_chunk().copied());
    Ok(bytes.map_or(0, u64::from_le_bytes))
}

/// Returns the bytes of the log before the log time of an LSN, which must not be below the floor.
pub(crate) fn log_bytes_before(read: &dyn Read, lsn: u64) -> Result<u64, ViewError> {
    let (from, _) = keys::all(letter::TIME_OF);
    let above = keys::control(letter::TIME_OF, &[lsn + 1]);
    let found = read.last(Keyspace::Control, &from, &above)?;
    Ok(found.map_or(0, |(_, row)| bytes_before(&row)))
}

/// Returns the bytes that [`log_bytes_before`] leaves out.
pub(crate) fn log_bytes_since(read: &dyn Read, lsn: u64) -> Result<u64, ViewError> {
    Ok(log_bytes(read)?.saturating_sub(log_bytes_before(read, lsn)?))
}

/// Returns the bytes of the log before a log time, from its row in the index. Rows of an older build contain 0.
pub(crate) fn bytes_before(row: &[u8]) -> u64 {
    let bytes = row.get(8..).and_then(|bytes| bytes.first_chunk().copied());
    bytes.map_or(0, u64::from_le_bytes)
}

/// The range of LSNs in which all void frames are recorded.
pub(crate) struct VoidsNoted {
    pub(crate) from_lsn: u64,
    pub(crate) last_lsn: u64,
}

/// Returns `None` if no build that records void frames has folded anything.
pub(crate) fn voids_noted(read: &dyn Read) -> Result<Option<VoidsNoted>, ViewError> {
    let row = read.get(Keyspace::Control, &[letter::VOIDS_NOTED])?;
    Ok(row.and_then(|row| {
        let (numbers, _) = row.as_chunks::<8>();
        let [from, last] = numbers else { return None };
        Some(VoidsNoted {
            from_lsn: u64::from_le_bytes(*from),
            last_lsn: u64::from_le_bytes(*last),
        })
    }))
}

/// Returns `None` before genesis.
pub fn cluster(read: &dyn Read) -> Result<Option<v1::ClusterCreated>, ViewError> {
    value(read, &[letter::CLUSTER])
}

pub fn session(read: &dyn Read, session: u64) -> Result<Option<Session>, ViewError> {
    let found = value::<SessionValue>(read, &keys::control(letter::SESSION, &[session]))?;
    Ok(found.map(|value| of_value(session, value)))
}

/// Returns the uid of the verified user who opened a session, also after its end while its results are known. `None`:
/// there is no such session, or its client was not verified.
pub(crate) fn session_user(read: &dyn Read, session: u64) -> Result<Option<u32>, ViewError> {
    let key = keys::control(letter::SESSION_USER, &[session]);
    Ok(value::<SessionUserValue>(read, &key)?.map(|user| user.uid))
}

fn of_value(session: u64, value: SessionValue) -> Session {
    Session {
        session,
        actor: value.actor,
        opened_lsn: value.opened_lsn,
        opened_log_time_us: value.opened_log_time_us,
    }
}

/// Returns the sessions in the order of their ids.
pub fn sessions(read: &dyn Read) -> Result<Vec<Session>, ViewError> {
    let (from, to) = keys::all(letter::SESSION);
    let rows = read.scan(Keyspace::Control, &from, &to);
    rows.map(|row| {
        let (key, row) = row?;
        Ok(of_value(keys::last_number(&key), value_of(row)?))
    })
    .collect()
}

/// Returns the session that was opened with a client's nonce.
pub fn session_of_nonce(read: &dyn Read, client_nonce: &[u8]) -> Result<Option<u64>, ViewError> {
    let found = value::<NonceValue>(read, &keys::nonce(client_nonce))?;
    Ok(found.map(|value| value.session))
}

/// Returns the sessions that ended up to this LSN and whose results are still known, by the record that ended them.
pub(crate) fn ended_until(
    read: &dyn Read,
    until_lsn: u64,
) -> impl Iterator<Item = Result<(u64, EndedValue), ViewError>> {
    let (from, _) = keys::all(letter::ENDED);
    let to = keys::control(letter::ENDED, &[until_lsn + 1]);
    let rows = read.scan(Keyspace::Control, &from, &to);
    rows.map(|row| {
        let (key, row) = row?;
        Ok((keys::last_number(&key), value_of(row)?))
    })
}

/// Returns the LSN after which the results of ended sessions are still known (FOLD-S1).
pub(crate) fn forgotten_lsn(read: &dyn Read) -> Result<u64, ViewError> {
    let forgotten = value::<ForgottenValue>(read, &[letter::FORGOTTEN])?;
    Ok(forgotten.map_or(0, |forgotten| forgotten.lsn))
}

/// Returns whether any slot of a session has a result. All of them are removed by one record.
pub(crate) fn has_results(read: &dyn Read, session: u64) -> Result<bool, ViewError> {
    let (from, to) = keys::slots(session);
    Ok(read
        .scan(Keyspace::Slots, &from, &to)
        .next()
        .transpose()?
        .is_some())
}

pub fn slot(
    read: &dyn Read,
    session: u64,
    shard: u64,
    slot: u32,
) -> Result<Option<Slot>, ViewError> {
    let Some(row) = read.get(Keyspace::Slots, &keys::slot(session, shard, slot))? else {
        return Ok(None);
    };
    let SlotValue {
        seq,
        attempt,
        lsn,
        log_time_us,
        result,
    } = value_of(row)?;
    Ok(Some(Slot {
        seq,
        attempt,
        lsn,
        log_time_us,
        result: result.unwrap_or_default(),
    }))
}

pub fn group(read: &dyn Read, group: u64) -> Result<Option<v1::Group>, ViewError> {
    value(read, &keys::control(letter::GROUP, &[group]))
}

/// Returns the groups in the order of their ids.
pub fn groups(read: &dyn Read) -> Result<Vec<v1::Group>, ViewError> {
    let (from, to) = keys::all(letter::GROUP);
    read.scan(Keyspace::Control, &from, &to)
        .map(|row| value_of(row?.1))
        .collect()
}

/// The value if the settings that the cluster was made with do not contain one.
const DIGEST_EVERY: u64 = 4096;

/// Returns the number of LSNs between two recorded digests (FOLD-X4).
pub fn digest_every(read: &dyn Read) -> Result<u64, ViewError> {
    let settings = cluster(read)?.and_then(|cluster| cluster.settings);
    let configured = settings.map_or(0, |settings| settings.digest_every);
    Ok(if configured == 0 {
        DIGEST_EVERY
    } else {
        configured
    })
}

/// Returns the last digest that each node reported, in the order of the node ids (FOLD-X4b).
pub fn digests_told(read: &dyn Read, shard: u64) -> Result<Vec<v1::DigestTold>, ViewError> {
    let (from, to) = keys::all_of(letter::DIGEST_OF, shard);
    let rows = read.scan(Keyspace::Control, &from, &to);
    rows.map(|row| {
        let (key, row) = row?;
        let DigestValue { lsn, digest } = value_of(row)?;
        let node_id = keys::last_number(&key);
        let begun = keys::control(letter::BEGUN_OF, &[shard, node_id]);
        let begun = value::<AgreedValue>(read, &begun)?.unwrap_or_default();
        Ok(v1::DigestTold {
            node_id,
            lsn,
            digest,
            begun_lsn: begun.lsn,
        })
    })
    .collect()
}

/// Returns the last digest on which all replicas agreed (FOLD-X4b). Its LSN is 0 if there is none.
pub(crate) fn agreed(read: &dyn Read, shard: u64) -> Result<AgreedValue, ViewError> {
    let agreed = value(read, &keys::control(letter::AGREED, &[shard]))?;
    Ok(agreed.unwrap_or_default())
}

/// Returns a digest from the ring, which contains the last 64 multiples of [`digest_every`] (FOLD-X4). The digest of
/// the snapshot itself is in its stamp.
pub fn digest(read: &dyn Read, lsn: u64) -> Result<Option<u64>, ViewError> {
    let row = read.get(Keyspace::Control, &keys::control(letter::DIGEST, &[lsn]))?;
    Ok(row.and_then(|row| Some(u64::from_le_bytes(*row.first_chunk()?))))
}

pub(crate) fn counts(read: &dyn Read) -> Result<CountsValue, ViewError> {
    Ok(value(read, &keys::counts(CONTROL_SHARD))?.unwrap_or_default())
}

/// Returns the largest id of a shard that took effect, or 0 if there is none.
pub(crate) fn largest_id(read: &dyn Read, shard: u64) -> Result<u64, ViewError> {
    let counted: CountsValue = value(read, &keys::counts(shard))?.unwrap_or_default();
    Ok(counted.largest_id)
}

/// Returns the number of entries in the namespace, including those below detached directories.
pub fn entries(read: &dyn Read) -> Result<u64, ViewError> {
    Ok(counts(read)?.entries)
}
