//! Turns pieces that are written anywhere in a file into the splices of one record (FOLD-W7). Small bytes beside extents
//! become patches (FOLD-W6).
use super::splice::{self, EXTENTS_PER_FILE};
use super::{Plan, content, file, place};
use crate::control::placing;
use crate::plan::Unplanned;
use crate::plan::draft::RecordDraft;
use crate::state::content::{EXTENTS_PER_RECORD, count_within, is_in_extents, patches};
use crate::state::values::EntryValue;
use crate::state::walk::{Located, Operation};
use dfs_wire::contents::{checksum_of, replace_patches};
use dfs_wire::crc32c::{combine, crc32c, of_zeros};
use dfs_wire::format::PATCHES;
use dfs_wire::limits::PATCHES_MAX;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};
use std::ops::Range;

/// Bytes for a place in a file: inline, or in extents and holes. There is at least one.
pub(super) struct Piece {
    pub(super) offset: u64,
    pub(super) content: v1::Content,
}

impl Piece {
    fn end(&self) -> u64 {
        self.offset + self.content.size
    }
}

/// The changes of one file.
pub(super) struct Pieces {
    /// Extents that have the bytes of patches of the file.
    pub(super) moved: Vec<Piece>,
    /// In file order, without overlaps, and without gaps beyond the old end of the file.
    written: Vec<Piece>,
    /// The size of the file after them.
    pub(super) size: u64,
}

impl Pieces {
    pub(super) fn for_file(entry: &EntryValue) -> Pieces {
        Pieces {
            moved: Vec::new(),
            written: Vec::new(),
            size: splice::size_of(entry),
        }
    }

    pub(super) fn writes_nothing(&self) -> bool {
        self.written.is_empty()
    }

    /// Adds the next piece. If it begins beyond the end of the file, a hole comes before it.
    pub(super) fn add(
        &mut self,
        plan: &Plan<'_>,
        operation: Operation<'_>,
        piece: Piece,
    ) -> Result<(), Refusal> {
        let end = piece.offset.saturating_add(piece.content.size);
        if end > self.size {
            place::check_size(plan, operation, end)?;
        }
        if self
            .written
            .last()
            .is_some_and(|last| piece.offset < last.end())
        {
            let why = "its ranges overlap, or are not in the order of the file";
            return Err(operation.refuse(Code::Invalid, why));
        }
        if piece.offset > self.size {
            self.written.push(Piece {
                offset: self.size,
                content: v1::Content::of_holes(piece.offset - self.size),
            });
        }
        self.written.push(piece);
        self.size = self.size.max(end);
        Ok(())
    }
}

/// A file that was found by its place and its inode.
pub(super) struct File<'a> {
    pub(super) operation: Operation<'a>,
    pub(super) at: Located,
    pub(super) entry: EntryValue,
}

/// The state of a file between two splices of the record.
struct Progress {
    size: u64,
    /// `None`: it is not known.
    crc32c: Option<u32>,
    patches: Vec<v1::Patch>,
    mtime_ns: Option<i64>,
    /// The extents in chunk rows that the splices so far read, beside the first row of each.
    touched: usize,
    /// An upper bound of the number of extents.
    extents: usize,
}

impl<'a> File<'a> {
    /// Refuses if the file has left this place. The client then looks for it by its inode.
    pub(super) fn find(
        plan: &Plan<'_>,
        operation: Operation<'a>,
        inode: u64,
    ) -> Result<File<'a>, Unplanned> {
        require_format(plan, operation)?;
        let at = plan.locate(operation)?;
        if at.entry.as_ref().is_some_and(|it| it.value.inode != inode) {
            let why = format!("inode {inode} is not there");
            return Err(operation.refuse(Code::NotFound, why).into());
        }
        let entry = file(operation, &at)?.value;
        Ok(File {
            operation,
            at,
            entry,
        })
    }

    /// Adds the splices to the record.
    pub(super) fn write(
        mut self,
        plan: &Plan<'_>,
        draft: &mut RecordDraft,
        pieces: Pieces,
        mtime_ns: i64,
    ) -> Result<(), Unplanned> {
        draft.done.inode = self.entry.inode;
        let Some(first) = pieces.moved.first().or(pieces.written.first()) else {
            return Ok(());
        };
        if self.stays_inline(plan, &pieces) {
            draft.push(Kind::Spliced(self.inline_splice(&pieces, mtime_ns)));
            return Ok(());
        }
        let before = self.entry.content.take().unwrap_or_default();
        let is_replaced = first.offset == 0 && first.content.size >= before.size;
        let becomes_patch = !before.inline.is_empty() && !is_replaced;
        let before = before.with_inline_as_patch();
        let extents = self.entry.chunked_extents as usize + before.extents.len();
        let mut state = Progress {
            size: before.size,
            crc32c: (before.size == 0 || before.crc32c != 0).then_some(before.crc32c),
            patches: before.patches().to_vec(),
            mtime_ns: None,
            touched: 0,
            extents,
        };
        let whole = becomes_patch.then(|| Piece {
            offset: 0,
            content: before.clone(),
        });
        self.entry.content = Some(before);
        for piece in whole.into_iter().chain(pieces.moved) {
            self.splice(plan, draft, &mut state, piece)?;
        }
        state.mtime_ns = Some(mtime_ns);
        for piece in pieces.written {
            self.splice(plan, draft, &mut state, piece)?;
        }
        if state.extents > EXTENTS_PER_FILE.max(extents) {
            let why = format!("it would have more than {EXTENTS_PER_FILE} extents");
            let refusal = self.operation.refuse(Code::Invalid, why);
            return Err(refusal.advice("Run `dfsctl block merge` for it").into());
        }
        let before = patches(&self.entry);
        Ok(check_patches(plan, self.operation, before, &state.patches)?)
    }

    /// A file that is longer than the setting allows may keep its length.
    fn stays_inline(&self, plan: &Plan<'_>, pieces: &Pieces) -> bool {
        let max = content::inline_bytes_max(plan.context.settings);
        let mut extents = pieces.written.iter().flat_map(|it| &it.content.extents);
        !is_in_extents(&self.entry)
            && pieces.moved.is_empty()
            && pieces.size <= max.max(splice::size_of(&self.entry))
            && extents.all(v1::ExtentRef::is_hole)
    }

    /// Returns one splice from the first changed byte to the last one.
    fn inline_splice(&self, pieces: &Pieces, mtime_ns: i64) -> v1::Spliced {
        let before = self.entry.content.clone().unwrap_or_default();
        let mut bytes = before.inline.to_vec();
        bytes.resize(pieces.size as usize, 0);
        let (mut start, mut end) = (pieces.size, 0);
        for piece in &pieces.written {
            let changed = &mut bytes[piece.offset as usize..piece.end() as usize];
            match piece.content.inline.is_empty() {
                true => changed.fill(0),
                false => changed.copy_from_slice(&piece.content.inline),
            }
            (start, end) = (start.min(piece.offset), piece.end());
        }
        let put = bytes[start as usize..end as usize].to_vec();
        v1::Spliced {
            content: Some(v1::Content::of_bytes(put.into())),
            size: pieces.size,
            crc32c: crc32c(&bytes),
            mtime_ns: Some(mtime_ns),
            ..self.splice_of(start..end.min(before.size))
        }
    }

    fn splice_of(&self, range: Range<u64>) -> v1::Spliced {
        v1::Spliced {
            tree: self.at.tree,
            parent: self.at.parent,
            name: self.at.name.clone(),
            inode: self.entry.inode,
            offset: range.start,
            length: range.end - range.start,
            ..v1::Spliced::default()
        }
    }

    /// Adds one splice. Pieces that change bytes do not overlap, so the entry still shows the bytes that each one replaces.
    fn splice(
        &self,
        plan: &Plan<'_>,
        draft: &mut RecordDraft,
        state: &mut Progress,
        piece: Piece,
    ) -> Result<(), Unplanned> {
        let (end, keeps_bytes) = (piece.end(), state.mtime_ns.is_none());
        let range = piece.offset..end.min(state.size);
        let replaced = self.replaced(plan, state, &range)?;
        let put = piece.content.with_inline_as_patch();
        let added = end - range.end;
        state.size += added;
        if !keeps_bytes {
            // As if zeros were added first. Checksums are linear: see `splice::crc32c_exchanged`.
            let longer = |sum: u32| combine(sum, of_zeros(added), added);
            let old = checksum_of(&replaced, range.start, patches(&self.entry));
            let known = state.crc32c.zip(old).filter(|_| put.crc32c != 0);
            let after = state.size - end;
            state.crc32c =
                known.map(|(whole, old)| combine(longer(old) ^ put.crc32c, longer(whole), after));
        }
        state.patches = replace_patches(&state.patches, range.clone(), put.patches());
        state.extents = (state.extents + put.extents.len() + 2).saturating_sub(replaced.len());
        draft.blocks(&put);
        draft.blocks(&v1::Content {
            extents: replaced,
            ..v1::Content::default()
        });
        draft.push(Kind::Spliced(v1::Spliced {
            content: Some(put),
            size: state.size,
            crc32c: state.crc32c.unwrap_or(0),
            mtime_ns: state.mtime_ns,
            keeps_bytes,
            ..self.splice_of(range)
        }));
        Ok(())
    }

    /// Returns the extents that have a range. Refuses if the record would release too many (FOLD-W4).
    fn replaced(
        &self,
        plan: &Plan<'_>,
        state: &mut Progress,
        range: &Range<u64>,
    ) -> Result<Vec<v1::ExtentRef>, Unplanned> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let (tree, entry) = (self.at.tree, &self.entry);
        // The rows of a patch that only moves are few, and a client cannot move it in parts.
        if state.mtime_ns.is_some() {
            let seen = plan.planning.overlay.over(plan.planning.folded);
            state.touched += count_within(&seen, tree, entry, range, EXTENTS_PER_RECORD)?;
        }
        if state.touched > EXTENTS_PER_RECORD {
            let why = format!("it would replace more than {EXTENTS_PER_RECORD} extents at once");
            let refusal = self.operation.refuse(Code::State, why);
            let refusal = refusal.because(v1::StateCause::TooManyExtents);
            return Err(refusal.advice("Write fewer bytes at a time").into());
        }
        splice::extents_in(plan, tree, entry, range)
    }
}

pub(super) fn require_format(plan: &Plan<'_>, operation: Operation<'_>) -> Result<(), Unplanned> {
    let checked = placing::require_format("", PATCHES, plan.planning.format()?);
    Ok(checked.map_err(|refusal| refusal.naming(operation.to_string()))?)
}

/// Keeps the patches of a file within their bounds. A change that adds no bytes to them may divide some more, so that a
/// user who cannot read them, and therefore cannot move them, can still write.
pub(super) fn check_patches(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    before: &[v1::Patch],
    after: &[v1::Patch],
) -> Result<(), Refusal> {
    let bytes = |all: &[v1::Patch]| all.iter().map(|it| it.data.len() as u64).sum::<u64>();
    let max = content::inline_bytes_max(plan.context.settings);
    let fits = match bytes(after) > bytes(before) {
        true => bytes(after) <= max && after.len() <= PATCHES_MAX,
        false => after.len() <= 2 * PATCHES_MAX,
    };
    if fits {
        return Ok(());
    }
    let why = format!(
        "its entry would have {} bytes in {} patches, and has room for {max} bytes in {PATCHES_MAX}",
        bytes(after),
        after.len()
    );
    let refusal = operation.refuse(Code::State, why);
    let refusal = refusal.because(v1::StateCause::PatchesFull);
    Err(refusal.advice("Run `dfsctl block merge` for it, which moves the patches to extents"))
}
