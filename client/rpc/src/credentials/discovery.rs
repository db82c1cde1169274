//! Fetches the public keys of an issuer of OpenID Connect: first its configuration, then the key set that this names.
use bytes::Bytes;
use dfs_env::Env;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::header::{ACCEPT, HOST, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{AlgorithmFamily, DecodingKey};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// The documents of large issuers have some ten kilobytes.
const DOCUMENT_BYTES_MAX: usize = 1 << 20;
/// Far more keys than an issuer uses at one time.
const KEYS_MAX: usize = 128;
/// hyper sends none, and the firewalls of many issuers refuse requests without one.
const AGENT: &str = concat!("dfs/", env!("CARGO_PKG_VERSION"));

#[derive(Clone)]
pub(super) struct PublicKey {
    pub(super) id: Option<String>,
    pub(super) key: DecodingKey,
}

/// A URL from which keys may be fetched.
struct Place {
    uri: Uri,
    host: String,
    is_encrypted: bool,
}

impl Place {
    fn parse(url: &str) -> Result<Place, String> {
        let uri = url.parse::<Uri>().map_err(|e| format!("{url:?}: {e}"))?;
        let host = uri.host().unwrap_or_default();
        let host = host.trim_matches(['[', ']']).to_owned();
        let is_loopback =
            host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let is_encrypted = match uri.scheme_str() {
            Some("https") => true,
            Some("http") if is_loopback => false,
            _ => return Err(format!("{url:?} must use https, unless it is on loopback")),
        };
        Ok(Place {
            uri,
            host,
            is_encrypted,
        })
    }
}

/// Returns true if the URL is valid, and nobody on the network can forge the keys that come from it.
pub fn may_fetch_keys_from(url: &str) -> bool {
    Place::parse(url).is_ok_and(|place| !place.host.is_empty())
}

/// Returns the keys with which the issuer signs. The error is a reason for the log.
pub(super) async fn public_keys(env: &Env, issuer: &str) -> Result<Vec<PublicKey>, String> {
    let base = issuer.trim_end_matches('/');
    let described = Place::parse(&format!("{base}/.well-known/openid-configuration"))?;
    let configuration = get(env, &described).await?;
    let named = &configuration["issuer"];
    if named.as_str() != Some(issuer) {
        return Err(format!("its configuration names another issuer: {named}"));
    }
    let listed = configuration["jwks_uri"].as_str();
    let listed = Place::parse(listed.ok_or("its configuration has no jwks_uri")?)?;
    if described.is_encrypted && !listed.is_encrypted {
        return Err("its jwks_uri does not use https".to_owned());
    }
    let set = get(env, &listed).await?;
    let keys = set["keys"].as_array().ok_or("its key set has no keys")?;
    Ok(keys.iter().filter_map(public_key).take(KEYS_MAX).collect())
}

/// Returns `None` for keys that encrypt, that are not public, or that have an unknown type.
fn public_key(described: &Value) -> Option<PublicKey> {
    let jwk: Jwk = serde_json::from_value(described.clone()).ok()?;
    let key = DecodingKey::from_jwk(&jwk).ok()?;
    let signs = described["use"].as_str().is_none_or(|it| it == "sig");
    let is_public = key.family() != AlgorithmFamily::Hmac;
    let id = jwk.common.key_id;
    (signs && is_public).then_some(PublicKey { id, key })
}

/// Returns the JSON at a place. Redirections are not followed.
async fn get(env: &Env, place: &Place) -> Result<Value, String> {
    let port = place.uri.port_u16();
    let port = port.unwrap_or(if place.is_encrypted { 443 } else { 80 });
    let stream = TcpStream::connect((place.host.as_str(), port)).await;
    let stream = stream.map_err(reason)?;
    if !place.is_encrypted {
        return Box::pin(exchange(stream, &place.uri)).await;
    }
    let config = env.blocking(trusting_this_machine).await?;
    let name = ServerName::try_from(place.host.clone()).map_err(reason)?;
    let stream = Box::pin(TlsConnector::from(config).connect(name, stream)).await;
    Box::pin(exchange(Box::new(stream.map_err(reason)?), &place.uri)).await
}

/// Trusts the CAs of the operating system, or those in `SSL_CERT_FILE`.
fn trusting_this_machine() -> Result<Arc<ClientConfig>, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        return Err("this machine has no CA certificates; set SSL_CERT_FILE".to_owned());
    }
    let provider = crate::tls::provider();
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions();
    let builder = builder.map_err(reason)?.with_root_certificates(roots);
    Ok(Arc::new(builder.with_no_client_auth()))
}

async fn exchange<S>(stream: S, uri: &Uri) -> Result<Value, String>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let request = Request::get(uri.path_and_query().map_or("/", |it| it.as_str()))
        .header(HOST, uri.authority().map_or("", |it| it.as_str()))
        .header(ACCEPT, "application/json")
        .header(USER_AGENT, AGENT)
        .body(Empty::<Bytes>::new())
        .map_err(reason)?;
    let opened = hyper::client::conn::http1::handshake::<_, Empty<Bytes>>(TokioIo::new(stream));
    let (mut sender, connection) = opened.await.map_err(reason)?;
    let asked = async move {
        let response = sender.send_request(request).await.map_err(reason)?;
        if response.status() != StatusCode::OK {
            return Err(format!("{uri} answers {}", response.status()));
        }
        let body = Limited::new(response.into_body(), DOCUMENT_BYTES_MAX);
        let bytes = body.collect().await.map_err(reason)?.to_bytes();
        serde_json::from_slice::<Value>(&bytes).map_err(reason)
    };
    // The connection ends when `sender` is dropped.
    futures::future::join(asked, connection).await.0
}

fn reason(error: impl ToString) -> String {
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::Place;

    #[test]
    fn keys_come_over_https_or_from_loopback() {
        for url in [
            "https://id.example",
            "http://127.0.0.1:1/a",
            "http://[::1]:1",
            "http://localhost",
        ] {
            assert!(Place::parse(url).is_ok(), "{url}");
        }
        for url in [
            "http://id.example",
            "http://localhost@id.example",
            "ftp://localhost",
            "/a",
            "",
        ] {
            assert!(Place::parse(url).is_err(), "{url}");
        }
    }
}
