//! Lets other materializers take the shard, the slices and the buckets of one that still runs (FOLD-T7).
use super::{ASK_EVERY, Args, late};
use crate::commands::node::asked::{Group, of_members};
use crate::following::{Look, Pace, follow};
use crate::status::Seen;
use crate::status::gather::gather;
use crate::status::slices::Slices;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_wire::v1;
use dfs_wire::v1::admin_request::Op;
use serde_json::json;
use std::time::Duration;

pub(super) async fn drain(call: &Call, node_id: u64, args: &Args) -> Outcome {
    let group = Group::find(call).await?;
    let status = group.status_for_change().await?;
    let (name, undo, dry_run) = (
        format!("materializer/{node_id}"),
        args.undo,
        call.options.dry_run,
    );
    let asked = v1::DrainMaterializer { node_id, undo };
    let done = |is: &str, is_drained: bool, waits_for: &str| {
        let fields = json!({ "name": name, "drained": is_drained, "waits_for": waits_for, "dry_run": dry_run });
        let lsn = status.next_lsn.saturating_sub(1);
        call.output.result(
            "MaterializerDrained",
            lsn,
            fields,
            name.as_bytes(),
            &format!("{name} {is}"),
        )
    };
    // Only the leader knows who is away, and it checks the real request again.
    if let Some(members) = status.members.as_ref().filter(|_| status.is_of_leader()) {
        members.check_drain(asked).map_err(of_members)?;
    }
    if !undo {
        check_copies(call, &look(&group).await?, node_id, args)?;
    }
    if dry_run {
        return done(
            if undo {
                "could be a replica again"
            } else {
                "would be drained"
            },
            false,
            "",
        );
    }
    group.ask(Op::DrainMaterializer(asked)).await?;
    if undo {
        return done("can be a replica again", false, "");
    }
    if !args.no_wait {
        wait(&group, node_id, &name, args).await?;
    } else if let Some(waits_for) = awaited(&look(&group).await?, node_id) {
        return done(
            &format!("is draining: waits for {waits_for}"),
            false,
            &waits_for,
        );
    }
    done(
        &format!("is drained; to remove it: dfsctl node remove {name}"),
        true,
        "",
    )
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
        let lines = awaited(&seen, node_id).map(|it| vec![format!("waits for {it}")]);
        Ok(lines.map_or(Look::Ended(()), Look::GoesOn))
    };
    follow(group.call, pace, late(name, args), step).await
}

/// Refuses to wait for a drain that cannot end. With `--no-wait` it only warns, because the caller may add a materializer next.
fn check_copies(call: &Call, seen: &Seen, node_id: u64, args: &Args) -> Outcome {
    let Some(why) = lacking_heirs(seen, node_id) else {
        return Ok(());
    };
    if args.no_wait {
        call.messages
            .note(&format!("warning: the drain cannot end yet: {why}"));
        return Ok(());
    }
    let advice = "Start another one first: dfsctl serve materializer --config FILE; or lower the number with dfsctl shard copies";
    Err(Failure::new(
        Exit::State,
        format!("cannot drain materializer/{node_id}"),
        why,
        advice,
    ))
}

/// Says why too few other materializers run for the copies of the slices or of the buckets.
fn lacking_heirs(seen: &Seen, node_id: u64) -> Option<String> {
    let slices = Slices::all(seen).max_by_key(|it| it.map.copies)?;
    let members = seen.members();
    let is_heir = |it: &&v1::Member| it.may_be_replica() && !it.gone && it.node_id != node_id;
    let heirs = members.members.iter().filter(is_heir).count();
    // The cluster has no more copies than replicas.
    let allowed = seen
        .primary()
        .and_then(|(_, it)| it.settings)
        .map_or(u32::MAX, |it| it.replicas);
    let copies = slices.map.copies.min(allowed) as usize;
    let is_replica = members
        .get(node_id)
        .is_some_and(|it| !it.replica_of.is_empty());
    (is_replica && heirs < copies).then(|| {
        let heirs = figures::count(heirs as u64, "other materializer", "other materializers");
        format!(
            "the {} have {copies} copies, and only {heirs} could store them",
            slices.of.parts()
        )
    })
}

/// Returns what the drain waits for. `None`: it has ended.
fn awaited(seen: &Seen, node_id: u64) -> Option<String> {
    let members = seen.members();
    let Some((primary, _)) = seen.primary().filter(|_| seen.is_led()) else {
        return Some("a primary; dfsctl status says why there is none".to_owned());
    };
    if primary.node_id == node_id {
        return Some(
            "a replica that has caught up and has free space, to become the primary".to_owned(),
        );
    }
    if let Some(why) = lacking_heirs(seen, node_id) {
        return Some(format!("another materializer: {why}"));
    }
    // The sequencer may have forgotten the shards of a member that is away.
    if members.get(node_id).is_some_and(|it| it.gone) {
        return Some("its process, which is away; start it, or remove it".to_owned());
    }
    if members
        .get(node_id)
        .is_some_and(|it| !it.replica_of.is_empty())
    {
        return Some("other replicas to catch up".to_owned());
    }
    let is_moving = |it: &Slices<'_>| {
        !it.are_settled()
            || it
                .map
                .slices
                .iter()
                .any(|it| it.node_ids.contains(&node_id))
    };
    let moving = Slices::all(seen).find(is_moving)?;
    Some(format!("the {}: {}", moving.of.parts(), moving.line()))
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
