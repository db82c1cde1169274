//! Describes mirrors for `dfsctl repl list` and `repl get`.
use super::super::{Replication, peer_files};
use super::history;
use crate::status::mirror as shown;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::output::Item;
use dfs_cli::{calendar, figures};
use dfs_wire::v1::NamedPinKind;
use dfs_wire::{Code, v1};
use serde_json::json;
use std::time::Duration;

/// Returns the mirrors of this cluster.
pub(crate) async fn followers(call: &Call) -> Outcome<Vec<Replication>> {
    let own = call.connections.cluster().await?;
    let pins = match own.fs.pins(NamedPinKind::Mirror).await {
        // An older build has no pins.
        Err(refusal) if refusal.code() == Code::Mismatch => return Ok(Vec::new()),
        pins => pins?,
    };
    Ok(pins
        .value
        .iter()
        .filter_map(|it| of_source(it, pins.lsn))
        .collect())
}

/// Returns the mirror that this cluster is.
pub(crate) async fn own(call: &Call) -> Outcome<Option<Replication>> {
    let own = call.connections.cluster().await?;
    let Some(mirror) = history(call, &own.connector).await?.mirror else {
        return Ok(None);
    };
    let status = Box::pin(own.fs.status()).await?;
    let report = shown::report(&status).cloned().unwrap_or_default();
    let is_known = !report.name.is_empty();
    let source = mirror.source.unwrap_or_default();
    let report = v1::MirrorReport {
        name: mirror.name,
        source: source.sequencers.clone(),
        bytes_per_s: mirror.bytes_per_s,
        is_closed: mirror.is_closed,
        is_seeding: report.is_seeding || mirror.wants_repair || !is_known,
        ..report
    };
    // A mirror that has just started must not look empty to somebody who decides on its promotion.
    let unloaded = match mirror.base {
        Some(_) => "a copy of the source, which no materializer has loaded yet",
        None => "-",
    };
    let mut row = of_mirror(&report, unloaded);
    row.details.extend(peer_files::detail_of(&source));
    peer_files::add_to_json(&mut row.item.json, &source);
    Ok(Some(row))
}

/// `unloaded` says what the mirror has while it reports no state.
fn of_mirror(report: &v1::MirrorReport, unloaded: &str) -> Replication {
    let or_none = |is_known: bool, cell: String| if is_known { cell } else { "-".to_owned() };
    let (has_state, limit) = (report.lsn > 0, figures::bytes(report.bytes_per_s));
    let last = format!(
        "lsn {} at {}",
        report.lsn,
        calendar::format(report.log_time_us)
    );
    let mut details = vec![
        ("HAS", if has_state { last } else { unloaded.to_owned() }),
        (
            "PROVEN",
            or_none(has_state, format!("lsn {}", report.proven_lsn)),
        ),
        ("FETCHED", figures::bytes(report.fetched_bytes)),
        (
            "BANDWIDTH",
            or_none(report.bytes_per_s > 0, format!("{limit}/s")),
        ),
    ];
    details.extend(shown::lack_of_units(report).map(|lack| ("REDUNDANCY", lack)));
    if report.lost_extents > 0 {
        details.push(("LOST EXTENTS", report.lost_extents.to_string()));
    }
    if !report.trouble.is_empty() {
        details.push(("TROUBLE", dfs_cli::quote::one_line(&report.trouble)));
    }
    let cells = vec![
        report.name.clone(),
        "mirror".to_owned(),
        format!("from {}", report.source.join(",")),
        report.state_word().to_owned(),
        shown::lag_records(report).unwrap_or_else(|| "unknown".to_owned()),
        or_none(has_state, shown::lag(report)),
    ];
    let (json, name) = (shown::to_json(report), report.name.clone().into_bytes());
    Replication {
        item: Item { json, name, cells },
        details,
        lsn: report.lsn,
    }
}

/// A source knows only the pin, which follows the mirror within a minute. It has no address of the mirror.
fn of_source(report: &v1::PinReport, lsn: u64) -> Option<Replication> {
    let pin = report.pin.as_ref()?;
    let id = pin.id();
    let (name, lag) = (
        pin.name.as_str(),
        Duration::from_secs(report.lag_us / 1_000_000),
    );
    let json = json!({
        "name": name, "type": "mirror", "direction": "to", "state": pin.state_word(), "pin": id.to_string(),
        "mirrored_lsn": pin.lsn, "lag_records": report.lag_records, "lag_us": report.lag_us,
    });
    let cells = vec![
        name.to_owned(),
        "mirror".to_owned(),
        "-".to_owned(),
        pin.state_word().to_owned(),
        format!("at most {}", figures::thousands(report.lag_records)),
        format!("at most {}", figures::span(lag)),
    ];
    let name = name.as_bytes().to_vec();
    Some(Replication {
        item: Item { json, name, cells },
        details: vec![
            ("PIN", id.to_string()),
            ("KEEPS FROM", format!("lsn {}", pin.lsn)),
        ],
        lsn,
    })
}

#[cfg(test)]
mod tests {
    use super::{of_source, v1};

    #[test]
    fn a_source_shows_the_pin_of_a_mirror_and_no_peer() {
        let report = v1::PinReport {
            pin: Some(v1::NamedPin {
                kind: v1::NamedPinKind::Mirror as i32,
                name: "west".to_owned(),
                ..v1::NamedPin::default()
            }),
            ..v1::PinReport::default()
        };
        let shown = of_source(&report, 1).expect("it has a pin");
        assert_eq!(shown.item.cells[..3], ["west", "mirror", "-"]);
        assert_eq!(shown.details[0], ("PIN", "mirror/west".to_owned()));
    }
}
