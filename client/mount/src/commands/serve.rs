//! Runs the mount process, which serves the calls of programs from its start to its end.

use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use dfs_cli::{Call, Exit, Failure, Outcome};
use dfs_fs::{Consistency, Fs, FsConfig, News, Seen, Succession};
use fuser::{Config, MountOption, SessionACL};
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::mount::{Args, KernelOption, cannot_mount};
use super::prepare::{Prepared, address_of, prepare};
use crate::fuse::{Device, Kernel};
use crate::keeper::records::{End, Newest, Origin, Record};
use crate::mount::Mount;
use crate::noting::{Noting, adopt_nodes};
use crate::rules::notes::Notes;
use crate::rules::table::Table;
use crate::{accounts, background, grants, metrics, report};

/// The time limit of a mount that is not soft. Timers cannot wait for ever.
const WITHOUT_LIMIT: Duration = Duration::from_secs(365 * 24 * 3600);
/// A process that is being replaced has this long to store its unsaved bytes, while writers wait.
const LEAVES_WITHIN: Duration = Duration::from_secs(10);
const SIGNS_IN_WITHIN: Duration = Duration::from_secs(3);
/// A session that is not closed in this time ends with its lease.
const CLOSES_WITHIN: Duration = Duration::from_secs(3);
const BIND_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The descriptors and the notes that the process gets from its keeper.
struct Inherited {
    device: Device,
    noting: Arc<Noting>,
    notes: Notes,
    origin: Origin,
}

fn inherit() -> io::Result<Inherited> {
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
    let channel = io::stdout().as_fd().try_clone_to_owned()?;
    nix::unistd::dup2_stdout(File::create("/dev/null")?)?;
    let (noting, notes) = Noting::open(channel.into())?;
    Ok(Inherited {
        device: Device::take()?,
        noting: Arc::new(noting),
        origin: Origin::only(&notes).ok_or(io::ErrorKind::InvalidData)?,
        notes,
    })
}

/// Leaves it to the keeper to report a failure.
pub(super) async fn run(call: &Call, args: &Args) -> Outcome {
    let inherited = inherit().map_err(|error| Failure::local("serve", &args.directory, &error))?;
    let noting = inherited.noting.clone();
    let end = match Box::pin(serve(call, args, inherited)).await {
        Ok(()) => End::default(),
        Err(failure) => End {
            is_replaced: false,
            is_of_cluster: matches!(failure.exit, Exit::Unavailable | Exit::TimedOut),
            what: failure.what,
            why: failure.why,
            advice: failure.advice,
        },
    };
    noting.put(0, &end);
    noting.flush();
    Ok(())
}

async fn serve(call: &Call, args: &Args, inherited: Inherited) -> Outcome {
    let failed = |error: io::Error| Failure::local("serve", &args.directory, &error);
    let prepared = Box::pin(prepare(call, args, Some(&inherited.origin))).await?;
    let _ = std::env::set_current_dir("/"); // otherwise it only keeps a directory busy
    let (config, directory) = (kernel_config(args, &prepared), prepared.directory.clone());
    let (connector, user) = (prepared.cluster.connector.clone(), prepared.user.clone());
    let sign_in = async || {
        let (address, name) = (address_of(args), user.as_ref().map_or("", |it| &it.name));
        let signed_in = Box::pin(call.sign_in_again(&address, name, &connector));
        let _ = call.env.timeout(SIGNS_IN_WITHIN, signed_in).await; // the store shows a failure
    };
    let mount = Box::pin(start(call, args, prepared, &inherited)).await?;
    drop(inherited.notes);
    let terminate = signal(SignalKind::terminate()).map_err(failed)?;
    // These two are meant for the keeper, but the end of a login sends them to all processes.
    let _hang_up = signal(SignalKind::hangup()).map_err(failed)?;
    let _interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
    let kernel = Kernel(mount.clone(), inherited.origin.greeting);
    let session = inherited.device.join(kernel, config).map_err(failed)?;
    let threads = background::start_invalidating(&mount, &session.notifier());
    let served = tokio::select! {
        biased;
        never = Box::pin(report::run(call, &mount, &directory)) => match never {},
        served = call.env.blocking(move || session.run()) => served,
        never = Box::pin(leave_at_signal(&mount, terminate, sign_in)) => match never {},
    };
    if let Err(error) = served {
        tracing::error!(%error, "the requests of the kernel cannot be read");
        std::process::exit(1); // the next process continues
    }
    // A thread that still waits for the kernel would keep the process from ending.
    for thread in threads {
        thread.abort();
    }
    Box::pin(finish(&mount)).await
}

/// Ends the process without losing bytes. The next one answers the calls that still run, as after a kill.
async fn leave_at_signal(
    mount: &Arc<Mount>,
    mut terminate: Signal,
    sign_in: impl AsyncFn(),
) -> Infallible {
    loop {
        terminate.recv().await;
        // The credentials may have expired, and then only the new ones in the profile can store the bytes.
        if mount.with(|state| state.denied.is_some() && state.unsaved_bytes > 0) {
            sign_in().await;
        }
        mount.with(|state| state.is_leaving = true);
        // A store must not be dropped halfway, so it has its own task.
        let own = mount.clone();
        let storing = mount.spawn("store", async move { own.store_all().await });
        let _ = mount.env.timeout(LEAVES_WITHIN, storing).await; // the bytes that are left show a failure
        if mount.with(|state| state.unsaved_bytes == 0) {
            let end = End {
                is_replaced: true,
                ..End::default()
            };
            mount.noting.put(0, &end);
            mount.noting.flush();
            std::process::exit(0); // a task that is dropped would answer its call with EIO
        }
        mount.with(|state| state.is_leaving = false);
        tracing::warn!("the mount process stays, because its unsaved bytes cannot be stored");
    }
}

pub(super) fn kernel_config(args: &Args, prepared: &Prepared) -> Config {
    // `findmnt PATH` looks for a source first, so it would take a plain path for that of this machine.
    let source = match prepared.source.starts_with('/') {
        true => format!("main:{}", prepared.source),
        false => prepared.source.clone(),
    };
    let mut config = Config::default();
    let options = &mut config.mount_options;
    options.extend([MountOption::FSName(source), MountOption::NoAtime]);
    options.push(MountOption::Subtype("dfs".into()));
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

fn succession_of(inherited: &Inherited) -> Succession {
    Succession {
        journal: inherited.noting.clone(),
        session: inherited.noting.session(),
        generation: inherited.origin.generation,
        newest_record: Newest::only(&inherited.notes).map(|it| Seen {
            value: (),
            lsn: it.lsn,
            log_time_us: it.log_time_us,
        }),
    }
}

/// Connects the clients of the mount, and starts its tasks.
async fn start(
    call: &Call,
    args: &Args,
    prepared: Prepared,
    inherited: &Inherited,
) -> Outcome<Arc<Mount>> {
    let (noting, notes) = (inherited.noting.clone(), &inherited.notes);
    let generation = inherited.origin.generation;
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
    let succession = Some(succession_of(inherited));
    // A new client has no operation, so an undo of this command cannot take back what programs have written.
    let connecting = Fs::connect_after(call.env.clone(), cluster.connector, config, succession);
    let fs = Box::pin(connecting).await?;
    fs.will_run_for_long();
    fs.will_keep_inodes();
    Box::pin(noting.continue_session(&fs)).await?;
    grants::fetch_for_root(&fs, &prepared.options, prepared.root.inode, past).await;
    let (watcher, mut notices) = fs.watch(prepared.options.root.tree());
    let mut table = Table::new(prepared.root, past);
    adopt_nodes(&mut table, &fs, notes)?;
    if past.is_none() {
        table.reset(notices.next().await == News::Reset);
    }
    let mount = Arc::new(Mount::new(fs, watcher, table, prepared.options, noting));
    mount.with(|state| state.groups = user.map(|user| user.gids).unwrap_or_default());
    mount.with(|state| state.owners = Arc::new(prepared.owners));
    if mount.options.is_machine {
        mount.spawn("accounts", accounts::keep_reading(mount.clone()));
    }
    if mount.options.restricted.is_some() {
        mount.spawn("grants", grants::keep_renewing(mount.clone()));
    }
    mount.adopt_files(notes, generation);
    match args.metrics {
        Some(address) if generation > 0 => {
            mount.spawn("metrics", serve_metrics_later(mount.clone(), address));
        }
        Some(address) => serve_metrics(args, &mount, address).await?,
        None => {}
    }
    mount.spawn("tick", background::tick(mount.clone()));
    mount.spawn("let go", mount.clone().keep_letting_go());
    mount.spawn("notes", background::tidy_notes(mount.clone()));
    if past.is_none() {
        mount.spawn("listen", background::listen(mount.clone(), notices));
    }
    Ok(mount)
}

async fn serve_metrics(args: &Args, mount: &Arc<Mount>, address: SocketAddr) -> Outcome {
    let listener = TcpListener::bind(address).await.map_err(|error| {
        let why = format!("metrics cannot be served at {address}: {error}");
        let advice = "Choose another address for --metrics";
        cannot_mount(args, Exit::Other, why, advice)
    })?;
    mount.spawn("metrics", metrics::serve(mount.clone(), listener));
    Ok(())
}

/// The earlier process has the address until its last thread has ended (MOUNT-M6).
async fn serve_metrics_later(mount: Arc<Mount>, address: SocketAddr) {
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => return metrics::serve(mount, listener).await,
            Err(_) => mount.env.sleep(BIND_AGAIN_AFTER).await,
        }
    }
}

pub(super) fn unsaved(exit: Exit, why: impl Into<String>) -> Failure {
    let advice = "Check the files that were open; all that was fsynced or closed is stored";
    Failure::new(exit, "cannot store the last writes", why, advice)
}

/// Stores what is left. Locks and held files end with the session.
async fn finish(mount: &Mount) -> Outcome {
    let stored = mount.store_all().await;
    let closing = Box::pin(mount.fs.close());
    if let Ok(Err(refusal)) = mount.env.timeout(CLOSES_WITHIN, closing).await {
        tracing::debug!(%refusal, "the session ends with its lease");
    }
    stored.map_err(|errno| {
        let error = io::Error::from_raw_os_error(errno.code());
        unsaved(Exit::Other, error.to_string())
    })
}
