//! `dfsctl offline log inspect`: shows how much of the log the directories of units prove. Changes nothing.
use super::{Directories, warning_of_older_copies};
use dfs_cli::{Call, Outcome};
use dfs_env::hex;
use dfs_node::offline::{Inspection, SurveyedUnit};
use serde_json::{Value, json};
use std::fmt::Write;
use std::ops::Range;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Stop the processes of these directories first. This command does not change the \
        directories.

Examples:
  dfsctl offline log inspect ~/.local/share/dfsctl/dev
  dfsctl offline log inspect /data/unit-a /data/unit-b /data/unit-c -o json"
)]
pub(crate) struct Args {
    #[command(flatten)]
    directories: Directories,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    let found = args.directories.open(call).await?;
    let last_lsn = found.findings.next_lsn() - 1;
    let cluster = hex::encode(found.cluster_id());
    let (fields, text) = (fields(&found, &cluster), text(&found, &cluster));
    call.messages.warning(&warning_of_older_copies(&found));
    found.close().await;
    call.output
        .data("OfflineLog", last_lsn, fields, cluster.as_bytes(), &text)
}

fn fields(found: &Inspection, cluster: &str) -> Value {
    let findings = &found.findings;
    let lsns = |lsns: &Range<u64>| json!({ "first": lsns.start, "last": lsns.end - 1 });
    let unit = |unit: &SurveyedUnit| {
        let damage = unit.survey.damage.iter();
        let damage = damage.map(
            |bad| json!({ "lane": bad.lane, "first": bad.first_idx, "last": bad.end_idx - 1 }),
        );
        json!({
            "unit": unit.id,
            "directory": unit.dir.display().to_string(),
            "lsns": unit.survey.lsns.iter().map(lsns).collect::<Vec<_>>(),
            "damage": damage.collect::<Vec<_>>(),
        })
    };
    let missing = findings.missing.iter();
    json!({
        "cluster_id": cluster,
        "first_lsn": findings.first_lsn,
        "last_stamped_lsn": findings.stamped_end - 1,
        "last_lsn": findings.next_lsn() - 1,
        "unstamped_records": findings.tail_records(),
        "gaps": findings.gaps.iter().map(lsns).collect::<Vec<_>>(),
        "units": found.units.iter().map(unit).collect::<Vec<_>>(),
        "missing": missing.map(|unit| format!("unit/{unit}")).collect::<Vec<_>>(),
        "would_be_lost": findings.losses(),
    })
}

fn text(found: &Inspection, cluster: &str) -> String {
    let findings = &found.findings;
    let (first, last) = (findings.first_lsn, findings.next_lsn() - 1);
    let mut text = format!("cluster {cluster}\nlog     ");
    let _ = match last < first {
        true => write!(text, "no records"),
        false => write!(text, "LSNs {first} to {last}"),
    };
    let tail = findings.tail_records();
    if tail > 0 {
        let _ = write!(
            text,
            "; the order of the last {tail} is known only within each lane"
        );
    }
    for unit in &found.units {
        let name = match unit.id {
            0 => "new unit".to_owned(),
            id => format!("unit/{id}"),
        };
        let _ = write!(
            text,
            "\n{name}  {}  {}",
            unit.dir.display(),
            ranges(&unit.survey.lsns)
        );
        let damaged: u64 = unit
            .survey
            .damage
            .iter()
            .map(|bad| bad.end_idx - bad.first_idx)
            .sum();
        if damaged > 0 {
            let _ = write!(text, "; {damaged} records damaged or missing");
        }
    }
    for unit in &findings.missing {
        let _ = write!(
            text,
            "\n{}  its directory was not given",
            found.described(*unit)
        );
    }
    let losses = findings.losses();
    let _ = match losses.is_empty() {
        true => write!(text, "\nnothing would be lost"),
        false => write!(text, "\nwould be lost: {}", losses.join(" ")),
    };
    text
}

fn ranges(lsns: &[Range<u64>]) -> String {
    let ranges = lsns
        .iter()
        .map(|lsns| format!("{}-{}", lsns.start, lsns.end - 1));
    let ranges: Vec<String> = ranges.collect();
    match ranges.is_empty() {
        true => "holds no records".into(),
        false => format!("holds LSNs {}", ranges.join(", ")),
    }
}
