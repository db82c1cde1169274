//! Keeps the present files while an undo or a restore works where history is off (FOLD-U10).
//!
//! There, contents are freed as soon as one step removes them, although a later step may need them, or may be skipped.

use std::collections::BTreeSet;

use dfs_wire::Refusal;
use dfs_wire::v1::{NamedPinKind, PinId, PinOptions};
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
    /// If one step was skipped and another may have released contents, the snapshot can have the only copy of a file.
    pub(super) has_skipped: bool,
    pub(super) has_released: bool,
}

/// An entry that a step may remove or overwrite.
pub(super) struct Threatened {
    pub(super) at: Address,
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
    /// Must come before a copy from the past to this target. Policies further down do not count.
    pub async fn cover_copy(
        &mut self,
        fs: &Fs,
        at: &Address,
        is_directory: bool,
    ) -> Result<(), Refusal> {
        let target = Threatened {
            at: at.clone(),
            is_directory,
            when: When::Head,
        };
        self.cover(fs, "copy", vec![target]).await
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
        mut entries: Vec<Threatened>,
    ) -> Result<(), Refusal> {
        if fs.dry_run || self.snapshot.is_some() {
            return Ok(());
        }
        let mut directories = BTreeSet::new();
        entries.retain(|it| directories.insert(it.directory()));
        for entries in entries.chunks(AT_ONCE) {
            let mut asked = Vec::new();
            for entry in entries {
                asked.push(is_ever_off(fs, entry.directory(), entry.when));
            }
            if let Some(first) = try_join_all(asked).await?.iter().position(|is_off| *is_off) {
                self.snapshot = make(fs, verb, &entries[first]).await?;
                break;
            }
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
    let above = std::iter::successors(Some(entry.at.clone()), Address::parent);
    let mut places = Vec::from_iter(above.chain([Address::default()]));
    places.dedup();
    for at in places.iter().rev() {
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
