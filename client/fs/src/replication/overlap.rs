//! Refuses a new stream whose entries another stream already sends to the same cluster.

use dfs_wire::shards::overlap;
use dfs_wire::{Code, Refusal, v1};

use super::{Stream, StreamEnd};
use crate::address::Address;

/// The pin of an existing stream in one cluster.
struct Existing {
    name: String,
    top: Address,
    settings: v1::StreamSettings,
}

async fn existing(end: &StreamEnd) -> Result<Vec<Existing>, Refusal> {
    let reports = Box::pin(end.fs.pins(v1::NamedPinKind::Stream)).await?;
    let pins = reports.value.into_iter().filter_map(|report| report.pin);
    // A stream that is partly deleted has no settings, and sends nothing.
    let readable = pins.filter_map(|pin| {
        Some(Existing {
            settings: Stream::settings_of(&pin).ok()?,
            top: Address::new(&pin.path).ok()?,
            name: pin.name,
        })
    });
    Ok(readable.collect())
}

/// Refuses if a stream between the same clusters has a direction of the new one, and if their directories are equal or
/// nested in one of the clusters. `id` is that of the new stream.
pub(super) async fn check(
    source: &StreamEnd,
    target: &StreamEnd,
    is_two_way: bool,
    id: u64,
) -> Result<(), Refusal> {
    let mut in_source = Box::pin(existing(source)).await?;
    in_source.retain(|it| it.settings.id != id);
    if in_source.is_empty() {
        return Ok(());
    }
    let in_target = Box::pin(existing(target)).await?;
    for here in &in_source {
        let is_opposite = here.settings.is_target && !here.settings.is_two_way && !is_two_way;
        let there = in_target.iter().find(|it| {
            it.settings.id == here.settings.id && it.settings.is_target != here.settings.is_target
        });
        let Some(there) = there.filter(|_| !is_opposite) else {
            continue;
        };
        for (old, new, side) in [(here, source, "source"), (there, target, "target")] {
            if overlap(old.top.path(), new.top.path()) {
                let why = format!(
                    "stream/{} between the same clusters has {}, which overlaps the {side} {}, so both would send or write the same entries",
                    old.name, old.top, new.top
                );
                // Another cluster may be in use, and have a stream of the same name.
                let flag = match source.profile.as_str() {
                    "" => String::new(),
                    profile => format!(" --profile {profile}"),
                };
                let advice = format!(
                    "Choose directories that are neither in nor above those of that stream, or delete it first: dfsctl repl delete {}{flag}",
                    here.name
                );
                let what = format!("cannot create stream/{}", source.name);
                return Err(Refusal::new(Code::Conflict, what, why).advice(advice));
            }
        }
    }
    Ok(())
}
