//! Sends the bytes, the time, the permissions and the extended attributes of an entry.

use std::ops::Range;

use dfs_extents::are_equal;
use dfs_wire::limits::{SENT_RANGE_BYTES_MAX, USER_XATTRS, WRITTEN_RANGES_MAX};
use dfs_wire::replication::MADE;
use dfs_wire::v1::{StreamPlace, StreamRow};
use dfs_wire::{Refusal, v1};

use super::Side;
use super::backlog::{Change, Parts};
use super::conflicts::Loser;
use super::end::{Lookup, address};
use super::names::{Decision, Placing};
use super::nodes::{Node, empty_row};
use super::objects::{joined, object_of, with_joined_object};
use super::rights::{clearing, closing, lends_more, reopens};
use super::transfer::bytes_in;
use super::write::{Action, Write};
use crate::address::Address;
use crate::entry::Entry;
use crate::when::When;

/// A smaller file is always sent whole, so that it gets no patches (FOLD-W6).
const WHOLE_BYTES_MAX: u64 = 256 << 10;
/// Separate ranges are sent from memory. If they are longer, they are sent as one, with the bytes between them.
const SEPARATE_BYTES_MAX: u64 = 64 << 20;

/// Larger files are not compared, because a comparison begins again after each outage.
pub(super) const COMPARED_BYTES_MAX: u64 = 1 << 30;

/// An entry at one LSN, with the extended attributes of users.
#[derive(Clone)]
pub(super) struct Version {
    pub(super) side: Side,
    pub(super) at: Address,
    pub(super) lsn: u64,
    pub(super) entry: Entry,
    /// Sent with the bytes. `None` if S3 knows nothing about the entry.
    pub(super) object: Option<v1::ObjectInfo>,
}

impl Version {
    fn access(&self, place: &StreamPlace) -> v1::StreamAccess {
        v1::StreamAccess {
            place: Some(place.clone()),
            mode: self.entry.mode,
            acl: self.entry.acl.clone(),
            default_acl: self.entry.default_acl.clone(),
            xattrs: self.entry.xattrs.clone(),
        }
    }
}

pub(super) fn attr_of(entry: &Entry) -> v1::Attr {
    v1::Attr {
        mode: entry.mode,
        uid: entry.uid,
        gid: entry.gid,
        mtime_ns: entry.mtime_ns,
    }
}

/// The result of reading two files. A join may need several decisions, and reads them again only after a write.
#[derive(Clone, Copy)]
pub(super) struct Comparison {
    files: [Written; 2],
    is_equal: bool,
}

/// Identifies the bytes of a file while one change is delivered. A write by a user in that time changes `lsn`.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Written {
    inode: u64,
    lsn: u64,
    mtime_ns: i64,
}

impl Written {
    fn of(node: &Node, entry: &Entry) -> Written {
        Written {
            inode: entry.inode,
            lsn: node.waiting.sent_bytes_lsn.max(node.waiting.kept_bytes_lsn),
            mtime_ns: entry.mtime_ns,
        }
    }
}

impl Decision<'_> {
    async fn version_at(
        &self,
        node: &Node,
        place: &StreamPlace,
        lsn: u64,
    ) -> Result<Option<Version>, Refusal> {
        let (side, at) = (node.side, address(place)?);
        let Some(mut entry) = self.end(side).entry(Lookup::of(place, lsn)).await? else {
            return Ok(None);
        };
        let object = object_of(&entry).filter(|it| *it != v1::ObjectInfo::default());
        entry
            .xattrs
            .retain(|xattr| xattr.name.starts_with(USER_XATTRS));
        Ok((entry.inode == node.inode()).then_some(Version {
            side,
            at,
            lsn,
            entry,
            object,
        }))
    }

    pub(super) async fn present_version(&self, node: &Node) -> Result<Option<Version>, Refusal> {
        match node.row.places.first() {
            Some(place) => {
                self.version_at(node, place, self.end(node.side).seen_lsn())
                    .await
            }
            None => Ok(None),
        }
    }

    /// Returns the entry as the change at `lsn` has left it. If the other cluster has overwritten it since, that state would make the
    /// clusters differ, so the present one is sent (FS-F11). It is also sent if that state was refused or unreadable.
    pub(super) async fn version(
        &self,
        own: &Node,
        place: Option<&StreamPlace>,
        lsn: u64,
    ) -> Result<Option<Version>, Refusal> {
        let later = own.later;
        if let Some(place) = place
            && !self.attempt.sends_present
            && (!later.has_unsent || own.entry.is_none())
            && let Some(version) = self.version_at(own, place, lsn).await?
        {
            return Ok(Some(version));
        }
        self.present_version(own).await
    }

    /// Returns the write that makes the partner of an entry at a free place.
    pub(super) fn creation(&self, own: Node, to: StreamPlace, version: Version) -> Write {
        let side = own.side.other();
        let made = StreamRow {
            partner: own.inode(),
            places: vec![to.clone()],
            bytes_lsn: self.end(side).seen_lsn(),
            ..empty_row(side, MADE)
        };
        let row = StreamRow {
            partner: MADE,
            bytes_lsn: version.lsn,
            ..own.row
        };
        Write {
            access: Some(version.access(&to)),
            object: version.object.clone(),
            action: Action::Make {
                attr: attr_of(&version.entry),
                version: Box::new(version),
            },
            place: to,
            ..Write::note(side, vec![row, made])
        }
    }

    /// After a refusal, the other cluster may have an older build, which cannot replace a file with one record.
    pub(super) fn can_replace_by(&self, version: &Version) -> bool {
        self.attempt.refusals == 0 && version.entry.is_file() && version.entry.special.is_none()
    }

    /// Returns the write that makes the partner of a file in the place of `old` (FS-F17).
    pub(super) fn creation_over(
        &self,
        old: &Node,
        place: &StreamPlace,
        own: Node,
        version: Version,
    ) -> Write {
        let mut write = self.creation(own, place.clone(), version);
        write.rows.push(old.row_after(Some(place), None));
        write.replace(place.clone(), old.inode());
        write
    }

    /// Sends the parts of a change for which the other cluster has no later one.
    pub(super) async fn contents(
        &mut self,
        own: &Node,
        partner: &Node,
        change: &Change,
    ) -> Result<Option<Write>, Refusal> {
        let later = Box::pin(self.changed_later(own, partner, change)).await?;
        let (theirs, has_new_bytes) = (partner.waiting, partner.has_new_bytes());
        let asked = unsent_parts(own, change);
        let mut parts = winning_parts(asked, later, partner);
        if parts != asked {
            let has_lost_bytes = parts.bytes != asked.bytes;
            self.note_loser(own, change.to.as_ref(), change.lsn(), has_lost_bytes);
        }
        if parts == Parts::default() {
            return Ok(None);
        }
        let Some(version) = self.version(own, change.to.as_ref(), change.lsn()).await? else {
            return Ok(None);
        };
        parts.access &= !reopens(own, change, &version.entry, partner);
        // A range is enough only if the partner has exactly the bytes that the file had before the change.
        let was_equal = own.row.bytes_lsn > 0
            && partner.row.bytes_lsn > theirs.kept_bytes_lsn
            && !has_new_bytes;
        // Set-uid and set-gid bits were meant for the bytes of their own cluster.
        let is_lent = |it: &&Entry| parts.access && lends_more(&version.entry, it);
        let cleared = match partner.entry.as_ref().filter(is_lent) {
            Some(written) if later.bytes && has_new_bytes => {
                parts.access = false;
                clearing(own, written)
            }
            Some(_) if !was_equal && !self.end(partner.side).sends() => {
                parts.bytes |= own.row.bytes_lsn < change.lsn();
                parts.time |= parts.bytes;
                None
            }
            None if parts.bytes && later.access => clearing(partner, &version.entry),
            _ => None,
        };
        if cleared.is_some() {
            self.attempt.is_conflict = true;
            return Ok(cleared);
        }
        let is_first = self.attempt.refusals == 0 && !self.attempt.sends_present;
        let is_exact = was_equal && version.lsn == change.lsn() && is_first;
        let written = if is_exact { &change.written[..] } else { &[] };
        let mut rows = [own.row.clone(), partner.row.clone()];
        if parts.bytes {
            (rows[0].bytes_lsn, rows[1].bytes_lsn) =
                (version.lsn, self.end(partner.side).seen_lsn());
        } else if asked.bytes {
            rows[0].bytes_lsn = 0;
        }
        let write = Box::pin(self.fill(partner, version, parts, written)).await?;
        Ok(write.map(|write| Write {
            rows: rows.into(),
            ..write
        }))
    }

    /// Notes a conflict in which the version of an entry at `lsn` loses. Without a place, it has its present name.
    fn note_loser(
        &mut self,
        node: &Node,
        place: Option<&StreamPlace>,
        lsn: u64,
        has_lost_bytes: bool,
    ) {
        self.attempt.is_conflict = true;
        self.attempt.loser = place.or(node.row.places.first()).map(|place| Loser {
            side: node.side,
            place: place.clone(),
            lsn,
            has_lost_bytes,
        });
    }

    /// Compares two versions of one file. The time decides if a checksum is not known.
    async fn have_same_bytes(&self, one: &Version, other: &Version) -> Result<bool, Refusal> {
        let (first, second) = (&one.entry, &other.entry);
        let is_known = first.crc32c != 0 && second.crc32c != 0;
        if first.size != second.size || is_known && first.crc32c != second.crc32c {
            return Ok(false);
        }
        let is_unwritten = first.size == 0 || first.mtime_ns == second.mtime_ns;
        if is_unwritten || !is_known {
            return Ok(is_unwritten);
        }
        // If each page of a file ends with its own checksum, all versions of one size have the same one.
        let compared = Box::pin(self.compare_bytes(one, other)).await?;
        Ok(compared.unwrap_or(true)) // the earlier bytes may no longer be kept
    }

    /// Reads two versions of the same size, and returns whether they are equal. `None`: one of them cannot be read.
    async fn compare_bytes(&self, one: &Version, other: &Version) -> Result<Option<bool>, Refusal> {
        let read = |it: &Version| {
            let (fs, at, when) = (&self.end(it.side).fs, it.at.clone(), When::Lsn(it.lsn));
            async move { fs.read_with_holes(&at, when, 0..one.entry.size).await }
        };
        let compared = async { are_equal(read(one).await?, read(other).await?).await };
        match compared.await {
            Err(refusal) if refusal.is_final() => Ok(None),
            compared => compared.map(Some),
        }
    }

    /// Returns whether two files have the same size, time and checksum. If a checksum is not known, their bytes decide.
    pub(super) async fn are_copies(&mut self, one: &Node, other: &Node) -> Result<bool, Refusal> {
        let (Some(first), Some(second)) = (&one.entry, &other.entry) else {
            return Ok(false);
        };
        if first.is_copy_of(second) {
            return Ok(true);
        }
        let may_be_copy = first.is_file()
            && first.size <= COMPARED_BYTES_MAX
            && (first.size, first.mtime_ns) == (second.size, second.mtime_ns)
            && (first.crc32c == 0 || second.crc32c == 0);
        // A run may drop its decisions, so this one is made alone.
        self.attempt.has_rival |= may_be_copy;
        if !may_be_copy || self.is_in_run {
            return Ok(false);
        }
        let files = [Written::of(one, first), Written::of(other, second)];
        if let Some(known) = self.attempt.compared.filter(|it| it.files == files) {
            return Ok(known.is_equal);
        }
        if let Some(one) = self.present_version(one).await?
            && let Some(other) = self.present_version(other).await?
            && let Some(is_equal) = Box::pin(self.compare_bytes(&one, &other)).await?
        {
            self.attempt.compared = Some(Comparison { files, is_equal });
            return Ok(is_equal);
        }
        Ok(false)
    }

    /// Returns the parts that the other cluster has changed later. An entry that comes back into the directory, or gets a name
    /// from outside, sends all its parts. Those that are still as this change has found them, or as they were when the
    /// entry left, must not undo it.
    async fn changed_later(
        &self,
        own: &Node,
        partner: &Node,
        change: &Change,
    ) -> Result<Parts, Refusal> {
        let (sent, set) = (partner.waiting.parts, partner.waiting.in_place);
        if sent == Parts::ALL
            && !change.parts.names
            && let earlier = self.row(own.side, own.inode()).await?.places
            && let Some(place) = change.to.as_ref().or(earlier.first())
            && let Some(found) = self.version_at(own, place, change.lsn() - 1).await?
            && let Some(theirs) = self.present_version(partner).await?
        {
            let backlog = &self.end(partner.side).backlog;
            let left = match backlog.before_departure(partner.inode()).await? {
                Some((place, lsn)) => self.version_at(partner, &place, lsn).await?,
                None => None,
            };
            let mut later = sent;
            for old in std::iter::once(&found).chain(&left) {
                later.bytes = set.bytes
                    || (later.bytes && !Box::pin(self.have_same_bytes(&theirs, old)).await?);
                later.time &= set.time || theirs.entry.mtime_ns != old.entry.mtime_ns;
                later.access &= set.access || !theirs.entry.has_permissions_of(&old.entry);
                later.xattrs &= set.xattrs || theirs.entry.xattrs != old.entry.xattrs;
            }
            return Ok(later);
        }
        Ok(sent)
    }

    /// Makes one entry of two that were made under the same name. The one that was written last keeps its content.
    /// Copies need no bytes, so an equal tree is not sent again when a stream begins.
    pub(super) async fn join(
        &mut self,
        placing: Placing,
        taken: Node,
        is_copy: bool,
    ) -> Result<Option<Write>, Refusal> {
        let Placing { own, completes, .. } = placing;
        let (winner, loser) = winner_and_loser(&own, &taken);
        if let Some(write) = closing(winner, loser) {
            return Ok(Some(write));
        }
        // Other files get the object of the winner with its bytes.
        let is_equal = is_copy || winner.is_directory();
        let object = is_equal.then(|| joined(winner, loser)).flatten();
        if let Some(object) = &object
            && let Some(write) = self.object_for_winner(winner, object)
        {
            return Ok(Some(write));
        }
        let Some(version) = self.present_version(winner).await? else {
            return Ok(None);
        };
        let overwrites = !is_copy && version.entry.is_file();
        let parts = Parts {
            bytes: overwrites || Box::pin(self.needs_repair(loser)).await,
            ..Parts::ALL
        };
        if overwrites {
            self.note_loser(loser, None, self.end(loser.side).seen_lsn(), true);
        }
        // FS-F17: the other cluster has replaced the loser, whose readers and other names must keep its bytes.
        if let [place] = &loser.row.places[..]
            && overwrites
            && loser.row.partner != 0
            && self.can_replace_by(&version)
        {
            let write = self.creation_over(loser, place, winner.clone(), version);
            return Ok(Some(Write { completes, ..write }));
        }
        let paired = |node: &Node, partner: &Node| StreamRow {
            partner: partner.inode(),
            bytes_lsn: self.end(node.side).seen_lsn(),
            ..node.row.clone()
        };
        let rows = vec![paired(winner, loser), paired(loser, winner)];
        let write = Box::pin(self.fill(loser, version, parts, &[])).await?;
        Ok(write.map(|write| Write {
            rows,
            completes,
            ..with_joined_object(write, loser, object)
        }))
    }

    /// FS-F25: returns whether a copy has lost its bytes. If sending them was refused, the stream continues without that.
    async fn needs_repair(&self, copy: &Node) -> bool {
        let end = self.end(copy.side);
        match copy.entry.as_ref().filter(|_| !self.attempt.sends_present) {
            Some(file) => end.has_lost(file, end.seen_lsn()).await,
            None => false,
        }
    }

    /// Returns the write that gives an entry these parts of a version. The caller sets its rows.
    async fn fill(
        &self,
        node: &Node,
        mut version: Version,
        parts: Parts,
        written: &[Range<u64>],
    ) -> Result<Option<Write>, Refusal> {
        let (Some(place), Some(old)) = (node.row.places.first(), self.present_version(node).await?)
        else {
            return Ok(None);
        };
        if parts.access {
            Box::pin(self.give_to_bucket(&mut version)).await?;
        }
        let (had, mut attr) = (attr_of(&old.entry), attr_of(&version.entry));
        let sets_access = parts.access && !old.entry.has_permissions_of(&version.entry);
        let sets_xattrs = parts.xattrs && old.entry.xattrs != version.entry.xattrs;
        if !sets_access {
            attr = v1::Attr {
                mtime_ns: attr.mtime_ns,
                ..had
            };
        }
        if !parts.time || old.entry.is_directory() {
            attr.mtime_ns = had.mtime_ns;
        }
        let sends_bytes = parts.bytes && version.entry.is_file();
        let object = version.object.as_ref().filter(|_| sends_bytes).cloned();
        let sets_attr = sets_access || attr != had;
        // Extended attributes alone are sent without the ACLs that were read, which may be outdated.
        let needs_access = sets_access || (sets_xattrs && (sends_bytes || sets_attr));
        let source = |is_sent| if is_sent { &version } else { &old };
        let access = needs_access.then(|| v1::StreamAccess {
            xattrs: source(sets_xattrs).entry.xattrs.clone(),
            ..source(sets_access).access(place)
        });
        let action = if sends_bytes {
            let ranges = ranges_to_send(written, old.entry.size, version.entry.size);
            let ranges = ranges.filter(|_| access.is_none());
            let is_lost = ranges.is_some()
                && Box::pin(self.end(node.side).has_lost(&old.entry, old.lsn)).await;
            Action::Fill {
                attr,
                ranges: ranges.filter(|_| !is_lost),
                version: Box::new(version),
            }
        } else if sets_attr {
            Action::Set {
                access: sets_access.then_some(attr),
                mtime_ns: (attr.mtime_ns != had.mtime_ns).then_some(attr.mtime_ns),
            }
        } else if sets_xattrs {
            let (set, had) = (version.entry.xattrs, old.entry.xattrs.into_iter());
            let is_removed = |name: &_| set.iter().all(|it| it.name != *name);
            let remove = had.map(|it| it.name).filter(is_removed).collect();
            Action::Annotate { set, remove }
        } else {
            return Ok(Some(Write::note(node.side, Vec::new())));
        };
        Ok(Some(Write {
            access,
            object,
            completes: true,
            ..Write::at(node, place.clone(), action, node.row.clone())
        }))
    }
}

/// Returns the parts of a change without its names, and without bytes that were sent with an earlier change.
fn unsent_parts(own: &Node, change: &Change) -> Parts {
    Parts {
        names: false,
        bytes: change.parts.bytes && own.row.bytes_lsn < change.lsn(),
        ..change.parts
    }
}

/// Leaves out the parts that the partner has changed `later`.
fn winning_parts(asked: Parts, later: Parts, partner: &Node) -> Parts {
    Parts {
        names: false,
        bytes: asked.bytes && !(later.bytes && partner.has_new_bytes()),
        time: asked.time && !later.time,
        access: asked.access && !later.access,
        xattrs: asked.xattrs && !later.xattrs,
    }
}

/// Says which of two entries with the same name keeps its content and its permissions if they become one.
pub(super) fn winner_and_loser<'a>(own: &'a Node, taken: &'a Node) -> (&'a Node, &'a Node) {
    let is_file = own.entry.as_ref().is_some_and(Entry::is_file);
    let rank = |it: &Node| {
        (
            it.waiting.bytes_us.filter(|_| is_file),
            it.waiting.latest_us,
        )
    };
    match rank(taken) > rank(own) {
        true => (taken, own),
        false => (own, taken),
    }
}

/// Returns the bytes that make the old version of a file equal to the new one, or `None` if all must be sent.
fn ranges_to_send(written: &[Range<u64>], old_size: u64, size: u64) -> Option<Vec<Range<u64>>> {
    if written.is_empty() || old_size <= WHOLE_BYTES_MAX || old_size > size {
        return None;
    }
    let overwritten = written.iter().map(|it| it.start..it.end.min(old_size));
    let mut ranges = united(overwritten.chain(std::iter::once(old_size..size)).collect());
    let end = ranges.last()?.end;
    if ranges.len() > WRITTEN_RANGES_MAX || bytes_in(&ranges) > SEPARATE_BYTES_MAX {
        ranges.truncate(1);
        ranges[0].end = end;
    }
    (bytes_in(&ranges) <= SENT_RANGE_BYTES_MAX).then_some(ranges)
}

/// Returns the same bytes in order, in as few ranges as possible.
fn united(mut ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
    ranges.retain(|it| !it.is_empty());
    ranges.sort_by_key(|it| it.start);
    ranges.dedup_by(|next, kept| {
        let touches = next.start <= kept.end;
        if touches {
            kept.end = kept.end.max(next.end);
        }
        touches
    });
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_written_and_added_bytes_are_sent_while_they_fit_one_record() {
        const GIB: u64 = 1 << 30;
        let sent = |written: &[Range<u64>], size| {
            let ranges = ranges_to_send(written, GIB, size)?;
            Some(Vec::from_iter(ranges.iter().map(|it| (it.start, it.end))))
        };
        let scattered = [GIB + 5..GIB + 9, 3..4, 0..8, 8..9];
        assert_eq!(
            sent(&scattered, GIB + 9),
            Some(vec![(0, 9), (GIB, GIB + 9)])
        );
        assert_eq!(sent(&scattered, 2 * GIB), Some(vec![(0, 2 * GIB)]));
        assert_eq!(sent(&scattered, 5 * GIB), None);
        assert_eq!(sent(&scattered, GIB - 1), None);
        assert_eq!(sent(&[], GIB + 1), None);
        let many = Vec::from_iter((1..=65).map(|it| 2 * it..2 * it + 1));
        assert_eq!(sent(&many, GIB), Some(vec![(2, 131)]));
    }
}
