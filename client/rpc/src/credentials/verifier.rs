//! Finds the user whom credentials prove. Each call carries them, so the results are cached.
use super::issuers::Issuers;
use super::rejected::{Rejected, malformed, wrong};
use super::{Credentials, HEADER_BYTES_MAX, access_key, refused, token};
use crate::access::{Access, Gate};
use crate::caller::{Caller, Proof, Verified};
use crate::tls::Presented;
use dfs_keys::{SIGNATURE_BYTES, Secret};
use dfs_wire::v1;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// More credentials than are usually in use at one process. They take about a megabyte.
const CACHED_MAX: usize = 4096;
/// After this time credentials are verified again, because an issuer may have withdrawn its key.
const CACHED_FOR: Duration = Duration::from_secs(60);

/// Verifies access keys and tokens. Each port has one.
pub(crate) struct Verifier {
    issuers: Issuers,
    /// Makes the keys of the cache. So the cache holds no secret, and the time of a search reveals none.
    hashing: Secret,
    cache: Mutex<BTreeMap<[u8; SIGNATURE_BYTES], Cached>>,
}

#[derive(Clone)]
struct Cached {
    caller: Caller,
    /// Each change of the table ends the entry.
    lsn: u64,
    until: Instant,
}

impl Default for Verifier {
    fn default() -> Verifier {
        Verifier {
            issuers: Issuers::default(),
            hashing: Secret::random(),
            cache: Mutex::default(),
        }
    }
}

impl Verifier {
    /// Returns the user of the credentials in a header, without an address.
    ///
    /// # Errors
    /// DENIED, or NOT_YET while the keys of an issuer are fetched.
    pub(crate) fn user_of(&self, gate: &Gate, header: &[u8]) -> Result<Caller, Rejected> {
        if header.len() > HEADER_BYTES_MAX {
            let why = format!("they are longer than {} KiB", HEADER_BYTES_MAX >> 10);
            let advice = "Let the issuer of the token leave out claims, such as the groups";
            return Err(refused(why).advice(advice).into());
        }
        let (hash, now) = (self.hashing.sign(header), gate.env().now());
        let cached = self.cache.lock().get(&hash).cloned();
        if let Some(cached) = cached.filter(|it| it.lsn == gate.lsn() && now < it.until)
            && let Ok(caller) = cached.caller.renewed()
        {
            return Ok(caller);
        }
        let access = gate.access();
        let (user, proof) = match Credentials::from_header(header).ok_or_else(malformed)? {
            Credentials::AccessKey { id, secret } => {
                access_key::verify(gate, &access, &id, &secret)?
            }
            Credentials::Token(text) => {
                let head = jsonwebtoken::decode_header(&text).map_err(|_| malformed())?;
                match head.alg == token::ALGORITHM {
                    true => token::verify(gate, &access, &head, &text)?,
                    false => self.issuers.verify(gate, &access, &head, &text)?,
                }
            }
        };
        let caller = signed_in(gate, &access, user, proof)?;
        let mut cache = self.cache.lock();
        if cache.len() >= CACHED_MAX {
            cache.clear(); // verifying all again takes some milliseconds
        }
        let cached = Cached {
            caller: caller.clone(),
            lsn: access.lsn(),
            until: now + CACHED_FOR,
        };
        cache.insert(hash, cached);
        Ok(caller)
    }
}

/// Returns the user of a certificate that TLS has verified, without an address; `None` if no user has presented one.
///
/// # Errors
/// DENIED.
pub(crate) fn user_of_certificate(
    gate: &Gate,
    presented: &Presented,
) -> Result<Option<Caller>, Rejected> {
    let access = gate.access();
    let (user, expires_us) = match presented {
        Presented::Plain | Presented::Anonymous | Presented::Member => return Ok(None),
        Presented::User {
            uid,
            generation,
            expires_us,
        } => {
            let revoked = || wrong("the certificate was revoked");
            let user = access.user(*uid).ok_or_else(revoked)?;
            if user.generation != *generation {
                return Err(revoked().of(user));
            }
            (user, *expires_us)
        }
        Presented::Named { name, expires_us } => {
            let unknown = || wrong(format!("the certificate names {name}, who is no user"));
            (access.user_named(name).ok_or_else(unknown)?, *expires_us)
        }
    };
    let proof = Proof::Certificate { expires_us };
    signed_in(gate, &access, user, proof).map(Some)
}

/// Makes the checks that all kinds of proof share: the user is enabled, and the proof has not expired.
fn signed_in(
    gate: &Gate,
    access: &Access,
    user: &v1::User,
    proof: Proof,
) -> Result<Caller, Rejected> {
    if user.is_disabled {
        return Err(wrong("the user is disabled").of(user));
    }
    let verified = Verified {
        user: user.clone(),
        proof,
        gate: gate.clone(),
        lsn: access.lsn(),
    };
    let renewed = Caller::of_user(verified, None).renewed();
    renewed.map_err(|expired| Rejected::from(expired).of(user))
}
