//! Bounds of the table of users, and the words for its values.
use crate::v1;
use prost::Message;
use std::fmt::{self, Debug, Formatter};

/// The users of a cluster. Every process has all of them in memory.
pub const USERS_MAX: usize = 10_000;
/// A table of this size refuses additions. Revocations still fit, and the table stays below 1 MiB: a process gets it
/// in one message, and stores it in one small file.
pub const TABLE_BYTES_MAX: usize = 800_000;
/// The name of a user or group. It is long enough for most email addresses.
pub const NAME_BYTES_MAX: usize = 64;
/// The groups of a user. Each check of a permission may look at all of them.
pub const GROUPS_OF_USER_MAX: usize = 64;
/// The groups of a process for which a machine acts. Directory services give some users hundreds.
pub const GROUPS_OF_PROCESS_MAX: usize = 1_024;
/// The keys of a user, so that one user cannot fill the table.
pub const KEYS_OF_USER_MAX: usize = 16;
/// The policy of a user, as in S3. It is part of the table.
pub const USER_POLICY_BYTES_MAX: usize = 10 << 10;
/// Revoked tokens that have not expired. Each check of a token looks at all of them.
pub const REVOKED_TOKENS_MAX: usize = 1_000;
/// Signing keys that are accepted. Every process derives keys from each, at every change of the table.
pub const SIGNING_KEYS_MAX: usize = 64;
/// Issuers of OpenID Connect. Every process fetches the keys of each.
pub const ISSUERS_MAX: usize = 16;
/// The longest life of a token, in µs: one day. A revoked token stays in the table an hour longer.
pub const TOKEN_US_MAX: u64 = 24 * 3600 * 1_000_000;
/// The random bytes in the salt of a signing key.
pub const SALT_BYTES: usize = 16;

impl v1::Issuer {
    /// Returns the claim that has the name of the user.
    pub fn claim(&self) -> &str {
        match self.name_claim.as_str() {
            "" => "sub",
            claim => claim,
        }
    }

    /// Returns whether both take the same tokens for the same users.
    pub fn accepts_same(&self, other: &v1::Issuer) -> bool {
        (&self.url, &self.audience, self.claim()) == (&other.url, &other.audience, other.claim())
    }
}

impl v1::UserRole {
    /// Returns the word that commands take and show, such as `observe`.
    pub fn word(self) -> &'static str {
        match self {
            v1::UserRole::None => "none",
            v1::UserRole::Observe => "observe",
            v1::UserRole::Operate => "operate",
            v1::UserRole::Administer => "administer",
            v1::UserRole::Gateway => "gateway",
            v1::UserRole::Machine => "machine",
        }
    }

    /// Returns true if permissions of files do not limit this role.
    pub fn has_all_files(self) -> bool {
        matches!(self, v1::UserRole::Administer | v1::UserRole::Machine)
    }

    /// Returns true if this role allows everything that the other one does.
    pub fn includes(self, other: v1::UserRole) -> bool {
        match (self, other) {
            (v1::UserRole::Administer, _) | (_, v1::UserRole::None) => true,
            (v1::UserRole::Gateway, _) | (_, v1::UserRole::Gateway) => self == other,
            (v1::UserRole::Machine, _) | (_, v1::UserRole::Machine) => self == other,
            _ => self >= other,
        }
    }
}

impl v1::User {
    /// Returns true if the user was only named as an owner of files, and cannot sign in before it is added.
    pub fn is_only_name(&self) -> bool {
        self.gids.is_empty() && self.is_disabled
    }
}

impl v1::AccessKey {
    pub fn has_expired(&self, now_us: u64) -> bool {
        self.expires_us != 0 && self.expires_us <= now_us
    }
}

impl v1::CreateKey {
    /// Returns when the drawn key expires, by the clock of the sequencer; 0 if it never does.
    pub fn expires_us(&self) -> u64 {
        match &self.drawn {
            Some(drawn) if self.lifetime_us != 0 => {
                drawn.created_us.saturating_add(self.lifetime_us)
            }
            _ => 0,
        }
    }
}

impl v1::Access {
    /// Returns true if the owners of files are names of the cluster, and not of the machine where a command runs.
    pub fn has_names(&self) -> bool {
        !self.users.is_empty() || !self.groups.is_empty()
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    /// Returns `None` if the bytes are no table.
    pub fn from_bytes(bytes: &[u8]) -> Option<v1::Access> {
        v1::Access::decode(bytes).ok()
    }
}

impl v1::AccessDone {
    /// Says where the change may not be in force yet, for people.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let late = self.late_nodes.iter().map(|node| {
            format!(
                "node/{node} has not confirmed the change yet; dfsctl status shows its problems"
            )
        });
        let unknown =
            "no sequencer answers, so some nodes may not have the change yet; run dfsctl status";
        late.chain(self.is_unconfirmed.then(|| unknown.to_owned()))
    }
}

/// Leaves out the secret.
impl Debug for v1::AccessDone {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessDone")
            .field("lsn", &self.lsn)
            .field("key_id", &self.key_id)
            .field("late_nodes", &self.late_nodes)
            .field("is_unconfirmed", &self.is_unconfirmed)
            .finish_non_exhaustive()
    }
}
