//! Fetches single records from the log, for reads that the rows alone cannot answer.
use dfs_log::{Event, Follow};
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

use super::hub::RoleHub;

pub(super) async fn record_at(hub: &RoleHub, lsn: u64) -> Result<v1::Record, Refusal> {
    let damaged =
        |why: String| Refusal::new(Code::Corrupt, format!("the record at LSN {lsn}"), why);
    let mut follower = hub.log.follow(lsn, Follow::default()).await?;
    loop {
        for event in follower.next().await?.events {
            let Event::Frame(at) = event else { continue };
            let records = at.frame.records().map_err(|e| damaged(e.to_string()))?;
            let record = records.into_iter().nth((lsn - at.first_lsn) as usize);
            let record =
                record.ok_or_else(|| damaged("its frame does not contain it".to_owned()))?;
            return v1::Record::decode(record).map_err(|e| damaged(e.to_string()));
        }
    }
}
