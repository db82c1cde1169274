//! Lets a new file take a name in the record in which the old one loses it, so that the name is never missing (FS-F17).

use std::time::Duration;

use dfs_wire::v1::StreamPlace;
use dfs_wire::{Code, Refusal, v1};

use super::backlog::Change;
use super::contents::Version;
use super::end::End;
use super::names::Decision;
use super::nodes::Node;
use super::write::{Action, Write};

/// After this time, a stream tries whether a cluster has been upgraded. That sends the bytes of one small file in vain.
const OLDER_FOR: Duration = Duration::from_mins(10);

impl End {
    /// Notes the refusal of a write that displaces a file. Only an older build says that the name exists (FOLD-V2).
    pub(super) fn note_undisplaced(&mut self, refusal: &Refusal) {
        if refusal.code() == Code::Exists {
            self.older_until = Some(self.fs.env().now() + OLDER_FOR);
        }
    }
}

impl Decision<'_> {
    /// Returns the write that removes the partner and makes the successor. `None`: each needs a record of its own.
    pub(super) async fn replacement(
        &self,
        own: &Node,
        partner: &Node,
        change: &Change,
    ) -> Result<Option<Write>, Refusal> {
        if let (None, [place]) = (&change.to, &partner.row.places[..])
            && own.entry.is_none()
            && let Some((successor, version)) = self.successor(partner, place, change).await?
        {
            let mut write = self.creation_over(partner, place, successor, version);
            write.rows.push(own.row.clone());
            return Ok(Some(write));
        }
        Ok(None)
    }

    /// Adds the successor to the rename of the partner. With versioning, a put moves the old object in this way.
    pub(super) async fn with_successor(
        &self,
        write: Write,
        partner: &Node,
        change: &Change,
    ) -> Result<Write, Refusal> {
        let (moved, end) = ((partner.side, partner.inode()), self.end(partner.side));
        let is_plain = write.renamed() == Some(moved) && write.completes && !write.is_sent;
        let may_displace = !self.attempt.locked.contains(&moved)
            && end.older_until.is_none_or(|it| it <= end.fs.env().now());
        let (Action::Rename { to }, true) = (&write.action, is_plain && may_displace) else {
            return Ok(write);
        };
        let Some((successor, version)) = self.successor(partner, &write.place, change).await?
        else {
            return Ok(Box::pin(self.refused_successor(change))
                .await?
                .unwrap_or(write));
        };
        let mut both = self.creation(successor, write.place.clone(), version);
        both.rows.extend(write.rows);
        both.displaced = Some(v1::StreamMove {
            from: write.expected.into_iter().next(),
            to: Some(to.clone()),
        });
        Ok(both)
    }

    /// Returns the write that makes a refused successor in the directory to which it has moved since. It comes before the
    /// rename, so the old file keeps its name if this is refused too.
    async fn refused_successor(&self, change: &Change) -> Result<Option<Write>, Refusal> {
        let side = self.sender;
        if let Some(freed) = &change.from
            && self.attempt.sends_present
            && let Some(successor) = self.unsent_successor(change).await?
            && let [place] = &successor.row.places[..]
            && place.parent != freed.parent
            && let Some(to) = self.same_place(side, place).await?
            && self.end(side.other()).entry_at(&to).await?.is_none()
            && let Some(version) = self.present_version(&successor).await?
            && self.can_replace_by(&version)
        {
            let write = self.creation(successor, to, version);
            return Ok(Some(Write {
                completes: false,
                ..write
            }));
        }
        Ok(None)
    }

    /// Returns the successor of a change that has one, unless the receiver has it already.
    async fn unsent_successor(&self, change: &Change) -> Result<Option<Node>, Refusal> {
        match self.partner(self.sender, change.successor).await? {
            Some(_) => Ok(None),
            None => self.node(self.sender, change.successor).await.map(Some),
        }
    }

    /// Returns the file that gets the name which the change has freed, if it can arrive when `partner` leaves `place`.
    async fn successor(
        &self,
        partner: &Node,
        place: &StreamPlace,
        change: &Change,
    ) -> Result<Option<(Node, Version)>, Refusal> {
        let side = self.sender;
        if let Some(freed) = &change.from
            && partner.waiting.latest_us.is_none()
            && !partner.is_directory()
            && self.same_place(side, freed).await?.as_ref() == Some(place)
            && let Some(successor) = self.unsent_successor(change).await?
            && (!self.attempt.sends_present || successor.row.places.contains(freed))
            && let Some(version) = self.version(&successor, Some(freed), change.lsn()).await?
            && self.can_replace_by(&version)
        {
            return Ok(Some((successor, version)));
        }
        Ok(None)
    }
}
