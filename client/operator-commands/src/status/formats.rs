//! Shows which members delay a newer data format during an upgrade (deploy/UPGRADE.md).
use super::Seen;
use dfs_wire::v1;
use serde_json::{Value, json};

/// The number of members in the line. `-o json` shows all.
const NAMED_MAX: usize = 8;

/// Returns the line of `status`; `None` if the newest format that the build understands is in force.
pub(super) fn line(seen: &Seen) -> Option<String> {
    if seen.is_led() && seen.status.sequencer.formats.is_none() {
        let line =
            "upgrade: the leading sequencer runs an older build, which does not say who else does";
        return Some(line.to_owned());
    }
    let late = deciding(seen).find(|formats| !formats.waits_for.is_empty())?;
    let mut waits: Vec<String> = late.waits_for.iter().take(NAMED_MAX).map(reason).collect();
    let more = late.waits_for.len() - waits.len();
    if more > 0 {
        waits.push(format!("{more} more"));
    }
    let understood = late.understood;
    Some(format!(
        "upgrade: data format {understood} is switched on when these processes run the new build: {}",
        waits.join(", ")
    ))
}

fn reason(wait: &v1::FormatWait) -> String {
    let why = match wait.away {
        true => "away",
        false => "older build",
    };
    format!("{} ({why})", wait.member)
}

/// Returns the formats of the leading sequencer, which decides on commands, and of the primary, which then decides on
/// records.
fn deciding(seen: &Seen) -> impl Iterator<Item = &v1::Formats> {
    let answers = seen.status.materializers.iter();
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    let primary = answers.filter(|answer| answer.is_primary());
    let sequencer = seen.status.sequencer.formats.as_ref();
    sequencer
        .into_iter()
        .chain(primary.filter_map(|answer| answer.formats.as_ref()))
}

/// `None`: only builds that know the first format alone have answered.
pub(super) fn in_force(seen: &Seen) -> Option<u32> {
    deciding(seen).map(|formats| formats.in_force).min()
}

pub(super) fn to_json(seen: &Seen) -> Value {
    let in_force = in_force(seen);
    // Takes the newest format: a primary of an older build is one of the members that the format waits for.
    let understood = deciding(seen).map(|formats| formats.understood).max();
    let waits = deciding(seen).flat_map(|formats| &formats.waits_for);
    let waits = waits
        .map(|wait| json!({ "member": wait.member, "away": wait.away, "format": wait.format }));
    json!({
        "in_force": in_force, "understood": understood, "waits_for": waits.collect::<Vec<_>>(),
    })
}
