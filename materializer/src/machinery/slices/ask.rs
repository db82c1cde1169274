//! Asks the materializers that store a slice for its rows (FOLD-D3). It passes requests for holds to `ask_buckets.rs`.
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_wire::v1;
use futures::future::{join_all, try_join_all};

use super::ask_buckets::{self, Sources};
use super::differences;
use super::holdings::{page_of, preference, running};
use crate::machinery::hub::RoleHub;
use crate::slices::agree;
use crate::state::slices;
use crate::view::{ALL_BUCKETS, Keyspace, ViewError, Wanted};

/// Long work repeats a request for this time, in which a holder can restart, so that it does not begin again.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);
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
        (Some(held), _) if held.keys.contains(key) => Chance::Holds,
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
    all.sort_by_cached_key(|(chance, id)| (*chance, preference(hub, *id)));
    all
}

/// Asks the nodes one after the other. Returns the first page, and the node that had it.
async fn first_page(
    hub: &Arc<RoleHub>,
    nodes: impl Iterator<Item = (Chance, u64)>,
    request: &v1::RowsRequest,
) -> Result<(u64, v1::RowsPage), ViewError> {
    let mut failed = None;
    for (_, node_id) in nodes {
        match page_of(hub, node_id, request.clone()).await {
            Ok(Some(page)) => return Ok((node_id, page)),
            Ok(None) => {}
            Err(why) => _ = failed.get_or_insert(why),
        }
    }
    let why =
        failed.unwrap_or_else(|| "no running materializer stores the requested entries".to_owned());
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
    pages_from(hub, all, Sources::Any).await
}

/// Does the same, and reads holds from these stores.
pub(super) async fn pages_from(
    hub: &Arc<RoleHub>,
    all: &[Wanted],
    sources: Sources,
) -> Result<Vec<v1::RowsPage>, ViewError> {
    let one = |wanted: Wanted| async move {
        match wanted.space {
            Keyspace::Blocks => {
                Box::pin(ask_buckets::page(hub, &wanted, &ALL_BUCKETS, sources)).await
            }
            _ => page(hub, &wanted.request()).await,
        }
    };
    try_join_all(all.iter().cloned().map(one)).await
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
    // No record carries a hold, so one store is enough.
    if wanted.space == Keyspace::Blocks {
        return Box::pin(ask_buckets::page(hub, wanted, &ALL_BUCKETS, Sources::Any)).await;
    }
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
    differences::report(hub, &format!("entries of node/{one} and node/{other}")).await;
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
