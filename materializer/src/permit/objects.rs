//! The permissions for keys. The deepest directory on the path of a key decides, wherever the object is kept (FOLD-O5).
use super::bits::{Node, READ, SEARCH, WRITE};
use super::target::check_sticky;
use super::way::{Way, closed_today, shown};
use super::who::Who;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Names, Operation};
use dfs_wire::{Refusal, v1};

/// A user whom permissions limit, and the key that a request names.
pub(crate) struct Rights<'a, N> {
    way: Way<'a, N>,
}

impl Who<'_> {
    pub(crate) fn is_gateway(self) -> bool {
        self.user.role() == v1::UserRole::Gateway
    }

    /// FOLD-O6: refuses a user who may not apply the lifecycle rules of buckets.
    pub(crate) fn need_gateway(self, operation: Operation<'_>) -> Result<(), Refusal> {
        match self.is_gateway() {
            true => Ok(()),
            false => Err(self.refuse(operation, "may not apply lifecycle rules")),
        }
    }
}

impl<'a, N: Names> Rights<'a, N> {
    pub(crate) fn new(state: &'a N, who: Who<'a>, operation: Operation<'a>) -> Rights<'a, N> {
        let way = Way {
            state,
            today: None,
            who: who.in_tree(operation.path.tree),
            operation,
        };
        Rights { way }
    }

    /// Says that the state is the one at `lsn`, so that today's permissions apply too (FOLD-M5).
    pub(crate) fn of_the_past(mut self, lsn: u64, today: &'a N) -> Rights<'a, N> {
        self.way.today = Some(today);
        self.way.who.past_lsn = Some(lsn);
        self
    }

    pub(crate) fn locate(&self, bucket: Operation<'_>) -> Result<Located, N::Stop> {
        let way = Way {
            state: self.way.state,
            today: self.way.today,
            who: self.way.who,
            operation: bucket,
        };
        Ok(way.locate()?.located)
    }

    /// `depth` names lead to the directory, and the user may search its parent.
    pub(crate) fn need_search(
        &self,
        parent: u64,
        directory: &EntryValue,
        depth: usize,
    ) -> Result<(), N::Stop> {
        self.way.need(directory, SEARCH, depth, Some(parent))
    }

    pub(crate) fn need_list(
        &self,
        parent: u64,
        directory: &EntryValue,
        depth: usize,
    ) -> Result<(), N::Stop> {
        self.way.need(directory, READ | SEARCH, depth, Some(parent))
    }

    /// Checks that keys may be added to the directory, and that `ended` may be removed from it.
    pub(crate) fn need_change(
        &self,
        directory: &EntryValue,
        depth: usize,
        ended: Option<&EntryValue>,
    ) -> Result<(), Refusal> {
        let (who, operation, directory) = (self.way.who, self.way.operation, Node::from(directory));
        let shown = || shown(operation.path, depth);
        if !who.may(directory, WRITE | SEARCH) {
            return Err(who.lacks(operation, directory, WRITE | SEARCH, &shown()));
        }
        match ended {
            Some(entry) => check_sticky(who, operation, directory, Node::from(entry), shown),
            None => Ok(()),
        }
    }

    /// Checks that the user may read a file. Returns true if the state is a past one, and the file has left its place
    /// since. The caller must then check its permissions of today.
    pub(crate) fn need_read(
        &self,
        parent: u64,
        name: &[u8],
        file: &EntryValue,
    ) -> Result<bool, N::Stop> {
        let (who, operation) = (self.way.who, self.way.operation);
        self.need(file, READ)?;
        let is_file = file.kind() == v1::Kind::File;
        let Some(today) = self.way.today.filter(|_| is_file) else {
            return Ok(false);
        };
        let row = today.entry(operation.path.tree, parent, name)?;
        match row.filter(|row| row.value.inode == file.inode) {
            Some(row) if who.today().may(Node::from(&row.value), READ) => Ok(false),
            Some(_) => Err(closed_today(who, operation).into()),
            None => Ok(true),
        }
    }

    fn need(&self, entry: &EntryValue, wanted: u32) -> Result<(), Refusal> {
        let (who, operation, node) = (self.way.who, self.way.operation, Node::from(entry));
        match who.may(node, wanted) {
            true => Ok(()),
            false => Err(who.lacks(operation, node, wanted, &walk::show(operation.path))),
        }
    }

    /// Tags need the same permission as the attributes `user.*`.
    pub(crate) fn need_tags(&self, entry: &EntryValue) -> Result<(), Refusal> {
        match self.way.who.owns(Node::from(entry)) {
            true => Ok(()),
            false => self.need(entry, WRITE),
        }
    }

    /// Refuses an action unless the user owns the bucket.
    pub(crate) fn need_bucket(&self, bucket: &EntryValue, action: &str) -> Result<(), Refusal> {
        let (who, operation) = (self.way.who, self.way.operation);
        who.need_owner(operation, Node::from(bucket), action)
    }

    /// Only its owner uses an upload, and the owner of the bucket.
    pub(crate) fn need_upload(
        &self,
        bucket: &EntryValue,
        upload: &EntryValue,
    ) -> Result<(), Refusal> {
        let who = self.way.who;
        match who.owns(Node::from(bucket)) {
            true => Ok(()),
            false => who.need_owner(self.way.operation, Node::from(upload), "use the upload for"),
        }
    }
}
