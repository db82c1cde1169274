//! Compares the digests of a replay with those that the replicas wrote into the log (FOLD-X4b).
use dfs_wire::{Code, Refusal, v1};

/// The result of comparing every `DigestTaken` so far. A cluster with one replica writes none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digests {
    /// The number of records that have the digest of the replay.
    pub equal: u64,
    /// The number of records that have another one. A replica whose state was wrong has written them, or the replay is
    /// wrong: [`Digests::check`] says which.
    pub different: u64,
    /// The highest LSN at which a replica had the digest of the replay. A digest covers all records before it.
    pub confirmed_lsn: u64,
    /// The highest LSN at which a replica had another digest.
    pub differing_lsn: u64,
}

impl Digests {
    /// `own`: the digest of the replay at that LSN, if it is still known.
    pub(super) fn compare(&mut self, taken: &v1::DigestTaken, own: Option<u64>) {
        match own {
            Some(own) if own == taken.digest => {
                self.equal += 1;
                self.confirmed_lsn = self.confirmed_lsn.max(taken.lsn);
            }
            Some(_) => {
                self.different += 1;
                self.differing_lsn = self.differing_lsn.max(taken.lsn);
            }
            None => {}
        }
    }

    /// # Errors
    /// CORRUPT if a replica had another digest, and none had that of the replay at this LSN or a later one.
    pub fn check(&self) -> Result<(), Refusal> {
        let lsn = self.differing_lsn;
        if lsn <= self.confirmed_lsn {
            return Ok(());
        }
        let why = "its digest differs from every one that the replicas have written into the log";
        let what = format!("the replayed state at LSN {lsn}");
        Err(Refusal::new(Code::Corrupt, what, why).at(lsn))
    }
}
