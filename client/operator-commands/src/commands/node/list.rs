//! `dfsctl node list` and `dfsctl node get`: show the members of a cluster.
use super::asked::Group;
use super::named::Named;
use super::row::{Row, columns, rows, with_losses, with_spares};
use crate::status::gather::materializer_status;
use crate::status::{losses, spares};
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_env::Env;
use dfs_rpc::roles::Connector;
use dfs_wire::v1;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::net::ToSocketAddrs;

pub(super) async fn list(call: &Call) -> Outcome {
    let group = Group::find(call).await?;
    let status = group.status().await?;
    let rows = Box::pin(completed(&group, &status, rows(&status))).await;
    let (wide, lsn) = (call.output.is_wide(), status.next_lsn.saturating_sub(1));
    let mut list = call.output.list("NodeList", columns(wide));
    for row in rows {
        list.push(lsn, row.item(wide))?;
    }
    list.end(lsn, false)
}

/// Adds the facts that need further requests. It asks only about these rows.
async fn completed(group: &Group<'_>, status: &v1::GroupStatus, rows: Vec<Row>) -> Vec<Row> {
    let (losses, spares) = futures::join!(
        losses_of(group, status, &rows),
        spares_of(group, status, &rows)
    );
    with_losses(with_spares(rows, &spares), &losses)
}

fn is_shown(rows: &[Row], name: &Named) -> bool {
    rows.iter().any(|row| row.name == *name)
}

async fn losses_of(
    group: &Group<'_>,
    status: &v1::GroupStatus,
    rows: &[Row],
) -> BTreeMap<u64, v1::Loss> {
    let mut units = status.members.clone().unwrap_or_default().units;
    units.retain(|it| is_shown(rows, &Named::Unit(it.unit_id)));
    if units.is_empty() {
        return BTreeMap::new();
    }
    match group.connector.sequencer().await {
        Ok(leader) => losses::ask(&group.call.env, &leader, &units).await,
        Err(_) => BTreeMap::new(),
    }
}

/// Asks only the materializers outside the replica set, because a member that hangs delays the answer.
async fn spares_of(group: &Group<'_>, status: &v1::GroupStatus, rows: &[Row]) -> Vec<u64> {
    let known = status
        .members
        .iter()
        .filter(|it| status.is_of_leader() && !it.is_mirror);
    let all = known
        .flat_map(|it| &it.members)
        .filter(|it| it.may_be_replica());
    let count = all.clone().count();
    let outside = all.filter(|it| !it.gone && it.replica_of.is_empty());
    let shown = outside.filter(|it| is_shown(rows, &Named::Materializer(it.node_id)));
    let asked = join_all(shown.map(|member| async move {
        let answer = materializer_status(&group.call.env, &group.connector, member).await;
        spares::is_spare(member, &answer.ok()?, count).then_some(member.node_id)
    }));
    asked.await.into_iter().flatten().collect()
}

pub(super) async fn get(call: &Call, name: &Named) -> Outcome {
    let group = Group::find(call).await?;
    let status = group.status().await?;
    let row = vec![one(call, &status, name).await?];
    let row = Box::pin(completed(&group, &status, row)).await.remove(0);
    let lsn = status.next_lsn.saturating_sub(1);
    call.output
        .shown("Node", lsn, row.item(true), &columns(true))
}

/// Returns the members with this name. An address or a process may have several.
pub(super) fn all_named(status: &v1::GroupStatus, name: &Named) -> Vec<Row> {
    let meant = |row: &Row| match name {
        Named::Address(address) => row.address == *address,
        Named::Node(id) => row.node_id == *id,
        name => row.name == *name,
    };
    rows(status).into_iter().filter(meant).collect()
}

/// Returns the cluster's own spelling of an address. Other names stay as they are, and so does one with several spellings.
pub(super) async fn as_listed(call: &Call, status: &v1::GroupStatus, name: &Named) -> Named {
    match &spellings(&call.env, status, name).await[..] {
        [only] => only.clone(),
        _ => name.clone(),
    }
}

/// Returns the listed names that this one may mean. A host name can have the addresses of several members.
async fn spellings(env: &Env, status: &v1::GroupStatus, name: &Named) -> Vec<Named> {
    let (Named::Address(typed), true) = (name.clone(), all_named(status, name).is_empty()) else {
        return vec![name.clone()];
    };
    let listed = rows(status).into_iter().map(|row| row.address);
    let has_port = |it: &String| it.rsplit(':').next() == typed.rsplit(':').next();
    let listed = BTreeSet::from_iter(listed.filter(has_port));
    let resolving = move || {
        let resolve =
            |address: &str| BTreeSet::from_iter(address.to_socket_addrs().into_iter().flatten());
        let typed = resolve(&typed);
        let meant = listed
            .into_iter()
            .filter(|it| !resolve(it).is_disjoint(&typed));
        meant.map(Named::Address).collect()
    };
    env.blocking(resolving).await
}

/// Returns the only member with this name. Several members are an error.
pub(super) async fn one(call: &Call, status: &v1::GroupStatus, name: &Named) -> Outcome<Row> {
    only(status, name, &spellings(&call.env, status, name).await)
}

fn only(status: &v1::GroupStatus, name: &Named, names: &[Named]) -> Outcome<Row> {
    let mut found: Vec<Row> = names.iter().flat_map(|it| all_named(status, it)).collect();
    match (found.pop(), found.is_empty()) {
        (Some(row), true) => Ok(row),
        (Some(row), false) => {
            found.push(row);
            let listed =
                |show: fn(&Row) -> String| Vec::from_iter(found.iter().map(show)).join(", ");
            let replaced = found.iter().find(|row| row.has_successor(status));
            let why = match (names.len(), replaced) {
                (1, Some(old)) => format!(
                    "another process has replaced {}, so it names {}",
                    old.name,
                    listed(|row| row.name.to_string())
                ),
                (1, None) => format!("this process runs {}", listed(|row| row.name.to_string())),
                _ => format!(
                    "its host name fits {}",
                    listed(|row| format!("{} at {}", row.name, row.address))
                ),
            };
            Err(Failure::usage(
                format!("{name} has several members"),
                why,
                "Use the name of one of them",
            ))
        }
        (None, _) => {
            let mut units = status.members.iter().flat_map(|it| &it.units);
            let why = match units.any(|it| matches!(name, Named::Unit(id) if *id == it.unit_id)) {
                true => "the cluster has already given this unit up",
                false => "the cluster has no member with this name",
            };
            let advice = "dfsctl node list shows all members";
            Err(Failure::new(
                Exit::NotFound,
                format!("no {name}"),
                why,
                advice,
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_host_name_that_fits_several_processes_is_refused() {
        let addresses = ["127.0.0.1:9010", "localhost:9010", "127.0.0.1:9011"];
        let member = |(id, address): (u64, &str)| v1::GroupMember {
            id,
            address: address.into(),
            ..v1::GroupMember::default()
        };
        let status = v1::GroupStatus {
            group: (1..).zip(addresses).map(member).collect(),
            ..v1::GroupStatus::default()
        };
        let find = async |typed: &str| {
            let name = Named::Address(typed.into());
            let found = only(
                &status,
                &name,
                &spellings(&Env::real(), &status, &name).await,
            );
            found.map(|row| row.name).map_err(|failure| failure.why)
        };
        assert_eq!(find("localhost:9010").await, Ok(Named::Sequencer(2)));
        assert_eq!(find("localhost:9011").await, Ok(Named::Sequencer(3)));
        let why = "its host name fits sequencer/1 at 127.0.0.1:9010, sequencer/2 at localhost:9010";
        assert_eq!(find("LOCALHOST:9010").await, Err(why.to_owned()));
    }
}
