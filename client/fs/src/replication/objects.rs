//! Sends what S3 knows about an entry: its ETag, version, metadata and tags, and whether a directory is implied (FS-F20).

use bytes::Bytes;
use dfs_wire::v1::{ObjectInfo, StreamPlace};
use dfs_wire::{Refusal, v1};

use super::backlog::Change;
use super::names::Decision;
use super::nodes::Node;
use super::write::{Action, STRICT_ATTEMPTS, Write};
use crate::address::{Address, MAIN_TREE};
use crate::entry::{Committed, Entry};
use crate::fs::Fs;
use crate::ops::objects::ObjectAddress;

/// Returns the object of an entry without its lock, which stays in its cluster. `None`: an older build has answered.
pub(super) fn object_of(entry: &Entry) -> Option<ObjectInfo> {
    Some(ObjectInfo {
        lock: None,
        ..entry.object()?
    })
}

/// Returns the lock of an entry, even one whose retention has passed.
pub(super) fn lock_of(entry: &Entry) -> Option<v1::ObjectLock> {
    entry.object()?.lock
}

fn objects_of(one: &Node, other: &Node) -> Option<(ObjectInfo, ObjectInfo)> {
    let of = |node: &Node| object_of(node.entry.as_ref()?);
    of(one).zip(of(other))
}

/// Returns whether S3 has written the entry, or has given it a version.
fn is_of_s3(object: &ObjectInfo) -> bool {
    !object.etag.is_empty() || object.is_delete_marker || object.version != 0
}

/// An implied directory ends with its last key, and a put makes it again with other permissions. So a directory becomes
/// implied only if its partner has the same permissions, and no later change of its own has set them.
fn may_become_implied(directory: &Node, partner: &Node) -> bool {
    let (set, entries) = (
        directory.waiting.in_place,
        directory.entry.as_ref().zip(partner.entry.as_ref()),
    );
    !set.access && !set.xattrs && entries.is_some_and(|(one, other)| one.has_permissions_of(other))
}

/// Returns the object for two entries with the same bytes that become one. Neither loses its ETag or its tags to an entry
/// without them. Of two waiting changes of tags, the later one wins.
pub(super) fn joined(winner: &Node, loser: &Node) -> Option<ObjectInfo> {
    let (won, lost) = objects_of(winner, loser)?;
    let keeps_tags = match (winner.waiting.object_us, loser.waiting.object_us) {
        (None, None) => !won.tags.is_empty(),
        (of_winner, of_loser) => of_winner >= of_loser,
    };
    let tags = if keeps_tags { &won.tags } else { &lost.tags }.clone();
    let is_first_copy = !loser.is_newer_than_first_copy();
    let may_be_implied = lost.is_implied || (is_first_copy && may_become_implied(loser, winner));
    let kept = if is_of_s3(&lost) && !is_of_s3(&won) {
        lost
    } else {
        won
    };
    Some(ObjectInfo {
        is_implied: kept.is_implied && may_be_implied && tags.is_empty(),
        tags,
        ..kept
    })
}

/// Returns the object of a file after its partner has changed its own. With another ETag, the file has other bytes, or one
/// of the two is a copy that an older build has sent without its object.
fn after_change(had: ObjectInfo, sent: ObjectInfo) -> ObjectInfo {
    match had.etag == sent.etag {
        // An older build drops the time.
        true => ObjectInfo {
            put_us: sent.put_us.max(had.put_us),
            ..sent
        },
        false => ObjectInfo {
            tags: sent.tags,
            ..had
        },
    }
}

fn differ_only_in_tags(one: &ObjectInfo, other: &ObjectInfo) -> bool {
    let tags = one.tags.clone();
    *one == ObjectInfo {
        tags,
        ..other.clone()
    }
}

/// Makes the request of [`Action::Tag`]. Any directory can be a bucket, and the step checks the inode.
pub(super) async fn set_tags(
    fs: &Fs,
    place: &StreamPlace,
    tags: Bytes,
    had: Option<Bytes>,
) -> Result<Committed, Refusal> {
    let at = ObjectAddress {
        bucket: Address::below(MAIN_TREE, place.parent, "")?,
        key: String::from_utf8_lossy(&place.name).into_owned(),
    };
    let change = v1::change_object::Change::Tag(v1::TagObject {
        version: None,
        tags,
    });
    let condition = v1::ObjectCondition {
        if_tags: had,
        ..v1::ObjectCondition::default()
    };
    let done = Box::pin(fs.change_object(&at, change, Some(condition), None)).await?;
    Ok(Committed {
        lsn: done.lsn,
        ..Committed::default()
    })
}

/// Lets a write that sends no bytes also give `node` the object `wanted` in place of `had`.
fn giving(write: Write, node: &Node, had: &ObjectInfo, wanted: ObjectInfo) -> Write {
    let is_new = wanted != *had;
    match (&write.action, node.row.places.first()) {
        // Attributes end the mark of an implied directory (FOLD-O2), so it is set again.
        (Action::Set { .. } | Action::Annotate { .. }, _) if is_new || wanted.is_implied => Write {
            object: Some(wanted),
            ..write
        },
        (Action::Note, Some(place)) if is_new => {
            let (set, remove) = (Vec::new(), Vec::new());
            let action = Action::Annotate { set, remove };
            Write {
                object: Some(wanted),
                rows: write.rows,
                completes: write.completes,
                ..Write::at(node, place.clone(), action, node.row.clone())
            }
        }
        _ => write,
    }
}

impl Decision<'_> {
    /// Adds the present object of `own` to the write that completes its change, unless the partner has a later one.
    pub(super) fn with_object(
        &mut self,
        write: Write,
        own: &Node,
        partner: &Node,
        change: &Change,
    ) -> Write {
        let theirs = partner.waiting;
        self.attempt.has_rival |= theirs.object_us.is_some() || theirs.latest_us.is_some();
        if !change.sets_object && !partner.is_directory() {
            return write;
        }
        let Some((mut sent, had)) = objects_of(own, partner) else {
            return write;
        };
        sent.is_implied &= had.is_implied || may_become_implied(partner, own);
        let has_new_bytes = !partner.is_directory() && partner.has_new_bytes();
        let is_overtaken = theirs.object_us.is_some() || has_new_bytes;
        let wanted = match change.sets_object && !is_overtaken {
            true if partner.is_directory() => sent,
            true => after_change(had.clone(), sent),
            // Any other change can only end the mark of an implied directory, also a later mark.
            false if had.is_implied && !sent.is_implied => sent,
            false => had.clone(),
        };
        let write = giving(write, partner, &had, wanted);
        self.for_busy_file(write, partner, had)
    }

    /// FS-F20: if a write that changes only tags keeps being refused, returns one that needs no unchanged file.
    fn for_busy_file(&self, mut write: Write, file: &Node, had: ObjectInfo) -> Write {
        let is_regular = |it: &Entry| it.is_file() && it.special.is_none();
        if self.attempt.refusals >= STRICT_ATTEMPTS
            && matches!(&write.action, Action::Annotate { set, remove } if set.is_empty() && remove.is_empty())
            && file.entry.as_ref().is_some_and(is_regular)
            && str::from_utf8(&write.place.name).is_ok()
            && let Some(wanted) = write.object.take_if(|it| differ_only_in_tags(it, &had))
        {
            write.action = Action::Tag {
                tags: wanted.tags,
                // In a one-way stream, the source wins against later tags too.
                had: self.end(file.side).sends().then_some(had.tags),
            };
        }
        write
    }

    /// Returns the write that must come before a join of equal entries, if the winner is to get something of the loser.
    pub(super) fn object_for_winner(
        &mut self,
        winner: &Node,
        wanted: &ObjectInfo,
    ) -> Option<Write> {
        let had = object_of(winner.entry.as_ref()?)?;
        // A locked entry takes only the tags, so this is done once.
        if *wanted == had || !self.end(winner.side.other()).sends() || self.attempt.has_given_object
        {
            return None;
        }
        self.attempt.has_given_object = true;
        let write = Write {
            completes: false,
            ..Write::note(winner.side, Vec::new())
        };
        Some(giving(write, winner, &had, wanted.clone()))
    }
}

/// Adds their common object to the write that makes one entry of two.
pub(super) fn with_joined_object(write: Write, loser: &Node, joined: Option<ObjectInfo>) -> Write {
    match joined.and_then(|wanted| Some((object_of(loser.entry.as_ref()?)?, wanted))) {
        Some((had, wanted)) => giving(write, loser, &had, wanted),
        None => write,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(etag: &str, tags: &'static str) -> ObjectInfo {
        ObjectInfo {
            etag: etag.to_owned(),
            tags: tags.into(),
            details: etag.to_owned().into(),
            ..ObjectInfo::default()
        }
    }

    #[test]
    fn a_file_with_another_etag_gets_only_the_tags() {
        for etag in ["", "2"] {
            let changed = after_change(object("1", "a"), object(etag, "b"));
            assert_eq!(changed, object("1", "b"));
        }
    }
}
