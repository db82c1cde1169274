//! Judges the digests of a slice in the same way for materializers and for clients (FOLD-D9).
use crate::v1;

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
