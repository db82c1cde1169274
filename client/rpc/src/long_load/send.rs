//! Sends the parts of a load. HTTP/2 gets the data in the buffer into which the unit has read it.
use super::{Bypass, Exchanging, before_data};
use bytes::Bytes;
use dfs_wire::v1;
use dfs_wire::v1::load_part::Part;
use futures::stream::{self, BoxStream, StreamExt};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::{HeaderMap, Response};
use prost::Message;
use tonic::Status;
use tonic::body::Body;

type Parts = BoxStream<'static, Result<v1::LoadPart, Status>>;

/// Wraps the service whose answers pass through [`answer`].
pub(crate) fn service<S>(service: S) -> Exchanging<S> {
    Exchanging { service, exchange }
}

fn exchange(mut response: Response<Body>) -> Response<Body> {
    if let Some(bypass) = response.extensions_mut().remove::<Bypass>() {
        *response.body_mut() = bypass.into_body();
    }
    response
}

/// Takes the parts out of an answer, so that [`service`] sends them instead of tonic.
pub(crate) fn answer(mut answer: tonic::Response<Parts>) -> tonic::Response<Parts> {
    let parts = std::mem::replace(answer.get_mut(), stream::empty().boxed());
    answer.extensions_mut().insert(Bypass::new(body(parts)));
    answer
}

fn body(parts: Parts) -> Body {
    let messages = stream::unfold(Some(parts), |parts: Option<Parts>| async move {
        let mut parts = parts?;
        Some(match parts.next().await {
            Some(Ok(part)) => (frames(part), Some(parts)),
            Some(Err(status)) => (vec![trailers(&status)], None),
            None => (vec![trailers(&Status::ok(""))], None),
        })
    });
    Body::new(StreamBody::new(messages.flat_map(stream::iter)))
}

/// A message of gRPC begins with a zero for "not compressed", and its length in four bytes.
fn frames(part: v1::LoadPart) -> Vec<Result<Frame<Bytes>, Status>> {
    let length = (part.encoded_len() as u32).to_be_bytes();
    let (start, data) = match part.part {
        Some(Part::Data(data)) => (before_data(data.len()), Some(data)),
        part => (v1::LoadPart { part }.encode_to_vec(), None),
    };
    let start = Bytes::from([&[0u8][..], &length[..], &start[..]].concat());
    let all = std::iter::once(start).chain(data);
    all.map(|bytes| Ok(Frame::data(bytes))).collect()
}

fn trailers(status: &Status) -> Result<Frame<Bytes>, Status> {
    let mut headers = HeaderMap::new();
    status.add_header(&mut headers)?;
    Ok(Frame::trailers(headers))
}
