//! Deletes copies of extents, and returns their space to the disk.
//!
//! A request names each copy with its group. So it cannot delete a copy that the extent has received in another group
//! since (LOG-I16). A unit may join a group again that it has left. So its copies of such a group are deleted only if
//! nobody has asked for a list of its extents since they were judged (FOLD-B11).
//!
//! Each copy is replaced by a void before any of its bytes are freed. So after a crash the copy is either complete or
//! gone. A file without any copy is removed. If the disk is too full to write the voids, the next request tries again.

use std::collections::BTreeMap;
use std::io;

use dfs_env::{DiskFailure, DiskFile, OpenMode, is_full};
use dfs_wire::{Code, Refusal, v1};

use crate::extents::index::{Entry, Id, Judged, name};
use crate::extents::layout::{ALIGN_BYTES, BEGIN_BYTES, decode_begin};
use crate::extents::open::{Found, file_name, write_void};
use crate::extents::store::Extents;
use crate::extents::writer::no_space;

/// The number of copies in one request. They take some tens of milliseconds, during which no other request is served.
const COPIES_MAX: usize = 1024;

/// A place in a file that held a copy.
struct Dead {
    id: Id,
    entry: Entry,
}

/// The places of deleted copies that still take space, by the number of their file.
#[derive(Default)]
pub(crate) struct Unfreed(BTreeMap<u32, Vec<Dead>>);

impl Extents {
    /// Deletes these copies. Ignores copies that are not here, and those that are being stored.
    pub(crate) async fn delete(&self, request: &v1::DeleteRequest) -> Result<v1::Deleted, Refusal> {
        let copies = &request.copies;
        if copies.len() > COPIES_MAX {
            let why = format!(
                "the request names {} copies to delete, and at most {COPIES_MAX} are allowed",
                copies.len()
            );
            return Err(Refusal::new(Code::Invalid, "delete extents", why));
        }
        let ids = copies.iter().map(Id::of_copy);
        let ids = ids.collect::<Result<Vec<Id>, Refusal>>()?;
        let mut unfreed = self.unfreed.lock().await;
        let judged = (request.run != 0).then_some(Judged {
            run: request.run,
            lsn: request.judged_lsn,
        });
        let (mut deleted, mut late) = (v1::Deleted::default(), None);
        for id in ids {
            let dead = match self.index.remove(id, judged) {
                Ok(dead) => dead,
                Err(refusal) => {
                    late = Some(refusal);
                    break; // the copies before it are deleted all the same
                }
            };
            deleted.copies += u64::from(!dead.is_empty());
            for entry in dead {
                let dead = unfreed.0.entry(entry.file_no).or_default();
                dead.push(Dead { id, entry });
            }
        }
        self.deleted_copies.add(deleted.copies);
        deleted.freed_bytes = self.free_all(&mut unfreed).await?;
        self.freed_bytes.add(deleted.freed_bytes);
        let full = (!unfreed.0.is_empty()).then(no_space);
        late.or(full).map_or(Ok(deleted), Err)
    }

    /// Frees the places, except those for which the disk is too full. Returns how many bytes the disk has got back.
    async fn free_all(&self, unfreed: &mut Unfreed) -> Result<u64, Refusal> {
        let mut freed_bytes = 0;
        for file_no in Vec::from_iter(unfreed.0.keys().copied()) {
            let found = self.files.lock().get(&file_no).cloned();
            let freed = match (found, unfreed.0.get(&file_no)) {
                (Some(found), Some(dead)) => self.free_in(&found, dead).await,
                _ => Ok(0),
            };
            match freed {
                Ok(bytes) => {
                    freed_bytes += bytes;
                    unfreed.0.remove(&file_no);
                }
                Err(e) if is_full(&e) => {}
                Err(e) => {
                    self.failure.set(format!("delete an extent: {e}"));
                    return Err(self.ended());
                }
            }
            // Removing a file needs no space.
            self.remove_unused(file_no).await?;
            if !self.files.lock().contains_key(&file_no) {
                unfreed.0.remove(&file_no);
            }
        }
        Ok(freed_bytes)
    }

    /// A handle whose sync has failed never syncs again (ENV-E4), so a second attempt writes the voids through another one.
    async fn free_in(&self, found: &Found, dead: &[Dead]) -> io::Result<u64> {
        let full = match free(found, &*found.file, dead).await {
            Err(e) if is_full(&e) => e,
            freed => return freed,
        };
        let name = file_name(found.file_no);
        match self.disk.open(&name, OpenMode::Existing).await {
            Ok(file) => free(found, &*file, dead).await,
            Err(_) => Err(full), // the writer may have removed the file
        }
    }
}

/// Frees the space of deleted copies through the handle `file`. Returns how many bytes the disk has got back.
async fn free(found: &Found, file: &dyn DiskFile, dead: &[Dead]) -> io::Result<u64> {
    let mut spans = Vec::with_capacity(dead.len());
    for Dead { id, entry } in dead {
        let (offset, nonce) = (entry.offset(), found.file_nonce);
        let head = match file.read_at(offset, BEGIN_BYTES as usize).await {
            Ok(head) => decode_begin(&head, nonce, offset),
            // A bad sector is a damaged begin. The disk replaces the sector when the void is written.
            Err(e) if DiskFailure::of(&e) == DiskFailure::Unreadable => None,
            Err(e) => return Err(e),
        };
        if head.is_some_and(|head| !head.is_void && Id::from(&head.placed) != *id) {
            let file_no = found.file_no;
            tracing::error!(
                file_no,
                offset,
                extent = name(*id),
                "an extent was not deleted, because another one is stored in its place"
            );
            continue;
        }
        // Keeps the mark in the old header, because it may be the only one that covers earlier extents.
        let mark = head.map_or(ALIGN_BYTES, |head| head.synced_through);
        let span = entry.span_bytes();
        write_void(file, nonce, offset, span, mark).await?;
        spans.push((offset + ALIGN_BYTES, span - ALIGN_BYTES));
    }
    file.sync_data().await?;
    let mut freed = 0;
    for (offset, bytes) in spans.into_iter().filter(|(_, bytes)| *bytes > 0) {
        file.punch_hole(offset, bytes).await?;
        freed += bytes;
    }
    Ok(freed)
}

impl Id {
    /// Returns the id of a copy. Refuses a copy without a group, because this would match any copy.
    fn of_copy(copy: &v1::ExtentCopy) -> Result<Id, Refusal> {
        let id = Id::of(copy.extent, copy.shard, copy.group)?;
        if id.group == 0 {
            let why = "the request does not name the group";
            return Err(Refusal::new(Code::Invalid, name(id), why));
        }
        Ok(id)
    }
}

impl Entry {
    /// Returns the length from the start of the copy to that of the next one.
    fn span_bytes(&self) -> u64 {
        crate::extents::layout::span_bytes(self.length, self.label_bytes)
    }
}
