//! A `Caller` is the user or process that calls a role. It also says how the role knows that.
//!
//! The server's side of the transport makes the `Caller` of each call. If the call proves nothing, the `Caller`
//! contains what the other process claims. A role decides by the `Caller` alone, never by fields of a request.
mod acting;
mod grants;
mod headers;
mod verified;

pub use acting::Acting;
pub(crate) use headers::{Speaker, caller_of};
pub(crate) use verified::LENT_TO;
pub use verified::{Proof, Verified};

use dfs_wire::{Code, Refusal, v1};
use std::fmt::{self, Display, Formatter};
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

/// How a role knows who its caller is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authentication {
    /// The caller claims its identity, and nothing proves it.
    Asserted,
    /// The call comes from code of the role's own process, for the process itself.
    OwnProcess,
    /// The caller is a process of the cluster, and has proved it with its certificate.
    Member,
    /// The caller is a user whose credentials were verified; see [`Caller::verified`].
    User,
}

/// The user or process that asks a role for something. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Caller {
    who: Arc<v1::Asserted>,
    authentication: Authentication,
    /// The address of the other end of the connection.
    address: Option<SocketAddr>,
    verified: Option<Arc<Verified>>,
    /// The valid grants of one request.
    grants: Option<Arc<[v1::Grant]>>,
    acting: Option<Arc<Acting>>,
}

static OWN_PROCESS: LazyLock<Caller> = LazyLock::new(|| Caller {
    who: Arc::default(),
    authentication: Authentication::OwnProcess,
    address: None,
    verified: None,
    grants: None,
    acting: None,
});

impl Caller {
    /// The caller of calls that this process makes for itself. A role in another process learns which process it is,
    /// or which user started it ([`crate::connector::NodeConnector::speak_for`]).
    pub fn own() -> &'static Caller {
        &OWN_PROCESS
    }

    /// A user, as a client claims.
    pub fn asserted(name: impl Into<String>, uid: u32, gid: u32) -> Caller {
        Caller::from_asserted(v1::Asserted {
            name: name.into(),
            uid,
            gids: vec![gid],
            node_id: 0,
        })
    }

    /// A process of the cluster, as it claims itself.
    pub fn member(node_id: u64) -> Caller {
        Caller::from_asserted(v1::Asserted {
            name: format!("node/{node_id}"),
            node_id,
            ..v1::Asserted::default()
        })
    }

    fn from_asserted(who: v1::Asserted) -> Caller {
        Caller {
            who: Arc::new(who),
            authentication: Authentication::Asserted,
            address: None,
            verified: None,
            grants: None,
            acting: None,
        }
    }

    /// A user whose credentials were verified.
    pub fn of_user(mut verified: Verified, address: Option<SocketAddr>) -> Caller {
        if verified.proof.is_lent() {
            verified.user.set_role(v1::UserRole::None);
        }
        Caller {
            who: Arc::new(v1::Asserted {
                name: verified.user.name.clone(),
                uid: verified.user.uid,
                gids: verified.user.gids.clone(),
                node_id: 0,
            }),
            authentication: Authentication::User,
            address,
            verified: Some(Arc::new(verified)),
            grants: None,
            acting: None,
        }
    }

    /// Returns this caller with the address of its connection.
    pub(crate) fn at(self, address: Option<SocketAddr>) -> Caller {
        Caller { address, ..self }
    }

    /// Returns this caller for a connection with the certificate of a member. The name that a member gives is trusted.
    pub(crate) fn into_member(self) -> Caller {
        Caller {
            authentication: Authentication::Member,
            ..self
        }
    }

    /// The user, if credentials were verified.
    pub fn verified(&self) -> Option<&Verified> {
        self.verified.as_deref()
    }

    /// The user whom permissions of files limit. `None`: the caller may do everything with files. It is an
    /// administrator, a machine or a member, or the transport has admitted it without credentials because none are
    /// required.
    pub fn restricted(&self) -> Option<&Verified> {
        let verified = self.verified()?;
        (!verified.user.role().has_all_files()).then_some(verified)
    }

    /// The user who needs capabilities for extents, and may use only their own sessions: every verified user who is
    /// no administrator.
    pub fn confined(&self) -> Option<&Verified> {
        let verified = self.verified()?;
        (verified.user.role() != v1::UserRole::Administer).then_some(verified)
    }

    /// The grants that came with the request and are valid; see [`Caller::of_request`].
    pub fn grants(&self) -> &[v1::Grant] {
        self.grants.as_deref().unwrap_or_default()
    }

    /// Returns whether the table of users has changed since this caller was verified or renewed.
    pub fn is_of_older_table(&self) -> bool {
        self.signed_in()
            .verified()
            .is_some_and(|it| it.lsn < it.gate.lsn())
    }

    /// Returns this caller with the groups and the role that it has now. A stream calls this for each batch.
    ///
    /// # Errors
    /// [`Code::Denied`] if its credentials have expired or were revoked.
    pub fn renewed(&self) -> Result<Caller, Refusal> {
        let newer = self.verified().map(Verified::renewed).transpose()?;
        Ok(match newer.flatten() {
            Some(verified) => Caller::of_user(verified, self.address),
            None => self.clone(),
        })
    }

    /// Refuses a verified user who lacks the role for an action, such as "remove a node".
    ///
    /// # Errors
    /// [`Code::Denied`].
    pub fn require(&self, role: v1::UserRole, action: &str) -> Result<(), Refusal> {
        if self
            .verified()
            .is_none_or(|verified| verified.user.role().includes(role))
        {
            return Ok(());
        }
        let (name, role) = (self.name(), role.word());
        let why = format!("{name} does not have the role `{role}`");
        let advice = format!(
            "Ask an administrator to do it, or for a role (`dfsctl role set {name} ROLE`). Other steps of a \
             command may need a higher role: see deploy/docs/sign-in.md"
        );
        Err(Refusal::new(Code::Denied, format!("cannot {action}"), why).advice(advice))
    }

    /// Returns this caller as another process may see it. What was proved here is not proved there.
    pub fn seen_from_afar(&self) -> Caller {
        Caller {
            authentication: Authentication::Asserted,
            verified: None,
            grants: None,
            acting: None,
            ..self.clone()
        }
    }

    /// Returns the caller of one request in a stream. Each request names its own user, because a client may speak for
    /// several. A verified user speaks for nobody else, unless it is a trusted machine.
    pub fn of_request(&self, request: &v1::Request) -> Caller {
        if let Some(verified) = self.verified() {
            let asked = request.acting_for.as_deref();
            if let Some(user) = asked.and_then(|asked| self.act_for(asked)) {
                return user;
            }
            let valid = || verified.valid_grants(&request.grants).into();
            return Caller {
                grants: (!request.grants.is_empty()).then(valid),
                ..self.clone()
            };
        }
        let who = &*self.who;
        let is_same = who.name == request.actor && who.uid == request.uid;
        if is_same && who.gids.first() == Some(&request.gid) {
            return self.clone();
        }
        Caller {
            address: self.address,
            ..Caller::asserted(&request.actor, request.uid, request.gid)
        }
    }

    /// The name for the audit; empty if the caller gave none.
    pub fn name(&self) -> &str {
        &self.who.name
    }

    /// The number of the member that calls; `None`: the caller is a user, or a process that has not registered yet.
    pub fn node_id(&self) -> Option<u64> {
        if self.who.node_id != 0 {
            return Some(self.who.node_id);
        }
        // Older members send only a name. A user may have the same name, but always has a group.
        let number = self.name().strip_prefix("node/")?;
        self.gids().is_empty().then(|| number.parse().ok())?
    }

    pub fn uid(&self) -> u32 {
        self.who.uid
    }

    /// The primary group.
    pub fn gid(&self) -> u32 {
        self.who.gids.first().copied().unwrap_or_default()
    }

    /// All groups, the primary one first.
    pub fn gids(&self) -> &[u32] {
        &self.who.gids
    }

    /// The address of the other end of the connection; `None` within this process.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    pub fn authentication(&self) -> Authentication {
        self.authentication
    }
}

/// For log lines: `alice (uid 1000) from 10.0.0.7:40312, not authenticated`.
impl Display for Caller {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.authentication == Authentication::OwnProcess {
            return f.write_str("this process");
        }
        match self.name() {
            "" => f.write_str("an unnamed client")?,
            name => write!(f, "{}", name.escape_debug())?,
        }
        if !self.gids().is_empty() {
            write!(f, " (uid {})", self.uid())?;
        }
        if let Some(address) = self.address {
            write!(f, " from {address}")?;
        }
        match self.authentication {
            Authentication::Asserted => f.write_str(", not authenticated"),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_of_a_conversation_may_name_another_user() {
        let opened = Caller::asserted("alice", 1000, 100);
        let mut request = v1::Request {
            actor: "alice".into(),
            uid: 1000,
            gid: 100,
            ..v1::Request::default()
        };
        let same = opened.of_request(&request);
        assert!(Arc::ptr_eq(&same.who, &opened.who), "nothing is copied");
        (request.actor, request.gid) = ("bob".into(), 7);
        let other = opened.of_request(&request);
        assert_eq!((other.name(), other.uid(), other.gid()), ("bob", 1000, 7));
        assert_eq!(Caller::member(3).of_request(&request).node_id(), None);
        // Code of this process may name any user.
        let other = Caller::own().of_request(&request);
        assert_eq!(other.authentication(), Authentication::Asserted);
    }

    #[test]
    fn a_user_with_the_name_of_a_member_is_none() {
        assert_eq!(Caller::member(3).node_id(), Some(3));
        assert_eq!(Caller::asserted("node/3", 1000, 100).node_id(), None);
        assert_eq!(Caller::own().node_id(), None);
        let older = Caller::from_asserted(v1::Asserted {
            name: "node/3".into(),
            ..v1::Asserted::default()
        });
        assert_eq!(older.node_id(), Some(3));
    }
}
