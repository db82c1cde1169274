//! Copies within one cluster. A file takes one record, and a directory is copied entry by entry. No bytes are moved.
use crate::target;
use bytes::Bytes;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Address, AttrChange, Code, Committed, CopyOptions, Entry, Kind, When, is_unfinished};
use dfs_transfer::{Original, Transfers};
use futures::stream::{self, StreamExt, TryStreamExt};

pub struct Copying<'a> {
    pub call: &'a Call,
    /// The source. It is pinned, so that all entries are copied from the same moment.
    pub from: &'a ResolvedAddress,
    /// Keeps the time. For directories and symlinks, also keeps owner, extended attributes and ACL, which files
    /// always keep.
    pub keep: bool,
    /// Existing entries are not replaced.
    pub no_replace: bool,
    /// The number of copies in flight.
    pub jobs: usize,
    /// Reports a failure below a directory. The copy then continues.
    pub tell: fn(&Call, &Failure),
}

#[derive(Clone, Copy, Default)]
pub struct Copied {
    pub files: u64,
    /// The number of entries that failed, including directories. If a directory failed, its entries were not tried
    /// and do not count.
    pub failed: u64,
    /// The worst exit code of all failures.
    pub worst: Exit,
    /// The LSN of the last record.
    pub lsn: u64,
}

/// The source or an entry below it, and the place of its copy.
struct Goes {
    at: Address,
    /// The whole path of the source. If it is too long, `at` begins at an inode.
    path: Bytes,
    entry: Entry,
    to: ResolvedAddress,
}

impl Copying<'_> {
    /// `root`: the entry at `from`.
    pub async fn copy(&self, root: &Entry, to: &ResolvedAddress) -> Outcome<Copied> {
        let root = self.root(root.clone(), to.clone());
        if root.entry.is_directory() {
            return self.tree(root).await;
        }
        let lsn = self.one(&root, false).await?.lsn;
        Ok(Copied {
            files: 1,
            lsn,
            ..Copied::default()
        })
    }

    /// Copies a file or a symlink as a part of its directory: other names of the file that it replaces keep their bytes.
    pub async fn copy_beside_others(&self, entry: Entry, to: ResolvedAddress) -> Outcome {
        self.one(&self.root(entry, to), true).await.map(drop)
    }

    fn root(&self, entry: Entry, to: ResolvedAddress) -> Goes {
        Goes {
            at: self.from.at.clone(),
            path: Bytes::copy_from_slice(self.from.at.path()),
            entry,
            to,
        }
    }

    async fn tree(&self, root: Goes) -> Outcome<Copied> {
        // If the target directory exists, files in it may have to be replaced.
        let is_there = root.to.fs.find(&root.to.at, When::Head).await?.is_some();
        // A directory is copied before its entries. Files do not wait for each other.
        let (mut made, target) = (Made::default(), root.to.clone());
        let (directories, others) = self.below(root, &mut made).await?;
        self.directories(directories, &target, is_there, &mut made)
            .await?;
        let others = others.into_iter().filter(|goes| !made.refuses(&goes.to.at));
        let copies = stream::iter(others.collect::<Vec<_>>());
        let copies = copies.map(|goes| async move { self.one(&goes, is_there).await });
        let mut copies = copies.buffer_unordered(self.jobs);
        while let Some(done) = copies.next().await {
            made.copied.files += u64::from(done.is_ok());
            Box::pin(check_still_there(&target, &done)).await?;
            self.count(done, &mut made)?;
        }
        if self.keep && !self.call.options.dry_run {
            self.settle(&mut made).await?;
        }
        Ok(made.copied)
    }

    /// Counts the outcome of one entry, and reports its failure. Fails if the copy must stop.
    fn count(&self, done: Outcome<Committed>, made: &mut Made) -> Outcome {
        match done {
            Ok(done) => made.copied.lsn = made.copied.lsn.max(done.lsn),
            Err(failure) if stops(&failure) => return Err(failure),
            Err(failure) => {
                made.copied.failed += 1;
                made.copied.worst = made.copied.worst.worse(failure.exit);
                if !made.repeats(&failure, self.from.when) {
                    (self.tell)(self.call, &failure);
                }
            }
        }
        Ok(())
    }

    /// Makes the directories from the root down. Fails if the root cannot be made.
    async fn directories(
        &self,
        directories: Vec<Goes>,
        target: &ResolvedAddress,
        is_there: bool,
        made: &mut Made,
    ) -> Outcome {
        for goes in directories {
            let stays = self.no_replace && is_there && goes.is_there().await?;
            if stays || made.refuses(&goes.to.at) {
                continue;
            }
            let done = self.one(&goes, is_there).await;
            match done {
                Ok(_) => made.to_settle.push(goes),
                Err(failure) if goes.at == self.from.at => return Err(failure),
                Err(_) => made.refused.push(goes.to.at),
            }
            Box::pin(check_still_there(target, &done)).await?;
            self.count(done, made)?;
        }
        Ok(())
    }

    /// Returns the directories from the root down, and all other entries. Reports those whose new path would be too long.
    async fn below(&self, root: Goes, made: &mut Made) -> Outcome<(Vec<Goes>, Vec<Goes>)> {
        let (from, to) = (self.from, Box::pin(root.to.fixed(When::Head)).await?);
        let (mut directories, mut others) = (vec![root], Vec::new());
        let mut walk = from.fs.walk_deep(&from.at, from.when, usize::MAX);
        while let Some(reached) = walk.try_next().await? {
            let (path, walked) = (reached.shared_path(), reached.walked);
            let (at, entry) = (walked.address, walked.entry);
            if !entry.is_directory() && is_unfinished(&entry.name) {
                continue; // an unfinished file of a transfer
            }
            let below = &path[from.at.path().len()..];
            let to = match to.at.join(below) {
                Ok(target) => to.elsewhere(target.path())?,
                Err(refusal) => {
                    // The failure of a directory stands for everything below it.
                    if to.at.join(&below[..below.len() - entry.name.len()]).is_ok() {
                        let what = format!("cannot copy {}", from.found_at(at, &path).typed);
                        let advice = "Copy a directory above it to a shorter path";
                        self.count(Err(refusal.naming(what).advice(advice).into()), made)?;
                    }
                    continue;
                }
            };
            let goes = Goes {
                at,
                path,
                entry,
                to,
            };
            match goes.entry.is_directory() {
                true => directories.push(goes),
                false => others.push(goes),
            }
        }
        Ok((directories, others))
    }

    /// Sets the attributes of directories last, because new entries change their times. If this fails for one
    /// directory, continues with the others.
    async fn settle(&self, made: &mut Made) -> Outcome {
        let (when, directories) = (self.from.when, std::mem::take(&mut made.to_settle));
        let set = stream::iter(directories).map(|Goes { at, entry, to, .. }| async move {
            let extended = to.fs.copy_extended(&at, when, &to.at).await;
            let kept = to.fs.copying_owners().kept_of(AttrChange::of(&entry));
            extended.and(to.fs.set_attr(&to.at, kept).await)
        });
        let mut set = set.buffer_unordered(self.jobs);
        while let Some(done) = set.next().await {
            self.count(done.map_err(Failure::from), made)?;
        }
        Ok(())
    }

    async fn one(&self, goes: &Goes, beside_others: bool) -> Outcome<Committed> {
        let (from, Goes { at, entry, to, .. }) = (self.from, goes);
        if self.call.options.dry_run && *at != from.at {
            let is_there = beside_others && to.fs.find(&to.at, When::Head).await?.is_some();
            if !is_there {
                return Ok(Committed::default()); // in a dry run, the directory may be missing, too
            }
        }
        let fs = if *at == from.at { &from.fs } else { &to.fs };
        let replace = !self.no_replace;
        if replace && (beside_others || *at == from.at) {
            let source = from.found_at(at.clone(), &goes.path);
            target::refuse_onto_its_end("copy", &source, entry, to).await?;
        }
        let options = CopyOptions {
            create_only: self.no_replace,
            keep_time: self.keep,
        };
        let copied = match entry.kind {
            // In a tree, each name gets a copy of its source, even if it shares its file with other names.
            Kind::File if !entry.is_file() => fs.special_like(entry, &to.at, self.keep).await,
            Kind::File if beside_others && replace => {
                let when = from.when;
                fs.copy_alone(Original { at, when, entry }, &to.at, self.keep)
                    .await
            }
            Kind::File => fs.copy_with(at, from.when, &to.at, options).await,
            Kind::Directory => {
                let mode = Some(fs.mode_to_fill(entry.mode));
                // If somebody has moved the target, it must not come back without its mode and its first entries.
                let made = match *at == from.at {
                    true => fs.mkdir(&to.at, mode, true).await,
                    false => Box::pin(fs.mkdir_if_missing(&to.at, mode)).await,
                };
                made.map_err(|refusal| match refusal.code() {
                    Code::Exists => {
                        refusal.advice("Remove the existing entry, or choose another target")
                    }
                    _ => refusal,
                })
            }
            Kind::Symlink if self.keep => fs.symlink_like(entry, &to.at, replace).await,
            Kind::Symlink => fs.symlink(&to.at, &entry.link_target, replace).await,
        };
        match copied {
            Ok(copied) => Ok(copied),
            Err(refusal) => Err(target::refused(from, to, refusal).await),
        }
    }
}

/// Fails if an entry was not copied because the whole target is gone. All further entries would fail too.
async fn check_still_there(target: &ResolvedAddress, done: &Outcome<Committed>) -> Outcome {
    let is_missing = done.as_ref().is_err_and(|it| it.exit == Exit::NotFound);
    if !is_missing || target.fs.find(&target.at, When::Head).await?.is_some() {
        return Ok(());
    }
    Err(Failure::new(
        Exit::NotFound,
        format!("cannot finish the copy to {}", target.typed),
        "somebody has moved or removed it during the copy",
        "Copy it again; a moved copy is incomplete",
    ))
}

/// Returns whether the next entry would fail in the same way: then each would wait for the whole time-out.
fn stops(failure: &Failure) -> bool {
    let all = [
        Exit::Unavailable,
        Exit::TimedOut,
        Exit::NoSpace,
        Exit::State,
    ];
    all.contains(&failure.exit) || failure.is_of_sign_in
}

/// The progress of the copy of a directory.
#[derive(Default)]
struct Made {
    /// Directories that still have to get their attributes.
    to_settle: Vec<Goes>,
    /// Directories that could not be made.
    refused: Vec<Address>,
    copied: Copied,
    /// A failure has reported that the moment of the source is trimmed.
    is_trimmed: bool,
}

impl Made {
    /// Returns whether a failure says again that the history begins after `when`. A file in a directory without history
    /// fails with the same code, but at `when`, and its failure names it.
    fn repeats(&mut self, failure: &Failure, when: When) -> bool {
        let is_later = matches!(when, When::Lsn(lsn) if failure.lsn > lsn);
        failure.exit == Exit::Trimmed && is_later && std::mem::replace(&mut self.is_trimmed, true)
    }

    /// Returns whether this target lies in a directory that could not be made.
    fn refuses(&self, at: &Address) -> bool {
        self.refused.iter().any(|above| above.contains(at))
    }
}

impl Goes {
    /// Returns whether there is a directory already. If there is another entry, making the directory reports the
    /// error.
    async fn is_there(&self) -> Outcome<bool> {
        let there = self.to.fs.find(&self.to.at, When::Head).await?;
        Ok(there.is_some_and(|there| there.is_directory()))
    }
}

#[cfg(test)]
mod tests {
    use super::{Exit, Failure, Made, When};

    #[test]
    fn a_trimmed_moment_is_reported_once_and_hides_no_other_failure() {
        let mut made = Made::default();
        for (exit, lsn, repeats) in [
            (Exit::Trimmed, 5, false),
            (Exit::Trimmed, 8, false),
            (Exit::Trimmed, 9, true),
            (Exit::Trimmed, 5, false),
            (Exit::Conflict, 9, false),
        ] {
            let failure = Failure {
                lsn,
                ..Failure::new(exit, "", "", "")
            };
            assert_eq!(made.repeats(&failure, When::Lsn(5)), repeats, "{failure:?}");
        }
    }
}
