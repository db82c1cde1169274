//! Lets other materializers take the shard, the slices and the buckets of one that still runs (FOLD-T7).
use super::{ASK_EVERY, Args, late};
use crate::commands::node::asked::{Group, of_members};
use crate::following::{Look, Pace, follow};
use crate::status::Seen;
use crate::status::gather::gather;
use crate::status::materializer_drains::{
    Shortage, awaited, drained, heirs, last_rack, may_need, replicas_wanted, shortage, unfinished,
};
use crate::status::materializer_troubles::troubles;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::{figures, quote};
use dfs_wire::v1;
use dfs_wire::v1::admin_request::Op;
use serde_json::json;
use std::time::Duration;

/// The result of the command.
enum Reached {
    Undone,
    /// A dry run has found no obstacle.
    Possible,
    WaitsFor(String),
    Drained,
}

pub(super) async fn drain(call: &Call, node_id: u64, args: &Args) -> Outcome {
    let group = Group::find(call).await?;
    let status = group.status_for_change().await?;
    let (name, undo, dry_run) = (
        format!("materializer/{node_id}"),
        args.undo,
        call.options.dry_run,
    );
    let asked = v1::DrainMaterializer { node_id, undo };
    // Only the leader knows who is away, and it checks the real request again.
    let members = status.members.clone().unwrap_or_default();
    if status.is_of_leader() {
        members.check_drain(asked).map_err(of_members)?;
    }
    let member = members.get(node_id).cloned().unwrap_or_default();
    let is_idle = undo && status.is_of_leader() && !member.draining;
    if !undo {
        let seen = look(&group).await?;
        if awaited(&seen, node_id).is_some() {
            check_heirs(call, &seen, node_id, args)?;
            warn_of_effects(call, &seen, node_id);
        }
    }
    if !dry_run && !is_idle {
        group.ask(Op::DrainMaterializer(asked)).await?;
    }
    let reached = match () {
        () if undo => Reached::Undone,
        () if dry_run => Reached::Possible,
        () if args.no_wait => {
            awaited(&look(&group).await?, node_id).map_or(Reached::Drained, Reached::WaitsFor)
        }
        () => wait(&group, node_id, &name, args)
            .await
            .map(|()| Reached::Drained)?,
    };
    let (is, waits_for) = match &reached {
        Reached::Undone if is_idle => ("is not draining; nothing was changed".to_owned(), ""),
        Reached::Undone if dry_run => ("could be a replica again".to_owned(), ""),
        Reached::Undone => ("can be a replica again".to_owned(), ""),
        Reached::Possible => ("would be drained".to_owned(), ""),
        Reached::WaitsFor(what) => (format!("is draining: waits for {what}"), what.as_str()),
        Reached::Drained => (drained(&member), ""),
    };
    let is_drained = matches!(reached, Reached::Drained);
    let fields =
        json!({ "name": name, "drained": is_drained, "waits_for": waits_for, "dry_run": dry_run });
    let (lsn, line) = (status.next_lsn.saturating_sub(1), format!("{name} {is}"));
    call.output
        .result("MaterializerDrained", lsn, fields, name.as_bytes(), &line)
}

async fn look(group: &Group<'_>) -> Outcome<Seen> {
    Ok(Box::pin(gather(&group.call.env, &group.connector)).await?)
}

async fn wait(group: &Group<'_>, node_id: u64, name: &str, args: &Args) -> Outcome {
    let pace = Pace {
        look_every: ASK_EVERY,
        report_every: Duration::from_secs(2),
        prefix: format!("{name}: "),
    };
    let step = async || {
        let seen = match look(group).await {
            Err(failure) if failure.exit == Exit::Unavailable => return Ok(Look::Unknown(failure)),
            seen => seen?,
        };
        if seen.is_led() {
            check_draining(&seen.members(), node_id, name)?;
        }
        let Some(awaited) = awaited(&seen, node_id) else {
            return Ok(Look::Ended(()));
        };
        // Materializers can become too few after the first check, for example if somebody drains another one.
        let needs_heirs = seen.is_led() && unfinished(&seen).any(|it| it == node_id);
        match shortage(&seen, node_id).filter(|_| needs_heirs) {
            Some(shortage) => Err(cannot_end(&seen, node_id, shortage)),
            None => Ok(Look::GoesOn(vec![format!("waits for {awaited}")])),
        }
    };
    follow(group.call, pace, late(name, args), step).await
}

/// Refuses to wait for a drain that cannot end. With `--no-wait` it only warns, because the caller may add a materializer next.
fn check_heirs(call: &Call, seen: &Seen, node_id: u64, args: &Args) -> Outcome {
    let heirs = heirs(seen, node_id);
    match shortage(seen, node_id) {
        Some(shortage) if !args.no_wait => return Err(cannot_end(seen, node_id, shortage)),
        Some(Shortage { why, advice }) => call.messages.warning(&format!(
            "warning: the drain cannot end yet: {why}\n  do: {advice}"
        )),
        None if replicas_wanted(seen).is_some_and(|wanted| heirs < wanted) => {
            let remain = figures::count(heirs as u64, "replica remains", "replicas remain");
            call.messages
                .note(&format!("no spare can take its place, so only {remain}"));
        }
        None => {}
    }
    Ok(())
}

fn warn_of_effects(call: &Call, seen: &Seen, node_id: u64) {
    if let Some(rack) = last_rack(seen, node_id) {
        let place = match rack {
            "" => "no other running materializer has a rack".to_owned(),
            rack => format!(
                "all other running materializers are in {}",
                quote::one_line(rack)
            ),
        };
        call.messages.warning(&format!(
            "warning: {place}, so the copies of slices and buckets will no longer be in two racks\n  \
             do: start a materializer in another rack"
        ));
    }
    // A real drain names them while it waits.
    if call.options.dry_run {
        for trouble in troubles(seen, |it| may_need(node_id, it)) {
            call.messages
                .note(&format!("the drain may have to wait: {trouble}"));
        }
    }
}

fn cannot_end(seen: &Seen, node_id: u64, shortage: Shortage) -> Failure {
    let what = match seen.members().is_draining(node_id) {
        true => format!("materializer/{node_id} is draining, but cannot finish"),
        false => format!("cannot drain materializer/{node_id}"),
    };
    Failure::new(Exit::State, what, shortage.why, shortage.advice)
}

/// Fails if somebody else has ended the drain.
fn check_draining(members: &v1::Members, node_id: u64, name: &str) -> Outcome {
    let (why, advice) = match members.get(node_id).filter(|it| it.is_materializer()) {
        Some(it) if it.draining => return Ok(()),
        Some(_) => (
            "it can be a replica again, because of dfsctl node drain --undo",
            format!("Ask who did this; to begin again: dfsctl node drain {name}"),
        ),
        None => (
            "it was removed, perhaps before others had its slices",
            "See whether slices lack copies: dfsctl status".to_owned(),
        ),
    };
    Err(Failure::new(
        Exit::Conflict,
        format!("the drain of {name} was cancelled"),
        why,
        advice,
    ))
}
