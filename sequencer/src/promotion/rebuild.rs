//! Builds the order of a promoted log.
use super::{Findings, UnitFound, merge, newer};
use crate::order::{Lane, Order};
use dfs_wire::format::FORMAT;
use dfs_wire::v1::{self, UnitState};
use dfs_wire::{Refusal, frame};

/// New numbers continue this far after the last known ones. The lost sequencers may have given higher numbers that
/// units and processes have seen only in memory.
const JUMP: u64 = 1 << 32;
/// If log time was ahead of the clocks, its last value is not known: the units may have missed the last cuts, which were
/// made within seconds. Log time moves ahead by this much. More would make all history look older.
const AHEAD_US: u64 = 10_000_000;

impl Findings {
    /// Builds the order with which the log continues. Missing units that were needed are removed. `now_us`: the time
    /// of this machine's clock. `mark`: a random number.
    ///
    /// # Errors
    /// Like [`super::judge`].
    pub fn rebuild(
        &self,
        order: &Order,
        units: &[UnitFound],
        now_us: u64,
        mark: u64,
    ) -> Result<Order, Refusal> {
        let mut new = newer::complete(order, units, &self.missing)?;
        self.set_witnessed_aside(&mut new, units);
        for (id, merged) in merge(&new, units)? {
            if let Some(row) = new.lanes.get_mut(&id) {
                row.cut_at(merged.cut_idx, merged.cut_chain);
            }
        }
        // Older builds do not check renewals, and halt on repeated frames. From now on they are refused.
        new.format = FORMAT;
        new.forget_runs(mark);
        let newest = |of: fn(&UnitFound) -> u64| units.iter().map(of).max().unwrap_or(0);
        let log_time_us = order.log_time_us.max(newest(|unit| unit.log_time_us));
        new.log_time_us = match log_time_us < now_us {
            true => now_us,
            false => log_time_us + AHEAD_US,
        };
        new.cut_seq = order.cut_seq.max(newest(|unit| unit.newest.cut_seq)) + JUMP;
        new.applied_index = order
            .applied_index
            .max(newest(|unit| unit.newest.raft_index))
            + JUMP;
        new.next_lsn = self.stamped_end;
        new.cuts.clear();
        new.renewals.push(v1::Renewal {
            from_lsn: self.stamped_end,
            log_time_us: new.log_time_us,
            ..v1::Renewal::default()
        });
        self.append_tail(&mut new);
        self.shorten_history(&mut new);
        self.move_bounds(&mut new);
        newer::close(&mut new, order, &self.present);
        for lane in self.ended.keys() {
            if let Some(row) = new.lanes.get_mut(lane) {
                (row.sealed, row.end_lsn) = (true, new.next_lsn);
            }
        }
        for unit in &self.needed {
            if let Some(row) = new.units.get_mut(unit) {
                row.set_state(UnitState::Dead);
                row.removed = true;
            }
        }
        Ok(new)
    }

    /// Each run gets a cut of its own, because a cut has its lanes in the order of their ids.
    fn append_tail(&self, new: &mut Order) {
        for run in &self.tail {
            if let Some(row) = new.lanes.get_mut(&run.lane) {
                row.cut_at(
                    run.to_idx,
                    Some(frame::chain_of(run.chain_high, run.chain_low)),
                );
            }
            new.cut_seq += 1;
            new.applied_index += 1;
            new.cuts.push_back(v1::Cut {
                cut_seq: new.cut_seq,
                raft_index: new.applied_index,
                first_lsn: new.next_lsn,
                log_time_us: new.log_time_us,
                lanes: vec![*run],
            });
            new.next_lsn += run.to_idx - run.from_idx;
        }
    }

    /// Removes snapshots of states above the stamps, because the order of those records has changed.
    fn shorten_history(&self, new: &mut Order) {
        let history = &mut new.history;
        history.trim_lsn = history.trim_lsn.max(match self.first_lsn {
            1 => 0,
            first => first,
        });
        for shard in history.snapshots.values_mut() {
            shard.rows.retain(|row| row.lsn < self.stamped_end);
        }
        history.snapshots.retain(|_, shard| !shard.rows.is_empty());
        for pin in history.pins.values_mut() {
            pin.lsn = pin.lsn.min(self.stamped_end).max(history.trim_lsn);
        }
    }

    /// Lets stripes and lanes include the LSNs above the stamps. Records whose LSNs were given up lie there too, even if
    /// their stripe was closed long before.
    fn move_bounds(&self, new: &mut Order) {
        let next_lsn = new.next_lsn;
        let lanes: Vec<u64> = self.tail.iter().map(|run| run.lane).collect();
        let rows = lanes.iter().filter_map(|id| new.lanes.get(id));
        let stripes: Vec<u64> = rows.map(|row| row.stripe).collect();
        for (id, stripe) in &mut new.stripes {
            if stripe.closed && (stripe.last_lsn >= self.stamped_end || stripes.contains(id)) {
                stripe.last_lsn = next_lsn - 1;
            }
            stripe.first_lsn = stripe.first_lsn.min(self.stamped_end);
        }
        for (id, lane) in &mut new.lanes {
            if lane.sealed && (lane.end_lsn > self.stamped_end || lanes.contains(id)) {
                lane.end_lsn = next_lsn;
            }
        }
    }
}

impl Lane {
    fn cut_at(&mut self, idx: u64, chain: Option<u128>) {
        if let Some(chain) = chain {
            self.length = idx;
            (self.chain_high, self.chain_low) = frame::chain_halves(chain);
        }
    }
}
