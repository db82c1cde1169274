//! Carries the id of the cluster for which a call is meant, in its metadata (R4).
//!
//! The handshake alone is not enough. A process that is starting may get its id later, and tonic replaces a closed socket
//! without a handshake.
use bytes::Bytes;
use dfs_env::hex;
use hyper::HeaderMap;
use std::sync::Arc;
use tonic::Request;
use tonic::metadata::AsciiMetadataValue;

const CLUSTER: &str = "dfs-cluster";

/// An empty id matches every other: the sequencer has founded no cluster yet, or the process has joined none.
pub(crate) fn is_another(own: &[u8], other: &[u8]) -> bool {
    !own.is_empty() && !other.is_empty() && own != other
}

pub(crate) struct ExpectedCluster {
    pub(crate) id: Bytes,
    digits: AsciiMetadataValue,
}

impl ExpectedCluster {
    /// Returns `None` for an empty id.
    pub(crate) fn of(id: Bytes) -> Option<Arc<ExpectedCluster>> {
        let digits = hex::encode(&id).parse().expect("hex digits are ASCII");
        (!id.is_empty()).then(|| Arc::new(ExpectedCluster { id, digits }))
    }

    pub(crate) fn add_to<T>(&self, request: &mut Request<T>) {
        request.metadata_mut().insert(CLUSTER, self.digits.clone());
    }
}

/// Returns the id that an incoming call names. Older clients name none.
pub(crate) fn named_in(headers: &HeaderMap) -> Option<Vec<u8>> {
    hex::decode(headers.get(CLUSTER)?)
}
