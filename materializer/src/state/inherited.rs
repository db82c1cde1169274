//! Lets a branch read the rows that it has not changed from the main tree at its fork (FOLD-J2).
//!
//! These functions take the stored rows, and answer as if each branch had a copy of the main tree. Only a range within one
//! tree inherits. So searches through a whole keyspace find each stored row once.
use super::branches;
use super::keys::{self, letter};
use super::rows::{self, Versioned};
use super::scan_at;
use crate::view::{Keyspace, Read, Scan, ViewError};
use bytes::Bytes;
use std::cmp::Ordering;
use std::iter::Peekable;

/// A key with its row.
type Keyed = (Bytes, Bytes);

/// Stored rows, together with those that branches inherit.
#[derive(Clone, Copy)]
pub(crate) struct Inheriting<R> {
    pub(crate) stored: R,
    /// False if `stored` has the inherited rows already.
    pub(crate) adds: bool,
}

impl<R: Read> Read for Inheriting<R> {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        match self.adds {
            true => get(&self.stored, space, key),
            false => self.stored.get(space, key),
        }
    }

    fn scan<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        match self.adds {
            true => scan(&self.stored, space, from, to),
            false => self.stored.scan(space, from, to),
        }
    }

    fn last(&self, space: Keyspace, from: &[u8], to: &[u8]) -> Result<Option<Keyed>, ViewError> {
        match self.adds {
            true => last(&self.stored, space, from, to),
            false => self.stored.last(space, from, to),
        }
    }
}

/// The branch of a key, and the state that it inherits.
#[derive(Clone, Copy)]
struct Fork {
    tree: u64,
    lsn: u64,
    /// The position of the tree in the key.
    offset: usize,
}

/// Returns the branch that a key of the namespace or of the skeleton belongs to.
pub(crate) fn branch_of(space: Keyspace, key: &[u8]) -> Option<u64> {
    let numbers = match (space, key) {
        (Keyspace::Head | Keyspace::History, _) => key,
        (Keyspace::Control, [letter::PLACE | letter::PLACE_HISTORY, rest @ ..]) => rest,
        _ => return None,
    };
    let [tree, _, ..] = numbers.as_chunks::<8>().0 else {
        return None;
    };
    Some(u64::from_be_bytes(*tree)).filter(|tree| *tree != 0)
}

impl Fork {
    /// Returns `None` unless both keys belong to the same branch. For the main tree, this reads nothing.
    fn of(
        stored: &dyn Read,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<Fork>, ViewError> {
        let Some(tree) = branch_of(space, from) else {
            return Ok(None);
        };
        if branch_of(space, to) != Some(tree) {
            return Ok(None);
        }
        Ok(branches::get(stored, tree)?.map(|branch| Fork {
            tree,
            lsn: branch.fork_lsn,
            offset: usize::from(space == Keyspace::Control),
        }))
    }

    fn in_tree(self, tree: u64, key: &[u8]) -> Vec<u8> {
        let (letter, rest) = (&key[..self.offset], &key[self.offset + 8..]);
        [letter, &tree.to_be_bytes(), rest].concat()
    }

    fn in_main(self, key: &[u8]) -> Vec<u8> {
        self.in_tree(0, key)
    }

    fn in_branch(self, key: &[u8]) -> Bytes {
        self.in_tree(self.tree, key).into()
    }

    /// Returns whether a superseded row is the version of the fork. In a branch, it shows that the branch has replaced or
    /// removed the inherited row. The pin of the fork keeps it for as long as the branch exists.
    fn is_at(self, superseded: &Bytes) -> Result<bool, ViewError> {
        let (until, row) = rows::split_superseded(superseded)?;
        Ok((rows::split(&row)?.lsn..until).contains(&self.lsn))
    }

    /// Returns whether the branch has ended the inherited row of a key, and passes the `versions` up to this key.
    fn has_ended(self, versions: &mut Peekable<Scan<'_>>, key: &[u8]) -> Result<bool, ViewError> {
        let order = |at: &[u8]| keys::split_history(at).map(|(head, _)| head.cmp(key));
        let is_passed = |row: &Result<Keyed, ViewError>| match row {
            Ok((at, _)) => order(at) != Some(Ordering::Greater),
            Err(_) => true,
        };
        let mut has_ended = false;
        while let Some(row) = versions.next_if(is_passed) {
            let (at, row) = row?;
            has_ended |= order(&at) == Some(Ordering::Equal) && self.is_at(&row)?;
        }
        Ok(has_ended)
    }
}

pub(crate) fn get(
    stored: &dyn Read,
    space: Keyspace,
    key: &[u8],
) -> Result<Option<Bytes>, ViewError> {
    let own = stored.get(space, key)?;
    let kind = match (&own, space, key.first()) {
        (None, Keyspace::Head, _) => Versioned::Namespace,
        (None, Keyspace::Control, Some(&letter::PLACE)) => Versioned::Skeleton,
        _ => return Ok(own),
    };
    let Some(fork) = Fork::of(stored, space, key, key)? else {
        return Ok(None);
    };
    let (history, prefix) = kind.superseded(key);
    let (from, to) = keys::history_until(&prefix, fork.lsn);
    let ended = stored.scan(history, &from, &to).next().transpose()?;
    if let Some((_, row)) = ended
        && fork.is_at(&row)?
    {
        return Ok(None);
    }
    let row = rows::at(stored, kind, &fork.in_main(key), fork.lsn)?;
    Ok(row.map(|row| rows::encode(row.lsn, row.log_time_us, &row.value)))
}

/// The current rows of the skeleton are inherited only by [`get`], because scans of them look for work to do.
pub(crate) fn scan<'a>(stored: &'a dyn Read, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
    let own = stored.scan(space, from, to);
    let fork = match Fork::of(stored, space, from, to) {
        Ok(Some(fork)) => fork,
        Ok(None) => return own,
        Err(error) => return Box::new(std::iter::once(Err(error))),
    };
    let (first, end) = (fork.in_main(from), fork.in_main(to));
    match (space, from.first()) {
        (Keyspace::Head, _) => {
            let main = scan_at::past(stored, &first, &end, fork.lsn).map(move |row| {
                let (key, row) = row?;
                let row = rows::encode(row.lsn, row.log_time_us, &row.value);
                Ok((fork.in_branch(&key), row))
            });
            let mut versions =
                scan_at::versions_until(stored, Keyspace::History, from, to, fork.lsn).peekable();
            // A range of history may begin with versions of the key before it.
            let from = from.to_vec();
            merged(own, Box::new(main), move |key, _| {
                Ok(key >= &from[..] && !fork.has_ended(&mut versions, key)?)
            })
        }
        (Keyspace::Control, Some(&letter::PLACE)) => own,
        _ => {
            let main = scan_at::versions_until(stored, space, &first, &end, fork.lsn);
            let main = main.map(move |row| row.map(|(key, row)| (fork.in_branch(&key), row)));
            merged(own, Box::new(main), move |_, row| {
                Ok(rows::until(row)? <= fork.lsn)
            })
        }
    }
}

/// Returns all rows of `own`, and those of `main` that have another key and are inherited.
fn merged<'a>(
    own: Scan<'a>,
    main: Scan<'a>,
    mut is_inherited: impl FnMut(&[u8], &Bytes) -> Result<bool, ViewError> + 'a,
) -> Scan<'a> {
    let (mut own, mut main) = (own.peekable(), main.peekable());
    Box::new(std::iter::from_fn(move || {
        loop {
            let order = match (own.peek(), main.peek()) {
                (Some(Err(_)), _) | (_, None) => Ordering::Less,
                (_, Some(Err(_))) | (None, _) => Ordering::Greater,
                (Some(Ok(one)), Some(Ok(other))) => one.0.cmp(&other.0),
            };
            if order == Ordering::Equal {
                main.next();
            }
            if order != Ordering::Greater {
                return own.next();
            }
            let found = main
                .next()?
                .and_then(|(key, row)| Ok(is_inherited(&key, &row)?.then_some((key, row))));
            if let Some(found) = found.transpose() {
                return Some(found);
            }
        }
    }))
}

pub(crate) fn last(
    stored: &dyn Read,
    space: Keyspace,
    from: &[u8],
    to: &[u8],
) -> Result<Option<Keyed>, ViewError> {
    let own = stored.last(space, from, to)?;
    let Some(fork) = Fork::of(stored, space, from, to)? else {
        return Ok(own);
    };
    // Only keys above the branch's own row can change the answer.
    let first = fork.in_main(own.as_ref().map_or(from, |(key, _)| &key[..]));
    let mut end = fork.in_main(to);
    while first < end {
        let found = stored.last(space, &first, &end)?;
        let (key, row) = if space == Keyspace::Head {
            let past = stored.last(Keyspace::History, &first, &end)?;
            let past = past.and_then(|(at, _)| Some(at.slice(..keys::split_history(&at)?.0.len())));
            let Some(key) = found.map(|(key, _)| key).max(past) else {
                break;
            };
            let row = get(stored, space, &fork.in_branch(&key))?;
            (key, row)
        } else {
            let Some((key, row)) = found else { break };
            let is_inherited = rows::until(&row)? <= fork.lsn;
            (key, is_inherited.then_some(row))
        };
        if let Some(row) = row.filter(|_| key[..] >= first[..]) {
            return Ok(Some((fork.in_branch(&key), row)));
        }
        end = key.to_vec();
    }
    Ok(own)
}

/// Returns the end of a range that has the rest of a tree. Such a range inherits nothing.
pub(crate) fn end_of(tree: u64) -> Vec<u8> {
    keys::own(tree + 1, 0)
}
