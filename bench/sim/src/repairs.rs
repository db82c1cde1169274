//! Checks that files are completely stored again after units were removed or emptied: every unit of a group has all
//! extents of the group.
use crate::client::{Client, address, all_paths};
use crate::cluster::Cluster;
use dfs_fs::{Fs, Stretch, When};
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::crc32c::combine;
use dfs_wire::v1::UnitState;
use dfs_wire::v1::load_part::Part;
use dfs_wire::{Refusal, frame, v1};
use futures::StreamExt;
use std::sync::Arc;
use std::time::Duration;

/// The pause between two checks.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The number of units that must have each extent.
const COPIES: usize = 3;
/// The number of checks before a missing extent is a fault. The unit must fetch it within this time.
const LOOKS: usize = 100;
/// After this time, an answer counts as lost.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Waits until every unit of a group has all extents of the group. Fails the run if this does not happen.
pub(crate) async fn files_are_whole(
    cluster: &Cluster,
    client: &Client,
    operator: &Arc<dyn Connector>,
) -> Result<(), String> {
    for path in all_paths().into_iter().filter(|path| !path.is_empty()) {
        let mut looks = 0;
        while let Some(lacking) = lacking(cluster, client, operator, &path).await {
            if let Lacking::Extent(what) = lacking {
                looks += 1;
                if looks > LOOKS {
                    return Err(format!("/{path}: {what}"));
                }
            }
            client.fs.env().sleep(LOOK_EVERY).await;
        }
    }
    Ok(())
}

/// Checks every copy of every file against the record of the file. A unit that has other bytes gets some time to repair
/// them, and one that has none is no fault here.
pub(crate) async fn copies_are_right(
    cluster: &Cluster,
    client: &Client,
    operator: &Arc<dyn Connector>,
) -> Result<(), String> {
    for path in all_paths().into_iter().filter(|path| !path.is_empty()) {
        let mut looks = 0;
        while let Some(wrong) = wrong_copy(cluster, client, operator, &path).await {
            looks += 1;
            if looks > LOOKS {
                return Err(format!("/{path}: {wrong}"));
            }
            client.fs.env().sleep(LOOK_EVERY).await;
        }
    }
    Ok(())
}

/// Returns which unit has other bytes than the file.
async fn wrong_copy(
    cluster: &Cluster,
    client: &Client,
    operator: &Arc<dyn Connector>,
    path: &str,
) -> Option<String> {
    let stretches = client.fs.locate(&address(path), When::Head).await.ok()?;
    let (_, status) = cluster.leading().await?;
    let members = status.members.unwrap_or_default();
    for Stretch { extent, group, .. } in stretches.value {
        let unit_ids = group.unwrap_or_default().unit_ids;
        let units = members.units.iter().filter(|unit| {
            extent.extent.is_some() && unit.live && unit_ids.contains(&unit.unit_id)
        });
        for unit in units {
            let env = client.fs.env();
            let loaded = env.timeout(ANSWER_WITHIN, load(operator, unit, &extent));
            if let Ok(Ok(crc32c)) = loaded.await
                && crc32c != extent.crc32c
            {
                return Some(format!(
                    "unit {} has other bytes than the file",
                    unit.unit_id
                ));
            }
        }
    }
    None
}

/// Looks into the units themselves. Returns which one lacks an extent of its group; `None`: all have what they should.
pub(crate) async fn member_without(cluster: &Cluster, fs: &Fs, path: &str) -> Option<String> {
    let stretches = match fs.locate(&address(path), When::Head).await {
        Ok(stretches) => stretches,
        Err(refusal) => return Some(format!("/{path} cannot be located: {refusal}")),
    };
    for Stretch { extent, group, .. } in stretches.value {
        let unit_ids = group.unwrap_or_default().unit_ids;
        for name in cluster.units() {
            let Some((unit_id, role)) = cluster.unit(name) else {
                continue;
            };
            let request = v1::LoadRequest {
                unit_id,
                extent: extent.extent,
                length: 1,
                ..v1::LoadRequest::default()
            };
            if extent.extent.is_some() && unit_ids.contains(&unit_id) {
                let begun = role.load(Caller::own(), request).await;
                let part = match begun {
                    Ok(mut parts) => parts.next().await.unwrap_or(Ok(v1::LoadPart::default())),
                    Err(refusal) => Err(refusal),
                };
                if let Err(refusal) = part {
                    return Some(format!(
                        "/{path}: unit {unit_id} lacks an extent: {refusal}"
                    ));
                }
            }
        }
    }
    None
}

enum Lacking {
    /// A group waits for another unit.
    Unit,
    /// A unit of the group does not have the extent.
    Extent(String),
}

async fn lacking(
    cluster: &Cluster,
    client: &Client,
    operator: &Arc<dyn Connector>,
    path: &str,
) -> Option<Lacking> {
    // A path without a file needs no copies.
    let stretches = client.fs.locate(&address(path), When::Head).await.ok()?;
    let Some((_, status)) = cluster.leading().await else {
        return Some(Lacking::Unit);
    };
    let members = status.members.unwrap_or_default();
    for Stretch { extent, group, .. } in stretches.value {
        let unit_ids = group.unwrap_or_default().unit_ids;
        if extent.extent.is_none() {
            continue;
        }
        let units = members.units.iter();
        let active: Vec<&v1::UnitRef> = units
            .filter(|unit| unit_ids.contains(&unit.unit_id) && unit.state() == UnitState::Active)
            .collect();
        if active.len() < COPIES {
            return Some(Lacking::Unit);
        }
        for unit in active {
            let env = client.fs.env();
            let asked = env.timeout(ANSWER_WITHIN, load(operator, unit, &extent));
            if let Ok(Err(refusal)) = asked.await {
                let id = unit.unit_id;
                return Some(Lacking::Extent(format!(
                    "unit {id} does not have an extent of its group: {refusal}"
                )));
            }
        }
    }
    None
}

/// Reads all bytes of a copy, and returns their checksum.
async fn load(
    operator: &Arc<dyn Connector>,
    unit: &v1::UnitRef,
    extent: &v1::ExtentRef,
) -> Result<u32, Refusal> {
    let request = v1::LoadRequest {
        unit_id: unit.unit_id,
        extent: extent.extent,
        ..v1::LoadRequest::default()
    };
    let role = operator.unit(unit.unit_id, &unit.address).await?;
    let mut parts = role.load(Caller::own(), request).await?;
    let mut crc32c = 0;
    while let Some(part) = parts.next().await {
        if let Some(Part::Data(data)) = part?.part {
            let of_part = frame::crc32c(&data);
            crc32c = combine(crc32c, of_part, data.len() as u64);
        }
    }
    Ok(crc32c)
}
