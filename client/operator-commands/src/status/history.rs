//! Shows how far back reads and the log go, and which pins and snapshots keep the log from being trimmed.
use dfs_cli::calendar;
use dfs_cli::{figures, pins};
use dfs_fs::Status;
use dfs_wire::v1;
use serde_json::{Value, json};
use std::fmt::Write;

/// Returns the oldest LSN that can be read, with its log time. Uses the answer of the primary, or else of any
/// materializer.
pub(crate) fn floor(status: &Status) -> Option<(u64, u64)> {
    let floor =
        |answer: &v1::MaterializerStatusAnswer| (answer.floor_lsn, answer.floor_log_time_us);
    let answers = status.materializers.iter();
    let floors = answers.filter_map(|(_, answer)| answer.as_ref().ok().map(floor));
    floors.max().filter(|(lsn, _)| *lsn > 0)
}

/// Returns the size of the log on all units together.
fn log_bytes(status: &Status) -> u64 {
    let answers = status
        .units
        .iter()
        .filter(|(unit, _)| unit.state() != v1::UnitState::Dead);
    let bytes = answers.filter_map(|(_, answer)| Some(answer.as_ref().ok()?.log_bytes));
    bytes.sum()
}

/// Returns the pins of consumers, archives, streams and mirrors. Only the primary counts their files.
pub(super) fn range_pins(status: &Status) -> &[v1::PinReport] {
    let answers = status.materializers.iter();
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    let newest = answers.max_by_key(|answer| (answer.is_primary(), answer.applied_lsn));
    newest.map(|answer| &answer.pins[..]).unwrap_or_default()
}

/// Returns the shares of snapshots and branches while they fill the disks, the largest first.
pub(super) fn filling_pins(status: &Status) -> &[v1::PinCost] {
    let answers = status.materializers.iter();
    let mut answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    let primary = answers.find(|answer| answer.is_primary());
    primary
        .map(|answer| &answer.filling_pins[..])
        .unwrap_or_default()
}

fn history(status: &Status) -> v1::HistoryAnswer {
    status.sequencer.history.clone().unwrap_or_default()
}

/// `unreadable`: the part of the log that cannot be read now; empty if there is none.
pub(super) fn to_text(text: &mut String, status: &Status, unreadable: &str) {
    let history = history(status);
    let reads = match floor(status) {
        Some((lsn, us)) if history.mirror.is_some() => {
            format!(
                "readable from lsn {lsn} of its source ({})",
                calendar::format(us)
            )
        }
        Some((lsn, us)) => format!("readable from lsn {lsn} ({})", calendar::format(us)),
        // The materializers of a mirror may be of an older build, or have no state yet.
        None if history.mirror.is_some() => "readable as far back as in its source".into(),
        None => "readable from its beginning".into(),
    };
    let without = match unreadable.is_empty() {
        true => String::new(),
        false => format!(", of which {unreadable} cannot be read"),
    };
    let _ = writeln!(
        text,
        "history       {reads}; log from lsn {}{without}, {} on all units",
        history.trim_lsn.max(1),
        figures::bytes(log_bytes(status))
    );
    lines(text, &history);
    for report in range_pins(status) {
        let pin = report.pin.clone().unwrap_or_default();
        let (id, lsn, state) = (pin.id(), pin.lsn, pin.state_word());
        let kept = pin.cursor().map(|_| {
            let (used, budget) = (report.used_bytes(), report.budget_bytes);
            format!(
                ", keeps {} of {}",
                figures::bytes(used),
                figures::bytes(budget)
            )
        });
        let kept = kept.unwrap_or_default();
        let _ = writeln!(text, "pin           {id} at lsn {lsn}, {state}{kept}");
    }
    super::backups::to_text(text, status);
}

/// Adds a line for each pin and each snapshot.
pub(crate) fn lines(text: &mut String, history: &v1::HistoryAnswer) {
    for pin in &history.pins {
        let _ = writeln!(text, "pin           {} at lsn {}", pin.name, pin.lsn);
    }
    for row in &history.snapshots {
        let _ = writeln!(
            text,
            "snapshot      of shard {} at lsn {}",
            row.shard, row.lsn
        );
    }
}

pub(super) fn to_json(status: &Status) -> Value {
    let (floor_lsn, floor_log_time_us) = floor(status).unwrap_or_default();
    let mut fields = json(&history(status));
    fields["floor_lsn"] = floor_lsn.into();
    fields["floor_log_time_us"] = floor_log_time_us.into();
    fields["log_bytes"] = log_bytes(status).into();
    let named = range_pins(status).iter().map(|report| {
        let mut fields = pins::figures_json(report);
        fields["kept_bytes"] = report.used_bytes().into();
        fields
    });
    fields["named_pins"] = Value::Array(named.collect());
    fields["archives"] = super::backups::to_json(status);
    fields
}

/// Returns the part about the log.
pub(crate) fn json(history: &v1::HistoryAnswer) -> Value {
    json!({
        "first_lsn": history.trim_lsn.max(1),
        "last_lsn": history.next_lsn.saturating_sub(1),
        "pins": history.pins.iter().map(pin).collect::<Vec<_>>(),
        "snapshots": history.snapshots.iter().map(snapshot).collect::<Vec<_>>(),
    })
}

fn pin(pin: &v1::Pin) -> Value {
    let kind = pin.kind().as_str_name().trim_start_matches("PIN_KIND_");
    json!({ "name": pin.name, "lsn": pin.lsn, "kind": kind.to_lowercase() })
}

fn snapshot(row: &v1::SnapshotRow) -> Value {
    let digest = format!("{:016x}", row.digest);
    json!({ "shard": row.shard, "lsn": row.lsn, "digest": digest })
}
