//! Tests extents on units that have faults.
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

mod capabilities;
mod coding;
mod compressed;
mod fake;
mod late;
mod loading;
mod narrow;
mod scattered;
mod shards;
mod storing;
