//! Reads one entry.
use super::At;
use super::entry::{Wanted, accepts_patches, check_without_patches, entry, extents, for_client};
use super::forgotten;
use crate::state;
use crate::state::rows::Row;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Operation, store_failed};
use crate::state::{content, copying, totals};
use dfs_wire::format::COMPRESSED;
use dfs_wire::limits::WHOLE_EXTENTS_MAX;
use dfs_wire::pins::{HISTORY_ATTRIBUTE, HISTORY_OFF};
use dfs_wire::v1::Redundancy;
use dfs_wire::{Code, Refusal, compression, objects, redundancy, v1};

/// Answers a client. `view` is not used, because `at` is already the requested state.
///
/// # Errors
/// The same as for [`stat`]. INVALID is also returned if the client requests the complete content of a file that has
/// more extents than an answer can contain.
pub fn answer_stat(at: At<'_>, request: &v1::StatRequest) -> Result<v1::Entry, Refusal> {
    let root = v1::Path::default();
    let path = request.path.as_ref().unwrap_or(&root);
    let (located, row) = located(at, path)?;
    stat_located(at, request, located, row)
}

/// Does the same for an entry that was already found.
pub(crate) fn stat_located(
    at: At<'_>,
    request: &v1::StatRequest,
    located: Located,
    row: Row<EntryValue>,
) -> Result<v1::Entry, Refusal> {
    let root = v1::Path::default();
    let path = request.path.as_ref().unwrap_or(&root);
    let wanted = Wanted::by(request);
    if wanted == Wanted::All {
        check_whole(&row.value, Operation { verb: "read", path }, at)?;
    }
    let object = (request.with_xattrs && request.with_object).then(|| object_xattr(&row.value));
    let mut entry = of_row(at, located, row, wanted, request.with_xattrs)?;
    entry.xattrs.extend(object);
    forgotten::check(at, path, &entry)?;
    if !accepts_patches(request) {
        check_without_patches(at, &entry)?;
    }
    for_client(&mut entry, request.codecs);
    if request.with_policy && entry.kind() == v1::Kind::Directory {
        add_policies(at, path.tree, &mut entry)?;
    }
    if request.with_rules && path.tree == 0 {
        let ruled = match entry.kind() {
            v1::Kind::Directory => totals::ruled(at.snapshot, entry.inode, 0),
            _ => totals::ruled(at.snapshot, entry.parent, 1),
        };
        let directories = ruled.map_err(store_failed)?;
        entry.ruled =
            (!directories.is_empty()).then(|| Box::new(v1::RuledDirectories { directories }));
    }
    Ok(entry)
}

/// The attribute is never missing, so that a stream can tell this answer from that of an older build.
fn object_xattr(entry: &EntryValue) -> v1::Xattr {
    let stored = entry.xattrs.iter().find(|it| it.name == objects::INFO);
    v1::Xattr {
        name: objects::INFO.into(),
        value: stored.map(|it| it.value.clone()).unwrap_or_default(),
    }
}

/// Adds how files below a directory are stored, compressed and kept. Each policy comes from the directory, or from the next one
/// above it that has it.
fn add_policies(at: At<'_>, tree: u64, entry: &mut v1::Entry) -> Result<(), Refusal> {
    let directories = walk::above(&at, tree, entry.inode)?.unwrap_or_default();
    let (mut stored, mut compressed, mut history) = (None, None, None);
    for (above, inode) in (0..).zip(directories) {
        let Some(row) = walk::entry_of(&at, tree, inode)? else {
            continue;
        };
        for xattr in &row.value.xattrs {
            let said = match &xattr.name[..] {
                redundancy::ATTRIBUTE => &mut stored,
                compression::ATTRIBUTE => &mut compressed,
                HISTORY_ATTRIBUTE => &mut history,
                _ => continue,
            };
            said.get_or_insert_with(|| (above, String::from_utf8_lossy(&xattr.value).into_owned()));
        }
        if stored.is_some() && compressed.is_some() && history.is_some() {
            break;
        }
    }
    entry.history = history.map(|(above, value)| v1::HistoryPolicy {
        is_off: value.as_bytes() == HISTORY_OFF,
        above,
    });
    // No cache has this row, and clients ask only the root.
    if entry.inode == state::ROOT_INODE {
        let used = state::history_off(at.snapshot).map_err(store_failed)?;
        entry.was_history_never_off = used.is_none();
    }
    entry.policy = stored.and_then(|(above, name)| {
        let redundancy = Some(Redundancy::by_name(&name).ok()?);
        Some(v1::Policy { redundancy, above })
    });
    if state::format(at.snapshot).map_err(store_failed)? >= COMPRESSED {
        let codec = compressed
            .as_ref()
            .map(|(_, name)| v1::Codec::by_name(name));
        let codec = codec.and_then(Result::ok).unwrap_or_default();
        entry.compression = Some(v1::Compression {
            codec: codec as i32,
            above: compressed.map(|(above, _)| above),
        });
    }
    Ok(())
}

/// Refuses to list more extents than an answer can contain. Only older clients do not request parts.
pub(crate) fn check_whole(
    file: &EntryValue,
    operation: Operation<'_>,
    at: At<'_>,
) -> Result<(), Refusal> {
    let extents = extents(file);
    if extents <= WHOLE_EXTENTS_MAX {
        return Ok(());
    }
    let why = format!(
        "it has {extents} extents, and an answer can list at most {WHOLE_EXTENTS_MAX}; this client is too old to ask for them in parts"
    );
    let refusal = operation.refuse(Code::Invalid, why).at(at.lsn);
    Err(refusal.advice("Use a newer client"))
}

/// # Errors
/// NOT_FOUND, WRONG_KIND or INVALID, all with the LSN that they apply to.
pub fn stat(at: At<'_>, path: &v1::Path, with_content: bool) -> Result<v1::Entry, Refusal> {
    whole(at, path, Wanted::all_if(with_content), false)
}

/// Does the same, and includes the extended attributes.
pub fn stat_with_xattrs(
    at: At<'_>,
    path: &v1::Path,
    with_content: bool,
) -> Result<v1::Entry, Refusal> {
    whole(at, path, Wanted::all_if(with_content), true)
}

/// Does the same for a copy. For a large content, this returns only the last extents, and a reference to the extents
/// before them (FOLD-W5).
pub(crate) fn stat_to_copy(
    at: At<'_>,
    path: &v1::Path,
) -> Result<(v1::Entry, Option<v1::ContentSource>), Refusal> {
    let row = located(at, path)?.1;
    if !content::is_released_later(at.snapshot, &row.value).map_err(store_failed)? {
        return Ok((stat_with_xattrs(at, path, true)?, None));
    }
    forgotten::check_whole_file(at, path, &row.value)?;
    let entry = v1::Entry {
        content: row.value.content.clone(),
        ..stat_with_xattrs(at, path, false)?
    };
    let source = copying::source(path.tree, &row.value, at.lsn);
    Ok((entry, Some(source)))
}

fn located(at: At<'_>, path: &v1::Path) -> Result<(Located, Row<EntryValue>), Refusal> {
    let operation = Operation { verb: "stat", path };
    let mut located = walk::locate(&at, operation).map_err(|refusal| refusal.at(at.lsn))?;
    match located.entry.take() {
        Some(row) => Ok((located, row)),
        None => Err(operation.not_found().at(at.lsn)),
    }
}

fn whole(
    at: At<'_>,
    path: &v1::Path,
    wanted: Wanted<'_>,
    with_xattrs: bool,
) -> Result<v1::Entry, Refusal> {
    let (located, row) = located(at, path)?;
    let entry = of_row(at, located, row, wanted, with_xattrs)?;
    forgotten::check(at, path, &entry)?;
    Ok(entry)
}

fn of_row(
    at: At<'_>,
    located: Located,
    row: Row<EntryValue>,
    wanted: Wanted<'_>,
    with_xattrs: bool,
) -> Result<v1::Entry, Refusal> {
    let xattrs = row.value.xattrs.iter().filter(|_| with_xattrs);
    // The answer contains the policies of a directory as separate fields, not as attributes.
    let is_policy = |name: &[u8]| {
        [
            redundancy::ATTRIBUTE,
            compression::ATTRIBUTE,
            HISTORY_ATTRIBUTE,
        ]
        .contains(&name)
    };
    let xattrs = xattrs.filter(|it| !is_policy(&it.name) && !objects::is_reserved(&it.name));
    let xattrs = xattrs.cloned().collect();
    let (tree, parent) = (located.tree, located.parent);
    let entry = entry(at, tree, parent, located.name, row, wanted);
    let entry = entry.map_err(store_failed)?;
    Ok(v1::Entry { xattrs, ..entry })
}
