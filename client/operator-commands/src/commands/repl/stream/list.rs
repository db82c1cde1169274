//! Makes the rows of streams for `dfsctl repl list` and `dfsctl repl get`.
use super::super::{Replication, peer_files};
use super::buckets::{UNSENT_MAX, unsent_objects};
use super::lag::{self, Lag};
use super::peer_address;
use crate::status::{mirror, streams};
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::output::Item;
use dfs_cli::{figures, pins, quote};
use dfs_fs::{Address, Code, Fs, Status, Stream};
use dfs_wire::v1::{self, NamedPinKind};
use prost::Message;
use std::time::Duration;

pub(crate) async fn all(call: &Call) -> Outcome<Vec<Replication>> {
    let fs = pins::client(call).await?;
    let seen = match Box::pin(fs.pins(NamedPinKind::Stream)).await {
        // An older build has no pins.
        Err(refusal) if refusal.code() == Code::Mismatch => return Ok(Vec::new()),
        seen => seen?,
    };
    if seen.value.is_empty() {
        return Ok(Vec::new());
    }
    let status = Box::pin(fs.status()).await?;
    let mut all = Vec::new();
    for report in &seen.value {
        let pin = report.pin.clone().unwrap_or_default();
        let lag = Box::pin(lag::at(&fs, &pin, seen.lsn, call.env.wall_us())).await;
        let lag = lag.unwrap_or(Lag {
            records: report.lag_records,
            us: report.lag_us,
            is_copying: false,
        });
        let mut stream = shown(report, lag, &status, seen.lsn);
        Box::pin(add_unsent_objects(&fs, &pin, &mut stream)).await;
        all.push(stream);
    }
    Ok(all)
}

/// Names the objects of this cluster that the stream cannot send.
async fn add_unsent_objects(fs: &Fs, pin: &v1::NamedPin, stream: &mut Replication) {
    let sends = Stream::settings_of(pin).is_ok_and(|it| it.is_two_way || !it.is_target);
    let objects = match Address::new(&pin.path) {
        Ok(top) if sends => unsent_objects(fs, &top).await,
        _ => Vec::new(),
    };
    if !objects.is_empty() {
        let names = quote::shown(objects.join(", ").as_bytes());
        let more = if objects.len() == UNSENT_MAX {
            ", and maybe more"
        } else {
            ""
        };
        let advice = "To send the objects that a bucket stores in .s3, replicate the whole bucket";
        stream
            .details
            .push(("NOT SENT", format!("{names}{more}. {advice}")));
    }
    stream.item.json["unsent_objects"] = objects.into();
}

/// Returns one of the states in `deploy/docs/streams.md`.
fn state(pin: &v1::NamedPin, lag: &Lag, status: &Status) -> &'static str {
    if pin.state() != v1::PinState::Active || pin.blocks_writers {
        return pin.state_word();
    }
    let of_source = Stream::settings_of(pin).ok().filter(|it| !it.is_target);
    match (streams::report(status, &pin.name), of_source) {
        (Some(report), _) if streams::trouble(report).is_some() => "failing",
        (_, Some(settings)) if settings.runner == 0 => "paused",
        _ if lag.is_copying => "copying",
        (Some(report), _) if !report.is_open => "starting",
        // A mirror has the pins of its source, but runs no stream.
        (None, Some(_)) if mirror::report(status).is_none() => "starting",
        _ => pin.state_word(),
    }
}

/// A cluster knows only the lag of its own changes. Users who may only observe see no settings.
fn shown(report: &v1::PinReport, lag: Lag, status: &Status, lsn: u64) -> Replication {
    let pin = report.pin.clone().unwrap_or_default();
    let settings = Stream::settings_of(&pin).ok();
    let direction = settings
        .as_ref()
        .map(|it| match (it.is_two_way, it.is_target) {
            (true, _) => "both",
            (false, false) => "out",
            (false, true) => "in",
        });
    let position = v1::StreamPosition::decode(&pin.position[..]).unwrap_or_default();
    let trouble = streams::report(status, &pin.name)
        .and_then(streams::trouble)
        .map(str::to_owned);
    let only_receives = settings
        .as_ref()
        .is_some_and(|it| it.is_target && !it.is_two_way);
    let state = state(&pin, &lag, status);
    let typed_peer = settings.as_ref().map(|it| quote::shown(&peer_address(it)));
    let way = settings.as_ref().and_then(|it| it.peer.clone());
    let peer = settings.map(|it| format!("{}:{}", it.peer_profile, it.peer_path));
    let mut json = pins::figures_json(report);
    json["state"] = state.into();
    json["lag_records"] = lag.records.into();
    json["lag_us"] = lag.us.into();
    json["trouble"] = trouble.clone().into();
    json["direction"] = direction.into();
    json["peer"] = peer.into();
    json["conflicts"] = position.conflicts.into();
    dfs_cli::json::put_bytes(&mut json, "path", &[b"/", &pin.path[..]].concat());
    let sends = !only_receives && pin.cursor().is_some();
    let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
    let cells = vec![
        pin.name.clone(),
        "stream".to_owned(),
        or_dash(typed_peer),
        state.to_owned(),
        or_dash(sends.then(|| figures::thousands(lag.records))),
        or_dash(sends.then(|| figures::span(Duration::from_micros(lag.us)))),
    ];
    let mut details = vec![
        ("PATH", pins::path(&pin)),
        ("DIRECTION", or_dash(direction.map(str::to_owned))),
        ("CONFLICTS", figures::thousands(position.conflicts)),
    ];
    if let Some(way) = way {
        details.push(("ADDRESSES", quote::one_line(&way.sequencers.join(","))));
        details.extend(peer_files::detail_of(&way));
        peer_files::add_to_json(&mut json, &way);
    }
    if position.conflicts > 0 {
        let place = "in the warnings of the source's primary, or in the output of dfsctl repl run";
        details.push(("THEIR PATHS", place.to_owned()));
    }
    details.extend(pins::loss(&pin).map(|loss| ("LOST", loss)));
    details.extend(trouble.map(|it| ("TROUBLE", quote::one_line(&it))));
    let name = pin.name.into_bytes();
    Replication {
        item: Item { json, name, cells },
        details,
        lsn,
    }
}
