//! Runs the streams whose source is this cluster, while this process has the primary (`deploy/docs/streams.md`). It also reports
//! the stopped streams whose target it is.
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::{Backoff, Env, Tasks};
use dfs_fs::{Fs, FsConfig, SavedWrite, Stream, StreamOptions, When};
use dfs_materializer::MaterializerRole;
use dfs_rpc::caller::Caller;
use dfs_rpc::connector::NodeConnector;
use dfs_wire::{Code, Refusal, v1};
use futures::future::{LocalBoxFuture, join, join_all};
use parking_lot::Mutex;

use crate::process::Node;

/// The pause between looks at the pins. A look reads a few rows of this process's own state.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The pauses after refusals that usually need a person. Each attempt writes records, and reads all waiting changes.
const AFTER_REFUSAL: Backoff = Backoff {
    first: Duration::from_secs(5),
    longest: Duration::from_secs(300),
};
/// An attempt reports a target that is silent for this time, and waits on.
const SILENT_AFTER: Duration = Duration::from_secs(5);
/// The directory for waiting changes, in the data directory of the process.
pub(crate) const WORK_DIR: &str = "stream-work";

/// Works for as long as the future is polled. It does nothing unless this process has the primary.
pub fn serve(node: &Node) -> LocalBoxFuture<'_, ()> {
    Box::pin(async move {
        loop {
            node.env().sleep(LOOK_EVERY).await;
            if let Some(role) = node.roles().primary() {
                Box::pin(as_primary(node, role)).await;
            }
        }
    })
}

/// A stream, which stops when this is dropped.
struct Running {
    report: Arc<Mutex<v1::StreamReport>>,
    work: LocalBoxFuture<'static, ()>,
}

async fn as_primary(node: &Node, role: Arc<MaterializerRole>) {
    let mut running = BTreeMap::<String, Running>::new();
    let mut arriving = Vec::new();
    while node
        .roles()
        .primary()
        .is_some_and(|it| Arc::ptr_eq(&it, &role))
    {
        if let Ok(pins) = role.stream_pins().await {
            arriving = pins.iter().filter_map(stopped_in_target).collect();
            let mut before = std::mem::take(&mut running);
            for pin in pins {
                let settings = Stream::settings_of(&pin).unwrap_or_default();
                if settings.runner != 0 {
                    let known = before.remove(&pin.name);
                    let known = known.filter(|it| it.report.lock().runner == settings.runner);
                    let stream = known.unwrap_or_else(|| start(node, &pin.name, settings));
                    running.insert(pin.name, stream);
                }
            }
        }
        let reports = running.values().map(|it| it.report.lock().clone());
        role.report_streams(reports.chain(arriving.iter().cloned()).collect());
        let works = join_all(running.values_mut().map(|it| &mut it.work));
        let _ = node
            .env()
            .timeout(LOOK_EVERY, join(works, pending::<()>()))
            .await;
    }
    role.report_streams(Vec::new());
}

/// Returns a report without a runner if this cluster is the target of a stream that has stopped. It cannot know the cause.
fn stopped_in_target(pin: &v1::NamedPin) -> Option<v1::StreamReport> {
    let (name, there) = (&pin.name, Stream::settings_of(pin).ok()?.peer_name);
    let trouble = format!(
        "it has stopped at an error. See why in its source, with dfsctl repl get {there}. If it is paused there, resume it. \
         If it is gone there, run here: dfsctl pin delete stream/{name}"
    );
    Stream::shows_stop(pin).then(|| v1::StreamReport {
        name: name.clone(),
        trouble,
        ..v1::StreamReport::default()
    })
}

fn start(node: &Node, name: &str, settings: v1::StreamSettings) -> Running {
    let report = Arc::new(Mutex::new(v1::StreamReport {
        name: name.to_owned(),
        runner: settings.runner,
        ..v1::StreamReport::default()
    }));
    let runner = Runner {
        env: node.env().clone(),
        connector: node.connector(),
        name: name.to_owned(),
        options: StreamOptions {
            runner: settings.runner,
            dir: node.roles().dir().join(WORK_DIR),
            ..StreamOptions::default()
        },
        peer: settings.peer.unwrap_or_default(),
        report: report.clone(),
        failures: 0,
        saved: SavedWrite::default(),
    };
    let work = Box::pin(runner.keep_running());
    Running { report, work }
}

struct Runner {
    env: Env,
    connector: Arc<NodeConnector>,
    name: String,
    options: StreamOptions,
    peer: v1::PeerCluster,
    report: Arc<Mutex<v1::StreamReport>>,
    /// The attempts that have failed since the stream has last advanced.
    failures: u32,
    saved: SavedWrite,
}

impl Runner {
    async fn keep_running(mut self) {
        loop {
            let tasks = Tasks::new(&self.env, "stream");
            let Err(refusal) = Box::pin(self.run(tasks.env())).await;
            drop(tasks);
            // The advice of the target is meant for a person with a profile.
            let refusal = match refusal.code() {
                Code::Denied if refusal.state_cause() != v1::StateCause::ObjectLocked => refusal.advice(format!(
                    "Give the source the credentials of an administrator of the target: dfsctl repl resume {} --peer-ca FILE --peer-access-key ID --peer-secret-key-file FILE",
                    self.name
                )),
                _ => with_rebuilt_advice(refusal, &self.name),
            };
            let trouble = format!("{refusal}. {}", refusal.get().advice);
            if self.failures == 0 {
                let (stream, trouble) = (self.name.as_str(), trouble.as_str());
                tracing::warn!(stream, trouble, "a stream has failed, and is tried again");
            }
            self.report.lock().set_code(refusal.code());
            self.report.lock().has_ended = refusal.state_cause() == v1::StateCause::StreamEnded;
            self.report.lock().trouble = trouble;
            self.env.sleep(self.pause_after(&refusal)).await;
            self.failures = self.failures.saturating_add(1);
        }
    }

    /// The primary never gives up, because no person would start it again.
    fn pause_after(&self, refusal: &Refusal) -> Duration {
        // After a conflict, the former primary has run it for a moment.
        let backoff = match refusal.code() {
            Code::Conflict => Stream::AFTER_OUTAGE,
            _ => AFTER_REFUSAL,
        };
        Stream::pause_after(refusal, self.failures, &self.env)
            .unwrap_or_else(|| backoff.random_pause(self.failures, &self.env))
    }

    /// Each attempt reads the files with the credentials again.
    async fn open(&self, env: &Env) -> Result<Stream, Refusal> {
        let (for_peer, settings) = (env.clone(), self.peer.clone());
        let making = move || dfs_rpc::peer_cluster::connector(&for_peer, &settings);
        let to_peer = env.blocking(making).await?;
        to_peer.speak_for(&Caller::asserted(Stream::ACTOR, 0, 0));
        let config = FsConfig {
            actor: Stream::ACTOR.to_owned(),
            ..FsConfig::default()
        };
        let own = Box::pin(Fs::connect(
            env.clone(),
            self.connector.clone(),
            config.clone(),
        ))
        .await?;
        let connecting = Box::pin(async {
            let peer = Box::pin(Fs::connect(env.clone(), to_peer, config)).await?;
            // So far only a sequencer has answered.
            Box::pin(peer.resolve(When::Head)).await?;
            Ok::<_, Refusal>(peer)
        });
        let peer = Box::pin(self.wait_for_target(connecting)).await?;
        Box::pin(Stream::open(&own, &self.name, &peer, &self.options)).await
    }

    /// Reports a silent target long before the request times out.
    async fn wait_for_target(
        &self,
        mut connecting: LocalBoxFuture<'_, Result<Fs, Refusal>>,
    ) -> Result<Fs, Refusal> {
        let target = format!("the target at {}", self.peer.sequencers.join(","));
        let early = self.env.timeout(SILENT_AFTER, &mut connecting).await;
        let connected = match early {
            Ok(connected) => connected,
            Err(_) => {
                self.note_silence(&target);
                connecting.await
            }
        };
        self.report.lock().delay.clear();
        connected.map_err(|it| match it.code() {
            Code::Denied => it.naming(format!("cannot use {target} with the stored credentials")),
            _ => it.naming(format!("cannot use {target}")),
        })
    }

    fn note_silence(&self, target: &str) {
        let mut report = self.report.lock();
        report.delay = format!(
            "{target} does not answer. Check that it runs, and that the source can reach it"
        );
        // A request that has timed out does not say which cluster was silent.
        let was_silent = matches!(report.code(), Code::Unavailable | Code::TimedOut);
        if was_silent && !report.trouble.is_empty() {
            report.trouble = report.delay.clone();
        }
    }

    async fn run(&mut self, env: &Env) -> Result<Infallible, Refusal> {
        let mut stream = Box::new(Box::pin(self.open(env)).await?);
        stream.save_in(&self.saved);
        // Only the waiting changes show that a directory was moved, and `repl resume` must report that.
        Box::pin(stream.advance(0)).await?;
        self.report.lock().is_open |= !stream.is_stopped();
        // `repl resume` also waits until a refused change is sent, so a stopped stream begins with short rounds.
        let mut most = match stream.is_stopped() {
            true => 1,
            false => Stream::ROUND_CHANGES,
        };
        loop {
            let progress = Box::pin(stream.advance(most)).await?;
            most = Stream::ROUND_CHANGES.min(2 * most);
            if !stream.is_stopped() {
                self.failures = 0;
                let mut report = self.report.lock();
                (report.is_open, report.has_ended) = (true, false);
                report.trouble.clear();
            }
            if progress.is_idle {
                Box::pin(stream.wait()).await;
            }
        }
    }
}

/// Adds the steps for a target that was rebuilt. The stream has not certainly ended: the target may only have moved, or have
/// another version or certificate.
fn with_rebuilt_advice(refusal: Refusal, name: &str) -> Refusal {
    if refusal.code() != Code::Mismatch || refusal.state_cause() == v1::StateCause::StreamEnded {
        return refusal;
    }
    let advice = format!(
        "{}. If the target has moved, run dfsctl repl resume {name} --peer PROFILE. If it was rebuilt or restored, waiting \
         does not help: remove its profile, add it again, and replace the stream as follows. {}",
        refusal.get().advice,
        Stream::advice_at_end(name)
    );
    refusal.advice(advice)
}

#[cfg(test)]
mod tests {
    use super::{Code, Refusal, v1, with_rebuilt_advice};

    #[test]
    fn a_new_stream_is_advised_for_another_cluster_but_not_for_an_outage() {
        for (code, is_advised) in [(Code::Mismatch, true), (Code::Unavailable, false)] {
            let refusal = with_rebuilt_advice(Refusal::new(code, "handshake", "it failed"), "s");
            assert_eq!(refusal.get().advice.contains("repl delete s"), is_advised);
        }
        let ended = Refusal::new(Code::Mismatch, "", "").because(v1::StateCause::StreamEnded);
        let ended = with_rebuilt_advice(ended.advice("Its own"), "s");
        assert_eq!(ended.get().advice, "Its own");
    }
}
