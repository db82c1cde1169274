//! Runs an archiver for each schedule while this process has the primary.
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Env;
use dfs_fs::{Fs, FsConfig};
use dfs_log::SharedLog;
use dfs_materializer::MaterializerRole;
use dfs_node::entries::BACKUP_DIR;
use dfs_node::process::Node;
use dfs_rpc::roles::Connector;
use dfs_wire::{Code, Refusal, v1};
use futures::future::LocalBoxFuture;
use parking_lot::Mutex;
use prost::Message;

use crate::archiver::{self, Archiver, Cluster, Progress};
use crate::messages::Schedule;

/// The pause between looks at the pins. A look reads a few rows of this process's own state.
const LOOK_EVERY: Duration = Duration::from_millis(500);
const OPEN_EVERY: Duration = Duration::from_secs(2);
/// The time in which the primary must have stored a snapshot.
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(3600);

/// Archives for as long as the future is polled. It does nothing unless this process has the primary, and the cluster
/// has a schedule.
pub fn serve(node: &Node) -> LocalBoxFuture<'_, ()> {
    Box::pin(async move {
        let (env, work_dir) = (node.env(), node.roles().dir().join(BACKUP_DIR));
        let left = work_dir.clone();
        env.blocking(move || archiver::remove(&left)).await;
        loop {
            env.sleep(LOOK_EVERY).await;
            if let Some(role) = node.roles().primary() {
                as_primary(node, role, work_dir.clone()).await;
            }
        }
    })
}

/// An archiver with its tasks, which end when this is dropped.
struct Running {
    env: Env,
    pin: v1::NamedPin,
    progress: Arc<Mutex<Progress>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.env.crash();
    }
}

async fn as_primary(node: &Node, role: Arc<MaterializerRole>, work_dir: PathBuf) {
    let mut running = BTreeMap::<String, Running>::new();
    while node
        .roles()
        .primary()
        .is_some_and(|it| Arc::ptr_eq(&it, &role))
    {
        if let Ok(reports) = role.archive_pins().await {
            let mut before = std::mem::take(&mut running);
            for report in reports {
                let Some(pin) = report.pin else { continue };
                let is_same =
                    |it: &Running| it.pin.settings == pin.settings && it.pin.target == pin.target;
                let known = before.remove(&pin.name).filter(is_same);
                let name = pin.name.clone();
                let dir = work_dir.join(&name);
                let archiver =
                    known.unwrap_or_else(|| start(node, &role, pin, report.log_time_us, dir));
                running.insert(name, archiver);
            }
        }
        role.report_archives(
            running
                .values()
                .map(|it| it.progress.lock().report())
                .collect(),
        );
        node.env().sleep(LOOK_EVERY).await;
    }
    role.report_archives(Vec::new());
}

/// `pinned_us` is the log time of the pin's LSN.
fn start(
    node: &Node,
    role: &MaterializerRole,
    pin: v1::NamedPin,
    pinned_us: u64,
    work_dir: PathBuf,
) -> Running {
    let env = node.env().group("archiver");
    let schedule = Schedule::decode(pin.settings.clone()).unwrap_or_default();
    let progress = Arc::new(Mutex::new(Progress::new(&pin, &schedule, pinned_us)));
    let starting = Starting {
        env: env.clone(),
        connector: node.connector(),
        log: role.log(),
        pin: pin.clone(),
        schedule,
        work_dir,
        progress: progress.clone(),
    };
    env.spawn("archiver", Box::pin(starting.run()));
    Running { env, pin, progress }
}

struct Starting {
    env: Env,
    connector: Arc<dyn Connector>,
    log: Arc<dyn SharedLog>,
    pin: v1::NamedPin,
    schedule: Schedule,
    work_dir: PathBuf,
    progress: Arc<Mutex<Progress>>,
}

impl Starting {
    async fn run(self) {
        loop {
            match Box::pin(self.open()).await {
                Ok(archiver) => return archiver.run().await,
                Err(refusal) => self.progress.lock().cannot_begin(&refusal),
            }
            self.env.sleep(OPEN_EVERY).await;
        }
    }

    async fn open(&self) -> Result<Archiver, Refusal> {
        if self.schedule.base_every_us == 0 {
            let advice = format!(
                "Store one: dfsctl backup schedule TARGET --name {}",
                self.pin.name
            );
            let what = self.pin.id().to_string();
            return Err(Refusal::new(Code::State, what, "it has no schedule").advice(advice));
        }
        let config = FsConfig {
            actor: "backup".to_owned(),
            ..FsConfig::default()
        };
        let fs = Fs::connect(self.env.clone(), self.connector.clone(), config.clone()).await?;
        let archive = Box::pin(archiver::open(&fs, &self.pin, &self.schedule)).await?;
        let config = FsConfig {
            timeout: SNAPSHOT_WITHIN,
            ..config
        };
        let patient = Fs::connect(self.env.clone(), self.connector.clone(), config).await?;
        Ok(Archiver {
            env: self.env.clone(),
            pin: self.pin.id(),
            schedule: self.schedule.clone(),
            cluster: Cluster {
                fs,
                patient,
                log: self.log.clone(),
            },
            archive,
            work_dir: self.work_dir.clone(),
            progress: self.progress.clone(),
        })
    }
}
