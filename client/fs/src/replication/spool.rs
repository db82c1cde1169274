//! A queue of records, which can also be found by their keys. It keeps the newest ones in memory, and the others in temporary
//! files. These have no names, so nothing is left of them after a crash.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use dfs_env::Env;
use dfs_wire::{Code, Refusal};

use super::StreamOptions;

/// Each record begins with its key, the offset of the record before it in its chain, and its length.
const HEADER_BYTES: usize = 24;
/// Keys with the same remainder form a chain. This limits the memory for the ends of the chains to about 32 MiB.
const CHAINS: u64 = 1 << 20;

/// A record that was read. Offsets begin with 1, and are never used again.
pub(super) struct Spooled {
    pub(super) at: u64,
    pub(super) next_at: u64,
    pub(super) bytes: Vec<u8>,
    chained_at: u64,
}

/// Whole records, from an offset on.
struct Part {
    at: u64,
    file: File,
}

pub(super) struct Spool {
    env: Env,
    dir: PathBuf,
    memory_bytes: usize,
    parts: Arc<Vec<Arc<Part>>>,
    /// The records after the last part, and their offset.
    tail: Vec<u8>,
    tail_at: u64,
    first_at: u64,
    /// The newest record of each chain.
    chains: BTreeMap<u64, u64>,
}

impl Spool {
    pub(super) fn new(env: Env, options: &StreamOptions) -> Spool {
        Spool {
            env,
            dir: options.dir.clone(),
            memory_bytes: options.memory_bytes,
            parts: Arc::default(),
            tail: Vec::new(),
            tail_at: 1,
            first_at: 1,
            chains: BTreeMap::new(),
        }
    }

    /// Returns the offset of the first record that was not dropped.
    pub(super) fn first_at(&self) -> u64 {
        self.first_at
    }

    /// Returns the offset that the next record gets.
    pub(super) fn end(&self) -> u64 {
        self.tail_at + self.tail.len() as u64
    }

    /// `former` is the result of [`Spool::newest`] for this key. After a refusal, the spool cannot be used.
    pub(super) async fn push(
        &mut self,
        key: u64,
        former: Option<&Spooled>,
        bytes: &[u8],
    ) -> Result<(), Refusal> {
        let last_at = self.chains.insert(key % CHAINS, self.end()).unwrap_or(0);
        // So a key with many records does not make its chain long.
        let former = former.filter(|it| it.at == last_at);
        self.tail.put_u64(key);
        self.tail
            .put_u64(former.map_or(last_at, |it| it.chained_at));
        self.tail.put_u64(bytes.len() as u64);
        self.tail.extend_from_slice(bytes);
        if self.tail.len() < self.memory_bytes {
            return Ok(());
        }
        let (at, end, dir) = (self.tail_at, self.end(), self.dir.clone());
        let tail = std::mem::take(&mut self.tail);
        let writing = self.env.blocking(move || -> io::Result<File> {
            std::fs::create_dir_all(&dir)?;
            let mut file = tempfile::tempfile_in(&dir)?;
            file.write_all(&tail)?;
            Ok(file)
        });
        let file = writing.await.map_err(|error| self.failed(&error))?;
        Arc::make_mut(&mut self.parts).push(Arc::new(Part { at, file }));
        self.tail_at = end;
        Ok(())
    }

    /// Drops all records before this offset.
    pub(super) fn drop_before(&mut self, at: u64) {
        self.first_at = at;
        let parts = self.parts.partition_point(|part| part.at <= at);
        let dropped = if at >= self.tail_at {
            parts
        } else {
            parts.saturating_sub(1)
        };
        if dropped > 0 {
            Arc::make_mut(&mut self.parts).drain(..dropped);
        }
        let unused = at.saturating_sub(self.tail_at) as usize;
        if unused > self.tail.len() / 2 {
            (self.tail, self.tail_at) = (self.tail[unused..].to_vec(), at);
        }
        if at == self.end() {
            self.chains.clear();
        }
    }

    /// Returns the record at an offset, unless it was dropped.
    pub(super) async fn read(&self, at: u64) -> Result<Option<Spooled>, Refusal> {
        self.find(at, None).await
    }

    /// Returns the last record with this key, unless it was dropped.
    pub(super) async fn newest(&self, key: u64) -> Result<Option<Spooled>, Refusal> {
        let last_at = self.chains.get(&(key % CHAINS)).copied();
        self.find(last_at.unwrap_or(0), Some(key)).await
    }

    async fn find(&self, mut at: u64, key: Option<u64>) -> Result<Option<Spooled>, Refusal> {
        let first_at = self.first_at;
        let in_tail = search(&mut at, self.tail_at.max(first_at), key, |at, bytes| {
            let from = (at - self.tail_at) as usize;
            bytes.copy_from_slice(&self.tail[from..from + bytes.len()]);
            Ok(())
        });
        let in_tail = in_tail.map_err(|error| self.failed(&error))?;
        if in_tail.is_some() || at < first_at {
            return Ok(in_tail);
        }
        let parts = self.parts.clone();
        let searching = self.env.blocking(move || {
            search(&mut at, first_at, key, |at, bytes| {
                let part = &parts[parts.partition_point(|part| part.at <= at) - 1];
                part.file.read_exact_at(bytes, at - part.at)
            })
        });
        searching.await.map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &io::Error) -> Refusal {
        let what = format!("cannot keep the waiting changes in {}", self.dir.display());
        let refusal = Refusal::new(Code::NoSpace, what, error.to_string());
        refusal.advice("Check this directory, and the free space of its disk")
    }
}

/// Follows a chain from `at` down to `first_at`. Without a key, the first record fits.
fn search(
    at: &mut u64,
    first_at: u64,
    key: Option<u64>,
    read: impl Fn(u64, &mut [u8]) -> io::Result<()>,
) -> io::Result<Option<Spooled>> {
    while *at >= first_at {
        let mut header = [0; HEADER_BYTES];
        read(*at, &mut header[..])?;
        let mut fields = &header[..];
        let (own_key, chained_at, length) = (fields.get_u64(), fields.get_u64(), fields.get_u64());
        if key.is_none_or(|key| key == own_key) {
            let (begin, mut bytes) = (*at + HEADER_BYTES as u64, vec![0; length as usize]);
            read(begin, &mut bytes[..])?;
            return Ok(Some(Spooled {
                at: *at,
                next_at: begin + length,
                bytes,
                chained_at,
            }));
        }
        *at = chained_at;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn records_are_found_in_memory_and_in_files_until_they_are_dropped() {
        let options = StreamOptions {
            memory_bytes: 100,
            ..StreamOptions::default()
        };
        let (env, mut offsets) = (Env::real(), Vec::new());
        let mut spool = Spool::new(env, &options);
        // The first key has one record. All keys share a chain.
        let key_of = |number: u8| CHAINS * u64::from(number.min(1) + number / 3 % 2);
        for number in 0..30 {
            let former = spool.newest(key_of(number)).await.unwrap();
            offsets.push(spool.end());
            spool
                .push(key_of(number), former.as_ref(), &[number])
                .await
                .unwrap();
            assert!(spool.tail.len() < 100);
        }
        for (key, number) in [(0, 0), (CHAINS, 26), (2 * CHAINS, 29)] {
            assert_eq!(spool.newest(key).await.unwrap().unwrap().bytes, [number]);
        }
        for (number, at) in (0u8..).zip(offsets) {
            let record = spool.read(at).await.unwrap().unwrap();
            assert_eq!(record.bytes, [number]);
            spool.drop_before(record.next_at);
            assert!(spool.newest(0).await.unwrap().is_none());
        }
        assert!(spool.parts.is_empty() && spool.tail.is_empty() && spool.chains.is_empty());
    }
}
