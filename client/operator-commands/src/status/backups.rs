//! Shows how old the newest restorable moment and the last verification of each scheduled backup are.
use dfs_cli::{figures, quote};
use dfs_fs::Status;
use dfs_wire::v1;
use serde_json::{Value, json};
use std::fmt::Write;
use std::time::Duration;

/// Returns the reports of the primary.
pub(super) fn reports(status: &Status) -> &[v1::ArchiveReport] {
    let answers = status.materializers.iter();
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    let newest = answers.max_by_key(|answer| (answer.is_primary(), answer.applied_lsn));
    newest
        .map(|answer| &answer.archives[..])
        .unwrap_or_default()
}

pub(super) fn span(us: u64) -> String {
    figures::span(Duration::from_micros(us))
}

pub(super) fn to_text(text: &mut String, status: &Status) {
    for report in reports(status) {
        let (name, target) = (&report.name, quote::one_line(&report.target));
        let newest = match report.lsn {
            0 if report.trouble.is_empty() => "no backup is known yet".to_owned(),
            0 => "it fails".to_owned(),
            lsn => format!(
                "newest restorable moment {} old, lsn {lsn}",
                span(report.age_us())
            ),
        };
        let verified = match report.verified_us {
            0 => "no verification is known".to_owned(),
            _ => format!("verified {} ago", span(report.unverified_us())),
        };
        let _ = writeln!(
            text,
            "backup        {name} to {target}: {newest}; {verified}"
        );
    }
}

pub(super) fn to_json(status: &Status) -> Value {
    let unless_empty = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let all = reports(status).iter().map(|report| {
        json!({
            "name": report.name, "target": report.target, "backup": report.backup, "archived_lsn": report.lsn,
            "archived_log_time_us": report.log_time_us, "age_us": report.age_us(),
            "verified_us": (report.verified_us > 0).then_some(report.verified_us),
            "damage": unless_empty(&report.damage), "trouble": unless_empty(&report.trouble),
            "lost_extents": report.lost_extents,
        })
    });
    Value::Array(all.collect())
}
