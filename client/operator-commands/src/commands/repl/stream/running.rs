//! `dfsctl repl pause|resume`: says whether the primary of the source runs a stream.
use super::super::peer_files::PeerFiles;
use super::{other_cluster, settings};
use crate::status::streams;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::profile::Profile;
use dfs_cli::remote::Cluster;
use dfs_cli::{Exit, pins, quote};
use dfs_fs::{Code, Fs, Refusal, Status};
use dfs_wire::v1::{self, NamedPinKind, PinId};
use prost::Message;
use serde_json::json;
use std::time::Duration;

const ASK_EVERY: Duration = Duration::from_millis(100);

#[derive(clap::Args, Debug)]
pub struct ResumeArgs {
    /// The name of the stream
    #[arg(value_parser = super::plain_name)]
    pub(crate) name: String,
    /// The profile with the addresses of the target; default: the one with which the stream was created
    #[arg(long, value_name = "PROFILE")]
    peer: Option<String>,
    #[command(flatten)]
    files: PeerFiles,
}

/// Returns the way from the source to the target, after trying it from here.
pub(super) async fn way_to(
    call: &Call,
    target: &Cluster,
    files: &PeerFiles,
) -> Outcome<v1::PeerCluster> {
    // Credentials are not the cause if the target also refuses this client, for example because its build is older.
    let asked = Box::pin(target.fs.pins(NamedPinKind::Stream)).await;
    asked.map_err(|refusal| refusal.naming("cannot use the target"))?;
    let mut peer = files.to_cluster(target.connector.sequencers().to_vec())?;
    peer.cluster_id = target.id().await?;
    let config = call.connections.config(&Profile::default());
    let connector = dfs_rpc::peer_cluster::connector(&call.env, &peer)?;
    connector.speak_for(&config.caller());
    let trying = async {
        let fs = Fs::connect(call.env.clone(), connector, config).await?;
        fs.pins(NamedPinKind::Stream).await?;
        let why = "its user does not have the role `administer`";
        match fs.lacks_role(v1::UserRole::Administer) {
            true => Err(Refusal::new(Code::Denied, "the target", why)),
            false => Ok(()),
        }
    };
    let Err(refusal) = Box::pin(trying).await else {
        return Ok(peer);
    };
    let why = refusal.to_string();
    Err(Failure {
        what: "the source could not use the target".to_owned(),
        why,
        advice: "Give it the credentials of an administrator there, with --peer-ca and the flags after it".to_owned(),
        ..Failure::from(refusal)
    })
}

/// Returns the settings of a stream whose source is this cluster.
async fn of_source(fs: &Fs, name: &str) -> Outcome<v1::StreamSettings> {
    let settings = settings(fs, name).await?;
    if !settings.is_target {
        return Ok(settings);
    }
    let (what, why) = (
        format!("cannot change stream/{name}"),
        "this cluster is its target",
    );
    let advice = "Run the command in its source, which dfsctl repl list names";
    Err(Failure::new(Exit::State, what, why, advice))
}

/// Returns the LSN of the record.
async fn store(fs: &Fs, name: &str, settings: &v1::StreamSettings) -> Outcome<u64> {
    let options = v1::PinOptions {
        settings: Some(settings.encode_to_vec().into()),
        ..v1::PinOptions::default()
    };
    Ok(Box::pin(fs.set_pin(&PinId::of_stream(name), options))
        .await?
        .lsn)
}

/// Returns the status once `is_final` accepts it, or at the time-out.
async fn status_when(call: &Call, fs: &Fs, is_final: impl Fn(&Status) -> bool) -> Outcome<Status> {
    let deadline = call.env.now() + call.options.timeout();
    loop {
        let status = Box::pin(fs.status()).await?;
        if is_final(&status) || call.env.now() >= deadline {
            return Ok(status);
        }
        call.env.sleep(ASK_EVERY).await;
    }
}

/// Lets the primary of the source run the stream, and returns the LSN of that record. Only the primary can tell whether it
/// reaches the target, so this waits for it.
pub(super) async fn start(
    call: &Call,
    fs: &Fs,
    name: &str,
    peer: Option<v1::PeerCluster>,
) -> Outcome<u64> {
    let mut settings = of_source(fs, name).await?;
    let runner = call.env.random_u64().max(1);
    (settings.peer, settings.runner) = (peer, runner);
    let lsn = store(fs, name, &settings).await?;
    if call.options.dry_run {
        return Ok(lsn);
    }
    let has_tried =
        |it: &v1::StreamReport| it.runner == runner && (it.is_open || !it.trouble.is_empty());
    let status = status_when(call, fs, |it| {
        streams::report(it, name).is_some_and(has_tried)
    })
    .await?;
    let report = streams::report(&status, name);
    // Without trouble, it runs, or is still reading many waiting changes.
    let Some(failing) = report.filter(|it| it.runner == runner && !it.trouble.is_empty()) else {
        return Ok(lsn);
    };
    let what = format!("stream/{name} exists, but the primary of its source cannot run it");
    let why = quote::one_line(&failing.trouble);
    let advice = format!("Follow that advice. {}", streams::outlook(failing));
    Err(Failure::new(Exit::of(failing.code()), what, why, advice))
}

pub(crate) async fn resume(call: &Call, args: ResumeArgs) -> Outcome {
    let (fs, name) = (pins::client(call).await?, args.name.as_str());
    let stored = of_source(&fs, name).await?;
    let mut peer = stored
        .peer
        .filter(|_| args.peer.is_none() && args.files.is_empty());
    if peer.is_none() {
        let profile = args.peer.as_deref().unwrap_or(&stored.peer_profile);
        let target = Box::pin(other_cluster(call, profile)).await?;
        peer = Some(Box::pin(way_to(call, &target, &args.files)).await?);
    }
    let lsn = Box::pin(start(call, &fs, name, peer)).await?;
    pins::changed(
        call,
        "StreamResumed",
        "resumed",
        &PinId::of_stream(name),
        json!({}),
        lsn,
    )
}

pub(crate) async fn pause(call: &Call, name: &str) -> Outcome {
    let fs = pins::client(call).await?;
    let mut settings = of_source(&fs, name).await?;
    settings.runner = 0;
    let lsn = store(&fs, name, &settings).await?;
    if !call.options.dry_run {
        let is_stopped = |status: &Status| streams::is_stopped(status, name);
        if !is_stopped(&Box::pin(status_when(call, &fs, is_stopped)).await?) {
            let what = format!("stream/{name} may still send changes");
            let why = "the pause is stored, but the primary has not confirmed it in time";
            return Err(Failure::new(
                Exit::TimedOut,
                what,
                why,
                "Run this again with a longer --timeout",
            ));
        }
    }
    pins::changed(
        call,
        "StreamPaused",
        "paused",
        &PinId::of_stream(name),
        json!({}),
        lsn,
    )
}
