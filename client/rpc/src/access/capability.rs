//! A capability lets one user load or store certain extents for some minutes (FOLD-B20). Materializers sign
//! capabilities, clients pass them on, and log units check them.
//!
//! A capability is a signature, followed by the encoded [`v1::CapabilityTerms`] that it signs. It is no secret: it is
//! valid only for a caller who has proved to be its user.
use bytes::Bytes;
use dfs_keys::{SIGNATURE_BYTES, Secret};
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

use super::Purpose;
use crate::caller::Verified;

/// A user who has lost a permission can still load extents for this long. Readers renew their capabilities this often.
pub const LIFETIME_US: u64 = 300_000_000;
/// The extents of one capability. Each load carries a whole capability, and each one costs a signature.
const EXTENTS_MAX: usize = 32;
/// Longer capabilities are not decoded. This is enough for thousands of groups.
const BYTES_MAX: usize = 64 << 10;

/// Signs capabilities for one user.
pub struct Signer {
    key: Secret,
    /// Allows nothing yet.
    terms: v1::CapabilityTerms,
}

impl Signer {
    /// # Errors
    /// [`Code::Unavailable`] if this process has no signing key yet.
    pub fn new(verified: &Verified) -> Result<Signer, Refusal> {
        let Verified { user, gate, .. } = verified;
        let Some((key_id, key)) = gate.newest_signing_key(Purpose::Capability) else {
            let why = "this materializer has no signing key yet";
            return Err(Refusal::new(Code::Unavailable, "a capability", why));
        };
        let terms = v1::CapabilityTerms {
            key_id,
            uid: user.uid,
            generation: user.generation,
            expires_us: gate.now_us().saturating_add(LIFETIME_US),
            ..v1::CapabilityTerms::default()
        };
        Ok(Signer { key, terms })
    }

    /// Returns the capabilities to load the extents of a file, in the order of the file. Holes need none.
    pub fn reading(&self, extents: &[v1::ExtentRef]) -> Vec<Bytes> {
        let runs = extents.chunks(EXTENTS_MAX).map(runs_of);
        let signed = runs.filter(|runs| !runs.is_empty()).map(|extents| {
            self.sign(&v1::CapabilityTerms {
                extents,
                ..self.terms.clone()
            })
        });
        signed.collect()
    }

    /// Returns the capability to store extents of a session in these groups, and to load them again. For session 0 it
    /// allows nothing, but shows the client that it needs one.
    pub fn writing(&self, session: u64, groups: Vec<u64>) -> Bytes {
        self.sign(&v1::CapabilityTerms {
            session,
            groups,
            ..self.terms.clone()
        })
    }

    fn sign(&self, terms: &v1::CapabilityTerms) -> Bytes {
        let terms = terms.encode_to_vec();
        [&self.key.sign(&terms)[..], &terms[..]].concat().into()
    }
}

/// Returns the id under which an extent is stored. The same capability serves for its decoded bytes (FOLD-B14).
fn stored(id: v1::ExtentId) -> v1::ExtentId {
    id.to_decode().unwrap_or(id)
}

/// A writer numbers its extents one after the other, so most files need few runs.
fn runs_of(extents: &[v1::ExtentRef]) -> Vec<v1::ExtentRun> {
    let ids = extents.iter().filter_map(|extent| extent.extent);
    let mut ids: Vec<v1::ExtentId> = ids.map(stored).collect();
    ids.sort_unstable_by_key(|id| (id.session, id.counter));
    ids.dedup();
    let runs = ids.chunk_by(|a, b| a.session == b.session && a.counter + 1 == b.counter);
    let runs = runs.map(|run| v1::ExtentRun {
        session: run[0].session,
        first_counter: run[0].counter,
        extents: run.len() as u32,
    });
    runs.collect()
}

/// Returns what a capability says, without checking its signature.
pub fn terms_of(capability: &[u8]) -> Option<v1::CapabilityTerms> {
    let terms = capability.get(SIGNATURE_BYTES..)?;
    (capability.len() <= BYTES_MAX).then(|| v1::CapabilityTerms::decode(terms).ok())?
}

fn is_of_session(terms: &v1::CapabilityTerms, id: v1::ExtentId) -> bool {
    terms.session != 0 && terms.session == id.session
}

fn allows_load(terms: &v1::CapabilityTerms, id: v1::ExtentId) -> bool {
    let id = stored(id);
    let is_in = |run: &v1::ExtentRun| {
        let place = id.counter.checked_sub(run.first_counter);
        run.session == id.session && place.is_some_and(|place| place < u64::from(run.extents))
    };
    is_of_session(terms, id) || terms.extents.iter().any(is_in)
}

/// Finds the capability for each extent of a file. Extents must be asked for in the order of the file, so that each
/// capability is decoded only once.
pub struct Finder<'a> {
    /// The first one is the last one that was found.
    left: &'a [Bytes],
    first: Option<v1::CapabilityTerms>,
}

impl<'a> Finder<'a> {
    pub fn new(capabilities: &'a [Bytes]) -> Finder<'a> {
        Finder {
            left: capabilities,
            first: capabilities.first().and_then(|first| terms_of(first)),
        }
    }

    /// Returns no bytes if no capability names the extent.
    pub fn find(&mut self, id: v1::ExtentId) -> Bytes {
        while let Some((capability, others)) = self.left.split_first() {
            if self.first.as_ref().is_some_and(|it| allows_load(it, id)) {
                return capability.clone();
            }
            *self = Finder::new(others);
        }
        Bytes::new()
    }
}

/// Returns whether a unit has refused a request because of its caller, so that nothing is wrong with the unit.
pub fn concerns_caller(refusal: &Refusal) -> bool {
    matches!(refusal.code(), Code::Denied | Code::NotYet)
}

/// Checks that the user may load this extent. The answer does not depend on what the unit has.
///
/// # Errors
/// [`Code::Denied`], or [`Code::NotYet`] if the capability is newer than this process's table of users.
pub fn check_load(verified: &Verified, request: &v1::LoadRequest) -> Result<(), Refusal> {
    let id = request.extent.unwrap_or_default();
    let checked = genuine(verified, &request.capability).and_then(|terms| {
        let is_allowed = allows_load(&terms, id);
        is_allowed.then_some(()).ok_or(Fault::OtherExtent)
    });
    checked.map_err(|fault| fault.refusal(verified, "load", id))
}

/// Checks that the user may store this extent in this group.
///
/// # Errors
/// The same as for [`check_load`].
pub fn check_store(verified: &Verified, header: &v1::StoreHeader) -> Result<(), Refusal> {
    let id = header.extent.unwrap_or_default();
    let checked = genuine(verified, &header.capability).and_then(|terms| {
        if !is_of_session(&terms, id) {
            Err(Fault::OtherSession)
        } else if !terms.groups.contains(&header.group) {
            Err(Fault::OtherGroup)
        } else if header.privileged {
            Err(Fault::Headroom)
        } else {
            Ok(())
        }
    });
    checked.map_err(|fault| fault.refusal(verified, "store", id))
}

/// Returns the terms if a materializer has signed them for this user, and they still apply.
fn genuine(verified: &Verified, capability: &[u8]) -> Result<v1::CapabilityTerms, Fault> {
    let Verified { user, gate, .. } = verified;
    if capability.is_empty() {
        return Err(Fault::Missing);
    }
    let terms = terms_of(capability).ok_or(Fault::Changed)?;
    let Some(key) = gate.signing_key(Purpose::Capability, terms.key_id) else {
        // The numbers of keys rise. A table that has arrived since the line above may have this very key.
        let newest = gate.newest_signing_key(Purpose::Capability);
        return Err(match newest.is_some_and(|(id, _)| id > terms.key_id) {
            true => Fault::KeyRetired,
            false => Fault::TooNew,
        });
    };
    let (signature, signed) = capability.split_at(SIGNATURE_BYTES);
    if !key.has_signed(signed, signature) {
        Err(Fault::Changed)
    } else if terms.uid != user.uid {
        Err(Fault::OtherUser)
    } else if terms.generation < user.generation {
        Err(Fault::Revoked)
    } else if terms.generation > user.generation {
        Err(Fault::TooNew)
    } else if terms.expires_us <= gate.now_us() {
        Err(Fault::Expired)
    } else {
        Ok(terms)
    }
}

/// The reason why a capability is refused.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Missing,
    Changed,
    KeyRetired,
    TooNew,
    OtherUser,
    Revoked,
    Expired,
    OtherExtent,
    OtherSession,
    OtherGroup,
    Headroom,
}

impl Fault {
    fn why(self) -> &'static str {
        match self {
            Fault::Missing => "the request has no capability",
            Fault::Changed => "the capability was changed, or another cluster has signed it",
            Fault::KeyRetired => "the key that signed the capability was retired",
            Fault::TooNew => "the capability is newer than the keys and users that this unit knows",
            Fault::OtherUser => "the capability was given to another user",
            Fault::Revoked => "the user was revoked after the capability was given",
            Fault::Expired => "the capability has expired",
            Fault::OtherExtent => "the capability is for other extents",
            Fault::OtherSession => "the capability does not allow storing extents of this session",
            Fault::OtherGroup => "the capability is for other groups",
            Fault::Headroom => "only the cluster itself may use the headroom of a unit",
        }
    }

    fn refusal(self, verified: &Verified, verb: &str, id: v1::ExtentId) -> Refusal {
        let (name, id) = (&verified.user.name, stored(id));
        let extent = format!("extent {}/{}", id.session, id.counter);
        if self == Fault::TooNew {
            return Refusal::new(Code::NotYet, extent, self.why());
        }
        let what = format!("{name} may not {verb} {extent}");
        let advice = "Open the file again, so that a materializer gives a new capability";
        Refusal::new(Code::Denied, what, self.why()).advice(advice)
    }
}
