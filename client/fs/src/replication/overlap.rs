//! Refuses a new stream whose entries another stream already sends to the same cluster. Also finds opposite streams
//! and possible rings.

use dfs_wire::shards::overlap;
use dfs_wire::{Code, Refusal, v1};

use super::end::End;
use super::{Stream, StreamEnd};
use crate::address::Address;
use crate::fs::Fs;

/// The pin of an existing stream in one cluster.
#[derive(Clone)]
struct Existing {
    name: String,
    top: Address,
    settings: v1::StreamSettings,
}

async fn existing(fs: &Fs) -> Result<Vec<Existing>, Refusal> {
    let reports = Box::pin(fs.pins(v1::NamedPinKind::Stream)).await?;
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
    let mut in_source = Box::pin(existing(&source.fs)).await?;
    in_source.retain(|it| is_wanted(&it.settings));
    if in_source.is_empty() {
        return Ok(Vec::new());
    }
    let in_target = Box::pin(existing(&target.fs)).await?;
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

    /// Returns the name of a one-way stream whose target is in, at or above this address. Its source gets no change from there.
    pub async fn one_way_into(fs: &Fs, at: &Address) -> Result<Option<String>, Refusal> {
        let found = Box::pin(existing(fs)).await?.into_iter().find(|it| {
            let is_there = it.top.tree() == at.tree() && overlap(it.top.path(), at.path());
            is_there && only_receives(&it.settings)
        });
        Ok(found.map(|it| it.name))
    }

    /// Returns the names of a stream of `source` and of one of `target`, if both directories are also replicated with
    /// further clusters. Only then can a stream between them close a ring of three or more clusters.
    pub async fn possible_ring(
        source: &StreamEnd,
        target: &StreamEnd,
    ) -> Result<Option<(String, String)>, Refusal> {
        further_streams([&source.fs, &target.fs], [&source.top, &target.top]).await
    }
}

/// Returns whether [`Stream::possible_ring`] still holds for the ends of an open stream.
pub(super) async fn have_further_clusters([source, target]: &[End; 2]) -> Result<bool, Refusal> {
    let found = further_streams([&source.fs, &target.fs], [&source.top, &target.top]).await?;
    Ok(found.is_some())
}

async fn further_streams(
    [source, target]: [&Fs; 2],
    [source_top, target_top]: [&Address; 2],
) -> Result<Option<(String, String)>, Refusal> {
    let in_source = Box::pin(existing(source)).await?;
    let in_target = Box::pin(existing(target)).await?;
    let of_source = with_third_cluster(source_top, &in_source, &in_target);
    Ok(of_source.zip(with_third_cluster(target_top, &in_target, &in_source)))
}

/// Returns the name of a stream in `here` that overlaps `top`, and whose other end is not in `there`.
fn with_third_cluster(top: &Address, here: &[Existing], there: &[Existing]) -> Option<String> {
    let found = here.iter().find(|it| {
        overlap(it.top.path(), top.path())
            && there
                .iter()
                .all(|other| other.settings.id != it.settings.id)
    });
    found.map(|it| it.name.clone())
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

#[cfg(test)]
mod tests {
    use super::{Address, Existing, v1, with_third_cluster};

    #[test]
    fn only_an_overlapping_stream_with_a_third_cluster_can_be_part_of_a_ring() {
        let at = |path: &str| Address::new(path).expect("a path");
        let stream = |id: u64, path: &str| Existing {
            name: id.to_string(),
            top: at(path),
            settings: v1::StreamSettings {
                id,
                ..v1::StreamSettings::default()
            },
        };
        let (here, there) = ([stream(1, "/a"), stream(2, "/b/c")], [stream(1, "/x")]);
        let found = |path: &str| with_third_cluster(&at(path), &here, &there);
        assert_eq!(found("/a"), None);
        assert_eq!(found("/b/cc"), None);
        assert_eq!(found("/b").as_deref(), Some("2"));
        assert_eq!(found("/b/c/d").as_deref(), Some("2"));
    }
}
