//! Records that the primary appends in the background, one after the other. Each has a limited fold step. They copy
//! extents of large contents, and release extents of contents that were removed or replaced (FOLD-W4, FOLD-W5). They
//! count directories of older formats (FOLD-N4), and release files and locks whose session has ended (FOLD-N5, FOLD-N8).
//! They also remove the rows of deleted branches (FOLD-J3), and the reservations of sessions that have ended (FOLD-Q6).
use super::draft::{buckets, planned, record, term_guard};
use super::{Context, Planned};
use crate::state::keys::letter;
use crate::state::values::{ChunkValue, EntryValue, Pass};
use crate::state::{branches, content, copying, counting, held, keys, rows};
use crate::view::{Keyspace, Read, ViewError};
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Tag, v1};
use std::collections::BTreeSet;

/// The maximum number of directories that one record counts. This limits its fold step.
/// In tests it is small, so that other records come between these.
const COUNTED_AT_ONCE: u32 = if cfg!(test) { 2 } else { 256 };

/// The maximum number of files that one record releases. This limits its fold step, because each file may release
/// extents.
const LET_GO_AT_ONCE: usize = 16;

/// The work of the next record.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Leftover {
    /// Copies or releases extents of this content.
    Content { tree: u64, content_id: u64 },
    /// Counts directories.
    Directories,
    /// Releases the files that this session held.
    Holder { session: u64 },
    /// Removes the locks that this session had.
    Locker { session: u64 },
    /// Ends the reservations that this session had.
    Reserver { session: u64 },
    /// Removes rows of this deleted branch.
    Branch { tree: u64 },
}

/// Finds the next background work. Returns `None` if there is none.
pub fn leftover(folded: &dyn Read) -> Result<Option<Leftover>, ViewError> {
    if let Some((tree, content_id)) = content::next_remains(folded)? {
        return Ok(Some(Leftover::Content { tree, content_id }));
    }
    if let Some(session) = held::gone_holder(folded, letter::HELD)? {
        return Ok(Some(Leftover::Holder { session }));
    }
    if let Some(session) = held::gone_holder(folded, letter::LOCKER)? {
        return Ok(Some(Leftover::Locker { session }));
    }
    if let Some(session) = held::gone_holder(folded, letter::RESERVED)? {
        return Ok(Some(Leftover::Reserver { session }));
    }
    // This comes after all contents, because a copy may still read the branch.
    if let Some(tree) = branches::deleted(folded)? {
        return Ok(Some(Leftover::Branch { tree }));
    }
    let counting = counting(folded)?.filter(|it| it.pass() != Pass::Done);
    Ok(counting.map(|_| Leftover::Directories))
}

/// Plans the next record. Returns `None` if there is no background work.
pub fn do_leftover(folded: &dyn Read, context: &Context<'_>) -> Result<Option<Planned>, ViewError> {
    let mut tags = BTreeSet::from([Tag::shard(context.shard)]);
    let kinds = match leftover(folded)? {
        None => return Ok(None),
        Some(Leftover::Directories) => {
            let directories = COUNTED_AT_ONCE;
            vec![Kind::DirectoriesCounted(v1::DirectoriesCounted {
                directories,
            })]
        }
        Some(Leftover::Holder { session }) => let_go(folded, session, &mut tags)?,
        Some(Leftover::Locker { session }) => end_locks(folded, session)?,
        Some(Leftover::Reserver { session }) => end_reservations(folded, session)?,
        Some(Leftover::Branch { tree }) => {
            let holds = branches::next_holds(folded, tree)?;
            let extents = holds.iter().filter_map(|hold| keys::held_extent(hold));
            tags.extend(extents.map(|id| Tag::blocks(id.session)));
            tags.extend([Tag::CONTROL, Tag::SKELETON]);
            vec![Kind::BranchCleared(v1::BranchCleared { tree })]
        }
        Some(Leftover::Content { tree, content_id }) => {
            let (kind, rows) = of_content(folded, tree, content_id)?;
            tags.extend(buckets(rows.iter().flat_map(|row| &row.extents)));
            vec![kind]
        }
    };
    let record = record(kinds, context.caller.name(), None);
    let tags = tags.into_iter().collect();
    Ok(Some(planned(record, tags, [term_guard(context)], true)))
}

/// Plans the record that copies or releases the next extents of a content, and the rows that contain them.
fn of_content(
    folded: &dyn Read,
    tree: u64,
    content_id: u64,
) -> Result<(Kind, Vec<ChunkValue>), ViewError> {
    let Some(copying) = copying::into(folded, tree, content_id)? else {
        let remains = content::remains(folded, tree, content_id)?;
        let released = v1::ContentReleased { tree, content_id };
        let rows = remains.rows.into_values();
        return Ok((Kind::ContentReleased(released), rows.collect()));
    };
    let rows = copying::next_rows(folded, &copying)?;
    let copied = v1::ContentCopied { tree, content_id };
    let rows = rows.into_iter().map(|(_, row)| row);
    Ok((Kind::ContentCopied(copied), rows.collect()))
}

fn end_locks(folded: &dyn Read, session: u64) -> Result<Vec<Kind>, ViewError> {
    let lock = Some(v1::FileLock {
        session,
        ..v1::FileLock::default()
    });
    let files = held::held_by(folded, letter::LOCKER, session, LET_GO_AT_ONCE)?;
    let ended = files.into_iter().map(|(tree, inode)| {
        Kind::Locked(v1::Locked {
            tree,
            inode,
            lock,
            ends_all: true,
        })
    });
    Ok(ended.collect())
}

fn end_reservations(folded: &dyn Read, session: u64) -> Result<Vec<Kind>, ViewError> {
    let directories = held::held_by(folded, letter::RESERVED, session, LET_GO_AT_ONCE)?;
    let ended = directories.into_iter().map(|(_, directory)| {
        Kind::Reserved(v1::Reserved {
            session,
            directory,
            ..v1::Reserved::default()
        })
    });
    Ok(ended.collect())
}

fn let_go(
    folded: &dyn Read,
    session: u64,
    tags: &mut BTreeSet<Tag>,
) -> Result<Vec<Kind>, ViewError> {
    let mut kinds = Vec::new();
    for (tree, inode) in held::held_by(folded, letter::HELD, session, LET_GO_AT_ONCE)? {
        let key = keys::own(tree, inode);
        if branches::exists(folded, tree)?
            && let Some(row) = rows::current::<EntryValue>(folded, Keyspace::Head, &key)?
        {
            let content = match content::is_released_later(folded, &row.value)? {
                true => row.value.content.unwrap_or_default(),
                false => content::current(folded, tree, &row.value)?,
            };
            tags.extend(buckets(&content.extents));
        }
        kinds.push(Kind::LetGo(v1::LetGo {
            tree,
            inode,
            session,
        }));
    }
    Ok(kinds)
}
