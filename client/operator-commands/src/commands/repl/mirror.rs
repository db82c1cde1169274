//! The commands for mirrors. This file creates them, and has what the others share.
pub(super) mod demote;
mod fork;
pub(super) mod list;
pub(super) mod promote;
pub(super) mod rewind;
mod streams;
pub(super) mod verify;

use super::peer_files::{PeerFiles, warn_of_expiry};
use crate::commands::encrypt;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::profile::{Profile, check_sequencer};
use dfs_cli::remote::Cluster;
use dfs_cli::{Exit, ask, figures, parse_bytes};
use dfs_fs::{Address, Fs, When};
use dfs_rpc::caller::Caller;
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::roles::Connector;
use dfs_wire::v1::NamedPinKind;
use dfs_wire::v1::history_change::Change;
use dfs_wire::{Code, Refusal, format, v1};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

/// The pause between two looks at a cluster.
const ASK_EVERY: Duration = Duration::from_millis(50);

// The mirror that this cluster becomes. This is no doc comment, because clap would show it as the help of the command.
#[derive(clap::Args, Debug)]
pub struct CreateArgs {
    /// The name of the mirror
    #[arg(value_parser = mirror_name)]
    name: String,
    /// The sequencers of the other cluster
    #[arg(long, value_name = "HOST:PORT", required = true, value_delimiter = ',', value_parser = check_sequencer)]
    peer: Vec<String>,
    #[command(flatten)]
    files: PeerFiles,
    /// Fetch at most this much in a second: 20MiB; 0: no limit, which is the default; keep: the limit that the mirror has
    #[arg(long, value_name = "SIZE", value_parser = bandwidth)]
    bandwidth: Option<Bandwidth>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bandwidth {
    BytesPerSecond(u64),
    /// Advice uses it, because a source does not know the limits of its mirrors.
    Keep,
}

fn bandwidth(text: &str) -> Result<Bandwidth, String> {
    match text {
        "keep" => Ok(Bandwidth::Keep),
        _ => parse_bytes(text).map(Bandwidth::BytesPerSecond),
    }
}

fn mirror_name(name: &str) -> Result<String, String> {
    dfs_wire::pins::check_name(name).map(|()| name.to_owned())
}

/// The other cluster.
struct Peer {
    /// Its sequencers, for messages.
    address: String,
    fs: Fs,
    connector: Arc<NodeConnector>,
    lineage: v1::LogLineage,
    /// Present if it is a mirror.
    mirror: Option<v1::Mirror>,
}

impl Peer {
    /// Returns whether its log has records of this cluster.
    fn continues(&self, source: &v1::PeerCluster) -> bool {
        let mut parts = self.lineage.parts.iter();
        parts.any(|it| it.cluster_id == source.cluster_id)
    }

    async fn open(call: &Call, source: &v1::PeerCluster) -> Outcome<Peer> {
        let config = call.connections.config(&Profile::default());
        let connector = dfs_rpc::peer_cluster::connector(&call.env, source)?;
        connector.speak_for(&config.caller());
        let address = source.sequencers.join(", ");
        let opening = async {
            let fs = Fs::connect(call.env.clone(), connector.clone(), config).await?;
            Ok::<_, Refusal>(Peer {
                address: address.clone(),
                lineage: fs.lineage().await?,
                mirror: history(call, &connector).await?.mirror.map(|it| *it),
                fs,
                connector,
            })
        };
        let opened = Box::pin(opening).await;
        opened.map_err(|refusal| unusable(&address, refusal))
    }
}

/// Reports a refusal of the other cluster.
fn unusable(address: &str, refusal: Refusal) -> Failure {
    let why = refusal.to_string();
    let refusal = match refusal.code() {
        Code::Denied => refusal.advice(
            "Name the credentials of an administrator there, with --peer-ca and the flags after it",
        ),
        Code::Unavailable | Code::TimedOut => refusal.advice(
            "Check that it runs and that this machine reaches it; dfsctl status shows its problems if you run it there",
        ),
        _ => refusal,
    };
    Failure {
        what: format!("cannot use the cluster at {address}"),
        why,
        is_of_peer: true,
        ..Failure::from(refusal)
    }
}

impl CreateArgs {
    /// Returns the settings of a mirror of the other cluster, which must answer.
    async fn resolve(&self, call: &Call, own: &Cluster) -> Outcome<(v1::Mirror, Peer)> {
        let mut source = self.files.to_cluster(self.peer.clone())?;
        let peer = Box::pin(Peer::open(call, &source)).await?;
        source.cluster_id = bytes::Bytes::copy_from_slice(peer.lineage.cluster_id());
        if source.cluster_id == own.id().await? {
            let (why, advice) = ("it is this cluster", "Name another cluster with --peer");
            return Err(Failure::usage(
                format!("cannot use {}", self.peers()),
                why,
                advice,
            ));
        }
        Box::pin(warn_of_expiry(call, &peer.fs, &source)).await;
        let mirror = v1::Mirror {
            name: self.name.clone(),
            source: Some(source),
            bytes_per_s: self.bytes_per_s(),
            ..v1::Mirror::default()
        };
        Ok((mirror, peer))
    }

    /// Replaces `--bandwidth keep` by the limit of this mirror.
    fn keep_limit_of(&mut self, mirror: &v1::Mirror) {
        if self.bandwidth == Some(Bandwidth::Keep) {
            self.bandwidth = Some(Bandwidth::BytesPerSecond(mirror.bytes_per_s));
        }
    }

    /// A cluster that is no mirror yet has no limit to keep.
    fn bytes_per_s(&self) -> u64 {
        match self.bandwidth {
            Some(Bandwidth::BytesPerSecond(limit)) => limit,
            Some(Bandwidth::Keep) | None => 0,
        }
    }

    fn peers(&self) -> String {
        self.peer.join(",")
    }

    /// Prints that the cluster is a mirror now. `done` says what has happened before.
    fn report(&self, call: &Call, kind: &str, lsn: u64, done: &str) -> Outcome {
        let (name, dry_run) = (&self.name, call.options.dry_run);
        let fields = json!({ "name": name, "peer": self.peer, "bytes_per_s": self.bytes_per_s(), "dry_run": dry_run });
        let is = if dry_run { "would be" } else { "is" };
        let line = format!(
            "{done}this cluster {is} the mirror {name} of {}",
            self.peers()
        );
        call.output
            .result(kind, lsn, fields, name.as_bytes(), &line)
    }
}

/// Asks the leader until the time-out.
async fn history(
    call: &Call,
    connector: &Arc<NodeConnector>,
) -> Result<v1::HistoryAnswer, Refusal> {
    let mut last = Refusal::new(Code::Unavailable, "the sequencer", "it does not answer");
    let asking = async {
        loop {
            let asked = async { connector.sequencer().await?.history(Caller::own()).await };
            match asked.await {
                Err(refusal) if refusal.is_retryable() => last = refusal,
                answer => return answer,
            }
            call.env.sleep(ASK_EVERY).await;
        }
    };
    let answer = call
        .env
        .timeout(call.options.timeout(), Box::pin(asking))
        .await;
    answer.unwrap_or(Err(last))
}

/// Replaces the mirror of `seen`. Returns false if that or the log has changed since.
async fn set(own: &Cluster, seen: &v1::HistoryAnswer, mirror: Option<v1::Mirror>) -> Outcome<bool> {
    let set = v1::SetMirror {
        version: seen.mirror.as_ref().map_or(0, |it| it.version),
        mirror,
        next_lsn: seen.next_lsn,
    };
    let change = Some(Change::SetMirror(Box::new(set)));
    let sequencer = own.connector.sequencer().await?;
    let changing = sequencer.change_history(Caller::own(), v1::HistoryChange { change });
    match changing.await {
        Ok(_) => Ok(true),
        Err(refusal) if refusal.code() == Code::Conflict => Ok(false),
        Err(refusal) => Err(refusal.into()),
    }
}

/// Returns the settings of the mirror `name`, which this cluster must be.
fn named(seen: &v1::HistoryAnswer, name: &str) -> Outcome<v1::Mirror> {
    let why = match seen.mirror.as_deref() {
        Some(mirror) if mirror.name == name => return Ok(mirror.clone()),
        Some(mirror) => format!("it is the mirror {}", mirror.name),
        None => "it is no mirror".to_owned(),
    };
    let what = format!("this cluster is not the mirror {name}");
    let advice = format!(
        "Run the command on the mirror, with --profile; dfsctl repl list shows its name. To check a stream, compare its directories with dfsctl diff; dfsctl repl get {name} shows them"
    );
    Err(Failure::new(Exit::State, what, why, advice))
}

/// Changes the settings of the mirror `name`. Its copier changes them too, so this may take several attempts.
/// Returns the previous settings.
async fn edit(
    call: &Call,
    own: &Cluster,
    name: &str,
    edit: impl Fn(&mut v1::Mirror),
) -> Outcome<v1::Mirror> {
    loop {
        let seen = history(call, &own.connector).await?;
        let replaced = named(&seen, name)?;
        let mut mirror = replaced.clone();
        edit(&mut mirror);
        if call.options.dry_run || set(own, &seen, Some(mirror)).await? {
            return Ok(replaced);
        }
    }
}

/// LOG-M1: makes the cluster a mirror at a moment at which `may_end` accepts the last LSN of its log, by returning the LSN
/// that is handed over (LOG-M2). Returns the last LSN, or `None` if there was no such moment until the time-out.
async fn begin(
    call: &Call,
    own: &Cluster,
    mirror: v1::Mirror,
    may_end: impl AsyncFn(u64) -> Outcome<Option<u64>>,
) -> Outcome<Option<u64>> {
    let deadline = call.env.now() + call.options.timeout();
    while call.env.now() < deadline {
        let seen = history(call, &own.connector).await?;
        check_ordinary(&seen)?;
        let lsn = seen.next_lsn.saturating_sub(1);
        if let Some(handed_over_lsn) = may_end(lsn).await? {
            let mirror = v1::Mirror {
                handed_over_lsn,
                ..mirror.clone()
            };
            if set(own, &seen, Some(mirror)).await? {
                return Ok(Some(lsn));
            }
        }
        call.env.sleep(ASK_EVERY).await;
    }
    Ok(None)
}

fn check_ordinary(seen: &v1::HistoryAnswer) -> Outcome {
    let Some(mirror) = &seen.mirror else {
        return Ok(());
    };
    let why = format!("it is the mirror {} already", mirror.name);
    let (what, advice) = (
        "cannot make this cluster a mirror",
        "See its state: dfsctl repl list",
    );
    Err(Failure::new(Exit::State, what, why, advice))
}

fn never_quiet() -> Failure {
    let (what, why) = ("cannot make this cluster a mirror", "its log keeps growing");
    Failure::new(
        Exit::Unavailable,
        what,
        why,
        "Stop its clients, and run this again",
    )
}

/// Refuses a peer that cannot be the source of a new mirror.
async fn check_source(args: &CreateArgs, own: &Cluster, peer: &Peer) -> Outcome {
    let what = format!("cannot mirror {}", args.peers());
    if peer.mirror.is_some() {
        let advice = "Name its source instead, or promote it first";
        return Err(Failure::new(
            Exit::State,
            what,
            "it is a mirror itself",
            advice,
        ));
    }
    check_formats(&what, &peer.connector, &own.connector).await?;
    let pin = v1::PinId::of_mirror(&args.name);
    let (trial, root) = (peer.fs.with_dry_run(true), Address::default());
    let creating = trial.create_pin(&pin, &root, When::Head, v1::PinOptions::default());
    match Box::pin(creating).await {
        Ok(_) => Ok(()),
        Err(refusal) if refusal.code() == Code::Invalid => {
            // An older build refuses the kind of the pin with this code, but the code has other causes too.
            let status = Box::pin(peer.fs.status()).await?;
            let answers = status.materializers.iter();
            if !answers
                .filter_map(|(_, it)| it.as_ref().ok())
                .any(predates_mirrors)
            {
                return Err(refusal.naming(what).into());
            }
            let (why, advice) = (
                "it runs an older build",
                "Upgrade it first, as deploy/UPGRADE.md shows",
            );
            Err(Failure::new(Exit::State, what, why, advice))
        }
        Err(refusal) if refusal.code() != Code::Exists => Err(refusal.naming(what).into()),
        Err(_) => {
            let why = format!("it has a mirror named {} already", args.name);
            let advice = format!(
                "Choose another name. If that mirror is gone, run there: dfsctl pin delete {pin}"
            );
            Err(Failure::new(Exit::Conflict, what, why, advice))
        }
    }
}

/// Refuses a mirror with an older data format than its source. One of format 14 would follow, but could not be promoted.
async fn check_formats(what: &str, source: &NodeConnector, mirror: &NodeConnector) -> Outcome {
    let (theirs, own) = (format_of(source).await?, format_of(mirror).await?);
    // The sequencer refuses earlier formats itself.
    if own >= format::MIRRORS {
        format::import(what, theirs, "the mirror", own)?;
    }
    Ok(())
}

async fn format_of(cluster: &NodeConnector) -> Result<u32, Refusal> {
    let status = cluster.sequencer().await?.status().await?;
    Ok(status.members.map_or(0, |it| it.format))
}

fn predates_mirrors(materializer: &v1::MaterializerStatusAnswer) -> bool {
    let formats = materializer.formats.as_ref();
    formats.is_some_and(|it| it.understood < format::MIRRORS)
}

/// Refuses early what the copier would refuse: afterwards the security of this cluster cannot be changed.
async fn check_security(own: &Cluster, peer: &Peer, last_lsn: u64) -> Outcome {
    let required = v1::Security::Required;
    if peer.fs.access().await?.security() != required
        || last_lsn > 0 && own.fs.access().await?.security() == required
    {
        return Ok(());
    }
    let why = "the source requires credentials, and this cluster does not";
    let advice = "Require them here first, as deploy/docs/security.md shows";
    Err(Failure::new(
        Exit::State,
        "cannot make this cluster a mirror",
        why,
        advice,
    ))
}

/// Each process encrypts with its own master key, so the copy of an encrypted source may be stored in clear.
async fn confirm_copy_in_clear(call: &Call, own: &Cluster, peer: &Peer) -> Outcome {
    let source = encrypt::states_of(&call.env, &peer.connector).await;
    let mirror = encrypt::states_of(&call.env, &own.connector).await;
    let in_clear = encrypt::in_clear_unlike(&mirror, &source).join(", ");
    if in_clear.is_empty() {
        return Ok(());
    }
    call.messages.note(&format!(
        "warning: the other cluster encrypts its disks, but this cluster stores data in clear at {in_clear}\n  do: if the copy must be encrypted too, give these processes a master key before they store it, as deploy/docs/encryption.md shows"
    ));
    let question = "make this cluster a mirror? It stores the data of an encrypted source in clear";
    ask::confirm_at_terminal(question, call.options.yes || call.options.dry_run)
}

pub(super) async fn create(call: &Call, args: CreateArgs) -> Outcome {
    let own = call.connections.cluster().await?;
    let (new, peer) = Box::pin(args.resolve(call, &own)).await?;
    let seen = history(call, &own.connector).await?;
    if seen.mirror.is_some() {
        let present = named(&seen, &args.name)?;
        Box::pin(confirm_source(call, &args, &present, &peer)).await?;
        if present.source.as_ref().map(|it| &it.cluster_id)
            != new.source.as_ref().map(|it| &it.cluster_id)
        {
            Box::pin(warn_of_shared_pin(call, &present, &peer)).await;
            Box::pin(confirm_copy_in_clear(call, &own, &peer)).await?;
        }
        return Box::pin(change(call, &own, args, &present, new.source)).await;
    }
    let last_lsn = seen.next_lsn.saturating_sub(1);
    Box::pin(check_source(&args, &own, &peer)).await?;
    Box::pin(check_security(&own, &peer, last_lsn)).await?;
    let had_files = Box::pin(check_empty(&own, last_lsn)).await?;
    Box::pin(confirm_copy_in_clear(call, &own, &peer)).await?;
    if !call.options.dry_run {
        if had_files {
            let question = "make this cluster a mirror? The history of its deleted files is lost";
            ask::confirm(question, call.options.yes)?;
        }
        let if_empty = async |lsn: u64| check_empty(&own, lsn).await.map(|_| Some(0));
        let begun = Box::pin(begin(call, &own, new, if_empty)).await?;
        begun.ok_or_else(never_quiet)?;
    }
    args.report(call, "MirrorCreated", 0, "")
}

/// Replaces the settings of a mirror. An omitted flag removes its setting, and scripts may rely on that, so this only warns.
async fn change(
    call: &Call,
    own: &Cluster,
    mut args: CreateArgs,
    present: &v1::Mirror,
    source: Option<v1::PeerCluster>,
) -> Outcome {
    args.keep_limit_of(present);
    let update = |mirror: &mut v1::Mirror| {
        (mirror.source, mirror.bytes_per_s) = (source.clone(), args.bytes_per_s());
        mirror.is_closed = false;
    };
    let replaced = Box::pin(edit(call, own, &args.name, update)).await?;
    args.report(call, "MirrorChanged", 0, "")?;
    let (removes, cancels) = match call.options.dry_run {
        true => ("would remove", "would cancel"),
        false => ("has removed", "has cancelled"),
    };
    if replaced.is_closed {
        call.messages.note(&format!(
            "warning: this {cancels} the promotion\n  do: if the mirror should be promoted, run: dfsctl repl promote {}",
            args.name
        ));
    }
    let limit = replaced.bytes_per_s;
    if args.bandwidth.is_none() && limit > 0 {
        call.messages.note(&format!(
            "warning: this {removes} the limit of {}/s\n  do: if the mirror needs it, run this again with --bandwidth {limit}",
            figures::bytes(limit)
        ));
    }
    let signs_in = |source: &Option<v1::PeerCluster>| {
        let source = source.as_ref();
        source.is_some_and(|it| !it.access_key.is_empty() || !it.certificate_file.is_empty())
    };
    if signs_in(&replaced.source) && !signs_in(&source) {
        call.messages.note(&format!(
            "warning: this {removes} the credentials for the source\n  do: if the mirror needs them, run this again with --peer-ca and the flags after it"
        ));
    }
    Ok(())
}

/// Asks before a mirror gets a source that neither continues its present one nor has its pin.
async fn confirm_source(
    call: &Call,
    args: &CreateArgs,
    mirror: &v1::Mirror,
    peer: &Peer,
) -> Outcome {
    let present = mirror.source.clone().unwrap_or_default();
    if mirror.base.is_none()
        || call.options.dry_run
        || peer.continues(&present)
        || Box::pin(peer.fs.pin(&v1::PinId::of_mirror(&mirror.name)))
            .await
            .is_ok()
    {
        return Ok(());
    }
    let (new, old) = (args.peers(), present.sequencers.join(","));
    let question = format!(
        "follow {new}? It does not continue the source at {old}, so the mirror will probably stop"
    );
    ask::confirm(&question, call.options.yes)
}

/// A promotion removes the pins of all mirrors. So a pin in a successor of the source belongs to another mirror.
async fn warn_of_shared_pin(call: &Call, mirror: &v1::Mirror, peer: &Peer) {
    let present = mirror.source.clone().unwrap_or_default();
    let pin = v1::PinId::of_mirror(&mirror.name);
    if peer.continues(&present) && Box::pin(peer.fs.pin(&pin)).await.is_ok() {
        call.messages.warning(&format!(
            "warning: the new source has the pin {pin} already. If another mirror uses it, the source notices only the faster \
             one, and the other may have to catch up from a snapshot\n  \
             do: if it has such a mirror, replace one of the two by a new cluster with another name"
        ));
    }
}

/// Refuses a cluster that has files or keeps some. Returns whether it has had any.
async fn check_empty(own: &Cluster, last_lsn: u64) -> Outcome<bool> {
    if last_lsn == 0 {
        return Ok(false);
    }
    let root = own.fs.stat(&Address::default(), When::Head).await?.value;
    let pins = own.fs.pins(NamedPinKind::Unspecified).await?.value;
    if root.children == 0 && pins.is_empty() {
        return Ok(root.lsn > 1);
    }
    let why = "it has files or pins, which a mirror would replace";
    let advice = "Start an empty cluster for it. A former source follows its mirror after dfsctl repl demote or rewind";
    Err(Failure::new(
        Exit::State,
        "cannot make this cluster a mirror",
        why,
        advice,
    ))
}

/// Refuses a command for streams in a mirror, and for the name of a mirror of this cluster.
pub(super) async fn check_is_stream(call: &Call, verb: &str, name: &str) -> Outcome {
    let own = call.connections.cluster().await?;
    let what = format!("cannot {verb} {name}");
    if let Some(mirror) = history(call, &own.connector).await?.mirror {
        let (name, pin) = (&mirror.name, v1::PinId::of_mirror(&mirror.name));
        let why = format!("this cluster is the mirror {name}, and the command is only for streams");
        let advice = format!(
            "A mirror follows while its cluster runs. To end it, stop this cluster, or keep its files with: dfsctl repl promote {name} --force. Then run in its source: dfsctl pin delete {pin}"
        );
        return Err(Failure::new(Exit::State, what, why, advice));
    }
    // The command itself reports all other refusals.
    let (stream, pin) = (v1::PinId::of_stream(name), v1::PinId::of_mirror(name));
    let found = Box::pin(own.fs.pin(&stream)).await;
    let is_missing = found.is_err_and(|it| it.code() == Code::NotFound);
    if !is_missing || Box::pin(own.fs.pin(&pin)).await.is_err() {
        return Ok(());
    }
    let why = "it is a mirror of this cluster, and the command is only for streams";
    let advice = format!(
        "A mirror follows while its cluster runs. To end it, stop or promote that cluster. Then run here: dfsctl pin delete {pin}"
    );
    Err(Failure::new(Exit::State, what, why, advice))
}

#[cfg(test)]
mod tests {
    use super::{predates_mirrors, v1};
    use dfs_wire::format::MIRRORS;

    #[test]
    fn only_a_build_that_reports_an_earlier_format_predates_mirrors() {
        let predates = |understood: Option<u32>| {
            predates_mirrors(&v1::MaterializerStatusAnswer {
                formats: understood.map(|understood| v1::Formats {
                    in_force: MIRRORS - 1,
                    understood,
                    ..v1::Formats::default()
                }),
                ..v1::MaterializerStatusAnswer::default()
            })
        };
        assert!(predates(Some(MIRRORS - 1)));
        assert!(!predates(Some(MIRRORS)));
        assert!(!predates(None));
    }
}
