//! Opens the socket of a connection, with TLS if this process has a CA.
use super::accept::HANDSHAKE_WITHIN;
use super::link::{Link, WRITE_BYTES, buffered};
use super::presented::{Arrival, Presented};
use super::verifiers::{member_name, refused};
use super::{Identity, Tls};
use crate::remote::{CONNECT_TIMEOUT, reason};
use crate::resending::limit_pauses;
use crate::serve::{KEEPALIVE_TIMEOUT, TCP_KEEPALIVE, TCP_KEEPALIVE_TRIES};
use dfs_wire::{Code, Refusal};
use futures::future::BoxFuture;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use std::io;
use std::task::{Context, Poll};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::codegen::Service;
use tonic::transport::{Channel, Endpoint, Uri};

const CERTIFICATE_OF: &str = "the certificate of ";

/// Returns whether a process was not trusted because of its certificate.
pub fn is_of_certificate(refusal: &Refusal) -> bool {
    refusal.code() == Code::Mismatch && refusal.get().what.starts_with(CERTIFICATE_OF)
}

pub(crate) struct Dialled {
    pub(crate) channel: Channel,
    /// Never changes, even if tonic opens the socket again.
    pub(crate) is_encrypted: bool,
}

#[derive(Clone)]
struct Target {
    uri: Uri,
    address: String,
    tls: Tls,
    /// The round of connections without TLS in which this one began.
    round: u64,
}

/// Gives tonic the first socket, and later ones of the same kind.
struct Sockets {
    first: Option<Link>,
    is_encrypted: bool,
    target: Target,
}

pub(crate) async fn dial(endpoint: Endpoint, address: &str, tls: &Tls) -> Result<Dialled, Refusal> {
    let target = Target {
        uri: endpoint.uri().clone(),
        address: address.to_owned(),
        tls: tls.clone(),
        round: tls.0.dialled.round(),
    };
    let link = match tls.identity() {
        None => target.plain().await?,
        Some(identity) => match target.encrypted(&identity).await? {
            Some(link) => link,
            None if tls.falls_back() => target.plain().await?,
            None => return Err(target.lacks_tls()),
        },
    };
    let is_encrypted = link.is_encrypted();
    let sockets = Sockets {
        first: Some(link),
        is_encrypted,
        target: target.clone(),
    };
    let channel = endpoint.connect_with_connector(sockets).await;
    Ok(Dialled {
        channel: channel.map_err(|error| target.unavailable(reason(&error)))?,
        is_encrypted,
    })
}

impl Tls {
    /// Opens a channel without the handshake of R1, for tests of what a server admits.
    #[doc(hidden)]
    pub fn channel<'a>(
        &'a self,
        endpoint: Endpoint,
        address: &'a str,
    ) -> BoxFuture<'a, Result<Channel, Refusal>> {
        let dialled = Box::pin(dial(endpoint, address, self));
        Box::pin(async move { Ok(dialled.await?.channel) })
    }
}

impl Target {
    fn unavailable(&self, why: impl Into<String>) -> Refusal {
        Refusal::new(Code::Unavailable, &self.address, why)
    }

    fn lacks_tls(&self) -> Refusal {
        self.unavailable("it does not speak TLS: it has no certificate, or runs an older build")
            .advice("Start that process with a join token: dfsctl node add prints the command")
    }

    async fn socket(&self) -> Result<TcpStream, Refusal> {
        let mut tcp = HttpConnector::new_with_resolver(self.tls.0.names.clone());
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(TCP_KEEPALIVE));
        tcp.set_keepalive_interval(Some(KEEPALIVE_TIMEOUT));
        tcp.set_keepalive_retries(Some(TCP_KEEPALIVE_TRIES));
        let socket = tcp.call(self.uri.clone()).await;
        let socket = socket.map_err(|error| self.unavailable(reason(&error)))?;
        limit_pauses(socket.inner());
        Ok(socket.into_inner())
    }

    async fn plain(&self) -> Result<Link, Refusal> {
        let socket = self.socket().await?;
        let link = self.tls.0.dialled.add(socket, self.round);
        link.ok_or_else(|| self.unavailable("this process has changed to TLS"))
    }

    /// Returns `None` if the other process does not speak TLS.
    async fn encrypted(&self, identity: &Identity) -> Result<Option<Link>, Refusal> {
        let socket = buffered(self.socket().await?);
        let connector = TlsConnector::from(identity.client.clone());
        let shaking = Box::pin(connector.connect(member_name(), socket));
        let env = dfs_env::current();
        let mut stream = match env.timeout(HANDSHAKE_WITHIN, shaking).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => return self.failed(&error).map_or(Ok(None), Err),
            Err(_) => return Err(self.unavailable("the TLS handshake took too long")),
        };
        stream.get_mut().1.set_buffer_limit(Some(WRITE_BYTES));
        let arrival = Arrival {
            address: None,
            presented: Presented::Member,
            rejection: None,
        };
        Ok(Some(Link::encrypted(stream.into(), arrival)))
    }

    /// Returns `None` if the answer was not TLS at all.
    fn failed(&self, error: &io::Error) -> Option<Refusal> {
        let inner = error.get_ref();
        match inner.and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            Some(rustls::Error::InvalidMessage(_)) => None,
            Some(error @ rustls::Error::InvalidCertificate(_)) => {
                let what = format!("{CERTIFICATE_OF}{}", self.address);
                Some(refused(Code::Mismatch, what, error))
            }
            _ => Some(self.unavailable(format!("the TLS handshake has failed: {error}"))),
        }
    }

    async fn encrypted_again(&self) -> Result<Link, Refusal> {
        let identity = self.tls.identity().ok_or_else(|| self.lacks_tls())?;
        let link = self.encrypted(&identity).await?;
        link.ok_or_else(|| self.lacks_tls())
    }
}

impl Service<Uri> for Sockets {
    type Response = TokioIo<Link>;
    type Error = Refusal;
    type Future = BoxFuture<'static, Result<TokioIo<Link>, Refusal>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Refusal>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let first = self.first.take();
        let (target, is_encrypted) = (self.target.clone(), self.is_encrypted);
        Box::pin(async move {
            let link = match first {
                Some(link) => Ok(link),
                None if is_encrypted => target.encrypted_again().await,
                None => target.plain().await,
            };
            link.map(TokioIo::new)
        })
    }
}
