//! Decides whether a write fits on the disks of the cluster, from a measurement and the bytes that were written since.

/// A byte takes several copies, and other machines write too. So the mount measures again after this part of the free space.
const SHARE: u64 = 8;
/// A measurement reaches every log unit. While programs write, it is repeated in the background at this age.
const RENEW_AFTER_US: u64 = 5_000_000;
/// At this age, a write waits for a new measurement.
const KEPT_FOR_US: u64 = 2 * RENEW_AFTER_US;
/// A refusal holds for this long, so that a program that keeps trying causes few requests.
const FULL_FOR_US: u64 = 2_000_000;

#[derive(Default)]
pub(crate) struct Room {
    /// The bytes of all writes so far, and the value that this sum may reach.
    taken: u64,
    limit: u64,
    measured_us: u64,
    is_used: bool,
    full_until_us: u64,
}

impl Room {
    pub(crate) fn fits(&self, bytes: u64, now_us: u64) -> bool {
        let is_known = now_us < self.measured_us + KEPT_FOR_US;
        bytes == 0 || (is_known && self.taken + bytes <= self.limit)
    }

    pub(crate) fn take(&mut self, bytes: u64) {
        (self.taken, self.is_used) = (self.taken + bytes, true);
    }

    /// Returns the bytes that a measurement will include if it begins now.
    pub(crate) fn stored(&self, unsaved: u64) -> u64 {
        self.taken.saturating_sub(unsaved)
    }

    /// `stored` is from the start of the measurement. If `free` is not known, all writes fit.
    pub(crate) fn note_measured(&mut self, stored: u64, free: Option<u64>, now_us: u64) {
        self.limit = free.map_or(u64::MAX, |free| stored + free / SHARE);
        (self.measured_us, self.is_used) = (now_us, false);
    }

    /// Makes the next write measure again. A refused store does not show that other files lack space: its policy may need
    /// more units than theirs.
    pub(crate) fn distrust(&mut self) {
        (self.limit, self.is_used) = (0, false);
    }

    pub(crate) fn note_full(&mut self, now_us: u64) {
        self.distrust();
        self.full_until_us = now_us + FULL_FOR_US;
    }

    pub(crate) fn is_full(&self, now_us: u64) -> bool {
        now_us < self.full_until_us
    }

    pub(crate) fn is_due(&self, now_us: u64) -> bool {
        self.is_used && now_us >= self.measured_us + RENEW_AFTER_US
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsaved_bytes_count_against_a_measurement_until_it_is_too_old() {
        let mut room = Room::default();
        assert!(!room.fits(1, 0));
        room.take(70);
        room.note_measured(room.stored(30), Some(100 * SHARE), 0);
        room.take(20);
        assert!(room.fits(50, 0) && !room.fits(51, 0));
        assert!(room.is_due(RENEW_AFTER_US) && !room.fits(1, KEPT_FOR_US));
    }

    #[test]
    fn a_refused_store_asks_for_a_measurement_and_only_a_refused_write_stops_others() {
        let mut room = Room::default();
        room.note_measured(0, None, 0);
        assert!(room.fits(1 << 50, 0));
        room.distrust();
        assert!(!room.fits(1, 0) && !room.is_full(0));
        room.note_measured(0, Some(SHARE), 0);
        assert!(room.fits(1, 0));
        room.note_full(0);
        assert!(!room.fits(1, 0) && room.is_full(0) && !room.is_full(FULL_FOR_US));
    }
}
