//! Says what a mutation did, in the words of users.
use super::paths::Spot;
use crate::record;
use dfs_cli::{figures, quote};
use dfs_wire::v1::{self, mutation::Kind};

/// The effect of one mutation.
#[derive(Debug, PartialEq)]
pub(super) struct Change {
    pub(super) action: &'static str,
    /// `None`: the change is about the cluster.
    pub(super) at: Option<Spot>,
    /// The new name of a rename or a link, or the other name of an exchange.
    pub(super) to: Option<Spot>,
    /// Everything below these names is affected, too.
    pub(super) moves_tree: bool,
    pub(super) detail: String,
}

/// Returns `None` for the bookkeeping of the cluster.
pub(super) fn of(mutation: &v1::Mutation, record: &v1::Record) -> Option<Change> {
    let kind = mutation.kind.as_ref()?;
    let action = match kind {
        Kind::AccessChanged(_) => "access",
        Kind::SettingChanged(_) => "config",
        Kind::FloorMoved(_) => "delete history",
        Kind::LineageStarted(_) => "restore cluster",
        Kind::PinSet(_) => "pin",
        Kind::RulesSet(_) => "set rules",
        Kind::ShardsSet(_) => "shards",
        // The primary also sets the map, whenever it moves a slice.
        Kind::SlicesSet(_) | Kind::BucketsSet(_) if record.slot.is_some() => "shards",
        Kind::PinRemoved(_) => "unpin",
        Kind::ConversionEnded(ended) if ended.is_cancelled => "cancel",
        // Every write of a whole file sets its time.
        Kind::AttrSet(set) if is_only_mtime(set) && record.mutations.iter().any(is_write) => {
            return None;
        }
        _ => return of_name(kind).or_else(|| of_entry(kind)),
    };
    Some(Change {
        action,
        at: match kind {
            Kind::RulesSet(set) => Some(Spot::new(set.directory, &bytes::Bytes::new())),
            _ => None,
        },
        to: None,
        moves_tree: false,
        detail: record::line(mutation),
    })
}

fn is_only_mtime(set: &v1::AttrSet) -> bool {
    set.mode.or(set.uid).or(set.gid).is_none() && set.atime_ns.is_none()
}

fn is_write(mutation: &v1::Mutation) -> bool {
    matches!(mutation.kind, Some(Kind::ContentSet(_) | Kind::Spliced(_)))
}

/// Describes a mutation that makes, removes or moves names.
fn of_name(kind: &Kind) -> Option<Change> {
    let (action, at, to, entry_kind) = match kind {
        Kind::Made(m) if m.with_entries => ("restore", Spot::new(m.parent, &m.name), None, m.kind),
        Kind::Made(m) => ("create", Spot::new(m.parent, &m.name), None, m.kind),
        Kind::Removed(m) => ("remove", Spot::new(m.parent, &m.name), None, m.kind),
        Kind::Moved(m) => {
            let to = Some(Spot::new(m.to_parent, &m.to_name));
            ("rename", Spot::new(m.from_parent, &m.from_name), to, m.kind)
        }
        Kind::Linked(m) => {
            let to = Some(Spot::new(m.to_parent, &m.to_name));
            ("link", Spot::new(m.from_parent, &m.from_name), to, m.kind)
        }
        Kind::Exchanged(m) => {
            let first = Spot::new(m.first_parent, &m.first_name);
            let second = Spot::new(m.second_parent, &m.second_name);
            ("exchange", first, Some(second), m.first_kind)
        }
        _ => return None,
    };
    let is_directory = entry_kind == v1::Kind::Directory as i32;
    Some(Change {
        action,
        at: Some(at),
        to,
        moves_tree: match kind {
            Kind::Exchanged(m) => is_directory || m.second_kind() == v1::Kind::Directory,
            Kind::Made(m) => m.with_entries,
            _ => is_directory,
        },
        detail: record::kind_word(entry_kind).to_owned(),
    })
}

/// Describes a mutation that changes an entry in its place.
fn of_entry(kind: &Kind) -> Option<Change> {
    let size = |content: &Option<v1::Content>| {
        figures::bytes(content.as_ref().map_or(0, |content| content.size))
    };
    let (action, parent, name, detail) = match kind {
        Kind::ContentSet(m) => ("write", m.parent, &m.name, size(&m.content)),
        Kind::Spliced(m) => {
            let (put, after) = (size(&m.content), figures::bytes(m.size));
            let detail = format!("{put} at {}, size {after}", m.offset);
            ("write", m.parent, &m.name, detail)
        }
        Kind::AttrSet(m) => ("set attributes", m.parent, &m.name, attributes(m)),
        Kind::XattrSet(m) => ("set xattrs", m.parent, &m.name, xattrs(m)),
        Kind::AclSet(m) => ("set acl", m.parent, &m.name, String::new()),
        Kind::ConversionBegun(m) if m.merges => ("merge", m.parent, &m.name, String::new()),
        Kind::ConversionBegun(m) => {
            let policy = m.redundancy.unwrap_or_default().name();
            ("convert", m.parent, &m.name, policy)
        }
        _ => return None,
    };
    Some(Change {
        action,
        at: Some(Spot::new(parent, name)),
        to: None,
        moves_tree: false,
        detail,
    })
}

fn attributes(set: &v1::AttrSet) -> String {
    let parts = [
        set.mode.map(|mode| format!("mode {mode:o}")),
        set.uid.map(|uid| format!("uid {uid}")),
        set.gid.map(|gid| format!("gid {gid}")),
        set.mtime_ns.map(|_| "mtime".to_owned()),
        (set.atime_ns.is_some() || set.clears_atime).then(|| "atime".to_owned()),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    parts.join(", ")
}

/// Names the attributes, but not their values, which may be secret.
fn xattrs(change: &v1::XattrSet) -> String {
    let set = change.set.iter().map(|xattr| quote::shown(&xattr.name));
    let removed = change.removed.iter();
    let removed = removed.map(|name| format!("without {}", quote::shown(name)));
    set.chain(removed).collect::<Vec<String>>().join(", ")
}
