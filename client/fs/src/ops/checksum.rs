//! Computes the checksum of a file from its record, and the checksum of a tree from those of its files.

use dfs_extents::Crc32c;
use dfs_wire::Refusal;
use futures::TryStreamExt;

use crate::address::Address;
use crate::entry::{Entry, Kind, Seen};
use crate::fs::Fs;
use crate::unfinished::is_unfinished;
use crate::when::When;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checksum {
    /// For a file, the CRC-32/ISCSI of its content. For a directory, the checksum of all entries below it in sorted
    /// order, each with its path, kind, size, and checksum or target. Equal trees have equal checksums wherever they
    /// stand. Unfinished files of transfers are ignored, as in a comparison.
    pub crc32c: u32,
    pub size: u64,
    pub files: u64,
}

impl Fs {
    /// Reads the checksums from the records. Reads content only for files that were cut inside an extent, because no
    /// checksum of their whole content is known.
    pub async fn checksum(&self, at: &Address, when: When) -> Result<Seen<Checksum>, Refusal> {
        self.as_one("checksum", Box::pin(self.sum(at, when))).await
    }

    async fn sum(&self, at: &Address, when: When) -> Result<Seen<Checksum>, Refusal> {
        let moment = self.resolve(when).await?;
        let (at, root) = self.follow_links(at, moment.when()).await?;
        let at = &at;
        if root.is_file() {
            let crc32c = self.checksum_of(at, moment.when(), &root).await?;
            let size = root.size;
            return Ok(root.map(|_| Checksum {
                crc32c,
                size,
                files: 1,
            }));
        }
        let mut found: Vec<Vec<u8>> = Vec::new();
        let mut sum = Checksum {
            crc32c: 0,
            size: 0,
            files: 0,
        };
        let mut walk = self.walk_deep(at, moment.when(), usize::MAX);
        while let Some(reached) = walk.try_next().await? {
            let walked = &reached.walked;
            let entry = &walked.entry;
            if entry.is_file() && is_unfinished(&entry.name) {
                continue;
            }
            if entry.kind == Kind::File {
                sum.files += 1;
                sum.size += entry.size;
            }
            let mut line = reached.path().split_off(at.path().len());
            line.push(0);
            line.push(entry.kind as u8);
            line.extend_from_slice(&entry.size.to_be_bytes());
            let crc32c = self.checksum_of(&walked.address, moment.when(), entry);
            line.extend_from_slice(&crc32c.await?.to_be_bytes());
            line.extend_from_slice(&entry.link_target);
            found.push(line);
        }
        found.sort();
        let mut crc = Crc32c::default();
        for line in &found {
            crc.update(&(line.len() as u32).to_be_bytes());
            crc.update(line);
        }
        sum.crc32c = crc.value();
        Ok(root.map(|_| sum))
    }

    async fn checksum_of(&self, at: &Address, when: When, entry: &Entry) -> Result<u32, Refusal> {
        // The checksum is also 0 if the user may not read the file. Then the read is refused.
        if entry.has_checksum() || !entry.is_file() {
            return Ok(entry.crc32c);
        }
        let mut bytes = self.read(at, when, None).await?.bytes;
        let mut crc = Crc32c::default();
        while let Some(part) = bytes.try_next().await? {
            crc.update(&part);
        }
        Ok(crc.value())
    }
}
