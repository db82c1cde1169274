//! Sends the parts of a load or a store. HTTP/2 gets the data in the buffer that has it already.
use super::{Bypass, DataPart, before_data};
use crate::roles::Requests;
use bytes::Bytes;
use dfs_wire::v1;
use futures::stream::{self, BoxStream, StreamExt};
use http_body_util::StreamBody;
use hyper::HeaderMap;
use hyper::body::Frame;
use tonic::Status;
use tonic::body::Body;

type Parts = BoxStream<'static, Result<v1::LoadPart, Status>>;

/// Shorter data is copied, which costs less than a frame of its own.
const OWN_FRAME_BYTES: usize = 16 << 10;

/// Takes the parts out of a request, so that [`super::store_channel`] sends them instead of tonic.
pub(crate) fn request(
    mut request: tonic::Request<Requests<v1::StorePart>>,
) -> tonic::Request<Requests<v1::StorePart>> {
    let parts = std::mem::replace(request.get_mut(), stream::empty().boxed());
    let body = StreamBody::new(parts.flat_map(|part| stream::iter(frames(&part))));
    request
        .extensions_mut()
        .insert(Bypass::new(Body::new(body)));
    request
}

/// Takes the parts out of an answer, so that [`super::service`] sends them instead of tonic.
pub(crate) fn answer(mut answer: tonic::Response<Parts>) -> tonic::Response<Parts> {
    let parts = std::mem::replace(answer.get_mut(), stream::empty().boxed());
    answer.extensions_mut().insert(Bypass::new(body(parts)));
    answer
}

fn body(parts: Parts) -> Body {
    let messages = stream::unfold(Some(parts), |parts: Option<Parts>| async move {
        let mut parts = parts?;
        Some(match parts.next().await {
            Some(Ok(part)) => (frames(&part), Some(parts)),
            Some(Err(status)) => (vec![trailers(&status)], None),
            None => (vec![trailers(&Status::ok(""))], None),
        })
    });
    Body::new(StreamBody::new(messages.flat_map(stream::iter)))
}

/// A message of gRPC begins with a zero for "not compressed", and its length in four bytes.
fn frames(part: &impl DataPart) -> Vec<Result<Frame<Bytes>, Status>> {
    let length = (part.encoded_len() as u32).to_be_bytes();
    let (start, data) = match part.data() {
        Some(data) if data.len() >= OWN_FRAME_BYTES => {
            (before_data(data.len()), Some(data.clone()))
        }
        _ => (part.encode_to_vec(), None),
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
