//! The lanes that this replica writes to, with numbers that stay the same when the log gives a lane a successor.
use std::collections::VecDeque;

use dfs_log::{Appender, Draft, Ticket, Trail};
use dfs_wire::{Code, Refusal};
use futures::FutureExt;

use crate::shard::{Appended, Lane};

#[derive(Default)]
pub(super) struct Lanes {
    /// There are only a few: the lane of the current term, the lane of the term before, and a lane for digests.
    known: Vec<Writer>,
    last: u64,
}

struct Writer {
    lane: Lane,
    /// `None` if the lane accepts no more records.
    appender: Option<Appender>,
    trail: Trail,
    /// The records that are not folded yet, in order.
    awaited: VecDeque<Ticket>,
}

/// A record for one of the lanes.
pub(super) struct NewRecord {
    pub(super) lane: Lane,
    /// As in [`Appender::try_append_beside`].
    pub(super) beside: Option<u64>,
    pub(super) draft: Draft,
}

impl Lanes {
    pub(super) fn add(&mut self, appender: Appender) -> Lane {
        self.last += 1;
        let lane = Lane(self.last);
        self.known.push(Writer {
            lane,
            trail: appender.trail().clone(),
            appender: Some(appender),
            awaited: VecDeque::new(),
        });
        lane
    }

    fn writer(&mut self, lane: Lane) -> Option<&mut Writer> {
        self.known.iter_mut().find(|writer| writer.lane == lane)
    }

    fn appender(&self, lane: Lane) -> Option<&Appender> {
        let writer = self.known.iter().find(|writer| writer.lane == lane);
        writer?.appender.as_ref()
    }

    /// Returns the number that the log uses for the lane that is written to now. This may be a successor of the
    /// original lane.
    pub(super) fn log_lane(&self, lane: Lane) -> u64 {
        self.appender(lane).map_or(0, Appender::lane)
    }

    /// FOLD-P0: returns whether the lane is full.
    pub(super) fn is_full(&self, lane: Lane) -> bool {
        let appender = self.appender(lane);
        appender.is_some_and(|appender| !appender.units_with_space().is_enough())
    }

    pub(super) fn append(&mut self, record: NewRecord, is_awaited: bool) -> Appended {
        let NewRecord {
            lane,
            beside,
            draft,
        } = record;
        let writer = self.known.iter_mut().find(|writer| writer.lane == lane);
        let open = writer.and_then(|it| Some((it.appender.as_ref()?, &mut it.awaited)));
        let Some((appender, awaited)) = open else {
            let why = "this replica has closed it";
            return Appended::Refused(Refusal::new(Code::State, "the lane", why));
        };
        match appender.try_append_beside(draft, beside) {
            Ok(Ok(ticket)) => {
                let nth = ticket.nth();
                if is_awaited {
                    awaited.push_back(ticket);
                }
                Appended::Taken { nth }
            }
            Ok(Err(_full)) => Appended::Full,
            Err(why) if beside.is_some() && why.code() == Code::Conflict => Appended::Full,
            Err(refusal) => Appended::Refused(refusal),
        }
    }

    /// Finds the lane of this replica that contains a folded frame, and the number of the frame's first record in it.
    pub(super) fn place(&mut self, lane: u64, idx: u64, records: u64) -> Option<(Lane, u64)> {
        let mut known = self.known.iter_mut();
        let (writer, nth) = known.find_map(|writer| {
            let nth = writer.trail.nth(lane, idx)?;
            Some((writer, nth))
        })?;
        while let Some(_folded) = writer
            .awaited
            .pop_front_if(|first| first.nth() < nth + records)
        {}
        Some((writer.lane, nth))
    }

    /// Returns why the lane is lost, if it is. The fold shows which records are cut, but only the tickets of a lane
    /// show that it is lost.
    pub(super) fn lost(&mut self, lane: Lane) -> Option<Refusal> {
        let first = self.writer(lane)?.awaited.front_mut()?;
        first.now_or_never()?.err()
    }

    /// Closes the lane. Records that are not cut yet are still completed.
    pub(super) fn close(&mut self, lane: Lane) {
        if let Some(writer) = self.writer(lane) {
            writer.appender = None;
        }
    }

    pub(super) fn forget(&mut self, lane: Lane) {
        self.known.retain(|writer| writer.lane != lane);
    }
}
