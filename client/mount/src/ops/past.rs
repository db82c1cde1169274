//! Serves `.at`, the directory in the root of the mount that has an entry for every moment.

use bytes::Bytes;
use dfs_cli::Exit;
use dfs_cli::moment::Moment;
use dfs_cli::place::lsn_at;
use dfs_fs::{Entry, Kind, Seen, When};
use dfs_wire::Code;
use fuser::Errno;

use crate::errno::{Answered, errno};
use crate::mount::Mount;
use crate::rules::table::{Found, Name, Past, ROOT, hash_of};

/// Marks `.at` itself. The views of its entries are even.
pub(super) const MOMENTS: Past = Past { lsn: 0, view: 1 };

pub(super) fn is_moments(at: &Name) -> bool {
    at.parent == ROOT && at.name == ".at"
}

fn found(at: Name, past: Past, value: Entry) -> Found {
    let lsn = past.lsn;
    let entry = Seen {
        lsn,
        log_time_us: 0,
        value,
    };
    Found {
        at,
        lsn,
        past: Some(past),
        entry,
    }
}

impl Mount {
    /// Returns an entry that the cluster does not have, with the owner and the times of the root.
    async fn invented(&self, kind: Kind, mode: u32) -> Answered<Entry> {
        Ok(Entry {
            inode: 0,
            kind,
            mode,
            links: 1,
            subdirectories: None,
            acl: None,
            default_acl: None,
            ..self.entry(ROOT).await?
        })
    }

    pub(super) async fn moments(&self, at: Name) -> Answered<Found> {
        let mut entry = self.invented(Kind::Directory, 0o555).await?;
        // The kernel checks only the permissions of that time, and not also those of today (FOLD-M5).
        if self.options.allows_others {
            (entry.uid, entry.mode) = (self.owners().user.meant(self.options.local_user), 0o500);
        }
        Ok(found(at, MOMENTS, entry))
    }

    /// Returns the root at a fixed moment. A moment that depends on the present is a symlink to its LSN.
    pub(super) async fn moment(&self, at: Name) -> Answered<Found> {
        let text = String::from_utf8_lossy(&at.name).into_owned();
        let moment: Moment = text.parse().map_err(|_| Errno::ENOENT)?;
        let head = self.fs.resolve(When::Head).await.map_err(errno)?.lsn;
        let lsn = match Box::pin(lsn_at(&self.fs, moment, text)).await {
            Ok(When::Lsn(lsn)) if lsn > head && moment == Moment::Lsn(lsn) => Err(Errno::ENOENT),
            Ok(When::Lsn(lsn)) => Ok(lsn),
            Ok(_) => Ok(head),
            Err(failure) => Err(match failure.exit {
                Exit::Usage | Exit::NotFound | Exit::Trimmed => Errno::ENOENT,
                _ => Errno::EIO,
            }),
        }?;
        let view = (hash_of(&at.name) << 2) | 2;
        let past = Past { lsn, view };
        if matches!(moment, Moment::Head | Moment::AgoUs(_)) {
            let mut link = self.invented(Kind::Symlink, 0o777).await?;
            link.link_target = Bytes::from(lsn.to_string());
            return Ok(found(at, past, link));
        }
        let root = Box::pin(self.fs.follow_links(&self.options.root, When::Lsn(lsn))).await;
        match root {
            Ok((_, root)) => Ok(found(at, past, root.value)),
            Err(refusal) if refusal.code() == Code::Trimmed => Err(Errno::ENOENT),
            Err(refusal) => Err(errno(refusal)),
        }
    }
}
