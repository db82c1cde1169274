//! Passes the data of long loads to and from HTTP/2 without copying it. tonic copies each message into a buffer.
//!
//! The bytes on the wire are ordinary gRPC, so the other side may use any library. tonic still makes and admits the
//! call. Only the body of the answer bypasses it, in an extension of the response.
pub(crate) mod receive;
pub(crate) mod send;

use dfs_wire::limits::BLOCK_BYTES;
use dfs_wire::v1;
use futures::TryFutureExt;
use futures::future::MapOk;
use hyper::{Request, Response};
use parking_lot::Mutex;
use prost::encoding::{WireType, encode_key, encode_varint};
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

/// Shorter loads gain little, and tonic sends their header and their data in one frame.
const LONG_BYTES: usize = 4 * BLOCK_BYTES;
/// The number of the field `data` in [`v1::LoadPart`].
const DATA_FIELD: u32 = 2;

pub(crate) fn is_long(request: &v1::LoadRequest) -> bool {
    request.length as usize >= LONG_BYTES
}

/// Returns the bytes that precede the data in an encoded [`v1::LoadPart`].
fn before_data(data_bytes: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_key(DATA_FIELD, WireType::LengthDelimited, &mut bytes);
    encode_varint(data_bytes as u64, &mut bytes);
    bytes
}

/// A body in the extensions of a response, which must be `Clone` and `Sync`.
#[derive(Clone)]
struct Bypass(Arc<Mutex<Body>>);

impl Bypass {
    fn new(body: Body) -> Bypass {
        Bypass(Arc::new(Mutex::new(body)))
    }

    fn into_body(self) -> Body {
        std::mem::take(&mut *self.0.lock())
    }
}

type Exchange = fn(Response<Body>) -> Response<Body>;

/// Exchanges the bodies of the responses of a service.
#[derive(Clone)]
pub(crate) struct Exchanging<S> {
    service: S,
    exchange: Exchange,
}

impl<S> Service<Request<Body>> for Exchanging<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = MapOk<S::Future, Exchange>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        self.service.call(request).map_ok(self.exchange)
    }
}

impl<S: NamedService> NamedService for Exchanging<S> {
    const NAME: &'static str = S::NAME;
}
