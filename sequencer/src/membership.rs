//! The leader's knowledge of units and processes. It is kept only in memory (LOG-D1, D2, D5).
//!
//! Pure: takes reports and times, and returns candidates and verdicts. Times are µs of a monotonic clock.
pub(crate) mod absences;
#[cfg(test)]
mod absences_tests;
pub(crate) mod attendance;
pub(crate) mod clocks;
pub(crate) mod copies;
#[cfg(test)]
mod copies_tests;
pub(crate) mod crowded;
#[cfg(test)]
mod crowded_tests;
mod forgetting;
pub(crate) mod holders;
#[cfg(test)]
mod holders_tests;
pub(crate) mod holdings;
#[cfg(test)]
mod holdings_tests;
mod in_full;
pub(crate) mod leaving;
pub(crate) mod losses;
#[cfg(test)]
mod losses_tests;
pub(crate) mod placement;
#[cfg(test)]
mod placement_tests;
pub(crate) mod pulses;
pub(crate) mod strays;
pub(crate) mod touched;
pub(crate) mod watches;
#[cfg(test)]
mod watches_tests;
