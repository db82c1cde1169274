//! Plans the mutations that bring back a version of an entry. Undo and restore share them (FOLD-U5, FOLD-U6).
use super::{Stop, need};
use crate::objects;
use crate::plan::Unplanned;
use crate::plan::draft::RecordDraft;
use crate::plan::ops::content::Given;
use crate::plan::ops::{Plan, splice};
use crate::read::{Name, OldBytes, Version};
use crate::state::content::{is_in_extents, patches};
use crate::state::detached::is_due;
use crate::state::keys::{self, letter};
use crate::state::values::{EntryValue, PlaceValue};
use crate::state::walk::Names;
use crate::state::{self, rows};
use crate::view::Keyspace;
use dfs_wire::contents::replace_patches;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::v1::{self, UndoOutcome};

/// The entry that a record is about to make or to change.
pub(super) struct Subject<'a> {
    pub(super) at: &'a Name,
    /// The version that it gets.
    pub(super) old: &'a Version,
}

impl Subject<'_> {
    /// Gives the inode of the version a name again. The caller has checked that the name is free, and updates the parent.
    pub(super) fn revive(&self, plan: &mut Plan<'_>, draft: &mut RecordDraft) -> Result<(), Stop> {
        let old = &self.old.entry;
        need(plan, |who| who.may_name(&plan.planning, self.at, old))?;
        let mut made = self.made(old.inode, old.attr);
        if old.kind() == v1::Kind::Directory {
            made.with_entries = self.has_its_entries(plan)?;
            let stays = self.at.parent == self.old.at.parent;
            need(plan, |who| Ok(stays || who.may_move(old)))?;
        } else if let Some(live) = plan.planning.entry(self.at.tree, old.inode, &[])? {
            // It has other names, or a session holds it.
            need(plan, |who| Ok(who.may_link(&live.value)))?;
            draft.push(Kind::Linked(v1::Linked {
                tree: self.at.tree,
                from_parent: old.inode,
                to_parent: self.at.parent,
                to_name: self.at.name.clone(),
                inode: old.inode,
                kind: old.kind,
                ..v1::Linked::default()
            }));
            return Ok(());
        } else {
            need(plan, |who| Ok(who.may_revive(old)))?;
            made.has_own_row = true;
        }
        Ok(self.make(plan, draft, made)?)
    }

    /// Returns true if the directory is detached with all its entries, and false if it was removed empty.
    fn has_its_entries(&self, plan: &Plan<'_>) -> Result<bool, Stop> {
        let (inode, folded) = (self.old.entry.inode, plan.planning.folded);
        let planned = plan.planning.place(self.at.tree, inode)?;
        let key = keys::control(letter::PLACE, &[self.at.tree, inode]);
        let place = rows::current::<PlaceValue>(folded, Keyspace::Control, &key)?;
        match (planned, place) {
            (None, None) if !self.old.has_entries => Ok(false),
            (None, None) => Err(UndoOutcome::Collected.into()),
            (Some(planned), Some(place)) if planned.detached => {
                // FOLD-U6: its entries are collected only after a folded state has made them due.
                // FOLD-J5: a branch cannot list the entries that it has inherited below a removed directory as changes.
                let branch = state::branches::get(folded, self.at.tree)?;
                let is_inherited = branch.is_some_and(|it| place.lsn <= it.fork_lsn);
                if is_inherited || is_due(&place, state::retention_lsn(folded)?) {
                    return Err(UndoOutcome::Collected.into());
                }
                match place.lsn == self.old.lsn + 1 {
                    true => Ok(true),
                    false => Err(UndoOutcome::Moved.into()),
                }
            }
            _ => Err(UndoOutcome::Moved.into()),
        }
    }

    /// Returns the mutation that makes the entry, without bytes, extended attributes and ACLs.
    pub(super) fn made(&self, inode: u64, attr: Option<v1::Attr>) -> v1::Made {
        let old = &self.old.entry;
        v1::Made {
            tree: self.at.tree,
            parent: self.at.parent,
            name: self.at.name.clone(),
            inode,
            kind: old.kind,
            attr,
            content: old.content.as_ref().map(|_| v1::Content::default()),
            link_target: old.link_target.clone(),
            special: old.special,
            ..v1::Made::default()
        }
    }

    /// Makes the entry, and gives it everything else of the version. The caller updates the parent.
    pub(super) fn make(
        &self,
        plan: &mut Plan<'_>,
        draft: &mut RecordDraft,
        made: v1::Made,
    ) -> Result<(), Unplanned> {
        let plain = EntryValue {
            inode: made.inode,
            attr: made.attr,
            ..EntryValue::default()
        };
        draft.push(Kind::Made(made));
        if let OldBytes::Whole { content, source } = &self.old.bytes {
            self.guard(plan, draft, &self.old.bytes)?;
            draft.blocks(content);
            draft.push(Kind::ContentSet(v1::ContentSet {
                tree: self.at.tree,
                parent: self.at.parent,
                name: self.at.name.clone(),
                inode: plain.inode,
                content: Some(content.clone()),
                // The rows of the removed content may still be waiting for their release (FOLD-W4).
                content_id: plan.ids.allocate(),
                source: *source,
            }));
        }
        let wanted = EntryValue {
            attr: plain.attr,
            ..self.old.entry.clone()
        };
        self.set_attributes(draft, &plain, &wanted);
        Ok(())
    }

    /// Gives an existing file the bytes of the version, and then the attributes of `wanted`.
    pub(super) fn write(
        &self,
        plan: &mut Plan<'_>,
        draft: &mut RecordDraft,
        present: &EntryValue,
        wanted: &EntryValue,
    ) -> Result<(), Stop> {
        let (at, mut written) = (self.at.located(), present.clone());
        let bytes = self.bytes_for(present);
        self.guard(plan, draft, &bytes)?;
        if !matches!(bytes, OldBytes::Unread) {
            // The fold does the same (FOLD-O3).
            objects::end_info(&mut written);
        }
        match bytes {
            OldBytes::Unread => {}
            OldBytes::Whole { content, source } => {
                plan.set_content(draft, &at, present, Given { content, source })?;
            }
            OldBytes::Range {
                offset,
                length,
                content,
            } => {
                let crc32c = self.old.entry.content.as_ref().map_or(0, |it| it.crc32c);
                let change = splice::Change {
                    offset,
                    length,
                    content,
                    crc32c,
                };
                splice::push(plan, draft, &at, present, change)?;
                written.attr.get_or_insert_default().mtime_ns = plan.context.now_ns;
            }
        }
        self.set_attributes(draft, &written, wanted);
        Ok(())
    }

    /// Chooses the whole content instead of a range if a splice is not possible, or if it would leave other patches than
    /// the version had (FOLD-W6).
    fn bytes_for(&self, present: &EntryValue) -> OldBytes {
        let bytes = &self.old.bytes;
        let OldBytes::Range {
            offset,
            length,
            content,
        } = bytes
        else {
            return bytes.clone();
        };
        let left = replace_patches(
            patches(present),
            *offset..offset + length,
            content.patches(),
        );
        match is_in_extents(present) && left == patches(&self.old.entry) {
            true => bytes.clone(),
            false => self.old.large_bytes(),
        }
    }

    /// FOLD-S4, FOLD-K9: the extents of the version are safe only while it can be read.
    fn guard(
        &self,
        plan: &Plan<'_>,
        draft: &mut RecordDraft,
        bytes: &OldBytes,
    ) -> Result<(), Unplanned> {
        if is_in_extents(&self.old.entry) && !matches!(bytes, OldBytes::Unread) {
            draft.readable_lsns.insert(self.old.lsn);
            // Otherwise nothing could be undone while much garbage is removed.
            match (
                plan.planning.check_not_reaped_since(self.old.folded_lsn),
                bytes,
            ) {
                (
                    Err(Unplanned::Refused(_)),
                    OldBytes::Whole {
                        content,
                        source: None,
                    }
                    | OldBytes::Range { content, .. },
                ) if plan.planning.keeps_extents(content)? => {}
                (checked, _) => checked?,
            }
        }
        match bytes {
            OldBytes::Whole {
                source: Some(source),
                ..
            } => plan
                .planning
                .check_copied(source.tree, source.content_id, 0),
            _ => Ok(()),
        }
    }

    /// Adds the mutations for the attributes that differ.
    pub(super) fn set_attributes(
        &self,
        draft: &mut RecordDraft,
        present: &EntryValue,
        wanted: &EntryValue,
    ) {
        let (parent, name, inode) = (self.at.parent, &self.at.name, present.inode);
        let (old, new) = (
            present.attr.unwrap_or_default(),
            wanted.attr.unwrap_or_default(),
        );
        let has_other_atime = present.atime_ns != wanted.atime_ns;
        if old != new || has_other_atime {
            draft.push(Kind::AttrSet(v1::AttrSet {
                tree: self.at.tree,
                parent,
                name: name.clone(),
                inode,
                mode: (old.mode != new.mode).then_some(new.mode),
                uid: (old.uid != new.uid).then_some(new.uid),
                gid: (old.gid != new.gid).then_some(new.gid),
                mtime_ns: (old.mtime_ns != new.mtime_ns).then_some(new.mtime_ns),
                atime_ns: wanted.atime_ns.filter(|_| has_other_atime),
                clears_atime: has_other_atime && wanted.atime_ns.is_none(),
            }));
        }
        if present.xattrs != wanted.xattrs {
            let is_wanted =
                |xattr: &v1::Xattr| wanted.xattrs.iter().any(|it| it.name == xattr.name);
            let unwanted = present.xattrs.iter().filter(|it| !is_wanted(it));
            draft.push(Kind::XattrSet(v1::XattrSet {
                tree: self.at.tree,
                parent,
                name: name.clone(),
                inode,
                set: objects::without_other_lock(&wanted.xattrs, &present.xattrs),
                removed: unwanted.map(|xattr| xattr.name.clone()).collect(),
            }));
        }
        if (&present.acl, &present.default_acl) != (&wanted.acl, &wanted.default_acl) {
            draft.push(Kind::AclSet(v1::AclSet {
                tree: self.at.tree,
                parent,
                name: name.clone(),
                inode,
                access: wanted.acl.clone(),
                default_acl: wanted.default_acl.clone(),
            }));
        }
    }
}
