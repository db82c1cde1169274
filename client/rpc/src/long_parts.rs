//! Passes the data of long loads and stores to and from HTTP/2 without copying it. tonic copies each message into a
//! buffer.
//!
//! The bytes on the wire are ordinary gRPC, so the other side may use any library. tonic still makes and admits the
//! call. Only the body with the data bypasses it, in an extension of the request or the response.
pub(crate) mod receive;
pub(crate) mod send;

use bytes::Bytes;
use dfs_wire::limits::BLOCK_BYTES;
use dfs_wire::v1::{self, load_part, store_part};
use futures::TryFutureExt;
use futures::future::MapOk;
use hyper::{Request, Response, StatusCode};
use parking_lot::Mutex;
use prost::encoding::{WireType, encode_key, encode_varint};
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::transport::Channel;
use tower::Service;

/// Shorter loads and stores gain little, and tonic sends their header and their data in one frame.
const LONG_BYTES: usize = 4 * BLOCK_BYTES;
/// The number of the field `data` in each [`DataPart`].
const DATA_FIELD: u32 = 2;
const STORE_PATH: &str = "/dfs.v1.LogUnit/Store";

pub(crate) fn is_long(length: u32) -> bool {
    length as usize >= LONG_BYTES
}

/// A message of a load or a store.
trait DataPart: prost::Message + Default + 'static {
    /// Answers end with a status, and requests have none.
    const IS_ANSWER: bool;
    fn of_data(data: Bytes) -> Self;
    fn data(&self) -> Option<&Bytes>;
    /// Returns the size of the blocks at which later data may be divided, if this message sets it.
    fn block_bytes(&self) -> Option<usize>;
}

impl DataPart for v1::LoadPart {
    const IS_ANSWER: bool = true;

    fn of_data(data: Bytes) -> Self {
        let part = Some(load_part::Part::Data(data));
        v1::LoadPart { part }
    }

    fn data(&self) -> Option<&Bytes> {
        match &self.part {
            Some(load_part::Part::Data(data)) => Some(data),
            _ => None,
        }
    }

    fn block_bytes(&self) -> Option<usize> {
        match &self.part {
            Some(load_part::Part::Header(it)) if it.block_bytes > 0 => {
                Some(it.block_bytes as usize)
            }
            _ => None,
        }
    }
}

impl DataPart for v1::StorePart {
    const IS_ANSWER: bool = false;

    fn of_data(data: Bytes) -> Self {
        let part = Some(store_part::Part::Data(data));
        v1::StorePart { part }
    }

    fn data(&self) -> Option<&Bytes> {
        match &self.part {
            Some(store_part::Part::Data(data)) => Some(data),
            _ => None,
        }
    }

    fn block_bytes(&self) -> Option<usize> {
        Some(BLOCK_BYTES)
    }
}

/// Returns the bytes that precede the data in an encoded [`DataPart`].
fn before_data(data_bytes: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_key(DATA_FIELD, WireType::LengthDelimited, &mut bytes);
    encode_varint(data_bytes as u64, &mut bytes);
    bytes
}

/// A body in the extensions of a request or a response, which must be `Clone` and `Sync`.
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

/// Wraps the service of a log unit, for [`receive::store_parts`] and [`send::answer`].
pub(crate) fn service<S>(service: S) -> Exchanging<S> {
    Exchanging {
        service,
        request: |request| {
            if request.uri().path() == STORE_PATH {
                let body = std::mem::take(request.body_mut());
                request.extensions_mut().insert(Bypass::new(body));
            }
        },
        response: |mut response| {
            if let Some(bypass) = response.extensions_mut().remove::<Bypass>() {
                *response.body_mut() = bypass.into_body();
            }
            response
        },
    }
}

/// Wraps the channel whose answers are read by [`receive::load_parts`].
pub(crate) fn load_channel(service: Channel) -> Exchanging<Channel> {
    Exchanging {
        service,
        request: |_| {},
        response: |mut response| {
            if response.status() == StatusCode::OK {
                let body = std::mem::take(response.body_mut());
                response.extensions_mut().insert(Bypass::new(body));
            }
            response
        },
    }
}

/// Wraps the channel whose requests have passed through [`send::request`].
pub(crate) fn store_channel(service: Channel) -> Exchanging<Channel> {
    Exchanging {
        service,
        request: |request| {
            if let Some(bypass) = request.extensions_mut().remove::<Bypass>() {
                *request.body_mut() = bypass.into_body();
            }
        },
        response: |response| response,
    }
}

/// Exchanges the bodies of the requests and responses of a service.
#[derive(Clone)]
pub(crate) struct Exchanging<S> {
    service: S,
    request: fn(&mut Request<Body>),
    response: Exchange,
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

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        (self.request)(&mut request);
        self.service.call(request).map_ok(self.response)
    }
}

impl<S: NamedService> NamedService for Exchanging<S> {
    const NAME: &'static str = S::NAME;
}
