//! Writes the whole tree of a replayed state into a new branch of a running cluster.
//!
//! A branch begins as a copy of the main tree, so it is emptied first. Until it is complete, its pin has a mark that keeps
//! clients from using it (FOLD-J1). The mark names the archive and the moment, so the same restore finds it again.
use dfs_fs::{Address, AttrChange, Branch, Entry, Fs, MAIN_TREE, When};
use dfs_wire::branches::RESTORING;
use dfs_wire::pins::HISTORY_ATTRIBUTE;
use dfs_wire::{Code, Refusal, compression, redundancy, v1};
use parking_lot::Mutex;

use super::attributes::remove_acls;
use super::{AT_ONCE, TreeRestore, Writer, Written, all};
use crate::losses::{IfLost, Top};
use crate::replaying::Replayed;

pub(crate) struct BranchRestore<'a> {
    pub(crate) replayed: &'a Replayed,
    /// The id of the archive.
    pub(crate) archive: u128,
    pub(crate) fs: &'a Fs,
    pub(crate) name: &'a str,
    pub(crate) if_lost: IfLost,
}

impl BranchRestore<'_> {
    fn tree<'b>(&'b self, root: &'b Address) -> TreeRestore<'b> {
        TreeRestore {
            replayed: self.replayed,
            archive: self.archive,
            from: Top::default(),
            fs: self.fs,
            to: root,
            if_lost: self.if_lost,
        }
    }

    /// Returns what a restore would write. Changes nothing.
    pub(crate) async fn measure(&self) -> Result<Written, Refusal> {
        self.begin(&self.fs.with_dry_run(true)).await?;
        let root = Address::root(MAIN_TREE);
        self.tree(&root).size().await
    }

    pub(crate) async fn run(&self) -> Result<Written, Refusal> {
        let main = Address::root(MAIN_TREE);
        self.tree(&main).unarchived().await?;
        let branch = self.begin(self.fs).await?;
        let root = Address::root(branch.tree);
        Box::pin(self.remove_inherited(&branch)).await?;
        Box::pin(self.clear(&root)).await?;
        let restore = self.tree(&root);
        let probe = restore.stage(&root.join(self.name)?)?;
        let owner_differs = Box::pin(restore.make_stage(&probe)).await?;
        self.fs.remove(&probe, true).await?;
        let writer = Writer {
            restore: &restore,
            top: &root,
            is_resumed: self.fs.stat(&root, When::Head).await?.value.children > 0,
            owner_differs,
            given_up: Mutex::default(),
            notes: Mutex::default(),
        };
        let written = Box::pin(writer.entries(restore.pages()?)).await?;
        Box::pin(writer.finish_directories()).await?;
        let whole = v1::PinOptions {
            settings: Some(Default::default()),
            ..v1::PinOptions::default()
        };
        // A later branch of this name has another version.
        let (fs, id) = (
            self.fs.with_if_lsn(Some(branch.tree)),
            Branch::pin_id(self.name),
        );
        let lsn = fs.set_pin(&id, whole).await?.lsn;
        Ok(Written { lsn, ..written })
    }

    /// Makes the branch with its mark, or finds that of an interrupted run.
    async fn begin(&self, fs: &Fs) -> Result<Branch, Refusal> {
        let (id, moment) = (Branch::pin_id(self.name), self.replayed.moment);
        let mark = format!(
            "{RESTORING}{:032x} {} {}",
            self.archive, moment.lsn, moment.log_time_us
        );
        let options = v1::PinOptions {
            settings: Some(mark.clone().into()),
            ..v1::PinOptions::default()
        };
        let root = Address::root(MAIN_TREE);
        let exists = match fs.create_pin(&id, &root, When::Head, options).await {
            Err(refusal) if refusal.code() == Code::Exists => refusal,
            made => {
                let lsn = made?.lsn;
                return Ok(Branch {
                    name: self.name.to_owned(),
                    tree: lsn,
                    fork_lsn: lsn,
                    is_shared: false,
                });
            }
        };
        let pin = fs.pin(&id).await?.value.pin.unwrap_or_default();
        if pin.settings == mark.as_bytes() {
            return Ok(Branch::of(&pin));
        }
        if !pin.is_restoring() {
            return Err(exists);
        }
        let why = "it has an unfinished restore of another moment";
        let advice = format!(
            "Continue that with its --at, or delete it: dfsctl branch delete {}",
            self.name
        );
        Err(Refusal::new(Code::Exists, format!("cannot restore to {id}"), why).advice(advice))
    }

    /// Removes the entries that the root has from the fork. Those of an interrupted run have other inodes, and stay.
    async fn remove_inherited(&self, branch: &Branch) -> Result<(), Refusal> {
        let (main, fork) = (Address::root(MAIN_TREE), When::Lsn(branch.fork_lsn));
        let mut after = Vec::new();
        loop {
            let page = self.fs.list(&main, fork, &after, 0).await?.value;
            let mut steps = Vec::new();
            for entry in &page.entries {
                steps.push(Box::pin(self.remove(branch.tree, entry)));
            }
            all(steps, AT_ONCE).await?;
            match page.entries.last() {
                Some(last) if page.more => after = last.name.to_vec(),
                _ => return Ok(()),
            }
        }
    }

    async fn remove(&self, tree: u64, inherited: &Entry) -> Result<(), Refusal> {
        let at = Address::root(tree).join(&inherited.name)?;
        let found = self.fs.find(&at, When::Head).await?;
        if found.is_some_and(|it| it.value.inode == inherited.inode) {
            self.fs.remove(&at, true).await?;
        }
        Ok(())
    }

    /// Removes the attributes of the root, so that new entries inherit nothing.
    async fn clear(&self, root: &Address) -> Result<(), Refusal> {
        let fs = self.fs;
        let entry = fs.stat_with_xattrs(root, When::Head).await?.value;
        remove_acls(fs, root, &entry).await?;
        // The answer has no policies among its attributes. Only operators may change some of them.
        for name in [
            HISTORY_ATTRIBUTE,
            compression::ATTRIBUTE,
            redundancy::ATTRIBUTE,
        ] {
            match fs.set_xattrs(root, Vec::new(), vec![name.into()]).await {
                Err(it) if !matches!(it.code(), Code::NotFound | Code::Denied) => return Err(it),
                _ => {}
            }
        }
        if !entry.xattrs.is_empty() {
            let names = entry.xattrs.into_iter().map(|it| it.name).collect();
            fs.set_xattrs(root, Vec::new(), names).await?;
        }
        let private = AttrChange::mode(0o700);
        fs.set_attr(root, private).await.map(drop)
    }
}
