//! `dfsctl gateway s3`: runs a gateway in this process.
use crate::gateway::Gateway;
use crate::http::listener::Listener;
use crate::lifecycle::{self, Calendar};
use crate::local::{LastGateway, LocalKey};
use crate::users::Users;
use dfs_cli::options::local_path;
use dfs_cli::profile::{self, Profile, Profiles};
use dfs_cli::remote::Cluster;
use dfs_cli::{Call, Exit, Failure, Outcome};
use dfs_env::{hex, text};
use dfs_fs::{Address, When};
use dfs_wire::{Code, v1};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::json;
use std::error::Error;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::{TcpListener, TcpSocket};
use tokio_rustls::TlsAcceptor;

/// Connections that the operating system keeps waiting for the gateway.
const BACKLOG: u32 = 4096;

#[derive(clap::Subcommand, Debug)]
pub enum Args {
    /// Serve directories as buckets of S3
    #[command(
        after_help = "Each directory in --root is a bucket, and each file below it an object. A gateway keeps no state, \
so any number can run. It runs until Ctrl-C or SIGTERM.

In a cluster without users, it prints a key. Otherwise clients use the keys of the users, and the gateway must sign in \
with the role gateway. See deploy/docs/s3.md.

Examples:
  dfsctl gateway s3
  dfsctl gateway s3 --listen 0.0.0.0:9000 --certificate s3.pem --root /buckets"
    )]
    S3(S3Args),
}

#[derive(clap::Args, Debug)]
pub struct S3Args {
    /// The address to listen on; the port 0 chooses a free one
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:9000")]
    listen: SocketAddr,
    /// The directory whose subdirectories are the buckets
    #[arg(long, value_name = "PATH", default_value = "/")]
    root: String,
    /// Serve HTTPS with the certificates in this PEM file
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    certificate: Option<PathBuf>,
    /// The key of the certificate, if it is not in the same file
    #[arg(long, value_name = "FILE", value_parser = local_path(), requires = "certificate")]
    certificate_key: Option<PathBuf>,
    /// Serve HTTP without TLS although other machines can connect, such as a proxy that provides TLS
    #[arg(long, conflicts_with = "certificate")]
    plain_http: bool,
    /// Take the client's address and protocol for policies from X-Forwarded-For and X-Forwarded-Proto; only the proxy
    /// must be able to connect
    #[arg(long)]
    behind_proxy: bool,
    /// Also accept BUCKET.NAME as the host of a request; can be repeated
    #[arg(long, value_name = "NAME", default_value = "localhost")]
    domain: Vec<String>,
    /// The most connections of clients; further ones wait
    #[arg(long, value_name = "N", default_value_t = 4096, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    connections: u32,
    /// Serve /metrics for Prometheus at this address
    #[arg(long, value_name = "IP:PORT")]
    metrics: Option<SocketAddr>,
    /// Only for test clusters: let a day of lifecycle rules last this long, so that objects are deleted far too early
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(100..=86_400_000))]
    test_day_ms: Option<u64>,
}

pub(super) fn listen(address: SocketAddr) -> Outcome<(TcpListener, SocketAddr)> {
    let bind = || {
        let socket = if address.is_ipv4() {
            TcpSocket::new_v4()
        } else {
            TcpSocket::new_v6()
        }?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        let bound = socket.local_addr()?;
        Ok((socket.listen(BACKLOG)?, bound))
    };
    bind().map_err(|error: std::io::Error| {
        let advice = "Choose another address, or end the process that uses this one";
        Failure::new(
            Exit::State,
            format!("cannot listen on {address}"),
            error.to_string(),
            advice,
        )
    })
}

fn acceptor(certificate: &Path, key: &Path) -> Result<TlsAcceptor, Box<dyn Error>> {
    let chain = text::read(certificate)?;
    let chain = CertificateDer::pem_slice_iter(&chain).collect::<Result<Vec<_>, _>>()?;
    if chain.is_empty() {
        return Err("it has no certificate".into());
    }
    let no_key = |error: &dyn Error| format!("cannot read its key from {}: {error}", key.display());
    let key = text::read(key).map_err(|error| no_key(&error))?;
    let key = PrivateKeyDer::from_pem_slice(&key).map_err(|error| no_key(&error))?;
    let provider = dfs_rpc::tls::provider();
    let builder =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let mut config = builder.with_no_client_auth().with_single_cert(chain, key)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config).into())
}

impl S3Args {
    fn tls(&self) -> Outcome<Option<TlsAcceptor>> {
        let Some(certificate) = &self.certificate else {
            if self.plain_http || self.listen.ip().is_loopback() {
                return Ok(None);
            }
            let what = format!("cannot serve S3 at {} without TLS", self.listen);
            let why = "others on the network could read and change the objects on their way";
            return Err(Failure::usage(
                what,
                why,
                "Add --certificate FILE, or --plain-http to accept that",
            ));
        };
        let key = self.certificate_key.as_ref().unwrap_or(certificate);
        acceptor(certificate, key).map(Some).map_err(|error| {
            let what = format!("cannot use the certificate {}", certificate.display());
            Failure::usage(
                what,
                error.to_string(),
                "Give the certificate and its key as PEM files",
            )
        })
    }
}

/// Reads a stored profile again.
pub(super) fn stored_profile(name: &str) -> Outcome<Profile> {
    Profiles::load(&profile::path()?)?.get(name).cloned()
}

/// Checks that the gateway can verify signatures. Returns the key for a cluster without users.
async fn check_access(cluster: &Cluster, cluster_id: &str) -> Outcome<Option<LocalKey>> {
    if cluster.fs.access().await?.security() == v1::Security::Off {
        return LocalKey::of(cluster_id).map(Some);
    }
    match cluster.fs.reveal_key("").await {
        Err(refusal) if refusal.state_cause() == v1::StateCause::Mirror => Err(Failure::new(
            Exit::State,
            "cannot serve this cluster",
            "it is a mirror, and cannot check the keys of the users of its source",
            "Run the gateway for its source, which dfsctl repl list names, or promote the mirror first",
        )),
        Err(refusal) if refusal.code() != Code::NotFound => Err(refusal.into()),
        _ => Ok(None),
    }
}

/// A user with the role `gateway` need not be able to reach the root itself.
async fn check_root(cluster: &Cluster, root: &Address) -> Outcome {
    let what = format!("cannot serve the buckets in {root}");
    match cluster.fs.stat(root, When::Head).await {
        Ok(entry) if !entry.is_directory() => Err(Failure::usage(
            what,
            "it is not a directory",
            "Choose another --root",
        )),
        Err(refusal) if refusal.code() == Code::NotFound => Err(Failure::new(
            Exit::NotFound,
            what,
            "there is no such directory",
            "Create it with dfsctl mkdir -p, or choose another --root",
        )),
        Err(refusal) if refusal.code() != Code::Denied => Err(refusal.into()),
        _ => Ok(()),
    }
}

/// Returns the address of the metrics.
fn serve_metrics(gateway: &Arc<Gateway>, address: SocketAddr) -> Outcome<SocketAddr> {
    let ((socket, bound), own) = (listen(address)?, gateway.clone());
    let (env, samples) = (gateway.env.clone(), move || own.metrics.samples());
    let serving = dfs_metrics::serve(env, socket, dfs_metrics::s3::METRICS, samples);
    gateway.env.spawn("s3 metrics", serving);
    Ok(bound)
}

fn tell(
    call: &Call,
    last: &LastGateway,
    key: Option<&LocalKey>,
    metrics: Option<SocketAddr>,
) -> Outcome {
    let LastGateway { endpoint, root } = last;
    let mut text = format!("gateway for S3 is ready at {endpoint}  buckets in {root}");
    if let Some(LocalKey { id, secret }) = key {
        text += &format!("\n  key     {id}  secret {secret}");
    }
    let fields = json!({
        "endpoint": endpoint, "root": root, "metrics": metrics.map(|it| it.to_string()),
        "access_key": key.map(|it| &it.id), "secret_key": key.map(|it| &it.secret),
    });
    call.output
        .result("S3Gateway", 0, fields, endpoint.as_bytes(), &text)?;
    call.output.flush()
}

/// Serves until `stop` is ready.
pub async fn run(call: &Call, args: Args, stop: impl Future<Output = ()>) -> Outcome {
    let Args::S3(args) = args;
    let (tls, root) = (args.tls()?, Address::new(&args.root)?);
    let cluster = Box::pin(call.connections.cluster()).await?;
    let cluster_id = hex::encode(&cluster.id().await?);
    Box::pin(check_root(&cluster, &root)).await?;
    let key = Box::pin(check_access(&cluster, &cluster_id)).await?;
    if call.options.dry_run {
        call.messages.note(&format!(
            "would serve the buckets in {root} at {}",
            args.listen
        ));
        return Ok(());
    }
    let (socket, bound) = listen(args.listen)?;
    let host = match (&tls, bound.ip()) {
        (_, ip) if ip.is_unspecified() => format!("localhost:{}", bound.port()),
        (Some(_), ip) if ip.is_loopback() => format!("localhost:{}", bound.port()),
        _ => bound.to_string(),
    };
    let last = LastGateway {
        endpoint: format!("{}://{host}", if tls.is_some() { "https" } else { "http" }),
        root: root.to_string(),
    };
    let (name, first) = call.connections.own_profile()?;
    let profile = move || {
        name.as_deref()
            .map_or_else(|| Ok(first.clone()), stored_profile)
    };
    let users = Users::new(
        call.env.clone(),
        Box::new(profile),
        cluster.fs.config().clone(),
        key.clone(),
    );
    let mut gateway = Gateway::new(call.env.clone(), users, root, args.domain);
    if let Some(day_ms) = args.test_day_ms {
        gateway.lifecycle.calendar = Calendar::Short(day_ms * 1000);
    }
    let gateway = Arc::new(gateway);
    let metrics = args.metrics.map(|address| serve_metrics(&gateway, address));
    last.remember(&cluster_id);
    tell(call, &last, key.as_ref(), metrics.transpose()?)?;
    call.env
        .spawn("s3 lifecycle", lifecycle::run(gateway.clone()));
    let listener = Listener {
        socket,
        tls,
        connections_max: args.connections,
        is_behind_proxy: args.behind_proxy,
    };
    Box::pin(listener.serve(gateway, stop)).await;
    Ok(())
}
