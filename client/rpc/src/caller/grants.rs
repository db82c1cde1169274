//! Signs and checks grants. A grant proves that a user has found or opened an inode, as a file descriptor does (FOLD-M4).
use super::Verified;
use crate::access::Purpose;
use bytes::Bytes;
use dfs_wire::v1;

/// A grant that is not used for this long ends. It covers a working day, but not the next one.
const LIFETIME_US: u64 = 12 * 3600 * 1_000_000;
/// A grant that is used is signed again at this age, so that it outlives its signing key.
const RENEWED_AFTER_US: u64 = 60 * 1_000_000;
/// Further grants of a request are ignored. It names at most four inodes, and each has a few.
const GRANTS_MAX: usize = 32;

impl Verified {
    /// Signs a grant for this user, and sets its expiry. Returns `None` if this process has no signing key yet.
    pub fn sign_grant(&self, grant: v1::Grant) -> Option<v1::Grant> {
        let (key_id, key) = self.gate.newest_signing_key(Purpose::Grant)?;
        let mut grant = v1::Grant {
            key_id,
            expires_us: self.gate.now_us() + LIFETIME_US,
            ..grant
        };
        grant.signature = Bytes::copy_from_slice(&key.sign(&self.signed_bytes(&grant)));
        Some(grant)
    }

    /// Returns a newer copy of a valid grant; `None` if it is new enough.
    pub fn renew_grant(&self, grant: &v1::Grant) -> Option<v1::Grant> {
        let left_us = grant.expires_us.saturating_sub(self.gate.now_us());
        if left_us + RENEWED_AFTER_US > LIFETIME_US {
            return None;
        }
        self.sign_grant(grant.clone())
    }

    /// Returns the grants that were signed for this user and have not expired.
    pub(super) fn valid_grants(&self, grants: &[v1::Grant]) -> Vec<v1::Grant> {
        let now_us = self.gate.now_us();
        let is_valid = |grant: &&v1::Grant| {
            let key = self.gate.signing_key(Purpose::Grant, grant.key_id);
            let bytes = self.signed_bytes(grant);
            now_us < grant.expires_us
                && key.is_some_and(|key| key.has_signed(&bytes, &grant.signature))
        };
        let first = grants.iter().take(GRANTS_MAX);
        first.filter(is_valid).cloned().collect()
    }

    /// The user is signed but not sent, so a grant is of no use to others, and ends when its user is revoked.
    fn signed_bytes(&self, grant: &v1::Grant) -> [u8; 40] {
        let numbers = [
            u64::from(self.user.uid) << 32 | u64::from(self.user.generation),
            u64::from(grant.is_of_past) << 32 | u64::from(grant.rights),
            grant.inode,
            grant.lsn,
            grant.expires_us,
        ];
        let mut bytes = [0; 40];
        for (place, number) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(numbers) {
            *place = number.to_le_bytes();
        }
        bytes
    }
}
