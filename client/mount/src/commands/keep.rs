//! Runs the keeper: mounts the directory, lets mount processes serve it, and unmounts it at a signal.

use std::cell::Cell;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use dfs_cli::mounts::Connection;
use dfs_cli::{Call, Exit, Failure, Outcome};
use dfs_fs::When;
use dfs_wire::v1::{NamedPinKind, PinId, PinOptions};
use fuser::Session;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::mount::{Args, cannot_mount};
use super::prepare::{Prepared, origin_of};
use super::serve::{kernel_config, unsaved};
use super::{guard, umount};
use crate::fuse::Greeter;
use crate::keeper::records::Origin;
use crate::keeper::{Keeper, Launch, control};
use crate::rules::processes::ignores_hang_up;

/// After a signal, programs have this long to close their files.
const CLOSES_WITHIN: Duration = Duration::from_secs(2);

struct Signals([Signal; 2]);

impl Signals {
    fn catch() -> io::Result<Signals> {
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

/// Waits for SIGHUP, unless `nohup` has turned it off. It is not one of [`Signals`], because a closed terminal can send it
/// twice, and the second one must not end the wait for unsaved bytes.
async fn hang_up() {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    if !ignores_hang_up(&status)
        && let Ok(mut hang_ups) = signal(SignalKind::hangup())
    {
        hang_ups.recv().await;
        return;
    }
    std::future::pending().await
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
    let served = Box::pin(keep(call, args, prepared, ready)).await;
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

async fn keep(
    call: &Call,
    args: &Args,
    prepared: Prepared,
    ready: impl FnOnce() -> Outcome,
) -> Outcome {
    let failed = |error: io::Error| {
        let advice = "Check that /dev/fuse can be opened, and that fusermount3 is installed unless you are root";
        cannot_mount(args, Exit::Other, error.to_string(), advice)
    };
    let mut signals = Signals::catch().map_err(failed)?;
    let origin = Box::pin(origin_of(&prepared)).await?;
    let attached = Box::pin(attach(call, args, &prepared, origin)).await;
    let (mut session, keeper) = attached.map_err(failed)?;
    let directory = prepared.directory;
    if let Some(connection) = Connection::of(&directory) {
        call.env
            .spawn("control", control::serve(keeper.clone(), connection));
    }
    let (abort_file, has_served) = (umount::abort_file(&directory), Cell::new(false));
    let mut keeping = Box::pin(keeper.run(|| {
        has_served.set(true);
        if let Err(failure) = ready() {
            tracing::warn!(why = %failure.why, "the start cannot be reported");
        }
    }));
    let mut unmounter = session.unmount_callable();
    let ending = async {
        tokio::select! {
            kept = &mut keeping => return kept,
            () = signals.next() => {}
            () = hang_up() => {}
        }
        // `fuser` unmounts by the path, which may lead to another mount by now.
        let is_own = umount::abort_file(&directory) == abort_file;
        let unmount = move || is_own && unmounter.unmount().is_err();
        let is_mounted = call.env.blocking(unmount).await;
        if let Ok(kept) = call.env.timeout(CLOSES_WITHIN, &mut keeping).await {
            return kept;
        }
        let mut cut = Ok(());
        if keeper.is_connected() {
            cut = call
                .env
                .blocking(move || cut_off(&directory, abort_file, is_mounted))
                .await;
        }
        keeper.end();
        let kept = tokio::select! {
            kept = &mut keeping => kept,
            () = signals.next() => Err(unsaved(Exit::Interrupted, "a signal has ended the wait for the cluster")),
        };
        kept.and(cut.map_err(|error| Failure::local("unmount", &args.directory, &error)))
    };
    let kept = Box::pin(ending).await;
    // Dropping it would unmount, and programs would then write to the disk below instead of getting an error.
    if has_served.get() {
        std::mem::forget(session);
    }
    kept
}

/// Mounts the directory. Its calls wait until a mount process serves them.
async fn attach(
    call: &Call,
    args: &Args,
    prepared: &Prepared,
    mut origin: Origin,
) -> io::Result<(Session<Greeter>, Arc<Keeper>)> {
    let launch = Launch {
        program: std::env::current_exe()?,
        working_directory: prepared.working_directory.clone(),
        mounted: prepared.directory.clone(),
    };
    let (greeter, config) = (
        Greeter::new(&prepared.options),
        kernel_config(args, prepared),
    );
    let (greeting, directory) = (greeter.greeting.clone(), prepared.directory.clone());
    let attach = move || Session::new(greeter, directory, &config);
    let session = call.env.blocking(attach).await?;
    origin.greeting = *greeting.lock();
    let device = session.as_fd().try_clone_to_owned()?;
    // Only the end of this process may close the socket, because the mount process can serve until then.
    std::mem::forget(guard::start(&launch.program, device.try_clone()?)?);
    let keeper = Keeper::new(call.env.clone(), device.into(), origin, launch);
    Ok((session, Arc::new(keeper)))
}

/// Ends a mount that programs still use. Otherwise it would accept writes after its last store.
fn cut_off(directory: &Path, abort_file: Option<PathBuf>, is_mounted: bool) -> io::Result<()> {
    umount::abort(abort_file);
    match is_mounted {
        true => umount::unmount(directory, true).map_err(io::Error::other),
        false => Ok(()),
    }
}
