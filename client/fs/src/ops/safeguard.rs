//! Keeps the present files while an undo, a restore or a copy from the past works where history is off (FOLD-U10).
//!
//! There, contents are freed as soon as one step removes them, although a later step may need them, or may be skipped.

use std::collections::BTreeSet;

use bytes::Bytes;
use dfs_wire::Refusal;
use dfs_wire::v1::{NamedPinKind, PinId, PinOptions};
use futures::TryStreamExt;
use futures::future::try_join_all;

use crate::address::Address;
use crate::fs::Fs;
use crate::when::When;

/// The directories whose policies are read at the same time.
const AT_ONCE: usize = 64;

/// The snapshot that a command has made for this, if it needs one.
#[derive(Default)]
pub struct Safeguard {
    snapshot: Option<PinId>,
    /// `None`: no copy has asked yet.
    may_be_off: Option<bool>,
    /// If one step was skipped and another may have released contents, the snapshot can have the only copy of a file.
    pub(super) has_skipped: bool,
    pub(super) has_released: bool,
}

/// An entry that a step may remove or overwrite.
#[derive(Clone)]
pub(super) struct Threatened {
    pub(super) at: Address,
    /// The path from the root. If it is too long, `at` begins at an inode, where no snapshot can be made.
    pub(super) path: Bytes,
    pub(super) is_directory: bool,
    /// The moment at which it had this path.
    pub(super) when: When,
}

impl Threatened {
    /// Returns the directory whose policy applies.
    fn directory(&self) -> Address {
        let parent = self.at.parent().filter(|_| !self.is_directory);
        parent.unwrap_or_else(|| self.at.clone())
    }
}

impl Safeguard {
    /// Must come before a copy from the past to this target. If history may be off further down, it lists the target.
    pub async fn cover_copy(
        &mut self,
        fs: &Fs,
        at: &Address,
        is_directory: bool,
    ) -> Result<(), Refusal> {
        if self.may_be_off.is_none() {
            let answer = unless_refused(Box::pin(fs.may_history_be_off()).await)?;
            self.may_be_off = answer.or(Some(true));
        }
        if self.may_be_off == Some(false) {
            return Ok(());
        }
        let search = Box::pin(first_off_in_target(fs, at, is_directory));
        self.cover_found(fs, "copy", search).await
    }

    /// Notes the numbers of entries that a copy has changed, and of those that have failed.
    pub fn count(&mut self, changed: u64, failed: u64) {
        self.has_released |= changed > 0;
        self.has_skipped |= failed > 0;
    }

    pub fn name(&self) -> Option<&str> {
        self.snapshot.as_ref().map(|id| id.name.as_str())
    }

    /// Makes the snapshot if one of these entries needs it. `verb` is a part of its name.
    pub(super) async fn cover(
        &mut self,
        fs: &Fs,
        verb: &str,
        entries: Vec<Threatened>,
    ) -> Result<(), Refusal> {
        let search = Box::pin(first_off(fs, entries));
        self.cover_found(fs, verb, search).await
    }

    /// Makes the snapshot if the search finds an entry. The search runs only if a snapshot can still be needed.
    async fn cover_found(
        &mut self,
        fs: &Fs,
        verb: &str,
        search: impl Future<Output = Result<Option<Threatened>, Refusal>>,
    ) -> Result<(), Refusal> {
        if fs.dry_run || self.snapshot.is_some() {
            return Ok(());
        }
        if let Some(entry) = search.await? {
            self.snapshot = make(fs, verb, &entry).await?;
        }
        Ok(())
    }

    /// Deletes the snapshot after the last step, unless it must stay.
    pub async fn end(&mut self, fs: &Fs) -> Result<(), Refusal> {
        if let Some(id) = self
            .snapshot
            .as_ref()
            .filter(|_| !(self.has_skipped && self.has_released))
        {
            unless_refused(fs.remove_pin(id).await)?;
            self.snapshot = None;
        }
        Ok(())
    }
}

/// Returns the first of these entries for which history is off.
async fn first_off(fs: &Fs, mut entries: Vec<Threatened>) -> Result<Option<Threatened>, Refusal> {
    let mut directories = BTreeSet::new();
    entries.retain(|it| directories.insert(it.directory()));
    for entries in entries.chunks(AT_ONCE) {
        let mut asked = Vec::new();
        for entry in entries {
            asked.push(is_ever_off(fs, entry.directory(), entry.when));
        }
        if let Some(first) = try_join_all(asked).await?.iter().position(|is_off| *is_off) {
            return Ok(Some(entries[first].clone()));
        }
    }
    Ok(None)
}

/// Does the same for the target of a copy, and for everything below it.
async fn first_off_in_target(
    fs: &Fs,
    at: &Address,
    is_directory: bool,
) -> Result<Option<Threatened>, Refusal> {
    // A symlink has no policy, and the copy follows those on its way.
    let direct = unless_refused(Box::pin(fs.without_links(at, When::Head)).await)?;
    let at = direct.as_ref().unwrap_or(at);
    let target = Threatened {
        at: at.clone(),
        path: at.to_wire().path,
        is_directory,
        when: When::Head,
    };
    match first_off(fs, vec![target]).await? {
        None if is_directory => Box::pin(first_off_below(fs, at)).await,
        found => Ok(found),
    }
}

/// Does the same for the files below a directory. Only those with extents count: contents in records keep their history.
async fn first_off_below(fs: &Fs, top: &Address) -> Result<Option<Threatened>, Refusal> {
    let mut walk = fs.walk_deep(top, When::Head, usize::MAX);
    let (mut files, mut last_parent) = (Vec::new(), None);
    while let Some(reached) = unless_refused(walk.try_next().await)?.flatten() {
        let walked = &reached.walked;
        // All files of a directory have the same policy.
        if walked.entry.extents == 0 || last_parent == Some(walked.entry.parent) {
            continue;
        }
        last_parent = Some(walked.entry.parent);
        files.push(Threatened {
            at: walked.address.clone(),
            path: reached.shared_path(),
            is_directory: false,
            when: When::Head,
        });
        if files.len() == AT_ONCE {
            let found = first_off(fs, std::mem::take(&mut files)).await?;
            if found.is_some() {
                return Ok(found);
            }
        }
    }
    first_off(fs, files).await
}

/// Asks for then and for now, because an undo may move the directory back, or set its policy back.
async fn is_ever_off(fs: &Fs, mut directory: Address, then: When) -> Result<bool, Refusal> {
    if then != When::Head {
        if is_off(fs, &directory, then).await? {
            return Ok(true);
        }
        if let Some(seen) = unless_refused(fs.stat(&directory, then).await)? {
            directory = Address::below(directory.tree(), seen.inode, "")?;
        }
    }
    is_off(fs, &directory, When::Head).await
}

async fn is_off(fs: &Fs, directory: &Address, when: When) -> Result<bool, Refusal> {
    let policies = unless_refused(fs.policies(directory, when).await)?;
    Ok(policies
        .and_then(|it| it.value.history)
        .is_some_and(|it| it.is_off))
}

/// Any snapshot keeps the whole state, so this looks for a path of which the user may make one.
async fn make(fs: &Fs, verb: &str, entry: &Threatened) -> Result<Option<PinId>, Refusal> {
    let name = format!("before-{verb}-{:08x}", fs.env().random_u64() as u32);
    let id = PinId::new(NamedPinKind::Snapshot, name);
    let mut places = vec![Address::default(), Address::root(entry.at.tree())];
    for name in entry.path.split(|byte| *byte == b'/') {
        match places[places.len() - 1].join(name) {
            Ok(below) => places.push(below),
            Err(_) => break,
        }
    }
    places.dedup();
    for at in &places {
        let made = fs
            .create_pin(&id, at, When::Head, PinOptions::default())
            .await;
        if unless_refused(made)?.is_some() {
            return Ok(Some(id));
        }
    }
    Ok(None)
}

/// Returns `None` if the cluster has said no, and an error if it has not answered.
pub(super) fn unless_refused<T>(answer: Result<T, Refusal>) -> Result<Option<T>, Refusal> {
    match answer {
        Err(it) if !it.is_final() => Err(it),
        answer => Ok(answer.ok()),
    }
}
