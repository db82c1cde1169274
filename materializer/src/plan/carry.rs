//! Adds to a record the entries that its fold reads, for the materializers that do not store them (FOLD-D2).
use super::{PlanId, Planned, Planning, Unplanned, draft};
use crate::fold::kinds;
use crate::slices::walk_ahead;
use crate::state::rows::{self, Row};
use crate::state::totals::Weighed;
use crate::state::values::EntryValue;
use crate::state::walk::Names;
use crate::state::{keys, slices};
use crate::view::{Keyspace, Read};
use bytes::Bytes;
use dfs_wire::limits::RECORD_BYTES_MAX;
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;
use prost::Message;
use std::collections::BTreeMap;

/// A record for many entries gets no further one at this size. The rest of its space is enough for the largest step.
pub(crate) const BATCH_BYTES: usize = RECORD_BYTES_MAX / 4;

/// A content of this size costs the log about as much as any other record.
const CHEAP_BYTES: u64 = 256;

/// Returns the bytes that a content has in extents.
pub(super) fn stored_bytes(content: &v1::Content) -> u64 {
    let stored = content.extents.iter().filter(|it| it.extent.is_some());
    stored.map(|it| u64::from(it.length)).sum()
}

/// Returns whether carrying a content takes more space than its removal frees. Its patches count too.
pub(super) fn is_small_file(content: &v1::Content) -> bool {
    content.encoded_len() as u64 > CHEAP_BYTES.max(stored_bytes(content))
}

/// Returns whether these bytes, which [`add`] has put at the end of a record, repeat the bytes of a small file.
pub(crate) fn repeats_small_file(added: &[u8]) -> bool {
    let carried = v1::CarriedEntries::decode(added).unwrap_or_default();
    let values = carried
        .entries
        .into_iter()
        .map(|it| EntryValue::decode(it.value));
    let mut contents = values.filter_map(|it| it.ok()?.content);
    contents.any(|it| is_small_file(&it))
}

/// Returns whether records carry entries. That begins with the record after the first map.
pub(crate) fn is_due(planning: Planning<'_>) -> Result<bool, Unplanned> {
    Ok(slices::are_used(&planning.overlay.over(planning.folded))?)
}

/// The entries that the fold of a record reads.
#[derive(Debug, PartialEq)]
pub(crate) struct Needed {
    pub(crate) carried: v1::CarriedEntries,
    /// The oldest plan in flight whose entries it reads. They have no LSN yet, so they cannot be carried. But each fold has
    /// all writes of the frame that it is folding, so the record must get the same frame as this plan.
    pub(crate) beside: Option<PlanId>,
}

/// The version of a divided entry that a record will find.
enum Version {
    Folded(Row<Bytes>),
    InFlight(PlanId),
}

/// Completes the bytes of a record, and returns [`Needed::beside`]. It must be the next record that this planner appends.
pub(crate) fn add(
    planning: Planning<'_>,
    planned: &mut Planned,
) -> Result<Option<PlanId>, Unplanned> {
    let kinds = planned.record.mutations.iter();
    let Needed { carried, beside } = entries(planning, kinds.filter_map(|it| it.kind.as_ref()))?;
    if !carried.entries.is_empty() {
        planned.encoded = [&planned.encoded[..], &carried.encode_to_vec()]
            .concat()
            .into();
    }
    draft::check_size("the change is too large", planned)?;
    Ok(beside)
}

/// Returns the bytes that these mutations take in a record, with their entries.
pub(super) fn bytes(planning: Planning<'_>, kinds: &[Kind]) -> Result<usize, Unplanned> {
    let own: usize = kinds.iter().map(Kind::encoded_len).sum();
    Ok(own + entries(planning, kinds.iter())?.carried.encoded_len())
}

pub(crate) fn entries<'a>(
    planning: Planning<'_>,
    kinds: impl Iterator<Item = &'a Kind>,
) -> Result<Needed, Unplanned> {
    let (mut by_key, mut writers, mut first_error) = (BTreeMap::new(), Vec::new(), Ok(()));
    for kind in kinds {
        if let Kind::TotalsCounted(count) = kind {
            by_key.extend(counted(planning, *count)?);
        }
        for (parent, name) in named(kind).into_iter().flatten() {
            let key = keys::entry(kind.branch(), parent, name);
            match before(planning, kind.branch(), &key) {
                Ok(Some(Version::Folded(row))) => _ = by_key.insert(key.into(), row),
                Ok(Some(Version::InFlight(ticket))) => writers.push(ticket),
                Ok(None) => {}
                // The loop continues, so that all missing entries are fetched together (FOLD-D4).
                Err(error) => first_error = first_error.and(Err(error)),
            }
        }
    }
    first_error?;
    let entry = |(key, row): (Bytes, Row<Bytes>)| v1::CarriedEntry {
        parent: keys::parent_of(&key),
        name: key.slice_ref(keys::name_of(&key)),
        lsn: row.lsn,
        log_time_us: row.log_time_us,
        value: row.value,
        is_inherited: !keys::is_of_main_tree(&key),
    };
    let entries = by_key.into_iter().map(entry).collect();
    Ok(Needed {
        carried: v1::CarriedEntries { entries },
        beside: writers.into_iter().min(),
    })
}

/// Returns the entries that the fold of a mutation reads or writes, unless they are those of directories.
fn named(kind: &Kind) -> [Option<(u64, &Bytes)>; 2] {
    let (first, second) = match kind {
        Kind::Made(m) => ((m.parent, &m.name), None),
        Kind::Removed(m) => ((m.parent, &m.name), None),
        Kind::ContentSet(m) => ((m.parent, &m.name), None),
        Kind::Spliced(m) => ((m.parent, &m.name), None),
        Kind::AttrSet(m) => ((m.parent, &m.name), None),
        Kind::XattrSet(m) => ((m.parent, &m.name), None),
        Kind::AclSet(m) => ((m.parent, &m.name), None),
        Kind::Moved(m) => (
            (m.from_parent, &m.from_name),
            Some((m.to_parent, &m.to_name)),
        ),
        Kind::Linked(m) => (
            (m.from_parent, &m.from_name),
            Some((m.to_parent, &m.to_name)),
        ),
        Kind::Exchanged(m) => (
            (m.first_parent, &m.first_name),
            Some((m.second_parent, &m.second_name)),
        ),
        Kind::ParentTouched(_)
        | Kind::DirectoriesCounted(_)
        | Kind::DirectoryEnded(_)
        | Kind::Held(_)
        | Kind::LetGo(_)
        | Kind::Locked(_)
        | Kind::ContentReleased(_)
        | Kind::ContentCopied(_)
        | Kind::ExtentsMoved(_)
        | Kind::ExtentsReaped(_)
        | Kind::ReapingEnded(_)
        | Kind::Undone(_)
        | Kind::TotalsCounted(_)
        | Kind::RulesSet(_)
        | Kind::Reserved(_) => return [None, None],
        other => {
            assert!(
                kinds::is_control(other),
                "FOLD-D2: each kind for the tree is listed here"
            );
            return [None, None];
        }
    };
    [Some(first), second]
}

/// Returns the row that the record will find at this key, if only some stores have it.
fn before(planning: Planning<'_>, tree: u64, key: &[u8]) -> Result<Option<Version>, Unplanned> {
    let (head, overlay) = (Keyspace::Head, planning.overlay);
    if !keys::is_entry(key) {
        return Ok(None);
    }
    if let Some(ticket) = overlay.lock(head, key) {
        return Err(Unplanned::Blocked(ticket));
    }
    let in_main = keys::entry(0, keys::parent_of(key), keys::name_of(key));
    let row = match overlay.over(planning.folded).get(head, key)? {
        Some(row) if slices::is_divided(head, &in_main, &row)? => rows::split(&row)?,
        _ => return Ok(None),
    };
    if tree != 0 {
        // All stores have the rows that a branch has written.
        let branch = planning.branch(tree)?;
        return Ok(branch
            .is_some_and(|it| row.lsn <= it.fork_lsn)
            .then_some(Version::Folded(row)));
    }
    let writer = overlay.writer(head, key);
    Ok(Some(writer.map_or(Version::Folded(row), Version::InFlight)))
}

/// Returns the entries that a count passes, with only the fields that it adds up.
fn counted(
    planning: Planning<'_>,
    count: v1::TotalsCounted,
) -> Result<Vec<(Bytes, Row<Bytes>)>, Unplanned> {
    let walk = |state: &dyn Read| kinds::passed_by(state, count);
    let passed =
        walk(planning.folded).inspect_err(|_| walk_ahead(planning.folded, count.entries, walk))?;
    // Any plan in flight may change the way of the count.
    if let Some(ticket) = planning.overlay.newest() {
        return Err(Unplanned::Blocked(ticket));
    }
    let files = passed.into_iter().filter(|(_, it)| !it.is_directory());
    let row = |entry: Weighed| Row {
        lsn: 0,
        log_time_us: 0,
        value: entry.with_only_lock().encode_to_vec().into(),
    };
    Ok(files.map(|(key, entry)| (key, row(entry))).collect())
}
