//! Decides when snapshots are taken and registered. Tasks outside the shard do the work (FOLD-X2).
use crate::control::placing::Units;
use crate::failure::Failure;
use crate::plan::control;
use crate::shard::requests::{Answered, OpId, Work};
use crate::shard::snapshots::{Due, Ended, Snapshots};
use crate::shard::weak_snapshots::is_any_weak;
use crate::shard::{Note, Shard, Task};
use crate::state;
use dfs_wire::v1::answer::Body;
use dfs_wire::{Code, Refusal};

impl<A> Shard<A> {
    /// Called in every turn of the primary.
    pub(super) fn look_for_snapshots(&mut self) -> Result<(), Failure> {
        if !self.own.has_units || self.is_stopping {
            return Ok(());
        }
        let known = state::snapshots(&self.folded, self.own.shard)?;
        let (members, rule) = (&self.external.members, &self.control.settings.redundancy);
        let has_room = |rule| Units::new(members).have_room(rule);
        let are_full =
            || !members.units.is_empty() && rule.as_ref().is_some_and(|it| !has_room(it));
        let (policy, folded) = (&self.own.snapshots, &self.folded);
        let now_us = self.clocks.now_us;
        let lost = &self.external.lost_of_snapshots;
        let is_weak = || is_any_weak(folded, &known, members, lost, rule.as_ref());
        let due = self
            .snapshots
            .look(policy, &known, folded, now_us, are_full, is_weak)?;
        let keeps_log = self.snapshots.keeps_log(policy);
        match due {
            Some(Due::Take { frees }) => self.begin(Task::TakeSnapshot {
                folded: self.folded.clone(),
                frees,
                keeps_log,
            }),
            Some(Due::Register(taken)) => self.begin(Task::RegisterSnapshot { taken, keeps_log }),
            None => {}
        }
        Ok(())
    }

    /// Somebody requests a snapshot.
    pub(super) fn wants_snapshot(&mut self, id: OpId, keeps_log: bool) -> Result<(), Failure> {
        if !self.own.has_units {
            let why = "this materializer knows no log units to store it on";
            self.finish(id, Err(Refusal::new(Code::State, "snapshot", why)));
            return Ok(());
        }
        self.snapshots.ask(id, keeps_log);
        self.look_for_snapshots()
    }

    pub(super) fn plan_snapshot_taken(&mut self, id: OpId) -> Result<(), Failure> {
        let planned = self.planned(id, |op, _, context| match &op.work {
            Work::SnapshotTaken(taken, session) => {
                let taken = (**taken).clone();
                Some(control::snapshot_taken(context, *session, taken))
            }
            _ => None,
        });
        match planned.flatten() {
            // The log can be trimmed only after a snapshot, so this record has the same privilege as a deletion
            // (FOLD-T5).
            Some(Ok(planned)) => self.append_privileged(id, planned),
            Some(Err(refusal)) => self.finish(id, Err(refusal)),
            None => {}
        }
        Ok(())
    }

    pub(crate) fn snapshot_ended(
        &mut self,
        outcome: Result<Ended, Refusal>,
    ) -> Result<(), Failure> {
        if !self.is_primary() {
            self.snapshots = Snapshots::default(); // its waiters were answered when the term ended
            return Ok(());
        }
        let (waiting, answered) = match outcome {
            Ok(Ended::Registered(lsn)) => {
                self.snapshots.registered(lsn);
                return self.look_for_snapshots();
            }
            Ok(Ended::Taken(made)) => {
                let (lsn, bytes) = (made.lsn, made.bytes);
                self.say(Note::SnapshotTaken { lsn, bytes });
                let answered = Answered::at(&self.folded, Body::Snapshot(made));
                (self.snapshots.taken(lsn), Ok(answered))
            }
            Err(refusal) => {
                self.say(Note::SnapshotFailed(refusal.clone()));
                let waiting = self.snapshots.failed(refusal.code(), self.clocks.now_us);
                (waiting, Err(refusal))
            }
        };
        for id in waiting {
            self.finish(id, answered.clone());
        }
        Ok(())
    }
}
