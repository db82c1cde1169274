//! Lets the log of a closed mirror continue after its state, so that it becomes an ordinary cluster (FOLD-Y6).
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use dfs_materializer::replay::{ExtentSource, Replay, State};
use dfs_materializer::restore::{InPlace, Restore};
use dfs_wire::{Code, Refusal, v1};

use crate::hub::{Hub, Job, Mirrored, RETRY_EVERY, changed};

/// This failure starts a check of the whole state. The first one does not, because the check takes long for a large tree.
const CHECK_AT_FAILURE: u64 = 2;

/// `replay` has folded the whole journal, which ends before `end_lsn`. So every materializer would promote the same
/// state. The role ends when this has succeeded.
///
/// MIRROR-M8: after damage or two failures, another materializer tries. This one keeps its state, because the cause may be common to
/// all, and they then take turns without loading the state again.
pub(crate) async fn run(
    hub: &Hub,
    replay: Replay,
    mirrored: Mirrored,
    end_lsn: u64,
) -> Result<(), Refusal> {
    let lineage = mirrored.lineage.until(mirrored.lsn());
    let preparing = move || restore_of(replay, lineage, end_lsn);
    let restore = hub.env.blocking(preparing).await?;
    let mut failures = 0;
    while hub.mirror().is_closed {
        if hub.is_copier() {
            let access = hub.gate.as_ref().map(|gate| gate.access().table().clone());
            let in_place = InPlace {
                groups: mirrored.placement.groups.clone(),
                access: access.unwrap_or_default(),
            };
            let connector = hub.connector.clone();
            let promoted = restore
                .clone()
                .promote_journal(&hub.env, connector, in_place, end_lsn)
                .await;
            failures += u64::from(promoted.is_err());
            let trouble = match promoted.err() {
                Some(refusal) if refusal.code() == Code::Corrupt => {
                    Some(hub.drop_state_after(refusal))
                }
                Some(refusal) if failures == CHECK_AT_FAILURE => {
                    Some(check(hub, restore.state.clone()).await.unwrap_or(refusal))
                }
                trouble => trouble,
            };
            hub.note(Job::Promotion, trouble.as_ref());
            if let Some(refusal) = &trouble
                && (failures >= CHECK_AT_FAILURE || refusal.code() == Code::Corrupt)
            {
                hub.step_down(refusal);
            }
        }
        hub.env.sleep(RETRY_EVERY).await;
        // A person may have opened the mirror and closed it again.
        let history = hub.log.history().await?;
        if history.mirror.is_some() && history.next_lsn != end_lsn {
            break;
        }
    }
    Err(changed("its promotion was interrupted"))
}

/// FOLD-X4c: a damaged store can stop a promotion before its snapshot, with any code. Gives such a state up, and returns why.
async fn check(hub: &Hub, state: State) -> Option<Refusal> {
    let checking = move || state.snapshot_parts().find_map(Result::err);
    Some(hub.drop_state_after(hub.env.blocking(checking).await?))
}

/// LOG-M3: the end of the log must rise. If the journal is longer than the log of the source, void records fill the gap.
/// They are a part of the lineage of their own, because the source has other records there.
fn restore_of(
    mut replay: Replay,
    mut lineage: v1::LogLineage,
    end_lsn: u64,
) -> Result<Restore, Refusal> {
    let stamp = replay.stamp();
    if stamp.lsn < end_lsn {
        let part = v1::LineagePart {
            from_lsn: stamp.lsn + 1,
            log_time_us: stamp.log_time_us + 1,
            cluster_id: Bytes::copy_from_slice(lineage.cluster_id()),
        };
        replay.skip_to(end_lsn, part.log_time_us)?;
        lineage.parts.push(part);
    }
    Ok(Restore {
        state: replay.state()?,
        lineage,
        source: Arc::new(Nothing),
        gives_up_extents: false,
        progress: Arc::default(),
    })
}

/// A promotion copies no extent.
struct Nothing;

#[async_trait]
impl ExtentSource for Nothing {
    async fn load(&self, _: &v1::ExtentRef) -> Result<Bytes, Refusal> {
        let why = "a promotion has no source";
        Err(Refusal::new(Code::NotFound, "an extent", why))
    }
}
