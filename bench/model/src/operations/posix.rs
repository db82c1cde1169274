//! Operations that only mounts request.
use super::{Doing, path};
use crate::tree::Node;
use dfs_wire::{Code, v1};

impl Doing<'_> {
    pub(super) fn exchange(&mut self, op: &v1::Exchange) -> Result<(), Code> {
        let mut both = Vec::new();
        for at in [&op.first, &op.second] {
            let names = self.tree.resolve(&path(at))?;
            if names.is_empty() {
                return Err(Code::Invalid);
            }
            let link = self.tree.node(&names).ok_or(Code::NotFound)?.link;
            both.push((names, link));
        }
        let [(first, link), (second, other_link)] = &both[..] else {
            return Err(Code::Invalid);
        };
        if first == second || (*link > 0 && link == other_link) {
            return Ok(());
        }
        if first.starts_with(second) || second.starts_with(first) {
            return Err(Code::WrongKind);
        }
        let taken = [self.tree.take(first), self.tree.take(second)];
        for (to, moved) in [second, first].into_iter().zip(taken) {
            for (below, mut node) in moved {
                if below.is_empty() {
                    node.lsn = self.lsn;
                }
                self.tree.put([&to[..], &below].concat(), node);
            }
        }
        self.touch_above(first);
        self.touch_above(second);
        Ok(())
    }

    pub(super) fn make_special(&mut self, op: &v1::MakeSpecial) -> Result<(), Code> {
        let special = op.special.unwrap_or_default();
        let is_device = special.kind > v1::SpecialKind::Socket as i32;
        if !(1..=4).contains(&special.kind) || (!is_device && special.major + special.minor > 0) {
            return Err(Code::Invalid);
        }
        let names = self.tree.resolve(&path(&op.path))?;
        let attr = self.attr(op.attr, 0o644)?;
        if self.tree.node(&names).is_some() {
            return Err(Code::Exists);
        }
        let made = Node {
            special: op.special,
            ..Node::file(attr, v1::Content::default(), self.lsn)
        };
        self.make_heir(names, made);
        Ok(())
    }

    pub(super) fn set_times(&mut self, op: &v1::SetTimes) -> Result<(), Code> {
        let names = self.tree.resolve(&path(&op.path))?;
        let lsn = self.lsn;
        let node = self.tree.node_mut(&names).ok_or(Code::NotFound)?;
        if op.mtime_ns.is_some() {
            node.atime_ns = node.atime_ns.or(Some(node.attr.mtime_ns));
        }
        node.atime_ns = op.atime_ns.or(node.atime_ns);
        node.attr.mtime_ns = op.mtime_ns.unwrap_or(node.attr.mtime_ns);
        node.lsn = lsn;
        let node = node.clone();
        self.tree.spread(&node);
        Ok(())
    }

    pub(super) fn make_held(&mut self, op: &v1::MakeHeld) -> Result<(), Code> {
        let names = self.tree.resolve(&path(&op.path))?;
        if self.tree.node(&names).is_some() {
            return Err(Code::Exists);
        }
        self.put(names, op.attr, v1::Content::default())?;
        let path = op.path.clone();
        self.hold(&v1::Hold {
            path,
            is_for_writing: false,
        })
    }

    pub(super) fn hold(&mut self, op: &v1::Hold) -> Result<(), Code> {
        let names = self.tree.resolve(&path(&op.path))?;
        let node = self.tree.node_mut(&names).ok_or(Code::NotFound)?;
        if node.kind == v1::Kind::Directory {
            return Err(Code::WrongKind);
        }
        node.is_held = true;
        let link = node.link;
        self.tree.hold(link);
        Ok(())
    }
}
