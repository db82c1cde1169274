//! Names the files that a backup cannot restore, because it lacks some of their extents.
use std::collections::BTreeSet;

use dfs_cli::{address, figures, quote};
use dfs_materializer::replay::{State, Walked};
use dfs_wire::{Code, Refusal, v1};

use crate::replaying::Replayed;

/// The most names that are kept, and the most that a refusal shows.
const NAMED_MAX: usize = 10_000;
const REFUSED_MAX: usize = 5;
pub(crate) const GIVE_UP: &str =
    "Use another moment, or add --give-up-lost to restore everything else";

/// Says what a restore does with files that the archive cannot return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfLost {
    Refuse,
    GiveUp,
}

/// The entry at which a walk begins.
#[derive(Clone, Debug, Default)]
pub(crate) struct Top {
    pub(crate) path: v1::Path,
    /// The name of its branch; empty in the main tree.
    pub(crate) branch: String,
    /// Entries up to this LSN are inherited from the main tree; 0 in the main tree.
    pub(crate) fork_lsn: u64,
}

impl Top {
    /// Returns the roots of the main tree and of all complete branches.
    pub(crate) fn roots(state: &State) -> Result<Vec<Top>, Refusal> {
        let roots = state.roots()?.into_iter().map(|(path, pin)| Top {
            path,
            fork_lsn: pin.as_ref().map_or(0, |pin| pin.lsn),
            branch: pin.map(|pin| pin.name).unwrap_or_default(),
        });
        Ok(roots.collect())
    }

    /// Returns the address of an entry below it, for people.
    pub(crate) fn shown(&self, below: &[u8]) -> String {
        let path = match below {
            b"" => self.path.path.to_vec(),
            _ => address::join(&self.path.path, below),
        };
        let colon = if self.branch.is_empty() { "" } else { ":" };
        let path = address::escape(&path);
        quote::shown(&[self.branch.as_bytes(), colon.as_bytes(), &path[..]].concat())
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct LostFiles {
    /// The addresses of the first ones.
    pub(crate) named: Vec<String>,
    pub(crate) count: u64,
}

/// Returns whether a file has such an extent.
pub(crate) fn uses(walked: &Walked, is_such: impl Fn(&v1::ExtentRef) -> bool) -> bool {
    let content = walked.entry.content.as_ref();
    content.is_some_and(|content| content.extents.iter().any(is_such))
}

impl LostFiles {
    /// Returns the files with a lost extent. It reads the whole trees, and may block.
    pub(crate) fn find(
        replayed: &Replayed,
        tops: &[Top],
        is_lost: impl Fn(&v1::ExtentRef) -> bool,
    ) -> Result<LostFiles, Refusal> {
        let mut lost = LostFiles::default();
        for top in tops {
            for walked in replayed.state.walk(&top.path, replayed.moment.lsn)? {
                let walked = walked?;
                if uses(&walked, &is_lost) {
                    lost.add(top, &walked.path);
                }
            }
        }
        Ok(lost)
    }

    /// Returns the files with an extent that the cluster did not give to the archive. It may block.
    pub(crate) fn unarchived(replayed: &Replayed, tops: &[Top]) -> Result<LostFiles, Refusal> {
        // FOLD-K8: an earlier moment may name extents that were deleted before the base, and so have no place.
        match replayed.packs.lacks_some() || replayed.moment.lsn < replayed.state.stamp().lsn {
            true => LostFiles::find(replayed, tops, |extent| replayed.packs.lacks(extent)),
            false => Ok(LostFiles::default()),
        }
    }

    /// Adds the files of snapshots that have a lost extent. It reads all snapshots, and may block.
    pub(crate) fn add_snapshots(
        &mut self,
        state: &State,
        is_lost: impl Fn(&v1::ExtentRef) -> bool,
    ) -> Result<(), Refusal> {
        let (roots, pins) = (Top::roots(state)?, state.point_pins()?);
        for pin in pins
            .iter()
            .filter(|it| it.kind() == v1::NamedPinKind::Snapshot)
        {
            let Some(mut top) = roots.iter().find(|it| it.path.tree == pin.tree).cloned() else {
                continue;
            };
            top.path.path = pin.path.clone();
            let walk = match state.walk(&top.path, pin.lsn) {
                Err(refusal) if refusal.code() == Code::NotFound => continue,
                walk => walk?,
            };
            for walked in walk {
                let walked = walked?;
                if uses(&walked, &is_lost) {
                    self.add_named(|| format!("{}@snap/{}", top.shown(&walked.path), pin.name));
                }
            }
        }
        Ok(())
    }

    /// Does so for the extents that the cluster had lost. Returns true if any file or earlier version needs such an extent.
    pub(crate) fn add_unarchived_past(&mut self, replayed: &Replayed) -> Result<bool, Refusal> {
        let places = replayed.packs.places.read();
        if places.all().any(|place| place.is_lost) {
            for extent in replayed.state.extents()? {
                if places.is_lost(&extent?) {
                    self.add_snapshots(&replayed.state, |it| places.is_lost(it))?;
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Returns the files of snapshots whose extents the cluster had deleted before this base copied them. It may block.
    pub(crate) fn of_deleted_snapshots(base: &Replayed) -> Result<LostFiles, Refusal> {
        let id = |it: &v1::ExtentRef| it.extent.map(|id| (id.session, id.counter));
        // FOLD-K8: a snapshot may also name extents that the state no longer needs.
        let mut deleted = BTreeSet::new();
        for extent in base.state.extents()? {
            let extent = extent?;
            if base.packs.place(&extent)?.is_deleted() {
                deleted.insert(id(&extent));
            }
        }
        let mut lost = LostFiles::default();
        if !deleted.is_empty() {
            lost.add_snapshots(&base.state, |it| deleted.contains(&id(it)))?;
        }
        Ok(lost)
    }

    pub(crate) fn add(&mut self, top: &Top, below: &[u8]) {
        self.add_named(|| top.shown(below));
    }

    fn add_named(&mut self, name: impl FnOnce() -> String) {
        self.count += 1;
        if self.named.len() < NAMED_MAX {
            self.named.push(name());
        }
    }

    /// Refuses to restore a tree that has such files.
    pub(crate) fn check(&self, if_lost: IfLost) -> Result<(), Refusal> {
        if self.count == 0 || if_lost == IfLost::GiveUp {
            return Ok(());
        }
        let first = &self.named[..self.named.len().min(REFUSED_MAX)];
        let more = if self.named.len() > REFUSED_MAX {
            ", …"
        } else {
            ""
        };
        let why = format!(
            "the cluster had lost or deleted bytes of {} before they were archived: {}{more}",
            figures::count(self.count, "file", "files"),
            first.join(", ")
        );
        Err(Refusal::new(Code::Lost, "cannot restore this moment completely", why).advice(GIVE_UP))
    }

    /// Returns a line for each file.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.named.iter().map(|it| format!("lost: {it}")).collect();
        let further = self.count - self.named.len() as u64;
        if further > 0 {
            let files = figures::count(further, "further file", "further files");
            lines.push(format!("lost: {files}"));
        }
        lines
    }
}
