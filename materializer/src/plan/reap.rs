//! Plans the records that remove garbage from the state (FOLD-B3, FOLD-B5).
use super::draft::{RecordDraft, buckets, planned, record, term_guard};
use super::{Context, Overlay, PlanId, Planned, Planning, Unplanned, carry};
use crate::slices::read_all;
use crate::state::detached::{Below, Directory, is_due};
use crate::state::keys::{self, letter};
use crate::state::values::PlaceValue;
use crate::state::walk::Names;
use crate::state::{self, Garbage, ROOT_INODE, rows};
use crate::view::{Keyspace, Read, Snapshot, ViewError};
use dfs_wire::jobs::GarbageKept;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, Tag, v1};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of extents in one record. This limits its fold step, which reads and removes some rows for each
/// extent.
pub(crate) const EXTENTS_PER_RECORD: usize = 1024;
/// The maximum number of entries in one record. Each may release up to 128 extents (FOLD-W4).
pub(crate) const ENTRIES_PER_RECORD: usize = 64;

/// A part of the garbage, for one record.
#[derive(Clone, Debug)]
pub(crate) enum Reaping {
    /// The fold decides again for each extent.
    Extents(Vec<v1::ExtentRun>),
    /// Ends such a record, if the block map is divided (FOLD-H5).
    Ended(v1::ReapingEnded),
    /// Entries below a removed directory. Each follows everything below it.
    Entries(u64, Vec<Below>),
    /// A removed directory that is empty now.
    Directory(Directory),
}

/// Divides garbage into records. Successive extents of a session form one run.
pub(crate) fn of_extents(garbage: &[Garbage]) -> Vec<Reaping> {
    let records = garbage
        .chunks(EXTENTS_PER_RECORD)
        .map(|extents| Reaping::Extents(state::runs_of(extents.iter().map(|it| it.id))));
    records.collect()
}

/// FOLD-H5: returns the record that ends the oldest open reaping, if there is one.
pub(crate) fn next_end(read: &Snapshot) -> Result<Option<Reaping>, ViewError> {
    let Some((reaped_lsn, reaped)) = state::buckets::open_reaping(read)? else {
        return Ok(None);
    };
    let gone = read_all(read, &reaped.extents, without_holds)?;
    let extents = state::runs_of(gone.into_iter().flatten().collect::<BTreeSet<_>>());
    Ok(Some(Reaping::Ended(v1::ReapingEnded {
        reaped_lsn,
        extents,
    })))
}

/// Returns the extents of a run that have no hold, and can get none.
fn without_holds(
    read: &Snapshot,
    run: &v1::ExtentRun,
) -> Result<BTreeSet<state::ExtentKey>, ViewError> {
    if state::session(read, run.session)?.is_some() {
        return Ok(BTreeSet::new());
    }
    let (mut gone, holds) = (BTreeSet::from_iter(state::ids_in(run)), keys::holds(run));
    for row in read.scan(Keyspace::Blocks, &holds.start, &holds.end) {
        let held = keys::held_extent(&row?.0).unwrap_or_default();
        gone.remove(&(held.session, held.counter));
    }
    Ok(gone)
}

/// Divides entries into records, each of which has space to carry its entries (FOLD-D2).
pub(crate) fn of_entries(tree: u64, entries: Vec<Below>) -> Vec<Reaping> {
    let (mut records, mut record, mut bytes) = (Vec::new(), Vec::new(), 0);
    for entry in entries {
        if bytes >= carry::BATCH_BYTES {
            records.push(Reaping::Entries(tree, std::mem::take(&mut record)));
            bytes = 0;
        }
        bytes += entry.value.encoded_len();
        record.push(entry);
    }
    records.push(Reaping::Entries(tree, record));
    records
}

/// Returns whether the removal of an entry may free more than it costs. A file with several names has its content in another row.
pub(crate) fn may_free_extents(entry: &Below) -> bool {
    let content = entry.value.content.as_ref();
    entry.value.linked
        || content.is_some_and(|it| carry::stored_bytes(it) > 0 && !carry::is_small_file(it))
}

/// FOLD-B6, FOLD-B15: refuses in safe mode and during a pause, also if their record is still in flight. A round can last hours,
/// so its own check is not enough.
pub(crate) fn check_allowed(planning: Planning<'_>, reaping: &Reaping) -> Result<(), Unplanned> {
    let settings = state::settings(&planning.overlay.over(planning.folded))?;
    match (GarbageKept::find(&settings, false), reaping) {
        // `Ended` only completes an earlier record.
        (None, _) | (_, Reaping::Ended(_)) => Ok(()),
        (Some(kept), _) => Err(kept.refusal().into()),
    }
}

/// FOLD-U6: refuses if an undo has connected the directory again since its entries were found.
pub(crate) fn check_due(planning: Planning<'_>, reaping: &Reaping) -> Result<(), Unplanned> {
    let (tree, directories): (u64, Vec<u64>) = match reaping {
        Reaping::Extents(_) | Reaping::Ended(_) => return Ok(()),
        Reaping::Entries(tree, entries) => (*tree, entries.iter().map(|it| it.parent).collect()),
        Reaping::Directory(directory) => (directory.tree, vec![directory.inode]),
    };
    let is_back = || Refusal::new(Code::Conflict, "garbage", "its directory has come back");
    let (retention_lsn, mut checked) = (state::retention_lsn(planning.folded)?, BTreeSet::new());
    for mut inode in directories {
        while checked.insert(inode) {
            let place = planning.place(tree, inode)?.filter(|_| inode != ROOT_INODE);
            let place = place.ok_or_else(is_back)?;
            if !place.detached {
                inode = place.parent;
                continue;
            }
            let key = keys::control(letter::PLACE, &[tree, inode]);
            let folded = rows::current::<PlaceValue>(planning.folded, Keyspace::Control, &key)?;
            if !folded.is_some_and(|folded| is_due(&folded, retention_lsn)) {
                return Err(is_back().into());
            }
        }
    }
    Ok(())
}

/// Plans the record. `with_snapshots` means that the sequencer knows the newest snapshot of the shard, so the
/// snapshots that it replaced are not needed.
pub(crate) fn reap(
    reaping: &Reaping,
    with_snapshots: bool,
    overlay: &Overlay,
    context: &Context<'_>,
) -> Result<Planned, Unplanned> {
    match reaping {
        Reaping::Extents(runs) => {
            let reaped = v1::ExtentsReaped {
                extents: runs.clone(),
                with_snapshots,
            };
            Ok(for_runs(runs, Kind::ExtentsReaped(reaped), context))
        }
        Reaping::Ended(ended) => Ok(for_runs(
            &ended.extents,
            Kind::ReapingEnded(ended.clone()),
            context,
        )),
        Reaping::Entries(tree, entries) => match locked(*tree, entries, overlay) {
            Some(ticket) => Err(Unplanned::Blocked(ticket)),
            None => Ok(remove_entries(*tree, entries, context)?),
        },
        Reaping::Directory(Directory { tree, inode }) => {
            let (tree, inode) = (*tree, *inode);
            let mut draft = RecordDraft::default();
            draft.push(Kind::DirectoryEnded(v1::DirectoryEnded { tree, inode }));
            Ok(draft.finish("end a removed directory", context)?)
        }
    }
}

fn for_runs(extents: &[v1::ExtentRun], kind: Kind, context: &Context<'_>) -> Planned {
    let ids = extents.iter().map(|run| Tag::blocks(run.session));
    let tags: BTreeSet<Tag> = ids.chain([Tag::shard(context.shard)]).collect();
    let record = record(vec![kind], context.caller.name(), None);
    planned(
        record,
        tags.into_iter().collect(),
        [term_guard(context)],
        true,
    )
}

/// Returns the plan in flight that writes to one of these files through another name (FOLD-P1). If the removal were
/// planned before that write is folded, later plans would see the file as it was before the write.
fn locked(tree: u64, entries: &[Below], overlay: &Overlay) -> Option<PlanId> {
    let mut linked = entries.iter().filter(|entry| entry.value.linked);
    linked.find_map(|entry| {
        let own = keys::own(tree, entry.value.inode);
        overlay.lock(Keyspace::Head, &own)
    })
}

/// Removes the entries in the same way as by their names. Reads of the past need their extents until the floor has
/// passed this record.
fn remove_entries(tree: u64, entries: &[Below], context: &Context<'_>) -> Result<Planned, Refusal> {
    let mut draft = RecordDraft::default();
    // The number of entries that were removed from each directory since its own count was written.
    let mut gone: BTreeMap<u64, i32> = BTreeMap::new();
    for Below {
        parent,
        name,
        value,
    } in entries
    {
        if let Some(children) = gone.remove(&value.inode) {
            draft.touch(tree, value.inode, 0, -children);
        }
        if let Some(content) = &value.content {
            draft.buckets.extend(buckets(&content.extents));
        }
        draft.push(Kind::Removed(v1::Removed {
            tree,
            parent: *parent,
            name: name.clone(),
            inode: value.inode,
            kind: value.kind,
        }));
        *gone.entry(*parent).or_default() += 1;
    }
    for (directory, children) in gone {
        draft.touch(tree, directory, 0, -children);
    }
    draft.finish("remove entries of a removed directory", context)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alone::{Alone, make, op, path, put};
    use crate::plan::control;
    use crate::state::detached::{Descent, detached};
    use dfs_wire::format::FORMAT;
    use dfs_wire::v1::mutate::Op;

    fn stored(alone: &Alone, counter: u64) -> v1::Content {
        v1::Content {
            size: 10,
            extents: vec![alone.extent(counter, 10)],
            ..v1::Content::default()
        }
    }

    fn append(alone: &mut Alone, counter: u64) -> u64 {
        let content = stored(alone, counter);
        let append = v1::Append {
            path: path("live/f"),
            content: Some(content),
            ..v1::Append::default()
        };
        let planned = alone.plan(&op(Op::Append(append)), None, None).unwrap();
        alone.fly(planned)
    }

    /// FOLD-P1: a client writes to a file that has another name below a removed directory.
    #[test]
    fn a_name_is_not_removed_while_its_file_is_written_to() {
        let mut alone = Alone::in_format(FORMAT);
        alone.act(make("live")).unwrap();
        alone.act(make("old")).unwrap();
        let first = stored(&alone, 3);
        alone.act(put("live/f", first)).unwrap();
        let (from, to) = (path("live/f"), path("old/f"));
        alone.act(Op::Link(v1::Link { from, to })).unwrap();
        let old = v1::Remove {
            path: path("old"),
            recursive: true,
        };
        let floor = alone.act(Op::Remove(old)).unwrap();
        let moved = control::floor_moved(&alone.context(), floor);
        alone.fly(moved);
        alone.land_all();
        let directory = detached(alone.snapshot(), &[], 100).unwrap().0[0];
        let mut descent = Descent::new(directory);
        let entries = descent.next(alone.snapshot(), ENTRIES_PER_RECORD).unwrap();
        let reaping = Reaping::Entries(directory.tree, entries);

        let written = append(&mut alone, 1);
        let planned = reap(&reaping, true, &alone.overlay, &alone.context());
        assert_eq!(planned, Err(Unplanned::Blocked(PlanId(written))));
        alone.land_all();
        let planned = reap(&reaping, true, &alone.overlay, &alone.context()).unwrap();
        alone.fly(planned);
        append(&mut alone, 2);
        alone.land_all();
        assert_eq!(alone.stat("live/f").unwrap().size, 30);
        assert!(alone.stat("old/f").is_err());
    }
}
