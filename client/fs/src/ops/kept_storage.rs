//! Finds out how the bytes of an existing file are stored. Bytes that are added to the file are stored in the same way,
//! also if the policy of its directory has changed since.

use std::collections::BTreeMap;

use dfs_wire::v1::redundancy::Rule;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;

use crate::address::Address;
use crate::entry::{Entry, Kind};
use crate::fs::Fs;
use crate::ops::policy::Storage;
use crate::ops::stat::{ExtentsAt, InPart};
use crate::when::When;

/// The number of groups whose redundancy is cached. A large cluster has some hundred.
const KNOWN_MAX: usize = 4096;
/// A shorter extent may be uncompressed only because compression would not make it smaller.
const COMPRESSIBLE_FROM: u32 = 4096;

/// Caches the redundancy of groups, which never changes.
#[derive(Default)]
pub(crate) struct KnownGroups(Mutex<BTreeMap<u64, v1::Redundancy>>);

impl Fs {
    /// Returns the redundancy of a file; `None` if it has no extents, because its bytes are in the record or it has
    /// none. If its parts differ, that of the best protected one counts. If the entry does not carry its content, only
    /// the last extents of the file are compared. It is also `None` if the user may not read the file.
    ///
    /// Entries of [`Fs::walk_with_extents`] need no further request, except for groups that this client does not know.
    pub async fn redundancy_of(
        &self,
        at: &Address,
        when: When,
        entry: &Entry,
    ) -> Result<Option<v1::Redundancy>, Refusal> {
        match &entry.content {
            _ if entry.extents == 0 => Ok(None),
            Some(content) => self.redundancy_in(&content.extents).await,
            None => match self.stat_with_part(at, when, ExtentsAt::End).await {
                Err(refusal) if refusal.code() == Code::Denied => Ok(None),
                last => {
                    let last = last?;
                    let first = self.before_holes(at, when, &last).await?;
                    self.redundancy_in(first.as_deref().unwrap_or(&last).extents())
                        .await
                }
            },
        }
    }

    /// Returns how to store bytes that are added to the file at `at`.
    pub(super) async fn storage_to_add(&self, at: &Address) -> Result<Storage, Refusal> {
        match self.last_part(at).await {
            Ok((end, last)) => self.storage_like(&end, &last).await,
            // The change itself reports what is wrong with the path. A writer need not be allowed to read.
            Err(it) if matches!(it.code(), Code::NotFound | Code::WrongKind | Code::Denied) => {
                self.storage_at(at).await
            }
            Err(refusal) => Err(refusal),
        }
    }

    /// Returns the file to which a path leads, with its last extents.
    pub(super) async fn last_part(&self, at: &Address) -> Result<(Address, InPart), Refusal> {
        let last = self.stat_with_part(at, When::Head, ExtentsAt::End).await?;
        if last.entry.kind != Kind::Symlink {
            return Ok((at.clone(), last));
        }
        let (end, _) = self.follow_links(at, When::Head).await?;
        let last = self
            .stat_with_part(&end, When::Head, ExtentsAt::End)
            .await?;
        Ok((end, last))
    }

    /// Does the same as [`Fs::storage_to_add`] for a file whose last extents are known. A file without extents is
    /// stored like a new one.
    pub(super) async fn storage_like(
        &self,
        at: &Address,
        last: &InPart,
    ) -> Result<Storage, Refusal> {
        let new = self.storage_at(at).await?;
        let first = self.before_holes(at, When::Head, last).await?;
        let extents = first.as_deref().unwrap_or(last).extents();
        let own = self.redundancy_in(extents).await?;
        Ok(Storage {
            redundancy: self.redundancy.or(own).or(new.redundancy),
            codec: self.codec.or(codec_of(extents)).unwrap_or(new.codec),
        })
    }

    /// Returns the first part with stored bytes of a file whose last part has only holes.
    async fn before_holes(
        &self,
        at: &Address,
        when: When,
        last: &InPart,
    ) -> Result<Option<Box<InPart>>, Refusal> {
        let has_stored = |part: &InPart| part.extents().iter().any(|it| it.extent.is_some());
        let mut offset = 0;
        while offset < last.begins && last.entry.hole_bytes < last.entry.size && !has_stored(last) {
            let part = Box::pin(self.stat_with_part(at, when, ExtentsAt::Near(offset))).await?;
            if has_stored(&part) || part.ends <= offset {
                return Ok(Some(Box::new(part)));
            }
            offset = part.ends;
        }
        Ok(None)
    }

    async fn redundancy_in(
        &self,
        extents: &[v1::ExtentRef],
    ) -> Result<Option<v1::Redundancy>, Refusal> {
        let all = self.redundancies(extents).await?;
        Ok(all.into_values().max_by_key(may_be_lost))
    }

    /// Returns the redundancy of each group in which the extents lie.
    pub(super) async fn redundancies(
        &self,
        extents: &[v1::ExtentRef],
    ) -> Result<BTreeMap<u64, v1::Redundancy>, Refusal> {
        let cache = &self.shared.groups.0;
        let (mut known, mut unknown) = (BTreeMap::new(), Vec::new());
        for extent in extents.iter().filter(|extent| extent.extent.is_some()) {
            match cache.lock().get(&extent.group) {
                Some(redundancy) => drop(known.insert(extent.group, *redundancy)),
                None => unknown.push(*extent),
            }
        }
        if !unknown.is_empty() {
            let found = self.groups_of(&unknown).await?;
            let found = found
                .into_iter()
                .map(|(id, group)| (id, redundancy(&group)));
            known.extend(found);
            let mut cache = cache.lock();
            if cache.len() >= KNOWN_MAX {
                cache.clear();
            }
            cache.extend(&known);
        }
        Ok(known)
    }
}

/// Groups of data formats below 4 do not name a redundancy. Each of their units has a copy.
fn redundancy(group: &v1::Group) -> v1::Redundancy {
    let copies = Rule::Replicated(group.unit_ids.len() as u32);
    group
        .redundancy
        .unwrap_or(v1::Redundancy { rule: Some(copies) })
}

/// Returns how many units of a group may be lost.
fn may_be_lost(redundancy: &v1::Redundancy) -> u32 {
    let needs = redundancy.needs();
    needs.map_or(0, |needs| needs.units - needs.to_read)
}

/// Returns how a file is compressed. `None` if its extents do not show it.
fn codec_of(extents: &[v1::ExtentRef]) -> Option<v1::Codec> {
    let mut stored = extents.iter().filter(|extent| extent.extent.is_some());
    let compressed = stored.clone().rfind(|extent| extent.is_compressed());
    let is_long = |extent: &v1::ExtentRef| extent.stored_length >= COMPRESSIBLE_FROM;
    match compressed {
        Some(extent) => Some(extent.codec()),
        None => stored.any(is_long).then_some(v1::Codec::None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_extents_show_how_a_file_is_compressed() {
        let extent = |codec: v1::Codec, stored_length| v1::ExtentRef {
            extent: Some(v1::ExtentId::default()),
            codec: codec.into(),
            stored_length,
            ..v1::ExtentRef::default()
        };
        let (none, zstd) = (v1::Codec::None, v1::Codec::Zstd);
        let hole = v1::ExtentRef {
            extent: None,
            ..extent(none, 1 << 20)
        };
        for (extents, expected) in [
            (vec![], None),
            (vec![hole, extent(none, 100)], None),
            (vec![extent(none, 1 << 20), extent(none, 100)], Some(none)),
            (vec![extent(zstd, 50), extent(none, 1 << 20)], Some(zstd)),
        ] {
            assert_eq!(codec_of(&extents), expected, "{extents:?}");
        }
    }
}
