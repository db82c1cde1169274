//! A user whose credentials this process has verified.
use crate::access::Gate;
use crate::credentials::refused;
use dfs_wire::{Refusal, v1};

/// The id of a lent token begins with this, and ends with the name of the borrower.
pub(crate) const LENT_TO: &str = "s3:";
/// A request that a machine sends for a user counts as one with a lent token. Its id ends with the name of the machine.
pub(super) const LENT_TO_MACHINE: &str = "machine:";

/// How a user has proved who they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    Certificate {
        expires_us: u64,
    },
    AccessKey {
        id: String,
    },
    /// A token that the cluster has signed.
    Token {
        id: String,
        expires_us: u64,
    },
    /// A token of an issuer of OpenID Connect.
    Issuer {
        url: String,
        /// The settings by which the token was accepted.
        issuer: v1::Issuer,
        expires_us: u64,
    },
}

impl Proof {
    /// FOLD-O8, FOLD-M8: returns true if a gateway or a machine uses the permissions of the user. It never has their role.
    pub fn is_lent(&self) -> bool {
        matches!(self, Proof::Token { id, .. } if id.starts_with(LENT_TO) || id.starts_with(LENT_TO_MACHINE))
    }
}

/// A user as the table had it at one LSN.
#[derive(Clone, Debug)]
pub struct Verified {
    pub user: v1::User,
    pub proof: Proof,
    /// The gate of the process that has verified the user.
    pub gate: Gate,
    /// The LSN of the table from which `user` comes.
    pub lsn: u64,
}

impl Verified {
    /// Returns the user as the table has it now; `None` if nothing has changed.
    ///
    /// # Errors
    /// DENIED if the proof has expired or was revoked.
    pub(super) fn renewed(&self) -> Result<Option<Verified>, Refusal> {
        let denied = |why| match &self.proof {
            Proof::Issuer { url, .. } => refused(why).advice(format!("Get a new token from {url}")),
            _ => refused(why).advice("Ask an administrator of the cluster for new ones"),
        };
        let has_ended = |expires_us| expires_us != 0 && expires_us <= self.gate.now_us();
        let access = self.gate.access();
        let revoked = || denied("they were revoked");
        let expires_us = match &self.proof {
            Proof::AccessKey { id } => access.key(id).ok_or_else(revoked)?.expires_us,
            Proof::Certificate { expires_us }
            | Proof::Token { expires_us, .. }
            | Proof::Issuer { expires_us, .. } => *expires_us,
        };
        if has_ended(expires_us) {
            return Err(denied("they have expired"));
        }
        if access.lsn() == self.lsn {
            return Ok(None);
        }
        let table = access.table();
        let is_revoked = match &self.proof {
            Proof::Token { id, .. } => table.revoked_tokens.iter().any(|token| token.id == *id),
            Proof::Issuer { issuer, .. } => !table.issuers.iter().any(|it| it.accepts_same(issuer)),
            Proof::Certificate { .. } | Proof::AccessKey { .. } => false,
        };
        let user = access.user(self.user.uid).ok_or_else(revoked)?;
        if is_revoked || user.is_disabled || user.generation != self.user.generation {
            return Err(revoked());
        }
        Ok(Some(Verified {
            user: user.clone(),
            lsn: access.lsn(),
            ..self.clone()
        }))
    }
}
