//! Publishes events to NATS JetStream.
//!
//! Each message waits for the acknowledgement of the one before it. Otherwise a stream could refuse one message and
//! store the next, and the repeated one would be out of order (BRIDGES-B2).
use crate::relay::{self, Message, Receiver, Source};
use crate::secret;
use async_nats::jetstream::context::{PublishError, PublishErrorKind};
use async_nats::jetstream::{self, Context, ErrorCode};
use async_nats::{ConnectOptions, Event, HeaderMap, ServerAddr};
use dfs_cli::options::local_path;
use dfs_cli::{Call, Failure, Outcome};
use dfs_env::Env;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const SECRET_VARIABLE: &str = "DFSCTL_NATS_SECRET";

#[derive(clap::Args, Debug)]
pub struct Args {
    /// The server: nats://HOST:PORT, or tls://HOST:PORT to require TLS; separate those of a cluster with commas
    url: String,
    /// Publish to this subject; a stream must already store it
    #[arg(long, value_parser = parse_subject)]
    subject: String,
    #[command(flatten)]
    source: Source,
    /// Sign in to NATS as this user; the secret is then the password
    #[arg(long, value_name = "NAME")]
    nats_user: Option<String>,
    /// Read the token or the password from this file; default: the variable DFSCTL_NATS_SECRET, if it is set
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    secret_file: Option<PathBuf>,
    /// Require TLS, and trust the certificates in this PEM file instead of those of the system
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    ca_file: Option<PathBuf>,
    /// Require TLS, and show the certificate in this PEM file to the server
    #[arg(long, value_name = "FILE", value_parser = local_path(), requires = "key_file")]
    cert_file: Option<PathBuf>,
    /// The private key of that certificate
    #[arg(long, value_name = "FILE", value_parser = local_path(), requires = "cert_file")]
    key_file: Option<PathBuf>,
}

struct Nats<'a> {
    env: Env,
    args: &'a Args,
    servers: Vec<ServerAddr>,
    secret: Option<String>,
    timeout: Duration,
    /// `None` at first, and after a failure.
    connected: Option<Context>,
    /// The first error that the server has sent on this connection. A missing permission fails no call.
    server_error: Arc<OnceLock<String>>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let servers = args.url.split(',').map(parse_server);
    let servers = servers.collect::<Outcome<Vec<_>>>()?;
    let secret = secret::read(call, args.secret_file.as_deref(), SECRET_VARIABLE)?;
    if args.nats_user.is_some() && secret.is_none() {
        let advice = format!("Give --secret-file, or set {SECRET_VARIABLE}");
        return Err(refused("--nats-user needs a password", &advice));
    }
    // They are read again for each connection, so that they can be renewed.
    let files = [&args.ca_file, &args.cert_file, &args.key_file];
    for file in files.into_iter().flatten() {
        check_pem(call, file)?;
    }
    let nats = Nats {
        env: call.env.clone(),
        args: &args,
        servers,
        secret,
        timeout: call.options.timeout(),
        connected: None,
        server_error: Arc::default(),
    };
    Box::pin(relay::run(call, &args.source, nats)).await
}

/// The client of NATS reads the file itself, and skips a part that follows a byte order mark or is in UTF-16.
fn check_pem(call: &Call, file: &Path) -> Outcome {
    let parts = |text: &[u8]| {
        let lines = text.split(|byte| b"\r\n".contains(byte));
        lines
            .filter(|line| line.starts_with(b"-----BEGIN "))
            .count()
    };
    let meant = parts(&secret::read_file(file)?);
    if std::fs::read(file).is_ok_and(|stored| parts(&stored) < meant) {
        call.messages.warning(&format!(
            "warning: {} is not read completely because of its encoding\n  do: save it as UTF-8 without a byte order mark",
            file.display()
        ));
    }
    Ok(())
}

fn refused(why: &str, advice: &str) -> Failure {
    Failure::usage("cannot use the NATS server", why, advice)
}

/// Does not repeat the URL in errors (BRIDGES-B3).
fn parse_server(text: &str) -> Outcome<ServerAddr> {
    if text.contains('@') {
        let why = "its URL has credentials, which other users of this machine can see";
        return Err(refused(why, "Use --nats-user and --secret-file instead"));
    }
    let server = text.parse::<ServerAddr>().ok();
    let server = server.filter(|it| !it.is_websocket() && !it.host().is_empty());
    let advice = "Write nats://HOST:PORT or tls://HOST:PORT";
    server.ok_or_else(|| refused("its URL is invalid", advice))
}

fn parse_subject(text: &str) -> Result<String, String> {
    let is_odd = |c: char| c.is_whitespace() || c.is_control() || matches!(c, '*' | '>');
    if text.contains(is_odd) || text.split('.').any(str::is_empty) {
        return Err("write names with dots between them, without spaces and wildcards".into());
    }
    Ok(text.to_owned())
}

impl Nats<'_> {
    fn options(&self) -> ConnectOptions {
        // The client of NATS needs a default, because the program has two providers. An earlier one stays.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let args = self.args;
        let has_files = args.ca_file.is_some() || args.cert_file.is_some();
        let server_error = self.server_error.clone();
        let note = move |event| {
            if let Event::ServerError(error) = event {
                server_error.get_or_init(|| error.to_string());
            }
            std::future::ready(())
        };
        // The relay connects again. Only the servers that the user has named get the credentials.
        let mut options = ConnectOptions::new()
            .name(format!("dfsctl {}", args.source.consumer))
            .max_reconnects(self.servers.len())
            .ignore_discovered_servers()
            .event_callback(note)
            .require_tls(has_files || self.servers.iter().any(ServerAddr::tls_required));
        if let Some(file) = &args.ca_file {
            options = options.add_root_certificates(file.clone());
        }
        if let (Some(cert), Some(key)) = (&args.cert_file, &args.key_file) {
            options = options.add_client_certificate(cert.clone(), key.clone());
        }
        match (args.nats_user.clone(), self.secret.clone()) {
            (Some(user), Some(password)) => options.user_and_password(user, password),
            (None, Some(token)) => options.token(token),
            (_, None) => options,
        }
    }

    /// Returns the connection after the stream has stored the message.
    async fn publish(&self, open: Option<Context>, message: &Message) -> Result<Context, String> {
        let context = match open {
            Some(context) => context,
            None => {
                let client = Box::pin(self.options().connect(self.servers.clone())).await;
                let mut context = jetstream::new(client.map_err(|error| error.to_string())?);
                context.set_timeout(self.timeout);
                context
            }
        };
        // A stream drops repeated ids on all its subjects. With the name, it keeps the events of each consumer.
        let id = format!("{}/{}", self.args.source.consumer, message.id);
        let mut headers = HeaderMap::new();
        headers.insert("Nats-Msg-Id", id);
        let subject = self.args.subject.clone();
        let sent = context.publish_with_headers(subject, headers, message.json.clone());
        let explain = |error| self.explain(&error, message);
        sent.await.map_err(explain)?.await.map_err(explain)?;
        Ok(context)
    }

    /// Adds advice if the message is too large, because no later one can be sent then.
    fn explain(&self, error: &PublishError, message: &Message) -> String {
        let cause = error.source().and_then(|it| it.downcast_ref());
        if error.kind() != PublishErrorKind::MaxPayloadExceeded
            && cause.map(jetstream::Error::error_code)
                != Some(ErrorCode::STREAM_MESSAGE_EXCEEDS_MAXIMUM)
        {
            return error.to_string();
        }
        let (lsn, bytes, consumer) = (message.lsn, message.json.len(), &self.args.source.consumer);
        format!(
            "an event of lsn {lsn} has {bytes} bytes: {error}. Raise max_payload of the server, and max_msg_size of the stream. \
             To give up all waiting events of that LSN instead, stop the bridge, and run: dfsctl feed consumer seek {consumer} --from {}",
            lsn + 1
        )
    }
}

impl Receiver for Nats<'_> {
    fn shown(&self) -> String {
        let shown = |it: &ServerAddr| format!("{}://{}:{}", it.scheme(), it.host(), it.port());
        self.servers.iter().map(shown).collect::<Vec<_>>().join(",")
    }

    async fn deliver(&mut self, messages: &[Message]) -> Result<usize, String> {
        let open = self.connected.take();
        if open.is_none() {
            self.server_error = Arc::default();
        }
        let published = Box::pin(self.publish(open, &messages[0]));
        let in_time = self.env.timeout(self.timeout, published).await;
        let stored = in_time.unwrap_or_else(|_| Err("it did not answer in time".to_owned()));
        self.connected = Some(stored.map_err(|why| match self.server_error.get() {
            Some(error) => format!("{why}; the server has reported: {error}"),
            None => why,
        })?);
        Ok(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bad_servers_and_subjects_are_refused() {
        for url in [
            "nats://u:hidden@h",
            "hidden@h",
            "ws://hidden",
            "http://hidden",
            "",
        ] {
            let said = parse_server(url).unwrap_err().lines("");
            assert!(!said.contains("hidden"), "{said}");
        }
        assert!(parse_server("tls://h:1").unwrap().tls_required());
        for subject in ["", "a..b", "a b", "a.*", "a.>", "a\r\nPUB"] {
            assert!(parse_subject(subject).is_err(), "{subject}");
        }
        assert!(parse_subject("dfs.demo").is_ok());
    }
}
