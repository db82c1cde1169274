//! Copies a file or a symlink between two stored trees: by reference within a cluster, and otherwise as a stream.

use dfs_extents::Part;
use dfs_fs::{Kind, When, WriteOptions};
use dfs_wire::{Code, Refusal, Subject};
use futures::StreamExt;

use super::{Act, Copying, Way};
use crate::alone::Alone;
use crate::compare::Node;
use crate::extended::{self, Original};
use crate::progress::{Moved, add};
use crate::sync::read_only::retry_writable;

impl Act {
    /// Also replaces a file that its owner has made read-only.
    pub(super) async fn copy_over(
        &self,
        copying: &Copying,
        path: &[u8],
        node: &Node,
        replaces: bool,
    ) -> Result<(), Refusal> {
        let copy = || Box::pin(self.copy_one(copying, path, node, replaces));
        match copy().await {
            Err(denied) if denied.code() == Code::Denied && replaces => {
                Box::pin(retry_writable(
                    &copying.put.fs,
                    &copying.to.join(path)?,
                    denied,
                    copy(),
                ))
                .await
            }
            copied => copied,
        }
    }

    async fn copy_one(
        &self,
        copying: &Copying,
        path: &[u8],
        node: &Node,
        replaces: bool,
    ) -> Result<(), Refusal> {
        let (fs, put) = (&copying.fs, &copying.put);
        let (at, when) = (copying.to.join(path)?, When::Lsn(node.seen_lsn));
        let from = fs.address_below(&copying.from, path, when).await?;
        if node.kind == Kind::Symlink {
            let made = put
                .fs
                .make_symlink(&at, &node.target, node.attr, true)
                .await?;
            self.committed(&made);
            add(&self.progress.symlinks, 1);
            return Ok(());
        }
        let alone = Alone::at(&put.fs, &at, replaces).await?;
        let place = alone.place();
        let moved = Moved::new(&self.progress);
        let written = async {
            if fs.is_same_client(&put.fs) {
                return put.fs.copy_bytes(&from, when, place, node.attr).await;
            }
            let moved = moved.clone();
            let read = fs.stat_with_content(&from, when).await?.value;
            let parts = fs.read_entry(&from, when, &read, None)?;
            let counted = parts.inspect(move |part| {
                let length = part.as_ref().map_or(0, Part::length);
                moved.add(length);
            });
            let options = WriteOptions {
                mode: Some(node.attr.mode),
                uid: Some(node.attr.uid),
                gid: Some(node.attr.gid),
                mtime_ns: Some(node.attr.mtime_ns),
                size: Some(node.size),
                ..WriteOptions::default()
            };
            put.fs.write(place, counted.boxed(), options).await
        };
        let written = match written.await {
            Err(refusal) => Err(fs.why_unread(when, refusal).await),
            written => written,
        };
        let done = alone.done(written).await;
        self.committed(&done.inspect_err(|_| moved.undo())?);
        add(&self.progress.files, 1);
        if put.options.xattrs {
            let unset = extended::copy(
                Original {
                    fs,
                    at: &from,
                    when,
                },
                put,
                &at,
            )
            .await;
            self.unset(path, unset);
        }
        Ok(())
    }

    /// Refuses a symlink that leads to or into the entry that it would replace. This can happen within one cluster, and
    /// the entry would be lost.
    pub(super) async fn refuse_own_end(&self, path: &[u8], wanted: &Node) -> Result<(), Refusal> {
        let Way::Copy(Copying {
            fs,
            from,
            when,
            put,
            to,
        }) = &self.way
        else {
            return Ok(());
        };
        if wanted.kind != Kind::Symlink || !fs.is_same_client(&put.fs) {
            return Ok(());
        }
        let (from, to) = (from.join(path)?, to.join(path)?);
        let link = fs.stat(&from, *when).await?;
        let there = put.fs.stat(&to, When::Head).await?;
        if !fs.leads_to(&from, *when, &link, &there).await? {
            return Ok(());
        }
        let why = format!("{from} is a symlink to or into it, and would then point to itself");
        let refusal = Refusal::new(Code::Conflict, to.to_string(), why).about(Subject::Entry);
        Err(refusal.advice("Exclude it (--exclude), or point the symlink elsewhere"))
    }
}
