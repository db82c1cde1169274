//! Makes durable appends of one record to the shared log. An append is done when its LSN is known.
use crate::drive::Operation;
use anyhow::Result;
use async_trait::async_trait;
use bytes::Bytes;
use dfs_log::{Appender, Draft, SharedLog};
use dfs_wire::limits::FRAME_RECORDS_MAX;
use dfs_wire::{Tag, v1};
use prost::Message;
use std::sync::Arc;

/// A tag that no materializer requests, because shard ids are small.
const TAG: Tag = Tag::shard((1 << 62) - 1);

/// The size of a record.
const RECORD_BYTES: usize = 1024;
/// A single append at a time, as many as on a busy server, and enough to make the CPU the limit.
pub const IN_FLIGHT: [u64; 3] = [1, 64, 256];

/// The bytes for the number and the length of the only field.
const FIELD_BYTES: usize = 3;

/// Frames are compressed, so the contents of records decide how many bytes are sent and written.
#[derive(Clone, Copy, Debug)]
pub enum Contents {
    /// A frame shrinks to less than one record. This measures the cost of ordering and of syncs.
    Equal,
    /// No frame has a record twice. They are random hexadecimal digits, which shrink to half at best.
    Different,
}

/// Appends records through one lane.
pub struct Appends {
    appender: Appender,
    records: Vec<Bytes>,
}

impl Appends {
    /// The records have about 1 KiB and contain no mutation. A materializer that follows everything folds them, and
    /// nothing changes.
    pub async fn open(
        log: &dyn SharedLog,
        owner: v1::Owner,
        contents: Contents,
        mut random: impl FnMut() -> u64,
    ) -> Result<Arc<Appends>> {
        let count = match contents {
            Contents::Equal => 1,
            Contents::Different => 2 * FRAME_RECORDS_MAX,
        };
        let records = (0..count).map(|_| record(&mut random)).collect();
        let appender = log.appender(owner).await?;
        Ok(Arc::new(Appends { appender, records }))
    }
}

fn record(random: impl FnMut() -> u64) -> Bytes {
    let words = std::iter::repeat_with(random).take(RECORD_BYTES.div_ceil(16));
    let mut actor: String = words.map(|word| format!("{word:016x}")).collect();
    actor.truncate(RECORD_BYTES - FIELD_BYTES);
    let record = v1::Record {
        actor,
        ..v1::Record::default()
    };
    record.encode_to_vec().into()
}

#[async_trait]
impl Operation for Appends {
    async fn once(&self, _worker: u64, n: u64) -> Result<()> {
        let draft = Draft {
            tags: vec![TAG],
            record: self.records[n as usize % self.records.len()].clone(),
            ..Draft::default()
        };
        self.appender.append(draft).await?.committed().await?;
        Ok(())
    }
}
