//! Receives the parts of a load or a store. Their data stays in the buffers of HTTP/2, so one part may become several
//! shorter ones. Each still has whole blocks. Only a block that lies in two frames is copied.
use super::{Bypass, DataPart, before_data};
use bytes::{Buf, Bytes, BytesMut};
use dfs_wire::limits::{MESSAGE_BYTES_MAX, PART_BYTES_MAX};
use dfs_wire::v1;
use futures::stream::{self, BoxStream, StreamExt};
use http_body_util::BodyExt;
use tonic::body::Body;
use tonic::{Code, Status, Streaming};

/// The flag for compression, and the length of the message.
const PREFIX_BYTES: usize = 5;
/// The length of [`before_data`] for data from 16 KiB up to 2 MiB. Other messages are decoded as usual.
const BEFORE_DATA_BYTES: usize = 4;

type Parts<P> = BoxStream<'static, Result<P, Status>>;

/// Decodes the parts of a store from the body that [`super::service`] has taken. Short stores come this way too, because
/// only the body has their length.
pub(crate) fn store_parts(
    mut request: tonic::Request<Streaming<v1::StorePart>>,
) -> tonic::Request<Parts<v1::StorePart>> {
    let bypass = request.extensions_mut().remove::<Bypass>();
    request.map(|messages| match bypass {
        Some(bypass) => decoded(bypass.into_body()),
        None => messages.boxed(),
    })
}

/// Returns the parts of an answer that came through [`super::load_channel`].
pub(crate) fn load_parts(
    mut answer: tonic::Response<Streaming<v1::LoadPart>>,
) -> Parts<v1::LoadPart> {
    let bypass = answer.extensions_mut().remove::<Bypass>();
    match bypass {
        Some(bypass) => decoded(bypass.into_body()),
        None => answer.into_inner().boxed(),
    }
}

fn decoded<P: DataPart>(body: Body) -> Parts<P> {
    let receiving = Receiving {
        body,
        arrived: Bytes::new(),
        data_left: 0,
        needs_status: P::IS_ANSWER,
        block_bytes: usize::MAX,
    };
    let parts = stream::try_unfold(receiving, |mut receiving| async move {
        let part = receiving.next_part().await?;
        Ok::<_, Status>(part.map(|part| (part, receiving)))
    });
    parts.boxed()
}

struct Receiving {
    body: Body,
    /// The rest of the last frame.
    arrived: Bytes,
    /// The data of the current message that was not returned yet.
    data_left: usize,
    needs_status: bool,
    /// Comes from the header. Until then, no part is divided.
    block_bytes: usize,
}

impl Receiving {
    async fn next_part<P: DataPart>(&mut self) -> Result<Option<P>, Status> {
        if self.data_left == 0 {
            if !self.fill().await? {
                return Ok(None);
            }
            if let Some(part) = self.begin_message().await? {
                return Ok(Some(part));
            }
        }
        self.fill_within_message().await?;
        let (arrived, block) = (self.arrived.len(), self.block_bytes);
        let length = match arrived >= self.data_left {
            true => self.data_left,
            false => (arrived - arrived % block).max(block).min(self.data_left),
        };
        self.data_left -= length;
        Ok(Some(P::of_data(self.exactly(length).await?)))
    }

    /// Returns the next message, or `None` if it has nothing but `data_left` bytes of data, which follow.
    async fn begin_message<P: DataPart>(&mut self) -> Result<Option<P>, Status> {
        let mut prefix = self.exactly(PREFIX_BYTES).await?;
        let (is_compressed, length) = (prefix.get_u8() != 0, prefix.get_u32() as usize);
        if is_compressed || length > MESSAGE_BYTES_MAX {
            return Err(Status::out_of_range("a message is compressed or too long"));
        }
        let start = self.exactly(length.min(BEFORE_DATA_BYTES)).await?;
        let left = length - start.len();
        if (1..=PART_BYTES_MAX).contains(&left) && start == before_data(left) {
            self.data_left = left;
            return Ok(None);
        }
        let rest = self.exactly(left).await?;
        // Decoding from a slice copies, so that a few bytes do not keep a large buffer of HTTP/2.
        let part = P::decode(Buf::chain(start, &rest[..]));
        let part = part.map_err(|error| Status::internal(error.to_string()))?;
        self.block_bytes = part.block_bytes().unwrap_or(self.block_bytes);
        Ok(Some(part))
    }

    /// Returns the next bytes. They are copied only if they lie in several frames.
    async fn exactly(&mut self, length: usize) -> Result<Bytes, Status> {
        if length <= self.arrived.len() {
            return Ok(self.arrived.split_to(length));
        }
        let mut joined = BytesMut::with_capacity(length);
        while joined.len() < length {
            self.fill_within_message().await?;
            let piece = self.arrived.len().min(length - joined.len());
            joined.extend_from_slice(&self.arrived.split_to(piece));
        }
        Ok(joined.freeze())
    }

    async fn fill_within_message(&mut self) -> Result<(), Status> {
        match self.fill().await? {
            true => Ok(()),
            false => Err(Status::internal("the stream ends within a message")),
        }
    }

    /// Waits until some bytes have arrived. Returns false if the call has ended well instead.
    async fn fill(&mut self) -> Result<bool, Status> {
        while self.arrived.is_empty() {
            let frame = self.body.frame().await.transpose()?;
            let status = match frame.map(|frame| frame.into_data()) {
                Some(Ok(data)) => {
                    self.arrived = data;
                    continue;
                }
                Some(Err(frame)) => frame.trailers_ref().and_then(Status::from_header_map),
                None => None,
            };
            return match status {
                Some(status) if status.code() == Code::Ok => Ok(false),
                Some(status) => Err(status),
                None if !self.needs_status => Ok(false),
                None => Err(Status::unknown("the answer ends without a status")),
            };
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::{Body, Bytes, Status, StreamExt, decoded, stream, v1};
    use dfs_wire::v1::load_part::Part;
    use http_body_util::StreamBody;
    use hyper::HeaderMap;
    use hyper::body::Frame;
    use prost::Message;

    const BLOCK: usize = 4096;

    fn data() -> Vec<u8> {
        (0..20 * BLOCK + 7).map(|at| (at % 251) as u8).collect()
    }

    /// Encodes a header, two long parts and a short one as any library for gRPC does.
    fn wire() -> Vec<u8> {
        let header = v1::LoadHeader {
            block_bytes: BLOCK as u32,
            ..v1::LoadHeader::default()
        };
        let mut parts = vec![Part::Header(header)];
        for piece in data().chunks(9 * BLOCK) {
            parts.push(Part::Data(Bytes::copy_from_slice(piece)));
        }
        let mut wire = Vec::new();
        for part in parts {
            let message = v1::LoadPart { part: Some(part) }.encode_to_vec();
            wire.push(0);
            wire.extend((message.len() as u32).to_be_bytes());
            wire.extend(message);
        }
        wire
    }

    async fn received(wire: &[u8], frame_bytes: usize) -> Result<Vec<u8>, Status> {
        let mut frames: Vec<Result<Frame<Bytes>, Status>> = Vec::new();
        for piece in wire.chunks(frame_bytes) {
            frames.push(Ok(Frame::data(Bytes::copy_from_slice(piece))));
        }
        let mut trailers = HeaderMap::new();
        Status::ok("").add_header(&mut trailers)?;
        frames.push(Ok(Frame::trailers(trailers)));
        let mut parts = decoded::<v1::LoadPart>(Body::new(StreamBody::new(stream::iter(frames))));
        let mut all = Vec::new();
        while let Some(part) = parts.next().await {
            if let Some(Part::Data(data)) = part?.part {
                assert!(all.len().is_multiple_of(BLOCK) && !data.is_empty());
                all.extend_from_slice(&data);
            }
        }
        Ok(all)
    }

    #[tokio::test]
    async fn parts_have_whole_blocks_wherever_frames_end() {
        for frame_bytes in [3, 1000, BLOCK, 2 * BLOCK + 1, 1 << 20] {
            assert!(received(&wire(), frame_bytes).await.unwrap() == data());
        }
    }

    #[tokio::test]
    async fn an_answer_that_ends_within_a_message_is_an_error() {
        let wire = wire();
        for length in [2, 7, 3 * BLOCK, wire.len() - 1] {
            assert!(received(&wire[..length], BLOCK).await.is_err());
        }
    }
}
