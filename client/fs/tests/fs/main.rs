//! Tests the library against roles in memory that fail on request.
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

mod capabilities;
mod extensions;
#[allow(dead_code, reason = "the tests of dfs-transfer use the rest")]
mod fake;
mod journal;
mod newest;
mod operations;
mod pending_retries;
mod releases;
mod session;
mod traces;
mod uploads;
