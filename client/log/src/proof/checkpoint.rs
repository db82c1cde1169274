//! Signs a range of records, and checks records against what was signed.
use std::ops::Range;

use bytes::Bytes;
use dfs_keys::{Hash, PublicKey, Signature, Signer};
use dfs_wire::{Code, Refusal, v1};

use super::inclusion::Proof;
use super::leaf::{Effects, Leaf};
use super::statement::Statement;
use super::tree;
use crate::shared_log::Lsn;

/// A checkpoint has at most this many records, so that their hashes fit into a few megabytes.
pub const RECORDS_MAX: u64 = 1 << 16;
/// A checkpoint keeps the roots of at most this many subtrees. A proof then needs only the records of one of them, and an
/// altered record is narrowed down to it.
const PARTS_MAX: u64 = 64;
/// All parts of this size together take milliseconds, so other threads get a turn between them.
const LONG_PART_RECORDS: usize = 128;

/// The contents of a checkpoint that is to be signed.
#[derive(Debug)]
pub struct Unsigned<'a> {
    pub cluster_id: &'a [u8],
    pub previous: Option<&'a Statement>,
    /// Records with consecutive LSNs.
    pub leaves: &'a [Leaf],
    pub effects: Effects,
}

/// A checkpoint whose signature is valid for the key that it names. The caller decides if it trusts that key.
#[derive(Clone, Debug, PartialEq)]
pub struct Checkpoint {
    statement: Statement,
    signature: Signature,
    part_roots: Vec<Hash>,
    effects: Effects,
}

impl Unsigned<'_> {
    /// Returns `None` if there are no records, or more than [`RECORDS_MAX`].
    pub fn sign(self, signer: &Signer) -> Option<Checkpoint> {
        let (first, last) = (self.leaves.first()?, self.leaves.last()?);
        let records = Some(self.leaves.len() as u64).filter(|count| *count <= RECORDS_MAX)?;
        let parts = self.leaves.chunks(part_size(records) as usize);
        let root_of = |part: &[Leaf]| {
            if part.len() >= LONG_PART_RECORDS {
                dfs_env::give_way();
            }
            tree::root(&hashes(part, &self.effects))
        };
        let part_roots: Vec<Hash> = parts.map(root_of).collect();
        let statement = Statement {
            cluster_id: self.cluster_id.to_vec(),
            number: self.previous.map_or(1, |previous| previous.number + 1),
            first_lsn: first.lsn,
            last_lsn: last.lsn,
            log_time_us: last.log_time_us,
            root: tree::root(&part_roots),
            previous: self.previous.map(Statement::hash).unwrap_or_default(),
            key: signer.public_key(),
        };
        Some(Checkpoint {
            signature: signer.sign(statement.to_string().as_bytes()),
            statement,
            part_roots,
            effects: self.effects,
        })
    }
}

/// Parts are subtrees because their size is a power of two. So the tree over their roots is the tree over all records.
fn part_size(records: u64) -> u64 {
    records.div_ceil(PARTS_MAX).next_power_of_two()
}

fn hashes(leaves: &[Leaf], effects: &Effects) -> Vec<Hash> {
    let hash = |leaf: &Leaf| leaf.hash(effects.at(leaf.lsn));
    leaves.iter().map(hash).collect()
}

impl Statement {
    /// Returns the statement of a checkpoint without checking it, or `None` if a field has the wrong length.
    pub fn of(wire: &v1::Checkpoint) -> Option<Statement> {
        Some(Statement {
            cluster_id: wire.cluster_id.to_vec(),
            number: wire.number,
            first_lsn: wire.first_lsn,
            last_lsn: wire.last_lsn,
            log_time_us: wire.log_time_us,
            root: wire.root[..].try_into().ok()?,
            previous: wire.previous[..].try_into().ok()?,
            key: PublicKey::from_slice(&wire.public_key)?,
        })
    }
}

impl Checkpoint {
    /// Checks the signature, and that the roots of the parts belong to it.
    ///
    /// # Errors
    /// [`Code::Corrupt`].
    pub fn from_wire(wire: &v1::Checkpoint) -> Result<Checkpoint, Refusal> {
        let refuse = |why: &str| {
            let what = format!("checkpoint {}", wire.number);
            Refusal::new(Code::Corrupt, what, why)
        };
        let signature = Signature::try_from(&wire.signature[..]).ok();
        let (Some(statement), Some(signature)) = (Statement::of(wire), signature) else {
            return Err(refuse("a field has the wrong length"));
        };
        if !statement.has_signature(&signature) {
            return Err(refuse("its signature is not valid"));
        }
        let (part_roots, rest) = wire.part_roots.as_chunks::<32>();
        let records = statement.records().filter(|count| *count <= RECORDS_MAX);
        let parts = records.map(|records| records.div_ceil(part_size(records)));
        if parts != Some(part_roots.len() as u64)
            || !rest.is_empty()
            || tree::root(part_roots) != statement.root
        {
            return Err(refuse("the hashes of its parts are not the signed ones"));
        }
        Ok(Checkpoint {
            statement,
            signature,
            part_roots: part_roots.to_vec(),
            effects: Effects {
                known_from_lsn: wire.effects_from_lsn,
                voids: wire.voids.clone(),
            },
        })
    }

    pub fn to_wire(&self) -> v1::Checkpoint {
        let statement = &self.statement;
        v1::Checkpoint {
            cluster_id: statement.cluster_id.clone().into(),
            number: statement.number,
            first_lsn: statement.first_lsn,
            last_lsn: statement.last_lsn,
            log_time_us: statement.log_time_us,
            root: Bytes::copy_from_slice(&statement.root),
            previous: Bytes::copy_from_slice(&statement.previous),
            public_key: Bytes::copy_from_slice(statement.key.bytes()),
            signature: Bytes::copy_from_slice(&self.signature),
            part_roots: Bytes::copy_from_slice(self.part_roots.as_flattened()),
            effects_from_lsn: self.effects.known_from_lsn,
            voids: self.effects.voids.clone(),
        }
    }

    pub fn statement(&self) -> &Statement {
        &self.statement
    }

    pub fn lsns(&self) -> Range<Lsn> {
        self.statement.first_lsn..self.statement.last_lsn + 1
    }

    /// Returns true if this checkpoint is the next one after `previous`. Records between the two were trimmed unsigned.
    pub fn follows(&self, previous: &Statement) -> bool {
        let own = &self.statement;
        own.previous == previous.hash()
            && own.number.checked_sub(1) == Some(previous.number)
            && own.first_lsn > previous.last_lsn
    }

    fn part_size(&self) -> u64 {
        part_size(self.lsns().end - self.lsns().start)
    }

    /// Returns the ranges of records that can be checked on their own, in order.
    pub fn parts(&self) -> Vec<Range<Lsn>> {
        let (size, lsns) = (self.part_size(), self.lsns());
        let firsts = lsns.clone().step_by(size as usize);
        let part = |first: Lsn| first..lsns.end.min(first.saturating_add(size));
        firsts.map(part).collect()
    }

    /// Returns true if a promotion of the log has given records of this part new log times after they were signed.
    pub fn is_outdated(&self, part: &Range<Lsn>, renewals: &[v1::Renewal]) -> bool {
        let signed_us = self.statement.log_time_us;
        let renews = |it: &v1::Renewal| it.from_lsn < part.end && signed_us < it.log_time_us;
        renewals.iter().any(renews)
    }

    /// Returns true if these are all records of one part, exactly as they were signed.
    pub fn has_signed(&self, part: &[Leaf]) -> bool {
        self.place_of(part).is_some()
    }

    /// Returns the number of the part that has exactly these records.
    fn place_of(&self, part: &[Leaf]) -> Option<usize> {
        let offset = part.first()?.lsn.checked_sub(self.statement.first_lsn)?;
        let place = usize::try_from(offset / self.part_size()).ok()?;
        let root = tree::root(&hashes(part, &self.effects));
        (self.part_roots.get(place) == Some(&root)).then_some(place)
    }

    /// Makes the proof for one record of a part. Returns `None` if the part or the record is not what was signed.
    pub fn prove(&self, part: &[Leaf], lsn: Lsn, record: Bytes) -> Option<Proof> {
        let place = self.place_of(part)?;
        let index = part.iter().position(|leaf| leaf.lsn == lsn)?;
        let mut path = tree::path(&hashes(part, &self.effects), index);
        path.extend(tree::path(&self.part_roots, place));
        let proof = Proof {
            statement: self.statement.clone(),
            signature: self.signature,
            lsn,
            log_time_us: part[index].log_time_us,
            effect: self.effects.at(lsn),
            record,
            path,
        };
        proof.leads_to_root().then_some(proof)
    }
}
