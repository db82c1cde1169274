//! Finds out who makes a call, and admits or refuses it (deploy/docs/sign-in.md).
use super::lasting::Admission;
use super::{Call, Front};
use crate::access::Gate;
use crate::caller::{Authentication, Caller, caller_of};
use crate::credentials::{AUTHORIZATION, Rejected, user_of_certificate};
use crate::status::to_status;
use crate::tls::{Presented, peer_address, presented, rejection};
use crate::trace::trace_of;
use dfs_wire::v1::{Security, UserRole};
use dfs_wire::{Code, Refusal, v1};
use tonic::{Request, Status};

/// The right that a call needs. Members may make every call, and so may callers without credentials while they are
/// admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    /// Everybody may call, also where credentials are required.
    Nothing,
    /// Every user may call.
    SignedIn,
    Role(v1::UserRole),
    /// No user may call, not even an administrator.
    Member,
}

pub(super) const OBSERVE: Needs = Needs::Role(UserRole::Observe);
pub(super) const OPERATE: Needs = Needs::Role(UserRole::Operate);
pub(super) const ADMINISTER: Needs = Needs::Role(UserRole::Administer);

impl Needs {
    /// Refuses a verified user who lacks what is needed.
    pub(super) fn check(self, caller: &Caller, action: &str) -> Result<(), Refusal> {
        match self {
            Needs::Role(role) => caller.require(role, action),
            Needs::Member if caller.authentication() == Authentication::User => {
                let why = "only the processes of the cluster may do this";
                Err(Refusal::new(Code::Denied, format!("cannot {action}"), why)
                    .advice("Use the commands of dfsctl, or the client library"))
            }
            Needs::Nothing | Needs::SignedIn | Needs::Member => Ok(()),
        }
    }
}

/// The result of checking a caller's credentials.
pub(super) enum Identity {
    Member,
    User(Caller),
    /// The caller has proved nothing, and may do everything until the cluster is in this mode.
    Stranger {
        until: Security,
    },
    /// The caller has proved nothing, and is not admitted for this reason.
    Unknown(Refusal),
}

impl Front {
    /// Returns the call and its message, if the caller has what it needs. `action` names the call in refusals, such as
    /// "remove a node".
    pub(super) fn admit<T>(
        &self,
        request: Request<T>,
        needs: Needs,
        action: &'static str,
    ) -> Result<(Call, T), Status> {
        // The checks do not see the message, so they are compiled once and not for each kind of call.
        let (metadata, extensions, message) = request.into_parts();
        let head = Request::from_parts(metadata, extensions, ());
        Ok((self.admit_head(&head, needs, action)?, message))
    }

    fn admit_head(
        &self,
        head: &Request<()>,
        needs: Needs,
        action: &'static str,
    ) -> Result<Call, Status> {
        let (caller, admission) = match self.gate() {
            Some(gate) => self.admit_at(gate, head, needs, action)?,
            None => (caller_of(head), None),
        };
        Ok(Call {
            caller,
            trace: trace_of(head.metadata()),
            admission,
        })
    }

    fn admit_at(
        &self,
        gate: Gate,
        request: &Request<()>,
        needs: Needs,
        action: &'static str,
    ) -> Result<(Caller, Option<Admission>), Status> {
        let refused =
            |caller: &Caller, refusal: Refusal| self.refuse(&gate, caller, action, refusal);
        match self.identify(&gate, request) {
            Ok(Identity::Member) => Ok((caller_of(request).into_member(), None)),
            Ok(Identity::User(caller)) => match needs.check(&caller, action) {
                Ok(()) => Ok((caller, Some(Admission::of_user(needs, action)))),
                Err(refusal) => Err(refused(&caller, refusal)),
            },
            Ok(Identity::Stranger { .. } | Identity::Unknown(_)) if needs == Needs::Nothing => {
                Ok((caller_of(request), None))
            }
            Ok(Identity::Stranger { until }) => Ok((
                caller_of(request),
                Some(Admission::Stranger { gate, until }),
            )),
            Ok(Identity::Unknown(refusal)) => Err(refused(&caller_of(request), refusal)),
            Err(rejected) => Err(self.refuse(&gate, &caller_of(request), action, rejected)),
        }
    }

    pub(super) fn gate(&self) -> Option<Gate> {
        self.roles.read().gate.clone()
    }

    /// Needs only the metadata and the connection of a call.
    ///
    /// # Errors
    /// If the call has credentials, and they are not accepted.
    pub(super) fn identify(
        &self,
        gate: &Gate,
        request: &Request<()>,
    ) -> Result<Identity, Rejected> {
        let presented = presented(request);
        if presented == Presented::Member {
            return Ok(Identity::Member);
        }
        if gate.awaits_table() {
            return Ok(Identity::Unknown(still_joining()));
        }
        let (security, address) = (gate.access().security(), peer_address(request));
        let header = request.metadata().get(AUTHORIZATION);
        let is_near = address.is_some_and(|it| it.ip().to_canonical().is_loopback());
        let is_welcome = || is_near || self.roles.read().admits_strangers;
        if security == Security::Off && is_welcome() {
            // Credentials are ignored now. The streams that have some must be opened again once they count.
            let until = match (header, &presented) {
                (None, Presented::Plain | Presented::Anonymous) => Security::Required,
                _ => Security::Optional,
            };
            return Ok(Identity::Stranger { until });
        }
        let user = match header {
            Some(_) if presented == Presented::Plain => return Err(sent_in_clear().into()),
            Some(header) => Some(self.verifier.user_of(gate, header.as_encoded_bytes())?),
            None => match rejection(request) {
                Some(refusal) => return Err(refusal.into()),
                None => user_of_certificate(gate, &presented)?,
            },
        };
        Ok(match user {
            Some(user) => Identity::User(user.at(address)),
            None if security == Security::Required => {
                Identity::Unknown(missing("there are none, and this cluster requires them"))
            }
            None if is_welcome() => Identity::Stranger {
                until: Security::Required,
            },
            None => Identity::Unknown(missing(
                "there are none, and callers from other machines need them",
            )),
        })
    }

    /// Reports a refusal, and returns the answer for the caller.
    pub(super) fn refuse(
        &self,
        gate: &Gate,
        caller: &Caller,
        action: &str,
        rejected: impl Into<Rejected>,
    ) -> Status {
        let Rejected {
            answer,
            cause,
            user,
        } = rejected.into();
        if answer.code() != Code::Denied {
            return to_status(answer);
        }
        let claimed = user.map(|name| Caller::asserted(name, 0, 0).at(caller.address()));
        let reported = Refusal::new(Code::Denied, answer.get().what.clone(), cause);
        let who = claimed.as_ref().unwrap_or(caller);
        self.refusals.report(gate, who, action, &reported);
        let status = to_status(answer);
        match caller.verified().is_none() && caller.node_id().is_some() {
            true => reconnect(status),
            false => status,
        }
    }
}

/// Turns a refusal into an error of the transport, after which the caller opens a new connection and tries again (R3).
/// A member may still use a connection from the time before it had its certificate.
pub(super) fn reconnect(refused: Status) -> Status {
    Status::unavailable(refused.message())
}

fn missing(why: &str) -> Refusal {
    Refusal::new(Code::Denied, "cannot sign in without credentials", why).advice(
        "Ask an administrator of the cluster for its CA and an access key, and set DFSCTL_CA, DFSCTL_ACCESS_KEY and \
         DFSCTL_SECRET_KEY; deploy/docs/sign-in.md shows other ways",
    )
}

fn still_joining() -> Refusal {
    let why = "it has not registered yet, so it does not know who may call it";
    Refusal::new(Code::Unavailable, "this process", why)
        .advice("Try again. If this lasts, check that the process reaches a sequencer")
}

fn sent_in_clear() -> Refusal {
    crate::credentials::refused("they were sent without TLS")
        .advice("Connect with TLS. Others may have read these credentials, so have them replaced")
}
