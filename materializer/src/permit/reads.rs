//! Answers stats and listings for a user, now and in the past (FOLD-M1, FOLD-M4, FOLD-M5). The grants in the answers are not signed yet.
use super::bits::{FOUND, Node, READ, SEARCH, WRITE};
use super::way::{Above, Reached, WHOLE_PATH, Way, climb, closed_today};
use super::who::Who;
use crate::read::{self, At};
use crate::state::ROOT_INODE;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Names, Operation};
use dfs_wire::{Code, Refusal, v1};

/// The answer to a stat.
#[derive(Debug)]
pub(crate) struct Looked {
    pub(crate) entry: v1::Entry,
    /// The entry must not be sent before [`check_moved`] has passed: it has content or extended attributes of the past, and
    /// the file was renamed or removed since.
    pub(crate) is_moved: bool,
}

/// A user who reads one state.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    at: At<'a>,
    head: At<'a>,
    who: Who<'a>,
    operation: Operation<'a>,
}

/// Says if the user may read a file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Readable {
    Yes,
    No,
    /// The user could at that moment, but cannot today.
    NotToday,
    /// The user could at that moment, and the file has another place today, or none.
    Moved,
}

impl<'a> Reader<'a> {
    pub(super) fn new(at: At<'a>, who: Who<'a>, verb: &'a str, path: &'a v1::Path) -> Reader<'a> {
        let head = At::head(at.snapshot);
        let past_lsn = (at.lsn < head.lsn).then_some(at.lsn);
        Reader {
            at,
            head,
            who: Who {
                past_lsn,
                ..who.in_tree(path.tree)
            },
            operation: Operation { verb, path },
        }
    }

    pub(super) fn way(&self) -> Way<'_, At<'a>> {
        Way {
            state: &self.at,
            today: self.who.past_lsn.map(|_| &self.head),
            who: self.who,
            operation: self.operation,
        }
    }

    fn readable(&self, parent: u64, name: &[u8], file: Node<'_>) -> Result<Readable, Refusal> {
        if !self.who.may_use(file, READ) {
            return Ok(Readable::No);
        }
        if self.who.past_lsn.is_none() || self.who.granted(file.inode) & READ != 0 {
            return Ok(Readable::Yes);
        }
        let row = self.head.entry(self.operation.path.tree, parent, name)?;
        Ok(match row.filter(|row| row.value.inode == file.inode) {
            Some(row) if self.who.today().may_use(Node::from(&row.value), READ) => Readable::Yes,
            Some(_) => Readable::NotToday,
            None => Readable::Moved,
        })
    }

    /// Refuses if the request needs the permission to read a file, and the user lacks it.
    fn need_readable(&self, readable: Readable, file: Node<'_>) -> Result<(), Refusal> {
        let (who, operation) = (self.who, self.operation);
        match readable {
            Readable::Yes | Readable::Moved => Ok(()),
            Readable::No => Err(who.lacks(operation, file, READ, &walk::show(operation.path))),
            Readable::NotToday => Err(closed_today(who, operation)),
        }
    }

    /// Returns `None` in a branch (FOLD-J4).
    fn grant(&self, inode: u64, rights: u32) -> Option<v1::Grant> {
        (self.operation.path.tree == 0).then(|| v1::Grant {
            inode,
            rights,
            lsn: self.at.lsn,
            is_of_past: self.who.past_lsn.is_some(),
            ..v1::Grant::default()
        })
    }

    /// Removes the checksum of a file that is not readable, and adds the grant for one that is opened.
    fn finish(
        &self,
        request: &v1::StatRequest,
        mut entry: v1::Entry,
        readable: Readable,
    ) -> Looked {
        let is_moved = readable == Readable::Moved && wants_secrets(request, entry.kind());
        if readable != Readable::Yes && !is_moved {
            entry.crc32c = 0;
        }
        if request.with_content && entry.kind() == v1::Kind::File {
            let writes = self.who.past_lsn.is_none() && self.who.may(Node::from(&entry), WRITE);
            let rights = FOUND | READ | if writes { WRITE } else { 0 };
            entry.grants.extend(self.grant(entry.inode, rights));
        }
        Looked { entry, is_moved }
    }
}

/// Returns whether the answer has anything that needs the permission to read.
fn wants_secrets(request: &v1::StatRequest, kind: v1::Kind) -> bool {
    request.with_xattrs || request.with_content && kind == v1::Kind::File
}

fn verb_of(request: &v1::StatRequest) -> &'static str {
    match request.with_content || request.with_xattrs {
        true => "read",
        false => "stat",
    }
}

/// Refuses with NOT_FOUND if the request names an inode that may be elsewhere. Continue with [`followed`] then.
pub(crate) fn stat(at: At<'_>, who: Who<'_>, request: &v1::StatRequest) -> Result<Looked, Refusal> {
    let root = v1::Path::default();
    let path = request.path.as_ref().unwrap_or(&root);
    let reader = Reader::new(at, who, verb_of(request), path);
    let (way, not_found) = (reader.way(), || reader.operation.not_found());
    let Reached {
        mut located,
        is_listed,
        ..
    } = match way.locate_granted() {
        Err(it) if it.code() == Code::Denied && reader.who.granted(request.inode) != 0 => {
            return Err(not_found());
        }
        reached => reached?,
    };
    let row = located.entry.take();
    let row = row.filter(|row| request.inode == 0 || request.inode == row.value.inode);
    let row = row.ok_or_else(not_found)?;
    let node = Node::from(&row.value);
    who.need_opening(reader.operation, node)?;
    let searched = located.above.is_some().then_some(located.parent);
    let readable = match node.kind {
        v1::Kind::Directory => Readable::Yes,
        _ => reader.readable(located.parent, &located.name, node)?,
    };
    if node.kind == v1::Kind::Directory && request.with_xattrs {
        way.need(&row.value, READ, WHOLE_PATH, searched)?;
    } else if wants_secrets(request, node.kind) {
        reader.need_readable(readable, node)?;
    }
    // A file with several names may be found by its inode alone, and then no directory vouches for it.
    let found = (!is_listed || row.value.linked).then_some(node.inode);
    let directory = searched.filter(|parent| !is_listed && *parent != ROOT_INODE);
    let mut entry = read::stat_located(at, request, located, row)?;
    let inodes = found.into_iter().chain(directory);
    entry
        .grants
        .extend(inodes.filter_map(|inode| reader.grant(inode, FOUND)));
    Ok(reader.finish(request, entry, readable))
}

/// A user sees the locks of a file if a grant or a stat shows the file.
pub(crate) fn check_test_lock(
    at: At<'_>,
    who: Who<'_>,
    request: &v1::TestLockRequest,
) -> Result<(), Refusal> {
    let tree = request.path.as_ref().map_or(0, |path| path.tree);
    if who.in_tree(tree).granted(request.inode) != 0 {
        return Ok(());
    }
    let request = v1::StatRequest {
        path: request.path.clone(),
        inode: request.inode,
        ..v1::StatRequest::default()
    };
    stat(at, who, &request).map(drop)
}

/// Checks an entry that was found by its inode at another place than the request names. `None`: it was not found.
pub(crate) fn followed(
    at: At<'_>,
    who: Who<'_>,
    request: &v1::StatRequest,
    entry: Option<v1::Entry>,
) -> Result<Looked, Refusal> {
    let path = request.path.clone().unwrap_or_default();
    let reader = Reader::new(at, who, verb_of(request), &path);
    let who = reader.who;
    let unknown = || {
        let why = "it was removed, or moved to a directory that you may not list";
        Refusal::new(Code::NotFound, format!("inode {}", request.inode), why)
    };
    let entry = entry.filter(|entry| entry.kind() != v1::Kind::Directory);
    let entry = entry.ok_or_else(unknown)?;
    if who.granted(entry.inode) == 0 {
        let is_open = |state: At<'_>, who: Who<'_>, wanted| {
            opens(state, who, path.tree, entry.parent, wanted)
        };
        if entry.links == 0
            || is_open(at, who, READ | SEARCH)? != Above::Open
            || is_open(reader.head, who.today(), SEARCH)? == Above::Closed
        {
            return Err(unknown());
        }
    }
    let node = Node::from(&entry);
    who.need_opening(reader.operation, node)?;
    let readable = match entry.links {
        0 if who.may_use(node, READ) => Readable::Yes,
        _ => reader.readable(entry.parent, &entry.name, node)?,
    };
    if wants_secrets(request, node.kind) {
        reader.need_readable(readable, node)?;
    }
    Ok(reader.finish(request, entry, readable))
}

/// Checks a permission on a directory and on all above it.
fn opens(
    at: At<'_>,
    who: Who<'_>,
    tree: u64,
    directory: u64,
    wanted: u32,
) -> Result<Above, Refusal> {
    let row = walk::entry_of(&at, tree, directory)?.filter(|row| row.value.inode == directory);
    if row.is_some_and(|row| !who.may(Node::from(&row.value), wanted)) {
        return Ok(Above::Closed);
    }
    climb(&at, who, tree, directory, wanted)
}

/// FOLD-M5: checks today's permissions of a file that has left its place. `today` is the file in the state `head`, or `None`
/// if it could not be followed.
pub(crate) fn check_moved(
    head: At<'_>,
    who: Who<'_>,
    path: &v1::Path,
    today: Option<&v1::Entry>,
) -> Result<(), Refusal> {
    let who = who.in_tree(path.tree);
    let is_allowed = match today {
        None => false,
        Some(file) if file.links == 0 => true,
        Some(file) => {
            who.may_use(Node::from(file), READ)
                && (who.granted(file.inode) != 0
                    || file.name.is_empty()
                    || opens(head, who, path.tree, file.parent, SEARCH)? != Above::Closed)
        }
    };
    match is_allowed {
        true => Ok(()),
        false => Err(closed_today(who, Operation { verb: "read", path })),
    }
}

/// A listing has the attributes of the entries, so it needs the permissions to read and to search.
pub(crate) fn list(
    at: At<'_>,
    who: Who<'_>,
    request: &v1::ListRequest,
) -> Result<v1::Listing, Refusal> {
    let path = request.path.clone().unwrap_or_default();
    let reader = Reader::new(at, who, "list", &path);
    let way = reader.way();
    let Reached {
        located, is_listed, ..
    } = way.locate_granted()?;
    let mut inode = 0;
    if let Some(row) = &located.entry
        && row.value.kind() == v1::Kind::Directory
    {
        let searched = located.above.is_some().then_some(located.parent);
        way.need(&row.value, READ | SEARCH, WHOLE_PATH, searched)?;
        inode = row.value.inode;
    }
    let is_readable = |name: &[u8], file: &EntryValue| -> Result<bool, Refusal> {
        Ok(reader.readable(inode, name, Node::from(file))? == Readable::Yes)
    };
    // FOLD-R5: a page that ends early shows a name of another moment, at which the directory may have been closed.
    let request = &v1::ListRequest {
        may_end_early: false,
        ..request.clone()
    };
    let mut listing = read::list_located(at, reader.operation, request, located, &is_readable)?;
    if !is_listed {
        let all = listing.directory.iter_mut().chain(&mut listing.entries);
        for directory in all.filter(|entry| entry.kind() == v1::Kind::Directory) {
            directory
                .grants
                .extend(reader.grant(directory.inode, FOUND));
        }
    }
    Ok(listing)
}
