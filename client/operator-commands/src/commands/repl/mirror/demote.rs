//! `dfsctl repl demote`: ends the log of a source when its mirror has all of it, and makes the source a mirror.
use super::{ASK_EVERY, CreateArgs, begin, check_formats, check_ordinary, history};
use crate::status::mirror::knows_damage;
use dfs_cli::Exit;
use dfs_cli::ask;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_fs::{Address, Fs};
use dfs_wire::v1::{self, NamedPinKind};
use std::time::Duration;

/// Archives take two seconds. A longer wait for a consumer that does not run would only prolong the pause of all writers.
const READERS_WAIT: Duration = Duration::from_secs(5);

pub(crate) async fn run(call: &Call, args: CreateArgs) -> Outcome {
    let own = call.connections.cluster().await?;
    check_ordinary(&history(call, &own.connector).await?)?;
    let (mirror, peer) = Box::pin(args.resolve(call, &own)).await?;
    let (what, own_id) = ("cannot demote this cluster", own.id().await?);
    let source = peer.mirror.as_ref().and_then(|it| it.source.as_ref());
    if source.is_none_or(|source| source.cluster_id != own_id) {
        let why = format!("the cluster at {} is not its mirror", args.peers());
        let advice =
            "Name its mirror with --peer. If that was promoted already, use dfsctl repl rewind";
        return Err(Failure::new(Exit::State, what, why, advice));
    }
    Box::pin(check_formats(what, &own.connector, &peer.connector)).await?;
    // This also shows that the mirror has a whole state, before any client is refused.
    let has_lsn = peer.fs.digest(None).await?.lsn;
    if knows_damage(&Box::pin(peer.fs.status()).await?) {
        call.messages.note(
            "the mirror has damaged or missing copies of files, and cannot fetch them from here afterwards\n  do: first run on the peer: dfsctl repl verify NAME --repair",
        );
    }
    if call.options.dry_run {
        return args.report(call, "MirrorDemoted", has_lsn, "");
    }
    let question = "demote this cluster? Files cannot be changed until its mirror is promoted";
    ask::confirm(question, call.options.yes)?;
    let pins = own.fs.pins(NamedPinKind::Unspecified).await?.value;
    let name = peer.mirror.as_ref().map_or("", |it| &it.name);
    note_other_mirrors(call, &pins, name, &args);
    let last_lsn = Box::pin(own.fs.set_safe_mode(true)).await?.lsn;
    let behind = Box::pin(wait_for_readers(call, &own.fs, pins, last_lsn)).await;
    let has_all = async |lsn: u64| -> Outcome<bool> {
        let (ours, theirs) = (own.fs.digest(None).await?, peer.fs.digest(None).await?);
        Ok((ours.lsn, theirs.lsn, theirs.digest) == (lsn, lsn, ours.digest))
    };
    let Some(lsn) = Box::pin(begin(call, &own, mirror, has_all)).await? else {
        let why = "its mirror has not reached the same state, and it is in safe mode now";
        let advice = "Run this again with a longer --timeout, or accept changes again: dfsctl safemode leave";
        return Err(Failure::new(Exit::Unavailable, what, why, advice));
    };
    let done = format!("the peer has all records up to lsn {lsn}, and ");
    args.report(call, "MirrorDemoted", lsn, &done)?;
    if !behind.is_empty() {
        call.messages.note(&format!(
            "warning: these may lack the last changes, and cannot get them after the promotion: {}\n  \
             do: if they need them, go back here with dfsctl repl promote {}, let them catch up, and demote again; \
             the cluster stays in safe mode until dfsctl safemode leave",
            behind.join(" "),
            args.name
        ));
    }
    call.messages.note(&format!(
        "neither cluster accepts changes now\n  do: run on the peer: dfsctl repl promote {name}"
    ));
    if !args.files.is_empty() {
        call.messages.note(
            "the promotion ends the credentials that this cluster has for the peer\n  do: afterwards, make new ones there, and name them here with: dfsctl repl create mirror",
        );
    }
    Ok(())
}

fn note_other_mirrors(call: &Call, pins: &[v1::PinReport], successor: &str, args: &CreateArgs) {
    for pin in pins.iter().filter_map(|it| it.pin.as_ref()) {
        if pin.kind() == NamedPinKind::Mirror && pin.name != successor {
            let (name, peer) = (&pin.name, args.peers());
            call.messages.note(&format!(
                "the mirror {name} cannot follow a demoted cluster\n  do: after the promotion, run on that mirror: dfsctl repl create mirror {name} --peer {peer}"
            ));
        }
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
