//! Gives an entry a name in the other cluster, or first removes what is in the way: a missing directory, a cycle, or another
//! entry with that name.

use dfs_wire::v1::StreamPlace;
use dfs_wire::{Code, Refusal};

use super::Side;
use super::contents::winner_and_loser;
use super::end::place_of;
use super::hidden::looks_hidden;
use super::names::{Arrival, Decision, Placing};
use super::nodes::Node;
use super::rights::stay_apart;
use super::write::{Action, Write};
use crate::address::{Address, MAIN_TREE};
use crate::entry::Entry;
use crate::when::When;

/// Begins the suffix of a conflict name.
pub(super) const CONFLICT_MARK: &str = ".conflict-";
/// A conflict keeps this much of a name, so that the suffix fits.
const KEPT_NAME_BYTES: usize = 200;
/// The entries that are looked at in a directory that should be empty. With more, it stays in any case.
const LEFT_ENTRIES_MAX: u32 = 1024;

impl Decision<'_> {
    /// Returns whether a waiting change will rename or remove this inode.
    async fn will_move(&self, side: Side, inode: u64) -> Result<bool, Refusal> {
        Ok(Box::pin(self.end(side).backlog.waiting(inode))
            .await?
            .parts
            .names)
    }

    /// Returns `None` if the change is left to a later one.
    pub(super) async fn place(&mut self, mut placing: Placing) -> Result<Option<Write>, Refusal> {
        let (side, other) = (placing.own.side, placing.own.side.other());
        let to = loop {
            match self.same_place(side, &placing.place).await? {
                Some(to) => break to,
                None if placing.may_wait => return Ok(None),
                None => placing = Box::pin(self.directory_above(&placing)).await?,
            }
        };
        if let Arrival::Moved { partner, .. } = &placing.arrival
            && partner.is_directory()
            && let Some(between) = self.way_up(other, to.parent, partner.inode()).await?
        {
            return match placing.may_wait {
                true => Ok(None),
                false => Box::pin(self.break_cycle(&placing, partner, between))
                    .await
                    .map(Some),
            };
        }
        let Some(found) = self.end(other).entry_at(&to).await? else {
            if let Arrival::New(version) = &mut placing.arrival {
                Box::pin(self.give_to_bucket(version)).await?;
            }
            return Ok(Some(self.arrive(placing, to, None)));
        };
        let taken = self.node_of(other, found).await?;
        Box::pin(self.contest(placing, to, taken)).await
    }

    /// Returns the placing of the directory of an entry, which the other cluster does not have.
    async fn directory_above(&mut self, placing: &Placing) -> Result<Placing, Refusal> {
        let own = self.node(placing.own.side, placing.place.parent).await?;
        let version = self.present_version(&own).await?;
        let (Some(place), Some(version)) = (own.row.places.first().cloned(), version) else {
            let what = format!("cannot send inode {}", placing.own.inode());
            return Err(Refusal::new(
                Code::Busy,
                what,
                "its directory was not found",
            ));
        };
        self.attempt.is_conflict |= own.row.partner != 0;
        Ok(Placing {
            own,
            place,
            arrival: Arrival::New(Box::new(version)),
            may_wait: false,
            completes: false,
        })
    }

    /// Returns [`super::end::End::way_up`] in the state that was read.
    pub(super) async fn way_up(
        &self,
        side: Side,
        inode: u64,
        top: u64,
    ) -> Result<Option<Vec<Entry>>, Refusal> {
        let end = self.end(side);
        end.way_up(inode, top, end.seen_lsn()).await
    }

    /// The new directory of `partner` is below it. `between` is the way up from there.
    async fn break_cycle(
        &mut self,
        placing: &Placing,
        partner: &Node,
        mut between: Vec<Entry>,
    ) -> Result<Write, Refusal> {
        let (side, other) = (placing.own.side, partner.side);
        let mut is_earlier = between.is_empty();
        for entry in &between {
            is_earlier |= self.will_move(other, entry.inode).await?;
        }
        if is_earlier {
            return Box::pin(self.move_back(placing, partner)).await;
        }
        // A directory makes room, if possible one that a waiting change will move anyway.
        let mut chosen = between.len() - 1;
        for (index, entry) in between.iter().enumerate() {
            if self.is_moved_later(side, entry.inode).await? {
                chosen = index;
            }
        }
        let from = place_of(&between[chosen]);
        let node = self.node_of(other, between.swap_remove(chosen)).await?;
        let top = self.end(other).top_inode;
        Box::pin(self.move_aside(&node, from, top)).await
    }

    /// Takes the earlier of two moves back. If the old place is no longer free, the directory goes to the top.
    async fn move_back(&mut self, placing: &Placing, partner: &Node) -> Result<Write, Refusal> {
        let (own, side) = (&placing.own, placing.own.side);
        self.attempt.is_conflict = true;
        if let Some(old) = partner.row.places.first()
            && let Some(to) = self.same_place(partner.side, old).await?
            && self.end(side).entry_at(&to).await?.is_none()
            && self.way_up(side, to.parent, own.inode()).await?.is_none()
        {
            return Ok(Write {
                is_sent: true,
                ..Write::rename(own, placing.place.clone(), to)
            });
        }
        let top = self.end(side).top_inode;
        Box::pin(self.give_way(own, placing.place.clone(), top)).await
    }

    /// Decides about a name that another entry has in the receiving cluster.
    async fn contest(
        &mut self,
        mut placing: Placing,
        to: StreamPlace,
        mut taken: Node,
    ) -> Result<Option<Write>, Refusal> {
        let (side, waiting) = (placing.own.side, taken.waiting);
        self.attempt.has_rival |= waiting.latest_us.is_some();
        let rival = self.partner_inode(taken.side, taken.inode()).await?;
        let is_replaced = matches!(
            &placing.arrival,
            Arrival::Moved { from: Some(_), replaced, .. } if rival == Some(*replaced)
        );
        // An undo can give the name of a directory to a file in one record, but a rename cannot.
        if is_replaced && waiting.latest_us.is_none() && !taken.is_directory() {
            return Ok(Some(self.arrive(placing, to, Some(&taken))));
        }
        let is_moved_later = self.is_moved_later(side, taken.inode()).await?;
        // A version that is about to leave must not push another one out.
        let leaves_unchanged = is_moved_later && waiting.latest_us.is_none();
        if !placing.may_wait
            && !leaves_unchanged
            && let Some(write) = Box::pin(self.keep_both_versions(&placing.own, &taken)).await?
        {
            return Ok(Some(write));
        }
        if matches!(placing.arrival, Arrival::New(_))
            && !placing.may_wait
            && are_alike(&placing.own, &taken)
            && self.partner(taken.side, taken.inode()).await?.is_none()
            && let Some(names) = Box::pin(self.same_names(&placing.own, &taken)).await?
            && Box::pin(self.may_join(&placing.own, &taken)).await?
            && let is_copy = Box::pin(self.are_copies(&placing.own, &taken)).await?
            && (is_copy
                || !self.end(taken.side).sends()
                || !loser_has_names_outside(&placing.own, &taken))
        {
            placing.completes |= names.len() > 1;
            taken.row.places = names;
            return Box::pin(self.join(placing, taken, is_copy)).await;
        }
        Box::pin(self.separate(&placing, to, &taken)).await
    }

    /// Renames one of two entries that have the same name and cannot become one. `None`: a later change does that.
    async fn separate(
        &mut self,
        placing: &Placing,
        to: StreamPlace,
        taken: &Node,
    ) -> Result<Option<Write>, Refusal> {
        let (own, is_moved_by_receiver) = (&placing.own, taken.waiting.parts.names);
        let is_moved_by_sender =
            !is_moved_by_receiver && self.is_moved_later(own.side, taken.inode()).await?;
        // A move aside is not sent, so the lock of the partner does not matter for it.
        let cannot_move_aside = self.has_lock_in_force(taken);
        // S3 would make a second `.s3` while the first one is aside.
        let must_stay = cannot_move_aside || taken.entry.as_ref().is_some_and(looks_hidden);
        if placing.may_wait && (!is_moved_by_sender || must_stay) {
            return Ok(None);
        }
        Box::pin(self.check_ring(taken)).await?;
        if is_moved_by_sender {
            let parent = to.parent;
            return match cannot_move_aside {
                true => Box::pin(self.move_ahead(taken, to)).await,
                false => Box::pin(self.move_aside(taken, to, parent)).await,
            }
            .map(Some);
        }
        let own_gives_way = match is_moved_by_receiver {
            true => !Box::pin(self.wins_by_lock(own, taken)).await?,
            false => Box::pin(self.wins_by_lock(taken, own)).await?,
        };
        let (loser, from) = match own_gives_way {
            true => (own, placing.place.clone()),
            false => (taken, to),
        };
        Box::pin(self.check_partner_can_follow(loser)).await?;
        let parent = from.parent;
        Box::pin(self.give_way(loser, from, parent)).await.map(Some)
    }

    /// FS-F24: moves a locked version to the place that its partner has now, before the waiting change that would do so.
    async fn move_ahead(&mut self, version: &Node, from: StreamPlace) -> Result<Write, Refusal> {
        if !version.is_directory()
            && !self.moved_ahead.contains(&version.inode())
            && let Some(own) = self.partner(version.side, version.inode()).await?
            && let [place] = &own.row.places[..]
        {
            self.moved_ahead.push(version.inode());
            let placing = Placing {
                place: place.clone(),
                own,
                arrival: Arrival::Moved {
                    partner: Box::new(version.clone()),
                    from: Some(from.clone()),
                    replaced: 0,
                },
                may_wait: false,
                completes: false,
            };
            if let Some(write) = Box::pin(self.place(placing)).await? {
                return Ok(write);
            }
        }
        // This succeeds only if the lock has ended.
        let parent = from.parent;
        Box::pin(self.move_aside(version, from, parent)).await
    }

    /// Returns false if making one directory of two could open one of them.
    async fn may_join(&self, own: &Node, taken: &Node) -> Result<bool, Refusal> {
        Ok(Box::pin(self.are_hidden(own, taken)).await?
            || !(stay_apart(own, taken) || Box::pin(self.join_opens(own, taken)).await?))
    }

    /// Returns the names of `taken`, if they are those of `own`. The row in the target of a one-way stream may lack some.
    async fn same_names(
        &self,
        own: &Node,
        taken: &Node,
    ) -> Result<Option<Vec<StreamPlace>>, Refusal> {
        let known = &taken.row.places;
        if own.row.places.len() == 1 {
            return Ok((known.len() == 1).then(|| known.clone()));
        }
        let mut names = Vec::new();
        for place in &own.row.places {
            let Some(same) = self.same_place(own.side, place).await? else {
                return Ok(None);
            };
            let found = self.end(taken.side).entry_at(&same).await?;
            if found.is_none_or(|it| it.inode != taken.inode()) {
                return Ok(None);
            }
            names.push(same);
        }
        Ok(known.iter().all(|it| names.contains(it)).then_some(names))
    }

    /// Moves an entry out of a directory that is to be removed, if it is there only until a waiting change moves it.
    pub(super) async fn make_empty(&mut self, directory: &Node) -> Result<Option<Write>, Refusal> {
        let (side, end) = (directory.side, self.end(directory.side));
        if !directory.is_directory() || directory.entry.as_ref().is_some_and(|it| it.children == 0)
        {
            return Ok(None);
        }
        let (at, top) = (
            Address::below(MAIN_TREE, directory.inode(), "")?,
            end.top_inode,
        );
        let listed = end
            .fs
            .list_itself(&at, When::Lsn(end.seen_lsn()), b"", LEFT_ENTRIES_MAX);
        let entries = Box::pin(listed).await?.value.entries;
        for entry in entries {
            let is_staying = self.will_move(side, entry.inode).await?;
            if !is_staying && self.is_moved_later(side.other(), entry.inode).await? {
                let from = place_of(&entry);
                // A listing shows no locks.
                let entry = end.entry_at(&from).await?.unwrap_or(entry);
                let node = self.node_of(side, entry).await?;
                // A locked version cannot leave its key, not even for a while (FOLD-Q8), so its directory stays.
                if self.has_lock_in_force(&node) {
                    return Ok(None);
                }
                return Box::pin(self.move_aside(&node, from, top)).await.map(Some);
            }
        }
        Ok(None)
    }

    /// Returns whether a waiting change of `sender` will rename or remove this inode of the other cluster.
    async fn is_moved_later(&mut self, sender: Side, inode: u64) -> Result<bool, Refusal> {
        match self.partner_inode(sender.other(), inode).await? {
            Some(partner) => self.will_move(sender, partner).await,
            None => Ok(false),
        }
    }

    /// Renames an entry of the receiving cluster. The new name is not sent if it is only needed for a while.
    async fn move_aside(
        &mut self,
        node: &Node,
        from: StreamPlace,
        parent: u64,
    ) -> Result<Write, Refusal> {
        if !self.is_moved_later(node.side.other(), node.inode()).await? {
            return self.give_way(node, from, parent).await;
        }
        let to = self.free_name(node, &from, parent).await?;
        Ok(Write::rename(node, from, to))
    }

    /// FS-F21: keeps the partner of an object that has left the directory but still exists. It is unpaired from now on.
    pub(super) async fn keep_aside(
        &mut self,
        partner: &Node,
        from: StreamPlace,
    ) -> Result<Write, Refusal> {
        let (mut kept, parent) = (partner.clone(), from.parent);
        kept.row.partner = 0;
        self.give_way(&kept, from, parent).await
    }

    /// Gives an entry a name that shows the conflict. That is a change of its cluster, and is sent like any other.
    async fn give_way(
        &mut self,
        node: &Node,
        from: StreamPlace,
        parent: u64,
    ) -> Result<Write, Refusal> {
        self.attempt.is_conflict = true;
        let to = self.free_name(node, &from, parent).await?;
        Ok(Write {
            is_sent: true,
            ..Write::rename(node, from, to)
        })
    }

    /// Returns `NAME.conflict-INODE` in a directory, or the same with the next number that makes it free.
    async fn free_name(
        &self,
        node: &Node,
        from: &StreamPlace,
        parent: u64,
    ) -> Result<StreamPlace, Refusal> {
        let mut kept = from.name.len().min(KEPT_NAME_BYTES);
        if let Ok(text) = std::str::from_utf8(&from.name) {
            kept = text.floor_char_boundary(kept);
        }
        let mut number = node.inode();
        loop {
            let suffix = format!("{CONFLICT_MARK}{number}");
            let name = [&from.name[..kept], suffix.as_bytes()].concat().into();
            let place = StreamPlace { parent, name };
            if self.end(node.side).entry_at(&place).await?.is_none() {
                return Ok(place);
            }
            number += 1;
        }
    }

    /// `taken` is the file that a rename replaces.
    fn arrive(&self, placing: Placing, to: StreamPlace, taken: Option<&Node>) -> Write {
        let Placing { own, completes, .. } = placing;
        let (partner, from) = match placing.arrival {
            Arrival::New(version) => {
                let write = self.creation(own, to, *version);
                return Write { completes, ..write };
            }
            Arrival::Moved { partner, from, .. } => (partner, from),
        };
        let mut write = match from {
            Some(from) => Write::rename(&partner, from, to.clone()),
            None => {
                let old = partner.row.places.first().cloned().unwrap_or_default();
                let row = partner.row_after(None, Some(&to));
                Write::at(&partner, old, Action::Link { to: to.clone() }, row)
            }
        };
        if let Some(taken) = taken {
            write.rows.push(taken.row_after(Some(&to), None));
            write.replace(to, taken.inode());
        }
        write.rows.push(own.row);
        Write { completes, ..write }
    }
}

/// Returns whether other bytes would reach names outside the directory. A loser that had a partner is replaced instead.
fn loser_has_names_outside(own: &Node, taken: &Node) -> bool {
    let (_, loser) = winner_and_loser(own, taken);
    let Some(old) = &loser.entry else {
        return false;
    };
    let names = loser.row.places.len();
    old.is_file() && old.links as usize > names && (loser.row.partner == 0 || names > 1)
}

/// Returns whether two entries that were made under the same names are of a kind that can become one.
fn are_alike(one: &Node, other: &Node) -> bool {
    let (Some(first), Some(second)) = (&one.entry, &other.entry) else {
        return false;
    };
    (first.kind, first.special) == (second.kind, second.special)
        && first.link_target == second.link_target
}
