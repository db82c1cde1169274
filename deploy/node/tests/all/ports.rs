//! Finds addresses for nodes that must know them before they listen.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::net::TcpSocket;

/// The kernel gives higher ports to connections, and to the other tests that listen on port 0.
const PORTS: std::ops::Range<u32> = 12_000..32_000;

/// Returns an address that no other test gets, also while its node is stopped.
pub(crate) fn free_address() -> SocketAddr {
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    // Each test process begins at another port.
    let first = std::process::id().wrapping_mul(97);
    loop {
        let next = first.wrapping_add(GIVEN.fetch_add(1, Ordering::Relaxed));
        let port = PORTS.start + next % (PORTS.end - PORTS.start);
        let address: SocketAddr = format!("127.0.0.1:{port}").parse().unwrap();
        // A child of another test holds a copy of the probe until its program starts. A listener would block the port.
        let probe = TcpSocket::new_v4().unwrap();
        probe.set_reuseaddr(true).unwrap();
        if probe.bind(address).is_ok() {
            return address;
        }
    }
}
