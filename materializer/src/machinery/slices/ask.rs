//! Asks the materializers that store a slice for its rows (FOLD-D3).
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use dfs_wire::v1::slice_answer::Answer;
use dfs_wire::v1::slice_request::Wanted as Asked;
use dfs_wire::{Code, Refusal, v1};
use futures::future::{join_all, try_join_all};

use super::serve;
use crate::failure::stopped;
use crate::machinery::hub::RoleHub;
use crate::slices::agree;
use crate::state::slices;
use crate::view::{KeySet, ViewError, Wanted, all_keys};

/// The others are asked this often what they store, so that one which was silent is used again.
const EVERY: Duration = Duration::from_secs(2);
/// Long work repeats a request for this time, in which a holder can restart, so that it does not begin again.
const PATIENCE: Duration = Duration::from_secs(10);
const AGAIN: Duration = Duration::from_millis(250);

/// Says how likely a node is to answer with rows. The most likely one comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Chance {
    OwnStore,
    Holds,
    /// The map names it, but it lacked the rows or was silent when it was last asked.
    Named,
    Unlikely,
}

pub(crate) fn running(members: &v1::Members) -> impl Iterator<Item = &v1::Member> {
    let all = members.members.iter();
    all.filter(|it| it.is_materializer() && !it.gone && !it.removed)
}

/// Returns all running materializers with the most likely holder of a key first.
fn candidates(hub: &RoleHub, key: &Bytes) -> Vec<(Chance, u64)> {
    let (map, own) = (
        hub.slices.map.load_full().unwrap_or_default(),
        hub.owner.node_id,
    );
    let place = map.slices.partition_point(|it| it.first_key <= key);
    let named = map.slices[..place]
        .last()
        .map_or(&[][..], |it| &it.node_ids);
    let (members, heard) = (hub.members(), hub.slices.heard.lock());
    let chance = |id: u64| match (heard.get(&id), named.is_empty() || named.contains(&id)) {
        (Some(held), _) if held.contains(key) => Chance::Holds,
        (None, true) => Chance::Holds,
        (Some(_), true) => Chance::Named,
        (_, false) => Chance::Unlikely,
    };
    let others = running(&members)
        .map(|it| it.node_id)
        .filter(|id| *id != own);
    let mut all: Vec<_> = others.map(|id| (chance(id), id)).collect();
    if hub
        .published
        .newest()
        .is_ok_and(|it| it.part().held.contains(key))
    {
        all.push((Chance::OwnStore, own));
    }
    // Each node prefers those after it, which spreads the requests.
    all.sort_by_key(|(chance, id)| (*chance, id.wrapping_sub(own)));
    all
}

async fn ask(hub: &RoleHub, node_id: u64, wanted: Asked) -> Result<Answer, Refusal> {
    let members = hub.members();
    let member = members.members.iter().find(|it| it.node_id == node_id);
    let (Some(member), Some(connector)) = (member, &hub.units) else {
        return Err(stopped());
    };
    let request = v1::SliceRequest {
        wanted: Some(wanted),
    };
    let asked = hub
        .slices
        .peers
        .ask(&hub.env, connector, &member.address, request);
    let invalid = || Refusal::new(Code::Invalid, &member.address, "its answer is empty");
    let answer = asked.await.and_then(|it| it.answer.ok_or_else(invalid));
    let held = match &answer {
        Ok(Answer::Page(_)) => return answer,
        Ok(Answer::Holding(holding)) => slices::held_in(holding),
        Err(_) => KeySet::new(),
    };
    hub.slices.heard.lock().insert(node_id, held);
    answer
}

/// Asks the nodes one after the other. Returns the first page, and the node that had it.
async fn first_page(
    hub: &Arc<RoleHub>,
    nodes: impl Iterator<Item = (Chance, u64)>,
    request: &v1::RowsRequest,
) -> Result<(u64, v1::RowsPage), ViewError> {
    let (keys, mut failed) = (request.keys.clone().unwrap_or_default(), None);
    for (chance, node_id) in nodes {
        let answer = match chance {
            Chance::OwnStore => serve::own(hub, request.clone()).await,
            _ => ask(hub, node_id, Asked::Rows(request.clone())).await,
        };
        match answer {
            Ok(Answer::Page(page)) if keys.first < page.end && page.end <= keys.end => {
                return Ok((node_id, page));
            }
            Ok(_) => {}
            Err(refusal) => {
                failed.get_or_insert_with(|| format!("node/{node_id}: {}", refusal.get().why));
            }
        }
    }
    let why = failed.unwrap_or_else(|| "no running materializer stores them".to_owned());
    Err(ViewError::SliceAway(why))
}

pub(crate) async fn page(
    hub: &Arc<RoleHub>,
    request: &v1::RowsRequest,
) -> Result<v1::RowsPage, ViewError> {
    let nodes = candidates(hub, &request.keys.clone().unwrap_or_default().first);
    Ok(first_page(hub, nodes.into_iter(), request).await?.1)
}

/// Asks for all pages at once. The requests for one node share their messages.
pub(crate) async fn pages(
    hub: &Arc<RoleHub>,
    all: &[Wanted],
) -> Result<Vec<v1::RowsPage>, ViewError> {
    let requests: Vec<_> = all.iter().map(Wanted::request).collect();
    try_join_all(requests.iter().map(|request| page(hub, request))).await
}

/// Returns confirmed pages up to the first range that fails. A plan certainly needs only the first one.
pub(crate) async fn all_confirmed(
    hub: &Arc<RoleHub>,
    all: &[Wanted],
) -> Result<Vec<v1::RowsPage>, ViewError> {
    let mut pages = join_all(all.iter().map(|wanted| confirmed(hub, wanted)))
        .await
        .into_iter();
    let first = pages.next().transpose()?;
    Ok(first
        .into_iter()
        .chain(pages.map_while(Result::ok))
        .collect())
}

/// FOLD-D8: returns rows for a record or for the own store. If a second node has them, both must be equal.
pub(super) async fn confirmed(
    hub: &Arc<RoleHub>,
    wanted: &Wanted,
) -> Result<v1::RowsPage, ViewError> {
    let (request, mut nodes) = (
        wanted.request(),
        candidates(hub, &wanted.keys.start).into_iter(),
    );
    let (one, page) = first_page(hub, &mut nodes, &request).await?;
    // Each new file would pay for a second request.
    if page.rows.is_empty() && wanted.keys == slices::only(&wanted.keys.start) {
        return Ok(page);
    }
    let holders: Vec<_> = nodes
        .filter(|(chance, _)| *chance == Chance::Holds)
        .collect();
    let Ok((other, second)) = first_page(hub, holders.into_iter(), &request).await else {
        return Ok(page);
    };
    if let Some(page) = agree(wanted.space, page, second) {
        return Ok(page);
    }
    report_damage(hub).await;
    let why = format!("node/{one} and node/{other} have different entries, and check their stores");
    Err(ViewError::SliceAway(why))
}

pub(super) async fn patiently<T, F: Future<Output = Result<T, ViewError>>>(
    hub: &RoleHub,
    ask: impl Fn() -> F,
) -> Result<T, ViewError> {
    let deadline = hub.env.now() + PATIENCE;
    loop {
        match ask().await {
            Err(_) if hub.env.now() < deadline => {}
            answer => return answer,
        }
        hub.env.sleep(AGAIN).await;
    }
}

/// Runs until the role ends.
pub(crate) async fn keep_in_touch(hub: Arc<RoleHub>) {
    loop {
        hub.env.sleep(EVERY).await;
        holdings(&hub).await;
    }
}

/// Lets all materializers compare their slices with the log.
pub(crate) async fn report_damage(hub: &RoleHub) {
    hub.slices.is_suspected.store(true, Ordering::Relaxed);
    let suspects_damage = true;
    ask_all(hub, v1::HoldingRequest { suspects_damage }).await;
}

/// Returns what the other materializers store, as far as they answer.
pub(crate) async fn holdings(hub: &RoleHub) -> BTreeMap<u64, v1::Holding> {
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

/// Returns the keys that a new store takes from a snapshot: its share, and all that no other materializer has.
pub(crate) async fn first_share(hub: &RoleHub) -> KeySet {
    let holdings = holdings(hub).await;
    let maps = holdings.values().filter_map(|it| it.map.as_ref());
    let mut share = held_by_none(&holdings);
    if let Some(newest) = maps.max_by_key(|map| map.lsn) {
        share.extend(slices::share(newest, hub.owner.node_id));
    }
    share
}
