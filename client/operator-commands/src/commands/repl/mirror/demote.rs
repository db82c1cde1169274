//! `dfsctl repl demote`: ends the log of a source when its mirror has all of it, and makes the source a mirror.
use super::{
    ASK_EVERY, CreateArgs, Peer, begin, check_formats, check_ordinary, confirm_copy_in_clear,
    history, streams, unusable,
};
use crate::status::mirror::{knows_damage, lack_of_units, report};
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::remote::Cluster;
use dfs_cli::{Exit, ask, figures, quote};
use dfs_fs::{Address, Fs, Status};
use dfs_wire::Refusal;
use dfs_wire::jobs::{Kind, Name};
use dfs_wire::v1::{self, NamedPinKind};
use std::convert::Infallible;
use std::time::Duration;

/// Archives take two seconds. A longer wait for a consumer that does not run would only prolong the pause of all writers.
const READERS_WAIT: Duration = Duration::from_secs(5);
/// After this time the command says what it waits for.
const NOTE_AFTER: Duration = Duration::from_secs(1);

const WHAT: &str = "cannot demote this cluster";
const OR_LEAVE: &str = "This cluster stays in safe mode until then; to accept changes again instead: dfsctl safemode leave";

pub(crate) async fn run(call: &Call, mut args: CreateArgs) -> Outcome {
    let own = call.connections.cluster().await?;
    check_ordinary(&history(call, &own.connector).await?)?;
    let (mut mirror, peer) = Box::pin(args.resolve(call, &own)).await?;
    let own_id = own.id().await?;
    let source = peer.mirror.as_ref().and_then(|it| it.source.as_ref());
    if source.is_none_or(|source| source.cluster_id != own_id) {
        let why = format!("the cluster at {} is not its mirror", args.peers());
        let advice =
            "Name its mirror with --peer. If that was promoted already, use dfsctl repl rewind";
        return Err(Failure::new(Exit::State, WHAT, why, advice));
    }
    Box::pin(check_formats(WHAT, &own.connector, &peer.connector)).await?;
    // This also shows that the mirror has a whole state, before any client is refused.
    let digest = peer.fs.digest(None).await;
    let has_lsn = digest
        .map_err(|refusal| unusable(&peer.address, refusal))?
        .lsn;
    let successor = peer.mirror.clone().unwrap_or_default();
    let name = &successor.name;
    args.keep_limit_of(&successor);
    mirror.bytes_per_s = args.bytes_per_s();
    let status = Box::pin(peer.fs.status()).await;
    let status = status.map_err(|refusal| unusable(&peer.address, refusal))?;
    note_weak_mirror(call, &status, name);
    let lacks_files = knows_damage(&status);
    Box::pin(note_obstacles(call, &own, &peer, &successor, &args)).await?;
    if call.options.dry_run {
        return args.report(call, "MirrorDemoted", has_lsn, "");
    }
    let question = "demote this cluster? Files cannot be changed until its mirror is promoted";
    ask::confirm(question, call.options.yes)?;
    // Readers may have been added while the question was open.
    let pins = own.fs.pins(NamedPinKind::Unspecified).await?.value;
    let was_safe = own.fs.safe_mode().await?.value.is_some();
    let last_lsn = Box::pin(own.fs.set_safe_mode(true)).await?.lsn;
    let ending = async {
        let behind = Box::pin(wait_for_readers(call, &own.fs, pins, last_lsn)).await;
        let ended = Box::pin(end_log(call, &own, mirror, &peer)).await;
        ended.map(|lsn| (lsn, behind))
    };
    let (lsn, behind) = tokio::select! {
        biased;
        ended = ending => ended?,
        never = note_wait(call, &peer) => match never {},
    };
    let done = format!("the peer has all records up to lsn {lsn}, and ");
    args.report(call, "MirrorDemoted", lsn, &done)?;
    note_way_back(call, &args.name, &behind, lacks_files.then_some(name));
    call.messages.note(&format!(
        "neither cluster accepts changes now\n  do: run on the peer: dfsctl repl promote {name}"
    ));
    if was_safe {
        call.messages.note("safe mode was on before this command, and the promotion ends it\n  do: if it should last, run on the peer afterwards: dfsctl safemode enter");
    }
    if !args.files.is_empty() {
        call.messages.note(&format!(
            "the promotion ends the credentials that this cluster has for the peer\n  do: afterwards, create an access key of an administrator there, and run here: {}",
            command_to_follow(&args.name, &args)
        ));
    }
    Ok(())
}

/// Says how to make up for what the promotion would leave behind. `damaged` is the name of a mirror that lacks files.
fn note_way_back(call: &Call, own: &str, behind: &[String], damaged: Option<&String>) {
    let go_back = |and: &str| {
        format!(
            "go back here with dfsctl repl promote {own}, {and}, and demote again; the cluster stays in safe mode until \
             dfsctl safemode leave"
        )
    };
    if !behind.is_empty() {
        call.messages.note(&format!(
            "warning: these may lack the last changes, and cannot get them after the promotion: {}\n  do: if they need them, {}",
            behind.join(" "),
            go_back("let them catch up")
        ));
    }
    if let Some(name) = damaged {
        call.messages.warning(&format!(
            "warning: files that the peer lacks stay unreadable there after its promotion\n  do: if this cluster has them, {}",
            go_back(&format!("run dfsctl repl verify {name} --repair on the peer"))
        ));
    }
}

/// Prints what the user should know before the question. `successor` has the settings of the peer.
async fn note_obstacles(
    call: &Call,
    own: &Cluster,
    peer: &Peer,
    successor: &v1::Mirror,
    args: &CreateArgs,
) -> Outcome {
    let pins = own.fs.pins(NamedPinKind::Unspecified).await?;
    note_other_mirrors(call, &pins.value, &successor.name, args);
    note_limits(call, &pins.value, successor, args);
    Box::pin(streams::warn_of_promotion(call, &own.fs)).await;
    Box::pin(note_conversions(call, &own.fs)).await;
    if call.options.dry_run || !call.options.yes {
        Box::pin(note_slow_readers(call, &own.fs, pins.value, pins.lsn)).await;
    }
    Box::pin(confirm_copy_in_clear(call, own, peer)).await
}

/// A failure only omits the warning.
async fn note_conversions(call: &Call, fs: &Fs) {
    for conversion in fs.conversions().await.unwrap_or_default() {
        call.messages.note(&format!(
            "warning: the promotion cancels the conversion job/{}\n  do: wait until it is over, or repeat its dfsctl setrep on the peer afterwards",
            Name::numbered(Kind::Convert, conversion.lsn)
        ));
    }
}

/// Names the limits of the present mirror that this cluster does not get when it becomes one.
fn note_limits(call: &Call, pins: &[v1::PinReport], successor: &v1::Mirror, args: &CreateArgs) {
    if args.bandwidth.is_none() && successor.bytes_per_s > 0 {
        call.messages.note(&format!(
            "note: the peer fetches at most {}/s, but this cluster gets no limit\n  do: if it needs one, add --bandwidth keep",
            figures::bytes(successor.bytes_per_s)
        ));
    }
    let id = v1::PinId::of_mirror(&successor.name);
    let mut pins = pins.iter().filter_map(|it| it.pin.as_ref());
    let Some(pin) = pins.find(|it| it.id() == id) else {
        return;
    };
    if pin.budget_bytes > 0 || pin.policy() != v1::PinPolicy::default() {
        call.messages.note(&format!(
            "note: the budget and the policy of {id} end with the promotion\n  \
             do: to use them again, run on the peer once this cluster follows it: dfsctl pin set {} --budget {} --policy {}",
            v1::PinId::of_mirror(&args.name), pin.budget_bytes, pin.policy().word()
        ));
    }
}

/// Warns of what the mirror lacks, because this cluster will become equal to it.
fn note_weak_mirror(call: &Call, status: &Status, name: &str) {
    if let Some(report) = report(status).filter(|it| !it.trouble.is_empty()) {
        call.messages.warning(&format!(
            "warning: the mirror is failing: {}\n  do: wait until it follows; otherwise the demotion fails, and leaves this cluster in safe mode",
            quote::one_line(&report.trouble)
        ));
    }
    if knows_damage(status) {
        call.messages.warning(&format!(
            "warning: the mirror has damaged or missing copies of files, and cannot fetch them from here afterwards\n  do: first run on the peer: dfsctl repl verify {name} --repair"
        ));
    }
    if let Some(lack) = report(status).and_then(lack_of_units) {
        call.messages.note(&format!(
            "warning: the redundancy of the peer is {lack}. Its promotion may turn shards into copies, which then need more \
             space here too\n  do: first add log units to the peer"
        ));
    }
}

/// Makes the cluster a mirror as soon as the peer has its whole log. Returns the last LSN.
async fn end_log(call: &Call, own: &Cluster, mirror: v1::Mirror, peer: &Peer) -> Outcome<u64> {
    let of_peer = |refusal: Refusal| Failure {
        what: WHAT.to_owned(),
        why: format!("cannot use its mirror at {}: {refusal}", peer.address),
        advice: format!("Run this again when the mirror answers. {OR_LEAVE}"),
        is_of_peer: true,
        ..Failure::from(refusal)
    };
    let if_copied = async |lsn: u64| -> Outcome<Option<u64>> {
        let ours = own.fs.digest(None).await?;
        let theirs = peer.fs.digest(None).await.map_err(of_peer)?;
        let has_all = (ours.lsn, theirs.lsn, theirs.digest) == (lsn, lsn, ours.digest);
        Ok(has_all.then_some(lsn))
    };
    if let Some(lsn) = Box::pin(begin(call, own, mirror, if_copied)).await? {
        return Ok(lsn);
    }
    let last_lsn = own.fs.digest(None).await?.lsn;
    let status = Box::pin(peer.fs.status()).await.map_err(of_peer)?;
    let mut why = format!(
        "its mirror at {} has not reached the same state",
        peer.address
    );
    let mut again = "Run this again with a longer --timeout";
    match report(&status) {
        Some(report) if !report.trouble.is_empty() => {
            why = format!("{why}, and fails: {}", report.trouble);
            again = "Run this again when the mirror follows";
        }
        Some(report) => why = format!("{why}: it is at lsn {} of {last_lsn}", report.lsn),
        None => {}
    }
    Err(Failure {
        is_of_peer: true,
        ..Failure::new(Exit::Unavailable, WHAT, why, format!("{again}. {OR_LEAVE}"))
    })
}

async fn note_wait(call: &Call, peer: &Peer) -> Infallible {
    call.env.sleep(NOTE_AFTER).await;
    call.messages.explain_wait(&format!(
        "this command has entered safe mode, and needs the mirror at {} and the readers of the feed to catch up",
        peer.address
    ));
    std::future::pending().await
}

/// Returns the command that lets a mirror follow the promoted peer. No present credentials are valid there.
fn command_to_follow(name: &str, args: &CreateArgs) -> String {
    let credentials = match args.files.is_empty() {
        true => "",
        false => " --peer-ca FILE --peer-access-key ID --peer-secret-key-file FILE",
    };
    let peer = args.peers();
    format!("dfsctl repl create mirror {name} --peer {peer} --bandwidth keep{credentials}")
}

fn note_other_mirrors(call: &Call, pins: &[v1::PinReport], successor: &str, args: &CreateArgs) {
    for pin in pins.iter().filter_map(|it| it.pin.as_ref()) {
        if pin.kind() == NamedPinKind::Mirror && pin.name != successor {
            let (name, command) = (&pin.name, command_to_follow(&pin.name, args));
            if *name == args.name {
                call.messages.warning(&format!(
                    "warning: a further mirror is named {name} too, so both would share one pin\n  do: give this cluster another name"
                ));
            }
            let first = match args.files.is_empty() {
                true => "",
                false => "create an access key of an administrator on the peer, and ",
            };
            call.messages.note(&format!(
                "note: the mirror {name} cannot follow a demoted cluster\n  do: after the promotion, {first}run on that mirror: {command}"
            ));
        }
    }
}

async fn note_slow_readers(call: &Call, fs: &Fs, pins: Vec<v1::PinReport>, lsn: u64) {
    let behind = Box::pin(wait_for_readers(call, fs, pins, lsn)).await;
    if !behind.is_empty() {
        call.messages.note(&format!(
            "warning: these are behind, and cannot get the rest after the promotion: {}\n  \
             do: if they need it, let them catch up first",
            behind.join(" ")
        ));
    }
}

/// Waits for the archives, streams and consumers to pass the changes up to an LSN. Returns those that may not have.
async fn wait_for_readers(call: &Call, fs: &Fs, pins: Vec<v1::PinReport>, lsn: u64) -> Vec<String> {
    let pins = pins.into_iter().filter_map(|it| it.pin);
    let reads = |pin: &v1::NamedPin| {
        pin.cursor().is_some() && pin.kind() != NamedPinKind::Mirror && !pin.id().is_of_backup()
    };
    let waits = pins.filter(reads).map(|pin| async move {
        let id = pin.id();
        let waited = call.env.timeout(READERS_WAIT, async {
            while !Box::pin(has_passed(fs, &id, lsn)).await.is_ok_and(|it| it) {
                call.env.sleep(ASK_EVERY).await;
            }
        });
        waited.await.err().map(|_| id.to_string())
    });
    let behind = futures::future::join_all(waits).await;
    behind.into_iter().flatten().collect()
}

/// A pin stays behind records that change nothing in its path, so its LSN alone does not show this.
async fn has_passed(fs: &Fs, id: &v1::PinId, lsn: u64) -> Outcome<bool> {
    // An archive also has branches, snapshots and users, which are not in the feed.
    if id.kind() == NamedPinKind::Archive {
        let reports = Box::pin(fs.archive_reports()).await?;
        return Ok(reports.iter().any(|it| it.name == id.name && it.lsn >= lsn));
    }
    let pin = fs.pin(id).await?.value.pin.unwrap_or_default();
    let top = Address::in_tree(pin.tree, &pin.path)?;
    let mut feed = fs.feed(&top, pin.lsn + 1).until(lsn);
    while let Some(events) = feed.next_page().await? {
        if !events.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::super::Bandwidth;
    use super::{CreateArgs, command_to_follow};
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: CreateArgs,
    }

    #[test]
    fn the_advised_command_keeps_the_limit_and_has_credentials_if_the_peer_needs_them() {
        for flags in ["", "--peer-ca ca.pem --peer-certificate admin.pem"] {
            let typed = format!("demote east --peer a:1,b:1 --bandwidth 1MiB {flags}");
            let demote = Line::parse_from(typed.split_whitespace()).args;
            let command = command_to_follow("north", &demote);
            let words = command.strip_prefix("dfsctl repl create ").expect("it is");
            let advised = Line::parse_from(words.split(' ')).args;
            assert_eq!((&*advised.name, &advised.peer), ("north", &demote.peer));
            assert_eq!(advised.bandwidth, Some(Bandwidth::Keep));
            assert_eq!(advised.files.is_empty(), flags.is_empty());
        }
    }
}
