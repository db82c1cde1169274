//! Says what a connection has proved in its TLS handshake.
use dfs_wire::Refusal;
use std::net::SocketAddr;

/// The identity that a connection has proved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presented {
    /// The connection has no TLS.
    Plain,
    /// TLS without a valid certificate of the client.
    Anonymous,
    /// The certificate of a process of the cluster.
    Member,
    /// A user's certificate that the cluster has issued.
    User {
        uid: u32,
        generation: u32,
        expires_us: u64,
    },
    /// A user's certificate of an external CA.
    Named { name: String, expires_us: u64 },
}

/// Describes a connection. tonic adds it to each of its requests.
#[derive(Clone, Debug)]
pub(crate) struct Arrival {
    pub(super) address: Option<SocketAddr>,
    pub(super) presented: Presented,
    /// Why the client's certificate proves nothing.
    pub(super) rejection: Option<Refusal>,
}

pub(crate) fn presented<T>(request: &tonic::Request<T>) -> Presented {
    let arrival = request.extensions().get::<Arrival>();
    arrival.map_or(Presented::Plain, |arrival| arrival.presented.clone())
}

pub(crate) fn peer_address<T>(request: &tonic::Request<T>) -> Option<SocketAddr> {
    request.extensions().get::<Arrival>()?.address
}

/// Returns why the certificate of the connection was not accepted, if it has sent one.
pub(crate) fn rejection<T>(request: &tonic::Request<T>) -> Option<Refusal> {
    request.extensions().get::<Arrival>()?.rejection.clone()
}
