//! Finds the entries that an object lock keeps in their places, so that a conflict moves the other one (FS-F24).

use dfs_wire::Refusal;

use super::names::Decision;
use super::nodes::Node;
use super::objects::has_lock;

/// Says how certainly a lock refuses another key or id for an entry. Of two rivals, the lower one gives way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Locked {
    No,
    /// The file or its partner has a lock, whose retention may have passed.
    Perhaps,
    /// Its cluster has refused to move it. Only this shows that a directory has locked versions below it.
    Certainly,
}

impl Decision<'_> {
    pub(super) async fn locked(&self, node: &Node) -> Result<Locked, Refusal> {
        if self.attempt.locked.contains(&(node.side, node.inode())) {
            return Ok(Locked::Certainly);
        }
        let is_locked = |it: &Node| it.entry.as_ref().is_some_and(has_lock);
        // The partner would have to follow a move.
        let partner = Box::pin(self.partner(node.side, node.inode())).await?;
        Ok(
            match is_locked(node) || partner.as_ref().is_some_and(is_locked) {
                true => Locked::Perhaps,
                false => Locked::No,
            },
        )
    }

    /// Returns whether `rival` is to give way in place of `loser`. A one-way stream never changes its source.
    pub(super) async fn wins_by_lock(&self, loser: &Node, rival: &Node) -> Result<bool, Refusal> {
        Ok(self.end(rival.side.other()).sends()
            && Box::pin(self.locked(loser)).await? > Box::pin(self.locked(rival)).await?)
    }
}
