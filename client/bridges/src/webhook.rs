//! Posts batches of events to a URL, and signs them.
use crate::relay::{self, Message, Receiver, Source};
use crate::secret;
use aws_lc_rs::hmac;
use dfs_cli::options::local_path;
use dfs_cli::{Call, Failure, Outcome};
use dfs_env::{Env, hex};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, Url};
use std::error::Error;
use std::path::{Path, PathBuf};

#[derive(clap::Args, Debug)]
pub struct Args {
    /// The receiver: http://… or https://…
    url: String,
    #[command(flatten)]
    source: Source,
    /// Sign each request with the secret in this file; default: the variable DFSCTL_WEBHOOK_SECRET, if it is set
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    secret_file: Option<PathBuf>,
    /// Trust the certificates in this PEM file instead of those of the system
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    ca_file: Option<PathBuf>,
}

struct Webhook {
    env: Env,
    client: Client,
    url: Url,
    key: Option<hmac::Key>,
    sends_singly: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let url = parse_url(&args.url)?;
    let secret = secret::read(call, args.secret_file.as_deref(), "DFSCTL_WEBHOOK_SECRET")?;
    let mut builder = Client::builder()
        .redirect(Policy::none())
        .timeout(call.options.timeout())
        .user_agent("dfsctl");
    match (url.scheme(), &args.ca_file) {
        ("https", Some(file)) => builder = builder.tls_certs_only(certificates(file)?),
        ("https", None) => {}
        (_, Some(_)) => return Err(refused("--ca-file needs TLS", "Use an https:// URL")),
        // Without TLS, the machine need not have any certificates.
        (_, None) => builder = builder.tls_certs_only(Vec::new()),
    }
    let advice = "Give --ca-file with the certificate of the receiver's CA";
    let client = builder.build();
    let webhook = Webhook {
        env: call.env.clone(),
        client: client.map_err(|error| refused(reason(error), advice))?,
        url,
        key: secret.map(|secret| hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes())),
        sends_singly: false,
    };
    Box::pin(relay::run(call, &args.source, webhook)).await
}

fn refused(why: impl Into<String>, advice: &str) -> Failure {
    Failure::usage("cannot use the webhook", why, advice)
}

/// Does not repeat the URL in errors (BRIDGES-B3).
fn parse_url(text: &str) -> Outcome<Url> {
    let advice = "Write a URL such as https://example.org/dfs";
    let url = Url::parse(text);
    let url = url.map_err(|error| refused(format!("its URL is invalid: {error}"), advice))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(refused("its URL is neither http:// nor https://", advice));
    }
    if !url.username().is_empty() || url.password().is_some() {
        let why = "its URL has credentials, which other users of this machine can see";
        return Err(refused(why, "Sign the requests with --secret-file instead"));
    }
    Ok(url)
}

fn certificates(file: &Path) -> Outcome<Vec<Certificate>> {
    let all = Certificate::from_pem_bundle(&secret::read_file(file)?).unwrap_or_default();
    if all.is_empty() {
        let why = format!("{} has no certificate", file.display());
        return Err(refused(why, "Give --ca-file a file in the PEM format"));
    }
    Ok(all)
}

/// Returns the first cause of an error, which has no URL.
fn reason(error: reqwest::Error) -> String {
    let error = error.without_url();
    let mut cause: &dyn Error = &error;
    while let Some(earlier) = cause.source() {
        cause = earlier;
    }
    cause.to_string()
}

/// The time is signed too, so that a receiver can refuse a request that somebody has recorded.
fn signature(key: &hmac::Key, seconds: u64, body: &[u8]) -> String {
    let mut context = hmac::Context::with_key(key);
    context.update(format!("{seconds}.").as_bytes());
    context.update(body);
    format!("sha256={}", hex::encode(context.sign().as_ref()))
}

impl Receiver for Webhook {
    fn shown(&self) -> String {
        self.url.origin().ascii_serialization()
    }

    fn send_singly(&mut self) {
        self.sends_singly = true;
    }

    async fn deliver(&mut self, messages: &[Message]) -> Result<usize, String> {
        let (messages, kind) = match self.sends_singly {
            true => (&messages[..1], "application/json"),
            false => (messages, "application/x-ndjson"),
        };
        let mut body = Vec::new();
        for message in messages {
            body.extend_from_slice(&message.json);
            body.push(b'\n');
        }
        let request = self.client.post(self.url.clone());
        let mut request = request.header("Content-Type", kind);
        if let Some(key) = &self.key {
            let seconds = self.env.wall_us() / 1_000_000;
            request = request
                .header("Dfs-Timestamp", seconds.to_string())
                .header("Dfs-Signature", signature(key, seconds, &body));
        }
        let status = request.body(body).send().await.map_err(reason)?.status();
        match status.as_u16() {
            200..=299 => Ok(messages.len()),
            300..=399 => Err(format!("status {status}, and redirects are not followed")),
            _ => Err(format!("status {status}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signature_is_that_of_other_libraries() {
        let key = hmac::Key::new(hmac::HMAC_SHA256, b"secret");
        let expected = "sha256=092be07b9116eb5f205be97cee0dcb2e923b9818187ecd3c1980e573412377c0";
        assert_eq!(signature(&key, 1_767_225_600, b"{}\n"), expected);
    }

    #[test]
    fn a_bad_url_is_refused_without_being_repeated() {
        for url in [
            "hidden",
            "ftp://h/hidden",
            "http://u:hidden@h/",
            "http://h:hidden",
        ] {
            let said = parse_url(url).unwrap_err().lines("");
            assert!(!said.contains("hidden"), "{said}");
        }
    }
}
