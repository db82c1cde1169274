//! Cluster control: what the primary of one shard decides for the whole cluster (FOLD-L4). This module does no I/O.
//!
//! The parts do not know about requests, lanes or the namespace. Each part looks at folded CONTROL and at the
//! members, and reports which [`Duty`] is due. The shard that contains CONTROL ([`dfs_wire::CONTROL_SHARD`]) plans
//! the duty like a request.
//!
//! - `duty.rs`: the records that become due without a request
//! - `terms.rs`: who owns a shard, and when a replica campaigns for it (FOLD-T0…T4)
//! - `session_leases.rs`: sessions that are open, and when they expire (FOLD-S1)
//! - `results.rs`: how long the results of sessions stay after their end
//! - `groups.rs`: which groups are opened, closed and offered to writers (FOLD-B0); `placing.rs`: on which units
//! - `repairs.rs`: replaces the units that leave a group (FOLD-B9); `balancing.rs`: and those on full disks (FOLD-B12)
//! - `replicas.rs`: who joins and leaves the replica set of a shard (FOLD-T0, T7)
//! - `sharding.rs`: which node leads which shard, and when shards are split and merged (FOLD-L8)
//! - `slicing.rs`: where slices begin, and which materializers store slices and buckets (FOLD-D6, FOLD-H4)
//! - `floor.rs`: how long the past is kept (FOLD-B3), and the expiry time (FOLD-C3)
//! - `formats.rs`: switches on newer formats of records (FOLD-X6)
pub(crate) mod balancing;
pub(crate) mod duty;
pub(crate) mod floor;
pub(crate) mod formats;
pub(crate) mod groups;
pub(crate) mod placing;
pub(crate) mod repairs;
pub(crate) mod replicas;
mod results;
pub(crate) mod session_leases;
pub(crate) mod sharding;
pub(crate) mod slicing;
pub(crate) mod terms;

#[cfg(test)]
mod balancing_tests;
#[cfg(test)]
mod repairs_tests;
#[cfg(test)]
mod tests;

pub(crate) use duty::Duty;
pub(crate) use floor::ExpiryTime;

use crate::failure::Failure;
use crate::state;
use crate::view::{Snapshot, ViewError};
use balancing::Step;
use dfs_wire::format::ONE_COMMIT;
use dfs_wire::jobs::keeps_garbage;
use dfs_wire::v1;
use floor::Floor;
use formats::Format;
use groups::Groups;
use repairs::{Findings, Repairs};
use replicas::Replicas;
use results::Results;
use session_leases::{Due, Ends, Leases, Now};
use sharding::Sharding;
use std::sync::Arc;

/// The state of cluster control that its primary keeps in memory. It starts again with each term.
#[derive(Default)]
pub(crate) struct Control {
    /// The settings that this node plans with.
    pub(crate) settings: v1::Settings,
    /// A pin because of which changes of files are refused (FOLD-K5).
    pub(crate) blocking_pin: Option<v1::PinId>,
    pub(crate) leases: Leases,
    results: Results,
    pub(crate) groups: Groups,
    pub(crate) sharding: Sharding,
    repairs: Repairs,
    replicas: Replicas,
    floor: Floor,
    format: Format,
}

/// The facts that control bases its decisions on.
pub(crate) struct ControlFacts<'a> {
    /// The id of the primary.
    pub(crate) node_id: u64,
    pub(crate) folded: &'a Snapshot,
    pub(crate) members: &'a Arc<v1::Members>,
    pub(crate) findings: &'a Findings,
    /// The changes that keep the disks of units about equally full.
    pub(crate) steps: &'a [Step],
    /// FOLD-B6b: the cluster waits for its units after a cold start.
    pub(crate) is_starting: bool,
    pub(crate) expiry: ExpiryTime,
    pub(crate) now: Now,
}

impl Control {
    /// FOLD-S1: a new term restarts all leases.
    pub(crate) fn begin(folded: &Snapshot, now: Now) -> Result<Control, ViewError> {
        let open = state::sessions(folded)?;
        let leases = Leases::restart(open.iter().map(|session| session.session), now);
        Ok(Control {
            settings: state::settings(folded)?,
            leases,
            blocking_pin: state::pins::blocking(folded)?,
            ..Control::default()
        })
    }

    /// Adds the duties that are due now. `is_busy` returns whether a session has requests in flight.
    pub(crate) fn look(
        &mut self,
        facts: &ControlFacts<'_>,
        is_busy: impl Fn(u64) -> bool,
        duties: &mut Vec<Duty>,
    ) -> Result<(), Failure> {
        let in_force = state::format(facts.folded)?;
        let ends = match in_force >= ONE_COMMIT {
            true => Ends::Together,
            false => Ends::Alone,
        };
        let lease_us = self.settings.lease_us;
        // Any primary may have planned them. In doubt, the session only ends sooner.
        let has_locks = |session| !matches!(state::locks::count(facts.folded, session), Ok(0));
        for due in self
            .leases
            .look(facts.now, lease_us, ends, is_busy, has_locks)
        {
            match due {
                Due::Tick => duties.push(Duty::Tick),
                Due::End(sessions) if ends == Ends::Together => {
                    duties.push(Duty::EndSessions(sessions));
                }
                Due::End(sessions) => duties.extend(sessions.into_iter().map(Duty::Expire)),
            }
        }
        duties.extend(self.results.look(facts)?);
        duties.extend(self.replicas.look(facts, &self.settings)?);
        self.groups.look(facts, duties)?;
        if !self.settings.safe_mode && !facts.is_starting {
            self.repairs.look(facts, &self.settings, duties)?;
        }
        if !keeps_garbage(&self.settings) && !facts.is_starting {
            self.floor.look(facts, &self.settings, duties)?;
        }
        duties.extend(self.format.look(in_force, facts.members));
        Ok(())
    }

    /// Notes that the record of a duty is folded, or that it was refused.
    pub(crate) fn finished(&mut self, duty: &Duty) {
        match duty {
            Duty::Expire(session) => self.leases.set_ending(*session, false),
            Duty::EndSessions(sessions) => {
                for session in sessions {
                    self.leases.set_ending(*session, false);
                }
            }
            Duty::ForgetResults(_) => self.results.finished(),
            Duty::AddReplica(_) | Duty::RemoveReplica(_) => self.replicas.finished(),
            Duty::CloseGroup(group) => {
                self.groups.finished(*group);
                self.repairs.finished(*group);
            }
            Duty::MoveFloor(_) => self.floor.moved(),
            Duty::NoteExpiry(_) => self.floor.noted(),
            Duty::RaiseFormat(_) => self.format.finished(),
            Duty::RecordCheckpoint(_) => {}
            Duty::ChooseUnits(v1::UnitsChosen { group, .. })
            | Duty::FreezeGroup(v1::GroupFrozen { group, .. })
            | Duty::ChangeUnits(v1::UnitsChanged { group, .. }) => self.repairs.finished(*group),
            Duty::Tick | Duty::OpenGroup(_) | Duty::EndJob(_) => {}
        }
    }
}
