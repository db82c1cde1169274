//! Decides whether the last search for the files of range pins still counts (FOLD-K5).
use std::collections::BTreeMap;
use std::time::Duration;

use dfs_wire::v1;
use tokio::time::Instant;

use crate::machinery::rest::Rest;

/// After a pin that blocks writers has moved. They wait for the next search.
const REST_OF_WRITERS: Rest = Rest::times(3);

/// A search that has ended.
pub(super) struct Measured {
    ended: Instant,
    took: Duration,
    /// The LSNs of the pins when it began.
    lsns: BTreeMap<String, u64>,
}

impl Measured {
    /// `before` has the pins when the search began.
    pub(super) fn new(begun: Instant, ended: Instant, before: &[v1::PinReport]) -> Measured {
        let pins = before.iter().filter_map(|it| it.pin.as_ref());
        Measured {
            ended,
            took: ended - begun,
            lsns: pins.map(|pin| (pin.id().to_string(), pin.lsn)).collect(),
        }
    }

    fn has_moved(&self, pin: &v1::NamedPin) -> bool {
        self.lsns.get(&pin.id().to_string()) != Some(&pin.lsn)
    }

    pub(super) fn is_outdated(&self, now: Instant, reports: &[v1::PinReport]) -> bool {
        let mut pins = reports.iter().filter_map(|it| it.pin.as_ref());
        let rest = match pins.any(|pin| pin.blocks_writers && self.has_moved(pin)) {
            true => REST_OF_WRITERS,
            false => Rest::SEARCH,
        };
        now >= self.ended + rest.after(self.took)
    }

    /// Returns whether a pin may be over its budget only because of files that it has given up during the search.
    pub(super) fn may_be_too_high(&self, reports: &[v1::PinReport]) -> bool {
        let over = reports
            .iter()
            .filter(|it| it.used_bytes() > it.budget_bytes);
        let mut pins = over.filter_map(|it| it.pin.as_ref());
        pins.any(|pin| !pin.blocks_writers && self.has_moved(pin))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_mins(1);

    fn pin(lsn: u64, file_bytes: u64, blocks_writers: bool) -> [v1::PinReport; 1] {
        let pin = v1::NamedPin {
            kind: v1::NamedPinKind::Consumer as i32,
            name: "c".into(),
            lsn,
            blocks_writers,
            ..v1::NamedPin::default()
        };
        [v1::PinReport {
            pin: Some(pin),
            file_bytes,
            budget_bytes: 100,
            ..v1::PinReport::default()
        }]
    }

    #[test]
    fn a_pin_that_has_moved_is_measured_again_before_it_loses_changes_or_blocks_for_long() {
        let begun = dfs_env::Env::real().now();
        let measured = Measured::new(begun, begun + MINUTE, &pin(5, 0, false));
        assert!(measured.may_be_too_high(&pin(6, 101, false)));
        assert!(!measured.may_be_too_high(&pin(6, 100, false)));
        assert!(!measured.may_be_too_high(&pin(5, 101, false)));

        let first_due = |reports: [v1::PinReport; 1]| {
            (1..60).find(|minutes| measured.is_outdated(begun + MINUTE * *minutes, &reports))
        };
        let all = [pin(6, 101, true), pin(5, 101, true), pin(6, 101, false)];
        assert_eq!(all.map(first_due), [Some(4), Some(21), Some(21)]);
    }
}
