//! Accepts connections, and serves HTTP/1.1 on them with limits for everything that a client can make wait or grow.
use super::{front, screen};
use crate::authorize::Peer;
use crate::gateway::Gateway;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio_rustls::TlsAcceptor;

/// A client that sends or takes nothing for this long loses its connection.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(60);
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// The buffer of a connection. The head of a request must fit.
const BUFFER_BYTES: usize = 256 << 10;
/// `hyper` refuses more headers with an answer that has no request id, so its limit is far above ours.
const PARSED_HEADERS_MAX: usize = 4 * screen::HEADERS_MAX;
/// If a connection is closed while the client still sends, the client may lose the answer.
const LINGER: Duration = Duration::from_secs(2);
/// Running requests get this time when the gateway stops.
const STOP_WITHIN: Duration = Duration::from_secs(10);
const FORGET_EVERY: Duration = Duration::from_secs(30);
/// The pause after the process had no file descriptor for a connection.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

pub(crate) struct Listener {
    pub(crate) socket: TcpListener,
    pub(crate) tls: Option<TlsAcceptor>,
    /// Further connections wait in the queue of the operating system.
    pub(crate) connections_max: u32,
    /// All connections come from a proxy.
    pub(crate) is_behind_proxy: bool,
}

impl Listener {
    /// Serves until `stop` is ready, and then finishes the running requests.
    pub(crate) async fn serve(self, gateway: Arc<Gateway>, stop: impl Future<Output = ()>) {
        let places = Arc::new(Semaphore::new(self.connections_max as usize));
        let (stopping, stopped) = watch::channel(false);
        let forgetting = async {
            loop {
                gateway.env.sleep(FORGET_EVERY).await;
                gateway.users.forget_idle();
            }
        };
        tokio::select! {
            biased;
            () = stop => {}
            () = self.accept(&gateway, &places, stopped) => {}
            () = forgetting => {}
        }
        drop(self.socket);
        stopping.send_replace(true);
        let all = places.acquire_many(self.connections_max);
        let _ = gateway.env.timeout(STOP_WITHIN, all).await;
    }

    async fn accept(
        &self,
        gateway: &Arc<Gateway>,
        places: &Arc<Semaphore>,
        stopped: watch::Receiver<bool>,
    ) {
        while let Ok(place) = places.clone().acquire_owned().await {
            let (stream, address) = match self.socket.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection for S3");
                    gateway.env.sleep(ACCEPT_AGAIN).await;
                    continue;
                }
            };
            let (own, tls, stopped) = (gateway.clone(), self.tls.clone(), stopped.clone());
            let peer = Peer {
                address: address.ip(),
                is_encrypted: tls.is_some(),
                is_proxy: self.is_behind_proxy,
            };
            gateway.env.spawn("s3 connection", async move {
                own.metrics.connections.fetch_add(1, Ordering::Relaxed);
                Box::pin(connection(&own, peer, stream, tls, stopped)).await;
                own.metrics.connections.fetch_sub(1, Ordering::Relaxed);
                drop(place);
            });
        }
    }
}

async fn connection(
    gateway: &Arc<Gateway>,
    peer: Peer,
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    stopped: watch::Receiver<bool>,
) {
    let _ = stream.set_nodelay(true);
    // Only the operating system sees that a client has stopped reading.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(SILENCE_MAX));
    let Some(tls) = tls else {
        return Box::pin(requests(gateway, peer, stream, stopped)).await;
    };
    let handshake = gateway
        .env
        .timeout(HANDSHAKE_WITHIN, Box::pin(tls.accept(stream)));
    if let Ok(Ok(stream)) = handshake.await {
        Box::pin(requests(gateway, peer, stream, stopped)).await;
    }
}

async fn requests<S>(
    gateway: &Arc<Gateway>,
    peer: Peer,
    mut stream: S,
    mut stopped: watch::Receiver<bool>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    let own = gateway.clone();
    let service = service_fn(move |request| {
        let answer = Box::pin(front::answer(own.clone(), peer, request));
        async move { Ok::<_, Infallible>(answer.await) }
    });
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(SILENCE_MAX);
    builder
        .max_buf_size(BUFFER_BYTES)
        .max_headers(PARSED_HEADERS_MAX);
    {
        let mut serving = pin!(builder.serve_connection(TokioIo::new(&mut stream), service));
        let must_stop = tokio::select! {
            biased;
            _ = serving.as_mut() => false,
            _ = stopped.changed() => true,
        };
        if must_stop {
            serving.as_mut().graceful_shutdown();
            let _ = serving.await;
            return;
        }
    }
    let mut nowhere = tokio::io::sink();
    let _ = gateway
        .env
        .timeout(LINGER, tokio::io::copy(&mut stream, &mut nowhere))
        .await;
}
