//! Reads one page of the audit stream from its files.
use super::event;
use super::files::{name, numbers};
use dfs_env::{Disk, OpenMode};
use dfs_wire::v1::{AuditCursor, AuditKind, AuditPage, AuditRequest};
use std::io;

/// A page is made from this many bytes. Parsing them takes a few milliseconds.
const PAGE_BYTES: usize = 256 << 10;
/// More than the longest line, even if JSON has escaped every byte of it.
const LINE_BYTES_MAX: usize = 64 << 10;

/// Returns the next events up to `until_us`.
pub(super) async fn read(
    disk: &dyn Disk,
    request: &AuditRequest,
    until_us: u64,
) -> io::Result<AuditPage> {
    let kind = request.kind();
    let files = numbers(disk, kind).await?;
    let from = match &request.from {
        Some(from) => *from,
        None => AuditCursor {
            file: first_file(disk, request, &files).await?,
            ..AuditCursor::default()
        },
    };
    // The file may have been deleted since the last page.
    let Some(place) = files.iter().position(|file| *file >= from.file) else {
        return Ok(AuditPage::default());
    };
    let file = files[place];
    let offset = if file == from.file { from.offset } else { 0 };
    let mut page = AuditPage::default();
    if place == 0 && file > 1 && offset == 0 {
        let first_us = first_time(disk, kind, file).await?;
        page.kept_since_us = first_us.filter(|us| *us >= request.since_us).unwrap_or(0);
    }
    let opened = disk.open(&name(kind, file), OpenMode::Existing).await?;
    let offset = offset.min(opened.len().await?);
    let bytes = opened.read_at(offset, PAGE_BYTES).await?;
    let is_at_end = bytes.len() < PAGE_BYTES;
    let whole = match bytes.iter().rposition(|byte| *byte == b'\n') {
        Some(last) if !is_at_end => &bytes[..=last],
        _ => &bytes[..],
    };
    let is_complete = select(whole, request, until_us, &mut page);
    let cursor = |file, offset| AuditCursor {
        file,
        offset,
        until_us,
    };
    page.next = match (is_complete, is_at_end) {
        (true, _) => None,
        (false, true) => files.get(place + 1).map(|next| cursor(*next, 0)),
        (false, false) => Some(cursor(file, offset + whole.len() as u64)),
    };
    Ok(page)
}

/// Adds the requested events of these lines to the page. Returns true if it has found a line after `until_us`.
fn select(lines: &[u8], request: &AuditRequest, until_us: u64, page: &mut AuditPage) -> bool {
    let lines = lines.split(|byte| *byte == b'\n');
    for line in lines.filter(|line| !line.is_empty()) {
        let Some(event::Line { event, dropped }) = event::parse(line) else {
            page.lost += 1;
            continue;
        };
        if event.time_us < request.since_us {
            continue;
        }
        // Dropped events are older than the line that counts them, so they count also if this line is too late.
        page.lost += dropped;
        if event.time_us > until_us {
            return true;
        }
        if dropped == 0 && request.user.as_ref().is_none_or(|user| *user == event.user) {
            page.events.push(event);
        }
    }
    false
}

/// Returns the newest file that begins before the requested time; 0 if there is none.
async fn first_file(disk: &dyn Disk, request: &AuditRequest, files: &[u64]) -> io::Result<u64> {
    for file in files.iter().rev() {
        let first_us = first_time(disk, request.kind(), *file).await?;
        if first_us.is_some_and(|us| us < request.since_us) {
            return Ok(*file);
        }
    }
    Ok(0)
}

async fn first_time(disk: &dyn Disk, kind: AuditKind, file: u64) -> io::Result<Option<u64>> {
    let opened = disk.open(&name(kind, file), OpenMode::Existing).await?;
    let bytes = opened.read_at(0, LINE_BYTES_MAX).await?;
    let first = bytes.split(|byte| *byte == b'\n').find_map(event::parse);
    Ok(first.map(|line| line.event.time_us))
}
