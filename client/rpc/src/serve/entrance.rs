//! Checks each call before its messages are read, because tonic buffers the message of a call before a service sees it.
use super::Front;
use super::admit::{Identity, reconnect};
use crate::access::Gate;
use crate::caller::{Caller, caller_of};
use crate::credentials::Rejected;
use crate::expected_cluster::{is_another, named_in};
use crate::status::to_status;
use dfs_wire::{Code, Refusal};
use futures::FutureExt;
use futures::future::{BoxFuture, Either};
use http_body_util::Limited;
use hyper::{Request, Response};
use std::net::SocketAddr;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tower::{Layer, Service};

/// The most that a caller who is not admitted can send in one call. A greeting or a request to join is much smaller.
pub(super) const UNKNOWN_BYTES_MAX: usize = 16 << 10;
/// How long the refusal of wrong credentials waits if their address has failed too often. Right credentials never
/// wait. It is shorter than the time-outs of clients, so that they still learn the reason.
const PENALTY: Duration = Duration::from_secs(1);

const PEER: &str = "/dfs.v1.Peer/";
/// The paths of the calls that are open to everybody begin like this. All other calls, also new ones, are closed.
const OPEN: [&str; 3] = [
    "/dfs.v1.Handshake/Greet",
    "/dfs.v1.Certificates/RedeemJoinToken",
    "/grpc.reflection.",
];

/// The layer in front of all services of a port.
#[derive(Clone)]
pub(super) struct Entrance(pub(super) Front);

impl<S> Layer<S> for Entrance {
    type Service = Checked<S>;

    fn layer(&self, services: S) -> Checked<S> {
        let front = self.0.clone();
        Checked { front, services }
    }
}

#[derive(Clone)]
pub(super) struct Checked<S> {
    front: Front,
    services: S,
}

enum Verdict {
    Pass,
    /// The service decides, but reads only [`UNKNOWN_BYTES_MAX`].
    Limit,
    Refuse(Status),
    /// Refuse after [`PENALTY`].
    RefuseLate(Status),
}

impl<S> Service<Request<Body>> for Checked<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Error: 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.services.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let expected = named_in(request.headers());
        if expected.is_some_and(|id| is_another(&self.front.roles.read().cluster_id(), &id)) {
            // R3: the caller then opens a new connection, whose handshake is refused.
            let status = Status::unavailable("this is another cluster");
            return Either::Right(refusal(status, None));
        }
        let Some(gate) = self.front.gate() else {
            return Either::Left(self.services.call(request));
        };
        let (mut parts, body) = request.into_parts();
        let metadata = MetadataMap::from_headers(parts.headers);
        let head = tonic::Request::from_parts(metadata, parts.extensions, ());
        let verdict = self.front.judge(&gate, &head, parts.uri.path());
        let (metadata, extensions, ()) = head.into_parts();
        parts.headers = metadata.into_headers();
        parts.extensions = extensions;
        let body = match verdict {
            Verdict::Pass => body,
            Verdict::Limit => Body::new(Limited::new(body, UNKNOWN_BYTES_MAX)),
            Verdict::Refuse(status) => return Either::Right(refusal(status, None)),
            Verdict::RefuseLate(status) => return Either::Right(refusal(status, Some(gate))),
        };
        Either::Left(self.services.call(Request::from_parts(parts, body)))
    }
}

/// `late`: the gate by whose clock the answer waits.
fn refusal<E: 'static>(
    status: Status,
    late: Option<Gate>,
) -> BoxFuture<'static, Result<Response<Body>, E>> {
    let answer = async move {
        if let Some(gate) = late {
            gate.env().sleep(PENALTY).await;
        }
        Ok::<_, E>(status.into_http::<Body>())
    };
    answer.boxed()
}

impl Front {
    /// Returns the answer for a refusal by a service that checks a proof itself, such as a join token. A denial is
    /// reported, and counts as a failed attempt.
    pub(super) async fn refuse_proof(
        &self,
        caller: &Caller,
        action: &str,
        refusal: Refusal,
    ) -> Status {
        if let Some(gate) = self.gate().filter(|_| refusal.code() == Code::Denied) {
            self.refusals.report(&gate, caller, action, &refusal);
            if self.count_failure(&gate, caller.address()) {
                gate.env().sleep(PENALTY).await;
            }
        }
        to_status(refusal)
    }

    /// Counts a failed attempt. Returns true if its refusal has to wait.
    fn count_failure(&self, gate: &Gate, address: Option<SocketAddr>) -> bool {
        address.is_some_and(|it| self.refusals.count_failure(it.ip(), gate.env().now()))
    }

    fn judge(&self, gate: &Gate, head: &tonic::Request<()>, path: &str) -> Verdict {
        let refused = |rejected: Rejected| {
            let status = self.refuse(gate, &caller_of(head), "sign in", rejected);
            match path.starts_with(PEER) {
                true => reconnect(status), // see `admit_voter`
                false => status,
            }
        };
        match self.identify(gate, head) {
            Ok(Identity::Member | Identity::User(_) | Identity::Stranger { .. }) => Verdict::Pass,
            Ok(Identity::Unknown(refusal)) => match OPEN.iter().any(|it| path.starts_with(*it)) {
                true => Verdict::Limit,
                false => Verdict::Refuse(refused(refusal.into())),
            },
            Err(rejected) => {
                let address = crate::tls::peer_address(head);
                match rejected.answer.code() == Code::Denied && self.count_failure(gate, address) {
                    true => Verdict::RefuseLate(refused(rejected)),
                    false => Verdict::Refuse(refused(rejected)),
                }
            }
        }
    }
}
