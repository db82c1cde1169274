//! Finds a cluster that stores its log or its files once, although it has the units for three copies.
//!
//! A small cluster that has grown, a restore and a promotion can all leave this behind. `status` calls such a cluster healthy,
//! because it has the copies that it is set to have.
use super::{Finding, Verdict};
use dfs_fs::Status;
use dfs_wire::v1;
use dfs_wire::v1::redundancy::Rule;

/// The usual number of copies.
const COPIES: usize = 3;
const ONCE: Option<Rule> = Some(Rule::Replicated(1));

/// Returns only warnings.
pub(crate) fn findings(status: &Status) -> Vec<Finding> {
    let units = status.units.iter().map(|(unit, _)| unit);
    let units = units.filter(|unit| unit.state() == v1::UnitState::Active);
    let units = units.count();
    if units < COPIES {
        return Vec::new();
    }
    let warning = |what: &str, act: String| {
        let seen = format!("{what} stored once, although the cluster has {units} log units");
        Finding::new("copies", "cluster", Verdict::Warn, seen, act)
    };
    let log = is_log_stored_once(&status.sequencer).then(|| {
        let act = format!(
            "write log_replicas = {COPIES} under [cluster] in the configuration of each sequencer, and restart them one by one"
        );
        warning("the log is", act)
    });
    let files = are_files_stored_once(status).then(|| {
        let act = format!(
            "dfsctl config set replication {COPIES}; for existing files and their history: dfsctl setrep --at-least {COPIES} /"
        );
        warning("new files are", act)
    });
    let earlier = only_holder(status).map(|unit| {
        // A larger number would also convert files that survive one lost unit, such as those with rs-2-1.
        let act = "unless you have chosen that: dfsctl setrep --at-least 2 /; if the warning stays, run dfsctl log snapshot twice".into();
        warning(&format!("some files, snapshots or earlier versions on unit/{unit} are"), act)
    });
    log.into_iter().chain(files.or(earlier)).collect()
}

/// Returns a unit that has the only copy of extents by the rule of their group.
fn only_holder(status: &Status) -> Option<u64> {
    let primary = primary(status)?;
    let is_single = |it: &&v1::Group| it.redundancy.is_some_and(|it| it.rule == ONCE);
    let single = primary
        .groups
        .iter()
        .filter(is_single)
        .flat_map(|it| &it.unit_ids);
    let mut units = status.units.iter().map(|(unit, _)| unit);
    let unit =
        units.find(|it| it.last_copy_extents > 0 && single.clone().any(|id| *id == it.unit_id))?;
    Some(unit.unit_id)
}

fn primary(status: &Status) -> Option<&v1::MaterializerStatusAnswer> {
    let answers = status.materializers.iter();
    let mut answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    answers.find(|answer| answer.is_primary())
}

fn is_log_stored_once(sequencer: &v1::SequencerStatusAnswer) -> bool {
    let open = sequencer.stripes.iter().filter(|stripe| !stripe.closed);
    sequencer.replicas_to_come == 0 && open.map(|stripe| stripe.units.len()).max() == Some(1)
}

fn are_files_stored_once(status: &Status) -> bool {
    primary(status).and_then(|primary| primary.settings.as_ref()?.redundancy?.rule) == ONCE
}
