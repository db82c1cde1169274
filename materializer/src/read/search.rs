//! Searches the files at or below a path by their extents, in pages of bounded work (FOLD-B19).
//!
//! The search reads the rows of each directory in sequence, depth first. So it knows the path of every file, and it
//! never meets entries below removed directories, files without a name, or chunk rows of contents that nothing refers to.
use super::At;
use super::entry::{Wanted, entry};
use crate::state::extent_groups::ExtentGroups;
use crate::state::rows::{self, Row};
use crate::state::scan_at::ScanAt;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Names, Operation, store_failed};
use crate::state::{ExtentKey, content, keys};
use crate::view::ViewError;
use bytes::Bytes;
use dfs_wire::contents::patched;
use dfs_wire::{Refusal, v1};
use prost::Message;

/// The number of entries and extents that are read for one page. This takes some tens of milliseconds (tests get by with
/// fewer).
const WORK_MAX: usize = if cfg!(test) { 8 } else { 32_768 };
/// Opening a directory or a chunk row costs as much as reading this many entries in sequence.
const SEEK_WORK: usize = 4;
/// The size of the files of one page, after which it ends. A message is much larger than this.
const FILES_BYTES_MAX: usize = 1 << 20;

/// Decides which files a search finds.
pub(crate) trait Sought {
    /// Adds what is known about an extent in this group to the result for its file. The file is found if its `extents` are
    /// not 0 in the end.
    fn note(&self, id: ExtentKey, group: u64, file: &mut v1::FoundFile);

    /// Does the same for a reference to a patch that the entry of the file lacks (FOLD-W6).
    fn note_missing_patch(&self, _file: &mut v1::FoundFile) {}

    /// Returns false if no extent can matter. Then only a deep search reads directories.
    fn may_exist(&self) -> bool;
}

/// Finds the files that have extents in these groups.
pub(crate) struct StoredIn<'a>(pub(crate) &'a [u64]);

impl Sought for StoredIn<'_> {
    fn note(&self, _: ExtentKey, group: u64, file: &mut v1::FoundFile) {
        if self.0.contains(&group) {
            file.extents = file.extents.saturating_add(1);
        }
    }

    fn may_exist(&self) -> bool {
        !self.0.is_empty()
    }
}

/// Returns the next page. `view` is not used, because `at` is already the requested state.
pub(crate) fn search(
    at: At<'_>,
    request: &v1::SearchRequest,
    sought: &dyn Sought,
) -> Result<v1::Found, Refusal> {
    let path = request.path.clone().unwrap_or_default();
    let operation = Operation {
        verb: "search",
        path: &path,
    };
    let located = walk::locate(&at, operation)?;
    let top = located.entry.ok_or_else(|| operation.not_found())?;
    if top.value.kind() == v1::Kind::Directory && !request.is_deep && !sought.may_exist() {
        return Ok(v1::Found::default());
    }
    let cursor = request.from.clone().unwrap_or_default();
    let mut search = Search {
        at,
        tree: path.tree,
        sought,
        groups: ExtentGroups::new(at.snapshot),
        open: Vec::new(),
        directory: Vec::new(),
        begun: cursor.begun.map(|file| (cursor.offset, file)),
        work: 0,
        bytes: 0,
        found: v1::Found::default(),
    };
    let searched = match top.value.kind() {
        v1::Kind::Directory => {
            search.resume(top.value.inode, &cursor.path)?;
            search.run()
        }
        _ => search.file(located.parent, &located.name, top),
    };
    searched.map_err(store_failed)?;
    search.found.is_deep = request.is_deep;
    Ok(search.found)
}

/// A directory whose entries are being read.
struct Open<'a> {
    inode: u64,
    /// The length of its path in [`Search::directory`].
    path_bytes: usize,
    rows: ScanAt<'a>,
}

struct Search<'a> {
    at: At<'a>,
    tree: u64,
    sought: &'a dyn Sought,
    groups: ExtentGroups<'a>,
    /// The directories from the searched one down to the current one. It is empty if a single file is searched.
    open: Vec<Open<'a>>,
    /// The path of the current directory below the searched one, with a slash after each name.
    directory: Vec<u8>,
    /// The offset in the first file up to which earlier pages have come, with their result.
    begun: Option<(u64, v1::FoundFile)>,
    work: usize,
    /// The size of the files in `found`.
    bytes: usize,
    found: v1::Found,
}

impl Search<'_> {
    /// Makes a directory the current one. Its entries are read from this name on.
    fn enter(&mut self, inode: u64, first: &[u8]) {
        let (from, to) = keys::names_from(self.tree, inode, first);
        self.open.push(Open {
            inode,
            path_bytes: self.directory.len(),
            rows: self.at.scan(&from.min(to.clone()), &to),
        });
    }

    /// Opens the directories on the way to the entry at which the page begins.
    fn resume(&mut self, mut inode: u64, next: &[u8]) -> Result<(), Refusal> {
        let mut names = next.split(|byte| *byte == b'/');
        let last = names.next_back().unwrap_or_default();
        for name in names {
            self.enter(inode, &[name, keys::FIRST_NAME].concat());
            let row = self.at.entry(self.tree, inode, name)?;
            let is_directory =
                |row: &Row<EntryValue>| !name.is_empty() && row.value.kind() == v1::Kind::Directory;
            let Some(row) = row.filter(is_directory) else {
                self.begun = None; // the cursor is of another state
                return Ok(());
            };
            inode = row.value.inode;
            self.directory.extend(name.iter().chain(b"/"));
        }
        self.enter(inode, last);
        Ok(())
    }

    /// Reads entries until the page is full or none is left.
    fn run(&mut self) -> Result<(), ViewError> {
        while self.found.next.is_none()
            && let Some(open) = self.open.last_mut()
        {
            let parent = open.inode;
            self.directory.truncate(open.path_bytes);
            let Some((key, row)) = open.rows.next().transpose()? else {
                self.open.pop();
                continue;
            };
            let name = keys::name_of(&key);
            if self.is_full() {
                self.found.next = Some(v1::SearchCursor {
                    path: self.path_of(name),
                    ..v1::SearchCursor::default()
                });
                break;
            }
            self.work += 1;
            let row = Row {
                lsn: row.lsn,
                log_time_us: row.log_time_us,
                value: rows::value_of::<EntryValue>(row.value)?,
            };
            if row.value.kind() == v1::Kind::Directory {
                self.work += SEEK_WORK;
                self.directory.extend(name.iter().chain(b"/"));
                self.enter(row.value.inode, &[]);
            } else {
                self.work += SEEK_WORK * usize::from(row.value.linked);
                let row = self.at.whole(self.tree, row)?;
                self.file(parent, name, row)?;
            }
        }
        Ok(())
    }

    fn is_full(&self) -> bool {
        let is_late = self.work > 0 && self.at.snapshot.has_waited_long();
        is_late || self.work >= WORK_MAX || self.bytes >= FILES_BYTES_MAX
    }

    /// Returns the path of an entry of the current directory, below the searched path.
    fn path_of(&self, name: &[u8]) -> Bytes {
        match self.open.is_empty() {
            true => Bytes::new(),
            false => [&self.directory[..], name].concat().into(),
        }
    }

    /// Judges the extents of an entry. The page may end within a large file.
    fn file(&mut self, parent: u64, name: &[u8], row: Row<EntryValue>) -> Result<(), ViewError> {
        let (mut offset, mut file) = self.begun.take().unwrap_or_default();
        let Some(whole) = &row.value.content else {
            return Ok(());
        };
        if row.value.chunked_extents == 0 {
            self.note(0, &whole.extents, whole.patches(), &mut file)?;
        }
        while row.value.chunked_extents > 0 && offset < whole.size {
            let asked = v1::ContentPart {
                offset,
                last: false,
                extents: 0,
            };
            let part = self.at.content_part(self.tree, &row.value, &asked)?;
            self.work += SEEK_WORK;
            self.note(part.offset, &part.extents, whole.patches(), &mut file)?;
            let end = part.offset + content::length(&part.extents);
            if end <= offset {
                let what = format!("inode {} lacks chunk rows", row.value.inode);
                return Err(ViewError::Format(what));
            }
            offset = end;
            if offset < whole.size && self.is_full() {
                self.found.next = Some(v1::SearchCursor {
                    path: self.path_of(name),
                    offset,
                    begun: Some(file),
                });
                return Ok(());
            }
        }
        if file.extents == 0 {
            self.found.unknown_files += u64::from(!file.unknown_units.is_empty());
            return Ok(());
        }
        file.path = self.path_of(name);
        let (name, none) = (Bytes::copy_from_slice(name), Wanted::Nothing);
        file.entry = Some(entry(self.at, self.tree, parent, name, row, none)?);
        self.bytes += file.encoded_len();
        self.found.files.push(file);
        Ok(())
    }

    /// Judges the extents that begin at this offset of a file.
    fn note(
        &mut self,
        mut offset: u64,
        extents: &[v1::ExtentRef],
        patches: &[v1::Patch],
        file: &mut v1::FoundFile,
    ) -> Result<(), ViewError> {
        self.work += extents.len();
        for extent in extents {
            let start = offset;
            offset += u64::from(extent.length);
            if extent.is_patch() && patched(patches, start..offset).is_none() {
                self.sought.note_missing_patch(file);
            }
            let Some(id) = extent.extent else {
                continue; // a hole or a patch
            };
            let id = (id.session, id.counter);
            let group = self.groups.get(id)?.map_or(extent.group, |at| at.group);
            self.sought.note(id, group, file);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{At, ExtentKey, Sought, StoredIn, search};
    use crate::alone::{Alone, inline, make, op, path, put};
    use crate::slices::counted::distant;
    use dfs_wire::format::{FIRST_FORMAT, FORMAT};
    use dfs_wire::limits::PART_EXTENTS;
    use dfs_wire::v1::mutate::Op;
    use dfs_wire::v1::mutation::Kind;
    use dfs_wire::{Code, v1};
    use prost::Message;
    use std::ops::Range;

    /// Finds the extents with these counters.
    struct Counters(Vec<u64>);

    impl Sought for Counters {
        fn note(&self, (_, counter): ExtentKey, _: u64, file: &mut v1::FoundFile) {
            file.extents += u64::from(self.0.contains(&counter));
        }

        fn may_exist(&self) -> bool {
            true
        }
    }

    fn content(alone: &Alone, counters: Range<u64>) -> v1::Content {
        let extents: Vec<_> = counters.map(|counter| alone.extent(counter, 10)).collect();
        v1::Content {
            size: extents.len() as u64 * 10,
            extents,
            ..v1::Content::default()
        }
    }

    /// Returns `path:extents` for each file, and the number of pages.
    fn found(at: At<'_>, top: &str, sought: &dyn Sought) -> (String, usize) {
        let mut request = v1::SearchRequest {
            path: path(top),
            ..v1::SearchRequest::default()
        };
        let (mut files, mut pages) = (Vec::new(), 0);
        loop {
            let page = search(at, &request, sought).unwrap();
            let shown = |it: &v1::FoundFile| format!("{}:{}", it.path.escape_ascii(), it.extents);
            files.extend(page.files.iter().map(shown));
            (request.from, pages) = (page.next, pages + 1);
            if request.from.is_none() {
                return (files.join(" "), pages);
            }
        }
    }

    #[test]
    fn each_name_of_a_current_file_is_found_once() {
        for format in [FIRST_FORMAT, FORMAT] {
            let mut alone = Alone::in_format(format);
            for directory in ["a/b/c", "a/empty", "gone"] {
                alone.act(make(directory)).unwrap();
            }
            for (name, counter) in ["a/b/c/f", "a/b/g", "a/h", "gone/i", "j"].iter().zip(1..) {
                let content = content(&alone, counter..counter + 1);
                alone.act(put(name, content)).unwrap();
            }
            let before = alone.act(put("a/small", inline(b"x"))).unwrap();
            alone.act(put("j", inline(b"again"))).unwrap();
            let remove = v1::Remove {
                path: path("gone"),
                recursive: true,
            };
            alone.act(Op::Remove(remove)).unwrap();
            let sought = StoredIn(&[alone.group]);
            let (files, pages) = found(alone.head(), "", &sought);
            assert_eq!(files, "a/b/c/f:1 a/b/g:1 a/h:1");
            assert!(pages > 2, "{pages}");
            let (late, more_pages) = found(At::head(&distant(alone.snapshot())), "", &sought);
            assert!(late == files && more_pages > pages);
            assert_eq!(found(alone.head(), "a/b", &sought).0, "c/f:1 g:1");
            assert_eq!(found(alone.head(), "a/h", &sought).0, ":1");
            assert_eq!(found(alone.head(), "", &StoredIn(&[999])).0, "");
            let past = At::lsn(alone.snapshot(), before).unwrap();
            let all = "a/b/c/f:1 a/b/g:1 a/h:1 gone/i:1 j:1";
            assert_eq!(found(past, "", &sought).0, all);
            let request = v1::SearchRequest {
                path: path("gone"),
                ..v1::SearchRequest::default()
            };
            let refused = search(alone.head(), &request, &StoredIn(&[])).unwrap_err();
            assert_eq!(refused.code(), Code::NotFound);
        }
    }

    /// Stands for a cluster whose units lack nothing.
    struct MissingPatches;

    impl Sought for MissingPatches {
        fn note(&self, _: ExtentKey, _: u64, _: &mut v1::FoundFile) {}

        fn note_missing_patch(&self, file: &mut v1::FoundFile) {
            file.extents += 1;
        }

        fn may_exist(&self) -> bool {
            false
        }
    }

    #[test]
    fn a_missing_patch_is_found_in_a_single_file_and_by_a_deep_search() {
        let mut alone = Alone::in_format(FORMAT);
        let request = op(put("f", content(&alone, 1..2)));
        let mut planned = alone.plan(&request, None, None).unwrap();
        for mutation in &mut planned.record.mutations {
            if let Some(Kind::Made(made)) = &mut mutation.kind {
                let content = made.content.as_mut().unwrap();
                content.extents.extend([v1::ExtentRef::of_patch(2); 2]);
                content.size += 4;
                content.set_patches(vec![v1::Patch::new(10, "ab".into())]);
            }
        }
        planned.encoded = planned.record.encode_to_vec().into();
        alone.fly(planned);
        alone.land_all();
        assert_eq!(found(alone.head(), "f", &MissingPatches).0, ":1");
        let deep = v1::SearchRequest {
            is_deep: true,
            ..v1::SearchRequest::default()
        };
        let page = search(alone.head(), &deep, &MissingPatches).unwrap();
        assert_eq!((page.files.len(), page.is_deep), (1, true));
    }

    #[test]
    fn a_large_file_is_searched_in_several_pages_under_each_of_its_names() {
        let mut alone = Alone::in_format(FORMAT);
        let last = u64::from(PART_EXTENTS) + 100;
        alone.act(put("large", content(&alone, 1..11))).unwrap();
        for first in (11..=last).step_by(500) {
            let append = v1::Append {
                path: path("large"),
                content: Some(content(&alone, first..(first + 500).min(last + 1))),
                ..v1::Append::default()
            };
            alone.act(Op::Append(append)).unwrap();
        }
        let (from, to) = (path("large"), path("other"));
        alone.act(Op::Link(v1::Link { from, to })).unwrap();
        let (files, pages) = found(alone.head(), "", &StoredIn(&[alone.group]));
        assert_eq!(files, format!("large:{last} other:{last}"));
        assert!(pages > 2, "{pages}");
        for counter in [1, last] {
            let sought = Counters(vec![counter]);
            assert_eq!(found(alone.head(), "other", &sought).0, ":1");
        }
    }
}
