//! Reads and changes the users, groups and keys of the cluster, and issues tokens.

use std::time::Duration;

use dfs_wire::v1::access_change::Change;
use dfs_wire::v1::access_request::Wanted;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::mutate;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};

use crate::address::Address;
use crate::entry::Seen;
use crate::fs::Fs;
use crate::when::{Consistency, When};

/// How long a change waits for all members. They usually need three beats of 100 ms, but each one also syncs a
/// file, which takes seconds on a busy disk.
const IN_FORCE_WITHIN: Duration = Duration::from_secs(10);
/// The interval between two questions to the sequencer in that time.
const LOOK_EVERY: Duration = Duration::from_millis(20);

impl Fs {
    /// Changes the table of users in one record. Returns when all running members have the change, or after ten
    /// seconds with their numbers in `late_nodes`, or with `is_unconfirmed`. Only the result of `create_key` ever
    /// has the secret of the key.
    pub async fn change_access(
        &self,
        mut change: v1::AccessChange,
    ) -> Result<v1::AccessDone, Refusal> {
        let mut done = v1::AccessDone::default();
        if let Some(Change::CreateKey(create)) = &mut change.change {
            // FOLD-A3: the client has the secret before the change, so no retry needs it.
            done = self
                .credential(Wanted::DrawKey(create.user.clone()))
                .await?;
            create.drawn = done.drawn.take();
            done.expires_us = create.expires_us();
        }
        // Files store only numbers, so no other process needs these names at once.
        let waits = !matches!(change.change, Some(Change::AddNames(_)));
        let op = mutate::Op::ChangeAccess(v1::ChangeAccess {
            change: Some(change),
            salt: self.env().random_u128().to_le_bytes().to_vec().into(),
        });
        let committed = Box::pin(self.mutate_there(&"users and keys", op)).await?;
        if self.dry_run {
            return Ok(v1::AccessDone::default());
        }
        done.lsn = committed.lsn;
        if waits {
            let late = Box::pin(self.late_nodes(done.lsn)).await;
            done.is_unconfirmed = late.is_none();
            done.late_nodes = late.unwrap_or_default();
        }
        Ok(done)
    }

    /// Returns the present table, without sealed secrets and salts. Users who are no administrators see only their own
    /// keys.
    pub async fn access(&self) -> Result<v1::Access, Refusal> {
        Ok(self.access_seen().await?.value)
    }

    /// Does the same, and also returns when it was read.
    pub async fn access_seen(&self) -> Result<Seen<v1::Access>, Refusal> {
        let request = v1::AccessRequest {
            view: self.view(When::Head),
            wanted: Some(Wanted::Table(true)),
            knows_policies: true,
        };
        let table = self.ask("users", Op::Access(request), |body| match body {
            Body::Access(table) => Some(*table),
            _ => None,
        });
        table.await
    }

    /// Returns a table that is at least as new as everything that this client has read. This needs no sequencer.
    pub async fn access_so_far(&self) -> Result<v1::Access, Refusal> {
        let lsn = self.shared.dialog.newest.lsn();
        let fs = self.with_consistency(Consistency::AtLeast(lsn));
        fs.access().await
    }

    /// Returns a token in `secret`, and its id in `key_id`. No record is written. An empty `user` means the caller.
    pub async fn issue_token(
        &self,
        user: &str,
        lifetime: Duration,
    ) -> Result<v1::AccessDone, Refusal> {
        let issue = v1::IssueToken {
            user: user.to_owned(),
            lifetime_us: u64::try_from(lifetime.as_micros()).unwrap_or(u64::MAX),
        };
        self.credential(Wanted::IssueToken(issue)).await
    }

    /// Returns the secret of an access key, its row in `drawn`, and its `user`, whose policy the caller must apply.
    /// It needs the role `gateway` or `administer`.
    /// `NotFound`: there is no such key, it has expired, or its user is disabled.
    pub async fn reveal_key(&self, id: &str) -> Result<v1::AccessDone, Refusal> {
        self.credential(Wanted::RevealKey(id.to_owned())).await
    }

    /// FOLD-O8: returns a token in `secret` that has the file permissions of the owner of a bucket, and that owner as
    /// `user`. It needs the same role. An empty `borrower` stands for requests without a signature. `State`: no policy
    /// applies, or the owner is no enabled user.
    pub async fn borrow_owner(
        &self,
        bucket: &Address,
        borrower: &str,
    ) -> Result<v1::AccessDone, Refusal> {
        let borrow = v1::Borrow {
            bucket: Some(bucket.to_wire()),
            user: borrower.to_owned(),
        };
        self.credential(Wanted::Borrow(Box::new(borrow))).await
    }

    async fn credential(&self, wanted: Wanted) -> Result<v1::AccessDone, Refusal> {
        let request = v1::AccessRequest {
            view: None,
            wanted: Some(wanted),
            knows_policies: true,
        };
        let done = self.ask("credentials", Op::Access(request), |body| match body {
            Body::AccessDone(done) => Some(*done),
            _ => None,
        });
        Ok(done.await?.value)
    }

    /// Waits until all running members have stored the table of this LSN. Returns those that have not. A member that
    /// falls silent during the wait still counts, because half a second of silence does not mean that it has stopped.
    /// Returns `None` if no sequencer has answered.
    async fn late_nodes(&self, lsn: u64) -> Option<Vec<u64>> {
        let mut late: Option<Vec<u64>> = None;
        let looking = async {
            loop {
                match self.members_behind(lsn).await {
                    Ok(mut behind) => {
                        let late = late.get_or_insert_default();
                        behind.retain(|it| !it.gone || late.contains(&it.node_id));
                        *late = behind.iter().map(|it| it.node_id).collect();
                        if late.is_empty() {
                            return;
                        }
                    }
                    Err(refusal) if refusal.is_retryable() => {}
                    // The change itself may have ended this client's right to ask.
                    Err(_) => {
                        late = Some(Vec::new());
                        return;
                    }
                }
                self.env().sleep(LOOK_EVERY).await;
            }
        };
        let _ = self.env().timeout(IN_FORCE_WITHIN, looking).await; // `late` has the result
        late
    }

    async fn members_behind(&self, lsn: u64) -> Result<Vec<v1::Member>, Refusal> {
        let sequencer = self.shared.dialog.connector.sequencer().await?;
        let status = sequencer.status().await?;
        let mut members = status.members.unwrap_or_default().members;
        members.retain(|it| it.access_lsn < lsn && !it.removed && !it.roles.is_empty());
        Ok(members)
    }
}
