//! Says in a record how its user was verified, and from which address.
use crate::caller::{Caller, Proof};
use bytes::Bytes;
use dfs_wire::v1::{ProofKind, VerifiedActor};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Stands in the place of a proof if a name was not verified.
pub const CLAIMED: &str = "claimed";

/// Returns `None` unless the caller is a verified user.
pub fn verified_actor(caller: &Caller) -> Option<VerifiedActor> {
    let (proof, key_id) = match &caller.verified()?.proof {
        Proof::Certificate { .. } => (ProofKind::Certificate, ""),
        Proof::AccessKey { id } => (ProofKind::AccessKey, id.as_str()),
        Proof::Token { id, .. } => (ProofKind::Token, id.as_str()),
        Proof::Issuer { .. } => (ProofKind::Issuer, ""),
    };
    let mut actor = VerifiedActor {
        proof: proof as i32,
        key_id: key_id.to_owned(),
        ..VerifiedActor::default()
    };
    if let Some(address) = caller.address() {
        actor.port = address.port().into();
        match address.ip().to_canonical() {
            IpAddr::V4(ip) => actor.ipv4 = ip.to_bits(),
            IpAddr::V6(ip) => actor.ipv6 = Bytes::copy_from_slice(&ip.octets()),
        }
    }
    Some(actor)
}

/// Returns the other end of the user's connection; `None`: the call came from the process itself.
pub fn address_of(actor: &VerifiedActor) -> Option<SocketAddr> {
    let ip = match <[u8; 16]>::try_from(&actor.ipv6[..]) {
        Ok(octets) => IpAddr::from(octets),
        Err(_) if actor.ipv4 != 0 => IpAddr::V4(Ipv4Addr::from_bits(actor.ipv4)),
        Err(_) => return None,
    };
    Some(SocketAddr::new(ip, u16::try_from(actor.port).ok()?))
}

/// Returns the word for a proof, for people and for JSON.
pub fn proof_name(proof: ProofKind) -> &'static str {
    match proof {
        ProofKind::Unspecified => "verified",
        ProofKind::Certificate => "certificate",
        ProofKind::AccessKey => "key",
        ProofKind::Token => "token",
        ProofKind::Issuer => "issuer",
    }
}
