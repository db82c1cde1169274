//! Makes, runs and deletes streams, which replicate a directory between two clusters.
mod again;
mod buckets;
mod lag;
pub(super) mod list;
pub(super) mod running;
mod warnings;

use super::peer_files::PeerFiles;
use crate::commands::pin::Policy;
use again::Again;
use dfs_cli::address::escape;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::remote::Cluster;
use dfs_cli::{Exit, ask, figures, parse_bytes, pins, quote};
use dfs_fs::{Code, Fs, Refusal, Stream, StreamEnd, StreamOptions};
use dfs_wire::v1::{self, PinId, PinPolicy};
use serde_json::json;
use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

/// `repl get` is often used while the other cluster is away, and must not wait for it.
const WARNINGS_WITHIN: Duration = Duration::from_secs(2);

#[derive(clap::Args, Debug)]
pub struct CreateArgs {
    /// The name of the stream in both clusters
    name: String,
    /// The directory whose entries and changes are sent
    source: OsString,
    /// The directory that gets them, such as PROFILE:/PATH; it must exist, and its files that differ are replaced
    target: OsString,
    /// Also send the entries and changes of TARGET to SOURCE
    #[arg(long)]
    two_way: bool,
    /// The log and files that each cluster may keep for it beyond the retention; default: the setting pin_budget_mib
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    budget: Option<u64>,
    /// The action when a cluster keeps more; default: drop
    #[arg(long, value_enum)]
    policy: Option<Policy>,
    /// Send nothing until `dfsctl repl resume` or `dfsctl repl run`
    #[arg(long, conflicts_with = "peer_ca")]
    paused: bool,
    #[command(flatten)]
    files: PeerFiles,
}

#[derive(clap::Args, Debug)]
pub struct RunArgs {
    /// The name of the stream
    #[arg(value_parser = plain_name)]
    pub(super) name: String,
    /// The profile of the other cluster; default: the one with which the stream was created
    #[arg(long, value_name = "PROFILE")]
    peer: Option<String>,
    /// End when no change waits, or at the first failure
    #[arg(long)]
    until_idle: bool,
}

/// Accepts `stream/NAME` too, because messages print that.
pub(super) fn plain_name(typed: &str) -> Result<String, Infallible> {
    Ok(typed.strip_prefix("stream/").unwrap_or(typed).to_owned())
}

pub(super) async fn create(call: &Call, args: CreateArgs) -> Outcome {
    let source = Box::pin(end_at(call, &args.name, &args.source)).await?;
    let target = Box::pin(end_at(call, &args.name, &args.target)).await?;
    let id = PinId::of_stream(&args.name);
    if source.cluster == target.cluster {
        let why = "both directories are in the same cluster";
        let advice = "Name the other cluster by its profile, as in other:/path";
        return Err(Failure::usage(format!("cannot create {id}"), why, advice));
    }
    let mut peer = None;
    if !args.paused {
        let cluster = Box::pin(call.cluster_with(&args.target)).await?;
        peer = Some(
            Box::pin(running::way_to(call, &cluster, &args.files))
                .await?
                .0,
        );
    }
    let options = v1::PinOptions {
        budget_bytes: args.budget,
        policy: args.policy.map(|policy| PinPolicy::from(policy) as i32),
        ..v1::PinOptions::default()
    };
    // A dry run comes first, so that nobody confirms a stream that is then refused.
    let tried = Box::new([&source, &target].map(|end| StreamEnd {
        fs: end.fs.with_dry_run(true),
        ..end.clone()
    }));
    let mut made = Box::pin(Stream::create(
        &tried[0],
        &tried[1],
        args.two_way,
        options.clone(),
    ))
    .await?;
    Box::pin(warnings::of_ring(call, &source, &target)).await;
    Box::pin(buckets::warn(call, [&source, &target], args.two_way)).await;
    Box::pin(warnings::confirm_replaced_files(call, &source, &target)).await?;
    if !call.options.dry_run {
        made = Box::pin(Stream::create(&source, &target, args.two_way, options)).await?;
    }
    Box::pin(warnings::of_opposite_stream(call, &source, &target)).await;
    if !args.paused && !call.options.dry_run {
        let fs = source.fs.with_if_lsn(None);
        Box::pin(running::start(call, &fs, &args.name, peer)).await?;
    }
    let fields = json!({ "two_way": args.two_way, "paused": args.paused });
    pins::changed(call, "StreamCreated", "created", &id, fields, made.lsn)
}

/// Repeats the warnings about settings of buckets, because these may be newer than the stream. A failure only omits them.
pub(super) async fn warn_of_buckets(call: &Call, name: &str) {
    let warning = async {
        let fs = pins::client(call).await.ok()?;
        let pin = Box::pin(fs.pin(&PinId::of_stream(name)))
            .await
            .ok()?
            .value
            .pin?;
        let settings = Stream::settings_of(&pin).ok()?;
        let open = async |address| {
            let address = OsString::from_vec(address);
            Box::pin(end_at(call, name, &address)).await.ok()
        };
        let own = open(address_in("", &pin.path)).await?;
        let other = async {
            let other = open(peer_address(&settings)).await?;
            // On this machine, the profile may name any cluster.
            let theirs = self::settings(&other.fs, name).await.ok()?;
            (theirs.id == settings.id && other.cluster != own.cluster).then_some(other)
        };
        Box::pin(buckets::warn_again(call, &own, other, settings.is_two_way)).await;
        Some(())
    };
    let _omitted = call.env.timeout(WARNINGS_WITHIN, Box::pin(warning)).await;
}

async fn end_at(call: &Call, name: &str, address: &OsStr) -> Outcome<StreamEnd> {
    let place = Box::pin(call.target(address)).await?;
    let cluster = Box::pin(call.cluster_with(address)).await?;
    Ok(StreamEnd {
        fs: place.fs,
        name: name.to_owned(),
        top: place.at,
        cluster: number_of(&cluster).await?,
        profile: place.profile.unwrap_or_default(),
    })
}

/// Returns the number by which streams know a cluster.
async fn number_of(cluster: &Cluster) -> Outcome<u64> {
    let id = cluster.id().await?;
    let first = id.iter().take(size_of::<u64>());
    Ok(first.fold(0, |number, byte| (number << 8) | u64::from(*byte)))
}

async fn settings(fs: &Fs, name: &str) -> Result<v1::StreamSettings, Refusal> {
    Stream::settings_of(&Stream::pin_in(fs, name).await?)
}

/// Returns the directory of the other end as a user types it.
fn peer_address(settings: &v1::StreamSettings) -> Vec<u8> {
    let as_text = settings.peer_path.trim_start_matches('/').as_bytes();
    let path = settings.exact_peer_path.as_deref().unwrap_or(as_text);
    address_in(&settings.peer_profile, path)
}

/// Returns a path in the cluster of a profile as a user types it. An empty profile is the cluster in use.
fn address_in(profile: &str, path: &[u8]) -> Vec<u8> {
    match profile {
        "" => escape(path),
        _ => [profile.as_bytes(), b":", &escape(path)].concat(),
    }
}

async fn peer(call: &Call, profile: &str) -> Outcome<Fs> {
    let cluster = other_cluster(call, profile).await?;
    Ok(cluster.fs.with_dry_run(call.options.dry_run))
}

async fn other_cluster(call: &Call, profile: &str) -> Outcome<Cluster> {
    let cluster = Box::pin(call.connections.cluster_of(Some(profile))).await?;
    // The stream has the name from the machine where it was created, and many profiles are called `default`.
    if cluster.id().await? == Box::pin(call.connections.cluster()).await?.id().await? {
        let what = "cannot reach the other cluster of the stream";
        let why = format!("on this machine, the profile `{profile}` is the cluster in use");
        let advice = "Name the profile of the other cluster with --peer";
        return Err(Failure::new(Exit::State, what, why, advice));
    }
    Ok(cluster)
}

pub(super) async fn run(call: &Call, args: RunArgs) -> Outcome {
    let own = call.connections.cluster().await?;
    let stored = settings(&own.fs, &args.name).await?.peer_profile;
    let other = other_cluster(call, args.peer.as_deref().unwrap_or(&stored)).await?;
    if call.options.dry_run {
        if other.fs.is_known_mirror().await {
            call.warn_of_mirror("the other cluster");
        }
        let id = PinId::of_stream(&args.name);
        call.messages.note(&format!("would run {id}"));
        return Ok(());
    }
    // The user who runs it has not made these changes.
    let fs = call.connections.client_named(&own, Stream::ACTOR).await?;
    let peer = call.connections.client_named(&other, Stream::ACTOR).await?;
    let fs = fs.with_if_lsn(call.options.if_lsn);
    Box::pin(send(call, &args, &fs, &peer)).await
}

async fn send(call: &Call, args: &RunArgs, fs: &Fs, peer: &Fs) -> Outcome {
    let (id, options) = (PinId::of_stream(&args.name), StreamOptions::default());
    let mut stream = Box::pin(Stream::open(fs, &args.name, peer, &options)).await?;
    call.messages.note(&format!("running {id}"));
    let (mut changes, mut conflicts) = (0, 0);
    loop {
        let advanced = Box::pin(stream.advance(Stream::ROUND_CHANGES)).await;
        for conflict in stream.last_conflicts() {
            let conflict = quote::shown(conflict.as_bytes());
            call.messages.note(&format!("conflict: {conflict}"));
        }
        let progress = match advanced {
            Err(refusal) if args.until_idle => return Err(refusal.into()),
            Err(refusal) => {
                Box::pin(recover(call, &mut stream, refusal)).await?;
                continue;
            }
            Ok(progress) => progress,
        };
        changes += progress.changes;
        conflicts += progress.conflicts.len() as u64;
        match (progress.is_idle, args.until_idle) {
            (true, true) => break,
            (true, false) => Box::pin(stream.wait()).await,
            (false, _) => {}
        }
    }
    let line = format!(
        "{id} is idle after {} and {}",
        figures::count(changes, "change", "changes"),
        figures::count(conflicts, "conflict", "conflicts")
    );
    let fields = json!({ "name": id.name, "changes": changes, "conflicts": conflicts });
    (call.output).result("StreamIdle", 0, fields, id.name.as_bytes(), &line)
}

/// Opens the stream again, for as long as the refusals are those of an outage.
async fn recover(call: &Call, stream: &mut Stream, mut refusal: Refusal) -> Outcome {
    for failures in 0.. {
        let Some(pause) = Stream::pause_after(&refusal, failures, &call.env) else {
            break;
        };
        let problem = quote::one_line(&refusal.to_string());
        call.messages.note(&format!("retrying: {problem}"));
        call.env.sleep(pause).await;
        match Box::pin(stream.reopen()).await {
            Ok(()) => return Ok(()),
            Err(next) => refusal = next,
        }
    }
    Err(refusal.into())
}

/// Deletes both ends. The one in the cluster in use is last, because a repeated command needs it to find the other one.
/// A copy of a cluster deletes only its own.
pub(super) async fn delete(call: &Call, name: &str, profile: Option<&str>) -> Outcome {
    let (fs, id) = (pins::client(call).await?, PinId::of_stream(name));
    let pin = Stream::pin_in(&fs, name).await?;
    let mut own = match Stream::settings_of(&pin) {
        // An earlier deletion was interrupted, so the other end is no longer known.
        Err(refusal) if refusal.code() == Code::State => None,
        own => Some(own?),
    };
    if let (Some(own), Some(profile)) = (&mut own, profile) {
        own.peer_profile = profile.to_owned();
    }
    let cluster = number_of(&Box::pin(call.connections.cluster()).await?).await?;
    let original = own.as_ref().filter(|it| it.cluster == cluster);
    let again = match original.filter(|it| !it.is_target) {
        Some(settings) => Some(Box::pin(Again::of(call, &fs, &pin, settings)).await),
        None => None,
    };
    if !call.options.dry_run {
        let ends = own.as_ref().map_or(String::new(), |own| {
            let (path, peer) = (pins::path(&pin), quote::one_line(&own.peer_profile));
            format!(" between {path} and the cluster `{peer}`")
        });
        let question =
            format!("delete {id}{ends}? All files stay, but changes that wait are not sent");
        ask::confirm(&question, call.options.yes)?;
        Box::pin(check_not_replaced(&fs, &pin)).await?;
    }
    let fields = json!({ "create_again": again.as_ref().and_then(Again::for_scripts) });
    let mut deleted = Ok(());
    if let Some(own) = original {
        // A deletion that this cluster refuses must not end the stream.
        let trial = fs.with_dry_run(true);
        Box::pin(trial.remove_pin(&id)).await?;
        match again {
            Some(again) => again.note(call),
            None => again::note_in_target(call),
        }
        deleted = Box::pin(delete_peer(call, own)).await;
    }
    let lsn = Box::pin(fs.remove_pin(&id)).await?.lsn;
    pins::changed(call, "StreamDeleted", "deleted", &id, fields, lsn)?;
    let advice = format!(
        "Run this in the other cluster, or in its mirror if that was promoted: dfsctl pin delete {id}"
    );
    if own.is_none() {
        call.messages
            .note(&format!("the other end may be left. {advice}"));
    } else if let Some(copied) = own.as_ref().filter(|_| original.is_none()) {
        call.messages.note(&format!(
            "the other end stays, because this cluster is a copy, and the original may still use it\n  \
             do: if the original is gone, run this in the other cluster: dfsctl pin delete {id}"
        ));
        again::note_in_copy(call, &pin, copied);
    }
    deleted.map_err(|failure| Failure {
        what: format!("cannot delete the other end of {id}"),
        why: format!("{}: {}", failure.what, failure.why),
        advice,
        ..failure
    })
}

/// Refuses if another stream has got the name since the pin was read.
async fn check_not_replaced(fs: &Fs, pin: &v1::NamedPin) -> Outcome {
    let id = pin.id();
    let now = fs.pin(&id).await?.value.pin.unwrap_or_default();
    if now.created_lsn == pin.created_lsn {
        return Ok(());
    }
    Err(Failure::new(
        Exit::Conflict,
        format!("cannot delete {id}"),
        "it was deleted and created again while this command ran",
        "If the new stream should be deleted too, run this again",
    ))
}

async fn delete_peer(call: &Call, own: &v1::StreamSettings) -> Outcome {
    let profile = &own.peer_profile;
    let peer = peer(call, profile).await?;
    let is_missing = format!(
        "warning: the cluster of the profile `{profile}` does not have the other end\n  \
         do: if another cluster has it, create no new stream with `{profile}`, and run this in that cluster: dfsctl pin delete {}",
        PinId::of_stream(&own.peer_name)
    );
    match settings(&peer, &own.peer_name).await {
        Ok(other) if other.id != own.id => call.messages.warning(&is_missing),
        Err(refusal) if refusal.code() == Code::NotFound => call.messages.warning(&is_missing),
        Err(refusal) if refusal.code() != Code::State => return Err(refusal.into()),
        _ => {
            Box::pin(peer.remove_pin(&PinId::of_stream(&own.peer_name))).await?;
        }
    }
    Ok(())
}
