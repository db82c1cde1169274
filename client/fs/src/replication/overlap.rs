//! Refuses a new stream whose entries another stream already sends to the same cluster.

use dfs_wire::shards::overlap;
use dfs_wire::{Code, Refusal, v1};

use super::{Stream, StreamEnd};
use crate::address::Address;

/// The pin of an existing stream in one cluster.
#[derive(Clone)]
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

/// Returns the pins in the source and in the target of the streams between both clusters. `is_wanted` gets the settings in
/// the source.
async fn between(
    source: &StreamEnd,
    target: &StreamEnd,
    is_wanted: impl Fn(&v1::StreamSettings) -> bool,
) -> Result<Vec<(Existing, Existing)>, Refusal> {
    let mut in_source = Box::pin(existing(source)).await?;
    in_source.retain(|it| is_wanted(&it.settings));
    if in_source.is_empty() {
        return Ok(Vec::new());
    }
    let in_target = Box::pin(existing(target)).await?;
    let pairs = in_source.into_iter().filter_map(|here| {
        let there = in_target.iter().find(|it| {
            it.settings.id == here.settings.id && it.settings.is_target != here.settings.is_target
        });
        Some((here, there?.clone()))
    });
    Ok(pairs.collect())
}

fn only_receives(settings: &v1::StreamSettings) -> bool {
    settings.is_target && !settings.is_two_way
}

impl Stream {
    /// Returns the name of a one-way stream from `target` to `source`, whose directories are equal to these or nested with
    /// them. Two opposite streams do not settle conflicts.
    pub async fn opposite(
        source: &StreamEnd,
        target: &StreamEnd,
    ) -> Result<Option<String>, Refusal> {
        let pairs = Box::pin(between(source, target, only_receives)).await?;
        let found = pairs.into_iter().find(|(here, there)| {
            overlap(here.top.path(), source.top.path())
                && overlap(there.top.path(), target.top.path())
        });
        Ok(found.map(|(here, _)| here.name))
    }
}

/// Refuses if a stream between the same clusters has a direction of the new one, and if their directories are equal or
/// nested in one of the clusters. `id` is that of the new stream.
pub(super) async fn check(
    source: &StreamEnd,
    target: &StreamEnd,
    is_two_way: bool,
    id: u64,
) -> Result<(), Refusal> {
    let is_rival = |it: &v1::StreamSettings| it.id != id && (is_two_way || !only_receives(it));
    let pairs = Box::pin(between(source, target, is_rival)).await?;
    for (here, there) in &pairs {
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
