//! Switches to a newer format once all members have said that they understand it (LOG.md §11).
use super::opening::write_all;
use super::run::begin_run;
use crate::admin::{Known, voter};
use crate::board::{Board, Seen};
use crate::order::command::{Kind, RaiseFormat};
use crate::raft::Group;
use crate::raft::standing::Standing;
use dfs_env::Env;
use dfs_wire::format::{FIRST_FORMAT, FORMAT};
use dfs_wire::v1;
use openraft::async_runtime::WatchReceiver;
use std::collections::BTreeSet;
use std::time::Duration;
use tracing::{info, warn};

/// The interval between two checks while an older format is in force: several beats and heartbeats.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Runs until this voter no longer leads. Rests once the newest format is in force.
pub(super) async fn raise(env: &Env, group: &Group, board: &Board, standing: &Standing) {
    while board.with(|seen| seen.order.format) < FORMAT {
        if let Some(raise) = next(group, board, standing).await {
            let format = raise.format;
            // A running system gets its mark as soon as the format allows it.
            let run = begin_run(env, board, standing, format).map(Kind::BeginRun);
            let kinds = [Some(Kind::RaiseFormat(raise)), run].into_iter().flatten();
            if write_all(group, kinds).await.is_err() {
                return;
            }
            info!("data format {format} is switched on: older builds are refused from now on");
        }
        env.sleep(LOOK_EVERY).await;
    }
    std::future::pending().await
}

/// Switches a new cluster to the newest format before any process registers. This is possible if this voter founds it
/// alone.
pub(super) async fn raise_at_founding(
    group: &Group,
    board: &Board,
    standing: &Standing,
) -> Option<RaiseFormat> {
    let is_new = board.with(|seen| seen.order.members.is_empty());
    match is_new {
        true => next(group, board, standing).await,
        false => None,
    }
}

/// Returns the newest format that all members understand, if it is not in force yet. From then on, this voter's
/// directory may hold entries of this format.
async fn next(group: &Group, board: &Board, standing: &Standing) -> Option<RaiseFormat> {
    let understood = understood(group, board, standing);
    let common = understood.iter().map(Understood::format).min();
    let format = common.unwrap_or(FIRST_FORMAT).min(FORMAT);
    if format <= board.with(|seen| seen.order.format) {
        return None;
    }
    // The directory is marked before the journal has the entry, because then no older build may open it.
    if let Err(e) = standing.formats.hold(format).await {
        warn!("data format {format} cannot be switched on yet: {e}");
        return None;
    }
    Some(RaiseFormat { format })
}

/// The latest format that one member of the cluster has reported.
struct Understood {
    member: String,
    address: String,
    away: bool,
    said: u32,
}

impl Understood {
    /// A member that is away may return with another build, so it counts as one that understands no newer format.
    fn format(&self) -> u32 {
        match self.away {
            true => FIRST_FORMAT,
            false => self.said.max(FIRST_FORMAT),
        }
    }
}

/// Returns all registered processes except clients and vacated ones, and all members of the group.
fn understood(group: &Group, board: &Board, standing: &Standing) -> Vec<Understood> {
    let known = Known::of(group);
    let own = group.metrics().borrow_watched().id;
    let voters = known.attendance().map(|(id, address, live)| Understood {
        member: voter(id),
        address: address.to_owned(),
        away: !live,
        said: match id == own {
            true => FORMAT,
            false => standing.formats.of(id),
        },
    });
    let mut all = board.with(processes);
    all.extend(voters);
    all
}

fn processes(seen: &mut Seen) -> Vec<Understood> {
    let all = seen.members();
    let counts =
        |it: &&v1::Member| !it.removed && !seen.order.is_client(it.node_id) && !all.is_vacated(it);
    let process = |member: &v1::Member| Understood {
        member: format!("node/{}", member.node_id),
        address: member.address.clone(),
        away: member.gone,
        said: member.format,
    };
    all.members.iter().filter(counts).map(process).collect()
}

/// Reports the format in force, and the members that delay a newer one. Only the leader knows the latter.
pub(crate) fn describe(group: &Group, board: &Board, standing: &Standing) -> v1::Formats {
    let (in_force, leads) = board.with(|seen| (seen.order.format, seen.leads));
    let mut formats = v1::Formats {
        in_force,
        understood: FORMAT,
        waits_for: Vec::new(),
    };
    if leads && in_force < FORMAT {
        let mut late = understood(group, board, standing);
        late.retain(|member| member.format() < FORMAT);
        // A process with several roles is named only once.
        let mut named = BTreeSet::new();
        late.retain(|member| member.address.is_empty() || named.insert(member.address.clone()));
        formats.waits_for = late.into_iter().map(wait).collect();
    }
    formats
}

fn wait(member: Understood) -> v1::FormatWait {
    v1::FormatWait {
        member: member.member,
        away: member.away,
        format: member.said.max(FIRST_FORMAT),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::order::command::{Register, RegisterUnit, SetUnit};

    #[test]
    fn a_format_does_not_wait_for_the_process_of_a_removed_unit() {
        let mut seen = Seen::default();
        let nonce = vec![1; 16];
        let register = Register {
            node_nonce: nonce.clone(),
            incarnation: 7,
            units: vec![RegisterUnit { slot: 1, nonce }],
            ..Register::default()
        };
        seen.order.apply(1, &Kind::Register(register).into());
        assert_eq!(processes(&mut seen).len(), 1, "its unit is only away");
        let (unit, state, lost) = (1, v1::UnitState::Dead as i32, true);
        let removal = Kind::SetUnit(SetUnit { unit, state, lost });
        seen.order.apply(2, &removal.into());
        assert!(processes(&mut seen).is_empty());
    }
}
