//! Limits the number and the duration of connections to the HTTP port, because the process needs the file descriptors.
use axum::serve::Listener;
use dfs_env::Env;
use futures::future::BoxFuture;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Prometheus needs one connection, and a person a few. Further ones have to wait.
const CONNECTIONS_MAX: usize = 32;
/// The duration of a connection: several scrapes. After it, a client that sends or reads nothing is
/// disconnected.
const LASTS: Duration = Duration::from_secs(60);
/// The pause before the next attempt to accept a connection, if there are no free descriptors.
const RETRY_AFTER: Duration = Duration::from_millis(100);

pub(super) struct Connections {
    env: Env,
    listener: TcpListener,
    free: Arc<Semaphore>,
}

impl Connections {
    pub(super) fn of(env: &Env, listener: TcpListener) -> Connections {
        Connections {
            env: env.clone(),
            listener,
            free: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
        }
    }
}

impl Listener for Connections {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        let Ok(turn) = self.free.clone().acquire_owned().await else {
            return std::future::pending().await; // the port is never closed
        };
        loop {
            match self.listener.accept().await {
                Ok((stream, from)) => {
                    let env = self.env.clone();
                    let connection = Connection {
                        stream,
                        time: Some(Box::pin(async move { env.sleep(LASTS).await })),
                        _turn: turn,
                    };
                    return (connection, from);
                }
                Err(_) => self.env.sleep(RETRY_AFTER).await,
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

pub(super) struct Connection {
    stream: TcpStream,
    /// Completes when the time of the connection is over.
    time: Option<BoxFuture<'static, ()>>,
    _turn: OwnedSemaphorePermit,
}

impl Connection {
    fn poll_end(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(time) = &mut self.time {
            std::task::ready!(time.as_mut().poll(context));
            self.time = None;
        }
        Poll::Ready(())
    }
}

impl AsyncRead for Connection {
    /// Returns the end of the stream once the time is over. Requests that were already received are still answered.
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(context, buffer) {
            return Poll::Ready(read);
        }
        self.poll_end(context).map(Ok)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match Pin::new(&mut self.stream).poll_write(context, bytes) {
            Poll::Pending => self
                .poll_end(context)
                .map(|()| Err(io::ErrorKind::TimedOut.into())),
            written @ Poll::Ready(_) => written,
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use tokio::io::AsyncWriteExt;

    #[tokio::test]
    async fn a_client_that_reads_nothing_is_disconnected() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let at = listener.local_addr().expect("an address");
        let _silent = TcpStream::connect(at).await.expect("connected");
        let (mut ours, _) = Connections::of(&Env::real(), listener).accept().await;
        ours.time = None;
        let written = ours.write_all(&vec![0; 64 << 20]).await;
        assert_eq!(
            written.map_err(|it| it.kind()),
            Err(io::ErrorKind::TimedOut)
        );
    }

    #[tokio::test]
    async fn more_than_so_many_wait_for_their_turn() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let mut connections = Connections::of(&Env::real(), listener);
        let at = connections.local_addr().expect("an address");
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..CONNECTIONS_MAX {
            theirs.push(TcpStream::connect(at).await.expect("connected"));
            ours.push(connections.accept().await);
        }
        theirs.push(
            TcpStream::connect(at)
                .await
                .expect("in the queue of the kernel"),
        );
        assert!(connections.accept().now_or_never().is_none());
        ours.pop();
        connections.accept().await;
    }
}
