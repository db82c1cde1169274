//! The reference file system. It defines the result of every operation, and is written to be easy to read.
//!
//! - [`Model`] (`model.rs`): the states at all LSNs
//! - `tree.rs`: one state, a map from complete paths to nodes, without inodes, rows or deltas
//! - `acl.rs`: POSIX.1e ACLs
//! - `operations.rs`: changes a state as a request asks, or refuses the request; `operations/posix.rs`: the same for
//!   requests that only mounts send; `operations/ranges.rs`: ranges of files; `operations/quotas.rs`: quotas
//!
//! It shares only the protobuf messages with the code that it judges.
mod acl;
mod model;
mod operations;
mod tree;

pub use acl::Acl;
pub use model::{Model, Who};
pub use operations::{Byte, bytes_of, judged};
pub use tree::{Node, Quota, Tree};
