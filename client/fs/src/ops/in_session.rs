//! Binds changes to one session, and reports its end. Locks and held files last as long as their session (FOLD-N8).

use dfs_wire::{Refusal, v1};

use crate::entry::Seen;
use crate::fs::Fs;
use crate::session::{Fate, Sent};

impl Fs {
    /// Returns the id of the session of this client, and opens one if there is none. A client whose session has ended
    /// gets a new one, unless it comes from [`Fs::in_session`].
    pub async fn session(&self) -> Result<u64, Refusal> {
        if let Some(session) = self.only_session {
            return Ok(session);
        }
        let deadline = self.shared.dialog.deadline();
        Ok(self.shared.session.grant(deadline).await?.session)
    }

    /// Returns the same client, whose changes take effect only while this session is open. Afterwards they are refused
    /// with `SessionGone`. So a client that has lost its locks without knowing it cannot overwrite what the next owner of
    /// these locks has written.
    pub fn in_session(&self, session: u64) -> Fs {
        Fs {
            only_session: Some(session),
            ..self.clone()
        }
    }

    /// Returns whether this client has learned that a session from [`Fs::session`] has ended. It learns this when a change
    /// is refused, or else at the next renewal of the lease that reaches the primary.
    pub fn has_session_ended(&self, session: u64) -> bool {
        self.shared.session.has_ended(session)
    }

    /// Waits until [`Fs::has_session_ended`] returns true.
    pub async fn session_ended(&self, session: u64) {
        self.shared.session.ended(session).await;
    }

    /// Returns the outcome of a change that an earlier client has sent ([`Fs::connect_after`]). The change cannot take effect
    /// afterwards. Its outcome is unknown if its session has ended.
    pub async fn fate_of(&self, sent: Sent) -> Result<Fate, Refusal> {
        self.shared.session.fate_of(sent).await
    }

    /// Makes this client stop using a cluster that has given up a record that it has seen, as in a rewind (FOLD-S6). A program
    /// that keeps inodes needs this, because they may name other files afterwards.
    pub fn will_keep_inodes(&self) {
        self.shared.dialog.continuity.keep_inodes();
    }

    /// Returns the newest record that this client has seen (FOLD-S6), for a later client.
    pub fn newest_record(&self) -> Seen<()> {
        self.shared.dialog.continuity.seen()
    }

    /// Returns the grants that this client has for an inode (FOLD-M4), for a later client.
    pub fn grants_of(&self, inode: u64) -> Vec<v1::Grant> {
        self.shared.dialog.grants.of_inodes(&[inode])
    }

    /// Says whether the present grants of an inode stay, however many others arrive. They still expire without use.
    pub fn keep_grants(&self, inode: u64, are_kept: bool) {
        self.shared.dialog.grants.keep(inode, are_kept);
    }

    /// Takes over grants from [`Fs::grants_of`]. Those of a held file stay until it is released.
    pub fn adopt_grants(&self, grants: Vec<v1::Grant>, is_held: bool) {
        self.shared.dialog.grants.adopt(grants, is_held);
    }
}
