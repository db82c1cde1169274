//! Keeps a stream from opening the way to entries that only one of its clusters has (FS-F19).

use bytes::Bytes;
use dfs_wire::{Refusal, v1};
use futures::future::try_join_all;

use super::Side;
use super::contents::winner_and_loser;
use super::names::Decision;
use super::nodes::Node;
use super::rights::limited_by;
use super::write::{Action, Write};
use crate::address::{Address, MAIN_TREE};
use crate::entry::Entry;
use crate::when::When;

/// The rows of so many entries share a round trip.
const PAGE_ENTRIES: u32 = 256;

impl Decision<'_> {
    /// Returns whether two directories of a two-way stream must stay apart, because the permissions of the winner could open
    /// entries that only the loser has. Closing the winner instead would lock its users out.
    pub(super) async fn join_opens(&self, own: &Node, taken: &Node) -> Result<bool, Refusal> {
        let (winner, loser) = winner_and_loser(own, taken);
        let (Some(new), Some(old)) = (&winner.entry, &loser.entry) else {
            return Ok(false);
        };
        let opens =
            self.end(Side::Target).sends() && old.is_directory() && old.may_hide_more_than(new);
        Ok(opens
            && Box::pin(self.has_own_entries(loser.side, old, Some(new.inode), &[old])).await?)
    }

    /// Returns the write, or one that takes its place or must come first. `goes_alone`: it is not sent behind other changes.
    pub(super) async fn keeping_closed(
        &mut self,
        write: Write,
        goes_alone: bool,
    ) -> Result<Write, Refusal> {
        let may_open = match &write.action {
            Action::Set { access, .. } => access.is_some(),
            Action::Rename { to } => to.parent != write.place.parent,
            _ => false,
        };
        let end = self.end(write.side);
        if !may_open || end.sends() {
            return Ok(write);
        }
        let found = end.entry_at(&write.place).await?;
        let Some(directory) = found.filter(Entry::is_directory) else {
            return Ok(write);
        };
        match write.action {
            Action::Rename { .. } => {
                Box::pin(self.before_move(write, &directory, goes_alone)).await
            }
            _ => Box::pin(self.without_opening(write, &directory, goes_alone)).await,
        }
    }

    /// The directory keeps its permissions, and loses those that the source does not give.
    async fn without_opening(
        &mut self,
        mut write: Write,
        old: &Entry,
        goes_alone: bool,
    ) -> Result<Write, Refusal> {
        let joined = joined_with(&write, old);
        if let Action::Set {
            access: Some(attr), ..
        } = &mut write.action
            && let Some(access) = &mut write.access
        {
            let new = Entry {
                mode: attr.mode,
                uid: attr.uid,
                gid: attr.gid,
                acl: access.acl.clone(),
                ..old.clone()
            };
            let opens = old.may_hide_more_than(&new);
            self.attempt.has_rival |= opens && !goes_alone;
            if opens
                && goes_alone
                && Box::pin(self.has_own_entries(Side::Target, old, joined, &[old])).await?
            {
                let kept = limited_by(old.clone(), &new);
                (attr.mode, attr.uid, attr.gid) = (kept.mode, kept.uid, kept.gid);
                (access.mode, access.acl) = (kept.mode, kept.acl);
                self.attempt.is_conflict = true;
            }
        }
        Ok(write)
    }

    /// A directory that leaves closed ones is first closed as far as they are.
    async fn before_move(
        &mut self,
        write: Write,
        moved: &Entry,
        goes_alone: bool,
    ) -> Result<Write, Refusal> {
        self.attempt.has_rival |= !goes_alone;
        let parent = match &write.action {
            Action::Rename { to } if goes_alone => to.parent,
            _ => return Ok(write),
        };
        let (side, top) = (Side::Target, self.end(Side::Target).top_inode);
        let old = Box::pin(self.way_up(side, write.place.parent, top)).await?;
        let new = Box::pin(self.way_up(side, parent, top)).await?;
        let (old, new) = (old.unwrap_or_default(), new.unwrap_or_default());
        let is_lost = |it: &&Entry| {
            let mut present = new.iter().chain([moved]);
            present.all(|other| it.may_hide_more_than(other))
        };
        let lost: Vec<&Entry> = old.iter().filter(is_lost).collect();
        let closed = lost.iter().copied().fold(moved.clone(), limited_by);
        if (closed.mode, closed.uid) == (moved.mode, moved.uid)
            || !Box::pin(self.has_own_entries(side, moved, None, &lost)).await?
        {
            return Ok(write);
        }
        self.attempt.is_conflict = true;
        let access = Some(v1::Attr {
            mode: closed.mode,
            uid: closed.uid,
            gid: closed.gid,
            mtime_ns: closed.mtime_ns,
        });
        Ok(Write {
            action: Action::Set {
                access,
                mtime_ns: None,
            },
            rows: Vec::new(),
            is_sent: false,
            completes: false,
            ..write
        })
    }

    /// Returns whether an entry below `top` exists only in `side`. It does not look into directories that hide as much as
    /// each of `lost` does. `joined` is the directory of the other cluster that is about to become the partner of `top`.
    async fn has_own_entries(
        &self,
        side: Side,
        top: &Entry,
        joined: Option<u64>,
        lost: &[&Entry],
    ) -> Result<bool, Refusal> {
        let end = self.end(side);
        let partner = Box::pin(self.partner_inode(side, top.inode)).await?;
        let mut due = vec![(top.inode, joined.or(partner), Bytes::new())];
        while let Some((directory, in_other, after)) = due.pop() {
            let at = Address::below(MAIN_TREE, directory, "")?;
            let when = When::Lsn(end.seen_lsn());
            let listed = Box::pin(end.fs.list_itself(&at, when, &after, PAGE_ENTRIES));
            let page = listed.await?.value;
            let mut finding = Vec::new();
            for entry in &page.entries {
                finding.push(Box::pin(self.counterpart(side, entry, in_other)));
            }
            let found = try_join_all(finding).await?;
            if found.contains(&None) {
                return Ok(true);
            }
            for (entry, same) in page.entries.iter().zip(found) {
                if entry.is_directory() && lost.iter().any(|it| it.may_hide_more_than(entry)) {
                    due.push((entry.inode, same, Bytes::new()));
                }
            }
            if let Some(last) = page.entries.last().filter(|_| page.more) {
                due.push((directory, in_other, last.name.clone()));
            }
        }
        Ok(false)
    }

    /// Returns the inode that stands for an entry of `side` in the other cluster. `directory` stands for its directory.
    async fn counterpart(
        &self,
        side: Side,
        entry: &Entry,
        directory: Option<u64>,
    ) -> Result<Option<u64>, Refusal> {
        let is_two_way = self.end(Side::Target).sends();
        if !is_two_way
            && let Some(partner) = Box::pin(self.partner_inode(side, entry.inode)).await?
        {
            return Ok(Some(partner));
        }
        let Some(parent) = directory else {
            return Ok(None);
        };
        let name = entry.name.clone();
        let place = v1::StreamPlace { parent, name };
        let found = Box::pin(self.end(side.other()).entry_at(&place)).await?;
        let Some(same) = found.filter(|it| it.kind == entry.kind) else {
            return Ok(None);
        };
        let counts = match is_two_way {
            true => shows_all_of(&same, entry),
            // The stream pairs those two later, as in a first copy into a target that already has the tree.
            false => Box::pin(self.partner_inode(side.other(), same.inode))
                .await?
                .is_none(),
        };
        Ok(counts.then_some(same.inode))
    }
}

/// Returns whether `same` has the content of `entry`, and shows it to all users of that one.
fn shows_all_of(same: &Entry, entry: &Entry) -> bool {
    (!entry.is_file() || same.is_copy_of(entry))
        && same.link_target == entry.link_target
        && !same.may_hide_more_than(entry)
}

/// Returns the inode of the source that the write pairs with a directory of the target.
fn joined_with(write: &Write, directory: &Entry) -> Option<u64> {
    let mut rows = write.rows.iter();
    rows.find(|row| !row.is_of_target && row.partner == directory.inode)
        .map(|row| row.inode)
}
