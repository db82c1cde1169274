//! Formats records of the log: one line and one JSON object per mutation.
mod access;
mod shards;

use dfs_cli::figures;
use dfs_cli::json::put_bytes;
use dfs_cli::quote;
use dfs_env::hex;
use dfs_wire::settings;
use dfs_wire::v1::{self, mutation::Kind};
use serde_json::{Value, json};

/// Returns text such as `Made file "a.txt" in 1: inode 12, mode 644, 5 B`.
pub(crate) fn line(mutation: &v1::Mutation) -> String {
    let Some(kind) = &mutation.kind else {
        return "of a kind this version does not know".into();
    };
    match kind {
        Kind::ClusterCreated(m) => cluster_created(m),
        Kind::LineageStarted(m) => lineage_started(m),
        Kind::TermStarted(m) => term_started(m),
        Kind::ReplicaAdded(m) => format!("ReplicaAdded to shard {}: node {}", m.shard, m.node_id),
        Kind::ReplicaRemoved(m) => {
            format!("ReplicaRemoved from shard {}: node {}", m.shard, m.node_id)
        }
        Kind::SessionOpened(m) => format!("SessionOpened {} by {}", m.session, m.actor),
        Kind::SessionExpired(m) => format!("SessionExpired {}", m.session),
        Kind::SessionsEnded(m) => sessions_ended(&m.sessions),
        Kind::ResultsForgotten(m) => format!("ResultsForgotten up to {}", m.until_lsn),
        Kind::Tick(_) => "Tick".into(),
        Kind::GroupOpened(m) => group_opened(&m.group.clone().unwrap_or_default()),
        Kind::GroupClosed(m) => format!("GroupClosed {}", m.group),
        Kind::GroupFrozen(m) => format!("GroupFrozen {} in generation {}", m.group, m.generation),
        Kind::UnitsChosen(m) => units_chosen(m),
        Kind::UnitsChanged(m) => format!("UnitsChanged {:?} in group {}", m.unit_ids, m.group),
        Kind::DigestTaken(m) => digest_taken(m),
        Kind::Checkpoint(m) => checkpoint(m),
        Kind::SnapshotTaken(m) => snapshot_taken(m),
        Kind::FloorMoved(m) => format!("FloorMoved to {}", m.floor_lsn),
        Kind::SettingChanged(m) => setting_changed(m),
        Kind::AccessChanged(m) => access::line(m),
        Kind::PinSet(m) => pin_set(m),
        Kind::PinAdvanced(m) => pin_advanced(m),
        Kind::PinRemoved(m) => format!("PinRemoved {m}"),
        Kind::StreamNoted(m) => stream_noted(m),
        Kind::BranchCleared(m) => format!("BranchCleared in tree {}", m.tree),
        Kind::FormatRaised(m) => format!("FormatRaised to {}", m.format),
        Kind::Made(m) => made(m),
        Kind::Removed(m) => removed(m),
        Kind::Moved(m) => moved(m),
        Kind::Linked(m) => linked(m),
        Kind::Exchanged(m) => exchanged(m),
        Kind::ContentSet(m) => content_set(m),
        Kind::Spliced(m) => spliced(m),
        Kind::DirectoriesCounted(_) => "DirectoriesCounted".into(),
        Kind::Held(m) => format!("Held inode {} by session {}", m.inode, m.session),
        Kind::LetGo(m) => format!("LetGo of inode {} by session {}", m.inode, m.session),
        Kind::Locked(m) => locked(m),
        Kind::ContentReleased(m) => format!("ContentReleased {}", m.content_id),
        Kind::ContentCopied(m) => format!("ContentCopied to {}", m.content_id),
        Kind::ExtentsMoved(m) => extents_moved(m),
        Kind::ExtentsReaped(m) => extents_reaped(m),
        Kind::ReapingEnded(m) => reaping_ended(m),
        Kind::DirectoryEnded(m) => format!("DirectoryEnded {}", m.inode),
        Kind::ConversionBegun(m) => conversion_begun(m),
        Kind::ConversionEnded(m) => conversion_ended(*m),
        Kind::AttrSet(m) => attr_set(m),
        Kind::XattrSet(m) => xattr_set(m),
        Kind::AclSet(m) => acl_set(m),
        Kind::ParentTouched(m) => parent_touched(m),
        Kind::Undone(m) => undone(m),
        Kind::TotalsCounted(m) => format!("TotalsCounted below {}", m.directory),
        Kind::RulesSet(m) => rules_set(m),
        Kind::Reserved(m) => reserved(*m),
        Kind::ShardsSet(m) => shards::set(m),
        Kind::ShardsLocked(m) => format!("ShardsLocked {:?}", m.ids),
        Kind::ShardsUnlocked(m) => format!("ShardsUnlocked {:?}", m.ids),
        Kind::ShardLoad(m) => shards::load(m),
        Kind::SlicesSet(m) => shards::slices(m),
        Kind::BucketsSet(m) => shards::buckets(m),
    }
}

fn units_chosen(m: &v1::UnitsChosen) -> String {
    let why = if m.balances { ", on emptier disks" } else { "" };
    format!("UnitsChosen {:?} for group {}{why}", m.unit_ids, m.group)
}

fn removed(m: &v1::Removed) -> String {
    let place = place(m.tree, m.parent, &m.name);
    format!("Removed {} {place}: inode {}", kind_word(m.kind), m.inode)
}

fn parent_touched(touched: &v1::ParentTouched) -> String {
    let (inode, children, mtime) = (touched.inode, touched.children, touched.mtime_ns);
    let rewind = touched.rewind.map(|it| format!(" or back to {}", it.to_ns));
    let rewind = rewind.unwrap_or_default();
    format!("ParentTouched inode {inode}: children {children:+}, mtime {mtime}{rewind}")
}

fn undone(undone: &v1::Undone) -> String {
    let lsns = undone.changes.iter().map(|change| change.lsn);
    let (first, last) = (lsns.clone().min().unwrap_or(0), lsns.max().unwrap_or(0));
    let changes = figures::count(undone.changes.len() as u64, "change", "changes");
    format!("Undone: {changes} of lsn {first} to lsn {last}")
}

fn rules_set(set: &v1::RulesSet) -> String {
    let rules = set.rules.unwrap_or_default();
    let lock = rules
        .object_lock
        .map(|rule| match (rule.mode(), rule.days) {
            (v1::RetentionMode::None, _) => "object lock".to_owned(),
            (mode, 0) => format!("object lock, {} for {}y", mode_word(mode), rule.years),
            (mode, days) => format!("object lock, {} for {days}d", mode_word(mode)),
        });
    let bytes = rules.bytes_max.map(figures::bytes);
    let entries = (rules.entries_max).map(|max| figures::count(max, "entry", "entries"));
    let limits = bytes.into_iter().chain(entries);
    let parts: Vec<String> = limits
        .map(|max| format!("at most {max}"))
        .chain(lock)
        .collect();
    let path = quote::shown(set.path.as_bytes());
    match parts.is_empty() {
        true => format!("RulesSet of {path}: none"),
        false => format!("RulesSet of {path}: {}", parts.join(", ")),
    }
}

pub(crate) fn mode_word(mode: v1::RetentionMode) -> &'static str {
    match mode {
        v1::RetentionMode::Compliance => "compliance",
        v1::RetentionMode::Governance | v1::RetentionMode::None => "governance",
    }
}

fn reserved(m: v1::Reserved) -> String {
    let (session, directory, bytes) = (m.session, m.directory, figures::bytes(m.bytes));
    let less = if m.is_spent { " less" } else { "" };
    format!("Reserved by session {session} below {directory}: {bytes}{less}")
}

fn moved(moved: &v1::Moved) -> String {
    let from = place(moved.tree, moved.from_parent, &moved.from_name);
    let to = place(moved.tree, moved.to_parent, &moved.to_name);
    let (kind, inode) = (kind_word(moved.kind), moved.inode);
    format!("Moved {kind} {from} to {to}: inode {inode}")
}

fn linked(m: &v1::Linked) -> String {
    let from = place(m.tree, m.from_parent, &m.from_name);
    let to = place(m.tree, m.to_parent, &m.to_name);
    let (kind, inode) = (kind_word(m.kind), m.inode);
    format!("Linked {kind} {from} as {to}: inode {inode}")
}

fn checkpoint(signed: &v1::Checkpoint) -> String {
    let (number, first, last) = (signed.number, signed.first_lsn, signed.last_lsn);
    let root = hex::encode(&signed.root);
    format!("Checkpoint {number} of lsn {first} to {last}: root {root}")
}

fn pin_set(pin: &v1::NamedPin) -> String {
    let path = quote::shown(&[b"/", &pin.path[..]].concat());
    let at = match pin.lsn {
        0 => "this record".to_owned(),
        lsn => lsn.to_string(),
    };
    format!(
        "PinSet {} of {path} at {at}: {}",
        pin.id(),
        pin.state_word()
    )
}

fn pin_advanced(advanced: &v1::PinAdvanced) -> String {
    let id = advanced.id.clone().unwrap_or_default();
    format!("PinAdvanced {id} to {}", advanced.lsn)
}

fn stream_noted(noted: &v1::StreamNoted) -> String {
    let origin = noted.origin.clone().unwrap_or_default();
    let rows = (noted.rows.len() + noted.removed.len()) as u64;
    let (stream, rows) = (origin.stream, figures::count(rows, "row", "rows"));
    match origin.lsn {
        0 => format!("StreamNoted for {stream}: {rows}"),
        lsn => format!(
            "StreamNoted for {stream}, change {lsn}.{}: {rows}",
            origin.index
        ),
    }
}

fn snapshot_taken(taken: &v1::SnapshotTaken) -> String {
    let (shard, lsn, extents) = (taken.shard, taken.lsn, taken.extents.len());
    format!("SnapshotTaken of shard {shard} at {lsn}: {extents} extents")
}

fn conversion_ended(ended: v1::ConversionEnded) -> String {
    let cancelled = if ended.is_cancelled {
        ", cancelled"
    } else {
        ""
    };
    format!(
        "ConversionEnded, which began at {}{cancelled}",
        ended.begun_lsn
    )
}

fn conversion_begun(begun: &v1::ConversionBegun) -> String {
    let policy = match begun.merges {
        true => "merged extents".into(),
        false => begun.redundancy.unwrap_or_default().name(),
    };
    let path = quote::shown(&[b"/", &begun.path[..]].concat());
    format!(
        "ConversionBegun of {path} to {policy}: inode {}",
        begun.inode
    )
}

fn extents_moved(moved: &v1::ExtentsMoved) -> String {
    let runs = moved.extents.iter();
    let extents: u64 = runs.map(|run| u64::from(run.extents)).sum();
    let (from, to) = (moved.from_group, moved.to_group);
    format!("ExtentsMoved from group {from} to {to}: {extents} extents")
}

fn extents_reaped(reaped: &v1::ExtentsReaped) -> String {
    let runs = reaped.extents.iter();
    let extents: u64 = runs.map(|run| u64::from(run.extents)).sum();
    format!("ExtentsReaped: {extents} extents, if nothing needs them")
}

fn reaping_ended(ended: &v1::ReapingEnded) -> String {
    let extents: u64 = ended.extents.iter().map(|run| u64::from(run.extents)).sum();
    format!(
        "ReapingEnded: lsn {} has removed {extents} extents",
        ended.reaped_lsn
    )
}

/// Returns the same with raw numbers: `{"kind": "Made", …}`.
pub(crate) fn json(mutation: &v1::Mutation) -> Value {
    let mut fields = match &mutation.kind {
        None => json!({ "kind": "Unknown" }),
        Some(kind) => json!({ "kind": kind_name(kind) }),
    };
    if let Some(kind) = &mutation.kind {
        put_fields(&mut fields, kind);
    }
    fields["text"] = line(mutation).into();
    fields
}

fn kind_name(kind: &Kind) -> &'static str {
    match kind {
        Kind::ClusterCreated(_) => "ClusterCreated",
        Kind::LineageStarted(_) => "LineageStarted",
        Kind::TermStarted(_) => "TermStarted",
        Kind::ReplicaAdded(_) => "ReplicaAdded",
        Kind::ReplicaRemoved(_) => "ReplicaRemoved",
        Kind::SessionOpened(_) => "SessionOpened",
        Kind::SessionExpired(_) => "SessionExpired",
        Kind::SessionsEnded(_) => "SessionsEnded",
        Kind::ResultsForgotten(_) => "ResultsForgotten",
        Kind::Tick(_) => "Tick",
        Kind::GroupOpened(_) => "GroupOpened",
        Kind::GroupClosed(_) => "GroupClosed",
        Kind::GroupFrozen(_) => "GroupFrozen",
        Kind::UnitsChosen(_) => "UnitsChosen",
        Kind::UnitsChanged(_) => "UnitsChanged",
        Kind::DigestTaken(_) => "DigestTaken",
        Kind::Checkpoint(_) => "Checkpoint",
        Kind::SnapshotTaken(_) => "SnapshotTaken",
        Kind::FloorMoved(_) => "FloorMoved",
        Kind::SettingChanged(_) => "SettingChanged",
        Kind::AccessChanged(_) => "AccessChanged",
        Kind::FormatRaised(_) => "FormatRaised",
        Kind::Made(_) => "Made",
        Kind::Removed(_) => "Removed",
        Kind::Moved(_) => "Moved",
        Kind::Linked(_) => "Linked",
        Kind::Exchanged(_) => "Exchanged",
        Kind::Held(_) => "Held",
        Kind::LetGo(_) => "LetGo",
        Kind::Locked(_) => "Locked",
        Kind::DirectoriesCounted(_) => "DirectoriesCounted",
        Kind::ContentSet(_) => "ContentSet",
        Kind::Spliced(_) => "Spliced",
        Kind::ContentReleased(_) => "ContentReleased",
        Kind::ContentCopied(_) => "ContentCopied",
        Kind::ExtentsMoved(_) => "ExtentsMoved",
        Kind::ExtentsReaped(_) => "ExtentsReaped",
        Kind::DirectoryEnded(_) => "DirectoryEnded",
        Kind::ConversionBegun(_) => "ConversionBegun",
        Kind::ConversionEnded(_) => "ConversionEnded",
        Kind::PinSet(_) => "PinSet",
        Kind::PinAdvanced(_) => "PinAdvanced",
        Kind::PinRemoved(_) => "PinRemoved",
        Kind::StreamNoted(_) => "StreamNoted",
        Kind::BranchCleared(_) => "BranchCleared",
        Kind::AttrSet(_) => "AttrSet",
        Kind::XattrSet(_) => "XattrSet",
        Kind::AclSet(_) => "AclSet",
        Kind::ParentTouched(_) => "ParentTouched",
        Kind::Undone(_) => "Undone",
        Kind::TotalsCounted(_) => "TotalsCounted",
        Kind::RulesSet(_) => "RulesSet",
        Kind::Reserved(_) => "Reserved",
        Kind::ShardsSet(_) => "ShardsSet",
        Kind::ShardsLocked(_) => "ShardsLocked",
        Kind::ShardsUnlocked(_) => "ShardsUnlocked",
        Kind::ShardLoad(_) => "ShardLoad",
        Kind::SlicesSet(_) => "SlicesSet",
        Kind::BucketsSet(_) => "BucketsSet",
        Kind::ReapingEnded(_) => "ReapingEnded",
    }
}

/// Adds the fields that a program needs to follow the namespace. Control records have only their line of text.
fn put_fields(fields: &mut Value, kind: &Kind) {
    let mut put = |tree: u64, parent: u64, name: &[u8], inode: u64| {
        fields["tree"] = tree.into();
        fields["parent"] = parent.into();
        fields["inode"] = inode.into();
        put_bytes(fields, "name", name);
    };
    match kind {
        Kind::Made(m) => put(m.tree, m.parent, &m.name, m.inode),
        Kind::Removed(m) => put(m.tree, m.parent, &m.name, m.inode),
        Kind::ContentSet(m) => put(m.tree, m.parent, &m.name, m.inode),
        Kind::Spliced(m) => {
            put(m.tree, m.parent, &m.name, m.inode);
            fields["offset"] = m.offset.into();
            fields["length"] = m.length.into();
            fields["size"] = m.size.into();
            fields["crc32c"] = m.crc32c.into();
        }
        Kind::AttrSet(m) => put(m.tree, m.parent, &m.name, m.inode),
        Kind::XattrSet(m) => put(m.tree, m.parent, &m.name, m.inode),
        Kind::AclSet(m) => put(m.tree, m.parent, &m.name, m.inode),
        Kind::Moved(m) => {
            put(m.tree, m.to_parent, &m.to_name, m.inode);
            fields["from_parent"] = m.from_parent.into();
            put_bytes(fields, "from_name", &m.from_name);
        }
        Kind::Linked(m) => {
            put(m.tree, m.to_parent, &m.to_name, m.inode);
            fields["from_parent"] = m.from_parent.into();
            put_bytes(fields, "from_name", &m.from_name);
        }
        Kind::Exchanged(m) => {
            put(m.tree, m.second_parent, &m.second_name, m.first_inode);
            fields["from_parent"] = m.first_parent.into();
            put_bytes(fields, "from_name", &m.first_name);
            fields["exchanged_inode"] = m.second_inode.into();
        }
        Kind::SettingChanged(m) => {
            let known = settings::by_number(m.setting);
            fields["setting"] = known.map(|known| known.name).into();
            fields["value"] = m.value.into();
        }
        Kind::FormatRaised(m) => fields["format"] = m.format.into(),
        Kind::ParentTouched(m) => {
            fields["inode"] = m.inode.into();
            fields["children"] = m.children.into();
            fields["mtime_ns"] = m.mtime_ns.into();
        }
        _ => {}
    }
    let content = match kind {
        Kind::Made(m) => m.content.as_ref(),
        Kind::ContentSet(m) => m.content.as_ref(),
        _ => None,
    };
    if let Some(content) = content {
        fields["size"] = content.size.into();
        fields["crc32c"] = content.crc32c.into();
        let source = match kind {
            Kind::ContentSet(m) => m.source.unwrap_or_default(),
            _ => v1::ContentSource::default(),
        };
        fields["extents"] = (source.extents as usize + content.extents.len()).into();
    }
}

fn lineage_started(m: &v1::LineageStarted) -> String {
    let (id, former) = (
        hex::encode(&m.cluster_id),
        hex::encode(&m.former_cluster_id),
    );
    format!(
        "LineageStarted {id}: continues cluster {former} after {}",
        m.common_lsn
    )
}

fn cluster_created(m: &v1::ClusterCreated) -> String {
    let id = hex::encode(&m.cluster_id);
    let owner = m.owner.unwrap_or_default();
    format!(
        "ClusterCreated {id}: replicas {:?}, first owner node {}",
        m.replicas, owner.node_id
    )
}

fn sessions_ended(sessions: &[u64]) -> String {
    let sessions: Vec<String> = sessions.iter().map(u64::to_string).collect();
    format!("SessionsEnded {}", sessions.join(", "))
}

fn setting_changed(m: &v1::SettingChanged) -> String {
    let known = settings::by_number(m.setting);
    let name = known.map_or_else(|| m.setting.to_string(), |known| known.name.to_string());
    match m.value {
        Some(value) => format!("SettingChanged {name} to {value}"),
        None => format!("SettingChanged {name} back to its default"),
    }
}

fn term_started(m: &v1::TermStarted) -> String {
    let node = m.owner.unwrap_or_default().node_id;
    let (shard, prev) = (m.shard, m.prev_term);
    format!("TermStarted of shard {shard}: node {node} after term {prev}")
}

fn group_opened(group: &v1::Group) -> String {
    let redundancy = redundancy(group.redundancy.as_ref());
    let short = if group.under_replicated {
        ", under-replicated"
    } else {
        ""
    };
    format!(
        "GroupOpened {}: {redundancy} on units {:?}{short}",
        group.group, group.unit_ids
    )
}

/// Returns text such as `replicated(3)`, `rs(4+2)`.
pub(crate) fn redundancy(redundancy: Option<&v1::Redundancy>) -> String {
    use v1::redundancy::Rule;
    match redundancy.and_then(|redundancy| redundancy.rule.as_ref()) {
        Some(Rule::Replicated(n)) => format!("replicated({n})"),
        Some(Rule::Rs(rs)) => format!("rs({}+{})", rs.data, rs.parity),
        None => "default redundancy".into(),
    }
}

fn made(m: &v1::Made) -> String {
    let place = place(m.tree, m.parent, &m.name);
    let mode = m.attr.as_ref().map_or(0, |attr| attr.mode);
    let mut text = format!(
        "Made {} {place}: inode {}, mode {mode:o}",
        kind_word(m.kind),
        m.inode
    );
    if m.content.is_some() {
        text.push_str(&format!(", {}", content(m.content.as_ref())));
    }
    if m.with_entries {
        text.push_str(", back with its entries");
    }
    if let Some(special) = &m.special {
        let (kind, major, minor) = (special.kind().as_str_name(), special.major, special.minor);
        text.push_str(&format!(", {kind} {major}:{minor}"));
    }
    if !m.link_target.is_empty() {
        text.push_str(&format!(", to \"{}\"", quote::shown(&m.link_target)));
    }
    text
}

fn exchanged(m: &v1::Exchanged) -> String {
    let first = place(m.tree, m.first_parent, &m.first_name);
    let second = place(m.tree, m.second_parent, &m.second_name);
    let (inode, other) = (m.first_inode, m.second_inode);
    format!("Exchanged {first} with {second}: inodes {inode} and {other}")
}

fn content_set(m: &v1::ContentSet) -> String {
    let (place, inode) = (place(m.tree, m.parent, &m.name), m.inode);
    let given = content(m.content.as_ref());
    match &m.source {
        None => format!("ContentSet {place}: inode {inode}, {given}"),
        Some(source) => {
            let (bytes, id) = (figures::bytes(source.bytes), source.content_id);
            let extents = figures::count(source.extents.into(), "extent", "extents");
            format!("ContentSet {place}: inode {inode}, {given} after {extents} ({bytes}) of {id}")
        }
    }
}

fn spliced(m: &v1::Spliced) -> String {
    let place = place(m.tree, m.parent, &m.name);
    let (inode, offset, put) = (m.inode, m.offset, content(m.content.as_ref()));
    let length = figures::bytes(m.length);
    let same = if m.keeps_bytes {
        ", the same bytes"
    } else {
        ""
    };
    format!("Spliced {place}: inode {inode}, {put} instead of {length} at {offset}{same}")
}

fn locked(m: &v1::Locked) -> String {
    let lock = m.lock.unwrap_or_default();
    let by = format!("Locked inode {} by session {}", m.inode, lock.session);
    if m.ends_all {
        return format!("{by}: all its locks end");
    }
    let range = match (lock.is_flock, lock.end) {
        (true, _) => "flock".to_owned(),
        (false, u64::MAX) => format!("bytes from {} on", lock.start),
        (false, end) => format!("bytes from {} to before {end}", lock.start),
    };
    let mode = match lock.mode() {
        v1::LockMode::None => "unlocked",
        v1::LockMode::Shared => "shared",
        v1::LockMode::Exclusive => "exclusive",
    };
    format!("{by}, owner {:x}: {range} {mode}", lock.owner)
}

fn attr_set(m: &v1::AttrSet) -> String {
    let mut text = format!(
        "AttrSet {}: inode {}",
        place(m.tree, m.parent, &m.name),
        m.inode
    );
    if m.clears_atime {
        text.push_str(", no atime");
    }
    if let Some(mode) = m.mode {
        text.push_str(&format!(", mode {mode:o}"));
    }
    for (word, value) in [("uid", m.uid), ("gid", m.gid)] {
        if let Some(value) = value {
            text.push_str(&format!(", {word} {value}"));
        }
    }
    for (word, value) in [("mtime", m.mtime_ns), ("atime", m.atime_ns)] {
        if let Some(value) = value {
            text.push_str(&format!(", {word} {value}"));
        }
    }
    text
}

fn xattr_set(m: &v1::XattrSet) -> String {
    let place = place(m.tree, m.parent, &m.name);
    let mut text = format!("XattrSet {place}: inode {}", m.inode);
    for xattr in &m.set {
        let bytes = figures::bytes(xattr.value.len() as u64);
        text.push_str(&format!(", {} {bytes}", quote::shown(&xattr.name)));
    }
    for name in &m.removed {
        text.push_str(&format!(", without {}", quote::shown(name)));
    }
    text
}

fn acl_set(m: &v1::AclSet) -> String {
    let place = place(m.tree, m.parent, &m.name);
    let count = |acl: &Option<v1::Acl>| acl.as_ref().map_or(0, |acl| acl.entries.len());
    let (access, default) = (count(&m.access), count(&m.default_acl));
    let inode = m.inode;
    format!(
        "AclSet {place}: inode {inode}, {access} entries beside the mode, {default} of the default"
    )
}

fn content(content: Option<&v1::Content>) -> String {
    let Some(content) = content else {
        return "empty".into();
    };
    let size = figures::bytes(content.size);
    match content.extents.len() {
        0 => format!("{size} inline"),
        1 if content.patches.is_some() => format!("{size} in a patch"),
        n => format!(
            "{size} in {}",
            figures::count(n as u64, "extent", "extents")
        ),
    }
}

fn place(tree: u64, parent: u64, name: &[u8]) -> String {
    let name = quote::shown(name);
    match tree {
        0 => format!("\"{name}\" in {parent}"),
        tree => format!("\"{name}\" in {tree}:{parent}"),
    }
}

pub(crate) fn kind_word(kind: i32) -> &'static str {
    v1::Kind::try_from(kind).unwrap_or_default().word()
}

fn digest_taken(taken: &v1::DigestTaken) -> String {
    let v1::DigestTaken {
        shard,
        node_id,
        lsn,
        digest,
        build,
        begun_lsn,
    } = taken;
    let by = format!("DigestTaken of shard {shard} by node {node_id} (build {build})");
    format!("{by} at {lsn}, folded from {begun_lsn}: {digest:016x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_made_file_reads_as_a_sentence() {
        let made = v1::Made {
            parent: 1,
            name: "a\n.txt".into(),
            inode: 12,
            kind: v1::Kind::File as i32,
            attr: Some(v1::Attr {
                mode: 0o644,
                ..Default::default()
            }),
            content: Some(v1::Content {
                size: 5,
                inline: "hello".into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let mutation = v1::Mutation {
            kind: Some(Kind::Made(made)),
        };
        let expected = "Made file \"a\\n.txt\" in 1: inode 12, mode 644, 5 B inline";
        assert_eq!(line(&mutation), expected);
        let object = json(&mutation);
        assert_eq!(
            (&object["kind"], &object["size"]),
            (&json!("Made"), &json!(5))
        );
    }

    #[test]
    fn only_what_is_set_is_said() {
        let set = v1::AttrSet {
            parent: 1,
            name: "d".into(),
            inode: 3,
            mode: Some(0o700),
            ..Default::default()
        };
        let mutation = v1::Mutation {
            kind: Some(Kind::AttrSet(set)),
        };
        assert_eq!(line(&mutation), "AttrSet \"d\" in 1: inode 3, mode 700");
        assert_eq!(
            line(&v1::Mutation::default()),
            "of a kind this version does not know"
        );
    }
}
