//! The totals of directories of the main tree, and their rules (FOLD-Q1). These rows of control have no versions.
//!
//! | key after `W` | row |
//! |---|---|
//! | nothing | it exists from the first count on |
//! | directory | its totals and its rules |
//! | directory, 0 | the number of buckets with object lock below it, as `entries` |
//! | inode, directory, name | a name of a linked file in a directory with totals |
//!
//! A reservation has the key `N`, session, 0, directory, and its size is `reserved_bytes`.
use super::keys::{self, letter};
use super::values::PlaceValue;
use super::{rows, value};
use crate::view::{Keyspace, Read, ViewError};
use bytes::Bytes;
use dfs_wire::limits::PATH_BYTES_MAX;
use dfs_wire::objects::INFO;
use dfs_wire::v1::{self, RetentionMode, Totals};
use prost::Message;

/// No request reaches a directory that is deeper. The fold depends on this number, so only a new data format can change it.
pub(crate) const DEPTH_MAX: usize = 8192;
const _: () = assert!(DEPTH_MAX >= 2 * PATH_BYTES_MAX);
pub(crate) const USED: &[u8] = &[letter::TOTALS];
/// The lengths of the keys with one number and with two.
const DIRECTORY_KEY_BYTES: usize = 9;
const BUCKETS_KEY_BYTES: usize = 17;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct TotalsValue {
    /// The weights of the entries that are counted, and `reserved_here`.
    #[prost(message, required, tag = "1")]
    pub(crate) sums: Totals,
    /// Only the entries with smaller names are counted. Absent: all are.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub(crate) next_name: Option<Bytes>,
    #[prost(message, required, tag = "3")]
    pub(crate) rules: v1::DirectoryRules,
    /// The sum of the reservations at this directory itself.
    #[prost(uint64, tag = "4")]
    pub(crate) reserved_here: u64,
}

impl TotalsValue {
    pub(crate) fn is_exact(&self) -> bool {
        self.next_name.is_none()
    }

    pub(crate) fn has_counted(&self, name: &[u8]) -> bool {
        self.next_name.as_deref().is_none_or(|next| name < next)
    }

    /// Returns the row from which a count begins.
    pub(crate) fn uncounted(self) -> TotalsValue {
        TotalsValue {
            sums: of_reserved(self.reserved_here),
            next_name: Some(Bytes::new()),
            ..self
        }
    }
}

/// The fields of an `EntryValue` that totals depend on. They are decoded without the extents.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Weighed {
    #[prost(uint64, tag = "1")]
    pub(crate) inode: u64,
    #[prost(enumeration = "v1::Kind", tag = "2")]
    pub(crate) kind: i32,
    #[prost(message, optional, tag = "4")]
    pub(crate) content: Option<ContentSize>,
    #[prost(bool, tag = "7")]
    pub(crate) linked: bool,
    #[prost(message, repeated, tag = "9")]
    pub(crate) xattrs: Vec<v1::Xattr>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct ContentSize {
    #[prost(uint64, tag = "1")]
    size: u64,
}

impl Weighed {
    pub(crate) fn is_directory(&self) -> bool {
        self.kind() == v1::Kind::Directory
    }

    /// Leaves out the attributes that do not count.
    pub(crate) fn with_only_lock(self) -> Weighed {
        let xattr = lock_in(&self.xattrs).map(|lock| {
            let info = v1::ObjectInfo {
                lock: Some(lock),
                ..v1::ObjectInfo::default()
            };
            let (name, value) = (INFO.into(), info.encode_to_vec().into());
            v1::Xattr { name, value }
        });
        let xattrs = xattr.into_iter().collect();
        Weighed { xattrs, ..self }
    }

    /// Returns what the bytes and the lock in this row add to totals.
    pub(crate) fn of_file(&self) -> Totals {
        let lock = lock_in(&self.xattrs).unwrap_or_default();
        Totals {
            bytes: self.content.map_or(0, |content| content.size),
            legal_holds: lock.has_legal_hold.into(),
            retained: (lock.mode() != RetentionMode::None).into(),
            retained_until_us: lock.until_us,
            ..Totals::default()
        }
    }
}

pub(crate) fn info_in(xattrs: &[v1::Xattr]) -> Option<v1::ObjectInfo> {
    let info = xattrs.iter().find(|xattr| xattr.name == INFO)?;
    v1::ObjectInfo::decode(info.value.clone()).ok()
}

pub(crate) fn lock_in(xattrs: &[v1::Xattr]) -> Option<v1::ObjectLock> {
    info_in(xattrs)?.lock
}

pub(crate) fn of_entries(entries: u64) -> Totals {
    Totals {
        entries,
        ..Totals::default()
    }
}

pub(crate) fn of_reserved(reserved_bytes: u64) -> Totals {
    Totals {
        reserved_bytes,
        ..Totals::default()
    }
}

/// Applies an operation to each pair of sums. The result has the later one of the two times.
pub(crate) fn combine(one: Totals, other: Totals, op: fn(u64, u64) -> u64) -> Totals {
    Totals {
        bytes: op(one.bytes, other.bytes),
        entries: op(one.entries, other.entries),
        reserved_bytes: op(one.reserved_bytes, other.reserved_bytes),
        legal_holds: op(one.legal_holds, other.legal_holds),
        retained: op(one.retained, other.retained),
        retained_until_us: one.retained_until_us.max(other.retained_until_us),
    }
}

/// The kinds of rows that have sums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Summed {
    Directory(u64),
    BucketsBelow(u64),
    Reservation,
}

impl Summed {
    pub(crate) fn of(space: Keyspace, key: &[u8]) -> Option<Summed> {
        let directory = || keys::last_number(&key[..DIRECTORY_KEY_BYTES]);
        match (space, *key.first()?, key.len()) {
            (Keyspace::Control, letter::TOTALS, DIRECTORY_KEY_BYTES) => {
                Some(Summed::Directory(directory()))
            }
            (Keyspace::Control, letter::TOTALS, BUCKETS_KEY_BYTES) => {
                Some(Summed::BucketsBelow(directory()))
            }
            (Keyspace::Control, letter::RESERVED, _) => Some(Summed::Reservation),
            _ => None,
        }
    }
}

pub(crate) fn key(directory: u64) -> Vec<u8> {
    keys::control(letter::TOTALS, &[directory])
}

pub(crate) fn buckets_key(directory: u64) -> Vec<u8> {
    keys::control(letter::TOTALS, &[directory, 0])
}

pub(crate) fn reservation_key(session: u64, directory: u64) -> Vec<u8> {
    keys::control(letter::RESERVED, &[session, 0, directory])
}

pub(crate) fn link_key(inode: u64, directory: u64, name: &[u8]) -> Vec<u8> {
    [
        &keys::control(letter::TOTALS, &[inode, directory])[..],
        name,
    ]
    .concat()
}

/// Returns the inode of a linked file, if the key is that of one of its names.
pub(crate) fn linked_inode(space: Keyspace, key: &[u8]) -> Option<u64> {
    let is_link =
        space == Keyspace::Control && key.len() > BUCKETS_KEY_BYTES && key[0] == letter::TOTALS;
    is_link.then(|| keys::last_number(&key[..DIRECTORY_KEY_BYTES]))
}

/// Returns the first names of a linked file in directories with totals, each with its directory.
pub(crate) fn links(
    read: &dyn Read,
    inode: u64,
    most: usize,
) -> Result<Vec<(u64, Bytes)>, ViewError> {
    let rows = read.scan(Keyspace::Control, &link_key(inode, 1, &[]), &key(inode + 1));
    let names = rows.take(most).map(|row| {
        let (key, _) = row?;
        let directory = keys::last_number(&key[..BUCKETS_KEY_BYTES]);
        Ok((directory, key.slice(BUCKETS_KEY_BYTES..)))
    });
    names.collect()
}

pub(crate) fn are_used(read: &dyn Read) -> Result<bool, ViewError> {
    Ok(read.get(Keyspace::Control, USED)?.is_some())
}

pub(crate) fn of(read: &dyn Read, directory: u64) -> Result<Option<TotalsValue>, ViewError> {
    value(read, &key(directory))
}

pub(crate) fn exact(read: &dyn Read, directory: u64) -> Result<Option<TotalsValue>, ViewError> {
    Ok(of(read, directory)?.filter(TotalsValue::is_exact))
}

pub(crate) fn lock_rule(
    read: &dyn Read,
    directory: u64,
) -> Result<Option<v1::LockRule>, ViewError> {
    Ok(of(read, directory)?.and_then(|row| row.rules.object_lock))
}

/// Counts the buckets with object lock below a directory.
pub(crate) fn buckets_below(read: &dyn Read, directory: u64) -> Result<u64, ViewError> {
    let row = value::<TotalsValue>(read, &buckets_key(directory))?;
    Ok(row.map_or(0, |row| row.sums.entries))
}

pub(crate) fn reservation(read: &dyn Read, session: u64, directory: u64) -> Result<u64, ViewError> {
    let row = value::<TotalsValue>(read, &reservation_key(session, directory))?;
    Ok(row.map_or(0, |row| row.sums.reserved_bytes))
}

pub(crate) fn place(read: &dyn Read, directory: u64) -> Result<Option<PlaceValue>, ViewError> {
    super::walk::current_place(read, 0, directory)
}

pub(crate) fn entry(
    read: &dyn Read,
    directory: u64,
    name: &[u8],
) -> Result<Option<Weighed>, ViewError> {
    let key = keys::entry(0, directory, name);
    Ok(rows::current(read, Keyspace::Head, &key)?.map(|row| row.value))
}

/// Returns the row with the bytes and the lock of an entry.
pub(crate) fn whole(read: &dyn Read, named: Weighed) -> Result<Weighed, ViewError> {
    match named.linked {
        true => Ok(entry(read, named.inode, &[])?.unwrap_or_default()),
        false => Ok(named),
    }
}

/// Returns what an entry adds to the totals of its directory. `None` for a directory that is not counted completely.
pub(crate) fn weight(read: &dyn Read, named: Weighed) -> Result<Option<Totals>, ViewError> {
    let below = match named.is_directory() {
        true => exact(read, named.inode)?.map(|row| row.sums),
        false => Some(whole(read, named)?.of_file()),
    };
    Ok(below.map(|below| combine(below, of_entries(1), u64::wrapping_add)))
}

/// Returns a directory with totals, and the directories above it whose totals include its own. Those with rules are all
/// among them, because they have counted everything.
pub(crate) fn chain(
    read: &dyn Read,
    mut directory: u64,
) -> Result<Vec<(u64, TotalsValue)>, ViewError> {
    let (mut chain, mut next) = (Vec::new(), of(read, directory)?);
    while let Some(row) = next.take() {
        chain.push((directory, row));
        if let Some(place) = place(read, directory)?
            && !place.detached
            && chain.len() < DEPTH_MAX
        {
            directory = place.parent;
            next = of(read, directory)?.filter(|above| above.has_counted(&place.name));
        }
    }
    Ok(chain)
}

/// Returns the directories with rules at and above this one, which is `above` levels above the entry of interest.
pub(crate) fn ruled(
    read: &dyn Read,
    directory: u64,
    above: u32,
) -> Result<Vec<v1::RuledDirectory>, ViewError> {
    let levels = (above..).zip(chain(read, directory)?);
    let ruled = levels.filter(|(_, (_, row))| !row.rules.is_empty());
    let described = ruled.map(|(above, (inode, row))| v1::RuledDirectory {
        above,
        inode,
        rules: Some(row.rules),
        totals: Some(row.sums),
    });
    Ok(described.collect())
}
