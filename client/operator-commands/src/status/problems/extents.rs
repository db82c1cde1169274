//! Finds extents that units should hold but lack, or whose copies are damaged. The primary has compared them. Pure.
use super::groups::{TAKE_ANOTHER, former_units_first};
use super::{Problem, outdated, room};
use crate::status::Seen;
use dfs_cli::figures;
use dfs_wire::v1::{self, UnitState};

/// Names what has to be written again where nothing else brings it back.
const WRITE_AGAIN: &str = "copy these files from their originals again, or from a backup, a mirror or the target of a \
                           stream; this command lists them: dfsctl fsck --unreadable";

pub(super) fn problems(seen: &Seen) -> Vec<Problem> {
    let answers = seen.status.materializers.iter();
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    let primaries = answers.filter(|answer| answer.is_primary());
    let holdings = primaries.flat_map(|answer| &answer.holdings);
    let problems = holdings.flat_map(|holdings| {
        let mut units = seen.status.units.iter().map(|(unit, _)| unit);
        let unit = units.find(|unit| unit.unit_id == holdings.unit_id);
        // A unit that leaves the cluster need not be complete.
        let stays =
            |unit: &&v1::UnitRef| matches!(unit.state(), UnitState::Active | UnitState::ReadOnly);
        let found = unit.filter(stays).map(|unit| of_unit(seen, unit, holdings));
        found.into_iter().flatten()
    });
    problems.collect()
}

fn of_unit(seen: &Seen, unit: &v1::UnitRef, holdings: &v1::UnitHoldings) -> Vec<Problem> {
    // The problem that asks for a choice names what is lost, too.
    let lost = match outdated::has_to_wait(seen, unit.unit_id) {
        true => Vec::new(),
        false => vec![
            lost(seen, unit, holdings),
            snapshot_lost(holdings),
            past_lost(seen, holdings),
        ],
    };
    let found = lost.into_iter().chain([fetched(holdings)]);
    found.flatten().collect()
}

/// No other unit has them. A newer copy of the directory may: to write the files again is the last resort.
fn lost(seen: &Seen, unit: &v1::UnitRef, holdings: &v1::UnitHoldings) -> Option<Problem> {
    let lost = holdings.lost.filter(|lost| lost.extents > 0)?;
    let what = format!(
        "unit {} lacks {} of files, and no other unit has them: these files cannot be read completely",
        unit.unit_id,
        amount(lost)
    );
    // The unit has a damaged extent, so its directory is not an older copy without it.
    let act = match holdings.missing.unwrap_or_default().extents {
        0 => WRITE_AGAIN.to_owned(),
        _ => {
            let exchange = outdated::exchange(seen, unit);
            format!("{exchange}. In all other cases: {WRITE_AGAIN}")
        }
    };
    let act = former_units_first(seen, act);
    Some(Problem::of(what).act(resume_first(seen, act)).loses())
}

/// Puts the end of a pause before other advice. An extent counts as lost if all its copies are damaged, but the repair
/// can rebuild it if they are damaged in different blocks.
fn resume_first(seen: &Seen, act: String) -> String {
    match room::is_repair_paused(seen) {
        true => format!(
            "first resume the repair, which may rebuild these extents from damaged copies: dfsctl job resume \
             job/repair. If the problem remains: {act}"
        ),
        false => act,
    }
}

fn listed(groups: &[u64]) -> String {
    let groups: Vec<String> = groups.iter().map(u64::to_string).collect();
    groups.join(",")
}

fn snapshot_lost(holdings: &v1::UnitHoldings) -> Option<Problem> {
    let lost = holdings.snapshot_lost.filter(|lost| lost.extents > 0)?;
    let (id, amount) = (holdings.unit_id, amount(lost));
    let what = format!(
        "unit {id} lacks {amount} of a snapshot (the saved state of a materializer), and no other unit has them"
    );
    Some(Problem::of(what).act(TAKE_ANOTHER))
}

/// Reports lost extents of earlier versions. They cannot be restored, and the retention ends them.
fn past_lost(seen: &Seen, holdings: &v1::UnitHoldings) -> Option<Problem> {
    let lost = holdings.past_lost.filter(|lost| lost.extents > 0)?;
    let (id, amount) = (holdings.unit_id, amount(lost));
    let groups = &holdings.past_lost_groups;
    let last_lsn = groups.iter().map(|past| past.last_lsn).max();
    let last_lsn = last_lsn.unwrap_or_default();
    let groups: Vec<u64> = groups.iter().map(|past| past.group).collect();
    let what = format!(
        "unit {id} lacks {amount} of earlier versions of files, and no other unit has them: some files cannot be read in the \
         states up to LSN {last_lsn}. This command lists files that may be affected: dfsctl find /@{last_lsn} \
         --stored-in {}",
        listed(&groups)
    );
    let act = "current files do not need these extents; the problem ends when these versions are older than the retention, \
               and no snapshot, branch or other pin has them";
    Some(Problem::of(what).act(resume_first(seen, act.to_owned())))
}

/// The unit does it by itself.
fn fetched(holdings: &v1::UnitHoldings) -> Option<Problem> {
    let (id, lost) = (holdings.unit_id, all_lost(holdings));
    let (missing, damaged) = (holdings.missing, holdings.damaged);
    let (missing, damaged) = (missing.unwrap_or_default(), damaged.unwrap_or_default());
    let rest = v1::Amount {
        extents: (missing.extents + damaged.extents).saturating_sub(lost.extents),
        bytes: (missing.bytes + damaged.bytes).saturating_sub(lost.bytes),
    };
    let failed = match holdings.fetch_failed.as_str() {
        "" => String::new(),
        why => format!("; the last attempt failed: {why}"),
    };
    (rest.extents > 0).then(|| {
        Problem::of(format!(
            "unit {id} lacks {} of files, and fetches them from other units{failed}",
            amount(rest)
        ))
    })
}

/// Adds up all extents that no other unit has: of files, of earlier versions, and of snapshots.
pub(super) fn all_lost(holdings: &v1::UnitHoldings) -> v1::Amount {
    let parts = [holdings.lost, holdings.past_lost, holdings.snapshot_lost];
    let parts = parts.into_iter().flatten();
    parts.fold(v1::Amount::default(), |sum, part| v1::Amount {
        extents: sum.extents + part.extents,
        bytes: sum.bytes + part.bytes,
    })
}

fn amount(amount: v1::Amount) -> String {
    let extents = figures::count(amount.extents, "extent", "extents");
    format!("{extents} ({})", figures::bytes(amount.bytes))
}
