//! Writes the reports to the sequencer: Hello at the begin of a conversation, then what became durable since.

use bytes::Bytes;
use dfs_wire::v1;

use crate::unit::Unit;
use crate::unit::lane::Lane;

/// The state of the last report.
#[derive(Debug, Default)]
pub(super) struct Reported {
    /// The number of the present conversation. Reports of older conversations get nothing more.
    conversation: u64,
    stamped_through: u64,
    full: bool,
    only_full: bool,
    short_stripes: Vec<u64>,
}

impl Unit {
    /// Returns the Hello, which replaces everything that the sequencer knew of this unit (LOG-D1). Later changes are
    /// reported by `durable` in the same conversation.
    pub(crate) fn hello(
        &mut self,
        conversation: u64,
        nonce: Bytes,
        node: v1::Owner,
    ) -> v1::UnitHello {
        self.lanes.tell_again();
        self.complete_stripes.tell_torn_again();
        let ends = self.lanes.take_ends();
        self.reported = Reported {
            conversation,
            stamped_through: self.stamped_through(),
            full: self.is_closed(),
            only_full: false,
            short_stripes: self.short_stripes(),
        };
        v1::UnitHello {
            unit_id: self.unit_id,
            nonce,
            node: Some(node),
            ends,
            bad_ranges: self.bad_ranges(),
            last_stamp: self.stamps.last_synced(),
            stamped_through: self.reported.stamped_through,
            full: self.reported.full,
            whole_stripes: self.complete_stripes.all(),
            short_stripes: self.reported.short_stripes.clone(),
        }
    }

    /// Returns everything new since the last call; `None` if there is nothing, or if a newer conversation exists.
    pub(crate) fn durable(&mut self, conversation: u64) -> Option<v1::Durable> {
        if conversation != self.reported.conversation {
            return None;
        }
        let (ends, stamped_through) = (self.lanes.take_ends(), self.stamped_through());
        let (whole_lanes, whole_stripes) = (self.lanes.take_whole(), self.take_whole_stripes());
        let torn_stripes = self.complete_stripes.take_torn();
        let (full, short_stripes) = (self.is_closed(), self.short_stripes());
        let only_full = self.is_full() && self.is_based() && !self.is_held_back();
        let news = !ends.is_empty()
            || !torn_stripes.is_empty()
            || !whole_stripes.is_empty()
            || !whole_lanes.is_empty()
            || stamped_through != self.reported.stamped_through
            || short_stripes != self.reported.short_stripes
            || only_full != self.reported.only_full
            || full != self.reported.full;
        (self.reported.stamped_through, self.reported.full) = (stamped_through, full);
        self.reported.short_stripes.clone_from(&short_stripes);
        self.reported.only_full = only_full;
        news.then_some(v1::Durable {
            ends,
            stamped_through,
            full,
            only_full,
            whole_lanes,
            whole_stripes,
            torn_stripes,
            short_stripes,
            traces: Vec::new(),
        })
    }

    /// Returns the last cut up to which this unit has durable stamps and records for every cut that concerns it
    /// (LOG-U6). Cuts that the sequencer has forgotten do not count, so damage in them does not delay others.
    /// Neither do records that are lost everywhere: the sequencer would hold all later cuts, and then stop the log.
    pub(crate) fn stamped_through(&self) -> u64 {
        let stamped = self.stamps.durable_through(self.cuts.heard.cut_seq);
        let lost = |lane: &Lane| self.is_beyond_repair(lane);
        let waits = self.lanes.waits_for_cut(self.cuts.held_from, lost);
        waits.map_or(stamped, |seq| stamped.min(seq - 1))
    }

    /// Leaves out the stripes that this unit only copies, because stamps prove nothing about them.
    fn short_stripes(&self) -> Vec<u64> {
        let short = self.lanes.short_stripes().into_iter();
        short.filter(|id| self.stripes.has(*id)).collect()
    }

    /// Returns whether reported records are not cut yet, although they can be.
    pub(crate) fn expects_a_cut(&self) -> bool {
        self.lanes.iter().any(|(_, lane)| Lane::expects_a_cut(lane))
    }

    pub(crate) fn bad_ranges(&self) -> Vec<v1::LaneRange> {
        self.lanes.bad_ranges()
    }

    /// Returns closed stripes that have become complete and durable since the last call.
    fn take_whole_stripes(&mut self) -> Vec<u64> {
        if !self.is_based() {
            return Vec::new();
        }
        let mut complete_stripes = std::mem::take(&mut self.complete_stripes);
        let new = complete_stripes.take_new(self.notes.counts(), |id| self.knows_all(id));
        self.complete_stripes = complete_stripes;
        new.iter().for_each(|id| self.stripes.forget_set_aside(*id));
        new
    }

    /// Returns whether this unit has every frame and every stamp of a closed stripe.
    fn knows_all(&self, id: u64) -> bool {
        let bounds = self.stripe(id);
        let Some((first, last)) = bounds.and_then(|row| Some((row.first_lsn, row.last_lsn?)))
        else {
            return false;
        };
        let lanes = self.lanes.iter().map(|(_, lane)| lane);
        let mut lanes = lanes.filter(|lane| lane.stripe == Some(id));
        let lsns = first.max(self.trim_lsn).max(1)..last.saturating_add(1);
        lanes.all(Lane::is_whole) && self.runs_of(id).first_uncovered(lsns).is_none()
    }
}
