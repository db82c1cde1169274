//! Changes the file under one name only. The other names of the file keep the old version.

use dfs_fs::{Address, AttrChange, Committed, CopyOptions, Entry, Fs, When};
use dfs_wire::Refusal;

use crate::unfinished;

/// The caller changes the file at [`place`](Alone::place), and [`done`](Alone::done) then gives it the name. Until
/// then the name leads to the old version.
pub(crate) struct Alone<'a> {
    fs: &'a Fs,
    name: &'a Address,
    copy: Option<Address>,
}

impl<'a> Alone<'a> {
    /// `there`: the entry that `name` leads to now. If it has no other name, the place is `name` itself. Otherwise it
    /// is a copy by reference beside `name`, with extended attributes and ACL.
    pub(crate) async fn new(
        fs: &'a Fs,
        name: &'a Address,
        there: Option<&Entry>,
    ) -> Result<Alone<'a>, Refusal> {
        let is_shared = there.is_some_and(|there| there.is_file() && there.links > 1);
        let mut alone = Alone {
            fs,
            name,
            copy: None,
        };
        // A dry run has nothing to rename.
        if is_shared && !fs.is_dry_run() {
            let copy = unfinished::random(name, fs.env().random_u64())?;
            fs.copy(name, When::Head, &copy, true).await?;
            alone.copy = Some(copy);
        }
        Ok(alone)
    }

    /// Does the same for an unknown entry. Asks the cluster for it only if there may be a file.
    pub(crate) async fn at(
        fs: &'a Fs,
        name: &'a Address,
        may_be_there: bool,
    ) -> Result<Alone<'a>, Refusal> {
        let there = match may_be_there {
            true => fs.find(name, When::Head).await?,
            false => None,
        };
        Alone::new(fs, name, there.as_deref()).await
    }

    pub(crate) fn place(&self) -> &Address {
        self.copy.as_ref().unwrap_or(self.name)
    }

    pub(crate) async fn done(
        self,
        changed: Result<Committed, Refusal>,
    ) -> Result<Committed, Refusal> {
        let Some(copy) = &self.copy else {
            return changed;
        };
        let done = match changed {
            Ok(_) => self.fs.rename(copy, self.name, false).await,
            refused => refused,
        };
        if done.is_err() {
            // The caller gets the first refusal, and not an error of this removal.
            let _ = self.fs.remove(copy, false).await;
        }
        done
    }
}

/// Makes one name of a file an equal file of its own.
pub(crate) async fn separate(fs: &Fs, name: &Address, entry: &Entry) -> Result<(), Refusal> {
    let alone = Alone::new(fs, name, Some(entry)).await?;
    let change = fs.kept_of(AttrChange::of(entry));
    let set = fs.set_attr(alone.place(), change).await;
    alone.done(set).await.map(drop)
}

/// A version of a file that is copied.
#[derive(Clone, Copy, Debug)]
pub struct Original<'a> {
    pub at: &'a Address,
    pub when: When,
    /// The entry of `at` at `when`.
    pub entry: &'a Entry,
}

/// See [`Transfers::copy_alone`](crate::Transfers::copy_alone).
pub(crate) async fn copy(
    fs: &Fs,
    original: Original<'_>,
    to: &Address,
    keep_time: bool,
) -> Result<Committed, Refusal> {
    let Original {
        at: from,
        when,
        entry,
    } = original;
    let there = fs.find(to, When::Head).await?;
    let is_it = |there: &Entry| (there.inode, there.lsn) == (entry.inode, entry.lsn);
    if from == to && there.as_deref().is_some_and(is_it) {
        return Ok(Committed::default());
    }
    let alone = Alone::new(fs, to, there.as_deref()).await?;
    let options = CopyOptions {
        keep_time,
        create_only: false,
    };
    let copied = fs.copy_with(from, when, alone.place(), options).await;
    alone.done(copied).await
}
