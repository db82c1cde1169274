//! Makes a path as it was at an earlier LSN, by reference (FOLD-U8).
//!
//! It compares both trees directory by directory, and has one page of each level in memory, besides the names that it
//! must link again. It changes only what differs, so a new `Restore` continues an interrupted one.

mod links;

use std::collections::BTreeMap;
use std::sync::OnceLock;

use bytes::Bytes;
use dfs_wire::limits::PATH_BYTES_MAX;
use dfs_wire::v1::mutate;
use dfs_wire::{Code, Refusal, v1};
use futures::stream::{self, StreamExt, TryStreamExt};

use super::safeguard::{Safeguard, Threatened};
use crate::address::{Address, MAIN_TREE};
use crate::entry::{Committed, Entry, Kind, Page};
use crate::fs::Fs;
use crate::when::{Consistency, When};
use links::Separated;

/// The entries that are changed at the same time: half of the slots of a session.
const AT_ONCE: usize = 32;
/// The entries that are listed at a time.
const PAGE_ENTRIES: u32 = 1024;

/// The change of one entry. A dry run only names it.
#[derive(Clone, Debug)]
pub struct RestoreStep {
    pub at: Address,
    pub change: RestoreChange,
    /// The record; 0 if there is none.
    pub lsn: u64,
}

#[derive(Clone, Debug)]
pub enum RestoreChange {
    /// It is as it was. A directory that comes back as a whole is one step.
    Restored,
    /// It did not exist then. A directory is removed with everything below it.
    Removed,
    /// The user may not restore it, its contents were not kept, or it was changed during the restore. If its path is too
    /// long for an address, the code is `Invalid`, and the step has the address of its directory.
    Skipped(Refusal),
}

/// A restore that is under way.
pub struct Restore {
    work: Restoring,
    /// The next task is the last one.
    tasks: Vec<Task>,
    /// These are joined when no task is left.
    separated: Vec<Separated>,
    /// The path that is restored. Nothing above it gets its attributes back.
    top: Address,
    /// The directory that the restore has first seen at `top`.
    top_inode: OnceLock<u64>,
    /// The restore has read nothing of the present before this LSN.
    begun_lsn: u64,
    last_lsn: u64,
    safeguard: Safeguard,
    /// It has met an entry in whose place another one was.
    pub(super) has_met_others: bool,
    refused_quotas: Vec<Refusal>,
}

struct Restoring {
    fs: Fs,
    lsn: u64,
    /// Entries that exist stay as they are.
    only_missing: bool,
}

/// A path of the earlier tree, and the path that becomes equal to it.
#[derive(Clone)]
struct Paths {
    from: Address,
    to: Address,
}

/// The entries at both paths.
struct Pair {
    paths: Paths,
    past: Option<Entry>,
    present: Option<Entry>,
}

impl Pair {
    fn is_other(&self) -> bool {
        matches!((&self.present, &self.past), (Some(present), Some(past)) if !may_be_copy(present, past))
    }

    /// Returns the present entry if the restore may release its extents.
    fn threatened(&self, lsn: u64) -> Option<Threatened> {
        let present = self.present.as_ref()?;
        let is_same = |past: &Entry| past.inode == present.inode && present.lsn <= lsn;
        let is_directory = present.is_directory();
        let releases = match is_directory {
            true => self.needs_removal(lsn),
            false => present.extents > 0 && !self.past.as_ref().is_some_and(is_same),
        };
        releases.then(|| Threatened {
            at: self.paths.to.clone(),
            path: self.paths.to.to_wire().path,
            is_directory,
            when: When::Head,
        })
    }

    fn needs_removal(&self, lsn: u64) -> bool {
        let fits = |present| {
            self.past
                .as_ref()
                .is_some_and(|past| can_become(present, past, &self.paths, lsn))
        };
        !self.present.as_ref().is_none_or(fits)
    }
}

enum Task {
    Entries(Vec<Pair>),
    /// Compares the entries of two directories after this name.
    List(Paths, Bytes),
    /// Sets the attributes of a directory. Its time must be set after its entries.
    Finish {
        paths: Paths,
        is_reported: bool,
    },
    /// Gives a directory that was made again the quota of the earlier one. It comes last, so that it refuses no entry.
    Quota(Paths),
}

/// The result of one task, or of one pair.
#[derive(Default)]
struct Progress {
    steps: Vec<RestoreStep>,
    tasks: Vec<Task>,
    separated: Vec<Separated>,
    /// The last record of a change whose entry an earlier step has named.
    last_lsn: u64,
}

impl Fs {
    /// Begins to make `to` as `from` was at `when`, with everything below it. Entries that `from` did not have are
    /// removed. Both addresses must begin at the root, and symlinks in them are not followed.
    ///
    /// # Errors
    /// `NotFound`: `from` did not exist then, or the directory of `to` does not exist. `State`: the cluster is in safe
    /// mode, or below data format 12.
    pub async fn restore(
        &self,
        from: &Address,
        when: When,
        to: &Address,
    ) -> Result<Restore, Refusal> {
        if from.tree() != to.tree() {
            let what = format!("cannot restore {from} to {to}");
            let refusal = Refusal::new(Code::Invalid, what, "they are in different trees");
            return Err(refusal.advice("Copy it instead; this moves no bytes"));
        }
        let past = self.stat(from, when).await?;
        let work = Restoring {
            fs: self.with_if_lsn(None),
            lsn: past.lsn,
            only_missing: false,
        };
        let (from, to) = (from.clone(), to.clone());
        let paths = Paths { from, to };
        work.check(&paths).await?;
        let heard_lsn = self.shared.dialog.last_lsn();
        let present = self.find(&paths.to, When::Head).await?;
        let begun_lsn = present.as_ref().map_or(heard_lsn, |seen| seen.lsn);
        let top = paths.to.clone();
        let pair = Pair {
            paths,
            past: Some(past.value),
            present: present.map(|seen| seen.value),
        };
        let tasks = vec![Task::Entries(vec![pair])];
        Ok(Restore {
            work,
            tasks,
            separated: Vec::new(),
            top,
            top_inode: OnceLock::new(),
            begun_lsn,
            last_lsn: 0,
            safeguard: Safeguard::default(),
            has_met_others: false,
            refused_quotas: Vec::new(),
        })
    }
}

impl Restore {
    /// Only adds the entries that are missing, and neither changes nor removes any other.
    pub fn only_missing(mut self) -> Restore {
        self.work.only_missing = true;
        self
    }

    /// Returns the snapshot that keeps the present files where history is off. The end of the restore deletes it, unless an
    /// entry was skipped.
    pub fn snapshot(&self) -> Option<&str> {
        self.safeguard.name()
    }

    /// Returns the record of the last change so far, or 0. An entry is named in one step, but may need further changes.
    pub fn last_lsn(&self) -> u64 {
        self.last_lsn
    }

    /// Returns the LSN of the first change at or below the path since the beginning that is not of this client's
    /// [`crate::Operation`]. The restore may have missed it. Without an operation, and in a dry run, the result is `None`.
    pub async fn first_other_change(&self) -> Result<Option<u64>, Refusal> {
        let fs = &self.work.fs;
        let Some(own) = fs.operation.as_ref().filter(|_| !fs.dry_run) else {
            return Ok(None);
        };
        let end_lsn = fs.resolve(When::Head).await?.lsn;
        if end_lsn <= self.begun_lsn {
            return Ok(None);
        }
        let mut feed = fs.feed(&self.top, self.begun_lsn + 1).until(end_lsn);
        while let Some(events) = Box::pin(feed.next_page()).await? {
            // Every feed has the changes of files without a name.
            let mut named = events
                .iter()
                .filter(|it| !it.path_before.is_empty() || !it.path_after.is_empty());
            if let Some(other) = named.find(|it| it.operation != Some(own.id())) {
                return Ok(Some(other.lsn));
            }
        }
        Ok(None)
    }

    /// Returns why directories that were made again since the last call did not get their earlier quotas. Their entries
    /// are restored.
    pub fn take_refused_quotas(&mut self) -> Vec<Refusal> {
        std::mem::take(&mut self.refused_quotas)
    }

    /// Refuses to go on in another directory, whose entries the user never meant to replace.
    async fn check_top(&self) -> Result<(), Refusal> {
        if self.work.only_missing || self.work.fs.dry_run {
            return Ok(());
        }
        let newest = self.work.fs.with_consistency(Consistency::Linearizable);
        // The step itself reports what is wrong with the path.
        let Ok(found) = newest.stat(&self.top, When::Head).await else {
            return Ok(());
        };
        if *self.top_inode.get_or_init(|| found.inode) == found.inode {
            return Ok(());
        }
        let what = format!("cannot finish the restore of {}", self.top);
        let why = "another directory has taken its place during the restore";
        let advice = "Look at that directory first: another restore would remove its entries";
        Err(Refusal::new(Code::Conflict, what, why).advice(advice))
    }

    /// Makes the next changes, and returns them; there may be none. Returns `None` at the end. After a refusal, begin
    /// another restore.
    pub async fn next_steps(&mut self) -> Result<Option<Vec<RestoreStep>>, Refusal> {
        let work = &self.work;
        let progress = match self.tasks.pop() {
            None if self.separated.is_empty() => {
                return Box::pin(self.safeguard.end(&work.fs)).await.map(|()| None);
            }
            None => {
                let kept = self.separated.len().saturating_sub(PAGE_ENTRIES as usize);
                Box::pin(work.join(self.separated.split_off(kept), &self.top)).await?
            }
            Some(Task::Entries(pairs)) => {
                self.has_met_others |= pairs.iter().any(Pair::is_other);
                if !work.only_missing {
                    let threatened = pairs
                        .iter()
                        .filter_map(|it| it.threatened(work.lsn))
                        .collect();
                    Box::pin(self.safeguard.cover(&work.fs, "restore", threatened)).await?;
                }
                work.entries(pairs).await?
            }
            Some(Task::List(paths, after)) => {
                let listing = Box::pin(work.list(&paths, &after));
                let (listed, checked) = futures::join!(listing, Box::pin(self.check_top()));
                checked?;
                or_skipped(listed, &paths)?
            }
            Some(Task::Finish { paths, is_reported }) => {
                if paths.to == self.top {
                    Box::pin(self.check_top()).await?;
                }
                or_skipped(work.finish(&paths, is_reported).await, &paths)?
            }
            Some(Task::Quota(paths)) => {
                let refused = Box::pin(work.quota(&paths)).await?;
                self.refused_quotas.extend(refused);
                Progress::default()
            }
        };
        self.last_lsn = self.last_lsn.max(progress.last_lsn);
        for step in &progress.steps {
            self.last_lsn = self.last_lsn.max(step.lsn);
            match step.change {
                RestoreChange::Skipped(_) => self.safeguard.has_skipped = true,
                _ => self.safeguard.has_released = true,
            }
        }
        self.tasks.extend(progress.tasks);
        self.separated.extend(progress.separated);
        Ok(Some(progress.steps))
    }
}

/// Turns a refusal that concerns only one entry into a step.
fn or_skipped(progress: Result<Progress, Refusal>, paths: &Paths) -> Result<Progress, Refusal> {
    let Err(refusal) = progress else {
        return progress;
    };
    let is_of_entry = matches!(
        refusal.code(),
        Code::NotFound | Code::Exists | Code::WrongKind | Code::Conflict
    ) || refusal.denies_object();
    if !is_of_entry && refusal.state_cause() != v1::StateCause::HistoryOff {
        return Err(refusal);
    }
    let mut progress = Progress::default();
    progress.note(paths, RestoreChange::Skipped(refusal), 0);
    Ok(progress)
}

/// Asks first, so that an entry without a difference costs no record. Listings do not show all attributes.
async fn send_if_different(
    fs: &Fs,
    to: &Address,
    request: v1::RestoreEntry,
) -> Result<Option<Committed>, Refusal> {
    let (op, trial) = (mutate::Op::RestoreEntry(request), fs.with_dry_run(true));
    let planned = trial.mutate_there(to, op.clone()).await?;
    if planned.entries == 0 || fs.dry_run {
        return Ok(Some(planned).filter(|it| it.entries > 0));
    }
    let done = fs.mutate_there(to, op).await?;
    Ok(Some(done).filter(|it| it.entries > 0))
}

impl Progress {
    fn note(&mut self, paths: &Paths, change: RestoreChange, lsn: u64) {
        let at = paths.to.clone();
        self.steps.push(RestoreStep { at, change, lsn });
    }
}

impl Restoring {
    fn request(&self, paths: &Paths) -> v1::RestoreEntry {
        v1::RestoreEntry {
            tree: paths.to.tree(),
            from: paths.from.to_wire().path,
            lsn: self.lsn,
            to: paths.to.to_wire().path,
            only_link: false,
        }
    }

    async fn send(&self, fs: &Fs, paths: &Paths) -> Result<Committed, Refusal> {
        let op = mutate::Op::RestoreEntry(self.request(paths));
        fs.mutate_there(&paths.to, op).await
    }

    /// Checks that the cluster accepts the restore of an entry, before anything is removed for it.
    async fn check(&self, paths: &Paths) -> Result<(), Refusal> {
        match self.send(&self.fs.with_dry_run(true), paths).await {
            Err(refusal) if refusal.code() != Code::Exists => Err(refusal),
            _ => Ok(()),
        }
    }

    async fn entries(&self, pairs: Vec<Pair>) -> Result<Progress, Refusal> {
        let mut each = Vec::with_capacity(pairs.len());
        for mut pair in pairs {
            each.push(async move { or_skipped(self.listed_entry(&mut pair).await, &pair.paths) });
        }
        let (mut each, mut all) = (stream::iter(each).buffered(AT_ONCE), Progress::default());
        while let Some(one) = each.try_next().await? {
            all.steps.extend(one.steps);
            all.tasks.extend(one.tasks);
            all.separated.extend(one.separated);
        }
        all.tasks.reverse();
        Ok(all)
    }

    /// Another step may have given the listed file a further name. It can then no longer be changed in its place.
    async fn listed_entry(&self, pair: &mut Pair) -> Result<Progress, Refusal> {
        match self.entry(pair).await {
            Err(it) if it.code() == Code::Exists && pair.present.is_some() => {
                let found = Box::pin(self.fs.find(&pair.paths.to, When::Head)).await?;
                pair.present = found.map(|seen| seen.value);
                Box::pin(self.entry(pair)).await
            }
            done => done,
        }
    }

    /// Returns the tasks for a directory in the order in which they are done.
    async fn entry(&self, pair: &Pair) -> Result<Progress, Refusal> {
        let (paths, mut progress) = (&pair.paths, Progress::default());
        let mut present = pair.present.as_ref();
        if pair.needs_removal(self.lsn) {
            if self.only_missing {
                return Ok(progress);
            }
            if pair.past.is_some() {
                self.check(paths).await?;
            }
            let removed = self.fs.remove_read_only(&paths.to, true).await?;
            progress.note(paths, RestoreChange::Removed, removed.lsn);
            present = None;
        }
        let Some(past) = &pair.past else {
            return Ok(progress);
        };
        let done = match present {
            None if self.fs.dry_run => {
                progress.note(paths, RestoreChange::Restored, 0);
                return Ok(progress);
            }
            // Somebody may have made the entry since it was listed.
            None if self.only_missing => {
                Some(self.send(&self.fs.with_if_lsn(Some(0)), paths).await?)
            }
            None => Some(self.send(&self.fs, paths).await?),
            Some(_) if self.only_missing => None,
            Some(it) if it.inode == past.inode && it.lsn <= self.lsn => None,
            // Its newer entries may be private, so `finish` opens it after their removal.
            Some(it) if it.is_directory() && is_only_more_closed(it, past) => None,
            // Its present permissions may keep the user from changing its entries.
            Some(it) if it.is_directory() && (it.mode, &it.acl) == (past.mode, &past.acl) => None,
            Some(it) if (it.size, it.crc32c) != (past.size, past.crc32c) => {
                Some(self.send(&self.fs, paths).await?)
            }
            Some(_) => send_if_different(&self.fs, &paths.to, self.request(paths)).await?,
        };
        let done = done.filter(|done| done.entries > 0);
        if let Some(done) = done {
            progress.note(paths, RestoreChange::Restored, done.lsn);
        }
        if !self.only_missing {
            let separated = Separated::of(pair, present, done);
            // A dry run has made nothing that could be replaced.
            progress
                .separated
                .extend(separated.filter(|it| !(it.is_reported && self.fs.dry_run)));
        }
        if past.is_directory() {
            progress.tasks.push(Task::List(paths.clone(), Bytes::new()));
            progress.tasks.push(Task::Finish {
                paths: paths.clone(),
                is_reported: done.is_some(),
            });
            // An existing directory gets no quota, because that could refuse the undo of this restore.
            let is_new = present.is_none() && done.is_some_and(|it| it.inode != past.inode);
            let is_in_place = paths.from == paths.to && paths.to.tree() == MAIN_TREE;
            if is_new && is_in_place && !self.only_missing {
                progress.tasks.push(Task::Quota(paths.clone()));
            }
        }
        Ok(progress)
    }

    async fn finish(&self, paths: &Paths, is_reported: bool) -> Result<Progress, Refusal> {
        let mut progress = Progress::default();
        if (is_reported || !self.only_missing)
            && let Some(done) = send_if_different(&self.fs, &paths.to, self.request(paths)).await?
        {
            progress.last_lsn = done.lsn;
            if !is_reported {
                progress.note(paths, RestoreChange::Restored, done.lsn);
            }
        }
        Ok(progress)
    }

    /// Returns the refusal if the cluster has said no. Without an answer, the restore fails.
    async fn quota(&self, paths: &Paths) -> Result<Option<Refusal>, Refusal> {
        let refusal = match self.fs.own_quota(&paths.from, When::Lsn(self.lsn)).await {
            Ok(None) => return Ok(None),
            Ok(Some(quota)) => match Box::pin(self.fs.set_quota(&paths.to, quota)).await {
                Ok(_) => return Ok(None),
                Err(refusal) => without_quota(refusal, &paths.to, quota),
            },
            Err(refusal) => unknown_quota(refusal, &paths.to),
        };
        match refusal.is_final() {
            true => Ok(Some(refusal)),
            false => Err(refusal),
        }
    }

    async fn list(&self, paths: &Paths, after: &[u8]) -> Result<Progress, Refusal> {
        let past = self
            .fs
            .list(&paths.from, When::Lsn(self.lsn), after, PAGE_ENTRIES);
        let present = self.fs.list(&paths.to, When::Head, after, PAGE_ENTRIES);
        let (past, present) = futures::future::try_join(past, present).await?;
        let (past, present) = (past.value, present.value);
        // Both pages are complete up to this name.
        let end_of = |page: &Page| {
            page.entries
                .last()
                .filter(|_| page.more)
                .map(|it| it.name.clone())
        };
        let end = end_of(&past).into_iter().chain(end_of(&present)).min();
        let mut by_name: BTreeMap<Bytes, [Option<Entry>; 2]> = BTreeMap::new();
        for (side, page) in [past, present].into_iter().enumerate() {
            for entry in page.entries {
                if end.as_ref().is_none_or(|end| entry.name <= *end) {
                    let sides = by_name.entry(entry.name.clone()).or_default();
                    sides[side] = Some(entry);
                }
            }
        }
        let (mut pairs, mut progress) = (Vec::with_capacity(by_name.len()), Progress::default());
        for (name, [past, present]) in by_name {
            let (Ok(from), Ok(to)) = (paths.from.join(&name), paths.to.join(&name)) else {
                let refusal = too_long(&paths.to, &name, past.as_ref());
                progress.note(paths, RestoreChange::Skipped(refusal), 0);
                continue;
            };
            pairs.push(Pair {
                paths: Paths { from, to },
                past,
                present,
            });
        }
        // Unlike the other steps, a removal needs the permission to write. `finish` sets the mode back.
        if self.fs.is_restricted()
            && !self.only_missing
            && pairs.iter().any(|it| it.needs_removal(self.lsn))
        {
            let directory = Box::pin(self.fs.stat(&paths.to, When::Head)).await?;
            self.fs.open_to_owner(&paths.to, &directory).await;
        }
        let rest = end.map(|end| Task::List(paths.clone(), end));
        progress.tasks = rest.into_iter().chain([Task::Entries(pairs)]).collect();
        Ok(progress)
    }
}

/// A rename of a directory can make such a path. `RestoreEntry` has only paths from the root, so it cannot name the entry.
fn too_long(directory: &Address, name: &[u8], past: Option<&Entry>) -> Refusal {
    let what = format!(
        "cannot compare or restore {directory}/{}",
        String::from_utf8_lossy(name)
    );
    let why = format!("its earlier or its new path has more than {PATH_BYTES_MAX} bytes");
    let advice = match past {
        Some(_) => {
            "Create a branch at that moment, move the directory to a shorter path there, and copy the entry from it"
        }
        None => "It did not exist then. Move its directory to a shorter path, and remove it there",
    };
    Refusal::new(Code::Invalid, what, why).advice(advice)
}

fn unknown_quota(refusal: Refusal, at: &Address) -> Refusal {
    let advice =
        "If it had a quota, set it with dfsctl quota set. Repeating the restore does not set it";
    refusal
        .naming(format!("cannot read the earlier quota of {at}"))
        .advice(advice)
}

/// Says how a directory gets the quota that the restore could not set.
fn without_quota(refusal: Refusal, at: &Address, quota: v1::QuotaChange) -> Refusal {
    let bytes = quota.bytes_max.map(|most| format!(" --bytes {most}"));
    let entries = quota.entries_max.map(|most| format!(" --entries {most}"));
    let limits: String = bytes.into_iter().chain(entries).collect();
    let (did, how) = match refusal.code() {
        Code::Denied => ("did not get", "A user with the role operate can set it"),
        _ if refusal.is_final() => ("did not get", "Set it later"),
        _ => ("may lack", "Repeat the restore, and then set the quota"),
    };
    let refusal = refusal.naming(format!("{at} {did} its earlier quota"));
    refusal.advice(format!("{how}: dfsctl quota set PATH{limits}"))
}

/// Returns whether a directory gives others no more permissions than it did, while its owner can still list it.
fn is_only_more_closed(present: &Entry, past: &Entry) -> bool {
    let is_private = present.uid == past.uid && present.mode & 0o077 == 0;
    let is_narrower = present.has_users_of(past) && present.mode & !past.mode & 0o077 == 0;
    // The set-gid bit can decide the group of restored entries.
    let has_same_bits = (present.mode ^ past.mode) & 0o7000 == 0;
    (is_private || is_narrower) && has_same_bits && present.mode & 0o500 == 0o500
}

/// Returns whether an earlier restore may have made the present entry. A directory with other permissions may be unrelated.
pub(super) fn may_be_copy(present: &Entry, past: &Entry) -> bool {
    let sum = |it: &Entry| (it.kind, it.size, it.crc32c);
    let is_as_open = (present.mode ^ past.mode) & 0o777 == 0 && present.acl == past.acl;
    sum(present) == sum(past)
        && match past.kind {
            Kind::Directory => is_as_open,
            Kind::Symlink => present.link_target == past.link_target,
            // Without a checksum, only the time tells two files of one size apart.
            _ => past.has_checksum() || present.mtime_ns == past.mtime_ns,
        }
}

/// Returns whether an entry can be changed in its place. Another file with several names is not, because the change would
/// also show under those. Neither is the same file at another path, if it has changed since `lsn`.
fn can_become(present: &Entry, past: &Entry, paths: &Paths, lsn: u64) -> bool {
    (present.kind, present.special) == (past.kind, past.special)
        && present.link_target == past.link_target
        && (present.links <= 1
            || present.inode == past.inode && (paths.from == paths.to || present.lsn <= lsn))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_denied_quota_asks_for_a_role() {
        let quota = v1::QuotaChange {
            bytes_max: Some(5),
            entries_max: None,
        };
        for (code, what, how) in [
            (Code::Denied, "did not get", "A user with the role operate"),
            (Code::State, "did not get", "Set it later"),
            (Code::TimedOut, "may lack", "Repeat the restore"),
        ] {
            let refusal = Refusal::new(code, "", "");
            let said = without_quota(refusal, &Address::default(), quota).into_wire();
            assert!(said.what.contains(what), "{said:?}");
            assert!(said.advice.starts_with(how), "{said:?}");
            assert!(said.advice.ends_with("PATH --bytes 5"), "{said:?}");
        }
    }
}
