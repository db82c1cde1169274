//! A small client of S3 that sends exactly what a test tells it to, and starts gateways.
use crate::nodes::Serving;
use crate::system::System;
use aws_lc_rs::{digest, hmac};
use dfs_env::hex;
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

pub(crate) const UNSIGNED_CHUNKS: &str = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";

/// A gateway with a key for it.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) endpoint: String,
    pub(crate) key: String,
    pub(crate) secret: String,
}

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    head: String,
    pub(crate) body: Vec<u8>,
}

impl Answer {
    pub(crate) fn header(&self, name: &str) -> &str {
        let mut lines = self.head.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        value.unwrap_or_default()
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Returns the texts of all XML elements with this name.
    pub(crate) fn all(&self, name: &str) -> Vec<String> {
        let (text, begin, end) = (self.text(), format!("<{name}>"), format!("</{name}>"));
        let elements = text.split(&begin).skip(1);
        elements
            .filter_map(|rest| Some(rest.split_once(&end)?.0.to_owned()))
            .collect()
    }

    /// Returns the status and the code of an error.
    pub(crate) fn error(&self) -> String {
        format!("{} {}", self.status, self.all("Code").concat())
    }
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, bytes).as_ref())
}

/// Starts `dfsctl gateway s3` on a free port, and returns what it has printed.
pub(crate) fn gateway(
    system: &System,
    more: &[&str],
    variables: &[(&str, &str)],
) -> (Serving, Value) {
    let mut command = system.command("gateway s3 --listen 127.0.0.1:0 -o jsonl".split(' '));
    command
        .args(more)
        .envs(variables.iter().copied())
        .stdout(Stdio::piped());
    let mut serving = Serving(command.spawn().expect("it runs"));
    let (out, mut line) = (
        serving.0.stdout.as_mut().expect("it is piped"),
        String::new(),
    );
    BufReader::new(out).read_line(&mut line).expect("it prints");
    (serving, serde_json::from_str(&line).expect("it is ready"))
}

/// Sends a request to a URL of a gateway, without signing it.
pub(crate) fn send(method: &str, url: &str, headers: &[(&str, &str)], body: &[u8]) -> Answer {
    receive(begin(method, url, headers, body))
}

fn begin(method: &str, url: &str, headers: &[(&str, &str)], body: &[u8]) -> TcpStream {
    let rest = url.strip_prefix("http://").expect("a URL");
    let (host, target) = rest.split_at(rest.find('/').expect("a path"));
    let mut request = format!("{method} {target} HTTP/1.1\r\nhost: {host}\r\n");
    if headers.iter().all(|it| it.0 != "connection") {
        request += "connection: close\r\n";
    }
    let length = body.len().to_string();
    let own_length = headers
        .iter()
        .all(|it| it.0 != "content-length")
        .then_some(("content-length", length.as_str()));
    for (name, value) in headers.iter().copied().chain(own_length) {
        request += &format!("{name}: {value}\r\n");
    }
    let mut stream = TcpStream::connect(host).expect("the gateway listens");
    stream
        .set_read_timeout(Some(Duration::from_secs(60)))
        .expect("a socket");
    stream
        .write_all(&[request.as_bytes(), b"\r\n", body].concat())
        .expect("sent");
    if own_length.is_none() {
        stream
            .shutdown(std::net::Shutdown::Write)
            .expect("a socket");
    }
    stream
}

fn receive(mut stream: TcpStream) -> Answer {
    let mut all = Vec::new();
    stream.read_to_end(&mut all).expect("answered");
    let end = all
        .windows(4)
        .position(|it| it == b"\r\n\r\n")
        .unwrap_or(all.len());
    let head = String::from_utf8_lossy(&all[..end]).into_owned();
    Answer {
        status: head.get(9..12).and_then(|it| it.parse().ok()).unwrap_or(0),
        head,
        body: all.get(end + 4..).unwrap_or_default().to_vec(),
    }
}

impl Client {
    /// Takes the gateway and the key from the JSON of a command.
    pub(crate) fn of(gateway: &Value, key: &Value) -> Client {
        let text = |value: &Value| value.as_str().expect("a text").to_owned();
        Client {
            endpoint: text(&gateway["endpoint"]),
            key: text(&key["access_key"]),
            secret: text(&key["secret_key"]),
        }
    }

    /// Starts a development system, and returns the client of its gateway.
    pub(crate) fn up() -> (System, Client) {
        let system = System::new();
        let printed = system.ok("dev up --port 0 -o json".split(' '));
        let printed: Value = serde_json::from_str(&printed).expect("JSON");
        let client = Client::of(&printed["s3"], &printed["s3"]);
        (system, client)
    }

    /// Returns the time of a signature, and its credential.
    pub(crate) fn credential(&self) -> (String, String) {
        let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
        let now = now.replace(['-', ':'], "");
        let credential = format!("{}/{}/us-east-1/s3/aws4_request", self.key, &now[..8]);
        (now, credential)
    }

    pub(crate) fn signature(&self, credential: &str, text: &str) -> String {
        let mut key = format!("AWS4{}", self.secret).into_bytes();
        for step in credential.split('/').skip(1).chain([text]) {
            let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), step.as_bytes());
            key = signature.as_ref().to_vec();
        }
        hex::encode(&key)
    }

    /// Returns the signature of a request in its canonical form.
    fn sign(&self, now: &str, credential: &str, request: &str) -> String {
        let (scope, hash) = (
            &credential[self.key.len() + 1..],
            sha256(request.as_bytes()),
        );
        self.signature(
            credential,
            &format!("AWS4-HMAC-SHA256\n{now}\n{scope}\n{hash}"),
        )
    }

    /// `line` is the method and the target, which is encoded and has its parameters in order.
    pub(crate) fn with(&self, line: &str, more: &[(&str, &str)], body: impl AsRef<[u8]>) -> Answer {
        receive(self.begin(line, more, body))
    }

    /// Sends a request, and does not wait for its answer.
    pub(crate) fn begin(
        &self,
        line: &str,
        more: &[(&str, &str)],
        body: impl AsRef<[u8]>,
    ) -> TcpStream {
        let signed = self.signed(line, more, body.as_ref());
        self.begin_signed(line, &signed, body.as_ref())
    }

    /// Sends a request with headers from [`Client::signed`], which a test may have changed.
    pub(crate) fn send_signed(
        &self,
        line: &str,
        signed: &[(String, String)],
        body: &[u8],
    ) -> Answer {
        receive(self.begin_signed(line, signed, body))
    }

    fn begin_signed(&self, line: &str, signed: &[(String, String)], body: &[u8]) -> TcpStream {
        let (method, target) = line.split_once(' ').expect("a method");
        let headers = Vec::from_iter(signed.iter().map(|it| (it.0.as_str(), it.1.as_str())));
        begin(
            method,
            &format!("{}{target}", self.endpoint),
            &headers,
            body,
        )
    }

    /// Returns the headers of a signed request, without `host`. The last one is `authorization`.
    pub(crate) fn signed(
        &self,
        line: &str,
        more: &[(&str, &str)],
        body: &[u8],
    ) -> Vec<(String, String)> {
        let (method, target) = line.split_once(' ').expect("a method");
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let ((now, credential), hash) = (self.credential(), sha256(body));
        let hash = more
            .iter()
            .find(|it| it.0 == "x-amz-content-sha256")
            .map_or(hash.as_str(), |it| it.1);
        let mut headers = [
            more,
            &[("x-amz-content-sha256", hash), ("x-amz-date", now.as_str())],
        ]
        .concat();
        headers.push(("host", &self.endpoint["http://".len()..]));
        headers.sort_unstable();
        headers.dedup();
        let names = headers.iter().map(|it| it.0).collect::<Vec<_>>().join(";");
        let lines: Vec<_> = headers
            .iter()
            .map(|(name, value)| format!("{name}:{value}\n"))
            .collect();
        let request = format!(
            "{method}\n{path}\n{query}\n{}\n{names}\n{hash}",
            lines.concat()
        );
        let signature = self.sign(&now, &credential, &request);
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={signature}"
        );
        headers.retain(|it| it.0 != "host");
        headers.push(("authorization", &authorization));
        Vec::from_iter(headers.iter().map(|it| (it.0.to_owned(), it.1.to_owned())))
    }

    /// Returns a signed URL. `more` has encoded parameters in lower case, and in order.
    pub(crate) fn link(&self, method: &str, path: &str, more: &str) -> String {
        let (now, credential) = self.credential();
        let query = format!(
            "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={}&X-Amz-Date={now}&X-Amz-Expires=600&\
             X-Amz-SignedHeaders=host&{more}",
            credential.replace('/', "%2F")
        );
        let host = &self.endpoint["http://".len()..];
        let request = format!("{method}\n{path}\n{query}\nhost:{host}\n\nhost\nUNSIGNED-PAYLOAD");
        let signature = self.sign(&now, &credential, &request);
        format!(
            "{}{path}?{query}&X-Amz-Signature={signature}",
            self.endpoint
        )
    }

    pub(crate) fn ask(&self, line: &str) -> Answer {
        self.with(line, &[], "")
    }

    /// Sends a request that must succeed.
    pub(crate) fn ok(&self, line: &str, body: &str) -> Answer {
        let answer = self.with(line, &[], body);
        assert_eq!(answer.status / 100, 2, "{line}: {}", answer.text());
        answer
    }
}
