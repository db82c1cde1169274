//! Computes the lineage of a log from its renewals, and compares positions with it (LOG-Y3).
use crate::v1::{LineagePart, LogLineage, Renewal, RestoreOrigin};
use crate::{Code, Refusal};

impl Renewal {
    /// Returns whether the log continues that of another cluster here. Otherwise it was promoted.
    pub fn is_restore(&self) -> bool {
        !self.former_cluster_id.is_empty()
    }
}

impl LineagePart {
    /// Returns the number by which events and cursors name this part. It is never 0.
    pub fn id(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64_with_seed(&self.cluster_id, self.log_time_us).max(1)
    }
}

impl RestoreOrigin {
    /// Returns whether the cluster with these renewals was restored from this state. Two states of one cluster may
    /// have the same LSN, if the order of their last records was lost.
    pub fn is_continued_by(&self, renewals: &[Renewal]) -> bool {
        let mut renewals = renewals.iter();
        let restore = renewals.rfind(|renewal| renewal.is_restore());
        restore.is_some_and(|restore| {
            restore.former_cluster_id == self.cluster_id
                && restore.from_lsn == self.lsn + 1
                && restore.former_digest == self.digest
        })
    }
}

impl LogLineage {
    /// Returns the lineage of the log of this cluster. `renewals` are those that its sequencer reports.
    pub fn of(cluster_id: &[u8], renewals: &[Renewal]) -> LogLineage {
        let mut cluster_id = bytes::Bytes::copy_from_slice(cluster_id);
        let mut parts = Vec::with_capacity(renewals.len() + 1);
        for renewal in renewals.iter().rev() {
            parts.push(LineagePart {
                from_lsn: renewal.from_lsn,
                log_time_us: renewal.log_time_us,
                cluster_id: cluster_id.clone(),
            });
            if renewal.is_restore() {
                cluster_id = renewal.former_cluster_id.clone();
            }
        }
        parts.push(LineagePart {
            from_lsn: 1,
            log_time_us: 0,
            cluster_id,
        });
        parts.reverse();
        LogLineage { parts }
    }

    /// Returns the renewals from which [`LogLineage::of`] makes this lineage.
    pub fn renewals(&self) -> Vec<Renewal> {
        let renewal = |pair: &[LineagePart]| Renewal {
            from_lsn: pair[1].from_lsn,
            log_time_us: pair[1].log_time_us,
            former_cluster_id: match pair[0].cluster_id == pair[1].cluster_id {
                true => bytes::Bytes::new(),
                false => pair[0].cluster_id.clone(),
            },
            former_digest: 0,
        };
        self.parts.windows(2).map(renewal).collect()
    }

    /// Returns the id of the cluster that orders the newest records.
    pub fn cluster_id(&self) -> &[u8] {
        self.parts
            .last()
            .map_or(&[][..], |part| &part.cluster_id[..])
    }

    /// Returns the lineage of the records up to this LSN.
    pub fn until(&self, lsn: u64) -> LogLineage {
        let parts = self.parts.iter().take(self.index_at(lsn) + 1);
        LogLineage {
            parts: parts.cloned().collect(),
        }
    }

    /// Returns the id of the part that the record with this LSN belongs to; 0 if the lineage is empty.
    pub fn id_at(&self, lsn: u64) -> u64 {
        let part = self.parts.get(self.index_at(lsn));
        part.map_or(0, LineagePart::id)
    }

    /// Returns the last LSN up to which both logs have the same records, as far as they have any; 0: they share none.
    pub fn common_until(&self, other: &LogLineage) -> u64 {
        let begins = self.parts.iter().chain(&other.parts).map(|it| it.from_lsn);
        let fork = begins.filter(|lsn| self.id_at(*lsn) != other.id_at(*lsn));
        fork.min().map_or(u64::MAX, |lsn| lsn.saturating_sub(1))
    }

    fn index_at(&self, lsn: u64) -> usize {
        let mut parts = self.parts.iter();
        parts.rposition(|part| part.from_lsn <= lsn).unwrap_or(0)
    }

    /// Checks that this log has the record which somebody has seen at `lsn`, in the part with this `id`. The id 0 is
    /// accepted, because earlier releases have none.
    ///
    /// # Errors
    /// [`Code::Mismatch`]. It has the last LSN that both logs have in common, if there is one.
    pub fn check(&self, what: &str, id: u64, lsn: u64) -> Result<(), Refusal> {
        if id == 0 || id == self.id_at(lsn) {
            return Ok(());
        }
        let own = self.parts.iter().position(|part| part.id() == id);
        let later = own.and_then(|own| self.parts.get(own + 1..));
        let fork = later.and_then(|later| later.iter().min_by_key(|part| part.from_lsn));
        let (Some(own), Some(fork)) = (own, fork.filter(|fork| fork.from_lsn <= lsn)) else {
            let why = format!("its record {lsn} is from another cluster, or from another restore");
            return Err(Refusal::new(Code::Mismatch, what, why));
        };
        let how = match self.parts[own].cluster_id == fork.cluster_id {
            true => "promoted",
            false => "restored",
        };
        let common = fork.from_lsn.saturating_sub(1);
        let why = format!(
            "it has passed record {lsn}, but the log was {how} at LSN {common}, and has other records after it"
        );
        Err(Refusal::new(Code::Mismatch, what, why).at(common))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log of `a` was promoted after LSN 9, and restored as `b` after LSN 19.
    fn renewals() -> Vec<Renewal> {
        let renewal = |from_lsn: u64, former: &'static [u8]| Renewal {
            from_lsn,
            log_time_us: from_lsn * 100,
            former_cluster_id: former.into(),
            former_digest: 0,
        };
        vec![renewal(10, b""), renewal(20, b"a")]
    }

    #[test]
    fn a_restored_log_shares_the_ids_of_the_common_records() {
        let source = LogLineage::of(b"a", &renewals()[..1]);
        let restored = LogLineage::of(b"b", &renewals());
        assert_eq!(restored.renewals(), renewals());
        assert_eq!(restored.until(19), source);
        assert_eq!(restored.until(9), LogLineage::of(b"a", &[]));
        assert_eq!(restored.cluster_id(), b"b");
        for lsn in [0, 9, 10, 19] {
            assert_eq!(restored.check("it", source.id_at(lsn), lsn), Ok(()));
        }
        assert_ne!(source.id_at(9), source.id_at(10));
        assert_eq!(source.common_until(&restored), 19);
        assert_eq!(source.common_until(&source), u64::MAX);
        assert_eq!(source.common_until(&LogLineage::of(b"c", &[])), 0);
    }

    #[test]
    fn a_position_beyond_a_fork_or_of_another_cluster_is_refused() {
        let lineage = LogLineage::of(b"b", &renewals());
        let refused = |id, lsn| lineage.check("it", id, lsn).unwrap_err().into_wire();
        let beyond = refused(lineage.id_at(19), 20);
        assert!(beyond.why.contains("restored at LSN 19"), "{beyond:?}");
        let lost = refused(lineage.id_at(9), 25);
        assert!(lost.why.contains("promoted at LSN 9"), "{lost:?}");
        let foreign = refused(LogLineage::of(b"c", &[]).id_at(5), 5);
        assert!(foreign.why.contains("another cluster"), "{foreign:?}");
        assert_eq!(lineage.check("it", 0, 25), Ok(()));
    }
}
