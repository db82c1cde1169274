//! Reads in one round trip what the decisions about the next changes will probably ask one after the other (FS-F13).
//!
//! An entry at an LSN never changes, and only this process writes the rows. So a wrong guess costs time, and changes no decision.

use std::collections::BTreeSet;

use dfs_wire::Refusal;
use dfs_wire::v1::{StreamPlace, StreamRow};
use futures::future::{join, join_all};

use super::backlog::{Change, Parts, Route};
use super::end::{Lookup, Reader};
use super::nodes::{Copies, Rows, key, read_copies};
use super::run::independent;
use super::{Side, Stream};
use crate::entry::Entry;

/// The row of an entry leads to the row of its partner, and that to the partner itself.
const ROUNDS_MAX: usize = 3;
/// Rows are read earlier than entries: for two runs, and for this many further changes.
const FURTHER_ROWS: usize = 32;
/// The decision itself looks up the other names of a file.
const NAMES_MAX: usize = 2;

/// The reads that the next decisions need. The entries are in the order of [`Side::BOTH`].
#[derive(Default)]
struct Wanted {
    rows: BTreeSet<(Side, u64)>,
    entries: [BTreeSet<Lookup>; 2],
}

enum Found {
    Row(Side, u64, Box<Copies>),
    Entry(Side, Lookup, Option<Box<Entry>>),
}

/// Follows the rows that are remembered, and notes the others.
struct Guess<'a> {
    rows: &'a Rows,
    sender: Side,
    tops: [u64; 2],
    /// The states by which the stream will decide.
    lsns: [u64; 2],
    wanted: Wanted,
}

impl Guess<'_> {
    fn row(&mut self, side: Side, inode: u64) -> Option<StreamRow> {
        let row = self.rows.remembered(side, inode);
        if row.is_none() {
            self.wanted.rows.insert((side, inode));
        }
        row
    }

    fn entry(&mut self, side: Side, place: &StreamPlace) {
        let lookup = Lookup::of(place, self.lsns[side as usize]);
        self.wanted.entries[side as usize].insert(lookup);
    }

    fn partner(&mut self, inode: u64) -> Option<u64> {
        let other = self.sender.other();
        let partner = Some(self.row(self.sender, inode)?.partner).filter(|it| *it != 0)?;
        for place in self.row(other, partner)?.places.iter().take(NAMES_MAX) {
            self.entry(other, place);
        }
        Some(partner)
    }

    fn same_place(&mut self, place: &StreamPlace) -> Option<StreamPlace> {
        let parent = match place.parent == self.tops[self.sender as usize] {
            true => self.tops[self.sender.other() as usize],
            false => self.partner(place.parent)?,
        };
        let name = place.name.clone();
        Some(StreamPlace { parent, name })
    }

    fn change(&mut self, change: &Change) {
        let side = self.sender;
        let own = self.row(side, change.inode).unwrap_or_default();
        if change.route != Route::Sent {
            return;
        }
        self.partner(change.inode);
        let kept = (own.places.iter()).filter(|it| Some(*it) != change.from.as_ref());
        for place in kept.take(NAMES_MAX).chain(&change.to) {
            self.entry(side, place);
            if let Some(same) = self.same_place(place).filter(|_| change.parts.names) {
                self.entry(side.other(), &same);
            }
        }
        if let Some(to) = change.to.as_ref().filter(|_| change.parts != Parts::NAMES) {
            self.wanted.entries[side as usize].insert(Lookup::of(to, change.lsn()));
        }
    }
}

impl Wanted {
    fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.entries.iter().all(BTreeSet::is_empty)
    }

    async fn read(self, readers: &[Reader; 2]) -> Vec<Result<Found, Refusal>> {
        let (mut rows, mut entries) = (Vec::new(), Vec::new());
        for (side, inode) in self.rows {
            rows.push(Box::pin(async move {
                let copies = read_copies(readers, key(side, inode)).await?;
                Ok(Found::Row(side, inode, Box::new(copies)))
            }));
        }
        for (side, lookups) in Side::BOTH.into_iter().zip(self.entries) {
            for lookup in lookups {
                entries.push(Box::pin(async move {
                    let entry = readers[side as usize].entry(&lookup).await?;
                    Ok(Found::Entry(side, lookup, entry.map(Box::new)))
                }));
            }
        }
        let (mut found, entries) = join(join_all(rows), join_all(entries)).await;
        found.extend(entries);
        found
    }
}

impl Stream {
    /// Reads for the first changes of `sender`.
    pub(super) async fn read_ahead(&mut self, sender: Side) -> Result<(), Refusal> {
        for _ in 0..ROUNDS_MAX {
            let wanted = self.wanted(sender, 0, self.seen_lsns());
            if wanted.is_empty() {
                break;
            }
            let found = Box::pin(wanted.read(&self.readers())).await;
            self.keep(found)?;
        }
        Ok(())
    }

    /// Reads the feed of `changed` up to a record of the stream, which has completed the first `handled` changes of `sender`.
    /// Reads for the next ones at the same time.
    pub(super) async fn read_after(
        &mut self,
        changed: Side,
        lsn: u64,
        sender: Side,
        handled: usize,
    ) -> Result<(), Refusal> {
        let mut lsns = self.seen_lsns();
        if lsn <= lsns[changed as usize] {
            return Ok(());
        }
        lsns[changed as usize] = lsn;
        let readers = self.readers();
        let ahead = Box::pin(self.wanted(sender, handled, lsns).read(&readers));
        let (read, found) = join(Box::pin(self.end_mut(changed).read_until(lsn)), ahead).await;
        read?;
        self.keep(found)
    }

    fn seen_lsns(&self) -> [u64; 2] {
        self.ends.each_ref().map(|end| end.seen_lsn())
    }

    /// Returns what is missing for the next run, and forgets the entries that it does not need.
    fn wanted(&mut self, sender: Side, handled: usize, lsns: [u64; 2]) -> Wanted {
        let mut guess = Guess {
            rows: &self.rows,
            sender,
            tops: self.ends.each_ref().map(|end| end.top_inode),
            lsns,
            wanted: Wanted::default(),
        };
        let next = self.end(sender).backlog.front().iter().skip(handled);
        let mut next = next.skip_while(|it| it.route == Route::Own);
        let run = independent(next.clone().take(self.run_length)).max(1);
        next.by_ref().take(run).for_each(|it| guess.change(it));
        let needed = std::mem::take(&mut guess.wanted.entries);
        let mut wanted = std::mem::take(&mut guess.wanted);
        for ((end, needed), missing) in self.ends.iter().zip(&needed).zip(&mut wanted.entries) {
            let unknown = needed.iter().filter(|it| !end.known.contains_key(it));
            missing.extend(unknown.cloned());
        }
        if !wanted.is_empty() {
            let further = next.take(2 * run + FURTHER_ROWS);
            for change in further.filter(|it| it.route != Route::Own) {
                guess.partner(change.inode);
            }
            wanted.rows.append(&mut guess.wanted.rows);
        }
        for (end, needed) in self.ends.iter_mut().zip(needed) {
            end.known.retain(|it, _| needed.contains(it));
        }
        wanted
    }

    fn keep(&mut self, found: Vec<Result<Found, Refusal>>) -> Result<(), Refusal> {
        for found in found {
            match found {
                Ok(Found::Row(side, inode, copies)) => self.rows.remember(side, inode, *copies),
                Ok(Found::Entry(side, lookup, entry)) => {
                    self.end_mut(side).known.insert(lookup, entry.map(|it| *it));
                }
                Err(refusal) if super::retry::is_outage(&refusal) => return Err(refusal),
                // If a decision needs it, it gets the same refusal.
                Err(_) => {}
            }
        }
        Ok(())
    }
}
