//! Shows how far a mirror is behind its source.
use dfs_cli::figures;
use dfs_fs::Status;
use dfs_wire::v1;
use serde_json::{Value, json};
use std::fmt::Write;
use std::time::Duration;

/// Returns the reports of all materializers that answer; none unless the cluster is a mirror.
pub(crate) fn reports(status: &Status) -> impl Iterator<Item = &v1::MirrorReport> {
    let answers = status.materializers.iter();
    answers.filter_map(|(_, answer)| answer.as_ref().ok()?.mirror.as_deref())
}

/// Returns the report of the copier, or else of the materializer that is furthest.
pub(crate) fn report(status: &Status) -> Option<&v1::MirrorReport> {
    reports(status).max_by_key(|report| (report.is_copier, report.lsn))
}

pub(crate) fn lag(report: &v1::MirrorReport) -> String {
    figures::span(Duration::from_millis(report.lag_us.div_ceil(1000)))
}

/// Returns the number of records that it lacks. A mirror that fails may not have heard of the last ones.
pub(crate) fn lag_records(report: &v1::MirrorReport) -> Option<String> {
    let known = figures::thousands(report.lag_records());
    match (report.trouble.is_empty(), report.lag_records()) {
        (true, _) => Some(known),
        (false, 0) => None,
        // It may have stored many records, which it cannot load now.
        (false, _) if report.lsn == 0 => None,
        (false, _) => Some(format!("at least {known}")),
    }
}

/// This is no problem, because a mirror may be smaller on purpose.
pub(crate) fn lack_of_units(report: &v1::MirrorReport) -> Option<String> {
    let units = report.units_wanted;
    (units > 0).then(|| format!("lower than in the source, until the mirror has {units} log units"))
}

pub(crate) fn has_damaged_copies(status: &Status) -> bool {
    let units = status.units.iter().filter(|(unit, _)| unit.may_hold_data());
    units
        .filter_map(|(_, it)| it.as_ref().ok())
        .any(|it| it.damaged_extents > 0)
}

/// This is no reason to refuse a command, because other copies may be intact, or the source may have lost the same files.
pub(crate) fn knows_damage(status: &Status) -> bool {
    has_damaged_copies(status) || reports(status).any(|it| it.lost_extents > 0)
}

pub(super) fn to_text(text: &mut String, status: &Status) {
    let Some(report) = report(status) else { return };
    let (name, source, state) = (&report.name, report.source.join(","), report.state_word());
    let has = match report.lsn {
        0 => String::new(),
        lsn => {
            let noun = match report.lag_records() {
                1 => "record",
                _ => "records",
            };
            let records = lag_records(report).map(|number| format!("{number} {noun} and "));
            let records = records.unwrap_or_default();
            format!(", at lsn {lsn}, {records}{} behind", lag(report))
        }
    };
    let _ = writeln!(text, "mirror        {name} of {source}: {state}{has}");
    if let Some(lack) = lack_of_units(report) {
        let _ = writeln!(text, "redundancy    {lack}");
    }
}

pub(crate) fn to_json(report: &v1::MirrorReport) -> Value {
    json!({
        "name": report.name, "type": "mirror", "direction": "from", "peer": report.source, "state": report.state_word(),
        "mirrored_lsn": report.lsn, "log_time_us": report.log_time_us, "proven_lsn": report.proven_lsn,
        "source_lsn": report.source_lsn, "lag_records": report.lag_records(),
        "lag_us": (report.lsn > 0).then_some(report.lag_us), "fetched_bytes": report.fetched_bytes,
        "bytes_per_s": report.bytes_per_s, "lost_extents": report.lost_extents, "units_wanted": report.units_wanted,
        "trouble": (!report.trouble.is_empty()).then_some(&report.trouble),
    })
}

#[cfg(test)]
mod tests {
    use super::{lag_records, v1};

    #[test]
    fn a_failing_mirror_does_not_claim_to_lack_nothing() {
        let shown = |source_lsn, trouble: &str| {
            lag_records(&v1::MirrorReport {
                lsn: 7,
                source_lsn,
                trouble: trouble.to_owned(),
                ..v1::MirrorReport::default()
            })
        };
        assert_eq!(shown(7, "").as_deref(), Some("0"));
        assert_eq!(shown(7, "no answer"), None);
        assert_eq!(shown(9, "no answer").as_deref(), Some("at least 2"));
        let unloaded = v1::MirrorReport {
            source_lsn: 9,
            trouble: "its disk is full".to_owned(),
            ..v1::MirrorReport::default()
        };
        assert_eq!(lag_records(&unloaded), None);
    }
}
