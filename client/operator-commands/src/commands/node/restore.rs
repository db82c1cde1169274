//! `dfsctl node restore`: restores a removed unit with its data, or ends the drain of a unit.
use super::asked::Group;
use super::{named, refusals};
use crate::dry_runs;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_wire::v1;
use dfs_wire::v1::UnitState;
use dfs_wire::v1::admin_request::Op;
use serde_json::json;

#[derive(clap::Args, Debug)]
pub struct Args {
    /// The log unit: unit/3
    #[arg(value_name = "NAME", value_parser = named::unit)]
    unit: u64,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    dry_runs::warn_without(call, v1::UserRole::Administer).await;
    let group = Group::find(call).await?;
    let (unit_id, name) = (args.unit, format!("unit/{}", args.unit));
    let dry_run = call.options.dry_run;
    let before = group.status_for_change().await?;
    let before = refusals::unit_of(before.members.as_ref(), unit_id)?.state();
    if !dry_run {
        group
            .ask(Op::RestoreUnit(v1::RestoreUnit { unit_id }))
            .await?;
    }
    let status = group.status_for_change().await?;
    let members = status.members.clone().unwrap_or_default();
    let mut units = members.units.iter();
    let own = units.find(|unit| unit.unit_id == unit_id);
    let address = own.map(|unit| unit.address.clone()).unwrap_or_default();
    let did = match (before, dry_run) {
        (UnitState::Dead, true) => "would belong to the cluster again",
        (UnitState::Dead, false) => {
            "belongs to the cluster again; start its process with its directory if it does not run"
        }
        (UnitState::Draining, true) => "would no longer be drained, and would get new data again",
        (UnitState::Draining, false) => "is no longer drained, and gets new data again",
        _ => "belongs to the cluster already; nothing was changed",
    };
    let fields = json!({ "name": name, "address": address, "dry_run": dry_run });
    let lsn = status.next_lsn.saturating_sub(1);
    call.output.result(
        "NodeRestored",
        lsn,
        fields,
        name.as_bytes(),
        &format!("{name} {did}"),
    )
}
