//! The proof that one record is in a signed checkpoint, and its form as text.
use std::fmt::{self, Display, Formatter};

use bytes::Bytes;
use dfs_env::hex;
use dfs_keys::{Hash, PublicKey, Signature, sha256};
use dfs_wire::{Code, Refusal};

use super::leaf::{Effect, Leaf};
use super::statement::{Fields, Statement};
use super::tree;
use crate::shared_log::Lsn;

/// No proof is longer. A record has at most 1 MiB, and each byte takes two digits.
pub const PROOF_BYTES_MAX: u64 = 4 << 20;

/// A record, and all that is needed to check it with a public key. Trust nothing in it before [`Proof::check`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proof {
    pub statement: Statement,
    pub signature: Signature,
    pub lsn: Lsn,
    pub log_time_us: u64,
    pub effect: Effect,
    /// Encoded `v1::Record`.
    pub record: Bytes,
    pub path: Vec<Hash>,
}

impl Display for Proof {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "dfs proof 1")?;
        write!(f, "{}", self.statement)?;
        writeln!(f, "signature {}", hex::encode(&self.signature))?;
        writeln!(f, "lsn {}", self.lsn)?;
        writeln!(f, "log_time_us {}", self.log_time_us)?;
        writeln!(f, "effect {}", self.effect)?;
        writeln!(f, "record {}", hex::encode(&self.record))?;
        for hash in &self.path {
            writeln!(f, "path {}", hex::encode(hash))?;
        }
        Ok(())
    }
}

impl Proof {
    /// Reads the printed form. Only the ends of lines may differ from it.
    pub fn parse(text: &str) -> Option<Proof> {
        let mut fields = Fields(text.lines());
        fields.text("dfs").filter(|rest| *rest == "proof 1")?;
        let proof = Proof {
            statement: Statement::read(&mut fields)?,
            signature: fields.array("signature")?,
            lsn: fields.number("lsn")?,
            log_time_us: fields.number("log_time_us")?,
            effect: Effect::by_name(fields.text("effect")?)?,
            record: fields.bytes("record")?.into(),
            path: std::iter::from_fn(|| fields.array::<32>("path")).collect(),
        };
        let is_exact = proof.to_string().lines().eq(text.lines());
        is_exact.then_some(proof)
    }

    /// Checks that one of these keys has signed the record, with its LSN, its log time and its effect.
    ///
    /// # Errors
    /// [`Code::Corrupt`].
    pub fn check(&self, trusted: &[PublicKey]) -> Result<(), Refusal> {
        let key = self.statement.key;
        let why = if !trusted.contains(&key) {
            format!("it names the key {key}, which is not one of the given keys")
        } else if !self.statement.has_signature(&self.signature) {
            "the signature of its checkpoint is not valid".to_owned()
        } else if !self.leads_to_root() {
            "its record is not the one that was signed".to_owned()
        } else {
            return Ok(());
        };
        Err(Refusal::new(Code::Corrupt, "the proof is not valid", why))
    }

    pub(super) fn leads_to_root(&self) -> bool {
        let leaf = Leaf {
            lsn: self.lsn,
            log_time_us: self.log_time_us,
            record_hash: sha256(&self.record),
        };
        let index = self.lsn.checked_sub(self.statement.first_lsn);
        let (Some(index), Some(size)) = (index, self.statement.records()) else {
            return false;
        };
        let root = tree::root_by_path(leaf.hash(self.effect), index, size, &self.path);
        root == Some(self.statement.root)
    }
}
