//! The rules of a unit. Pure: no async code, sockets, disks, clocks or random numbers.
//!
//! [`Unit`] consists of parts. Each keeps one kind of facts, knows no other part, and has its own tests:
//!
//! - `cuts.rs`: how much of the sequencer's order was received
//! - `lanes.rs`: all lanes; `lane.rs`: the frames, lengths and damage of one lane (LOG-U1, LOG-U4)
//! - `stamps.rs`: the content of the cuts for these lanes, and how much of it is durable (LOG-U6)
//! - `stripes.rs`: the stripes of this unit; `copies.rs`: stripes of other units that it copies; `complete_stripes.rs`: closed
//!   stripes that it holds completely
//! - `note.rs`: stamps and lanes, which are written beside frames
//! - `witness.rs`: the last runs of lanes on other units (LOG-U12)
//! - `outdated.rs`: finds missing data that no other unit has
//! - `release.rs`: finds the part of the stream that is still needed; `fullness.rs`: decides which frames a full disk
//!   accepts (LOG-U8)
//! - `runs.rs`: maps LSNs to places in lanes; `frame_verifier.rs`: verifies frames from other units
//!
//! Events change several parts at once. Each kind of event has a file in `events/`:
//!
//! - `frames.rs`: frames are staged, written and synced
//! - `cut.rs`: a cut arrives; `base.rs`: a conversation with the sequencer begins
//! - `stripe.rs`: lanes are opened or sealed, and stripes are closed or copied
//! - `trim.rs`: the oldest part of the log is released
//! - `repair.rs`: missing data is searched for, and comes from other units
//! - `recover.rs`: the stream is read at the start
//!
//! `survey.rs` describes what a stopped unit holds. `report.rs` writes the reports to the sequencer, and `plan.rs`
//! plans the answers to a scan. `places.rs` says where in the stream the frames of LSNs are.
pub(crate) mod complete_stripes;
pub(crate) mod copies;
pub(crate) mod cuts;
pub(crate) mod events;
pub(crate) mod frame_verifier;
pub(crate) mod fullness;
pub(crate) mod lane;
pub(crate) mod lanes;
pub(crate) mod note;
pub(crate) mod outdated;
pub(crate) mod places;
pub(crate) mod plan;
pub(crate) mod release;
pub(crate) mod renewals;
pub(crate) mod report;
pub(crate) mod runs;
pub(crate) mod stamps;
pub(crate) mod stripes;
pub(crate) mod survey;
pub(crate) mod witness;

use crate::unit::complete_stripes::CompleteStripes;
use crate::unit::copies::Copies;
use crate::unit::cuts::{Cuts, Heard};
use crate::unit::fullness::Fullness;
use crate::unit::lane::Lane;
use crate::unit::lanes::Lanes;
use crate::unit::note::{Note, Notes};
use crate::unit::outdated::Ends;
use crate::unit::release::Release;
use crate::unit::report::Reported;
use crate::unit::runs::Runs;
use crate::unit::stamps::Stamps;
use crate::unit::stripes::{Peer, Stripe, Stripes};
use crate::unit::witness::Witness;

/// The complete state of a unit. It takes input and returns output, and never waits.
#[derive(Debug, Default)]
pub(crate) struct Unit {
    unit_id: u64,
    cuts: Cuts,
    lanes: Lanes,
    stamps: Stamps,
    stripes: Stripes,
    copies: Copies,
    complete_stripes: CompleteStripes,
    notes: Notes,
    witness: Witness,
    /// Records below it are released; 0: none are.
    trim_lsn: u64,
    release: Release,
    room: Fullness,
    /// The lengths of lanes whose end is on no unit, if a person has accepted this loss.
    accepted: Ends,
    reported: Reported,
}

impl Unit {
    pub(crate) fn new(unit_id: u64, cluster_id: Vec<u8>) -> Unit {
        Unit {
            unit_id,
            cuts: Cuts::new(cluster_id),
            stripes: Stripes::new(unit_id),
            ..Unit::default()
        }
    }

    pub(crate) fn heard(&self) -> Heard {
        self.cuts.heard
    }

    pub(crate) fn is_based(&self) -> bool {
        self.cuts.is_based
    }

    pub(crate) fn lane(&self, lane: u64) -> Option<&Lane> {
        self.lanes.get(lane)
    }

    /// Returns the other units that hold the stripe.
    pub(crate) fn peers(&self, stripe: u64) -> &[Peer] {
        self.stripes.peers(stripe)
    }

    /// Returns a stripe that this unit holds or copies.
    pub(crate) fn stripe(&self, id: u64) -> Option<Stripe> {
        self.stripes.get(id).or_else(|| self.copies.get(id))
    }

    /// Returns the runs that include those of this stripe.
    pub(crate) fn runs_of(&self, stripe: u64) -> &Runs {
        let copied = self.copies.runs(stripe);
        let copied = copied.filter(|_| !self.stripes.has(stripe));
        copied.unwrap_or(self.stamps.runs())
    }

    /// Returns the LSN up to which all records of the stripe are known, from `lsn` on.
    pub(crate) fn covered_until(&self, stripe: u64, lsn: u64) -> Option<u64> {
        let known = self.runs_of(stripe).covered_until(lsn);
        let last = self.stripe(stripe).and_then(|stripe| stripe.last_lsn);
        let beyond = last.is_some_and(|last| lsn > last);
        known.or(beyond.then_some(u64::MAX))
    }

    /// Returns the id of the lane's stripe, if the stripe is copied here.
    fn copied_of(&self, lane: &Lane) -> Option<u64> {
        let is_copied = |id: &u64| self.copies.has(*id) && !self.stripes.has(*id);
        lane.stripe.filter(is_copied)
    }

    /// Returns the notes to write into the stream, the oldest first. The caller writes them before any frame that it
    /// stages from now on.
    pub(crate) fn take_notes(&mut self) -> Vec<Note> {
        let witnessed = self.witness.take();
        if !witnessed.is_empty() {
            self.notes.push(Note::Witnessed(witnessed));
        }
        self.notes.take()
    }

    pub(crate) fn know_format(&mut self, format: u32) {
        self.witness.format = format;
    }

    /// Witnessed runs do not count, because they are no reason for a write.
    pub(crate) fn notes_waiting(&self) -> usize {
        self.notes.waiting()
    }
}
