//! `dfsctl repl pause|resume`: says whether the primary of the source runs a stream.
use super::super::peer_files::{PeerFiles, warn_of_expiry};
use super::{number_of, other_cluster, settings};
use crate::status::streams;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::profile::Profile;
use dfs_cli::remote::Cluster;
use dfs_cli::{Exit, pins, quote};
use dfs_fs::{Code, Fs, Refusal, Status, Stream};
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

/// Returns the way from the source to the target, and the client with which it was tried from here.
pub(super) async fn way_to(
    call: &Call,
    target: &Cluster,
    files: &PeerFiles,
) -> Outcome<(v1::PeerCluster, Fs)> {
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
            false => Ok(fs),
        }
    };
    let refusal = match Box::pin(trying).await {
        Ok(fs) => {
            Box::pin(warn_of_expiry(call, &fs, &peer)).await;
            return Ok((peer, fs));
        }
        Err(refusal) => refusal,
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
    let report = streams::report(&status, name).filter(|it| it.runner == runner);
    // Without trouble, it runs, or still waits for its target, or is still reading many waiting changes.
    let Some(failing) = report.filter(|it| !it.trouble.is_empty()) else {
        if let Some(waiting) = report.filter(|it| !it.delay.is_empty()) {
            call.messages.warning(&format!(
                "warning: stream/{name} sends nothing yet: {}\n  do: check its state later: dfsctl repl get {name}",
                quote::one_line(&waiting.delay)
            ));
        }
        return Ok(lsn);
    };
    let what = match failing.has_ended {
        true => format!("stream/{name} cannot be resumed"),
        false => format!("stream/{name} exists, but the primary of its source cannot run it"),
    };
    let why = quote::one_line(&failing.trouble);
    let advice = format!("Follow that advice. {}", streams::outlook(failing));
    Err(Failure::new(Exit::of(failing.code()), what, why, advice))
}

/// Refuses a cluster that is not the target, before its addresses replace those that work. `signed_in` has the
/// credentials of the stream, because the user may not see pins there.
async fn check_other_end(
    name: &str,
    own: &v1::StreamSettings,
    target: &Cluster,
    signed_in: &Fs,
    profile: &str,
) -> Outcome {
    let (exit, why) = match settings(signed_in, &own.peer_name).await {
        Ok(other) if other.id != own.id || !other.is_target => (
            Exit::of(Code::Mismatch),
            "has a stream of this name that is not its other end",
        ),
        Ok(other) if other.cluster != number_of(target).await? => {
            (Exit::of(Code::Trimmed), "is only a copy of its target")
        }
        Err(refusal) if refusal.code() == Code::NotFound => {
            (Exit::NotFound, "does not have its other end")
        }
        // The primary explains an end that is partly deleted.
        Err(refusal) if refusal.code() != Code::State => return Err(refusal.into()),
        _ => return Ok(()),
    };
    let advice = format!(
        "Nothing was changed. Name the profile of its target with --peer; it was created with `{}`. If that cluster or its \
         end there is gone, the stream cannot continue. {}",
        quote::one_line(&own.peer_profile),
        Stream::advice_at_end(name)
    );
    let profile = quote::one_line(profile);
    let why = format!("the cluster of the profile `{profile}` {why}");
    let what = format!("cannot resume stream/{name}");
    Err(Failure::new(exit, what, why, advice))
}

pub(crate) async fn resume(call: &Call, args: ResumeArgs) -> Outcome {
    let (fs, name) = (pins::client(call).await?, args.name.as_str());
    let stored = of_source(&fs, name).await?;
    let mut peer = stored
        .peer
        .clone()
        .filter(|_| args.peer.is_none() && args.files.is_empty());
    if peer.is_none() {
        let profile = args.peer.as_deref().unwrap_or(&stored.peer_profile);
        let target = Box::pin(other_cluster(call, profile)).await?;
        let (way, signed_in) = Box::pin(way_to(call, &target, &args.files)).await?;
        Box::pin(check_other_end(name, &stored, &target, &signed_in, profile)).await?;
        peer = Some(way);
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
