//! Makes one record of a change, of the rows that it makes necessary, and of the cursors of both clusters (FS-F9).

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use dfs_wire::replication::{MADE, ROWS_MAX};
use dfs_wire::v1::change_pin::Change as PinChange;
use dfs_wire::v1::{PinId, StreamPlace, StreamRow};
use dfs_wire::{Refusal, v1};
use prost::Message;

use super::backlog::Change;
use super::contents::Version;
use super::end::address;
use super::explain::Attempted;
use super::nodes::{Node, empty_row, key, newest, row_of, side_of};
use super::objects::set_tags;
use super::run::{Stepping, Turn};
use super::transfer::{Destination, bytes_in};
use super::{Side, Stream};
use crate::entry::{Committed, Kind};
use crate::fs::Fs;
use crate::ops::set_attr::AttrChange;

/// After so many refusals, a write that replaces nothing no longer needs an unchanged entry. Otherwise a file that is
/// written all the time could never be renamed.
pub(super) const STRICT_ATTEMPTS: u32 = 4;

/// The effect of a write on the entry at its place.
pub(super) enum Action {
    /// Only rows change.
    Note,
    Make {
        attr: v1::Attr,
        version: Box<Version>,
    },
    /// Makes a directory that has no partner yet.
    MakeDirectory {
        attr: v1::Attr,
    },
    /// Writes the bytes of a version: all of them, or these ranges.
    Fill {
        attr: v1::Attr,
        version: Box<Version>,
        ranges: Option<Vec<Range<u64>>>,
    },
    /// `access` has the mode and the owner.
    Set {
        access: Option<v1::Attr>,
        mtime_ns: Option<i64>,
    },
    /// Changes only extended attributes, or the object.
    Annotate {
        set: Vec<v1::Xattr>,
        remove: Vec<Bytes>,
    },
    /// Sets only the tags of a regular file whose name is UTF-8. With `had`, it must still have these.
    Tag {
        tags: Bytes,
        had: Option<Bytes>,
    },
    /// Sets the mode, even if the entry has it already. So the entry has a waiting change.
    Touch {
        mode: u32,
    },
    Rename {
        to: StreamPlace,
    },
    Link {
        to: StreamPlace,
    },
    Remove,
}

/// The next record of a stream.
pub(super) struct Write {
    pub(super) side: Side,
    pub(super) place: StreamPlace,
    pub(super) action: Action,
    /// The entry at the place, and the one that a rename replaces.
    pub(super) expected: Vec<v1::StreamEntry>,
    /// The file that a creation moves out of its place.
    pub(super) displaced: Option<v1::StreamMove>,
    pub(super) access: Option<v1::StreamAccess>,
    /// The new value of its attribute `dfs.object`.
    pub(super) object: Option<v1::ObjectInfo>,
    pub(super) rows: Vec<StreamRow>,
    /// The record counts as a change of its own cluster, and is sent to the other one.
    pub(super) is_sent: bool,
    /// The record moves the cursor past the change.
    pub(super) completes: bool,
}

/// A write with everything else that its record has.
pub(super) struct Step {
    write: Write,
    noted: v1::StreamNoted,
    pub(super) position: v1::StreamPosition,
}

/// A step that has its record.
pub(super) struct Done {
    side: Side,
    noted: v1::StreamNoted,
    position: v1::StreamPosition,
    committed: Committed,
}

impl Write {
    pub(super) fn note(side: Side, rows: Vec<StreamRow>) -> Write {
        Write {
            side,
            place: StreamPlace::default(),
            action: Action::Note,
            expected: Vec::new(),
            displaced: None,
            access: None,
            object: None,
            rows,
            is_sent: false,
            completes: true,
        }
    }

    /// Changes an entry by one of its names. `row` is its row afterwards.
    pub(super) fn at(node: &Node, place: StreamPlace, action: Action, row: StreamRow) -> Write {
        let expected = v1::StreamEntry {
            place: Some(place.clone()),
            inode: node.inode(),
        };
        Write {
            place,
            action,
            expected: vec![expected],
            completes: false,
            ..Write::note(node.side, vec![row])
        }
    }

    pub(super) fn rename(node: &Node, from: StreamPlace, to: StreamPlace) -> Write {
        let row = node.row_after(Some(&from), Some(&to));
        Write::at(node, from, Action::Rename { to }, row)
    }

    /// Lets a rename or a creation replace this file.
    pub(super) fn replace(&mut self, place: StreamPlace, inode: u64) {
        let place = Some(place);
        self.expected.push(v1::StreamEntry { place, inode });
    }

    /// Returns the directories in which it changes an entry.
    pub(super) fn directories(&self) -> Vec<u64> {
        match &self.action {
            Action::Note => Vec::new(),
            Action::Rename { to } | Action::Link { to } => vec![self.place.parent, to.parent],
            _ => {
                let aside = self.displaced.iter().filter_map(|it| it.to.as_ref());
                aside.chain([&self.place]).map(|it| it.parent).collect()
            }
        }
    }

    /// Returns the inode that it renames, with its cluster. `None` if the rename replaces a file, because a refusal may
    /// then be about either one.
    pub(super) fn renamed(&self) -> Option<(Side, u64)> {
        match (&self.action, &self.expected[..]) {
            (Action::Rename { .. }, [moved]) => Some((self.side, moved.inode)),
            _ => Some((self.side, self.displaced.as_ref()?.from.as_ref()?.inode)),
        }
    }

    /// Returns the bytes of files that it sends.
    pub(super) fn bytes(&self) -> u64 {
        match &self.action {
            Action::Fill {
                ranges: Some(ranges),
                ..
            } => bytes_in(ranges),
            Action::Make { version, .. } | Action::Fill { version, .. } => version.entry.size,
            _ => 0,
        }
    }

    pub(super) fn version(&self) -> Option<&Version> {
        match &self.action {
            Action::Make { version, .. } | Action::Fill { version, .. } => Some(version),
            _ => None,
        }
    }

    fn replaces(&self) -> bool {
        self.expected.len() > 1
            || self.displaced.is_some()
            || matches!(self.action, Action::Fill { .. } | Action::Remove)
    }
}

impl Stream {
    /// Sends a write for the first change of `sender`. Returns the LSN of its record, or 0 if it needs none.
    pub(super) async fn write(
        &mut self,
        write: Write,
        sender: Side,
        change: &Change,
    ) -> Result<u64, Refusal> {
        let number = self.position.step + 1;
        let Some(step) = Box::pin(self.step_of(write, sender, change, number)).await? else {
            return Ok(0);
        };
        let done = Box::pin(self.send(step, Turn::alone())).await?;
        Ok(self.note_done(done))
    }

    /// Makes the step with this number. Returns `None` if the write needs no record.
    pub(super) async fn step_of(
        &mut self,
        mut write: Write,
        sender: Side,
        change: &Change,
        number: u64,
    ) -> Result<Option<Step>, Refusal> {
        let (side, rows) = (write.side, std::mem::take(&mut write.rows));
        let mut waits_at = Side::BOTH.map(|of| self.end(of).backlog.first_at());
        waits_at[sender as usize] = change.at + u64::from(write.completes);
        let mut noted = Box::pin(self.rows_to_write(side, sender, rows, waits_at, number)).await?;
        if matches!(write.action, Action::Note) && noted.rows.is_empty() && noted.removed.is_empty()
        {
            return Ok(None);
        }
        let mut via: Vec<u64> = Vec::new();
        if !write.is_sent {
            via.extend(change.via.iter().filter(|_| side != sender));
            via.push(self.end(side).peer_cluster);
        }
        let is_for_change = side != sender;
        noted.origin = Some(v1::StreamOrigin {
            stream: self.end(side).name.clone(),
            lsn: if is_for_change { change.lsn() } else { 0 },
            index: if is_for_change {
                change.after.index - 1
            } else {
                0
            },
            via,
            is_complete: is_for_change && write.completes,
        });
        let mut position = self.position_for(side);
        (position.step, position.is_stopped) = (number, false);
        if write.completes {
            position.conflicts += u64::from(self.attempt.is_conflict);
            match sender {
                Side::Source => position.source = Some(change.after),
                Side::Target => position.target = Some(change.after),
            }
        }
        Ok(Some(Step {
            write,
            noted,
            position,
        }))
    }

    /// Returns the rows that differ from the stored ones. The row of an inode ends when it has no name, and no change of it
    /// waits to be sent. `waits_at` has the offsets in both backlogs from which on changes still wait.
    async fn rows_to_write(
        &mut self,
        side: Side,
        sender: Side,
        rows: Vec<StreamRow>,
        waits_at: [u64; 2],
        step: u64,
    ) -> Result<v1::StreamNoted, Refusal> {
        let mut noted = v1::StreamNoted::default();
        let (mut rows, mut written) = (VecDeque::from(rows), Vec::new());
        while let Some(mut row) = rows.pop_front() {
            written.push(row.key());
            let (of, inode) = (side_of(row.key()), row.inode);
            let copies = match inode {
                MADE => [None, None],
                _ => self.copies(of, inode).await?,
            };
            let last = Box::pin(self.end(of).backlog.last(inode)).await?;
            let waiting = last.since(waits_at[of as usize]);
            let has_ended = row.places.is_empty()
                && waiting.latest_us.is_none()
                && !(sender == Side::Target && self.may_come_back(&row).await?);
            let former = newest(&copies).filter(|it| has_ended || it.partner != row.partner);
            if let Some(kept) = self.kept_partner(former).await?
                && !written.contains(&kept.key())
                && rows.iter().all(|it| it.key() != kept.key())
            {
                rows.push_back(kept);
            }
            if has_ended && copies[side.other() as usize].is_none() {
                noted
                    .removed
                    .extend(copies[side as usize].as_ref().map(StreamRow::key));
                continue;
            }
            if has_ended {
                // The row in the other cluster would count again, so that one is removed first.
                self.rows.ended.insert((of, inode));
                row = empty_row(of, inode);
            }
            let stored = row_of(&copies, of, inode);
            row.step = stored.step;
            if row != stored {
                row.step = step;
                noted.rows.push(row);
            }
        }
        Ok(noted)
    }

    /// The target of a one-way stream does not send a removal, and an undo may bring the inode back there. So its row stays
    /// as long as the source has it as a partner.
    async fn may_come_back(&self, row: &StreamRow) -> Result<bool, Refusal> {
        Ok(row.is_of_target && self.one_way_partner(row).await?.is_some())
    }

    /// Returns such a row if it ends now, because the source no longer has the row `former`.
    async fn kept_partner(&self, former: Option<&StreamRow>) -> Result<Option<StreamRow>, Refusal> {
        let Some(former) = former.filter(|it| !it.is_of_target) else {
            return Ok(None);
        };
        let partner = self.one_way_partner(former).await?;
        Ok(partner.filter(|it| it.places.is_empty()))
    }

    /// Returns the stored row of the partner, if the stream has one direction and both name each other.
    async fn one_way_partner(&self, row: &StreamRow) -> Result<Option<StreamRow>, Refusal> {
        if row.partner == 0 || self.end(Side::Target).sends() {
            return Ok(None);
        }
        let copies = self.copies(side_of(row.key()).other(), row.partner).await?;
        Ok(newest(&copies)
            .filter(|it| it.partner == row.inode)
            .cloned())
    }

    /// Removes the rows of inodes that have ended, first the older one of each.
    pub(super) async fn forget_rows(&mut self) -> Result<(), Refusal> {
        let ended = std::mem::take(&mut self.rows.ended);
        for side in [Side::BOTH, Side::BOTH].concat() {
            let mut removed = Vec::new();
            for (of, inode) in &ended {
                let copies = self.copies(*of, *inode).await?;
                let oldest = copies.iter().flatten().map(|row| row.step).min();
                let has_ended =
                    newest(&copies).is_some_and(|it| it.partner == 0 && it.places.is_empty());
                if has_ended && copies[side as usize].as_ref().map(|row| row.step) == oldest {
                    removed.push(key(*of, *inode));
                }
            }
            for keys in removed.chunks(ROWS_MAX) {
                self.position.step += 1;
                Box::pin(self.note(side, keys.to_vec())).await?;
            }
        }
        Ok(())
    }

    /// Moves the pin of one cluster to its cursor. The step stays, so that a process which takes the stream over cannot hide
    /// a later step of the process before it.
    pub(super) async fn store_position(&mut self, side: Side) -> Result<(), Refusal> {
        self.note(side, Vec::new()).await
    }

    async fn note(&mut self, side: Side, removed: Vec<v1::StreamKey>) -> Result<(), Refusal> {
        let done = Box::pin(self.send_note(side, removed, self.position_for(side))).await?;
        self.note_done(done);
        Ok(())
    }

    /// Writes a record that changes no entry.
    pub(super) async fn send_note(
        &self,
        side: Side,
        removed: Vec<v1::StreamKey>,
        position: v1::StreamPosition,
    ) -> Result<Done, Refusal> {
        let origin = v1::StreamOrigin {
            stream: self.end(side).name.clone(),
            ..v1::StreamOrigin::default()
        };
        let noted = v1::StreamNoted {
            origin: Some(origin),
            rows: Vec::new(),
            removed,
        };
        let step = Step {
            write: Write::note(side, Vec::new()),
            noted,
            position,
        };
        Box::pin(self.send(step, Turn::alone())).await
    }

    fn position_for(&self, side: Side) -> v1::StreamPosition {
        v1::StreamPosition {
            source: Some(self.end(Side::Source).cursor),
            target: Some(self.end(Side::Target).cursor),
            peer_version: self.end(side.other()).version,
            run: 0,
            is_stopped: self.is_stopped && self.end(side).stored.is_stopped,
            ..self.position
        }
    }

    pub(super) async fn send(&self, step: Step, turn: Turn) -> Result<Done, Refusal> {
        let Step {
            write,
            noted,
            position,
        } = step;
        let (side, end) = (write.side, self.end(write.side));
        let cursor = match side {
            Side::Source => position.source,
            Side::Target => position.target,
        };
        let to = v1::MovePin {
            lsn: end.kept_lsn(cursor.unwrap_or_default()),
            position: position.encode_to_vec().into(),
        };
        // Otherwise an ETag could be given to other bytes, or later tags could be overwritten.
        let is_always_strict = write.replaces() || write.object.is_some();
        let is_strict = is_always_strict || self.attempt.refusals < STRICT_ATTEMPTS;
        let object = write.object.clone().map(|info| v1::StreamObject {
            place: Some(write.place.clone()),
            info: Some(info),
        });
        let step = v1::StreamStep {
            noted: Some(noted.clone()),
            version: end.version,
            to: Some(to.clone()),
            expected: write.expected.clone(),
            seen_lsn: if is_strict { end.seen_lsn() } else { u64::MAX },
            access: write.access.clone(),
            object,
            displaced: write.displaced.clone(),
            directories: write.directories(),
            top: end.top_inode,
            follows: turn.follows.clone(),
        };
        let stepping = Arc::new(Stepping { step, turn });
        let fs = Fs {
            stream_step: Some(stepping.clone()),
            ..end.fs.clone()
        };
        let large = write
            .version()
            .filter(|_| write.bytes() > super::transfer::LARGE_BYTES)
            .cloned();
        let attempted = Attempted::of(&write);
        let committed = Box::pin(self.act(&fs, write, to)).await;
        if let Some(version) = large {
            self.saved.note_end(&version, &committed);
        }
        stepping.turn.take().await; // it may have failed before its request
        match committed {
            Ok(committed) => Ok(Done {
                side,
                noted,
                position,
                committed,
            }),
            Err(refusal) => Err(Box::pin(self.explain_failed(refusal, &attempted)).await),
        }
    }

    /// Returns the LSN of its record.
    pub(super) fn note_done(&mut self, done: Done) -> u64 {
        let Done {
            side,
            noted,
            position,
            committed,
        } = done;
        for removed in noted.removed {
            self.rows.written(side, removed, None);
        }
        for row in noted.rows {
            if row.inode == MADE {
                // No cluster has a row of a new inode yet.
                self.rows.remember(side, committed.inode, [None, None]);
            }
            let row = row.with_made(committed.inode);
            self.rows.written(side, row.key(), Some(row));
        }
        self.position.step = position.step;
        self.end_mut(side).moved(committed.lsn, position);
        committed.lsn
    }

    /// Makes exactly one request that changes something, so that the step is in one record.
    async fn act(&self, fs: &Fs, write: Write, to: v1::MovePin) -> Result<Committed, Refusal> {
        let (at, no_replace) = (&address(&write.place)?, !write.replaces());
        let place = &write.place;
        let destination = |attr, mode| Destination {
            fs,
            place,
            attr,
            mode,
        };
        match write.action {
            Action::Note => {
                let id = PinId::of_stream(&self.end(write.side).name);
                Box::pin(fs.change_pin(&id, PinChange::Advance(to))).await
            }
            Action::Make { attr, version } => match (version.entry.kind, version.entry.special) {
                (Kind::Directory, _) => Box::pin(fs.make_directory(at, attr, false)).await,
                (Kind::Symlink, _) => {
                    Box::pin(fs.make_symlink(at, &version.entry.link_target, attr, false)).await
                }
                (Kind::File, Some(special)) => Box::pin(fs.make_special(at, special, attr)).await,
                (Kind::File, None) => {
                    let to = destination(attr, v1::CommitMode::Create);
                    Box::pin(self.send_whole(&version, to)).await
                }
            },
            Action::MakeDirectory { attr } => Box::pin(fs.make_directory(at, attr, false)).await,
            Action::Fill {
                attr,
                version,
                ranges,
            } => {
                let to = destination(attr, v1::CommitMode::Replace);
                match ranges {
                    None => Box::pin(self.send_whole(&version, to)).await,
                    Some(ranges) => Box::pin(self.send_ranges(&version, ranges, to)).await,
                }
            }
            Action::Set { access, mtime_ns } => {
                let change = AttrChange {
                    mode: access.map(|attr| attr.mode),
                    uid: access.map(|attr| attr.uid),
                    gid: access.map(|attr| attr.gid),
                    mtime_ns,
                };
                Box::pin(fs.set_attr(at, change)).await
            }
            Action::Annotate { set, remove } => Box::pin(fs.set_xattrs(at, set, remove)).await,
            Action::Tag { tags, had } => Box::pin(set_tags(fs, place, tags, had)).await,
            Action::Touch { mode } => {
                let change = AttrChange::mode(mode);
                Box::pin(fs.set_attr(at, change)).await
            }
            Action::Rename { to } => Box::pin(fs.rename(at, &address(&to)?, no_replace)).await,
            Action::Link { to } => Box::pin(fs.link(at, &address(&to)?)).await,
            Action::Remove => Box::pin(fs.remove(at, false)).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rename_that_replaces_a_file_names_no_inode_as_refused() {
        let to = StreamPlace::default();
        let mut write = Write {
            action: Action::Rename { to: to.clone() },
            expected: vec![v1::StreamEntry {
                place: None,
                inode: 7,
            }],
            ..Write::note(Side::Target, Vec::new())
        };
        assert_eq!(write.renamed(), Some((Side::Target, 7)));
        write.replace(to, 8);
        assert_eq!(write.renamed(), None);
    }
}
