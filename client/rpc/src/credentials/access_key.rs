//! Makes and verifies access keys. The table stores their secrets encrypted, because S3 signatures need them.
use super::no_secret;
use super::rejected::{Rejected, malformed, wrong};
use crate::access::{Access, Gate};
use crate::caller::Proof;
use dfs_env::hex;
use dfs_keys::Secret;
use dfs_wire::{Refusal, v1};

const ID_PREFIX: &str = "DFS";
const ID_LENGTH: usize = 20;
/// 32 characters, so that each is equally likely. They lack 0 and 1, which look like letters.
const ID_ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
/// 160 bits make 40 characters, which is the length that tools for S3 expect.
const SECRET_RANDOM_BYTES: usize = 20;

fn sealing_key(gate: &Gate) -> Option<Secret> {
    Some(gate.secret()?.derive("access keys", &[]))
}

/// Makes a key for a user. Returns its row for the table, and the secret, which is shown once. `expires_us` is 0 if
/// the key never expires.
///
/// # Errors
/// If this process does not have the secret of the cluster.
pub fn new_access_key(
    gate: &Gate,
    uid: u32,
    expires_us: u64,
) -> Result<(v1::AccessKey, String), Refusal> {
    let sealing = sealing_key(gate).ok_or_else(|| no_secret("cannot create a key"))?;
    let mut id = ID_PREFIX.to_owned();
    for byte in &Secret::random().expose()[..ID_LENGTH - ID_PREFIX.len()] {
        id.push(char::from(
            ID_ALPHABET[usize::from(*byte) % ID_ALPHABET.len()],
        ));
    }
    let secret = hex::encode(&Secret::random().expose()[..SECRET_RANDOM_BYTES]);
    let key = v1::AccessKey {
        sealed_secret: sealing.seal(secret.as_bytes(), id.as_bytes()).into(),
        id,
        uid,
        created_us: gate.now_us(),
        expires_us,
    };
    Ok((key, secret))
}

/// Decrypts the secret of a key. Returns `None` if this process does not have the secret of the cluster.
pub fn secret_of_key(gate: &Gate, key: &v1::AccessKey) -> Option<String> {
    let secret = sealing_key(gate)?.open(&key.sealed_secret, key.id.as_bytes())?;
    Some(String::from_utf8_lossy(&secret).into_owned())
}

/// Returns the user of a key if the secret is right. The caller checks the expiry.
pub(super) fn verify<'a>(
    gate: &Gate,
    access: &'a Access,
    id: &str,
    secret: &str,
) -> Result<(&'a v1::User, Proof), Rejected> {
    let unreadable = || wrong("this process does not have the secret of the cluster");
    let sealing = sealing_key(gate).ok_or_else(unreadable)?;
    // Any other text may be a secret in the wrong place, so it is not recorded.
    let unknown = || match id.len() == ID_LENGTH && id.starts_with(ID_PREFIX) {
        true => wrong(format!("the key {id} is unknown, or was revoked")),
        false => malformed(),
    };
    let key = access.key(id).ok_or_else(unknown)?;
    let user = access.user(key.uid).ok_or_else(unknown)?;
    let stored = sealing.open(&key.sealed_secret, id.as_bytes());
    let stored = stored.ok_or_else(unreadable)?;
    // Comparing signatures takes the same time wherever the secrets differ.
    let comparing = sealing.derive("comparison", &[]);
    if !comparing.has_signed(secret.as_bytes(), &comparing.sign(&stored)) {
        return Err(wrong(format!("the secret of the key {id} is wrong")).of(user));
    }
    let proof = Proof::AccessKey { id: id.to_owned() };
    Ok((user, proof))
}
