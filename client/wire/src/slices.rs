//! Judges the copies of slices in the same way for materializers and for clients (FOLD-D9, FOLD-T7).
use crate::v1;

impl v1::SliceMap {
    /// Returns the copies that each slice should have. They cannot exceed the setting `shard_replicas`.
    pub fn copies_among(&self, replicas: usize) -> usize {
        (self.copies as usize).min(replicas).max(1)
    }
}

impl v1::SliceCopies {
    pub fn differ(&self) -> bool {
        self.copies
            .iter()
            .any(|it| it.digest != self.copies[0].digest)
    }
}

impl v1::SliceRequest {
    /// Returns true for the request of an operator. Its answer has no names and no contents.
    pub fn is_for_digests(&self) -> bool {
        matches!(self.wanted, Some(v1::slice_request::Wanted::Digests(_)))
    }
}
