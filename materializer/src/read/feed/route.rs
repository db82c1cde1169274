//! Finds the whole path of a name at the LSN of its event (FOLD-R6).
use super::changes::{Change, Spot};
use crate::read::At;
use crate::state::ROOT_INODE;
use crate::state::rows::Row;
use crate::state::values::PlaceValue;
use crate::state::walk::Names;
use bytes::Bytes;
use dfs_wire::Refusal;
use dfs_wire::limits::PATH_BYTES_MAX;
use std::collections::BTreeMap;

/// The places of directories that one page has read. Most events are in few directories, which seldom move.
#[derive(Default)]
pub(crate) struct Places(BTreeMap<(u64, u64), Option<Row<PlaceValue>>>);

impl Places {
    fn of(&mut self, at: At<'_>, tree: u64, inode: u64) -> Result<Option<PlaceValue>, Refusal> {
        let newest = match self.0.get(&(tree, inode)) {
            Some(newest) => newest.clone(),
            None => {
                let newest = At::head(at.snapshot).place_row(tree, inode)?;
                self.0.entry((tree, inode)).or_insert(newest).clone()
            }
        };
        match newest {
            Some(row) if row.lsn <= at.lsn => Ok(Some(row.value)),
            _ => at.place(tree, inode),
        }
    }
}

/// The way from the root to an entry. It is empty for the root itself.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) tree: u64,
    pub(crate) names: Vec<Bytes>,
    /// The inode of the directory that has each name.
    pub(crate) directories: Vec<u64>,
}

impl Route {
    /// Returns `None` if there is no path. No record moves a directory that it also changes a name in, so the state
    /// after the record gives the old paths too.
    pub(crate) fn to(
        at: At<'_>,
        spot: Option<Spot<'_>>,
        places: &mut Places,
    ) -> Result<Option<Route>, Refusal> {
        Route::find(at, spot, places, true)
    }

    /// Returns `None` unless all directories of the path exist in exactly this state.
    pub(crate) fn existing(
        at: At<'_>,
        spot: Spot<'_>,
        places: &mut Places,
    ) -> Result<Option<Route>, Refusal> {
        Route::find(at, Some(spot), places, false)
    }

    fn find(
        at: At<'_>,
        spot: Option<Spot<'_>>,
        places: &mut Places,
        with_just_removed: bool,
    ) -> Result<Option<Route>, Refusal> {
        let Some(Spot {
            tree,
            mut parent,
            name,
        }) = spot
        else {
            return Ok(None);
        };
        if name.is_empty() {
            // This is the root, or a file that the request has named by its inode.
            return Ok((parent == 0).then(|| Route {
                tree,
                names: Vec::new(),
                directories: Vec::new(),
            }));
        }
        let (mut names, mut directories) = (vec![name.clone()], vec![parent]);
        while parent != ROOT_INODE {
            let mut place = places.of(at, tree, parent)?.filter(|place| !place.detached);
            // A record for an object also removes the directories that it leaves empty (FOLD-O2).
            if place.is_none()
                && with_just_removed
                && let Some(before) = at.before()
            {
                place = before.place(tree, parent)?;
            }
            match place {
                Some(place) if !place.detached && names.len() <= PATH_BYTES_MAX => {
                    parent = place.parent;
                    names.push(place.name);
                    directories.push(parent);
                }
                _ => return Ok(None),
            }
        }
        names.reverse();
        directories.reverse();
        Ok(Some(Route {
            tree,
            names,
            directories,
        }))
    }

    /// Returns the path with a leading slash.
    pub(crate) fn path(&self) -> Bytes {
        let bytes = self.names.iter().map(|name| name.len() + 1).sum();
        let mut path = Vec::with_capacity(bytes);
        for name in &self.names {
            path.push(b'/');
            path.extend_from_slice(name);
        }
        if path.is_empty() {
            path.push(b'/');
        }
        path.into()
    }
}

/// The paths of an entry before and after a change.
#[derive(Clone)]
pub(crate) struct Sides {
    pub(crate) before: Option<Route>,
    pub(crate) after: Option<Route>,
}

impl Sides {
    pub(crate) fn of(
        at: At<'_>,
        change: &Change<'_>,
        places: &mut Places,
    ) -> Result<Sides, Refusal> {
        Ok(Sides {
            before: Route::to(at, change.before, places)?,
            after: Route::to(at, change.after, places)?,
        })
    }

    pub(crate) fn names(&self) -> usize {
        self.routes().map(|it| it.names.len()).sum()
    }

    pub(crate) fn routes(&self) -> impl Iterator<Item = &Route> {
        self.before.iter().chain(&self.after)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.before.is_none() && self.after.is_none()
    }
}
