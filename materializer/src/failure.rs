//! Why a shard cannot continue: its store fails, or its state is not reliable.
use crate::view::ViewError;
use dfs_wire::{Code, Refusal, v1};

#[derive(Debug)]
pub(crate) enum Failure {
    Store(ViewError),
    Refused(Refusal),
}

impl From<ViewError> for Failure {
    fn from(error: ViewError) -> Failure {
        Failure::Store(error)
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        Failure::Refused(refusal)
    }
}

/// The refusal that clients get when the role ends without a failure.
pub(crate) fn stopped() -> Refusal {
    Refusal::new(Code::Unavailable, "materializer", "it is stopping")
        .advice("Ask another replica, or this one after it was started again")
}

/// Returns whether a read has only lacked entries that other materializers store (FOLD-D3).
pub(crate) fn is_slice_away(refusal: &Refusal) -> bool {
    refusal.state_cause() == v1::StateCause::SliceAway
}

/// Returns `None` if the work has lacked rows of another materializer, and can be repeated later.
pub(crate) fn unless_away<T>(result: Result<T, Refusal>) -> Result<Option<T>, Refusal> {
    match result {
        Err(refusal) if is_slice_away(&refusal) => Ok(None),
        result => result.map(Some),
    }
}
