//! The metrics of a process and its roles. `dfs_metrics` exports them.
//!
//! Roles count in plain atomics, which are read once for each scrape (decisions/0001-metrics.md).
mod own;
pub mod table;

pub(crate) use own::{Own, own_samples};
