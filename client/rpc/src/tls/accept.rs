//! Accepts connections with and without TLS on one port, and limits the handshakes in flight.
use super::Tls;
use super::identity::Serving;
use super::link::{Link, WRITE_BYTES, buffered};
use super::presented::{Arrival, Presented};
use crate::resending::limit_pauses;
use futures::StreamExt;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tonic::transport::server::TcpIncoming;

/// The first byte of a TLS handshake. HTTP/2 begins with `P`.
const TLS_BEGINS: u8 = 0x16;
/// Each handshake holds a socket and about 100 KiB. Further connections wait in the kernel.
const HANDSHAKES_MAX: usize = 512;
/// Further connections from the same address are closed, so that one machine cannot keep all others waiting.
const HANDSHAKES_OF_ONE_MAX: usize = 128;
/// A handshake takes two round trips and a millisecond of CPU.
pub(super) const HANDSHAKE_WITHIN: Duration = Duration::from_secs(5);
/// tonic accepts again at once after an error. Without a pause, a process with too many open files would use a core.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);

/// The handshakes in flight from each address.
type InFlight = Arc<Mutex<BTreeMap<IpAddr, usize>>>;

/// Counts a handshake until it is dropped.
struct Counted {
    in_flight: InFlight,
    from: IpAddr,
}

impl Counted {
    fn begin(in_flight: InFlight, from: IpAddr) -> Option<Counted> {
        {
            let mut all = in_flight.lock();
            let count = all.entry(from).or_default();
            if *count == HANDSHAKES_OF_ONE_MAX {
                return None;
            }
            *count += 1;
        }
        Some(Counted { in_flight, from })
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut all = self.in_flight.lock();
        if let Some(count) = all.remove(&self.from).filter(|count| *count > 1) {
            all.insert(self.from, count - 1);
        }
    }
}

/// Returns the connections that are ready for HTTP/2.
pub(crate) fn accepted(incoming: TcpIncoming, tls: Tls) -> BoxStream<'static, io::Result<Link>> {
    let in_flight = InFlight::default();
    incoming
        .map(move |socket| arrive(socket, tls.clone(), in_flight.clone()))
        .buffer_unordered(HANDSHAKES_MAX)
        .filter_map(std::future::ready)
        .boxed()
}

/// Returns an error only if the listener has failed. A connection that fails is dropped.
async fn arrive(
    socket: io::Result<TcpStream>,
    tls: Tls,
    in_flight: InFlight,
) -> Option<io::Result<Link>> {
    let socket = match socket {
        Ok(socket) => socket,
        Err(error) => {
            let env = dfs_env::current();
            env.sleep(PAUSE_AFTER_ERROR).await;
            return Some(Err(error));
        }
    };
    limit_pauses(&socket);
    let Some(serving) = tls.identity().and_then(|it| it.serving.clone()) else {
        // A client that begins with TLS gets an answer of HTTP/2, and so learns that there is no certificate.
        return plain(socket, &tls).map(Ok);
    };
    let from = socket.peer_addr().ok()?;
    let _counted = Counted::begin(in_flight, from.ip())?;
    let env = dfs_env::current();
    let shaking = Box::pin(shake_hands(socket, &tls, &serving));
    match env.timeout(HANDSHAKE_WITHIN, shaking).await {
        Ok(Ok(link)) => return link.map(Ok),
        Ok(Err(error)) => tracing::debug!(%from, %error, "a TLS handshake has failed"),
        Err(_) => tracing::debug!(%from, "a TLS handshake took too long"),
    }
    None
}

fn plain(socket: TcpStream, tls: &Tls) -> Option<Link> {
    let links = &tls.0.accepted;
    links.add(socket, links.round())
}

async fn shake_hands(socket: TcpStream, tls: &Tls, serving: &Serving) -> io::Result<Option<Link>> {
    let mut first = [0];
    if socket.peek(&mut first).await? == 0 {
        return Ok(None);
    }
    if first != [TLS_BEGINS] {
        return Ok(plain(socket, tls));
    }
    let address = socket.peer_addr().ok();
    let acceptor = TlsAcceptor::from(serving.config.clone());
    let mut stream = acceptor.accept(buffered(socket)).await?;
    stream.get_mut().1.set_buffer_limit(Some(WRITE_BYTES));
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let (presented, rejection) = match serving.judge(chain, dfs_env::current().wall_us()) {
        Ok(presented) => (presented, None),
        Err(refusal) => (Presented::Anonymous, Some(refusal)),
    };
    let arrival = Arrival {
        address,
        presented,
        rejection,
    };
    Ok(Some(Link::encrypted(stream.into(), arrival)))
}
