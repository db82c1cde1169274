//! Lets a user whom permissions limit change and remove their own read-only directories.

use dfs_wire::{Code, Refusal};

use crate::address::Address;
use crate::entry::{Committed, Entry, Kind};
use crate::fs::Fs;
use crate::ops::set_attr::AttrChange;
use crate::when::When;

/// The entries that are listed at a time.
const PAGE_ENTRIES: u32 = 1024;

impl Fs {
    /// Gives a directory its [`Fs::mode_to_fill`]. Returns true if the mode was changed, which only its owner can do.
    pub async fn open_to_owner(&self, at: &Address, entry: &Entry) -> bool {
        let mode = self.mode_to_fill(entry.mode);
        entry.is_directory()
            && mode != entry.mode
            && Box::pin(self.set_attr(at, AttrChange::mode(mode)))
                .await
                .is_ok()
    }

    /// Removes an entry. `all`: with everything below it, also if the user has read-only directories there.
    pub async fn remove_read_only(&self, at: &Address, all: bool) -> Result<Committed, Refusal> {
        let may_open = || all && self.is_restricted() && !self.dry_run;
        let denied = match self.remove(at, all).await {
            Err(refusal) if refusal.code() == Code::Denied && may_open() => refusal,
            removed => return removed,
        };
        let mut opened = Vec::new();
        let removed = match Box::pin(open_tree(self, at, &mut opened)).await {
            Ok(()) => Box::pin(self.remove(at, all)).await,
            Err(_) => Err(denied),
        };
        if removed.as_ref().is_err_and(|it| it.code() == Code::Denied) {
            for (at, mode) in opened.iter().rev() {
                match Box::pin(self.set_attr(at, AttrChange::mode(*mode))).await {
                    // A large tree is removed in parts.
                    Err(refusal) if refusal.code() != Code::NotFound => return Err(refusal),
                    _ => {}
                }
            }
        }
        removed
    }
}

/// Adds each directory that it changes to `opened`, with its former mode.
async fn open_tree(
    fs: &Fs,
    top: &Address,
    opened: &mut Vec<(Address, u32)>,
) -> Result<(), Refusal> {
    let mut todo = vec![(top.clone(), fs.stat(top, When::Head).await?.value)];
    while let Some((at, entry)) = todo.pop() {
        if entry.kind != Kind::Directory || entry.children == 0 {
            continue;
        }
        if fs.open_to_owner(&at, &entry).await {
            opened.push((at.clone(), entry.mode));
        }
        let (mut after, mut has_more) = (Vec::new(), true);
        while has_more {
            let page = fs.list(&at, When::Head, &after, PAGE_ENTRIES).await?.value;
            has_more = page.more;
            for below in page.entries {
                after = below.name.to_vec();
                if below.kind == Kind::Directory {
                    todo.push((at.join_entry(&below)?, below));
                }
            }
        }
    }
    Ok(())
}
