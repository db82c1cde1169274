//! Shows the repairs and moves that the cluster is making by itself.
use super::Seen;
use super::problems::log::{has_records, is_beyond_repair};
use dfs_cli::{calendar, figures, quote};
use dfs_wire::roles::ShardRole;
use dfs_wire::v1;
use std::time::Duration;

/// Returns a line for each.
pub(super) fn repairs(seen: &Seen) -> Vec<String> {
    let mut lines = Vec::new();
    let clocks = seen.processes.iter();
    let clocks = clocks.filter_map(|reply| Some(reply.answer.as_ref().ok()?.wall_us));
    let now_us = clocks.max().unwrap_or(0);
    for (unit, answer) in &seen.status.units {
        let id = unit.unit_id;
        if unit.state() == v1::UnitState::Draining {
            lines.push(drained(seen, unit));
        }
        lines.extend(replaced(seen, unit));
        if let Ok(answer) = answer {
            let is_lost = is_beyond_repair(seen, answer);
            lines.extend(catching_up(id, answer).filter(|_| !is_lost));
            lines.extend(mended(id, answer));
            lines.extend(scrubbed(id, answer));
            lines.extend(late(id, answer, now_us));
        }
    }
    lines.extend(copied(seen));
    lines.extend(balanced(seen));
    lines.extend(converted(seen));
    lines.extend(grows(&seen.status.sequencer));
    let stripes = &seen.status.sequencer.stripes;
    lines.extend(
        stripes
            .iter()
            .filter(|stripe| stripe.closed && has_records(seen, stripe))
            .filter_map(closed),
    );
    for (member, answer) in &seen.status.materializers {
        let folds = |answer: &&v1::MaterializerStatusAnswer| {
            answer.shard_role() == Some(ShardRole::CatchingUp)
        };
        if let Some(answer) = answer.as_ref().ok().filter(folds) {
            let left = seen.lag(member, Some(answer));
            let left = figures::count(left, "record", "records");
            let id = member.node_id;
            lines.push(format!(
                "materializer of node {id} applies records that it missed: {left} to go"
            ));
        }
    }
    lines
}

/// Shows files that units copy because their groups get new units.
fn copied(seen: &Seen) -> Vec<String> {
    let holdings = seen.primary().map_or(&[][..], |(_, lines)| &lines.holdings);
    let lines = holdings.iter().filter_map(|holdings| {
        let left = holdings.joining.filter(|left| left.extents > 0)?;
        if joins_only_lost_groups(seen, holdings.unit_id) {
            return None; // these are reported as a problem
        }
        let extents = figures::count(left.extents, "extent", "extents");
        let failed = match holdings.fetch_failed.as_str() {
            "" => String::new(),
            why => format!("; the last attempt failed: {why}"),
        };
        Some(format!(
            "unit {} copies files to replace another unit: {extents} ({}) to go{failed}",
            holdings.unit_id,
            figures::bytes(left.bytes)
        ))
    });
    lines.collect()
}

/// Returns true if no unit is left from which this one could copy.
fn joins_only_lost_groups(seen: &Seen, unit: u64) -> bool {
    let is_left = |id: &&u64| {
        let mut units = seen.status.units.iter();
        units.any(|(unit, _)| unit.unit_id == **id && unit.state() != v1::UnitState::Dead)
    };
    let groups = seen
        .primary()
        .into_iter()
        .flat_map(|(_, primary)| &primary.groups);
    let joined =
        groups.filter(|it| it.next_unit_ids.contains(&unit) && !it.unit_ids.contains(&unit));
    let mut are_lost = joined
        .map(|it| it.unit_ids.iter().filter(is_left).count() < it.to_read())
        .peekable();
    are_lost.peek().is_some() && are_lost.all(|is_lost| is_lost)
}

/// Shows when other units take the place of one that is away, and how far they are (FOLD-B16).
fn replaced(seen: &Seen, unit: &v1::UnitRef) -> Option<String> {
    let (id, wait) = (unit.unit_id, Duration::from_secs(unit.long_away_in_s));
    if !unit.long_away && wait.is_zero() {
        return None;
    }
    let groups = seen.primary()?.1.groups.iter();
    let groups: Vec<&v1::Group> = groups.filter(|it| it.unit_ids.contains(&id)).collect();
    if unit.long_away && groups.is_empty() {
        return Some(format!(
            "unit {id} is away, and other units have taken its place; it is used again as soon as it is back"
        ));
    }
    let units = seen.status.units.iter().map(|(unit, _)| unit);
    let takes_files = |it: &&v1::UnitRef| it.live && it.state() == v1::UnitState::Active;
    let others: Vec<u64> = units.filter(takes_files).map(|it| it.unit_id).collect();
    let can_change = |group: &&v1::Group| others.iter().any(|it| !group.unit_ids.contains(it));
    let groups = groups.into_iter().filter(can_change).count() as u64;
    let groups = (groups > 0).then(|| figures::count(groups, "group", "groups"))?;
    Some(match unit.long_away {
        true => {
            format!("unit {id} is away, and other units take its place: {groups} of files to go")
        }
        false => format!(
            "unit {id} is away; if it stays away for {}, other units take its place",
            figures::span(wait)
        ),
    })
}

/// Shows that files move to emptier disks, or apart from each other.
fn balanced(seen: &Seen) -> Option<String> {
    let balance = seen.primary()?.1.balance.as_ref()?;
    let groups = balance.under_way.len() as u64;
    (groups > 0).then(|| {
        let (groups, left) = (
            figures::count(groups, "group", "groups"),
            figures::bytes(balance.bytes_to_copy),
        );
        let paused = if balance.paused { ", paused" } else { "" };
        let place = if balance.rack_groups > 0 {
            "other racks or processes"
        } else {
            "emptier disks"
        };
        format!(
            "files move to {place}: {groups}, {left} to copy{paused}; dfsctl balance shows more"
        )
    })
}

/// Shows the files that get another redundancy.
fn converted(seen: &Seen) -> Vec<String> {
    let conversions = seen
        .primary()
        .map_or(&[][..], |(_, primary)| &primary.conversions);
    let lines = conversions.iter().map(|conversion| {
        let path = quote::shown(&[b"/", &conversion.path[..]].concat());
        let policy = conversion.redundancy.unwrap_or_default().name();
        let (done, total) = (conversion.done_bytes, conversion.total_bytes);
        let far = match total {
            0 => String::new(),
            total => format!(": {} of {}", figures::bytes(done), figures::bytes(total)),
        };
        let waits = match conversion.waits_for.as_str() {
            "" => String::new(),
            what => format!("; it waits for {what}"),
        };
        format!("files of {path} are being converted to {policy}{far}{waits}")
    });
    lines.collect()
}

fn drained(seen: &Seen, unit: &v1::UnitRef) -> String {
    let id = unit.unit_id;
    if unit.drained {
        return format!("unit {id} is drained: it can be removed, and its machine switched off");
    }
    if is_written(seen, id) {
        return format!(
            "the log is moved away from unit {id}: dfsctl node drain unit/{id} shows the progress"
        );
    }
    // The sequencer also reports 0 while the primary cannot count them.
    if unit.extents_to_copy == 0 {
        return format!(
            "unit {id} is being drained: its files are not counted yet, or its part of the log is still being copied; dfsctl node \
             drain unit/{id} shows the progress"
        );
    }
    let extents = figures::count(unit.extents_to_copy, "extent", "extents");
    let bytes = figures::bytes(unit.bytes_to_copy);
    format!(
        "unit {id} is being drained: other units still have to copy {extents} ({bytes}) of its files; dfsctl node \
         drain unit/{id} shows the progress"
    )
}

/// Returns whether the unit is in an open stripe. Closed stripes are reported elsewhere.
fn is_written(seen: &Seen, unit: u64) -> bool {
    let mut open = seen.status.sequencer.stripes.iter().filter(|it| !it.closed);
    open.any(|stripe| stripe.units.iter().any(|it| it.unit_id == unit))
}

/// Until there are enough units, the log may stop after fewer losses than the configuration allows.
fn grows(sequencer: &v1::SequencerStatusAnswer) -> Option<String> {
    let to_come = sequencer.replicas_to_come;
    (to_come > 0).then(|| {
        format!("cluster.log_replicas = {to_come} applies as soon as {to_come} log units run and have space")
    })
}

fn catching_up(id: u64, answer: &v1::UnitStatusAnswer) -> Option<String> {
    let behind = answer.records_behind > 0 || answer.bytes_to_fetch > 0;
    behind.then(|| {
        format!(
            "unit {id} fetches records that it missed: {} in {}, {} of the current part to go",
            figures::count(answer.records_behind, "record", "records"),
            figures::count(answer.lanes_behind, "lane", "lanes"),
            figures::bytes(answer.bytes_to_fetch)
        )
    })
}

/// Reports log frames that other units have sent: missing ones, and replacements for damaged ones.
fn mended(id: u64, answer: &v1::UnitStatusAnswer) -> Option<String> {
    let (found, mended) = (answer.scrub_found, answer.mended_frames);
    let found = figures::count(found, "damaged frame", "damaged frames");
    let fetched = figures::count(mended, "frame", "frames");
    match (answer.scrub_found, mended) {
        (0, 0) => None,
        (_, 0) => Some(format!("unit {id} has found {found} since its start")),
        (0, _) => Some(format!(
            "unit {id} has fetched {fetched} since its start, to replace missing or damaged ones"
        )),
        _ => Some(format!(
            "unit {id} has found {found} since its start, and fetched {fetched} to replace missing or damaged ones"
        )),
    }
}

/// Reports the files that the last scrub has found damaged, so that a person knows of a disk that loses bits.
fn scrubbed(id: u64, answer: &v1::UnitStatusAnswer) -> Option<String> {
    let pass = answer.extent_scrub.as_ref()?.pass?;
    let damaged = figures::count(pass.damaged, "damaged extent", "damaged extents");
    let repaired = figures::thousands(pass.damaged.saturating_sub(pass.left_damaged));
    let begun = calendar::format(pass.started_us);
    (pass.damaged > 0).then(|| {
        format!("unit {id} has found {damaged} of files in the scrub that began at {begun}, and has repaired {repaired}")
    })
}

/// Reports a scrub that takes longer than the interval between two of them.
fn late(id: u64, answer: &v1::UnitStatusAnswer, now_us: u64) -> Option<String> {
    let scrub = answer.extent_scrub.as_ref()?;
    let pass = scrub.pass.filter(|pass| pass.ended_us == 0)?;
    let is_late = scrub.next_us > 0 && scrub.next_us < now_us;
    let (read, all) = (figures::bytes(pass.bytes), figures::bytes(pass.total_bytes));
    is_late.then(|| {
        let begun = calendar::format(pass.started_us);
        format!(
            "unit {id} is late with the scrub that began at {begun}: it has read {read} of {all}"
        )
    })
}

fn closed(stripe: &v1::StripeState) -> Option<String> {
    let id = stripe.stripe;
    let copies: Vec<u64> = stripe.copies.iter().map(|unit| unit.unit_id).collect();
    let missing: Vec<u64> = copies
        .into_iter()
        .filter(|unit| !stripe.locations.contains(unit))
        .collect();
    match (missing.is_empty(), stripe.waiting_runs) {
        (false, _) => Some(format!("stripe {id} is copied to units {missing:?}")),
        (true, 0) => None,
        (true, runs) => Some(format!(
            "stripe {id}: {runs} parts wait until its units are back"
        )),
    }
}
