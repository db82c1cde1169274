//! Bounds the memory for those parts of bodies that `s3s` keeps until they are complete: XML, policies and signed chunks.
use crate::errors::error;
use s3s::{S3ErrorCode, S3Result};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const BYTES_MAX: usize = 256 << 20;
/// A request needs no share for this much, so the chunks of the common SDKs and usual XML are never refused.
const OWN_BYTES: u64 = 128 << 10;

/// The memory that all requests of a gateway share.
pub(crate) struct KeptBodies(Arc<Semaphore>);

/// The part that one request has taken. It is free again when the request ends.
#[derive(Default)]
pub(crate) struct Share(Option<OwnedSemaphorePermit>);

impl KeptBodies {
    pub(crate) fn new() -> KeptBodies {
        KeptBodies(Arc::new(Semaphore::new(BYTES_MAX)))
    }

    /// Raises the share to these bytes. It does not wait, because the requests that have the memory may need more too.
    pub(crate) fn grow(&self, share: &mut Share, bytes: u64) -> S3Result {
        let taken = share.0.as_ref().map_or(0, |it| it.num_permits() as u64);
        let missing = bytes.saturating_sub(OWN_BYTES + taken);
        if missing == 0 {
            return Ok(());
        }
        let missing = u32::try_from(missing).unwrap_or(u32::MAX);
        let Ok(more) = self.0.clone().try_acquire_many_owned(missing) else {
            let message = "The gateway is receiving too much XML or too many large signed chunks.";
            return Err(error(S3ErrorCode::SlowDown, message));
        };
        match &mut share.0 {
            Some(taken) => taken.merge(more),
            None => share.0 = Some(more),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_bodies_are_refused_while_others_have_all_memory() {
        let (all, most) = (KeptBodies::new(), BYTES_MAX as u64 + OWN_BYTES);
        let (mut large, mut other) = (Share::default(), Share::default());
        for bytes in [most / 2, 1, most] {
            all.grow(&mut large, bytes).unwrap();
        }
        all.grow(&mut other, OWN_BYTES).unwrap();
        let refusal = all.grow(&mut other, OWN_BYTES + 1).unwrap_err();
        assert_eq!(*refusal.code(), S3ErrorCode::SlowDown);
        drop(large);
        all.grow(&mut other, most).unwrap();
    }
}
