//! Looks up host names, so that a slow name server delays connections but does not prevent them.
//!
//! If its first name server is away, the resolver needs 5 s, and callers give up earlier. So a lookup continues without its
//! caller, and the next attempt gets its result.
use dfs_env::Env;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use hyper_util::client::legacy::connect::dns::Name;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::Instant;
use tonic::codegen::Service;

/// A faster lookup fits into the time of every caller. It is made again for each connection, because addresses change.
const SLOW: Duration = Duration::from_millis(500);
/// The result of a slow lookup is used for this long, which is more than the pause between two attempts.
const KEPT: Duration = Duration::from_secs(15);

type Addresses = Result<Vec<SocketAddr>, String>;

#[derive(Clone)]
struct Found {
    addresses: Addresses,
    used_until: Instant,
}

/// The last lookup of each name. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Names(Arc<Mutex<BTreeMap<String, Lookup>>>);

type Lookup = Shared<BoxFuture<'static, Found>>;

impl Names {
    /// Returns the lookup that is under way, a recent slow one, or a new one that runs `resolve`.
    fn look_up(&self, env: &Env, name: &str, resolve: BoxFuture<'static, Addresses>) -> Lookup {
        let mut all = self.0.lock();
        let is_used = |it: &Found| env.now() < it.used_until;
        all.retain(|_, lookup| lookup.peek().is_none_or(is_used));
        let begin = || {
            let lookup = timed(env.clone(), resolve).boxed().shared();
            env.spawn("look up", lookup.clone());
            lookup
        };
        all.entry(name.to_owned()).or_insert_with(begin).clone()
    }
}

async fn timed(env: Env, resolve: BoxFuture<'static, Addresses>) -> Found {
    let begun = env.now();
    let addresses = resolve.await;
    let is_kept = addresses.is_ok() && env.now() - begun >= SLOW;
    let used_until = if is_kept { env.now() + KEPT } else { begun };
    Found {
        addresses,
        used_until,
    }
}

impl Service<Name> for Names {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = String;
    type Future = BoxFuture<'static, Result<Self::Response, String>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), String>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        // The lookup does not belong to the group of its first caller.
        let (env, host) = (Env::real(), name.as_str().to_owned());
        let resolve = async move {
            let found = Env::real()
                .blocking(move || (host, 0).to_socket_addrs())
                .await;
            found.map(Vec::from_iter).map_err(|error| error.to_string())
        };
        let lookup = self.look_up(&env, name.as_str(), resolve.boxed());
        Box::pin(async move { lookup.await.addresses.map(Vec::into_iter) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Duration = Duration::from_secs(3);

    /// Returns the port of the answer, or `None` if it is late. A new lookup would find `port` after `takes`.
    async fn ask(names: &Names, port: u16, takes: Duration) -> Option<u16> {
        let env = Env::real();
        let resolve = async move {
            Env::real().sleep(takes).await;
            Ok(vec![SocketAddr::from(([127, 0, 0, 1], port))])
        };
        let lookup = names.look_up(&env, "a", resolve.boxed());
        let found = env.timeout(PATIENCE, lookup).await.ok()?;
        Some(found.addresses.unwrap()[0].port())
    }

    #[tokio::test(start_paused = true)]
    async fn a_later_attempt_gets_the_result_of_a_slow_lookup() {
        let (env, names, slow) = (Env::real(), Names::default(), Duration::from_secs(5));
        assert_eq!(ask(&names, 1, slow).await, None);
        assert_eq!(ask(&names, 2, slow).await, Some(1));
        env.sleep(KEPT * 2).await;
        assert_eq!(ask(&names, 3, slow).await, None);
        env.sleep(slow).await;
        assert_eq!(ask(&names, 4, slow).await, Some(3));
    }

    #[tokio::test(start_paused = true)]
    async fn a_later_connector_to_another_cluster_gets_that_result_too() {
        let names = || {
            let connector =
                crate::peer_cluster::connector(&Env::real(), &dfs_wire::v1::PeerCluster::default());
            connector.unwrap().tls().0.names.clone()
        };
        let slow = Duration::from_secs(5);
        assert_eq!(ask(&names(), 1, slow).await, None);
        assert_eq!(ask(&names(), 2, slow).await, Some(1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_fast_lookup_is_made_again() {
        let names = Names::default();
        for port in 1..3 {
            assert_eq!(ask(&names, port, SLOW / 2).await, Some(port));
        }
    }
}
