//! The socket of a connection, with or without TLS. Those without can be closed all at once.
use super::presented::{Arrival, Presented};
use crate::serve::FRAME_BYTES;
use parking_lot::Mutex;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio_rustls::TlsStream;
use tonic::transport::server::Connected;

/// rustls reads a few KiB at a time. This buffer saves most of those system calls.
const READ_BYTES: usize = 64 << 10;
/// The clear bytes in a record of TLS. With the usual 16 KiB, rustls copies each record of a large message to a place
/// that is 14 bytes further into its page. AMD's Zen 3 copies several times more slowly at such small distances.
const RECORD_BYTES: usize = (16 << 10) - 64;
/// The same for the configuration of rustls, which counts the header too.
pub(super) const FRAGMENT_BYTES: usize = RECORD_BYTES + 5;
/// The encrypted bytes that may wait for the socket. A whole frame of HTTP/2 fits, so it needs one system call.
pub(super) const WRITE_BYTES: usize = (FRAME_BYTES as usize).next_multiple_of(RECORD_BYTES);

pub(crate) struct Link {
    socket: Socket,
    /// Only without TLS: says that the connection has to end.
    closing: Option<oneshot::Receiver<()>>,
    arrival: Arrival,
}

enum Socket {
    Plain(TcpStream),
    Tls(Box<TlsStream<BufReader<TcpStream>>>),
    Closed,
}

/// The open connections without TLS in one direction.
#[derive(Default)]
pub(super) struct PlainLinks(Mutex<Open>);

#[derive(Default)]
struct Open {
    closers: Vec<oneshot::Sender<()>>,
    /// Counts how often all were closed.
    round: u64,
}

impl PlainLinks {
    pub(super) fn round(&self) -> u64 {
        self.0.lock().round
    }

    /// Adds a socket. Returns `None` if all were closed since `round`, because that was meant for this one, too.
    pub(super) fn add(&self, socket: TcpStream, round: u64) -> Option<Link> {
        let arrival = Arrival {
            address: socket.peer_addr().ok(),
            presented: Presented::Plain,
            rejection: None,
        };
        let mut open = self.0.lock();
        if open.round != round {
            return None;
        }
        if open.closers.len() == open.closers.capacity() {
            open.closers.retain(|closer| !closer.is_closed());
        }
        let (closer, closing) = oneshot::channel();
        open.closers.push(closer);
        Some(Link {
            socket: Socket::Plain(socket),
            closing: Some(closing),
            arrival,
        })
    }

    pub(super) fn count(&self) -> usize {
        let open = self.0.lock();
        open.closers.iter().filter(|it| !it.is_closed()).count()
    }

    pub(super) fn close_all(&self) {
        let mut open = self.0.lock();
        open.round += 1;
        for closer in open.closers.drain(..) {
            let _ = closer.send(()); // the connection may have ended already
        }
    }
}

pub(super) fn buffered(socket: TcpStream) -> BufReader<TcpStream> {
    BufReader::with_capacity(READ_BYTES, socket)
}

fn closed<T>() -> Poll<io::Result<T>> {
    let why = "the connection was closed, because the cluster changes to TLS";
    Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, why)))
}

impl Link {
    pub(super) fn encrypted(stream: TlsStream<BufReader<TcpStream>>, arrival: Arrival) -> Link {
        Link {
            socket: Socket::Tls(Box::new(stream)),
            closing: None,
            arrival,
        }
    }

    pub(super) fn is_encrypted(&self) -> bool {
        matches!(self.socket, Socket::Tls(_))
    }
}

impl Connected for Link {
    type ConnectInfo = Arrival;

    fn connect_info(&self) -> Arrival {
        self.arrival.clone()
    }
}

impl AsyncRead for Link {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let link = self.get_mut();
        // HTTP/2 reads all the time, so writes need no check.
        if let Some(closing) = &mut link.closing
            && let Poll::Ready(said) = Pin::new(closing).poll(cx)
        {
            link.closing = None;
            if said.is_ok() {
                link.socket = Socket::Closed;
            }
        }
        match &mut link.socket {
            Socket::Plain(socket) => Pin::new(socket).poll_read(cx, buf),
            Socket::Tls(stream) => Pin::new(stream).poll_read(cx, buf),
            Socket::Closed => closed(),
        }
    }
}

impl AsyncWrite for Link {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        match &mut self.get_mut().socket {
            Socket::Plain(socket) => Pin::new(socket).poll_write(cx, buf),
            Socket::Tls(stream) => Pin::new(stream).poll_write(cx, buf),
            Socket::Closed => closed(),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut self.get_mut().socket {
            Socket::Plain(socket) => Pin::new(socket).poll_write_vectored(cx, bufs),
            Socket::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, bufs),
            Socket::Closed => closed(),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().socket {
            Socket::Plain(socket) => Pin::new(socket).poll_flush(cx),
            Socket::Tls(stream) => Pin::new(stream).poll_flush(cx),
            Socket::Closed => closed(),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().socket {
            Socket::Plain(socket) => Pin::new(socket).poll_shutdown(cx),
            Socket::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
            Socket::Closed => Poll::Ready(Ok(())),
        }
    }
}
