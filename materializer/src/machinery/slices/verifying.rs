//! Compares the copies of each slice by their digests, regularly and on request (FOLD-D9).
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_wire::v1::slice_answer::Answer;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};
use futures::future::join_all;

use super::{differences, holdings};
use crate::machinery::hub::RoleHub;
use crate::machinery::inventory::is_control_primary;
use crate::machinery::open::view_failed;
use crate::machinery::rest::Rest;
use crate::machinery::streams::{Body, Reply, Stream};
use crate::slices::digest;
use crate::state::{self, slices};
use crate::view::{Keys, ROWS_MAX};

const EVERY: Duration = Duration::from_secs(60);
const REST: Rest = Rest::times(200).at_most(Duration::from_hours(24));

/// Runs until the role ends.
pub(crate) async fn run(hub: Arc<RoleHub>) {
    let mut rest = EVERY;
    loop {
        hub.env.sleep(rest).await;
        let begun = hub.env.now();
        if is_control_primary(&hub)
            && hub.slices.map.load_full().is_some_and(|it| it.copies > 1)
            && let Err(refusal) = compare(&hub).await
        {
            tracing::debug!(%refusal, "comparing the slices was put off");
        }
        rest = EVERY.max(REST.after(hub.env.now() - begun));
    }
}

/// Answers the request of an operator. This may take longer than any deadline, so it runs until the client leaves.
pub(crate) fn begin(hub: &Arc<RoleHub>, stream: Arc<Stream>, reply: Reply) {
    let own = hub.clone();
    hub.env.spawn("verify slices", async move {
        let compared = tokio::select! {
            biased;
            () = stream.left() => return,
            compared = compare(&own) => compared,
        };
        match compared {
            Ok(digests) => {
                let (lsn, answer) = (digests.lsn, Some(Answer::Digests(digests)));
                reply.answer(lsn, 0, Body::Slices(Box::new(v1::SliceAnswer { answer })));
            }
            Err(refusal) => reply.refuse(refusal),
        }
    });
}

/// Also reports each difference at once.
async fn compare(hub: &Arc<RoleHub>) -> Result<v1::SliceDigests, Refusal> {
    let Ok(_one) = hub.slices.comparing.try_lock() else {
        return Err(Refusal::new(
            Code::Busy,
            "cannot compare the slices",
            "another comparison is running",
        ));
    };
    let newest = hub
        .published
        .at_least(hub.end().await?.next_lsn - 1)
        .await?;
    let mut found = v1::SliceDigests {
        lsn: newest.stamp.lsn,
        slices: Vec::new(),
    };
    let _versions = hub.slices.read_for_long(found.lsn);
    let read = move || {
        Ok((
            slices::map(&*newest)?,
            state::replicas(&*newest, CONTROL_SHARD)?,
        ))
    };
    let (Some(map), replicas) = hub.on_store(read).await?.map_err(view_failed)? else {
        return Ok(found);
    };
    // A silent node would delay each slice.
    let mut nodes = Vec::from_iter(
        holdings::of_all(hub)
            .await
            .into_keys()
            .chain([hub.owner.node_id]),
    );
    nodes.sort_unstable();
    for (mut rest, slice) in slices::with_keys(&map) {
        let named = if map.copies == 0 {
            &replicas
        } else {
            &slice.node_ids
        };
        while !rest.is_empty() {
            let (copies, end) = first_part(hub, named, &nodes, rest.clone(), found.lsn).await;
            if copies.differ() {
                differences::report(hub, &format!("slice {}", found.slices.len())).await;
            }
            found.slices.push(copies);
            rest.start = end;
        }
    }
    Ok(found)
}

/// Returns the copies of a range, and its end. The parts of a merged slice may still be on different nodes, and then
/// this returns only the first part.
async fn first_part(
    hub: &Arc<RoleHub>,
    named: &[u64],
    nodes: &[u64],
    mut keys: Keys,
    lsn: u64,
) -> (v1::SliceCopies, Bytes) {
    loop {
        let read = join_all(nodes.iter().map(|id| copy_on(hub, *id, keys.clone(), lsn))).await;
        let (whole, partial): (Vec<_>, Vec<_>) = read
            .into_iter()
            .flatten()
            .partition(|(_, end)| *end == keys.end);
        let copies = Vec::from_iter(whole.into_iter().map(|(copy, _)| copy));
        let missing_node_ids = missing(named, nodes, &copies);
        match partial.into_iter().map(|(_, end)| end).max() {
            Some(end) if end > keys.start && copies.len() < named.len() => keys.end = end,
            _ => {
                return (
                    v1::SliceCopies {
                        copies,
                        missing_node_ids,
                    },
                    keys.end,
                );
            }
        }
    }
}

/// Returns the named nodes without a digest. During a move, the copies of the former holders count for running ones.
fn missing(named: &[u64], running: &[u64], copies: &[v1::SliceCopy]) -> Vec<u64> {
    let are_enough = copies.len() >= named.len();
    let lacking = named
        .iter()
        .copied()
        .filter(|id| copies.iter().all(|it| it.node_id != *id));
    lacking
        .filter(|id| !are_enough || !running.contains(id))
        .collect()
}

/// Returns the digest up to the first key that the node lacks, and that key. `None` if the node does not answer.
async fn copy_on(
    hub: &Arc<RoleHub>,
    node_id: u64,
    mut rest: Keys,
    lsn: u64,
) -> Option<(v1::SliceCopy, Bytes)> {
    let mut total = v1::EntriesDigest::default();
    while !rest.is_empty() {
        let request = v1::RowsRequest {
            keys: Some(slices::to_wire(&rest)),
            lsn,
            rows_max: ROWS_MAX,
            only_digest: true,
            ..v1::RowsRequest::default()
        };
        // A failed request is repeated once, because giving up wastes all earlier pages.
        let page = match holdings::page_of(hub, node_id, request.clone()).await {
            Ok(page) => page,
            Err(_) => holdings::page_of(hub, node_id, request).await.ok()?,
        };
        let Some(page) = page else { break };
        digest::add_page(&mut total, &page);
        rest.start = page.end;
    }
    let digest = Some(total);
    Some((v1::SliceCopy { node_id, digest }, rest.start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_leaves_no_copy_missing() {
        let copies = [1, 2].map(|node_id| v1::SliceCopy {
            node_id,
            digest: None,
        });
        assert_eq!(missing(&[2, 3], &[1, 2, 3], &copies), [0u64; 0]);
        assert_eq!(missing(&[2, 3], &[1, 2], &copies), [3]);
        assert_eq!(missing(&[1, 2, 3], &[1, 2, 3], &copies), [3]);
    }
}
