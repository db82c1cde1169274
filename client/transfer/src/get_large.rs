//! Gets a file that is stored in extents, and writes them as they arrive. If an earlier get has left a part of a
//! large file, keeps the extents that are correct.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use dfs_extents::{Part, crc32c, is_zeros};
use dfs_fs::{Address, Entry};
use dfs_wire::{Code, Refusal, limits, v1};
use futures::TryStreamExt;

use super::contents::Contents;
use super::durable::Open;
use super::get::Get;
use super::get_target::{Got, Target, name};
use super::progress::{Moved, add};

pub(super) async fn get(
    get: &Get,
    remote: &Address,
    entry: &Entry,
    target: &Arc<Target>,
    moved: &Moved,
) -> Result<Got, Refusal> {
    let held_kib = entry
        .size
        .min(limits::EXTENT_BYTES_MAX as u64)
        .div_ceil(1024) as u32;
    let held = get.memory.acquire_many(held_kib).await;
    let held = held.map_err(|_| Refusal::new(Code::Unavailable, "a transfer", "it is over"))?;
    let env = get.fs.env();
    let (beginning, content) = (target.clone(), entry.content.clone().unwrap_or_default());
    let begun = env.blocking(move || begin(&beginning, &content)).await?;
    let (open, there) = begun;
    add(&get.tally.progress.skipped_bytes, there);
    let range = (there > 0).then_some(there..entry.size);
    let mut parts = get.fs.read_entry(remote, get.when, entry, range)?;
    while let Some(part) = parts.try_next().await? {
        let length = part.length();
        let (writing, file) = (target.clone(), open.file.clone());
        env.blocking(move || write(&writing, &file, &part)).await?;
        moved.add(length);
    }
    drop(held);
    let (finishing, size) = (target.clone(), entry.size);
    let finish = move || {
        // Zeros at the end were not written.
        let cut = open.file.set_len(size);
        cut.map_err(|e| finishing.refusal(&e))?;
        Ok::<_, Refusal>(finishing.written(open))
    };
    let written = env.blocking(finish).await?;
    name(get, target, written).await
}

/// Zeros become a hole in the local file, too.
fn write(target: &Target, mut file: &File, part: &Part) -> Result<(), Refusal> {
    let zeros = match part {
        Part::Bytes(bytes) if !is_zeros(bytes) => return target.write(file, bytes),
        part => part.length(),
    };
    let skipped = file.seek(SeekFrom::Current(zeros as i64));
    skipped.map(drop).map_err(|e| target.refusal(&e))
}

/// Returns the file to write and the number of bytes that it already has. Its position is after these bytes.
fn begin(target: &Target, content: &v1::Content) -> Result<(Open, u64), Refusal> {
    let left = match target.resumes.load(Ordering::Relaxed) {
        true => target.take_up(),
        false => None,
    };
    let Some(open) = left.filter(|it| !target.has_other_version(&it.file)) else {
        let open = target.create()?;
        target.note_version(&open.file);
        return Ok((open, 0));
    };
    target.note_version(&open.file);
    let mut file = &*open.file;
    let there = equal(target, file, content)?;
    let cut = file.set_len(there);
    cut.and_then(|()| file.seek(SeekFrom::Start(there)))
        .map_err(|e| target.refusal(&e))?;
    Ok((open, there))
}

/// Returns how many bytes at the beginning are correct, in whole extents. Compares each extent by its checksum.
fn equal(target: &Target, file: &File, content: &v1::Content) -> Result<u64, Refusal> {
    let refusal = |e: io::Error| target.refusal(&e);
    let mut left = file.metadata().map_err(refusal)?.len();
    // This is a second handle of the same open file, so both have the same position.
    let contents = Contents::of(&target.path, file.try_clone().map_err(refusal)?)?;
    let mut there = 0;
    let mut bytes = vec![0; limits::EXTENT_BYTES_MAX];
    for extent in &content.extents {
        let length = u64::from(extent.length);
        let continues = length <= left
            && match extent.extent.is_some() {
                true => holds(file, extent, &mut bytes).map_err(refusal)?,
                false => extent.is_hole() && is_hole(&contents, length)?,
            };
        if !continues {
            break;
        }
        (there, left) = (there + length, left - length);
    }
    Ok(there)
}

/// Compares the next bytes of the file with a whole extent.
fn holds(mut file: &File, extent: &v1::ExtentRef, bytes: &mut [u8]) -> io::Result<bool> {
    let Some(part) = bytes.get_mut(..extent.length as usize) else {
        return Ok(false);
    };
    file.read_exact(part)?;
    Ok(extent.skip == 0 && crc32c(part) == extent.content_crc32c())
}

fn is_hole(contents: &Contents, mut left: u64) -> Result<bool, Refusal> {
    while left > 0 {
        let part = contents.next(left, left)?;
        if part.length() == 0 || matches!(&part, Part::Bytes(bytes) if !is_zeros(bytes)) {
            return Ok(false);
        }
        left -= part.length();
    }
    Ok(true)
}
