//! Changes two files at random, and makes the same changes to two vectors of bytes (FOLD-W6, FOLD-W7, FOLD-W8).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use bytes::Bytes;
use dfs_fs::{
    Address, AppendOptions, CopiedRange, Fs, Part, When, WriteOptions, Writes, source_of,
};
use dfs_sim::quiet_with;
use dfs_wire::crc32c::crc32c;

const SEEDS: [u64; 2] = [1, 2];
const STEPS: usize = 80;
/// Changes begin below this offset. It is several times as much as fits into an entry.
const REACH: usize = 60_000;

struct Files {
    fs: Fs,
    wanted: [Vec<u8>; 2],
}

fn at(file: usize) -> Address {
    Address::new(format!("{file}")).unwrap()
}

fn overwrite(file: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    if !bytes.is_empty() {
        file.resize(file.len().max(offset + bytes.len()), 0);
        file[offset..offset + bytes.len()].copy_from_slice(bytes);
    }
}

impl Files {
    fn below(&self, bound: usize) -> usize {
        (self.fs.env().random_u64() % bound as u64) as usize
    }

    /// Most lengths fit into an entry many times, and some do not fit at all.
    fn length(&self) -> usize {
        1 + self.below([20, 20, 3_000, 30_000][self.below(4)])
    }

    fn bytes(&self) -> Bytes {
        let first = self.below(251);
        let all = first..first + self.length();
        all.map(|at| (at % 251 + 1) as u8).collect()
    }

    /// Some writes have more ranges than one record takes.
    async fn write(&mut self, file: usize) {
        let (mut writes, mut wanted) = (Writes::default(), self.wanted[file].clone());
        let (mut offset, count) = (self.below(REACH), [0, 1, 1, 1, 2, 3, 3, 70][self.below(8)]);
        for _ in 0..count {
            let mut bytes = self.bytes();
            bytes.truncate(2 * REACH / count / count);
            let length = bytes.len();
            let part = if self.below(5) == 0 {
                let zeros = length.min(wanted.len().saturating_sub(offset));
                overwrite(&mut wanted, offset, &vec![0; zeros]);
                Part::Hole(length as u64)
            } else {
                overwrite(&mut wanted, offset, &bytes);
                Part::Bytes(bytes)
            };
            writes.ranges.push((offset as u64, part));
            offset += length + self.below(3) * self.below(100);
        }
        if self.below(4) == 0 {
            writes.appended = self.bytes();
            wanted.extend_from_slice(&writes.appended);
        }
        if self.below(8) == 0 {
            writes.min_size = self.below(REACH) as u64;
            wanted.resize(wanted.len().max(writes.min_size as usize), 0);
        }
        let written = self.fs.write_ranges(&at(file), writes).await.unwrap();
        assert_eq!(written.size, wanted.len() as u64);
        self.wanted[file] = wanted;
    }

    async fn copy_range(&mut self, to: usize) {
        let from = self.below(2);
        let size = self.wanted[from].len();
        let (start, offset, length) = (self.below(size + 1), self.below(REACH), self.length());
        let range = CopiedRange {
            from_offset: start as u64,
            to_offset: offset as u64,
            length: length as u64,
        };
        let copied = self.fs.copy_range(&at(from), &at(to), range).await;
        let (copied, most) = (copied.unwrap().bytes as usize, length.min(size - start));
        assert!((most.min(1)..=most).contains(&copied), "{copied} of {most}");
        let bytes = self.wanted[from][start..start + copied].to_vec();
        overwrite(&mut self.wanted[to], offset, &bytes);
    }

    async fn change(&mut self, file: usize) {
        let (fs, path) = (self.fs.clone(), at(file));
        match self.below(16) {
            0 | 1 => {
                let size = self.length() * (1 + self.below(3));
                fs.truncate(&path, size as u64).await.unwrap();
                self.wanted[file].resize(size, 0);
            }
            2 => {
                let bytes = self.bytes();
                self.wanted[file].extend_from_slice(&bytes);
                let more = fs.append(&path, source_of(bytes), AppendOptions::default());
                more.await.unwrap();
            }
            3 => {
                let from = at(1 - file);
                fs.copy(&from, When::Head, &path, false).await.unwrap();
                self.wanted[file] = self.wanted[1 - file].clone();
            }
            4 => {
                fs.settle(&path).await.unwrap();
            }
            5..=7 => self.copy_range(file).await,
            _ => self.write(file).await,
        }
    }

    /// Compares a range, and the checksum if the entry has one.
    async fn check_range(&self, file: usize) {
        let wanted = &self.wanted[file];
        let version = self.fs.open_version(&at(file), When::Head).await.unwrap();
        assert_eq!(version.entry().size, wanted.len() as u64);
        assert!([0, crc32c(wanted)].contains(&version.entry().crc32c));
        let start = self.below(wanted.len() + 1);
        let end = start + self.length();
        let read = version.read(start as u64..end as u64).await.unwrap();
        assert!(read[..] == wanted[start..end.min(wanted.len())], "{start}");
    }
}

#[test]
fn files_have_the_bytes_of_vectors_that_get_the_same_changes() {
    for seed in SEEDS {
        quiet_with(seed, |processes, [fs, reader, _]| async move {
            processes.until_newest_format().await;
            for file in 0..2 {
                let (path, empty) = (at(file), source_of(""));
                let made = fs.write(&path, empty, WriteOptions::default());
                made.await.unwrap();
            }
            let wanted = [Vec::new(), Vec::new()];
            let (mut files, mut past) = (Files { fs, wanted }, Vec::new());
            for step in 1..=STEPS {
                let file = files.below(2);
                files.change(file).await;
                files.check_range(file).await;
                if step % 10 == 0 {
                    let lsn = reader.stat(&at(file), When::Head).await.unwrap().lsn;
                    past.push((file, When::Lsn(lsn), files.wanted[file].clone()));
                }
            }
            for (file, when, wanted) in past {
                let reading = reader.read(&at(file), when, None).await.unwrap();
                let read = reading.collect().await.unwrap();
                assert!(read == wanted, "seed {seed}, {when:?}");
                let sum = reader.checksum(&at(file), when).await.unwrap();
                assert_eq!(sum.crc32c, crc32c(&wanted), "seed {seed}, {when:?}");
            }
        });
    }
}
