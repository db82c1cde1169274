//! Reads policies of S3, and decides requests by them. It does no I/O: the gateway and `dfsctl policy` supply the facts.
//!
//! - `document.rs`: the JSON of a policy; `pattern.rs`: wildcards and variables; `condition.rs`: conditions
//! - `actions.rs`: the names of the actions of S3
//! - `request.rs`: the user, the action and the facts that are judged
//! - `bucket.rs`: the settings of a bucket that decide about access
//! - `decide.rs`: combines the policies of the bucket, the user and the session
//!
//! deploy/docs/s3-policies.md describes the language.
mod actions;
mod bucket;
mod condition;
mod decide;
mod document;
mod pattern;
mod request;

#[cfg(test)]
mod fuzz_tests;
#[cfg(test)]
mod tests;

pub use bucket::{BucketRules, PUBLIC_BLOCK, PublicBlock};
pub use decide::{Decision, Outcome, Policies};
pub use document::{Holder, Policy};
pub use request::{Facts, Request, User, is_condition_key};
