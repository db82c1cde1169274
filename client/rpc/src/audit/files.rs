//! The rotating files of the audit stream, such as `refused-000001.jsonl`.
//!
//! Each kind has its own files, so that reads do not push refusals out.
use dfs_env::{Disk, Env, OpenMode};
use dfs_wire::v1::AuditKind;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// A search by time reads up to one whole file before it finds its start.
pub(super) const FILE_BYTES_MAX: u64 = 16 << 20;
/// With this many files of each kind, the whole stream takes at most 384 MiB.
pub(super) const FILES_MAX: u64 = 8;

/// The directory of the stream. It is made when the first event is written.
pub(super) struct Files {
    env: Env,
    dir: PathBuf,
    disk: Option<Arc<dyn Disk>>,
    file_bytes_max: u64,
}

impl Files {
    /// Every line must be shorter than `file_bytes_max`.
    pub(super) fn new(env: Env, dir: PathBuf, file_bytes_max: u64) -> Files {
        Files {
            env,
            dir,
            disk: None,
            file_bytes_max,
        }
    }

    async fn disk(&mut self) -> io::Result<Arc<dyn Disk>> {
        if let Some(disk) = &self.disk {
            return Ok(disk.clone());
        }
        let (env, dir) = (self.env.clone(), self.dir.clone());
        let disk = self.env.blocking(move || env.disk(&dir)).await?;
        self.disk = Some(disk.clone());
        Ok(disk)
    }

    /// Returns `None` if nothing was ever written.
    pub(super) async fn existing(&mut self) -> io::Result<Option<Arc<dyn Disk>>> {
        if self.disk.is_none() && !self.env.is_simulated() {
            let dir = self.dir.clone();
            if !self.env.blocking(move || dir.try_exists()).await? {
                return Ok(None);
            }
        }
        self.disk().await.map(Some)
    }

    /// Writes whole lines durably, and deletes the oldest files if there are too many.
    pub(super) async fn append(&mut self, kind: AuditKind, lines: &[String]) -> io::Result<()> {
        let disk = self.disk().await?;
        // The log needs the rest of the disk to free space again (LOG-U8).
        if disk.space().await?.is_full() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let before = numbers(&*disk, kind).await?;
        let mut number = before.last().copied().unwrap_or(1);
        let mut rest = lines;
        loop {
            let written = self.fill(&*disk, &name(kind, number), rest).await?;
            rest = &rest[written..];
            if rest.is_empty() {
                break;
            }
            number += 1;
        }
        if before.last() == Some(&number) {
            return Ok(());
        }
        for old in numbers(&*disk, kind).await? {
            if old + FILES_MAX <= number {
                disk.remove(&name(kind, old)).await?;
            }
        }
        disk.sync_dir().await
    }

    /// Appends as many lines as fit into a file, and returns their number.
    async fn fill(&self, disk: &dyn Disk, name: &str, lines: &[String]) -> io::Result<usize> {
        let file = disk.open(name, OpenMode::OpenOrCreate).await?;
        let length = file.len().await?;
        let mut text = String::new();
        // A crash or a full disk may have left half a line.
        if length > 0 && !file.read_at(length - 1, 1).await?.ends_with(b"\n") {
            text.push('\n');
        }
        let mut count = 0;
        for line in lines {
            if length + (text.len() + line.len()) as u64 > self.file_bytes_max {
                break;
            }
            text.push_str(line);
            count += 1;
        }
        if count > 0 {
            file.write_and_sync(length, vec![text.into()]).await?;
        }
        Ok(count)
    }
}

fn prefix(kind: AuditKind) -> &'static str {
    match kind {
        AuditKind::Refused => "refused-",
        AuditKind::Read => "reads-",
        AuditKind::Cluster => "cluster-",
    }
}

pub(super) fn name(kind: AuditKind, number: u64) -> String {
    format!("{}{number:06}.jsonl", prefix(kind))
}

fn number_of(kind: AuditKind, file: &str) -> Option<u64> {
    let digits = file.strip_prefix(prefix(kind))?;
    let number: u64 = digits.strip_suffix(".jsonl")?.parse().ok()?;
    (name(kind, number) == file).then_some(number)
}

/// Returns whether the stream writes a file with this name.
pub fn is_own_file(file: &str) -> bool {
    let kinds = [AuditKind::Refused, AuditKind::Read, AuditKind::Cluster];
    kinds.iter().any(|kind| number_of(*kind, file).is_some())
}

/// Returns the numbers of the files, the oldest first.
pub(super) async fn numbers(disk: &dyn Disk, kind: AuditKind) -> io::Result<Vec<u64>> {
    let listed = disk.list().await?;
    let found = listed.iter().filter_map(|file| number_of(kind, &file.name));
    let mut found: Vec<u64> = found.collect();
    found.sort_unstable();
    Ok(found)
}
