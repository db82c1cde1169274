//! The facts about one record that a checkpoint signs.
use std::fmt::{self, Display, Formatter};

use dfs_keys::Hash;
use dfs_wire::v1;

use super::tree;
use crate::shared_log::Lsn;

/// Says if a record has changed the state. The numbers are part of the hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Effect {
    Applied = 0,
    /// A guard of its frame failed (FOLD-G4).
    Void = 1,
    /// The record was older than the retention when it was signed, so the signer did not know any more (FOLD-G5).
    Unknown = 2,
}

impl Effect {
    pub fn name(self) -> &'static str {
        match self {
            Effect::Applied => "applied",
            Effect::Void => "void",
            Effect::Unknown => "unknown",
        }
    }

    pub(super) fn by_name(name: &str) -> Option<Effect> {
        let all = [Effect::Applied, Effect::Void, Effect::Unknown];
        all.into_iter().find(|effect| effect.name() == name)
    }
}

impl Display for Effect {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The effects of a range of records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Effects {
    /// The effects of earlier records are not known.
    pub known_from_lsn: Lsn,
    /// In the order of their LSNs.
    pub voids: Vec<v1::VoidRun>,
}

impl Effects {
    pub fn at(&self, lsn: Lsn) -> Effect {
        let begun = self.voids.partition_point(|run| run.first_lsn <= lsn);
        match self.voids[..begun].last() {
            _ if lsn < self.known_from_lsn => Effect::Unknown,
            Some(run) if lsn.saturating_sub(run.first_lsn) < run.records => Effect::Void,
            _ => Effect::Applied,
        }
    }
}

/// A record at its place in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leaf {
    pub lsn: Lsn,
    pub log_time_us: u64,
    /// SHA-256 of the encoded record.
    pub record_hash: Hash,
}

impl Leaf {
    pub(super) fn hash(&self, effect: Effect) -> Hash {
        tree::leaf(&[
            &self.lsn.to_be_bytes()[..],
            &self.log_time_us.to_be_bytes()[..],
            &[effect as u8][..],
            &self.record_hash[..],
        ])
    }
}
