//! The gateway of `dfsctl dev up`. It changes the system only for a client or for a lifecycle rule.
use super::gateway::{listen, stored_profile};
use crate::gateway::Gateway;
use crate::http::listener::Listener;
use crate::lifecycle;
use crate::local::{LastGateway, LocalKey};
use crate::users::Users;
use dfs_cli::profile::Profile;
use dfs_cli::{Call, Outcome};
use dfs_fs::Address;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Clients see this bucket from the beginning. Its directory is made when one of them first writes to it.
pub const BUCKET: &str = "my-bucket";
/// The usual port of a gateway.
pub const PORT: u16 = 9000;
/// The process shares its file descriptors with all roles.
const CONNECTIONS_MAX: u32 = 512;

/// Opens a gateway that runs as long as this process, and returns its URL. If the port is in use, a free one is chosen.
/// `system` is how to reach the system, and `profile` the name under which that is stored.
pub fn open(call: &Call, port: u16, profile: String, system: Profile) -> Outcome<String> {
    let key = LocalKey::of(&system.cluster_id)?;
    let at = |port: u16| listen((Ipv4Addr::LOCALHOST, port).into());
    let (socket, bound) = at(port).or_else(|_| at(0))?;
    let last = LastGateway {
        endpoint: format!("http://{bound}"),
        root: "/".to_owned(),
    };
    last.remember(&system.cluster_id);
    let config = call.connections.config(&system);
    // The stored profile gets credentials when security is turned on. But it may also be given to another system.
    let profile = move || {
        let stored = stored_profile(&profile).ok();
        Ok(stored
            .filter(|it| it.cluster_id == system.cluster_id)
            .unwrap_or_else(|| system.clone()))
    };
    let users = Users::new(call.env.clone(), Box::new(profile), config, Some(key));
    let gateway = Gateway::new(
        call.env.clone(),
        users,
        Address::default(),
        vec!["localhost".to_owned()],
    );
    *gateway.promised.lock() = Some(BUCKET.to_owned());
    let gateway = Arc::new(gateway);
    let own = gateway.clone();
    // A system that runs only for some minutes gets no connection from its gateway.
    call.env.spawn("s3 lifecycle", async move {
        lifecycle::pause(&own).await;
        lifecycle::run(own).await;
    });
    let listener = Listener {
        socket,
        tls: None,
        connections_max: CONNECTIONS_MAX,
        is_behind_proxy: false,
    };
    call.env
        .spawn("s3", listener.serve(gateway, std::future::pending()));
    Ok(last.endpoint)
}
