//! The commands of `dfsctl` that belong to S3.
pub mod development;
pub mod gateway;
pub mod share;
