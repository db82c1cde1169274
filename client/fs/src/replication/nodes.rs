//! Finds an entry by its inode, and its partner in the other cluster (FOLD-V1).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::v1::{NamedPinKind, StreamKey, StreamPlace, StreamRow};
use dfs_wire::{Code, Refusal, v1};
use futures::future::{try_join, try_join_all};
use parking_lot::Mutex;

use super::backlog::Waiting;
use super::changes::FIRST_COPY_US;
use super::end::{End, Reader, place_of};
use super::names::Decision;
use super::{Side, Stream};
use crate::address::Address;
use crate::entry::Entry;

/// The inodes whose rows a stream remembers. It then forgets all of them, and reads them again.
const REMEMBERED_MAX: usize = 1 << 16;
/// The names of one file. They are in one row, and each is looked up for every change of the file.
pub(super) const NAMES_MAX: usize = 1024;
/// So many of them share a round trip.
const NAMES_AT_ONCE: usize = 64;

/// The rows with one key in both clusters, in the order of [`Side::BOTH`].
pub(super) type Copies = [Option<StreamRow>; 2];

/// Only the process that has the stream open writes its rows, so it can remember them.
#[derive(Default)]
pub(super) struct Rows {
    remembered: Mutex<BTreeMap<(Side, u64), Copies>>,
    /// Inodes that have ended, and still have rows in both clusters.
    pub(super) ended: BTreeSet<(Side, u64)>,
}

impl Rows {
    /// Returns `None` if the clusters must be asked.
    pub(super) fn remembered(&self, side: Side, inode: u64) -> Option<StreamRow> {
        let remembered = self.remembered.lock();
        Some(row_of(remembered.get(&(side, inode))?, side, inode))
    }

    pub(super) fn remember(&self, side: Side, inode: u64, copies: Copies) {
        let mut remembered = self.remembered.lock();
        if remembered.len() == REMEMBERED_MAX {
            remembered.clear();
        }
        remembered.insert((side, inode), copies.map(|row| row.map(unshared)));
    }

    /// Notes what one cluster has for a key from now on.
    pub(super) fn written(&mut self, side: Side, key: StreamKey, row: Option<StreamRow>) {
        if let Some(copies) = self
            .remembered
            .get_mut()
            .get_mut(&(side_of(key), key.inode))
        {
            copies[side as usize] = row.map(unshared);
        }
    }
}

/// Copies the names of a row. A slice would keep the receive buffer, with the contents of small files in it.
fn unshared(mut row: StreamRow) -> StreamRow {
    for place in &mut row.places {
        place.name = Bytes::copy_from_slice(&place.name);
    }
    row
}

/// An inode in the state that the stream has read.
#[derive(Clone)]
pub(super) struct Node {
    pub(super) side: Side,
    /// Has the names of that state.
    pub(super) row: StreamRow,
    /// `None`: it has no name in the directory of the stream.
    pub(super) entry: Option<Entry>,
    /// Its waiting changes: all of them, and those after the one that is being decided.
    pub(super) waiting: Waiting,
    pub(super) later: Waiting,
}

impl Node {
    pub(super) fn inode(&self) -> u64 {
        self.row.inode
    }

    pub(super) fn is_directory(&self) -> bool {
        self.entry.as_ref().is_some_and(Entry::is_directory)
    }

    /// Returns whether a write waits whose bytes its partner does not have.
    pub(super) fn has_new_bytes(&self) -> bool {
        self.waiting.sent_bytes_lsn > self.row.bytes_lsn
    }

    /// Returns whether its last write was passed without effect, so that its partner lacks these bytes.
    pub(super) fn has_passed_bytes(&self) -> bool {
        self.row.bytes_lsn == 0
    }

    /// Returns whether a change of one of its parts waits that was made after the stream was created.
    pub(super) fn is_newer_than_first_copy(&self) -> bool {
        self.waiting.latest_us > Some(FIRST_COPY_US)
    }

    /// Returns its row after it has lost one name, or got one, or both.
    pub(super) fn row_after(
        &self,
        from: Option<&StreamPlace>,
        to: Option<&StreamPlace>,
    ) -> StreamRow {
        let mut row = self.row.clone();
        row.places.retain(|it| Some(it) != from && Some(it) != to);
        row.places.extend(to.cloned());
        row
    }
}

/// Returns the path of a name in a directory, or `.../NAME` without one.
pub(super) fn shown_in(directory: Option<Address>, name: &[u8]) -> String {
    match directory.and_then(|it| it.join(name).ok()) {
        Some(path) => path.to_string(),
        None => format!(".../{}", String::from_utf8_lossy(name)),
    }
}

pub(super) fn key(side: Side, inode: u64) -> StreamKey {
    StreamKey {
        is_of_target: side == Side::Target,
        inode,
    }
}

pub(super) fn side_of(key: StreamKey) -> Side {
    match key.is_of_target {
        true => Side::Target,
        false => Side::Source,
    }
}

/// Returns the row of an inode about which nothing is known.
pub(super) fn empty_row(side: Side, inode: u64) -> StreamRow {
    StreamRow {
        is_of_target: side == Side::Target,
        inode,
        ..StreamRow::default()
    }
}

pub(super) fn newest(copies: &Copies) -> Option<&StreamRow> {
    copies.iter().flatten().max_by_key(|row| row.step)
}

/// Returns the newest copy, or an empty row.
pub(super) fn row_of(copies: &Copies, side: Side, inode: u64) -> StreamRow {
    newest(copies).map_or_else(|| empty_row(side, inode), StreamRow::clone)
}

pub(super) async fn read_copies(readers: &[Reader; 2], key: StreamKey) -> Result<Copies, Refusal> {
    let [source, target] = readers;
    Ok(try_join(source.row(key), target.row(key)).await?.into())
}

impl Reader {
    async fn row(&self, key: StreamKey) -> Result<Option<StreamRow>, Refusal> {
        let request = v1::PinsRequest {
            kind: NamedPinKind::Stream as i32,
            name: self.name.clone(),
            from: None,
            stream_row: Some(key),
        };
        let answer = self
            .fs
            .ask("a row of a stream", Op::Pins(request), |body| match body {
                Body::Pins(page) => Some(page.stream_row),
                _ => None,
            });
        Ok(Box::pin(answer).await?.value.map(|row| *row))
    }
}

impl Stream {
    pub(super) fn readers(&self) -> [Reader; 2] {
        self.ends.each_ref().map(End::reader)
    }

    /// Replaces the inodes of these directories by their paths, so that a person finds the entry that was refused.
    pub(super) async fn with_paths(
        &self,
        refusal: Refusal,
        side: Side,
        directories: Vec<u64>,
    ) -> Refusal {
        let mut what = refusal.get().what.clone();
        for inode in directories {
            if let Some(path) = self.path_of(side, inode).await {
                let path = path.to_string();
                what = what.replace(&format!("inode {inode}:"), path.trim_end_matches('/'));
            }
        }
        refusal.naming(what)
    }

    /// Returns the path of a place for a refusal. If its directory is not known, only the last name is shown.
    pub(super) async fn path_to(&self, side: Side, place: &StreamPlace) -> String {
        shown_in(self.path_of(side, place.parent).await, &place.name)
    }

    pub(super) async fn path_of(&self, side: Side, mut inode: u64) -> Option<Address> {
        let (end, mut names, mut seen) = (self.end(side), Vec::new(), BTreeSet::new());
        while inode != end.top_inode {
            let copies = self.copies(side, inode).await.ok()?;
            // Rows of different steps can form a circle.
            let place = newest(&copies)?
                .places
                .first()
                .filter(|_| seen.insert(inode))?;
            names.push(place.name.clone());
            inode = place.parent;
        }
        names
            .iter()
            .try_rfold(end.top.clone(), |path, name| path.join(name).ok())
    }

    pub(super) async fn copies(&self, side: Side, inode: u64) -> Result<Copies, Refusal> {
        let remembered = self.rows.remembered.lock().get(&(side, inode)).cloned();
        if let Some(copies) = remembered {
            return Ok(copies);
        }
        let copies = Box::pin(read_copies(&self.readers(), key(side, inode))).await?;
        self.rows.remember(side, inode, copies.clone());
        Ok(copies)
    }
}

impl Decision<'_> {
    pub(super) async fn row(&self, side: Side, inode: u64) -> Result<StreamRow, Refusal> {
        let copies = self.stream.copies(side, inode).await?;
        Ok(row_of(&copies, side, inode))
    }

    pub(super) async fn node(&self, side: Side, inode: u64) -> Result<Node, Refusal> {
        let (mut row, mut entry) = (self.row(side, inode).await?, None);
        let end = self.end(side);
        let last = Box::pin(end.backlog.last(inode)).await?;
        let waiting = last.since(end.backlog.first_at());
        let later = match side == self.sender {
            true => last.since(self.change_at + 1),
            false => waiting,
        };
        Box::pin(end.backlog.update(last, &mut row.places)).await?;
        if row.places.len() > NAMES_MAX {
            return Err(Box::pin(self.too_many_names(side, &row.places[0])).await);
        }
        for places in std::mem::take(&mut row.places).chunks(NAMES_AT_ONCE) {
            let looking: Vec<_> = places.iter().map(|it| end.entry_at(it)).collect();
            for (place, found) in places.iter().zip(try_join_all(looking).await?) {
                if let Some(found) = found.filter(|it| it.inode == inode) {
                    entry.get_or_insert(found);
                    row.places.push(place.clone());
                }
            }
        }
        Ok(Node {
            side,
            row,
            entry,
            waiting,
            later,
        })
    }

    async fn too_many_names(&self, side: Side, place: &StreamPlace) -> Refusal {
        let path = self.stream.path_to(side, place).await;
        let what = format!("cannot send {path} of the {}", side.word());
        let why = format!("it has more than {NAMES_MAX} names in the directory of the stream");
        Refusal::new(Code::State, what, why)
            .advice("Replace some of its names by copies, and run the stream again")
    }

    /// Returns [`Decision::node`] for an entry that was found by its name. In the target of a one-way stream, it may have no row.
    pub(super) async fn node_of(&self, side: Side, entry: Entry) -> Result<Node, Refusal> {
        let mut node = self.node(side, entry.inode).await?;
        if !node.row.places.contains(&place_of(&entry)) {
            node.row.places.push(place_of(&entry));
        }
        node.entry = Some(entry);
        Ok(node)
    }

    /// Returns the inode of the same entry in the other cluster, which may be removed by now.
    pub(super) async fn partner_inode(
        &self,
        side: Side,
        inode: u64,
    ) -> Result<Option<u64>, Refusal> {
        let partner = self.row(side, inode).await?.partner;
        let is_mutual = partner != 0 && self.row(side.other(), partner).await?.partner == inode;
        Ok(is_mutual.then_some(partner))
    }

    /// Returns the same entry in the other cluster, if it exists there.
    pub(super) async fn partner(&self, side: Side, inode: u64) -> Result<Option<Node>, Refusal> {
        let Some(partner) = self.partner_inode(side, inode).await? else {
            return Ok(None);
        };
        let node = self.node(side.other(), partner).await?;
        Ok(node.entry.is_some().then_some(node))
    }

    /// Returns the same name in the other cluster, if its directory exists there.
    pub(super) async fn same_place(
        &self,
        side: Side,
        place: &StreamPlace,
    ) -> Result<Option<StreamPlace>, Refusal> {
        let parent = match place.parent == self.end(side).top_inode {
            true => Some(self.end(side.other()).top_inode),
            false => self.partner(side, place.parent).await?.map(|it| it.inode()),
        };
        let name = place.name.clone();
        Ok(parent.map(|parent| StreamPlace { parent, name }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remembered_rows_free_the_buffers_of_their_answers() {
        let (mut rows, buffer) = (Rows::default(), Bytes::from(vec![1, 2]));
        let row = || {
            let (mut row, name) = (empty_row(Side::Source, 7), buffer.slice(..1));
            row.places.push(StreamPlace { parent: 1, name });
            Some(row)
        };
        rows.remember(Side::Source, 7, [row(), row()]);
        rows.written(Side::Target, key(Side::Source, 7), row());
        assert!(buffer.is_unique());
        assert_eq!(rows.remembered(Side::Source, 7), row());
    }
}
