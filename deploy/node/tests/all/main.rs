//! Tests whole nodes with real files and connections.

mod damage;
mod extents;
mod failover;
mod growing;
mod metrics;
mod mirrors;
mod ports;
mod processes;
mod records;
mod replicas;
mod restore;
mod shared_log;
mod start_errors;
mod traces;
mod users;
mod wrong_configurations;
