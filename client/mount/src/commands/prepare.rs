//! Checks that a directory can be mounted, and finds the properties of the mount.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use dfs_cli::remote::Cluster;
use dfs_cli::{Call, Exit, Failure, Outcome, mounts};
use dfs_fs::{Address, Consistency, Entry, Fs, MAIN_TREE, When};
use dfs_wire::limits::FILE_BYTES_MAX;
use dfs_wire::{Code, format, v1};

use super::mount::{Args, cannot_mount};
use crate::accounts;
use crate::keeper::records::Origin;
use crate::mount::Options;
use crate::rules::owners::{Numbers, Owners};
use crate::rules::table::Past;

pub(super) struct Prepared {
    pub(super) cluster: Cluster,
    /// The address as it was typed, and the absolute path of the local directory.
    pub(super) source: String,
    pub(super) directory: PathBuf,
    pub(super) working_directory: PathBuf,
    pub(super) root: Entry,
    pub(super) past: Option<Past>,
    pub(super) user: Option<v1::User>,
    pub(super) owners: Owners,
    pub(super) options: Options,
}

/// The properties that stay the same for all processes of a mount.
struct Target {
    cluster: Cluster,
    source: String,
    directory: PathBuf,
    path: Address,
    root: Entry,
    past: Option<Past>,
    shares_locks: bool,
}

pub(super) fn address_of(args: &Args) -> OsString {
    args.address.clone().unwrap_or_else(|| "/".into())
}

async fn find(call: &Call, args: &Args) -> Outcome<Target> {
    let (directory, address) = (local_directory(args)?, address_of(args));
    let needed = call.files_for(&address)?;
    if let Some(file) = needed.iter().find(|file| leads_through(file, &directory)) {
        let file = file.display();
        let why = format!("the mount would hide {file}, which it needs to reach the cluster");
        let advice = "Mount at another directory, or keep the profiles and certificates elsewhere; DFSCTL_CONFIG names the file with the profiles";
        return Err(cannot_mount(args, Exit::Usage, why, advice));
    }
    let place = Box::pin(call.place(&address)).await?;
    let cluster = Box::pin(call.cluster_with(&address)).await?;
    let (path, root) = Box::pin(cluster.fs.follow_links(&place.at, place.when)).await?;
    let source = place.typed.to_string();
    if !root.is_directory() {
        let why = format!("{source} is a {}", root.kind_name());
        return Err(cannot_mount(args, Exit::Usage, why, "Mount a directory"));
    }
    let (lsn, view) = (root.lsn, 0);
    let past = (place.when != When::Head).then_some(Past { lsn, view });
    let writing = match past {
        None => Some(writing(&cluster.fs, args).await?),
        Some(_) => None,
    };
    let is_bounded = matches!(cluster.fs.config().consistency, Consistency::BoundedUs(_));
    if is_bounded && writing == Some(Writing::Mirror) {
        call.messages.warning("a mount does not bound the age of files: on a mirror that falls behind, it shows old ones");
    }
    Ok(Target {
        cluster,
        source,
        directory,
        path,
        root: root.value,
        past,
        shares_locks: writing == Some(Writing::Possible),
    })
}

/// Looks nothing up, because the address may have another meaning by now.
async fn find_again(call: &Call, args: &Args, origin: Origin) -> Outcome<Target> {
    let cluster = Box::pin(call.cluster_with(&address_of(args))).await?;
    if cluster.id().await? != origin.cluster_id {
        let why = "its profile now leads to another cluster";
        let advice = "Change the profile back, or unmount the directory with --force";
        return Err(cannot_mount(args, Exit::State, why, advice));
    }
    Ok(Target {
        cluster,
        source: origin.source,
        directory: OsString::from_vec(origin.directory).into(),
        path: Address::in_tree(origin.tree, &origin.path)?,
        root: Entry::from_wire(origin.root)?,
        past: origin.past_lsn.map(|lsn| Past { lsn, view: 0 }),
        shares_locks: origin.shares_locks,
    })
}

/// Returns the note for [`find_again`], without the greeting of the kernel.
pub(super) async fn origin_of(prepared: &Prepared) -> Outcome<Origin> {
    Ok(Origin {
        cluster_id: prepared.cluster.id().await?,
        source: prepared.source.clone(),
        directory: prepared.directory.clone().into_os_string().into_vec(),
        tree: prepared.options.root.tree(),
        path: prepared.options.root.path().to_vec(),
        root: prepared.root.to_wire(),
        past_lsn: prepared.past.map(|past| past.lsn),
        shares_locks: prepared.options.shares_locks,
        is_machine: prepared.options.is_machine,
        ..Origin::default()
    })
}

/// A mount process has the `origin` from its keeper.
pub(super) async fn prepare(
    call: &Call,
    args: &Args,
    origin: Option<&Origin>,
) -> Outcome<Prepared> {
    let target = match origin {
        Some(origin) => Box::pin(find_again(call, args, origin.clone())).await?,
        None => Box::pin(find(call, args)).await?,
    };
    let (cluster, past, shares_locks) = (target.cluster, target.past, target.shares_locks);
    let is_read_only = args.read_only || past.is_some();
    if !(is_read_only || shares_locks) {
        let needed = format::PATCHES;
        let why = format!("writing needs data format {needed}, and the cluster uses an older one");
        let advice = "Upgrade all members of the cluster, or add --read-only";
        return Err(cannot_mount(args, Exit::State, why, advice));
    }
    let user = Box::pin(signed_in(&cluster)).await?;
    let is_machine = user
        .as_ref()
        .is_some_and(|it| it.role() == v1::UserRole::Machine);
    // The numbers of callers and owners would stand for other people.
    if origin.is_some_and(|origin| origin.is_machine != is_machine) {
        let why = "its user has gained or lost the role `machine`";
        let advice = "Change the role back, or unmount the directory with --force";
        return Err(cannot_mount(args, Exit::State, why, advice));
    }
    let restricted = user.as_ref().filter(|_| cluster.fs.is_restricted());
    if let Some(user) = restricted.filter(|_| args.allow_other) {
        let why = format!("{} cannot act for other users", user.name);
        let advice = "Omit --allow-other, or sign in as a user with the role `machine`";
        return Err(cannot_mount(args, Exit::Denied, why, advice));
    }
    let owners = match &user {
        Some(_) if is_machine => accounts::read(&cluster.fs).await?,
        Some(user) if !args.allow_other => owners_for(user),
        _ => Owners::default(),
    };
    let options = Options {
        root: target.path,
        is_read_only,
        shares_locks,
        is_machine,
        restricted: restricted.map(|user| user.uid),
        local_user: rustix::process::geteuid().as_raw(),
        allows_others: args.allow_other,
        inodes_max: args.inodes,
        file_bytes_max: file_bytes_max(&cluster.fs).await,
    };
    Ok(Prepared {
        cluster,
        source: target.source,
        directory: target.directory,
        working_directory: std::env::current_dir().unwrap_or_default(),
        root: target.root,
        past,
        user,
        owners,
        options,
    })
}

fn local_directory(args: &Args) -> Outcome<PathBuf> {
    let path = &args.directory;
    // Scripts may rely on this, so it is not refused.
    if mounts::mounted_at(path).is_some() {
        tracing::warn!("dfs is already mounted there; the new mount hides the earlier one");
    }
    // The second call reaches the process of a mount even if the kernel has cached its root.
    let found = path.canonicalize().and_then(|it| it.read_dir().map(|_| it));
    found.map_err(|error| {
        if error.raw_os_error() == Some(libc::ENOTCONN) {
            let why = "the process of an earlier mount there has ended";
            let advice = format!(
                "Run dfsctl umount {} first",
                dfs_cli::quote::path_for_shell(path)
            );
            return cannot_mount(args, Exit::State, why, &advice);
        }
        let mut failure = Failure::local("mount at", path, &error);
        if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) {
            failure.advice = "Name an existing local directory as the last argument".into();
        }
        failure
    })
}

/// Returns whether a search for the file would enter the directory. A mount process would then wait for itself.
fn leads_through(file: &Path, directory: &Path) -> bool {
    let file = std::path::absolute(file).unwrap_or_default();
    let is_inside = |path: &Path| {
        path.canonicalize()
            .is_ok_and(|it| it.starts_with(directory))
    };
    file.ancestors().any(is_inside)
}

/// Says whether a cluster accepts the writes and locks of a mount.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Writing {
    Possible,
    Mirror,
    OlderFormat,
}

/// Plans an unlock, which needs the same format as writes. Unlike the status of the cluster, this is open to every user.
async fn writing(fs: &Fs, args: &Args) -> Outcome<Writing> {
    let lock = v1::FileLock {
        end: u64::MAX,
        ..v1::FileLock::default()
    };
    let (fs, any_inode) = (fs.with_dry_run(true), 1);
    match Box::pin(fs.unlock(MAIN_TREE, any_inode, lock)).await {
        Ok(()) => Ok(Writing::Possible),
        Err(it) if it.state_cause() == v1::StateCause::SafeMode => Ok(Writing::Possible),
        Err(it) if it.state_cause() == v1::StateCause::Mirror => match args.read_only {
            true => Ok(Writing::Mirror),
            false => Err(it
                .advice("Add --read-only, or use its source, which dfsctl repl list names")
                .into()),
        },
        Err(it) if matches!(it.code(), Code::State | Code::Mismatch | Code::Invalid) => {
            Ok(Writing::OlderFormat)
        }
        Err(refusal) => Err(refusal.into()),
    }
}

async fn signed_in(cluster: &Cluster) -> Outcome<Option<v1::User>> {
    let identified = match cluster.connector.identified().await {
        // An older build has no users.
        Err(refusal) if matches!(refusal.code(), Code::Mismatch | Code::Invalid) => {
            return Ok(None);
        }
        identified => identified?,
    };
    if identified.name.is_empty() {
        return Ok(None);
    }
    let users = cluster.fs.access().await?.users;
    Ok(users.into_iter().find(|user| user.name == identified.name))
}

fn owners_for(user: &v1::User) -> Owners {
    let gid = rustix::process::getegid().as_raw();
    Owners {
        user: Numbers::pairing(rustix::process::geteuid().as_raw(), user.uid),
        group: Numbers::pairing(gid, user.gids.first().copied().unwrap_or(gid)),
    }
}

/// Without the setting, a lower limit is reported when the bytes are stored, and not by the write.
async fn file_bytes_max(fs: &Fs) -> u64 {
    let settings = Box::pin(fs.settings(When::Head)).await;
    let mut all = settings
        .map(|seen| seen.value)
        .unwrap_or_default()
        .into_iter();
    let found = all.find(|it| it.setting == v1::Setting::FileBytesMax as u32);
    found.map_or(FILE_BYTES_MAX, |setting| setting.value)
}
