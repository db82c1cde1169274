//! Sends what S3 knows about an entry: its ETag, version, metadata and tags, and whether a directory is implied (FS-F20).

use dfs_wire::objects::INFO;
use dfs_wire::v1::ObjectInfo;
use prost::Message;

use super::backlog::Change;
use super::names::Decision;
use super::nodes::Node;
use super::write::{Action, Write};
use crate::entry::Entry;

/// Returns the object of an entry without its lock, which stays in its cluster. `None`: an older build has answered.
pub(super) fn object_of(entry: &Entry) -> Option<ObjectInfo> {
    let xattr = entry.xattrs.iter().find(|it| it.name == INFO)?;
    let info = ObjectInfo::decode(&xattr.value[..]).ok()?;
    Some(ObjectInfo { lock: None, ..info })
}

fn objects_of(one: &Node, other: &Node) -> Option<(ObjectInfo, ObjectInfo)> {
    let of = |node: &Node| object_of(node.entry.as_ref()?);
    of(one).zip(of(other))
}

/// Returns whether `one` has an ETag or tags that `other` would only remove.
fn knows_more(one: &ObjectInfo, other: &ObjectInfo) -> bool {
    other.etag.is_empty()
        && (!one.etag.is_empty() || (other.tags.is_empty() && !one.tags.is_empty()))
}

/// Returns the object of a file after its partner has changed its own. With another ETag, the file has other bytes, or one
/// of the two is a copy that an older build has sent without its object.
fn after_change(had: ObjectInfo, sent: ObjectInfo) -> ObjectInfo {
    match had.etag == sent.etag {
        true => sent,
        false => ObjectInfo {
            tags: sent.tags,
            ..had
        },
    }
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
        let Some((mut sent, had)) = objects_of(own, partner) else {
            return write;
        };
        let theirs = partner.waiting;
        self.attempt.has_rival |= theirs.sets_object || theirs.latest_us.is_some();
        // As an implied directory, the partner would lose its later permissions and attributes with its last key.
        sent.is_implied &= !theirs.in_place.access && !theirs.in_place.xattrs;
        let is_overtaken = theirs.sets_object
            || theirs.sent_bytes_lsn > partner.row.bytes_lsn && !partner.is_directory();
        let wanted = match change.sets_object && !is_overtaken {
            true if partner.is_directory() => sent,
            true => after_change(had.clone(), sent),
            // Any other change can only end the mark of an implied directory.
            false if had.is_implied && !sent.is_implied => sent,
            false => had.clone(),
        };
        giving(write, partner, &had, wanted)
    }

    /// Returns the write that must come before a join of equal entries, if the winner lacks the object of the loser.
    pub(super) fn object_for_winner(&mut self, winner: &Node, loser: &Node) -> Option<Write> {
        let (had, sent) = objects_of(winner, loser)?;
        // A locked entry takes only the tags, so this is tried once.
        if !self.end(loser.side).sends()
            || !knows_more(&sent, &had)
            || self.attempt.has_given_object
        {
            return None;
        }
        self.attempt.has_given_object = true;
        let write = Write {
            completes: false,
            ..Write::note(winner.side, Vec::new())
        };
        Some(giving(write, winner, &had, sent))
    }

    /// Adds the object of the winner to the write that makes one entry of two.
    pub(super) fn with_joined_object(&self, write: Write, winner: &Node, loser: &Node) -> Write {
        let Some((mut sent, had)) = objects_of(winner, loser) else {
            return write;
        };
        // FS-F19: a directory that may stay closed must not end with its last key.
        sent.is_implied &= matches!(write.action, Action::Note) || self.end(loser.side).sends();
        match knows_more(&had, &sent) {
            true => write,
            false => giving(write, loser, &had, sent),
        }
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
