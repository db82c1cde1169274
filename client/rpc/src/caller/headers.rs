//! Carries the caller of a gRPC call in its metadata, as an encoded `v1::Asserted`. Released clients send none.
use super::{Authentication, Caller};
use crate::credentials::{AUTHORIZATION, Credentials};
use dfs_wire::v1;
use parking_lot::RwLock;
use prost::Message;
use std::sync::Arc;
use tonic::Request;
use tonic::metadata::{AsciiMetadataValue, Binary, MetadataValue};

const CALLER: &str = "dfs-caller-bin";
/// Enough for a user's name and hundreds of groups. A longer value is ignored.
const CALLER_BYTES_MAX: usize = 4096;

/// The user or member for whom this process makes its own calls. All connections share it, because it is known only
/// after the first of them is open.
#[derive(Clone, Default)]
pub(crate) struct Speaker {
    named: Arc<RwLock<Option<Named>>>,
    credentials: Arc<RwLock<Option<AsciiMetadataValue>>>,
}

struct Named {
    caller: Caller,
    encoded: MetadataValue<Binary>,
}

impl Speaker {
    pub(crate) fn set(&self, caller: &Caller) {
        *self.named.write() = Some(Named {
            caller: caller.clone(),
            encoded: encoded(caller),
        });
    }

    /// Returns the caller that was set, or else [`Caller::own`].
    pub(crate) fn caller(&self) -> Caller {
        let named = self.named.read();
        let caller = named.as_ref().map(|named| &named.caller);
        caller.unwrap_or(Caller::own()).clone()
    }

    pub(crate) fn sign_in(&self, credentials: &Credentials) {
        *self.credentials.write() = Some(credentials.to_header());
    }

    pub(crate) fn has_credentials(&self) -> bool {
        self.credentials.read().is_some()
    }

    /// Adds the credentials, if there are any. Use it only for calls over TLS.
    pub(crate) fn add_credentials<T>(&self, request: &mut Request<T>) {
        let credentials = self.credentials.read().clone();
        if let Some(credentials) = credentials {
            request.metadata_mut().insert(AUTHORIZATION, credentials);
        }
    }

    /// Adds the caller to a call to another process.
    pub(crate) fn name_caller<T>(&self, caller: &Caller, request: &mut Request<T>) {
        let value = match caller.authentication {
            Authentication::OwnProcess => self
                .named
                .read()
                .as_ref()
                .map(|named| named.encoded.clone()),
            _ => Some(encoded(caller)),
        };
        if let Some(value) = value {
            request.metadata_mut().insert_bin(CALLER, value);
        }
    }
}

fn encoded(caller: &Caller) -> MetadataValue<Binary> {
    MetadataValue::from_bytes(&caller.who.encode_to_vec())
}

/// Returns the caller of an incoming call. If it cannot be read, the caller has no name.
pub(crate) fn caller_of<T>(request: &Request<T>) -> Caller {
    let value = request.metadata().get_bin(CALLER);
    let bytes = value.and_then(|value| value.to_bytes().ok());
    let bytes = bytes.filter(|bytes| bytes.len() <= CALLER_BYTES_MAX);
    let who = bytes.and_then(|bytes| v1::Asserted::decode(bytes).ok());
    Caller {
        address: crate::tls::peer_address(request),
        ..Caller::from_asserted(who.unwrap_or_default())
    }
}
