//! Says which shard answers a request, and which ids a shard assigns (FOLD-L4).
use crate::CONTROL_SHARD;
use crate::v1::{self, mutate, request};

/// The bits of an id that its shard counts. At a million ids a second they last for more than eight years.
const COUNTED_BITS: u32 = 48;
/// Keeps the highest bit of every id free. The mount uses it for the past.
const SHARDS_MAX: u64 = 1 << (63 - COUNTED_BITS);

/// The map of the shards of a cluster. It has one entry, because the namespace is not divided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardMap {
    namespace: u64,
}

impl ShardMap {
    /// The map of every cluster: the shard that has CONTROL also has the whole namespace.
    pub const SINGLE: ShardMap = ShardMap {
        namespace: CONTROL_SHARD,
    };

    /// Returns the shard that has the entries.
    pub const fn of_namespace(self) -> u64 {
        self.namespace
    }

    /// Returns the shard that answers the request.
    pub fn shard_of(self, op: &request::Op) -> u64 {
        use request::Op;
        match op {
            Op::Mutate(mutate) | Op::Plan(mutate) if mutate.is_for_control() => CONTROL_SHARD,
            Op::OpenSession(_)
            | Op::KeepSession(_)
            | Op::CloseSession(_)
            | Op::Place(_)
            | Op::ConfirmTime(_)
            | Op::ForgetHistory(_)
            | Op::SignLog(_)
            | Op::Access(_) => CONTROL_SHARD,
            _ => self.namespace,
        }
    }
}

impl v1::Mutate {
    /// Returns whether the request changes settings, users, pins or jobs. They belong to the whole cluster.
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
            )
        )
    }
}

/// Returns the number at which the ids of a shard begin. The ids of two shards never meet.
pub const fn id_base(shard: u64) -> u64 {
    assert!(shard < SHARDS_MAX);
    shard << COUNTED_BITS
}

/// Returns the shard that has assigned an id.
pub const fn shard_of_id(id: u64) -> u64 {
    id >> COUNTED_BITS
}

#[cfg(test)]
mod tests {
    use super::{ShardMap, id_base, shard_of_id};
    use crate::CONTROL_SHARD;
    use crate::v1::request::Op;
    use crate::v1::{self, mutate};

    fn change(op: mutate::Op) -> Op {
        Op::Mutate(Box::new(v1::Mutate {
            op: Some(op),
            ..v1::Mutate::default()
        }))
    }

    #[test]
    fn only_requests_for_entries_follow_the_namespace() {
        let map = ShardMap { namespace: 1 };
        let remove = change(mutate::Op::Remove(v1::Remove::default()));
        assert_eq!(map.shard_of(&remove), 1);
        assert_eq!(ShardMap::SINGLE.shard_of(&remove), CONTROL_SHARD);
        for op in [
            change(mutate::Op::SetSettings(v1::SetSettings::default())),
            Op::OpenSession(v1::OpenSession::default()),
            Op::Place(v1::Place::default()),
        ] {
            assert_eq!(map.shard_of(&op), CONTROL_SHARD, "{op:?}");
        }
    }

    #[test]
    fn an_id_names_its_shard() {
        assert_eq!(id_base(CONTROL_SHARD), 0);
        assert_eq!(shard_of_id(id_base(1) - 1), CONTROL_SHARD);
        assert_eq!(shard_of_id(id_base(1)), 1);
    }
}
