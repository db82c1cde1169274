//! Follows symlinks, name by name and all at one moment. Servers never follow them.
//!
//! Every operation follows symlinks in the middle of a path, but only after a request was refused because of them. So
//! a path without symlinks costs nothing. Operations that read or change contents also follow a symlink at the end of
//! the path. Operations on the name itself do not.

use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::view::View;
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::entry::{Committed, Entry, Kind, Seen};
use crate::fs::Fs;
use crate::when::When;

/// The same limit as in Linux.
const LINKS_MAX: usize = 40;

/// How often a read of the current state is repeated if history was trimmed during the read.
const AGAIN_MAX: usize = 4;

/// How to treat a link at the end of a path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Last {
    Kept,
    Followed,
    /// The link is not followed. Missing directories on the way are going to be made, but not those in the target of
    /// a link.
    Made,
}

impl Fs {
    /// Calls `look`, which sends several requests. The first one determines the moment of all others. If history is
    /// so short that this moment is trimmed before the end, and the caller asked about the current state, calls
    /// `look` again.
    pub(crate) async fn at_one_moment<T, F>(
        &self,
        when: When,
        look: impl Fn() -> F,
    ) -> Result<T, Refusal>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        let mut again = 0;
        loop {
            let seen = look().await;
            let is_trimmed = matches!(&seen, Err(refusal) if refusal.code() == Code::Trimmed);
            if again == AGAIN_MAX || when != When::Head || !is_trimmed {
                return seen;
            }
            again += 1;
        }
    }

    /// Follows the links that begin at `at`. Returns the entry at their end and its address, or `at` itself if there
    /// is no link. `NotFound` if the links lead to nothing, `WrongKind` if there are too many of them.
    pub async fn follow_links(
        &self,
        at: &Address,
        when: When,
    ) -> Result<(Address, Seen<Entry>), Refusal> {
        self.at_one_moment(when, || self.end_of_links(at, when))
            .await
    }

    async fn end_of_links(
        &self,
        at: &Address,
        when: When,
    ) -> Result<(Address, Seen<Entry>), Refusal> {
        let seen = self.stat(at, when).await?;
        if seen.kind != Kind::Symlink {
            return Ok((at.clone(), seen));
        }
        let then = When::Lsn(seen.lsn);
        match self.led(&at.now_at(&seen), then, Last::Followed).await? {
            Some(end) => Ok((end.clone(), self.stat(&end, then).await?)),
            None => Ok((at.clone(), seen)),
        }
    }

    /// Returns whether the symlink `link`, which stood at `at`, leads to the entry `there`, at its end or on the way.
    /// If the symlink replaced that entry, it would lead to itself.
    pub async fn leads_to(
        &self,
        at: &Address,
        when: When,
        link: &Entry,
        there: &Entry,
    ) -> Result<bool, Refusal> {
        let then = self.resolve(when).await?.when();
        let mut met = Vec::new();
        let meet = |entry: &Entry| met.push(entry.clone());
        match self.led_over(at, then, Last::Followed, meet).await {
            // Links to nothing and links in a circle also lead over entries.
            Err(refusal) if !is_of_path(refusal.code()) => return Err(refusal),
            _ => {}
        }
        let mut behind = met.iter().skip_while(|met| met.inode != link.inode).skip(1);
        // In a branch or in the past, a directory may have had another place, to which the link still leads.
        let is_in_place = |met: &Entry| (met.parent, &met.name) == (there.parent, &there.name);
        let is_there =
            |met: &Entry| met.inode == there.inode && (!met.is_directory() || is_in_place(met));
        Ok(link.inode != there.inode && behind.any(is_there))
    }

    /// Returns the same client with mutations that are refused with `WrongKind` if a symlink is on the way to what they
    /// change. So the work on a tree stays within it, even if somebody replaces a directory by a symlink.
    pub fn with_no_links_followed(&self) -> Fs {
        Fs {
            follows_links: false,
            ..self.clone()
        }
    }

    /// Changes the contents of the file at `at`, or of the file at the end of the links that begin there.
    pub(crate) async fn at_end_of_links<F>(
        &self,
        at: &Address,
        change: impl Fn(Address) -> F,
    ) -> Result<Committed, Refusal>
    where
        F: Future<Output = Result<Committed, Refusal>>,
    {
        if !self.follows_links {
            return change(at.clone()).await;
        }
        // The version is compared first. It has to be the version of the file, not of the link.
        if self.if_lsn.is_none() {
            match change(at.clone()).await {
                Err(refusal) if refusal.code() == Code::WrongKind => {}
                answered => return answered,
            }
        }
        let end = match self.follow_links(at, When::Head).await {
            Ok((end, _)) => end,
            // The file was moved or removed in the meantime: the primary decides what this means for the version.
            Err(refusal) if refusal.code() == Code::NotFound && self.if_lsn.is_some() => at.clone(),
            Err(refusal) => return Err(refusal),
        };
        change(end).await
    }

    /// Handles a refusal with `WrongKind`: finds where the path leads at that moment, and looks there. Returns the
    /// same refusal if no link on the path can be the reason.
    pub(crate) async fn past_links<T, F>(
        &self,
        at: &Address,
        when: When,
        last: Last,
        refusal: Refusal,
        look: impl Fn(Address, When) -> F,
    ) -> Result<T, Refusal>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        let look = async || {
            let then = self.resolve(when).await?.when();
            match self.led(at, then, last).await? {
                Some(led) => look(led, then).await,
                None => Err(refusal.clone()),
            }
        };
        self.at_one_moment(when, look).await
    }

    /// Does the same for all paths in a mutation.
    pub(crate) async fn mutation_past_links(
        &self,
        mut op: Op,
        refusal: Refusal,
    ) -> Result<Op, Refusal> {
        let now = self.resolve(When::Head).await?.when();
        let last = match &op {
            Op::MakeDirectory(make) if make.parents => Last::Made,
            _ => Last::Kept,
        };
        let mut any = false;
        for (path, when) in places(&mut op) {
            let at = Address::from_wire(path);
            if (self.follows_links || when.is_some())
                && let Some(led) = self.led(&at, when.unwrap_or(now), last).await?
            {
                (*path, any) = (led.to_wire(), true);
            }
        }
        if any { Ok(op) } else { Err(refusal) }
    }

    /// Returns the path of the same entry that has no symlink before its last name. The entry need not exist.
    pub async fn without_links(&self, at: &Address, when: When) -> Result<Address, Refusal> {
        Ok(self
            .led(at, when, Last::Made)
            .await?
            .unwrap_or_else(|| at.clone()))
    }

    /// Returns whether `at` is at or below a directory now, also if symlinks lead there.
    pub async fn is_inside(&self, at: &Address, directory: &Address) -> Result<bool, Refusal> {
        let directory = Box::pin(self.without_links(directory, When::Head)).await?;
        Ok(directory.contains(&Box::pin(self.without_links(at, When::Head)).await?))
    }

    /// Returns where a path leads at this LSN; `None`: there is no link before its end.
    pub(crate) async fn led(
        &self,
        at: &Address,
        then: When,
        last: Last,
    ) -> Result<Option<Address>, Refusal> {
        self.led_over(at, then, last, |_| {}).await
    }

    /// Does the same, and calls `meet` for each entry on the way.
    async fn led_over(
        &self,
        at: &Address,
        then: When,
        last: Last,
        mut meet: impl FnMut(&Entry),
    ) -> Result<Option<Address>, Refusal> {
        let mut todo = Vec::new();
        push(&mut todo, at.path());
        let (mut here, mut links) = (at.start(), 0);
        // While fewer names than this are left, they belong to `at`, and not to the target of a link.
        let mut behind_links = usize::MAX;
        while let Some(name) = todo.pop() {
            if name == b".." {
                here = self.above(here, then).await?;
                continue;
            }
            let next = here.join(&name)?;
            if todo.is_empty() && last != Last::Followed {
                here = next;
                break;
            }
            let entry = match self.stat_itself(&next, then).await {
                Ok(entry) => entry,
                // The path has no link so far, so the caller already has the right refusal.
                Err(refusal) if links == 0 && is_of_path(refusal.code()) => return Ok(None),
                Err(refusal)
                    if last == Last::Made
                        && refusal.code() == Code::NotFound
                        && todo.len() < behind_links =>
                {
                    let mut missing = todo.iter().rev();
                    return missing
                        .try_fold(next, |above, name| above.join(name))
                        .map(Some);
                }
                Err(refusal) => return Err(leads_to(at, &next, refusal)),
            };
            meet(&entry.value);
            if entry.kind != Kind::Symlink {
                here = next;
                continue;
            }
            links += 1;
            if links > LINKS_MAX {
                return Err(endless(at, entry.lsn));
            }
            if entry.link_target.starts_with(b"/") {
                here = Address::root(at.tree());
            }
            behind_links = behind_links.min(todo.len());
            push(&mut todo, &entry.link_target);
        }
        Ok((links > 0).then_some(here))
    }
}

impl Fs {
    /// Returns the directory above a directory. Above the root there is the root.
    async fn above(&self, directory: Address, then: When) -> Result<Address, Refusal> {
        match directory.parent() {
            Some(above) => Ok(above),
            None if directory.is_root() => Ok(directory),
            None => {
                let entry = Box::pin(self.stat_itself(&directory, then)).await?;
                Address::below(directory.tree(), entry.parent, "")
            }
        }
    }
}

/// Pushes the names of a path or a target. The first name is on top.
fn push(todo: &mut Vec<Vec<u8>>, path: &[u8]) {
    let names = path.split(|byte| *byte == b'/').rev();
    let names = names.filter(|name| !name.is_empty() && *name != b".");
    todo.extend(names.map(<[u8]>::to_vec));
}

/// Returns whether a refusal is about the path: the same request at the same moment gets the same refusal.
fn is_of_path(code: Code) -> bool {
    matches!(code, Code::NotFound | Code::WrongKind)
}

fn leads_to(at: &Address, end: &Address, refusal: Refusal) -> Refusal {
    if refusal.code() != Code::NotFound {
        return refusal;
    }
    let why = format!("a symlink points to {end}, which does not exist");
    Refusal::new(Code::NotFound, at.to_string(), why).at(refusal.get().lsn)
}

fn endless(at: &Address, lsn: u64) -> Refusal {
    let why =
        format!("it leads through more than {LINKS_MAX} symlinks, which probably form a loop");
    let refusal = Refusal::new(Code::WrongKind, at.to_string(), why).at(lsn);
    refusal.advice("Run dfsctl stat on these symlinks, and point one of them elsewhere")
}

/// Returns the paths in a mutation, each with its moment unless that is the present.
pub(crate) fn places(op: &mut Op) -> Vec<(&mut v1::Path, Option<When>)> {
    let (one, other, when) = match op {
        Op::MakeDirectory(op) => (&mut op.path, None, None),
        Op::Commit(op) => (&mut op.path, None, None),
        Op::MakeSymlink(op) => (&mut op.path, None, None),
        Op::MakeSpecial(op) => (&mut op.path, None, None),
        Op::Hold(op) => (&mut op.path, None, None),
        Op::MakeHeld(op) => (&mut op.path, None, None),
        Op::WriteRanges(op) => (&mut op.path, None, None),
        Op::CopyRange(op) => (&mut op.from, Some(&mut op.to), None),
        Op::SetLock(op) => (&mut op.path, None, None),
        Op::MakeUnnamed(op) => (&mut op.path, None, None),
        Op::Remove(op) => (&mut op.path, None, None),
        Op::SetAttr(op) => (&mut op.path, None, None),
        Op::SetTimes(op) => (&mut op.path, None, None),
        Op::ChangeObject(op) => (&mut op.bucket, None, None),
        Op::SetXattr(op) => (&mut op.path, None, None),
        Op::SetAcl(op) => (&mut op.path, None, None),
        Op::ChangeRules(op) => (&mut op.path, None, None),
        Op::Convert(op) => (&mut op.path, None, None),
        Op::ConvertCold(op) => (&mut op.convert.get_or_insert_default().path, None, None),
        Op::Merge(op) => (&mut op.path, None, None),
        Op::Append(op) => (&mut op.path, None, None),
        Op::Truncate(op) => (&mut op.path, None, None),
        Op::Splice(op) => (&mut op.path, None, None),
        Op::Rename(op) => (&mut op.from, Some(&mut op.to), None),
        Op::Exchange(op) => (&mut op.first, Some(&mut op.second), None),
        Op::Link(op) => (&mut op.from, Some(&mut op.to), None),
        Op::Copy(op) => {
            let when = match op.from_view.and_then(|view| view.view) {
                Some(View::AtLsn(lsn)) => Some(When::Lsn(lsn)),
                _ => None,
            };
            (&mut op.from, Some(&mut op.to), when)
        }
        Op::Undo(_) | Op::RestoreEntry(_) | Op::MergeEntry(_) => return Vec::new(),
        Op::SetSettings(_)
        | Op::ChangeAccess(_)
        | Op::Release(_)
        | Op::ChangeShards(_)
        | Op::CancelJob(_)
        | Op::ChangePin(_) => {
            return Vec::new();
        }
    };
    let other = other.and_then(Option::as_mut).map(|path| (path, None));
    let one = one.as_mut().map(|path| (path, when));
    one.into_iter().chain(other).collect()
}
