//! Decides the next write for a change, and gives entries their names.
//!
//! A change that a later one of the same cluster will cover is applied only if nothing is in its way. The last change of
//! the names of an entry must make all of them equal (FS-F10).

use dfs_wire::Refusal;
use dfs_wire::v1::StreamPlace;

use super::backlog::{Change, Parts, Route};
use super::contents::Version;
use super::end::End;
use super::nodes::{NAMES_MAX, Node};
use super::objects::object_of;
use super::write::{Action, Write};
use super::{Attempt, Side, Stream};

/// A file with this many names gets no link that would only be removed again, because each change looks up all names.
const FEW_NAMES: usize = 8;

/// An entry that is to get a name in the other cluster.
pub(super) struct Placing {
    /// The entry and that name in the cluster that sends it.
    pub(super) own: Node,
    pub(super) place: StreamPlace,
    pub(super) arrival: Arrival,
    /// A later change covers this one.
    pub(super) may_wait: bool,
    /// This name completes the change.
    pub(super) completes: bool,
}

/// How an entry gets a name.
pub(super) enum Arrival {
    New(Box<Version>),
    /// Without `from`, the partner gets a further name. `replaced` is as in [`Change`].
    Moved {
        partner: Box<Node>,
        from: Option<StreamPlace>,
        replaced: u64,
    },
}

/// A name that the partner loses, and one of the sender that it gets.
struct Difference {
    from: Option<StreamPlace>,
    to: Option<StreamPlace>,
    is_last: bool,
}

/// Finds the next write for one change. It only reads, so several can run at the same time.
pub(super) struct Decision<'a> {
    pub(super) stream: &'a Stream,
    pub(super) sender: Side,
    /// The offset of the change in the backlog of the sender.
    pub(super) change_at: u64,
    /// The clusters that the change has passed before the sender.
    pub(super) via: &'a [u64],
    pub(super) is_in_run: bool,
    /// Locked versions that `move_ahead` has already tried. This ends a cycle.
    pub(super) moved_ahead: Vec<u64>,
    pub(super) attempt: Attempt,
}

impl Stream {
    /// Returns the write, and the attempt with what the decision has met. No earlier change of the same entry may wait.
    /// `run` has the earlier changes of its run; `None` if it is delivered alone.
    pub(super) async fn decide(
        &self,
        sender: Side,
        change: &Change,
        run: Option<&[Change]>,
    ) -> Result<(Write, Attempt), Refusal> {
        let before = run.unwrap_or_default();
        let mut decision = Decision {
            stream: self,
            sender,
            change_at: change.at,
            via: &change.via,
            is_in_run: run.is_some(),
            moved_ahead: Vec::new(),
            attempt: self.attempt.clone(),
        };
        let write = Box::pin(decision.next_write(change, before)).await?;
        let write = Box::pin(decision.keeping_closed(write, before.is_empty())).await?;
        Ok((write, decision.attempt))
    }
}

impl<'a> Decision<'a> {
    pub(super) fn end(&self, side: Side) -> &'a End {
        self.stream.end(side)
    }

    async fn next_write(&mut self, change: &Change, before: &[Change]) -> Result<Write, Refusal> {
        let (side, is_sent) = (self.sender, change.route == Route::Sent);
        self.attempt.is_conflict |= change.hidden_key.is_some();
        if change.has_no_parts() {
            return Box::pin(self.object_alone(change)).await;
        }
        if !is_sent && self.row(side, change.inode).await?.step == 0 {
            return Ok(Write::note(side, Vec::new()));
        }
        let own = self.node(side, change.inode).await?;
        if !is_sent {
            return Ok(passed(&own, change, side));
        }
        let pass = || passed(&own, change, side.other());
        let Some(mut partner) = self.partner(side, change.inode).await? else {
            let write = Box::pin(self.bring(&own, change)).await?;
            return Ok(write.unwrap_or_else(pass));
        };
        // The run may have emptied a directory by then. If it has not, the cluster refuses the removal.
        if let Some(entry) = &mut partner.entry
            && entry.children == removals_from(change.inode, before)
        {
            entry.children = 0;
        }
        let has_successor = change.successor != 0;
        if has_successor
            && let Some(write) = Box::pin(self.replacement(&own, &partner, change)).await?
        {
            return Ok(write);
        }
        if let Some(write) = Box::pin(self.names(&own, &partner, change)).await? {
            return match has_successor {
                true => Box::pin(self.with_successor(write, &partner, change)).await,
                false => Ok(write),
            };
        }
        // The removal of this file will lose. Its last writes must not replace bytes that only the partner has.
        if own.entry.is_none() && partner.waiting.latest_us.is_some() && partner.has_passed_bytes()
        {
            return Ok(pass());
        }
        let write = Box::pin(self.contents(&own, &partner, change)).await?;
        Ok(self.with_object(write.unwrap_or_else(pass), &own, &partner, change))
    }

    /// Returns the write for a change without parts, such as new tags. It does not bring a removed entry back.
    async fn object_alone(&mut self, change: &Change) -> Result<Write, Refusal> {
        let (side, inode) = (self.sender, change.inode);
        let write = Write::note(side.other(), Vec::new());
        if change.route == Route::Sent
            && let Some(partner) = self.partner(side, inode).await?
        {
            let own = self.node(side, inode).await?;
            return Ok(self.with_object(write, &own, &partner, change));
        }
        Ok(write)
    }

    /// Makes the entry in the other cluster, which has never had it or has removed it.
    async fn bring(&mut self, own: &Node, change: &Change) -> Result<Option<Write>, Refusal> {
        let may_wait = own.later.parts.names;
        let is_creation = change.parts == Parts::ALL;
        let present = own.row.places.first();
        let place = match may_wait {
            false => present,
            true if !is_creation => None,
            // An entry that still exists is not left out: the next change may remove the file that it is to replace.
            true if self.attempt.sends_present && Box::pin(self.is_free(present)).await? => present,
            true => change.to.as_ref(),
        };
        let Some(place) = place.cloned() else {
            return Ok(None);
        };
        let Some(version) = self.version(own, change.to.as_ref(), change.lsn()).await? else {
            return Ok(None);
        };
        self.attempt.is_conflict |= own.row.partner != 0 && !is_creation;
        let placing = Placing {
            own: own.clone(),
            place,
            arrival: Arrival::New(Box::new(version)),
            may_wait,
            completes: may_wait || own.row.places.len() == 1,
        };
        Box::pin(self.place(placing)).await
    }

    /// Returns false if the other cluster has an entry with this name of the sender, or lacks its directory.
    async fn is_free(&self, place: Option<&StreamPlace>) -> Result<bool, Refusal> {
        let Some(place) = place else {
            return Ok(true);
        };
        match self.same_place(self.sender, place).await? {
            Some(same) => Ok(self
                .end(self.sender.other())
                .entry_at(&same)
                .await?
                .is_none()),
            None => Ok(false),
        }
    }

    /// Returns `None` if the names need no write now.
    async fn names(
        &mut self,
        own: &Node,
        partner: &Node,
        change: &Change,
    ) -> Result<Option<Write>, Refusal> {
        self.attempt.has_rival |= partner.waiting.latest_us.is_some();
        if partner.waiting.parts.names {
            self.attempt.is_conflict |= change.parts == Parts::NAMES;
            return Ok(None);
        }
        let may_wait = own.later.parts.names;
        let difference = match may_wait {
            true if self.attempt.sends_present => None,
            true => self.single_step(own, partner, change).await?,
            false => self.first_difference(own, partner).await?,
        };
        let Some(Difference { from, to, is_last }) = difference else {
            return Ok(None);
        };
        let completes = is_last && change.parts == Parts::NAMES;
        let Some(place) = to else {
            if let Some(write) = Box::pin(self.make_empty(partner)).await? {
                return Ok(Some(write));
            }
            let is_kept = change.hidden_key.is_some() && !may_wait && partner.row.places.len() == 1;
            let write = match from {
                Some(from) if is_kept => Some(Box::pin(self.keep_aside(partner, from)).await?),
                from => from.and_then(|from| self.removal(own, partner, from, may_wait)),
            };
            return Ok(write.map(|mut write| {
                write.rows.push(own.row.clone());
                // An entry that stays has a waiting change of its own.
                write.completes = completes || write.is_sent;
                write
            }));
        };
        let placing = Placing {
            own: own.clone(),
            place,
            arrival: Arrival::Moved {
                partner: Box::new(partner.clone()),
                from,
                replaced: change.replaced,
            },
            may_wait,
            completes,
        };
        Box::pin(self.place(placing)).await
    }

    /// Returns the step that the change itself has made, if the partner can make it too.
    async fn single_step(
        &mut self,
        own: &Node,
        partner: &Node,
        change: &Change,
    ) -> Result<Option<Difference>, Refusal> {
        let had = &partner.row.places;
        if !change.parts.names || (change.from.is_none() && !change.is_link) {
            return Ok(None);
        }
        if change.is_link && Box::pin(self.skips_link(own, had, change)).await? {
            return Ok(None);
        }
        if let Some(to) = &change.to
            && (self.same_place(own.side, to).await?).is_some_and(|it| had.contains(&it))
        {
            return Ok(None);
        }
        let mut from = None;
        if let Some(lost) = &change.from {
            from = match (self.same_place(own.side, lost).await?, &had[..]) {
                (Some(same), _) if had.contains(&same) => Some(same),
                // It was moved aside, or an earlier rename has waited.
                (_, [only]) if change.to.is_some() => Some(only.clone()),
                _ => return Ok(None),
            };
        }
        Ok(Some(Difference {
            from,
            to: change.to.clone(),
            is_last: true,
        }))
    }

    /// Returns whether a link is left to a later change. `had` are the names of the partner.
    async fn skips_link(
        &self,
        own: &Node,
        had: &[StreamPlace],
        link: &Change,
    ) -> Result<bool, Refusal> {
        let names = &own.row.places;
        // With one more name, the stream could not even send the later removals.
        if had.len() >= NAMES_MAX {
            return Ok(true);
        }
        let stays = names.len() > had.len() || names.iter().any(|it| Some(it) == link.to.as_ref());
        if stays || had.len() < FEW_NAMES {
            return Ok(false);
        }
        // Without the link, the partner must still keep a name.
        for name in names {
            if (self.same_place(own.side, name).await?).is_some_and(|it| had.contains(&it)) {
                return Ok(true);
            }
        }
        Ok(names.is_empty())
    }

    async fn first_difference(
        &mut self,
        own: &Node,
        partner: &Node,
    ) -> Result<Option<Difference>, Refusal> {
        let (mut surplus, mut missing) = (partner.row.places.clone(), Vec::new());
        for place in &own.row.places {
            let same = self.same_place(own.side, place).await?;
            match surplus.iter().position(|it| Some(it) == same.as_ref()) {
                Some(found) => drop(surplus.remove(found)),
                None => missing.push(place.clone()),
            }
        }
        let steps = surplus.len().max(missing.len());
        Ok((steps > 0).then(|| Difference {
            from: surplus.pop(),
            to: missing.pop(),
            is_last: steps == 1,
        }))
    }

    /// A removal loses against every change that it did not know: the sender then gets the entry back.
    fn removal(
        &mut self,
        own: &Node,
        partner: &Node,
        from: StreamPlace,
        may_wait: bool,
    ) -> Option<Write> {
        let entry = partner.entry.as_ref()?;
        if partner.row.places.len() == 1 && partner.waiting.latest_us.is_some() {
            self.attempt.is_conflict = true;
            return None;
        }
        // The bytes of the partner have lost against a version that was then left out, because it was refused or unreadable.
        let is_last_version = entry.is_file()
            && partner.row.places.len() == 1
            && partner.has_passed_bytes()
            && own.has_passed_bytes()
            && self.end(partner.side).sends();
        if is_last_version || (entry.is_directory() && entry.children > 0) {
            self.attempt.is_conflict = true;
            let is_sent_back = !may_wait && self.end(partner.side).sends();
            let action = Action::Touch { mode: entry.mode };
            return is_sent_back.then(|| Write {
                is_sent: true,
                object: object_of(entry).filter(|it| it.is_implied),
                ..Write::at(partner, from, action, partner.row.clone())
            });
        }
        let row = partner.row_after(Some(&from), None);
        Some(Write::at(partner, from, Action::Remove, row))
    }
}

fn removals_from(directory: u64, changes: &[Change]) -> u64 {
    let removals = changes.iter().filter(|it| it.to.is_none());
    let places = removals.filter_map(|it| it.from.as_ref());
    places.filter(|it| it.parent == directory).count() as u64
}

/// Passes a change without effect. `side` notes the row of its entry.
fn passed(own: &Node, change: &Change, side: Side) -> Write {
    let mut row = own.row.clone();
    if change.parts.bytes && row.bytes_lsn < change.lsn() {
        row.bytes_lsn = 0;
    }
    Write::note(side, vec![row])
}
