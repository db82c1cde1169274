//! Serves metrics to Prometheus, for nodes, mounts and gateways. They count with the types of `dfs_rpc::metrics`.
//!
//! - `exporter.rs`: turns samples into text; `histograms.rs`: does this for histograms
//! - `port.rs`: answers over HTTP; `connections.rs`: limits its connections
//! - [`mount`] (from `dfs_rpc`), `s3.rs`: the metrics of these front ends. `deploy/node` needs them for the document of all
//!   metrics, and may not use the front ends.
mod connections;
mod exporter;
mod histograms;
mod port;
pub mod s3;

pub use dfs_rpc::metrics::mount;
pub use exporter::Exporter;
pub use port::{serve, serve_routes};
