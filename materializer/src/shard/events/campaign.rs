//! This node takes the shard: it claims the shard, opens a lane, writes `TermStarted`, and becomes the primary
//! (FOLD-T0…T4). `machinery/campaigns.rs` has the waits before a campaign.
use crate::control::terms::{self, Claim};
use crate::control::{Control, formats};
use crate::failure::Failure;
use crate::plan::{Ids, Overlay, control, lineage, shards};
use crate::read;
use crate::shard::node_role::{Lock, NodeRole, Primary};
use crate::shard::records::Lane;
use crate::shard::{Action, Appending, Note, Shard, Task};
use crate::state;
use crate::view::ViewError;
use dfs_log::Draft;

impl<A> Shard<A> {
    fn claim(&self) -> Result<Claim, Failure> {
        // FOLD-T0: genesis begins only the term of the shard with CONTROL.
        if self.term.is_none() && !self.has_control() {
            return Ok(Claim::Wait);
        }
        let replicas = state::replicas(&self.folded, self.own.shard)?;
        let claim = terms::claim(
            self.own.shard,
            &self.own.owner,
            self.term,
            &replicas,
            &self.external.members,
            !self.external.store.is_short,
        );
        match claim {
            Claim::Wait => self.claim_of_other_shard(),
            claim => Ok(claim),
        }
    }

    /// FOLD-T3: decides in every turn whether to claim the shard, while this node is a replica.
    pub(super) fn consider_claim(&mut self) -> Result<(), Failure> {
        if self.candidacy.is_claiming
            || self.is_stopping
            || self.is_in_doubt()
            || self.leaves_it_to_another()?
        {
            return Ok(());
        }
        let claim = self.claim()?;
        if claim != Claim::Wait {
            self.candidacy.is_claiming = true;
            self.begin(Task::OpenLane(claim));
        }
        Ok(())
    }

    pub(super) fn has_heir(&self) -> Result<bool, ViewError> {
        let shard = self.own.shard;
        let replicas = state::replicas(&self.folded, shard)?;
        let members = &self.external.members;
        Ok(terms::has_heir(shard, &self.own.owner, &replicas, members))
    }

    /// FOLD-T4, T6: after a step-down or a failure, this node does not claim the shard as long as another node can
    /// take it.
    fn leaves_it_to_another(&mut self) -> Result<bool, ViewError> {
        let leaves = self.candidacy.stepped_down || self.external.store.is_unproven;
        if !leaves || self.has_heir()? {
            return Ok(leaves);
        }
        if std::mem::take(&mut self.external.store.is_unproven) {
            self.act(Action::TrustStore);
        }
        self.step_down(false);
        Ok(false)
    }

    /// Begins a campaign when the lane is open. The claim is checked again, because it may be out of date.
    pub(crate) fn campaign(&mut self, claim: Claim, lane: Option<Lane>) -> Result<(), Failure> {
        self.candidacy.is_claiming = false;
        let Some(lane) = lane else { return Ok(()) };
        let may = (matches!(self.node_role, NodeRole::Replica) || self.leads_other_shard())
            && !self.log.is_unreadable
            && !self.is_stopping
            && !self.is_in_doubt();
        if !may || self.claim()? != claim {
            self.act(Action::ForgetLane(lane));
            return Ok(());
        }
        if self.leads_other_shard() {
            self.leave(); // a node leads one shard
        }
        let (shard, owner) = (self.own.shard, self.own.owner);
        let planned = match claim {
            Claim::Wait => return Ok(()), // this claim needs no lane
            Claim::Genesis => {
                let format = formats::first_format(&self.external.members);
                let (id, settings) = (&self.own.cluster_id, self.own.settings);
                control::genesis_in(format, id, settings, &[owner.node_id], owner)
            }
            Claim::OtherShard { shard, prev_term } => shards::term_started(shard, prev_term, owner),
            Claim::Campaign { prev_term, .. } => {
                let replicas = state::replicas(&self.folded, shard)?;
                let mut term = match replicas.contains(&owner.node_id) {
                    true => control::term_started(shard, prev_term, owner),
                    false => control::term_taken_over(shard, prev_term, owner),
                };
                if self.predates_promotion(prev_term)? {
                    lineage::skip_ids(&mut term, Ids::resume(&self.folded, shard)?);
                }
                term
            }
        };
        let draft = Draft {
            tags: planned.tags,
            guards: planned.guards_encoded,
            order: None,
            record: planned.encoded,
            privileged: true, // FOLD-T5
            trace: None,
        };
        self.appending = Some(Appending::TermStarted(lane));
        self.act(Action::Append {
            lane,
            beside: None,
            op: None,
            is_awaited: true,
            draft,
        });
        Ok(())
    }

    /// Returns whether the last folded term may be older than the promotion of the log. A record whose log time
    /// was not yet on the log units gets the time of the promotion.
    pub(super) fn predates_promotion(&self, term: u64) -> Result<bool, Failure> {
        let Some(promotion) = &self.log.promotion else {
            return Ok(false);
        };
        // The time of the newest record would not do: digests and terms of other shards may precede this campaign.
        let after_us = promotion.log_time_us + 1;
        Ok(term < promotion.from_lsn || read::predates_renewal(&self.folded, term, after_us)?)
    }

    /// FOLD-T2: this node becomes the primary when its own `TermStarted` is folded. FOLD-S1: all leases start again.
    pub(super) fn become_primary(
        &mut self,
        shard: u64,
        term: u64,
        lane: Lane,
    ) -> Result<(), Failure> {
        self.control = Control::begin(&self.folded, self.now())?;
        let since_us = self.clocks.now_us;
        let (lock, note) = match shard == self.own.shard {
            true => (Lock::Never, Note::Owns { term }),
            false => (Lock::Locked { since_us }, Note::OwnsOther { shard, term }),
        };
        self.node_role = NodeRole::Primary(Box::new(Primary {
            shard,
            term,
            lane,
            lock,
            overlay: Overlay::default(),
            ids: Ids::resume(&self.folded, self.own.shard)?,
        }));
        self.say(note);
        self.follow_map()
    }
}
