//! Pure rules for the erasure coding of extents: k data shards and m parity shards. Any k of them restore the extent.
//!
//! - `stripes.rs`: which byte of an extent lies in which shard
//! - `encode.rs`: makes the shards of an extent
//! - `restore.rs`: computes data shards that are missing
//!
//! The code is systematic: data shards hold the bytes of the extent unchanged, so a read decodes only if a shard is
//! missing. The extent is laid out row by row over the data shards, in cells of 64 KiB. So a short range lies in one
//! shard, and a long one is read from all shards in parallel.

mod encode;
mod restore;
mod stripes;

use dfs_wire::v1::redundancy::Rule;
use dfs_wire::{Refusal, v1};

pub use encode::{Encoded, Shard, encode};
pub use restore::restore;
pub use stripes::{Cell, Stripes};

/// The number of shards of an extent. Any `data` of them are enough to read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scheme {
    data: u32,
    parity: u32,
}

impl Scheme {
    /// # Errors
    /// INVALID unless there is at least one shard of each kind, and at most [`dfs_wire::limits::SHARDS_MAX`] in all.
    pub fn new(data: u32, parity: u32) -> Result<Scheme, Refusal> {
        let rule = Some(Rule::Rs(v1::ReedSolomon { data, parity }));
        v1::Redundancy { rule }.needs()?;
        Ok(Scheme { data, parity })
    }

    /// Returns how extents are encoded in a group; `None`: each unit has a whole copy.
    ///
    /// # Errors
    /// As [`Scheme::new`].
    pub fn of(group: &v1::Group) -> Result<Option<Scheme>, Refusal> {
        Scheme::of_rule(group.redundancy.and_then(|redundancy| redundancy.rule))
    }

    /// Does the same for a rule.
    ///
    /// # Errors
    /// As [`Scheme::new`].
    pub fn of_rule(rule: Option<Rule>) -> Result<Option<Scheme>, Refusal> {
        match rule {
            Some(Rule::Rs(rule)) => Scheme::try_from(rule).map(Some),
            Some(Rule::Replicated(_)) | None => Ok(None),
        }
    }

    /// Returns the bytes that each unit stores of an extent: a shard, or without a scheme a whole copy.
    pub fn copy_length(scheme: Option<Scheme>, length: u32) -> u32 {
        scheme.map_or(length, |scheme| Stripes::new(scheme, length).shard_length())
    }

    pub fn data(self) -> u32 {
        self.data
    }

    pub fn parity(self) -> u32 {
        self.parity
    }

    /// The number of shards from which on an extent counts as stored. With one less, the next loss would destroy it.
    pub(crate) fn durable(self) -> usize {
        self.data as usize + 1
    }

    /// The number of shards of both kinds. Data shards have the lowest indexes.
    pub fn shards(self) -> u32 {
        self.data + self.parity
    }
}

impl TryFrom<v1::ReedSolomon> for Scheme {
    type Error = Refusal;

    fn try_from(rule: v1::ReedSolomon) -> Result<Scheme, Refusal> {
        Scheme::new(rule.data, rule.parity)
    }
}
