//! Writes and reads whole pages of a file without the page cache (`O_DIRECT`).
//!
//! The kernel keeps the cache equal to the device: it writes dirty pages of the range before a direct call, and drops
//! them around a direct write. This fails if a page becomes dirty during that write, so all writes to a file must come
//! from one thread.
use std::cell::RefCell;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::{AsRawFd, OwnedFd};

use bytes::Bytes;
use rustix::fs::{AtFlags, Mode, OFlags, StatxFlags};
use rustix::io::{Errno, retry_on_intr};

use crate::disk::PAGE_BYTES;

const PAGE: usize = PAGE_BYTES as usize;

thread_local! {
    /// Writes reuse this aligned buffer to avoid page faults.
    static ALIGNED: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Returns whether the file system reports that it has direct I/O for whole pages. None does before Linux 6.1.
pub(crate) fn is_supported(file: &File) -> bool {
    let found = rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN);
    let fits = |align: u32| PAGE.is_multiple_of(align as usize);
    found.is_ok_and(|it| fits(it.stx_dio_mem_align) && fits(it.stx_dio_offset_align))
}

/// Returns the link to an open file.
pub(crate) fn path_of(file: &File) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}

/// Opens the file again for one call. To keep it open would double the descriptors of a large disk.
fn reopen(file: &File, access: OFlags) -> Option<OwnedFd> {
    let flags = access | OFlags::DIRECT | OFlags::CLOEXEC;
    rustix::fs::open(path_of(file), flags, Mode::empty()).ok()
}

/// Returns a buffer with padding, and with space for `len` more bytes. If these are written at `offset` of a file, or whole
/// pages further, [`crate::DiskFile::write_direct`] need not copy them.
pub fn aligned_buffer(offset: u64, len: usize) -> Vec<u8> {
    let mut buffer = Vec::new();
    align(&mut buffer, (offset % PAGE_BYTES) as usize, len);
    buffer
}

/// Makes space for `len` more bytes, and pads the empty buffer so that they begin at `in_page`. Returns their position.
fn align(buffer: &mut Vec<u8>, in_page: usize, len: usize) -> usize {
    buffer.reserve_exact(len + PAGE);
    let start = in_page.wrapping_sub(buffer.as_ptr().addr()) % PAGE;
    buffer.resize(start, 0);
    start
}

/// Returns the whole pages of `bufs`, which have `len` bytes. Those that are not pages of memory are copied to `copies`.
fn pages<'a>(bufs: &'a [Bytes], len: usize, copies: &'a mut Vec<u8>) -> Vec<IoSlice<'a>> {
    copies.clear();
    let start = align(copies, 0, len);
    // Each run of pages in `bufs` follows a range of `copies`.
    let (mut runs, mut from) = (Vec::new(), start);
    for buf in bufs {
        let missing = (copies.len() - start).wrapping_neg() % PAGE;
        let (head, mut rest) = buf.split_at(missing.min(buf.len()));
        copies.extend_from_slice(head);
        if rest.len() >= PAGE && rest.as_ptr().addr().is_multiple_of(PAGE) {
            let (run, tail) = rest.split_at(rest.len() - rest.len() % PAGE);
            runs.push((from..copies.len(), run));
            (from, rest) = (copies.len(), tail);
        }
        copies.extend_from_slice(rest);
    }
    runs.push((from..copies.len() - len % PAGE, &[]));
    let pieces = runs
        .into_iter()
        .flat_map(|(copied, run)| [&copies[copied], run]);
    pieces
        .filter(|it| !it.is_empty())
        .map(IoSlice::new)
        .collect()
}

/// Writes the whole pages at the start of `bufs`, as far as that is possible. Returns the number of bytes.
pub(crate) fn write(file: &File, offset: u64, bufs: &[Bytes]) -> io::Result<usize> {
    let len: usize = bufs.iter().map(Bytes::len).sum();
    if len < PAGE || !offset.is_multiple_of(PAGE_BYTES) {
        return Ok(0);
    }
    let Some(direct) = reopen(file, OFlags::WRONLY) else {
        return Ok(0);
    };
    ALIGNED.with_borrow_mut(|copies| {
        let pages = pages(bufs, len, copies);
        match retry_on_intr(|| rustix::io::pwritev(&direct, &pages, offset)) {
            Err(Errno::INVAL) => Ok(0),
            written => Ok(written?),
        }
    })
}

/// Returns the bytes of a range; `None` if one direct call does not return all of them.
pub(crate) fn read(file: &File, offset: u64, len: usize) -> io::Result<Option<Bytes>> {
    let Some(direct) = reopen(file, OFlags::RDONLY) else {
        return Ok(None);
    };
    let before = (offset % PAGE_BYTES) as usize;
    let (mut buffer, whole) = (Vec::new(), (before + len).next_multiple_of(PAGE));
    let start = align(&mut buffer, 0, whole);
    buffer.resize(start + whole, 0);
    let at = offset - before as u64;
    match retry_on_intr(|| rustix::io::pread(&direct, &mut buffer[start..], at)) {
        Ok(read) if read >= before + len => {
            let first = start + before;
            Ok(Some(Bytes::from(buffer).slice(first..first + len)))
        }
        Ok(_) | Err(Errno::INVAL) => Ok(None),
        Err(e) => Err(e.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::{Bytes, PAGE, aligned_buffer, is_supported, pages, read, write};

    #[test]
    fn only_pages_that_are_not_aligned_are_copied() {
        let data = Vec::from_iter((0..12 * PAGE + 5).map(|at| (at % 251) as u8));
        let ends = [
            64,
            3 * PAGE + 64,
            3 * PAGE + 64,
            6 * PAGE,
            8 * PAGE,
            data.len(),
        ];
        // Each bit says that one of the buffers is not aligned.
        for shifted in 0..1 << ends.len() {
            let (mut bufs, mut at, mut kept) = (Vec::new(), 0, 0);
            for (nth, end) in ends.into_iter().enumerate() {
                let shift = (shifted >> nth) & 1;
                let mut buffer = aligned_buffer((at + shift) as u64, end - at);
                let start = buffer.len();
                buffer.extend_from_slice(&data[at..end]);
                bufs.push(Bytes::from(buffer).slice(start..));
                kept += (1 - shift) * (end / PAGE).saturating_sub(at.div_ceil(PAGE));
                at = end;
            }
            let (mut copies, mut written) = (Vec::new(), Vec::new());
            for run in pages(&bufs, data.len(), &mut copies) {
                assert_eq!((run.as_ptr().addr() % PAGE, run.len() % PAGE), (0, 0));
                written.extend_from_slice(&run);
            }
            assert!(written == data[..12 * PAGE]);
            assert_eq!((copies.len() - 5) / PAGE, 12 - kept);
        }
    }

    #[test]
    fn whole_pages_are_written_and_any_range_of_them_is_read() {
        let file = tempfile::tempfile().unwrap();
        if !is_supported(&file) {
            return println!("skipped: the temporary directory has no direct I/O");
        }
        let data = Bytes::from_iter((0..2 * PAGE + 9).map(|at| (at % 251) as u8));
        let bufs = [data.slice(..5), data.slice(5..)];
        assert_eq!(write(&file, 1, &bufs).unwrap(), 0);
        assert_eq!(write(&file, 0, &bufs).unwrap(), 2 * PAGE);
        assert_eq!(read(&file, 7, PAGE).unwrap(), Some(data.slice(7..PAGE + 7)));
        assert_eq!(read(&file, 7, 2 * PAGE).unwrap(), None);
    }
}
