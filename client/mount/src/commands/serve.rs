//! Serves a mount from its start to its end.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use dfs_cli::{Call, Exit, Failure, Outcome};
use dfs_fs::{Consistency, Fs, FsConfig, News, When};
use dfs_wire::v1::{NamedPinKind, PinId, PinOptions};
use fuser::{Config, MountOption, Session, SessionACL};
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::mount::{Args, KernelOption, cannot_mount};
use super::prepare::Prepared;
use super::umount;
use crate::fuse::Kernel;
use crate::mount::Mount;
use crate::rules::table::Table;
use crate::{accounts, background, metrics};

/// The time limit of a mount that is not soft. Timers cannot wait for ever.
const WITHOUT_LIMIT: Duration = Duration::from_secs(365 * 24 * 3600);
/// After a signal, programs have this long to close their files.
const CLOSES_WITHIN: Duration = Duration::from_secs(2);

struct Signals([Signal; 2]);

impl Signals {
    fn catch() -> std::io::Result<Signals> {
        let terminate = signal(SignalKind::terminate())?;
        Ok(Signals([terminate, signal(SignalKind::interrupt())?]))
    }

    async fn next(&mut self) {
        let [terminate, interrupt] = &mut self.0;
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    }
}

/// Calls `ready` once programs can use the directory.
pub(super) async fn run(
    call: &Call,
    args: &Args,
    prepared: Prepared,
    ready: impl FnOnce() -> Outcome,
) -> Outcome {
    let fs = prepared.cluster.fs.clone();
    let pin = Box::pin(pin_moment(&prepared)).await;
    let served = Box::pin(serve(call, args, prepared, ready)).await;
    if let Some(pin) = pin
        && let Err(refusal) = Box::pin(fs.remove_pin(&pin)).await
    {
        tracing::warn!(%refusal, snapshot = %pin.name, "the snapshot was not deleted");
    }
    served
}

/// Keeps the moment of a mount beyond the retention, if the user and the cluster can.
async fn pin_moment(prepared: &Prepared) -> Option<PinId> {
    let (fs, lsn) = (&prepared.cluster.fs, prepared.past?.lsn);
    let name = format!("mount-{:016x}", fs.env().random_u64());
    let (pin, root) = (
        PinId::new(NamedPinKind::Snapshot, name),
        &prepared.options.root,
    );
    let made = fs
        .create_pin(&pin, root, When::Lsn(lsn), PinOptions::default())
        .await;
    if let Err(refusal) = &made {
        tracing::warn!(%refusal, "the moment can be read only until the retention has passed");
    }
    made.is_ok().then_some(pin)
}

async fn serve(
    call: &Call,
    args: &Args,
    prepared: Prepared,
    ready: impl FnOnce() -> Outcome,
) -> Outcome {
    let failed = |error: std::io::Error| {
        let advice = "Check that /dev/fuse can be opened, and that fusermount3 is installed unless you are root";
        cannot_mount(args, Exit::Other, error.to_string(), advice)
    };
    let (config, directory) = (kernel_config(args, &prepared), prepared.directory.clone());
    let mut signals = Signals::catch().map_err(failed)?;
    let mount = Box::pin(start(call, args, prepared)).await?;
    let session = attach(&mount, directory.clone(), config).await;
    let mut session = session.map_err(failed)?;
    let abort_file = umount::abort_file(&directory);
    let threads = background::start_invalidating(&mount, &session.notifier());
    let mut unmounter = session.unmount_callable();
    let serving = call.env.blocking(move || session.run());
    let mut serving = std::pin::pin!(serving);
    if let Err(failure) = ready() {
        tracing::warn!(why = %failure.why, "the start cannot be reported");
    }
    let served = tokio::select! {
        served = &mut serving => served,
        () = signals.next() => {
            let unmounted = call.env.blocking(move || unmounter.unmount()).await;
            match call.env.timeout(CLOSES_WITHIN, serving).await {
                Ok(served) => served,
                Err(_) => {
                    let is_mounted = unmounted.is_err();
                    call.env.blocking(move || cut_off(&directory, abort_file, is_mounted)).await
                }
            }
        }
    };
    // A thread that still waits for the kernel would keep the process from ending.
    for thread in threads {
        thread.abort();
    }
    let finished = tokio::select! {
        finished = Box::pin(finish(&mount)) => finished,
        () = signals.next() => Err(unsaved(Exit::Interrupted, "a signal has ended the wait for the cluster")),
    };
    finished.and(served.map_err(|error| Failure::local("serve", &args.directory, &error)))
}

/// Ends a mount that programs still use. Otherwise it would accept writes after its last store.
fn cut_off(directory: &Path, abort_file: Option<PathBuf>, is_mounted: bool) -> std::io::Result<()> {
    umount::abort(abort_file);
    match is_mounted {
        true => umount::unmount(directory, true).map_err(std::io::Error::other),
        false => Ok(()),
    }
}

async fn attach(
    mount: &Arc<Mount>,
    directory: PathBuf,
    config: Config,
) -> std::io::Result<Session<Kernel>> {
    let kernel = Kernel(mount.clone());
    let attach = move || Session::new(kernel, directory, &config);
    mount.env.blocking(attach).await
}

fn kernel_config(args: &Args, prepared: &Prepared) -> Config {
    let source = prepared.source.clone();
    let mut config = Config::default();
    let options = &mut config.mount_options;
    options.extend([MountOption::FSName(source), MountOption::NoAtime]);
    // With `MountOption::Subtype`, a mount by root would have the type `fuse`.
    options.push(MountOption::CUSTOM("subtype=dfs".into()));
    if prepared.options.is_read_only {
        options.push(MountOption::RO);
    }
    if prepared.options.restricted.is_none() {
        options.push(MountOption::DefaultPermissions);
    }
    options.extend(args.with.iter().map(|option| match option {
        KernelOption::Suid => MountOption::Suid,
        KernelOption::Dev => MountOption::Dev,
        KernelOption::Noexec => MountOption::NoExec,
        KernelOption::Sync => MountOption::Sync,
    }));
    if args.allow_other {
        config.acl = SessionACL::All;
    }
    config
}

/// Connects the clients of the mount, and starts its tasks.
async fn start(call: &Call, args: &Args, prepared: Prepared) -> Outcome<Arc<Mount>> {
    let Prepared {
        cluster,
        past,
        user,
        ..
    } = prepared;
    let mut config = FsConfig {
        consistency: Consistency::Linearizable,
        ..cluster.fs.config().clone()
    };
    if !args.soft {
        config.timeout = WITHOUT_LIMIT;
    }
    if user.is_some() {
        // The cluster would replace an owner with these numbers by the user who has signed in.
        (config.uid, config.gid) = (u32::MAX, u32::MAX);
    }
    // A new client has no operation, so an undo of this command cannot take back what programs have written.
    let connecting = Fs::connect(call.env.clone(), cluster.connector, config);
    let fs = Box::pin(connecting).await?;
    fs.will_run_for_long();
    let (watcher, mut notices) = fs.watch(prepared.options.root.tree());
    let mut table = Table::new(prepared.root, past);
    if past.is_none() {
        table.reset(notices.next().await == News::Reset);
    }
    let mount = Arc::new(Mount::new(fs, watcher, table, prepared.options));
    mount.with(|state| state.groups = user.map(|user| user.gids).unwrap_or_default());
    mount.with(|state| state.owners = Arc::new(prepared.owners));
    if mount.options.is_machine {
        mount.spawn("accounts", accounts::keep_reading(mount.clone()));
    }
    if let Some(address) = args.metrics {
        let listener = TcpListener::bind(address).await.map_err(|error| {
            let why = format!("metrics cannot be served at {address}: {error}");
            cannot_mount(
                args,
                Exit::Other,
                why,
                "Choose another address for --metrics",
            )
        })?;
        mount.spawn("metrics", metrics::serve(mount.clone(), listener));
    }
    mount.spawn("tick", background::tick(mount.clone()));
    if past.is_none() {
        mount.spawn("listen", background::listen(mount.clone(), notices));
    }
    Ok(mount)
}

fn unsaved(exit: Exit, why: impl Into<String>) -> Failure {
    let advice = "Check the files that were open; all that was fsynced or closed is stored";
    Failure::new(exit, "cannot store the last writes", why, advice)
}

/// Stores what is left. Locks and held files end with the session.
async fn finish(mount: &Mount) -> Outcome {
    let stored = mount.store_all().await;
    if let Err(refusal) = Box::pin(mount.fs.close()).await {
        tracing::debug!(%refusal, "the session ends with its lease");
    }
    stored.map_err(|errno| {
        let error = std::io::Error::from_raw_os_error(errno.code());
        unsaved(Exit::Other, error.to_string())
    })
}
