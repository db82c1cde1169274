//! Reads the final state through one materializer: directories, lines, large files, registers.
use crate::judge::Found;
use crate::load::{ROOMS, ROOT, large};
use anyhow::{Context, Result};
use bytes::Bytes;
use dfs_fs::{Address, Entry, Fs, Seen, When};
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeMap;

/// An hour of load leaves more than 70,000 files.
const READS_IN_FLIGHT: usize = 64;

/// Reads everything at one LSN.
pub(crate) async fn read_back(fs: &Fs, lsn: u64) -> Result<Found> {
    let when = When::Lsn(lsn);
    let [directories, lines, larges, registers] = ROOMS;
    let mut found = Found::default();
    for entry in list(fs, directories, when).await? {
        found.directories.insert(name(&entry), entry.value.lsn);
    }
    let lines_of = |_: &Entry, bytes: Bytes| {
        let text = String::from_utf8_lossy(&bytes);
        text.lines().map(str::to_string).collect()
    };
    found.lines = files(fs, lines, when, lines_of).await?;
    let is_whole = |entry: &Entry, bytes| (entry.lsn, bytes == large(&name(entry)));
    found.large = files(fs, larges, when, is_whole).await?;
    let value = |entry: &Entry, bytes: Bytes| (String::from_utf8_lossy(&bytes).into(), entry.lsn);
    found.registers = files(fs, registers, when, value).await?;
    Ok(found)
}

/// Reads all files of a directory, and returns by their names what `keep` makes of them.
async fn files<T>(
    fs: &Fs,
    room: &str,
    when: When,
    keep: fn(&Entry, Bytes) -> T,
) -> Result<BTreeMap<String, T>> {
    let read = |entry: Seen<Entry>| async move {
        let bytes = bytes(fs, room, &entry, when).await?;
        Ok((name(&entry), keep(&entry, bytes)))
    };
    let reads = stream::iter(list(fs, room, when).await?).map(read);
    reads.buffered(READS_IN_FLIGHT).try_collect().await
}

async fn list(fs: &Fs, room: &str, when: When) -> Result<Vec<Seen<Entry>>> {
    let at = Address::new(format!("{ROOT}/{room}"))?;
    let listed = fs.list_all(&at, when).try_collect().await;
    listed.with_context(|| format!("cannot list {at}"))
}

async fn bytes(fs: &Fs, room: &str, entry: &Entry, when: When) -> Result<Bytes> {
    let at = Address::new(format!("{ROOT}/{room}"))?.join(&entry.name)?;
    let read = async { fs.read(&at, when, None).await?.collect().await };
    read.await.with_context(|| format!("cannot read {at}"))
}

fn name(entry: &Entry) -> String {
    String::from_utf8_lossy(&entry.name).into_owned()
}
