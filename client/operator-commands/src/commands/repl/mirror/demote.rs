//! `dfsctl repl demote`: ends the log of a source when its mirror has all of it, and makes the source a mirror.
use super::{CreateArgs, begin, check_ordinary, history};
use crate::status::mirror::{has_damaged_copies, reports};
use dfs_cli::Exit;
use dfs_cli::ask;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_fs::Status;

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
    Box::pin(own.fs.set_safe_mode(true)).await?;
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
    let name = peer.mirror.map(|it| it.name).unwrap_or_default();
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

/// This is no reason to refuse, because other copies may be intact, or the source may have lost the same files.
fn knows_damage(mirror: &Status) -> bool {
    has_damaged_copies(mirror) || reports(mirror).any(|it| it.lost_extents > 0)
}
