//! Tests a `put` into a cluster of four processes with one unit behind a slow connection. A collector gets it as one
//! trace, `why` finds the slow part, and the logs name the request.
use crate::nodes::free_address;
use crate::seeing::interrupted;
use crate::system::System;
use dfs_env::{Env, hex};
use dfs_load::collector::collect;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Text;
use opentelemetry_proto::tonic::trace::v1::Span;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::File;
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

const DELAY: Duration = Duration::from_millis(200);
/// The longest wait. Everything that the test waits for comes within seconds, or never.
const PATIENCE: Duration = Duration::from_secs(60);

/// A running `dfsctl serve`, which is killed at the end of the test.
struct Serving(Child);

impl Drop for Serving {
    fn drop(&mut self) {
        let _ = self.0.kill(); // the process may already have ended
        let _ = self.0.wait();
    }
}

/// All spans that were received.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<Span>>>);

impl Collector {
    async fn start(&self, env: &Env) -> String {
        let spans = self.0.clone();
        let take = move |more| spans.lock().expect("whole").extend(more);
        collect(env, take).await.expect("a port")
    }

    fn of(&self, request_id: &str) -> Vec<Span> {
        let spans = self.0.lock().expect("whole");
        let mine = spans
            .iter()
            .filter(|span| hex::encode(&span.trace_id) == request_id);
        mine.cloned().collect()
    }
}

fn role(span: &Span) -> String {
    let role = span.attributes.iter().find(|field| field.key == "dfs.role");
    let value = role.and_then(|role| role.value.as_ref()?.value.as_ref());
    match value {
        Some(Text::StringValue(role)) => role.clone(),
        _ => String::new(),
    }
}

/// Returns whether every parent exists, and exactly one span has none.
fn is_one_tree(spans: &[Span]) -> bool {
    let ids: BTreeSet<&[u8]> = spans.iter().map(|span| span.span_id.as_slice()).collect();
    let is_root = |span: &&Span| span.parent_span_id.is_empty();
    let resolves = |span: &Span| is_root(&span) || ids.contains(span.parent_span_id.as_slice());
    spans.iter().all(resolves) && spans.iter().filter(is_root).count() == 1
}

/// Delays all bytes to `to` by the same time.
async fn slow_line(env: &Env, to: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let inner = env.clone();
    env.spawn("slow line", async move {
        while let Ok((from, _)) = listener.accept().await {
            let Ok(onward) = TcpStream::connect(&to).await else {
                continue;
            };
            let ((mut from_in, mut from_out), (mut on_in, mut on_out)) =
                (from.into_split(), onward.into_split());
            let (late, mut due) = mpsc::channel(1024); // the chunks of one delay
            let env = inner.clone();
            inner.spawn("in", async move {
                let mut bytes = vec![0; 64 << 10];
                while let Ok(read @ 1..) = from_in.read(&mut bytes).await {
                    let chunk = (env.now() + DELAY, bytes[..read].to_vec());
                    if late.send(chunk).await.is_err() {
                        return;
                    }
                }
            });
            let env = inner.clone();
            inner.spawn("late", async move {
                while let Some((at, bytes)) = due.recv().await {
                    env.sleep(at.saturating_duration_since(env.now())).await;
                    if on_out.write_all(&bytes).await.is_err() {
                        return;
                    }
                }
            });
            inner.spawn("out", async move {
                let _ended = tokio::io::copy(&mut on_in, &mut from_out).await;
            });
        }
    });
    address
}

/// Starts a process of the cluster. Its log is in NAME.log.
fn serve(system: &System, name: &str, keys: &str) -> Serving {
    let dir = system.path(name);
    let config = system.write(&format!("{name}.toml"), format!("dir = {dir:?}\n{keys}"));
    let said = File::create(system.path(&format!("{name}.log"))).expect("a file");
    let mut command = system.command(["serve", "--config"]);
    command.arg(config).env("DFSCTL_LOG", "info");
    command.stdout(Stdio::null()).stderr(said);
    Serving(command.spawn().expect("it runs"))
}

async fn until<T>(env: &Env, what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = env.now() + PATIENCE;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(env.now() < deadline, "{what} never came");
        env.sleep(Duration::from_millis(50)).await;
    }
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|e| panic!("{e}: {text}"))
}

/// Returns the unit at this address, once three units are live.
fn unit_at(system: &System, address: &str) -> Option<String> {
    let listed = system.run(["node", "list", "-o", "json"]);
    let listed = String::from_utf8(listed.stdout)
        .ok()
        .filter(|text| !text.is_empty())?;
    let listed = json(&listed);
    let rows = listed["items"].as_array()?.iter();
    let is_unit = |row: &&Value| {
        row["name"]
            .as_str()
            .is_some_and(|name| name.starts_with("unit/"))
    };
    let live: Vec<&Value> = rows
        .filter(is_unit)
        .filter(|row| row["live"] == true)
        .collect();
    let here = live.iter().find(|row| row["address"] == address)?;
    let name = here["name"].as_str()?.strip_prefix("unit/")?.to_owned();
    (live.len() == 3).then_some(name)
}

struct Cluster {
    system: System,
    collector: Collector,
    endpoint: String,
    /// The unit behind the slow connection.
    slow: String,
    _serving: Vec<Serving>,
}

async fn cluster(env: &Env) -> Cluster {
    let (system, collector) = (System::new(), Collector::default());
    let endpoint = collector.start(env).await;
    let (first, second, third) = (free_address(), free_address(), free_address());
    let line = slow_line(env, third.clone()).await;
    let everywhere = format!("sequencers = [{first:?}]\ntraces = {endpoint:?}");
    let made =
        "[cluster]\nlog_replicas = 3\nlog_write_quorum = 2\nfile_copies = 3\nshard_replicas = 1";
    let processes = [
        (
            "first",
            format!("listen = {first:?}\n{everywhere}\n{made}\n"),
        ),
        (
            "second",
            format!("listen = {second:?}\nroles = [\"unit\"]\n{everywhere}\n"),
        ),
        (
            "third",
            format!("listen = {third:?}\nadvertise = {line:?}\nroles = [\"unit\"]\n{everywhere}\n"),
        ),
    ];
    let serving = processes.map(|(name, keys)| serve(&system, name, &keys));
    until(env, "the cluster", || {
        let connected = system.run(["connect", &first, "--timeout", "2s"]);
        (connected.code == 0).then_some(())
    })
    .await;
    let slow = until(env, "three units", || unit_at(&system, &line)).await;
    Cluster {
        system,
        collector,
        endpoint,
        slow,
        _serving: serving.into(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_put_is_one_trace_and_why_finds_the_slow_unit() {
    let env = Env::real().group("test");
    let cluster = cluster(&env).await;
    let system = &cluster.system;
    let file = system.write("file", vec![7; 100 << 10]);
    let mut put = system.command(["put", "-o", "json"]);
    put.arg(file)
        .arg("/file")
        .env("DFSCTL_TRACES", &cluster.endpoint);
    let put = crate::system::Ended::of(put.output().expect("it runs"));
    assert_eq!(put.code, 0, "{}", put.stderr);
    let put = json(&String::from_utf8(put.stdout).expect("text"));
    let id = put["request_id"].as_str().expect("it has one");
    assert_eq!(id.len(), 32, "a W3C trace id");
    let spans = until(&env, "one whole trace", || {
        let spans = cluster.collector.of(id);
        let roles: BTreeSet<String> = spans.iter().map(role).collect();
        let all = ["cli", "client", "log unit", "materializer", "sequencer"];
        let whole = all.iter().all(|role| roles.contains(*role)) && is_one_tree(&spans);
        whole.then_some(spans)
    })
    .await;
    let root = spans.iter().find(|span| span.parent_span_id.is_empty());
    assert_eq!(root.map(|root| root.name.as_str()), Some("cli.command"));
    assert_why(system, id, &cluster.slow);
    assert_logged(system);
}

fn assert_why(system: &System, id: &str, slow: &str) {
    let why = system.ok(["why", id]);
    let line = why.lines().next().expect("a verdict");
    let found = format!("slowest: extents.store on unit {slow} (");
    assert!(line.starts_with(&found), "{why}");
    let printed = json(&system.ok(["why", id, "-o", "json"]));
    let steps = printed["spans"].as_array().expect("a list");
    let own = steps
        .iter()
        .map(|step| step["own_us"].as_u64().expect("µs"));
    let longest = own.max().expect("one");
    assert!(u128::from(longest) >= DELAY.as_micros(), "{why}");
    let put = printed["request_id"].as_str().expect("its own");
    assert_ne!(put, id);
    let stat = json(&system.ok(["stat", "/file", "-o", "json"]));
    let lsn = stat["version"]
        .as_u64()
        .or_else(|| stat["lsn"].as_u64())
        .expect("one");
    let printed = system.ok(["why", &lsn.to_string()]);
    assert!(
        printed.contains(&format!("lsn {lsn} exists")) && printed.contains("stripe"),
        "{printed}"
    );
    let printed = system.ok(["why", &(lsn + 1_000_000).to_string()]);
    assert!(printed.contains("does not exist yet"), "{printed}");
    let printed = system.ok(["why", "/file"]);
    assert!(printed.starts_with("/file: no problem found"), "{printed}");
    assert!(
        printed.contains("primary materializer") && printed.contains("group"),
        "{printed}"
    );
    system.refused(3, ["why", &"ab".repeat(16)]);
    system.refused(3, ["why", "/none"]);
}

/// If a role logs a refused request, the line has the request, the role and the node.
fn assert_logged(system: &System) {
    let refused = system.refused(4, ["mkdir", "/file"]);
    let (_, id) = refused.split_once("request_id ").expect("a request");
    let id: String = id.chars().take_while(char::is_ascii_hexdigit).collect();
    let log = std::fs::read_to_string(system.path("first.log")).expect("a log");
    let lines = log.lines().filter(|line| line.starts_with('{')).map(json);
    let said = lines.filter(|line| line["span"]["request_id"] == *id);
    let said: Vec<Value> = said.collect();
    assert!(!said.is_empty(), "{id} is not in\n{log}");
    for line in said {
        assert_eq!(line["span"]["role"], "materializer", "{line}");
        assert!(
            line["span"]["node"].as_u64().is_some_and(|node| node > 0),
            "{line}"
        );
    }
}

/// A user who interrupts a command wants to know what it was waiting for.
#[test]
fn an_interrupted_command_says_by_which_id_to_ask_for_it() {
    let system = System::up();
    system.write("file", "a line\n");
    system.ok(["put", "file", "/file"]);
    let deadline = Instant::now() + PATIENCE;
    loop {
        let begun = Instant::now();
        let (_, ended) = interrupted(&system, &["tail", "-f", "/file"]);
        // A command gives up sending its spans after this time.
        let was_slow = begun.elapsed() >= Duration::from_millis(300);
        assert_eq!(ended.code, 130);
        let (_, id) = ended.stderr.split_once("request_id ").expect("it says it");
        let why = system.run(["why", id.trim_end()]);
        let text = String::from_utf8_lossy(&why.stdout);
        if why.code == 0 && text.contains("cli.command in the cli") {
            return;
        }
        assert!(was_slow && begun < deadline, "{text}{}", why.stderr);
    }
}

#[tokio::test]
async fn why_names_who_stands_still_when_a_path_cannot_be_looked_at() {
    let (env, system) = (Env::real(), System::new());
    let (first, second) = (free_address(), free_address());
    let everywhere = format!("sequencers = [{first:?}]");
    let roles = "roles = [\"sequencer\", \"unit\"]";
    let _first = serve(
        &system,
        "first",
        &format!("listen = {first:?}\n{roles}\n{everywhere}\n"),
    );
    let roles = "roles = [\"materializer\"]";
    let stopped = serve(
        &system,
        "second",
        &format!("listen = {second:?}\n{roles}\n{everywhere}\n"),
    );
    until(&env, "the cluster", || {
        let connected = system.run(["connect", &first, "--timeout", "2s"]);
        (connected.code == 0).then_some(())
    })
    .await;
    system.ok(["mkdir", "/d"]);
    kill_process(Pid::from_child(&stopped.0), Signal::STOP).expect("it is there");
    let began = env.now();
    // If the command waited for the stopped process, it would take ten minutes.
    let why = system.run(["why", "/d", "--timeout", "10m"]);
    assert_eq!(why.code, 6, "{}", why.stderr);
    let why = String::from_utf8(why.stdout).expect("text");
    assert!(env.now() - began < Duration::from_secs(120), "{why}");
    assert!(
        why.starts_with("/d: no materializer answers: no request can be served\n"),
        "{why}"
    );
    assert!(why.contains(&second), "{why}");
    assert!(why.contains("if it hangs, end it first"), "{why}");

    // Commands that continue with further paths name the cause too.
    let stderr_of = |verb| system.run([verb, "/d", "--timeout", "2s"]).stderr;
    std::thread::scope(|scope| {
        for run in ["du", "find", "checksum"].map(|it| scope.spawn(move || stderr_of(it))) {
            let said = run.join().expect("it ends");
            assert!(said.contains("why: no materializer answers"), "{said}");
        }
    });
}

#[test]
fn a_collector_that_is_away_fails_nothing() {
    let system = System::up();
    let mut made = system.command(["mkdir", "/made"]);
    made.env("DFSCTL_TRACES", "http://127.0.0.1:1");
    let made = crate::system::Ended::of(made.output().expect("it runs"));
    assert_eq!(made.code, 0, "{}", made.stderr);
    let mut odd = system.command(["ls", "/"]);
    odd.env("DFSCTL_TRACES", "no address at all");
    let odd = crate::system::Ended::of(odd.output().expect("it runs"));
    assert_eq!(odd.code, 0, "{}", odd.stderr);
    assert!(
        odd.stderr.contains("DFSCTL_TRACES is ignored"),
        "{}",
        odd.stderr
    );
    let mut secret = system.command(["ls", "/"]);
    secret.env("DFSCTL_TRACES", "https://collector:4317");
    let secret = crate::system::Ended::of(secret.output().expect("it runs"));
    assert_eq!(secret.code, 0, "{}", secret.stderr);
    assert!(secret.stderr.contains("requires TLS"), "{}", secret.stderr);
}
