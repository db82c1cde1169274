//! Puts load on any server for S3 over plain HTTP, and prints one line of JSON: `s3-load HOST:PORT BUCKET WORKLOAD`.
//!
//! The key is in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Requests are signed, but their bodies are not hashed, and no
//! body is copied. So the client needs little of the CPU that it shares with the server.
use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use aws_lc_rs::{digest, hmac};
use bytes::Bytes;
use clap::{Parser, ValueEnum};
use dfs_env::given::text_variable;
use dfs_env::{Env, hex};
use dfs_load::drive::{Operation, closed, counted};
use dfs_load::report::Figure;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use socket2::{SockRef, Socket};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');
const SIGNED: &str = "host;x-amz-content-sha256;x-amz-date";
const UNSIGNED: &str = "UNSIGNED-PAYLOAD";
/// Each body begins at its own offset in random bytes, so that a server cannot store several of them once.
const OFFSETS: usize = 4 << 20;
/// Spreads the reads over all keys.
const LARGE_PRIME: u64 = 2_654_435_761;

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Workload {
    Put,
    Get,
    Delete,
    /// Lists the keys on one connection, and checks their order
    List,
}

#[derive(Parser)]
struct Args {
    /// HOST:PORT
    host: String,
    bucket: String,
    #[arg(value_enum)]
    workload: Workload,
    #[arg(long, default_value_t = 1)]
    connections: u64,
    /// Run for this time; default: one request for each key
    #[arg(long)]
    seconds: Option<f64>,
    /// The number of keys; a put that runs for a time makes as many as it can, and a listing ends after them
    #[arg(long, default_value_t = u64::MAX)]
    keys: u64,
    /// The number of the first key
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// The size of each object
    #[arg(long, default_value_t = 0)]
    bytes: usize,
    /// The beginning of all keys: letters, digits, dashes and slashes
    #[arg(long, default_value = "")]
    prefix: String,
    /// The keys in each directory; 0: all are in one
    #[arg(long, default_value_t = 0)]
    per_directory: u64,
}

struct Signer {
    credential: String,
    /// The key is valid only on this day.
    day: String,
    key: hmac::Key,
}

impl Signer {
    fn of_day(day: &str) -> Result<Signer> {
        let variable = |name: &str| text_variable(name).with_context(|| format!("set {name}"));
        let scope = format!("{day}/us-east-1/s3/aws4_request");
        let secret = format!("AWS4{}", variable("AWS_SECRET_ACCESS_KEY")?);
        let mut key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        for step in scope.split('/') {
            let next = hmac::sign(&key, step.as_bytes());
            key = hmac::Key::new(hmac::HMAC_SHA256, next.as_ref());
        }
        Ok(Signer {
            credential: format!("{}/{scope}", variable("AWS_ACCESS_KEY_ID")?),
            day: day.to_owned(),
            key,
        })
    }

    fn authorization(&self, now: &str, canonical: &str) -> String {
        let (credential, day) = (&self.credential, &self.day);
        let hash = hex::encode(digest::digest(&digest::SHA256, canonical.as_bytes()).as_ref());
        let text = format!("AWS4-HMAC-SHA256\n{now}\n{day}/us-east-1/s3/aws4_request\n{hash}");
        let signature = hex::encode(hmac::sign(&self.key, text.as_bytes()).as_ref());
        format!(
            "AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={SIGNED}, Signature={signature}"
        )
    }
}

/// The state of one worker.
#[derive(Default)]
struct Connection {
    /// `None` at first, and after a failure.
    sender: Option<SendRequest<Full<Bytes>>>,
    /// The socket of `sender`.
    socket: Option<Socket>,
    signer: Option<Signer>,
}

struct Load {
    env: Env,
    args: Args,
    random: Bytes,
    connections: Vec<Mutex<Connection>>,
}

/// A request before it is signed. Its query is encoded and sorted.
struct Asked {
    method: Method,
    key: String,
    query: String,
    body: Bytes,
}

impl Load {
    fn signed(&self, signer: &mut Option<Signer>, asked: Asked) -> Result<Request<Full<Bytes>>> {
        let now = UNIX_EPOCH + Duration::from_micros(self.env.wall_us());
        let now = humantime::format_rfc3339_seconds(now).to_string();
        let now = now.replace(['-', ':'], "");
        let of_today = match signer.take().filter(|it| now.starts_with(&it.day)) {
            Some(of_today) => of_today,
            None => Signer::of_day(&now[..8])?,
        };
        let Asked {
            method,
            key,
            query,
            body,
        } = asked;
        let (host, path) = (&self.args.host, format!("/{}/{key}", self.args.bucket));
        let canonical = format!(
            "{method}\n{path}\n{query}\nhost:{host}\nx-amz-content-sha256:{UNSIGNED}\nx-amz-date:{now}\n\n{SIGNED}\n{UNSIGNED}"
        );
        let authorization = signer.insert(of_today).authorization(&now, &canonical);
        let mark = if query.is_empty() { "" } else { "?" };
        let request = Request::builder()
            .method(method)
            .uri(format!("{path}{mark}{query}"))
            .header("host", host.as_str())
            .header("content-length", body.len())
            .header("x-amz-content-sha256", UNSIGNED)
            .header("x-amz-date", now)
            .header("authorization", authorization);
        Ok(request.body(Full::new(body))?)
    }

    async fn connect(&self, socket: &mut Option<Socket>) -> Result<SendRequest<Full<Bytes>>> {
        let stream = TcpStream::connect(self.args.host.as_str()).await?;
        stream.set_nodelay(true)?;
        *socket = Some(SockRef::from(&stream).try_clone()?);
        let (sender, connection) = http1::handshake::<_, Full<Bytes>>(TokioIo::new(stream)).await?;
        self.env.spawn("s3 connection", connection);
        Ok(sender)
    }

    /// Returns the parts of the answer's body.
    async fn send(&self, worker: u64, asked: Asked) -> Result<Vec<Bytes>> {
        let mut connection = self.connections[worker as usize].lock().await;
        let request = self.signed(&mut connection.signer, asked)?;
        // The server may have closed the connection after its last answer.
        let mut open = connection.sender.take();
        if let Some(sender) = &mut open
            && sender.ready().await.is_err()
        {
            open = None;
        }
        let mut sender = match open {
            Some(sender) => sender,
            None => Box::pin(self.connect(&mut connection.socket)).await?,
        };
        let (head, mut body) = sender.send_request(request).await?.into_parts();
        // A server without TCP_NODELAY holds a small body back until its head is acknowledged, which Linux delays by 40 ms.
        if let Some(socket) = &connection.socket {
            socket.set_tcp_quickack(true)?;
        }
        let mut parts: Vec<Bytes> = Vec::new();
        while let Some(frame) = body.frame().await {
            parts.extend(frame?.into_data().ok());
        }
        let status = head.status;
        ensure!(
            status.is_success(),
            "{status}: {}",
            String::from_utf8_lossy(&parts.concat())
        );
        connection.sender = Some(sender);
        Ok(parts)
    }

    async fn list(&self) -> Result<Value> {
        let escaped = |text: &str| utf8_percent_encode(text, ESCAPED).to_string();
        let (mut token, mut last, mut keys) = (String::new(), String::new(), 0u64);
        let (begun, mut pages_ms) = (self.env.now(), Vec::new());
        loop {
            let asked = Asked {
                method: Method::GET,
                key: String::new(),
                query: format!("{token}list-type=2&prefix={}", escaped(&self.args.prefix)),
                body: Bytes::new(),
            };
            let sent = self.env.now();
            let page = String::from_utf8(Box::pin(self.send(0, asked)).await?.concat())?;
            pages_ms.push((self.env.now() - sent).as_secs_f64() * 1e3);
            for key in elements(&page, "<Key>") {
                ensure!(last.as_str() < key, "{key} is listed after {last}");
                key.clone_into(&mut last);
                keys += 1;
            }
            match elements(&page, "<NextContinuationToken>").first() {
                Some(next) if keys < self.args.keys => {
                    token = format!("continuation-token={}&", escaped(next));
                }
                _ => break,
            }
        }
        let seconds = (self.env.now() - begun).as_secs_f64();
        Ok(json!({
            "operations": keys, "seconds": seconds, "per_second": keys as f64 / seconds, "errors": 0,
            "first_page_ms": pages_ms[0], "slowest_page_ms": pages_ms.iter().copied().fold(0.0, f64::max),
        }))
    }
}

fn elements<'a>(xml: &'a str, tag: &str) -> Vec<&'a str> {
    let rests = xml.split(tag).skip(1);
    rests.filter_map(|rest| rest.split('<').next()).collect()
}

#[async_trait]
impl Operation for Load {
    async fn once(&self, worker: u64, n: u64) -> Result<()> {
        let args = &self.args;
        let offset = (args.first + n) as usize % OFFSETS;
        let (method, n, body) = match args.workload {
            Workload::Put => (
                Method::PUT,
                n,
                self.random.slice(offset..offset + args.bytes),
            ),
            Workload::Delete => (Method::DELETE, n, Bytes::new()),
            _ => (
                Method::GET,
                n.wrapping_mul(LARGE_PRIME) % args.keys,
                Bytes::new(),
            ),
        };
        let (prefix, number) = (&args.prefix, args.first + n);
        let key = match number.checked_div(args.per_directory) {
            Some(directory) => format!("{prefix}{directory:09}/{number:09}"),
            None => format!("{prefix}{number:09}"),
        };
        let query = String::new();
        let parts = Box::pin(self.send(
            worker,
            Asked {
                method,
                key,
                query,
                body,
            },
        ))
        .await?;
        let bytes: usize = parts.iter().map(Bytes::len).sum();
        let is_whole = args.workload != Workload::Get || bytes == args.bytes;
        ensure!(is_whole, "object {number} has {bytes} bytes");
        Ok(())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let (args, env) = (Args::parse(), Env::real());
    let Args {
        workload,
        connections,
        seconds,
        keys,
        bytes,
        ..
    } = args;
    ensure!(
        connections > 0 && keys > 0,
        "--connections and --keys must be positive"
    );
    let is_open = workload == Workload::List || (workload == Workload::Put && seconds.is_some());
    ensure!(is_open || keys != u64::MAX, "give the number of --keys");
    let mut random = Vec::new();
    while workload == Workload::Put && random.len() < OFFSETS + bytes {
        random.extend(env.random_u64().to_le_bytes());
    }
    let load = Arc::new(Load {
        env: env.clone(),
        args,
        random: random.into(),
        connections: (0..connections).map(|_| Mutex::default()).collect(),
    });
    let measured = match (workload, seconds) {
        (Workload::List, _) => {
            println!("{}", Box::pin(load.list()).await?);
            return Ok(());
        }
        (_, Some(seconds)) => {
            closed(&env, load, connections, Duration::from_secs_f64(seconds)).await?
        }
        (_, None) => counted(&env, load, connections, keys).await?,
    };
    let name = format!("{workload:?}");
    let figure = Figure::of(&name, "closed", connections, &measured, Some(bytes as u64));
    println!("{}", serde_json::to_string(&figure)?);
    ensure!(figure.errors == 0, "{:?}", figure.first_error);
    Ok(())
}
