//! Finds the entries that an object lock keeps in their places, so that a conflict moves the other one (FS-F24).

use dfs_wire::objects::version_text;
use dfs_wire::v1::StateCause;
use dfs_wire::{Code, Refusal};

use super::explain::with_side;
use super::names::Decision;
use super::nodes::Node;
use super::objects::{lock_of, object_of};

/// Says how certainly a lock refuses a move that both clusters have to make. Of two rivals, the lower one gives way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Locked {
    No,
    /// The retention of the file or its partner has passed by the clock of this machine. Its cluster may disagree.
    Perhaps,
    Certainly,
}

impl Decision<'_> {
    /// Returns whether a lock keeps an entry from moving in its own cluster. For a directory with locked versions below
    /// it, only a refusal shows that.
    pub(super) fn has_lock_in_force(&self, node: &Node) -> bool {
        let now_us = self.end(node.side).fs.env().wall_us();
        let lock = node.entry.as_ref().and_then(lock_of).unwrap_or_default();
        lock.is_in_force(now_us) || self.attempt.locked.contains(&(node.side, node.inode()))
    }

    async fn locked(&self, node: &Node) -> Result<Locked, Refusal> {
        let partner = Box::pin(self.partner(node.side, node.inode())).await?;
        let of = |it: &Node| match it.entry.as_ref().and_then(lock_of) {
            _ if self.has_lock_in_force(it) => Locked::Certainly,
            Some(_) => Locked::Perhaps,
            None => Locked::No,
        };
        Ok(of(node).max(partner.as_ref().map_or(Locked::No, of)))
    }

    /// Returns whether `rival` is to give way in place of `loser`. A one-way stream never changes its source.
    pub(super) async fn wins_by_lock(&self, loser: &Node, rival: &Node) -> Result<bool, Refusal> {
        Ok(self.end(rival.side.other()).sends()
            && Box::pin(self.locked(loser)).await? > Box::pin(self.locked(rival)).await?)
    }

    /// Refuses a conflict name that the partner could not take. The clusters would have the version under different keys.
    pub(super) async fn check_partner_can_follow(&self, loser: &Node) -> Result<(), Refusal> {
        if self.end(loser.side).sends()
            && let Some(partner) = Box::pin(self.partner(loser.side, loser.inode())).await?
            && self.has_lock_in_force(&partner)
            && let (Some(entry), Some(place)) = (&partner.entry, partner.row.places.first())
        {
            let path = Box::pin(self.stream.path_to(partner.side, place)).await;
            let version = version_text(object_of(entry).map_or(0, |it| it.version));
            let why = format!(
                "it is locked, and so is the entry that competes for its key; its version id is {version}"
            );
            let advice = "`aws s3api head-object` shows the lock of an object. Wait until its retention has passed, \
                          or ask the owner of the bucket to end its legal hold or its retention in governance mode";
            let refusal = Refusal::new(Code::Denied, format!("cannot rename {path}"), why);
            let refusal = refusal.because(StateCause::ObjectLocked).advice(advice);
            return Err(with_side(refusal, partner.side));
        }
        Ok(())
    }
}
