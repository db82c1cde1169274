//! Assigns the ids of inodes, sessions and groups. They are counted together, and none is used twice.
use crate::state::{ROOT_INODE, largest_id};
use crate::view::{Read, ViewError};
use dfs_wire::CONTROL_SHARD;
use dfs_wire::shards::id_base;

/// Assigns ids. Before a new owner plans, it has folded every id that earlier owners assigned and that took effect
/// (FOLD-T2). So it never repeats an id if it continues above the largest folded one. Ids of void frames may be
/// assigned again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ids {
    next: u64,
    step: u64,
}

impl Ids {
    /// Continues the ids of a shard for an owner that has folded its own `TermStarted`.
    pub fn resume(folded: &dyn Read, shard: u64) -> Result<Ids, ViewError> {
        Ok(Ids {
            next: largest_id(folded, shard)?.max(id_base(shard) + ROOT_INODE) + 1,
            step: 1,
        })
    }

    pub fn allocate(&mut self) -> u64 {
        self.next += self.step;
        self.next - self.step
    }

    /// Continues above all folded ids with those that no other primary assigns. `place` is that of the own shard among
    /// `shards` in the map.
    pub(crate) fn interleave(
        &mut self,
        folded: &dyn Read,
        place: usize,
        shards: usize,
    ) -> Result<(), ViewError> {
        let (place, step) = (place as u64, shards as u64);
        let least = self.next.max(largest_id(folded, CONTROL_SHARD)? + 1);
        (self.next, self.step) = (least + (place + step - least % step) % step, step);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::Ids;
    use crate::alone::{Alone, make};
    use crate::state::entries;
    use dfs_wire::CONTROL_SHARD;
    use dfs_wire::shards::shard_of_id;

    #[test]
    fn each_shard_continues_its_own_ids() {
        let mut alone = Alone::new();
        alone.act(make("a")).unwrap();
        let of_first = alone.ids.clone();
        let before = entries(alone.snapshot()).unwrap();
        alone.ids = Ids::resume(alone.snapshot(), 1).unwrap();
        alone.act(make("b")).unwrap();
        assert_eq!(shard_of_id(alone.stat("a").unwrap().inode), CONTROL_SHARD);
        assert_eq!(shard_of_id(alone.stat("b").unwrap().inode), 1);
        let resumed = |shard| Ids::resume(alone.snapshot(), shard).unwrap();
        assert_eq!(resumed(CONTROL_SHARD), of_first);
        assert_eq!(resumed(1), alone.ids);
        assert_eq!(entries(alone.snapshot()).unwrap(), before + 1);
    }
}
