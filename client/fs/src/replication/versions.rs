//! Keeps both versions of an object that meet under one name in a bucket with versioning (FS-F23).
//!
//! The loser moves to `.s3/versions` in its own cluster. That is a change of this cluster, and is sent like any other.

use bytes::Bytes;
use dfs_wire::objects::names::{Area, Ending, HiddenPath, key_at, parse};
use dfs_wire::objects::{HIDDEN, HIDDEN_MODE, may_use_hidden};
use dfs_wire::v1::StreamPlace;
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::{Refusal, v1};

use super::Side;
use super::contents::attr_of;
use super::end::place_of;
use super::names::Decision;
use super::nodes::Node;
use super::objects::object_of;
use super::rights::{GROUP_AND_OTHERS, with_mode};
use super::write::{Action, Write};
use crate::address::{Address, MAIN_TREE};
use crate::entry::Entry;
use crate::ops::objects::ObjectAddress;
use crate::when::When;

/// The numbers that are tried for a loser. A cluster skips numbers, so the next lower one is usually free.
const NUMBERS_MAX: usize = 16;

/// A regular file with one name, and the number of its version; 0 is the version "null".
#[derive(Clone, Copy)]
struct Rival<'a> {
    node: &'a Node,
    entry: &'a Entry,
    number: u64,
}

impl<'a> Rival<'a> {
    fn of(node: &'a Node) -> Option<Rival<'a>> {
        let entry = node.entry.as_ref()?;
        let number = object_of(entry)?.version;
        (entry.is_file() && entry.links <= 1).then_some(Rival {
            node,
            entry,
            number,
        })
    }

    /// Returns true for two versions "null", and for two copies of one put, even if their times differ.
    fn may_be_same_as(self, other: Rival<'_>) -> bool {
        let etag = |it: Rival<'_>| object_of(it.entry).map(|info| info.etag);
        let has_etag = || etag(self).is_some_and(|it| !it.is_empty()) && etag(self) == etag(other);
        self.number == other.number && (self.number == 0 || has_etag())
    }

    fn is_renumbered_by(self, write: &Write) -> bool {
        let is_other = |(_, ending)| ending != Ending::of_version(self.number);
        matches!(&write.action, Action::Rename { to } if parse(&to.name).is_some_and(is_other))
    }

    /// A put that still waits is later than all that were sent, even if the clocks differ. A move does not count, so a
    /// version that a deletion has brought back is as old as its put.
    fn is_later_than(self, other: Rival<'_>) -> bool {
        (self.node.waiting.bytes_us, self.entry.mtime_ns)
            > (other.node.waiting.bytes_us, other.entry.mtime_ns)
    }
}

/// The place of an entry in its bucket.
struct InBucket {
    bucket: Entry,
    /// The directories between the bucket and the entry, from the outermost one on.
    between: Vec<Entry>,
}

impl InBucket {
    /// Returns the key and the number of a version. In `.s3/versions`, its name decides (FOLD-O4).
    fn identify(&self, version: Rival<'_>) -> Option<(String, u64)> {
        let mut names: Vec<Bytes> = self.between.iter().map(|it| it.name.clone()).collect();
        names.push(version.entry.name.clone());
        match key_at(&names)? {
            (key, Ending::Plain) => Some((key, version.number)),
            (key, Ending::Order(order)) => Some((key, !order)),
            _ => None,
        }
    }

    /// FOLD-O5: returns whether an entry here would lose the protection of a directory if it moved to `.s3`.
    fn is_protected(&self) -> bool {
        let is_at_path = self.between.first().is_some_and(|it| it.name != HIDDEN);
        is_at_path && self.between.iter().any(Entry::may_hide)
    }
}

impl Decision<'_> {
    /// Returns the next write that makes the earlier of two objects an earlier version. `None`: they are not two versions
    /// of a key, so the rules for files decide.
    pub(super) async fn keep_both_versions(
        &mut self,
        own: &Node,
        taken: &Node,
    ) -> Result<Option<Write>, Refusal> {
        let (Some(sent), Some(found)) = (Rival::of(own), Rival::of(taken)) else {
            return Ok(None);
        };
        if sent.may_be_same_as(found) || Box::pin(self.are_copies(own, taken)).await? {
            return Ok(None);
        }
        let (winner, loser) = match self.end(taken.side).sends() && found.is_later_than(sent) {
            true => (found, sent),
            false => (sent, found),
        };
        let mut write = Box::pin(self.make_earlier(loser, winner.number)).await?;
        // FS-F24: a locked version can become an earlier one, but cannot get another number.
        if write.as_ref().is_some_and(|it| loser.is_renumbered_by(it))
            && Box::pin(self.wins_by_lock(loser.node, winner.node)).await?
        {
            let instead = Box::pin(self.make_earlier(winner, loser.number)).await?;
            write = instead.or(write);
        }
        self.attempt.is_conflict |= write.is_some();
        Ok(write)
    }

    /// Makes a missing directory, closes the loser, or moves it. It gets a lower number if its own is taken.
    async fn make_earlier(
        &self,
        loser: Rival<'_>,
        of_winner: u64,
    ) -> Result<Option<Write>, Refusal> {
        let (Rival { node, entry, .. }, end) = (loser, self.end(loser.node.side));
        let Some(at) = Box::pin(self.in_bucket(node.side, entry.parent)).await? else {
            return Ok(None);
        };
        let Some((key, mut number)) = at.identify(loser) else {
            return Ok(None);
        };
        let (path, bucket) = (HiddenPath::of(Area::Versions, &key), attr_of(&at.bucket));
        let mut parent = at.bucket.inode;
        for name in path.directories {
            let place = StreamPlace { parent, name };
            let Some(found) = end.entry_at(&place).await? else {
                return Ok(Some(self.hidden_directory(node.side, place, bucket)));
            };
            let is_refused = parent == at.bucket.inode && !may_use_hidden(bucket, found.uid);
            if is_refused || !found.is_directory() {
                return Ok(None);
            }
            parent = found.inode;
        }
        if at.is_protected() && entry.mode & GROUP_AND_OTHERS != 0 {
            return Ok(with_mode(node, entry.mode & !GROUP_AND_OTHERS));
        }
        for _ in 0..NUMBERS_MAX {
            let name = Ending::of_version(number).after(&path.stem);
            let to = StreamPlace { parent, name };
            if number != of_winner && end.entry_at(&to).await?.is_none() {
                return Ok(Some(Write {
                    is_sent: true,
                    ..Write::rename(node, place_of(entry), to)
                }));
            }
            number = number.checked_sub(1).unwrap_or(entry.inode);
        }
        Ok(None)
    }

    /// Finds the nearest bucket with versioning at or above a directory, within the stream.
    async fn in_bucket(&self, side: Side, directory: u64) -> Result<Option<InBucket>, Refusal> {
        let end = self.end(side);
        let Some(mut way) = Box::pin(self.way_up(side, directory, end.top_inode)).await? else {
            return Ok(None);
        };
        way.push(self.top(side).await?);
        let mut between = Vec::new();
        for bucket in way {
            let at = ObjectAddress {
                bucket: Address::below(MAIN_TREE, bucket.inode, "")?,
                key: String::new(),
            };
            let when = When::Lsn(end.seen_lsn());
            let settings = Box::pin(end.fs.objects(&at, when, Wanted::Settings(true))).await?;
            if settings.value.versioning() != v1::Versioning::Off {
                between.reverse();
                return Ok(Some(InBucket { bucket, between }));
            }
            between.push(bucket);
        }
        Ok(None)
    }

    /// Returns the write that makes `.s3` or a directory in it as S3 does.
    fn hidden_directory(&self, side: Side, place: StreamPlace, bucket: v1::Attr) -> Write {
        let attr = v1::Attr {
            mode: HIDDEN_MODE,
            mtime_ns: self.end(side).fs.now_ns(),
            ..bucket
        };
        Write {
            // So it inherits no ACL.
            access: Some(v1::StreamAccess {
                place: Some(place.clone()),
                mode: HIDDEN_MODE,
                ..v1::StreamAccess::default()
            }),
            place,
            action: Action::MakeDirectory { attr },
            is_sent: true,
            completes: false,
            ..Write::note(side, Vec::new())
        }
    }
}
