//! Adds to an event what a replication stream needs to know about its record (FOLD-V3).
use super::changes::Change;
use dfs_wire::limits::{USER_XATTRS, WRITTEN_RANGES_MAX};
use dfs_wire::objects::INFO;
use dfs_wire::v1::{self, mutation::Kind};

/// Keeps an event short. Each range of a write may have a hole before it.
const RANGES_MAX: usize = 2 * WRITTEN_RANGES_MAX + 1;

fn kinds(record: &v1::Record) -> impl DoubleEndedIterator<Item = &Kind> {
    record.mutations.iter().filter_map(|it| it.kind.as_ref())
}

/// Returns the origin of a record that a stream has written. It follows the changes, so the search begins at the end.
pub(super) fn origin(record: &v1::Record) -> Option<Box<v1::StreamOrigin>> {
    kinds(record).rev().take(2).find_map(|kind| match kind {
        Kind::StreamNoted(noted) => noted.origin.clone().map(Box::new),
        _ => None,
    })
}

pub(super) fn of(record: &v1::Record, change: &Change<'_>) -> Box<v1::ChangeDetails> {
    let mut details = v1::ChangeDetails {
        parent_before: change.before.map_or(0, |spot| spot.parent),
        parent_after: change.after.map_or(0, |spot| spot.parent),
        keeps_permissions: true,
        keeps_xattrs: true,
        ..v1::ChangeDetails::default()
    };
    let (mut bounds, mut is_whole) = (Vec::new(), false);
    let mut sets_xattrs = false;
    for kind in kinds(record) {
        match kind {
            Kind::AttrSet(m) if m.inode == change.inode => {
                details.keeps_permissions &= m.mode.or(m.uid).or(m.gid).is_none();
                details.sets_time |= m.mtime_ns.is_some();
            }
            Kind::XattrSet(m) if m.inode == change.inode => {
                let mut names = m.set.iter().map(|it| &it.name).chain(&m.removed);
                details.sets_object |= names.clone().any(|name| name == INFO);
                details.keeps_xattrs &= !names.any(|name| name.starts_with(USER_XATTRS));
                sets_xattrs = true;
            }
            Kind::AclSet(m) if m.inode == change.inode => details.keeps_permissions = false,
            Kind::ContentSet(m) if m.inode == change.inode => is_whole = true,
            Kind::Spliced(m) if m.inode == change.inode && !m.keeps_bytes => {
                let bytes = m.content.as_ref().map_or(0, |content| content.size);
                bounds.extend([m.offset, m.offset.saturating_add(bytes)]);
                details.sets_time |= m.mtime_ns.is_some();
            }
            _ => {}
        }
    }
    details.is_access_local = sets_xattrs && details.keeps_permissions && details.keeps_xattrs;
    details.sets_access = sets_xattrs || !details.keeps_permissions;
    let from = bounds.iter().copied().min().unwrap_or(0);
    let until = bounds.iter().copied().max().unwrap_or(0);
    if !is_whole && from < until {
        (details.written_from, details.written_until) = (from, until);
        if (2..=RANGES_MAX).contains(&(bounds.len() / 2)) {
            details.written_bounds = bounds;
        }
    }
    Box::new(details)
}
