//! The map of shards, the paths that a change needs, and the ids that a materializer assigns (FOLD-L1, FOLD-L2).

use std::cmp::Ordering;

use bytes::Bytes;

use crate::CONTROL_SHARD;
use crate::v1::{self, change_object, change_pin, change_rules, mutate, put_object, view};

/// The most shards of a cluster. Each needs a materializer of its own to be of use.
pub const SHARDS_MAX: u64 = 32;
/// The longest path at which a shard can begin. Each lock of a shard writes the whole map again.
pub const FIRST_PATH_BYTES_MAX: usize = 1024;
/// The most leases for reads. Each change is compared with all of them.
pub const READ_LEASES_MAX: usize = 16;
/// A replica uses a lease for this long after it has asked for the end of the log (FOLD-L10).
pub const READ_LEASE_US: u64 = 100_000;
/// The bits of an id that its shard counts. At a million ids a second they last for more than eight years.
const COUNTED_BITS: u32 = 48;
/// Keeps the highest bit of every id free. The mount uses it for the past.
const ID_RANGES: u64 = 1 << (63 - COUNTED_BITS);

/// A set of ids of shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardSet(u32);

impl ShardSet {
    pub const ALL: ShardSet = ShardSet(u32::MAX);
    pub const CONTROL: ShardSet = ShardSet::of(CONTROL_SHARD);

    /// Returns the empty set for an id that no shard can have.
    pub const fn of(shard: u64) -> ShardSet {
        ShardSet(if shard < SHARDS_MAX { 1 << shard } else { 0 })
    }

    pub fn with(self, other: ShardSet) -> ShardSet {
        ShardSet(self.0 | other.0)
    }

    pub fn without(self, other: ShardSet) -> ShardSet {
        ShardSet(self.0 & !other.0)
    }

    pub fn within(self, other: ShardSet) -> ShardSet {
        ShardSet(self.0 & other.0)
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn has(self, shard: u64) -> bool {
        !self.within(ShardSet::of(shard)).is_empty()
    }

    /// Returns the shard, if the set has exactly one.
    pub fn only(self) -> Option<u64> {
        let shard = u64::from(self.0.trailing_zeros());
        self.0.is_power_of_two().then_some(shard)
    }

    pub fn ids(self) -> Vec<u64> {
        (0..SHARDS_MAX).filter(|shard| self.has(*shard)).collect()
    }
}

impl FromIterator<u64> for ShardSet {
    fn from_iter<I: IntoIterator<Item = u64>>(ids: I) -> ShardSet {
        let sets = ids.into_iter().map(ShardSet::of);
        sets.fold(ShardSet::default(), ShardSet::with)
    }
}

/// Returns the names of a path.
pub fn names(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    let parts = path.split(|byte| *byte == b'/');
    parts.filter(|name| !name.is_empty())
}

/// Compares paths name by name. So everything below a directory follows it without a gap.
pub fn compare(one: &[u8], other: &[u8]) -> Ordering {
    names(one).cmp(names(other))
}

fn is_at_or_below(path: &[u8], directory: &[u8]) -> bool {
    let mut rest = names(path);
    names(directory).all(|name| rest.next() == Some(name))
}

/// Returns whether the paths are equal, or one is below the other.
pub fn overlap(one: &[u8], other: &[u8]) -> bool {
    names(one).zip(names(other)).all(|(a, b)| a == b)
}

impl v1::ShardMap {
    /// Returns the map of a cluster that was never split.
    pub fn undivided() -> v1::ShardMap {
        v1::ShardMap {
            shards: vec![v1::Shard::default()],
            ..v1::ShardMap::default()
        }
    }

    pub fn shard(&self, id: u64) -> Option<&v1::Shard> {
        self.shards.iter().find(|shard| shard.id == id)
    }

    /// Returns the place in `shards` of the shard that has this path.
    pub fn place_of(&self, path: &[u8]) -> usize {
        let has_begun = |shard: &v1::Shard| compare(&shard.first_path, path).is_le();
        self.shards.partition_point(has_begun).saturating_sub(1)
    }

    /// Returns the shards that have this path, or a path below it.
    pub fn covering(&self, path: &[u8]) -> ShardSet {
        let mut from_here = self.shards.iter().skip(self.place_of(path));
        let first = from_here.next();
        let below = from_here.take_while(|shard| is_at_or_below(&shard.first_path, path));
        first.into_iter().chain(below).map(|it| it.id).collect()
    }

    /// Returns whether replicas may answer reads of this path under a lease.
    pub fn is_leased(&self, path: &[u8]) -> bool {
        let mut all = self.read_leases.iter();
        all.any(|it| it.state() == v1::ReadLeaseState::Held && is_at_or_below(path, &it.path))
    }

    /// Returns the shards for which the primary of the cluster may not plan.
    pub fn unlocked(&self) -> ShardSet {
        let unlocked = self.shards.iter().filter(|it| it.unlocked_lsn != 0);
        unlocked.map(|shard| shard.id).collect()
    }
}

impl v1::ReadLease {
    pub fn state_word(&self) -> &'static str {
        match self.state() {
            v1::ReadLeaseState::Paused => "paused",
            v1::ReadLeaseState::Held => "held",
            v1::ReadLeaseState::Ending => "ending",
        }
    }
}

impl v1::ShardList {
    /// Returns the primary of a shard, unless the primary of the cluster plans for it in place of one.
    pub fn primary(&self, shard: u64) -> Option<&v1::ShardPrimary> {
        self.primaries.iter().find(|it| it.shard == shard)
    }
}

impl v1::MaterializerStatusAnswer {
    /// Returns the shard that this materializer leads, unless that is shard 0.
    pub fn other_shard(&self) -> Option<u64> {
        let own = self.shards.iter().find(|it| it.node_id == self.node_id);
        own.map(|it| it.shard).filter(|id| *id != CONTROL_SHARD)
    }
}

/// The part of the state that a change reads and writes, as far as its request shows it (FOLD-L2).
#[derive(Clone, Debug, PartialEq)]
pub enum Scope {
    /// These paths, and everything below them.
    Paths(Vec<v1::Path>),
    /// The same, and state that only the primary of the cluster changes.
    WithControl(Vec<v1::Path>),
    Everything,
}

impl v1::Mutate {
    /// Returns whether the request changes settings, users, pins, jobs or shards. They belong to the whole cluster.
    pub fn is_for_control(&self) -> bool {
        use mutate::Op;
        matches!(
            self.op,
            Some(
                Op::SetSettings(_)
                    | Op::ChangeAccess(_)
                    | Op::ChangePin(_)
                    | Op::Convert(_)
                    | Op::ConvertCold(_)
                    | Op::Merge(_)
                    | Op::CancelJob(_)
                    | Op::ChangeShards(_)
            )
        )
    }

    /// [`Scope::Everything`] is always correct, so it is the scope of every operation that is not listed here.
    pub fn scope(&self) -> Scope {
        match (self.scope_of_operation(), &self.stream) {
            // FOLD-V2: a step of a stream also moves a pin, and checks entries, even if it changes no file.
            (Scope::Paths(mut paths) | Scope::WithControl(mut paths), Some(step)) => {
                let places = step.expected.iter().filter_map(|it| it.place.as_ref());
                let aside = step.displaced.iter().filter_map(|it| it.to.as_ref());
                paths.extend(places.chain(aside).map(v1::StreamPlace::to_path));
                Scope::WithControl(paths)
            }
            (scope, _) => scope,
        }
    }

    fn scope_of_operation(&self) -> Scope {
        use mutate::Op;
        let Some(op) = &self.op else {
            return Scope::Everything;
        };
        match op {
            Op::MakeDirectory(op) => paths([&op.path]),
            Op::Commit(op) => paths([&op.path]),
            Op::MakeSymlink(op) => paths([&op.path]),
            Op::MakeSpecial(op) => paths([&op.path]),
            Op::MakeHeld(op) => paths([&op.path]),
            Op::MakeUnnamed(op) => paths([&op.path]),
            Op::Remove(op) => paths([&op.path]),
            Op::SetAttr(op) => paths([&op.path]),
            Op::SetTimes(op) => paths([&op.path]),
            Op::SetXattr(op) => paths([&op.path]),
            Op::SetAcl(op) => paths([&op.path]),
            Op::Append(op) => paths([&op.path]),
            Op::Truncate(op) => paths([&op.path]),
            Op::Splice(op) => paths([&op.path]),
            Op::WriteRanges(op) => paths([&op.path]),
            Op::Hold(op) => paths([&op.path]),
            Op::Rename(op) => paths([&op.from, &op.to]),
            Op::Link(op) => paths([&op.to, &op.from]),
            Op::Exchange(op) => paths([&op.first, &op.second]),
            Op::CopyRange(op) => paths([&op.to, &op.from]),
            Op::Copy(op) => match op.from_view.and_then(|it| it.view) {
                None | Some(view::View::Linearizable(_)) => paths([&op.to, &op.from]),
                // FOLD-K9: it must share the lane of the records that remove garbage.
                Some(_) => Scope::WithControl(vec![op.to.clone().unwrap_or_default()]),
            },
            // An unlock has no path, so the shard that has planned the lock is not known.
            Op::SetLock(op) if op.lock.unwrap_or_default().mode() != v1::LockMode::None => {
                paths([&op.path])
            }
            Op::ChangeObject(op) => of_object(op),
            Op::ChangeRules(op) => of_rules(op),
            Op::ChangePin(op) if !matches!(op.change, Some(change_pin::Change::Create(_))) => {
                Scope::WithControl(Vec::new())
            }
            Op::Release(_) | Op::CancelJob(_) => Scope::WithControl(Vec::new()),
            _ => Scope::Everything,
        }
    }
}

fn paths<const N: usize>(all: [&Option<v1::Path>; N]) -> Scope {
    Scope::Paths(all.map(|path| path.clone().unwrap_or_default()).into())
}

/// A change of a key may change any directory on its path, and the hidden directory of its bucket.
fn of_object(op: &v1::ChangeObject) -> Scope {
    let mut buckets = vec![op.bucket.clone().unwrap_or_default()];
    if let Some(change_object::Change::Put(put)) = &op.change
        && let Some(put_object::Source::CopyOf(source)) = &put.source
    {
        buckets.push(v1::Path {
            path: source.bucket.clone(),
            ..v1::Path::default()
        });
    }
    Scope::Paths(buckets)
}

fn of_rules(op: &v1::ChangeRules) -> Scope {
    match op.change {
        Some(change_rules::Change::Reserve(_)) => paths([&op.path]),
        Some(change_rules::Change::Release(directory)) => Scope::Paths(vec![v1::Path {
            tree: 0,
            base_inode: directory,
            path: Bytes::new(),
        }]),
        _ => Scope::Everything,
    }
}

/// Returns the number at which the ids of a shard with its own replicas begin. The ids of two such shards never meet.
pub const fn id_base(shard: u64) -> u64 {
    assert!(shard < ID_RANGES);
    shard << COUNTED_BITS
}

/// Returns the shard in whose range an id lies.
pub const fn shard_of_id(id: u64) -> u64 {
    id >> COUNTED_BITS
}

#[cfg(test)]
mod tests {
    use super::{ShardSet, id_base, shard_of_id};
    use crate::{CONTROL_SHARD, v1};

    #[test]
    fn a_path_needs_every_shard_that_begins_below_it() {
        let first_paths = [(0, ""), (3, "a/m"), (1, "b"), (2, "b/x/y")];
        let shards = first_paths.map(|(id, path)| v1::Shard {
            id,
            first_path: path.into(),
            ..v1::Shard::default()
        });
        let map = v1::ShardMap {
            shards: shards.into(),
            ..v1::ShardMap::default()
        };
        let cases: [(&str, &[u64]); 10] = [
            ("/", &[0, 1, 2, 3]),
            ("/a", &[0, 3]),
            ("/a/l/z", &[0]),
            ("//a//m/", &[3]),
            // A dash comes before a slash, but all of /a comes before this name.
            ("/a-b", &[3]),
            ("/b", &[1, 2]),
            ("/b/w", &[1]),
            ("/b/x", &[1, 2]),
            ("/b/x/y", &[2]),
            ("/c", &[2]),
        ];
        for (path, ids) in cases {
            assert_eq!(map.covering(path.as_bytes()).ids(), ids, "{path}");
        }
    }

    #[test]
    fn a_set_ignores_ids_that_no_shard_can_have() {
        let set: ShardSet = [31, 32, u64::MAX].into_iter().collect();
        assert_eq!(set.only(), Some(31));
        assert_eq!(set.with(ShardSet::CONTROL).only(), None);
        assert_eq!(ShardSet::default().only(), None);
    }

    #[test]
    fn an_id_names_its_shard() {
        assert_eq!(id_base(CONTROL_SHARD), 0);
        assert_eq!(shard_of_id(id_base(1) - 1), CONTROL_SHARD);
        assert_eq!(shard_of_id(id_base(1)), 1);
    }
}
