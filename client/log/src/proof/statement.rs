//! The text that the key of a cluster signs, and the reading of such lines.
use std::fmt::{self, Display, Formatter};
use std::str::Lines;

use dfs_env::hex;
use dfs_keys::{Hash, PublicKey, Signature, sha256};

use crate::shared_log::Lsn;

/// Says which records a cluster had in a range of its log. The printed form is what is signed, and never changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    pub cluster_id: Vec<u8>,
    /// Counts the checkpoints of the cluster, from 1.
    pub number: u64,
    pub first_lsn: Lsn,
    pub last_lsn: Lsn,
    /// The log time of the last record.
    pub log_time_us: u64,
    /// The root of the hash tree over the records.
    pub root: Hash,
    /// The hash of the statement before this one; zeros for the first.
    pub previous: Hash,
    pub key: PublicKey,
}

impl Display for Statement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "dfs checkpoint 1")?;
        writeln!(f, "cluster {}", hex::encode(&self.cluster_id))?;
        writeln!(f, "number {}", self.number)?;
        writeln!(f, "first_lsn {}", self.first_lsn)?;
        writeln!(f, "last_lsn {}", self.last_lsn)?;
        writeln!(f, "last_log_time_us {}", self.log_time_us)?;
        writeln!(f, "root {}", hex::encode(&self.root))?;
        writeln!(f, "previous {}", hex::encode(&self.previous))?;
        writeln!(f, "key {}", self.key)
    }
}

impl Statement {
    pub fn hash(&self) -> Hash {
        sha256(self.to_string().as_bytes())
    }

    /// Returns the number of records, or `None` if the LSNs are no range.
    pub fn records(&self) -> Option<u64> {
        let end = self.last_lsn.checked_add(1)?;
        end.checked_sub(self.first_lsn).filter(|count| *count > 0)
    }

    /// Returns true if the key that the statement names has made the signature.
    pub(super) fn has_signature(&self, signature: &Signature) -> bool {
        self.key.has_signed(self.to_string().as_bytes(), signature)
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Option<Statement> {
        fields.text("dfs").filter(|rest| *rest == "checkpoint 1")?;
        Some(Statement {
            cluster_id: fields.bytes("cluster")?,
            number: fields.number("number")?,
            first_lsn: fields.number("first_lsn")?,
            last_lsn: fields.number("last_lsn")?,
            log_time_us: fields.number("last_log_time_us")?,
            root: fields.array("root")?,
            previous: fields.array("previous")?,
            key: PublicKey::from_digits(fields.text("key")?)?,
        })
    }
}

/// Lines that consist of a name, a space and a value. Each call takes a line, and returns `None` if it is not as expected.
pub(super) struct Fields<'a>(pub(super) Lines<'a>);

impl<'a> Fields<'a> {
    pub(super) fn text(&mut self, name: &str) -> Option<&'a str> {
        self.0.next()?.strip_prefix(name)?.strip_prefix(' ')
    }

    pub(super) fn number(&mut self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    pub(super) fn bytes(&mut self, name: &str) -> Option<Vec<u8>> {
        hex::decode(self.text(name)?)
    }

    pub(super) fn array<const N: usize>(&mut self, name: &str) -> Option<[u8; N]> {
        self.bytes(name)?.try_into().ok()
    }
}
