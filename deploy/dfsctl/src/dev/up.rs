//! `dfsctl dev up`: starts a development system, by default in the background.
use super::before::Before;
use super::directory::{DevDirectory, Running, dir_flag};
use super::name::Name;
use super::process::{self, Server};
use super::retention::Retention;
use super::{present, s3, space};
use crate::system::{self, End, Nodes, Signals};
use dfs_cli::options::local_path;
use dfs_cli::profile::{self, Profiles};
use dfs_cli::{Call, Exit, Failure, Outcome};
use dfs_env::hex;
use dfs_node::config::{ClusterConfig, EncryptionConfig, NodeConfig, RoleName};
use dfs_node::directory::Directory;
use dfs_node::process::Node;
use dfs_wire::v1::Setting;
use serde_json::json;
use std::cmp::Ordering;
use std::fs::File;
use std::io;
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The port of a new system without `--port`.
const PORT: u16 = 9010;
/// The interval at which a start in the background is checked: a hundredth of the time that a start may take.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// Without a profile, a pasted command would change the current system, which may be another one.
pub(super) const OWN_PROFILE: &str = "NAME is the profile that dev up prints for this directory";

#[derive(clap::Args, Debug, Clone)]
#[command(
    after_help = "The system is one process with all roles. The command returns as soon as the system \
        is ready, and writes and selects the profile \"dev\", so that other commands use it. The system runs \
        until dfsctl dev down; its log is DIR/dev.log. If it runs already, the command shows its address. If \
        DIR is removed, the process ends.

A second system at the same time needs its own profile (--profile NAME). This profile is not selected: give \
        it with each other command, or set DFSCTL_PROFILE. Later starts of the system find it.

With one or two log units, everything is stored once. With three or more, records and files are stored three \
        times; if you add these units later, files also need dfsctl config set replication 3. Every materializer serves the whole tree; one of them is the primary, and another takes over if \
        it fails. dfsctl shard divides their work.

Examples:
  dfsctl dev up
  dfsctl dev up --units 3 --sequencers 3 --materializers 3
  dfsctl dev up --units 6 --dir /data/dfs --port 9020
  dfsctl dev up --profile test --dir /tmp/test --port 0; dfsctl --profile test ls /
  dfsctl dev up --foreground        runs until Ctrl-C or SIGTERM"
)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(super) place: Place,
    /// Run in the foreground until Ctrl-C or SIGTERM
    #[arg(short, long)]
    foreground: bool,
    /// Run in the background (the default)
    #[arg(short, long, conflicts_with = "foreground", hide = true)]
    detach: bool,
}

/// Where a system lies and answers.
#[derive(clap::Args, Debug, Clone)]
pub(crate) struct Place {
    /// Data directory; default: $DFSCTL_DEV_DIR, or ~/.local/share/dfsctl/dev
    #[arg(long, value_name = "DIR", value_parser = local_path())]
    pub(super) dir: Option<PathBuf>,
    /// Number of log units (1 to 64); default: 1, or as before. You can add more at a later start
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    units: Option<u32>,
    /// Number of sequencers; default: 1, or as before
    #[arg(long, value_name = "N", value_parser = ["1", "3", "5"])]
    sequencers: Option<String>,
    /// Number of materializers (1 to 5); default: 1, or as before
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=5))]
    materializers: Option<u32>,
    /// How long the past stays readable; 0: for ever; default: 604800 (7 days). Change it later with dfsctl config set
    /// retention_seconds
    #[arg(long, value_name = "SECONDS")]
    retention: Option<u64>,
    /// Port on 127.0.0.1; 0 chooses a free one; default: 9010, or as before
    #[arg(long, value_name = "P")]
    port: Option<u16>,
    /// Port of the gateway for S3; a free one is chosen if it is in use; default: 9000 beside 9010, or as before
    #[arg(long, value_name = "P")]
    s3_port: Option<u16>,
    /// Encrypt logs and contents with the master key in this file; every later start needs it. Default: the source in
    /// DFS_ENCRYPTION__KEY_…, or none
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    key_file: Option<PathBuf>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome<End> {
    let directory = DevDirectory::new(args.place.dir.clone())?;
    let numbers = args.place.numbers(&directory)?;
    let retention = Retention::of(args.place.retention, &directory)?;
    if directory.is_served()? {
        return Box::pin(tell_running(call, &directory, &args.place, retention)).await;
    }
    if let Some(retention) = retention {
        // A refusal after the start would keep the effects of other flags.
        retention.check(call, &directory, None)?;
    }
    let name = Name::of_directory(call, &directory)?;
    name.check(call, &directory).await?;
    // Another command may have started it during that check.
    if directory.is_served()? {
        return Box::pin(tell_running(call, &directory, &args.place, retention)).await;
    }
    args.place.note_unused_retention(call, &directory, &name)?;
    if call.options.dry_run {
        call.messages.note(&format!(
            "would start {} units, {} sequencers and {} materializers in {}",
            numbers.units,
            numbers.sequencers,
            numbers.materializers,
            directory.path().display()
        ));
        return Ok(End::Done);
    }
    let original = directory.original()?;
    if !args.foreground {
        let running = in_background(call, &directory, &args.place, numbers).await?;
        tell(call, &directory, &running, "is ready")?;
        if let Some(retention) = retention {
            Box::pin(retention.check_running(call, &directory)).await?;
        }
        tell_original(call, original);
        return Ok(End::Done);
    }
    let mut signals = Signals::catch()?;
    let Ok((nodes, running)) = here(call, &directory, &args.place, &mut signals).await? else {
        return Ok(End::Done);
    };
    tell(call, &directory, &running, "is ready")?;
    tell_original(call, original);
    present::serve(call, &directory, nodes, &mut signals).await
}

async fn tell_running(
    call: &Call,
    directory: &DevDirectory,
    place: &Place,
    retention: Option<Retention>,
) -> Outcome<End> {
    let running = use_running(call, directory).await?;
    if let Some(retention) = retention {
        Box::pin(retention.check_running(call, directory)).await?;
    }
    tell(call, directory, &running, "runs already")?;
    let name = Name::of_running(call, &running)?;
    place.note_unused_retention(call, directory, &name)?;
    if place.key_file.is_some() {
        let note = "--key-file only counts at a start: see dfsctl encrypt status";
        call.messages.note(note);
    }
    Ok(End::Done)
}

async fn in_background(
    call: &Call,
    directory: &DevDirectory,
    place: &Place,
    numbers: Numbers,
) -> Outcome<Running> {
    let before = Before::prepare(directory)?;
    before.check_log(directory)?;
    let port = place.port(call, directory);
    let child = port.and_then(|port| detach(call, directory, place, numbers, port));
    let child = child.inspect_err(|_| before.restore(directory))?;
    let started = ready(call, directory, Some(child)).await;
    // If two starts run at the same time, one ends because the other has taken the directory.
    let has_yielded = matches!(&started, Err(ended) if ended.failure.exit == Exit::State);
    if has_yielded && matches!(process::server_of(directory)?, Server::Process(_)) {
        return use_running(call, directory).await;
    }
    started.map_err(|NotReady { failure, needs_log }| {
        // A slow start continues.
        if failure.exit != Exit::Unavailable && !needs_log {
            before.restore(directory);
        }
        failure
    })
}

/// Why a system does not serve.
struct NotReady {
    failure: Failure,
    /// The process has ended without an error message, so only its log can show the reason.
    needs_log: bool,
}

impl From<Failure> for NotReady {
    fn from(failure: Failure) -> NotReady {
        NotReady {
            failure,
            needs_log: false,
        }
    }
}

/// Waits until the running system in the directory serves, and makes sure that a profile refers to it.
pub(super) async fn use_running(call: &Call, directory: &DevDirectory) -> Outcome<Running> {
    let running = ready(call, directory, None).await;
    let running = running.map_err(|not_ready| not_ready.failure)?;
    let name = Name::of_running(call, &running)?;
    name.check(call, directory).await?;
    if !call.options.dry_run {
        name.remember(&running)?;
    }
    Ok(running)
}

/// The numbers of roles in a system.
#[derive(Clone, Copy)]
struct Numbers {
    units: u32,
    sequencers: u32,
    materializers: u32,
    retention_seconds: Option<u64>,
}

impl Place {
    /// Returns the configuration of the first node.
    fn config(&self, directory: &DevDirectory, numbers: Numbers, port: u16) -> NodeConfig {
        let mut config = embedded(directory, numbers.units, port);
        config.voters = numbers.sequencers;
        config.encryption = EncryptionConfig::of_command(self.key_file.clone());
        config.retention.seconds = numbers.retention_seconds;
        config.cluster.shard_replicas = Some(numbers.materializers);
        config.cluster.derived = vec![
            Setting::ShardReplicas,
            Setting::Replication,
            Setting::RetentionSeconds,
        ];
        config
    }

    /// A restored system, or one of an older build, has a retention with which the flag cannot be compared.
    fn note_unused_retention(&self, call: &Call, directory: &DevDirectory, name: &Name) -> Outcome {
        let is_unknown = match directory.state()? {
            Some(made) => made.retention_seconds.is_none(),
            None => directory.slots("unit").is_some(),
        };
        if let Some(seconds) = self.retention.filter(|_| is_unknown) {
            call.messages.note(&format!(
                "--retention only counts when a system is created; to change it: dfsctl --profile {} config set \
                 retention_seconds {seconds}",
                name.profile
            ));
        }
        Ok(())
    }

    /// Returns the numbers. An existing system keeps the ones with which it was created.
    fn numbers(&self, directory: &DevDirectory) -> Outcome<Numbers> {
        let made = directory.state()?;
        let asked = self.sequencers.as_ref().and_then(|n| n.parse().ok());
        let number = |name, asked: Option<u32>, has: Option<u32>| {
            Ok::<_, Failure>(as_made(directory, name, asked, has)?.unwrap_or(1))
        };
        // The voter of a restored cluster refuses further voters that do not join.
        let sequencers = made.as_ref().map(|state| state.sequencers);
        let sequencers = sequencers.or_else(|| directory.sequencers());
        let materializers = made.as_ref().map(|state| state.materializers);
        let kept = made.as_ref().and_then(|state| state.retention_seconds);
        Ok(Numbers {
            units: self.units(directory, made.as_ref())?,
            sequencers: number("sequencers", asked, sequencers)?,
            materializers: number("materializers", self.materializers, materializers)?,
            retention_seconds: kept.or(self.retention),
        })
    }

    /// Returns the number of units. More units can be added to a stopped system. This also restores a unit directory
    /// that was found again, as `unit-N`.
    fn units(&self, directory: &DevDirectory, made: Option<&Running>) -> Outcome<u32> {
        let has = made.map_or_else(|| directory.slots("unit"), |made| Some(made.units));
        let (Some(asked), Some(has)) = (self.units, has) else {
            return Ok(self.units.or(has).unwrap_or(1));
        };
        let flag = dir_flag(directory);
        let (why, advice) = match asked.cmp(&has) {
            Ordering::Equal => return Ok(asked),
            Ordering::Greater if made.is_none() || !directory.is_served()? => return Ok(asked),
            Ordering::Greater => (
                format!("it is running with {has}"),
                format!(
                    "Stop it first: dfsctl dev down{flag}; then dfsctl dev up --units {asked}{flag}"
                ),
            ),
            Ordering::Less => (
                format!(
                    "it was created with {has}, and each of them may have the last copy of some data"
                ),
                format!(
                    "Omit --units; to stop using a unit: dfsctl --profile NAME node drain unit/N; {OWN_PROFILE}"
                ),
            ),
        };
        let path = directory.path().display();
        let what = format!("cannot run {path} with --units {asked}");
        Err(Failure::new(Exit::State, what, why, advice))
    }

    /// Chooses the port: the given one, or else the one of the last run. If another process uses that port now, takes
    /// a free one.
    fn port(&self, call: &Call, directory: &DevDirectory) -> Outcome<u16> {
        if let Some(port) = self.port {
            return Ok(port);
        }
        let Some(port) = directory.state()?.and_then(|made| made.port()) else {
            return Ok(PORT);
        };
        match TcpListener::bind(("127.0.0.1", port)) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                call.messages.note(&format!(
                    "port {port} of the last run is in use: choosing a free one"
                ));
                Ok(0)
            }
            _ => Ok(port),
        }
    }
}

fn as_made(
    directory: &DevDirectory,
    name: &str,
    asked: Option<u32>,
    made: Option<u32>,
) -> Outcome<Option<u32>> {
    match (asked, made) {
        (Some(asked), Some(made)) if asked != made => {
            let path = directory.path().display();
            let what = format!("cannot run {path} with --{name} {asked}");
            let why = format!("it was created with {made}");
            let advice = format!("Omit --{name}, or create another system with another --dir");
            Err(Failure::new(Exit::State, what, why, advice))
        }
        (asked, made) => Ok(asked.or(made)),
    }
}

/// Starts the system in this process. Returns `Err` if a signal came first.
pub(super) async fn here(
    call: &Call,
    directory: &DevDirectory,
    place: &Place,
    signals: &mut Signals,
) -> Outcome<Result<(Nodes, Running), End>> {
    let name = Name::of_directory(call, directory)?;
    name.check(call, directory).await?;
    let before = Before::prepare(directory)?;
    let started = async {
        process::claim(call, directory).await?;
        Box::pin(start_here(call, directory, place, &name, signals)).await
    };
    started.await.inspect_err(|_| before.restore(directory))
}

async fn start_here(
    call: &Call,
    directory: &DevDirectory,
    place: &Place,
    name: &Name,
    signals: &mut Signals,
) -> Outcome<Result<(Nodes, Running), End>> {
    let numbers = place.numbers(directory)?;
    let (units, materializers) = (numbers.units, numbers.materializers);
    let made = directory.state()?;
    let first_units = match &made {
        Some(made) => made.first_units.or(Some(made.units)),
        None => directory.slots("unit"),
    };
    if made.is_none() {
        space::check_before_start(directory)?;
    }
    let port = place.port(call, directory)?;
    let config = place.config(directory, numbers, port);
    let node = match system::start(call, config.clone(), signals).await? {
        Ok(node) => node,
        Err(end) => return Ok(Err(end)),
    };
    let mut running = Running {
        s3: made.as_ref().and_then(|made| made.s3.clone()),
        pid: std::process::id(),
        address: node.address().to_string(),
        units,
        first_units: first_units.filter(|first| *first != units),
        sequencers: numbers.sequencers,
        materializers,
        retention_seconds: match made {
            Some(made) => made.retention_seconds,
            // A restored system has its units already, and its own retention.
            None => first_units.is_none().then(|| config.retention.seconds()),
        },
        cluster_id: hex::encode(&node.roles().cluster_id),
        directory: Some(directory.path().to_path_buf()),
        removed: Vec::new(),
        ready: false,
    };
    // The node now holds the lock, so no other process writes this file.
    directory.write_state(&running)?;
    let mut nodes = Nodes::from(node);
    let configure = |number| replica(directory, &config, &running.address, number);
    let others = (2..=materializers).map(configure).collect();
    let completed = complete(call, &mut nodes, others, &mut running.removed, signals).await;
    if !matches!(completed, Ok(None)) {
        nodes.stop().await;
        return completed.map(|end| Err(end.unwrap_or(End::Done)));
    }
    name.remember(&running)?;
    running.s3 = s3::open(
        call,
        &running,
        &name.profile,
        place.s3_port,
        running.s3.as_deref(),
    );
    running.ready = true;
    directory.write_state(&running)?;
    Ok(Ok((nodes, running)))
}

/// Starts the other nodes, except for removed ones, and waits until all serve. Returns `Some` if a signal came first.
async fn complete(
    call: &Call,
    nodes: &mut Nodes,
    others: Vec<NodeConfig>,
    removed: &mut Vec<PathBuf>,
    signals: &mut Signals,
) -> Outcome<Option<End>> {
    for config in others {
        match system::start(call, config.clone(), signals).await {
            Ok(Ok(node)) => nodes.others.push(node),
            Ok(Err(end)) => return Ok(Some(end)),
            Err(_) if Box::pin(was_removed(call, &nodes.first, &config)).await => {
                removed.push(config.dir)
            }
            Err(failure) => return Err(failure),
        }
    }
    tokio::select! {
        biased;
        () = nodes.ready() => Ok(None),
        refusal = nodes.failed() => Err(refusal.into()),
        end = signals.next() => Ok(Some(end)),
    }
}

/// Returns whether the node in this directory has left the cluster, so that it can never start again.
async fn was_removed(call: &Call, first: &Node, config: &NodeConfig) -> bool {
    let (opened, members) = (
        Directory::open(&call.env, config).await,
        first.roles().members(),
    );
    let mut removed = members.members.iter().filter(|it| it.removed);
    opened.is_ok_and(|own| removed.any(|it| it.node_id == own.node_id()))
}

fn embedded(directory: &DevDirectory, units: u32, port: u16) -> NodeConfig {
    let mut config = NodeConfig::embedded(directory.path().into(), units, port);
    // Without this, a system that began with fewer units would spread one copy of its log over all of them.
    config.cluster.log_replicas = (units >= 3).then_some(3);
    config
}

/// Returns the configuration of a further materializer. It is a separate node, as it would be in a separate process.
fn replica(directory: &DevDirectory, first: &NodeConfig, address: &str, number: u32) -> NodeConfig {
    NodeConfig {
        dir: directory.replica(number),
        listen: "127.0.0.1:0".into(),
        roles: vec![RoleName::Materializer],
        sequencers: vec![address.into()],
        voters: 1,
        rank: number - 1,
        // The first node that folds an empty log founds the cluster, so all need the same numbers.
        cluster: ClusterConfig {
            log_replicas: Some(first.log_replicas()),
            log_write_quorum: Some(first.log_write_quorum()),
            file_copies: Some(first.file_copies()),
            ..first.cluster.clone()
        },
        ..first.clone()
    }
}

/// Warns that this system and another one have the same cluster id, because its directory was copied.
fn tell_original(call: &Call, original: Option<PathBuf>) {
    if let Some(original) = original {
        call.messages.note(&format!(
            "this is a copy of the system in {}: changes here do not affect the original",
            original.display()
        ));
    }
}

/// Starts the same program in the background, in a process group that Ctrl-C in this terminal does not reach.
fn detach(
    call: &Call,
    directory: &DevDirectory,
    place: &Place,
    numbers: Numbers,
    port: u16,
) -> Outcome<Child> {
    let failed = |e: &io::Error| Failure::local("start", directory.path(), e);
    // This file shows later starts that the log is not a file of the user.
    process::open_claim(directory).map_err(|e| failed(&e))?;
    let log = File::create(directory.log_path()).map_err(|e| failed(&e))?;
    let program = std::env::current_exe().map_err(|e| failed(&e))?;
    let mut command = Command::new(program);
    command
        .args(["dev", "up", "--foreground", "--dir"])
        .arg(directory.path());
    command.args([
        "--units",
        &numbers.units.to_string(),
        "--sequencers",
        &numbers.sequencers.to_string(),
        "--materializers",
        &numbers.materializers.to_string(),
        "--port",
        &port.to_string(),
    ]);
    if let Some(profile) = call.options.profile() {
        command.args(["--profile", profile]);
    }
    if let Some(file) = &place.key_file {
        command.arg("--key-file").arg(file);
    }
    if let Some(port) = place.s3_port {
        command.args(["--s3-port", &port.to_string()]);
    }
    if let Some(seconds) = place.retention {
        command.args(["--retention", &seconds.to_string()]);
    }
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log)
        .process_group(0);
    dfs_cli::descriptors::pass_on_only_standard_streams();
    command.spawn().map_err(|e| failed(&e))
}

/// Waits until the process that serves the directory reports that it is ready.
async fn ready(
    call: &Call,
    directory: &DevDirectory,
    mut child: Option<Child>,
) -> Result<Running, NotReady> {
    let waited = call.env.timeout(call.options.timeout(), async {
        loop {
            if let Some(running) = directory.state()?.filter(|state| state.ready) {
                let ours = match &child {
                    Some(child) => child.id() == running.pid,
                    // The file may come from a killed process, and not from the one that is starting now.
                    None => is_server(directory, running.pid)?,
                };
                if ours && directory.is_served()? {
                    return Ok(running);
                }
            }
            if let Some(status) = child
                .as_mut()
                .and_then(|child| child.try_wait().ok().flatten())
            {
                return Err(told_by_child(directory, status.code()));
            }
            call.env.sleep(LOOK_EVERY).await;
        }
    });
    waited.await.unwrap_or_else(|_| {
        space::check_after_start(directory)?;
        let what = format!(
            "the system in {} does not serve yet",
            directory.path().display()
        );
        let why = "it may still be reading a long log";
        let advice = format!(
            "Run dfsctl dev up{} again to wait for it; its log is {}",
            dir_flag(directory),
            directory.log_path().display()
        );
        Err(Failure::new(Exit::Unavailable, what, why, advice).into())
    })
}

fn is_server(directory: &DevDirectory, pid: u32) -> Outcome<bool> {
    Ok(match process::server_of(directory)? {
        Server::Process(found) => u32::try_from(found.as_raw_nonzero().get()) == Ok(pid),
        Server::Nobody | Server::Unknown => false,
    })
}

/// Returns the error that the background process has logged, as if this process had it.
fn told_by_child(directory: &DevDirectory, code: Option<i32>) -> NotReady {
    if code == Some(0) {
        let what = format!("no system serves in {}", directory.path().display());
        let why = "it was stopped during its start";
        let advice = format!("Start it again: dfsctl dev up{}", dir_flag(directory));
        return Failure::new(Exit::State, what, why, advice).into();
    }
    let text = std::fs::read_to_string(directory.log_path()).unwrap_or_default();
    let line = |start: &str| text.lines().rev().find_map(|line| line.strip_prefix(start));
    let exit = code
        .and_then(|code| Exit::from_number(code as u8))
        .unwrap_or(Exit::Other);
    let what = line("error: ").unwrap_or("the system stopped during its start");
    let last = text.lines().last().unwrap_or("it left no message");
    let why = line("  why: ").unwrap_or(last);
    let look = format!("See {}", directory.log_path().display());
    let advice = line("  do:  ");
    NotReady {
        failure: Failure::new(exit, what, why, advice.unwrap_or(&look)),
        needs_log: advice.is_none(),
    }
}

fn tell(call: &Call, directory: &DevDirectory, running: &Running, how: &str) -> Outcome {
    let Running {
        pid,
        address,
        units,
        sequencers,
        materializers,
        cluster_id,
        ..
    } = running;
    let path = directory.path().display();
    let stored = match running.first_units {
        // A user may have changed the setting since.
        Some(_) => "dfsctl config get replication shows the number of copies",
        None if *units < 3 => "everything stored once",
        None => "records and files stored on three",
    };
    let name = Name::of_running(call, running)?;
    let profile = &name.profile;
    let profiles = Profiles::load(&profile::path()?)?;
    let found = match &profiles.current {
        Some(current) if current == profile => "written and selected".to_owned(),
        _ => format!("written; use it with --profile {profile}, or DFSCTL_PROFILE={profile}"),
    };
    let mut text = format!(
        "system {how} at {address}  process {pid}\n  profile \"{profile}\" {found}\n  \
        data    {path}  units {units}, {stored}  sequencers {sequencers}  materializers {materializers}\n  \
        cluster {cluster_id}\n  stop    dfsctl dev down{}",
        dir_flag(directory)
    );
    let mut fields = json!({
        "pid": pid, "address": address, "units": units, "sequencers": sequencers,
        "materializers": materializers, "cluster_id": cluster_id, "dir": path.to_string(), "profile": profile,
    });
    s3::describe(running, directory, &mut text, &mut fields);
    for removed in &running.removed {
        call.messages.note(&format!(
            "warning: the materializer in {} was removed, and does not run\n  do: to get a new one, move this directory \
             elsewhere, and restart the system",
            removed.display()
        ));
    }
    call.output
        .result("DevSystem", 0, fields, address.as_bytes(), &text)
}
