//! Sends requests to the other materializers, and remembers which slices and buckets they store.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::v1::slice_answer::Answer;
use dfs_wire::v1::slice_request::Wanted as Asked;
use dfs_wire::{Code, Refusal, v1};
use futures::future::join_all;

use super::serve;
use crate::failure::stopped;
use crate::machinery::hub::RoleHub;
use crate::machinery::open::view_failed;
use crate::state::{self, buckets, slices};
use crate::view::{ALL_BUCKETS, Buckets, KeySet, Share, all_keys};

/// The others are asked this often what they store, so that one which was silent is used again.
const EVERY: Duration = Duration::from_secs(2);
/// A node must stay gone for this time, because a new leader lists a member as gone until its first keep-alive.
const CONFIRMED_AFTER: Duration = Duration::from_millis(200);

pub(crate) fn running(members: &v1::Members) -> impl Iterator<Item = &v1::Member> {
    let all = members.members.iter();
    all.filter(|it| it.is_materializer() && !it.gone && !it.removed)
}

/// Returns the place of a node among equal holders. Slow ones come last. Otherwise each node prefers itself, and then
/// those after it, which spreads the requests.
pub(super) fn preference(hub: &RoleHub, node_id: u64) -> impl Ord + use<> {
    let delay = hub.slices.slow.lock().delay_of(&node_id, hub.env.now());
    // Similar delays count as equal, or one node of a busy cluster would get all requests.
    (
        delay.as_millis().checked_ilog(4),
        node_id.wrapping_sub(hub.owner.node_id),
    )
}

/// Asks one node, which may be this one. Returns `None` if it lacks the rows. An error names the node.
pub(super) async fn page_of(
    hub: &Arc<RoleHub>,
    node_id: u64,
    request: v1::RowsRequest,
) -> Result<Option<v1::RowsPage>, String> {
    let keys = request.keys.clone().unwrap_or_default();
    let answer = match node_id == hub.owner.node_id {
        true => serve::own(hub, request).await,
        false => ask(hub, node_id, Asked::Rows(request)).await,
    };
    match answer {
        Ok(Answer::Page(page)) if keys.first < page.end && page.end <= keys.end => Ok(Some(page)),
        Ok(_) => Ok(None),
        Err(refusal) => Err(format!("node/{node_id}: {}", refusal.get().why)),
    }
}

async fn ask(hub: &RoleHub, node_id: u64, wanted: Asked) -> Result<Answer, Refusal> {
    let members = hub.members();
    let (Some(member), Some(connector)) = (members.get(node_id), &hub.units) else {
        return Err(stopped());
    };
    let lsn = match &wanted {
        Asked::Rows(rows) => rows.lsn,
        Asked::Holding(_) | Asked::Digests(_) => 0,
    };
    let is_scan = matches!(&wanted, Asked::Rows(rows) if rows.only_digest || rows.only_size);
    let request = v1::SliceRequest {
        wanted: Some(wanted),
    };
    let asked = hub
        .slices
        .peers
        .ask(&hub.env, connector, &member.address, request);
    let invalid = || Refusal::new(Code::Invalid, &member.address, "its answer is empty");
    let begun = hub.env.now();
    let answer = tokio::select! {
        biased;
        answer = asked => answer.and_then(|it| it.answer.ok_or_else(invalid)),
        () = until_gone(hub, node_id), if !is_scan => Err(Refusal::new(Code::Unavailable, &member.address, "it does not answer")),
    };
    let held = match &answer {
        Ok(Answer::Page(page)) if !is_scan => {
            let wait = begun..hub.env.now();
            hub.slices.slow.lock().note_answer(&node_id, wait, page);
            return answer;
        }
        Ok(Answer::Page(_) | Answer::Digests(_)) => return answer,
        Ok(Answer::Holding(_)) if is_behind(hub, member) => Share::default(),
        Ok(Answer::Holding(holding)) => Share {
            keys: slices::held_in(holding),
            buckets: buckets::decode(&holding.buckets),
        },
        Err(_) => {
            let mut refused = hub.slices.refused_lsns.lock();
            let newest = refused.entry(node_id).or_default();
            *newest = lsn.max(*newest);
            Share::default()
        }
    };
    hub.slices.heard.lock().insert(node_id, held);
    answer
}

/// The sequencer notices a node that hangs sooner than the stream to that node does.
async fn until_gone(hub: &RoleHub, node_id: u64) {
    let is_gone = |all: &Arc<v1::Members>| all.get(node_id).is_some_and(|it| it.gone);
    let mut members = hub.members.clone();
    while members.wait_for(is_gone).await.is_ok() {
        hub.env.sleep(CONFIRMED_AFTER).await;
        if is_gone(&hub.members()) {
            return;
        }
    }
    std::future::pending().await
}

/// Such a node says what it holds at once, but lets each request for rows wait.
fn is_behind(hub: &RoleHub, member: &v1::Member) -> bool {
    let refused = hub.slices.refused_lsns.lock();
    refused
        .get(&member.node_id)
        .is_some_and(|lsn| member.applied_lsn < *lsn)
}

/// Runs until the role ends. Also keeps the states of buckets that long reads need (FOLD-H3).
pub(crate) async fn keep_in_touch(hub: Arc<RoleHub>) {
    loop {
        hub.env.sleep(EVERY).await;
        let of_others = of_all(&hub)
            .await
            .into_values()
            .flat_map(|it| it.reading_lsns);
        if hub.slices.buckets.map.load().is_some()
            && let Ok(newest) = hub.published.newest()
        {
            let (lsns, now_us) = (
                of_others.chain(hub.slices.reading_lsns()),
                hub.us_at(hub.env.now()),
            );
            let own = hub.clone();
            hub.env
                .blocking(move || own.slices.buckets.past.keep(&newest.part(), lsns, now_us))
                .await;
        }
    }
}

/// Lets all materializers compare their stores with the log.
pub(crate) async fn report_damage(hub: &RoleHub) {
    hub.slices.suspect();
    let suspects_damage = true;
    ask_all(hub, v1::HoldingRequest { suspects_damage }).await;
}

/// Returns what the other materializers store, as far as they answer.
pub(crate) async fn of_all(hub: &RoleHub) -> BTreeMap<u64, v1::Holding> {
    ask_all(hub, v1::HoldingRequest::default()).await
}

async fn ask_all(hub: &RoleHub, request: v1::HoldingRequest) -> BTreeMap<u64, v1::Holding> {
    let mut others: Vec<u64> = running(&hub.members()).map(|it| it.node_id).collect();
    others.retain(|id| *id != hub.owner.node_id);
    let of = |node_id| async move {
        match ask(hub, node_id, Asked::Holding(request)).await {
            Ok(Answer::Holding(holding)) => Some((node_id, holding)),
            _ => None,
        }
    };
    join_all(others.into_iter().map(of))
        .await
        .into_iter()
        .flatten()
        .collect()
}

/// Returns the keys that none of these stores has.
pub(super) fn held_by_none(holdings: &BTreeMap<u64, v1::Holding>) -> KeySet {
    let held: KeySet = holdings.values().flat_map(slices::held_in).collect();
    held.gaps(&all_keys()).collect()
}

/// Returns the rows that a new store takes from a snapshot: its share, and all that no other materializer has.
pub(crate) async fn first_share(hub: &RoleHub) -> Share {
    let (holdings, node_id) = (of_all(hub).await, hub.owner.node_id);
    let held: Buckets = holdings
        .values()
        .flat_map(|it| it.buckets.clone())
        .collect();
    let mut share = Share {
        keys: held_by_none(&holdings),
        buckets: &**ALL_BUCKETS - &held,
    };
    if let Some(newest) = holdings
        .values()
        .flat_map(|it| &it.map)
        .max_by_key(|it| it.lsn)
    {
        share.keys.extend(slices::share(newest, node_id));
    }
    if let Some(newest) = holdings
        .values()
        .flat_map(|it| &it.bucket_map)
        .max_by_key(|it| it.lsn)
    {
        share.buckets.extend(buckets::share(newest, node_id));
    }
    share
}

/// Returns how many nodes a slice or a bucket must have before this node gives it up. A draining node keeps its copy while
/// others are missing, for example because one has failed during the move (FOLD-T7).
pub(super) async fn holders_min(hub: &RoleHub, map: &v1::SliceMap) -> Result<usize, Refusal> {
    if !hub.members().is_draining(hub.owner.node_id) {
        return Ok(1);
    }
    let newest = hub.published.newest()?;
    let settings = hub.on_store(move || state::settings(&*newest)).await?;
    Ok(map.copies_among(settings.map_err(view_failed)?.replicas as usize))
}
