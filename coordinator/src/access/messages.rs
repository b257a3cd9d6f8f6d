//! Applies admission control to each message of a request body, before the message is decoded.
//!
//! Memory for a message is reserved as soon as its length is known. However, the cost of decoding and processing it
//! depends on its number of protobuf fields rather than on its length. A message therefore stays encoded until its
//! client has acquired one semaphore permit for each field, which limits the decoded fields that a client has in
//! flight. Messages of up to `MIN_COUNTED_BYTES` need no memory reservation.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use omma_common::error::{ApiError, Reason};
use omma_proto::codec::processing_cost;
use omma_proto::v1::IngestImagesRequest;
use prost::Name;
use tonic::Status;
use tonic::body::Body;

use super::caller::ClientId;
use super::gzip;
use super::limiters::{Limiters, MIN_COUNTED_BYTES, RequestMemory};

/// The size of a gRPC message header, which has a compression flag and the length.
const HEADER_BYTES: usize = 5;
/// The first byte of the header of a compressed gRPC message.
const COMPRESSED_FLAG: u8 = 1;
/// A message with at most this many fields needs no permits.
const MAX_FIELDS_WITHOUT_PERMITS: usize = 256;

/// Admits the messages of one request.
pub(super) struct BodyAdmission {
    pub(super) limiters: Arc<Limiters>,
    pub(super) client: ClientId,
    pub(super) memory: RequestMemory,
    /// The name of the protobuf type. `None` for health checks and reflection, whose messages are small.
    pub(super) message_type: Option<Arc<str>>,
    pub(super) is_read: bool,
    /// Whether compressed messages use gzip. They are decompressed before they are passed on.
    pub(super) is_gzip: bool,
}

impl BodyAdmission {
    /// Wraps `body`, so that it yields one frame for each admitted message.
    pub(super) fn wrap_body(self, body: Body) -> Body {
        let is_first = true;
        let state = (self, body, BytesMut::new(), is_first);
        let frames = futures::stream::try_unfold(state, |(admission, mut body, mut buffer, is_first)| async move {
            let message = admission.next_message(&mut body, &mut buffer, is_first).await?;
            if message.is_empty() {
                return Ok::<_, Status>(None);
            }
            let is_first = false;
            Ok(Some((Frame::data(message), (admission, body, buffer, is_first))))
        });
        Body::new(StreamBody::new(frames))
    }

    /// Whether the body may have several messages. This is allowed for `IngestImages`, health checks and reflection.
    fn is_stream(&self) -> bool {
        self.message_type
            .as_deref()
            .is_none_or(|name| name == IngestImagesRequest::NAME)
    }

    fn max_message_bytes(&self) -> usize {
        if self.message_type.is_some() {
            self.limiters.max_message_bytes
        } else {
            // Limit health checks and reflection to messages that are too small to need a memory reservation.
            MIN_COUNTED_BYTES
        }
    }

    /// Returns the next message with its header, or an empty buffer at the end of the body. Oversized and incomplete
    /// messages are passed on, so that tonic rejects them.
    async fn next_message(&self, body: &mut Body, buffer: &mut BytesMut, is_first: bool) -> Result<Bytes, Status> {
        loop {
            if let Some([_, length @ ..]) = buffer.first_chunk::<HEADER_BYTES>() {
                let length = u32::from_be_bytes(*length) as usize;
                // Reject extra messages here. tonic would decode all of them, only to discard them.
                if !is_first && !self.is_stream() {
                    return Err(ApiError::new(Reason::InvalidArgument, "this RPC accepts only one message").into());
                }
                if length > self.max_message_bytes() {
                    break;
                }

                self.memory.reserve_message(length)?;
                if buffer.len() >= HEADER_BYTES + length {
                    let message = buffer.split_to(HEADER_BYTES + length).freeze();
                    // The bytes left in `buffer` share an allocation with `message`. Copy them, so that a large
                    // allocation is freed as soon as the message is dropped.
                    if length > MIN_COUNTED_BYTES {
                        *buffer = BytesMut::from(&buffer[..]);
                    }
                    let message = self.decompress(message).await?;
                    self.acquire_field_permits(message.slice(HEADER_BYTES..)).await?;
                    return Ok(message);
                }
                buffer.reserve(HEADER_BYTES + length - buffer.len());
            }

            let Some(frame) = body.frame().await.transpose()? else {
                break;
            };
            buffer.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
        Ok(buffer.split().freeze())
    }

    /// Decompresses a message if necessary. For an oversized message, returns only the header, which tonic rejects.
    async fn decompress(&self, message: Bytes) -> Result<Bytes, ApiError> {
        let is_compressed = message[0] == COMPRESSED_FLAG;
        if !self.is_gzip || !is_compressed {
            return Ok(message);
        }

        let size = gzip::declared_size(&message[HEADER_BYTES..]);
        // The header of the decompressed message, with the compression flag cleared.
        let header = [&[0][..], &(size as u32).to_be_bytes()].concat();
        if size > self.max_message_bytes() {
            return Ok(header.into());
        }
        self.memory.reserve_message(size)?;
        let inflate = move || gzip::inflate(&message[HEADER_BYTES..], header);
        Ok(self.limiters.run_blocking(self.client, inflate).await??.into())
    }

    async fn acquire_field_permits(&self, message: Bytes) -> Result<(), ApiError> {
        let Some(name) = self.message_type.clone() else {
            return Ok(());
        };

        let bytes = message.len();
        // If the message is not valid protobuf, assume the worst case of one field per byte.
        let count_fields = move || processing_cost(&name, &message).unwrap_or(bytes);
        let field_count = if bytes <= MIN_COUNTED_BYTES {
            count_fields()
        } else {
            self.limiters.run_blocking(self.client, count_fields).await?
        };

        // These permits are held until the handler returns, which for a stream can take arbitrarily long. The handler
        // of the ingest stream therefore acquires its own permits for each message.
        if field_count > MAX_FIELDS_WITHOUT_PERMITS && !self.is_stream() {
            self.memory.set_field_permits(
                self.limiters
                    .acquire_field_permits(self.client, self.is_read, field_count)
                    .await,
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use proptest::prelude::*;

    use super::*;
    use omma_validate::Limits;

    fn limiters() -> Arc<Limiters> {
        Limiters::new(&Limits {
            request_memory_mib: 1,
            ..Limits::default()
        })
    }

    fn message(bytes: usize) -> Vec<u8> {
        [&[0][..], &(bytes as u32).to_be_bytes(), &vec![7; bytes]].concat()
    }

    fn request(limiters: &Arc<Limiters>, client: u64, name: &str, frames: Vec<Vec<u8>>) -> (Body, RequestMemory) {
        let client = ClientId(client);
        let message_type = Some(name.into());
        let memory = RequestMemory::new(limiters, client);
        let frames = frames
            .into_iter()
            .map(|chunk| Ok::<_, Status>(Frame::data(Bytes::from(chunk))));
        let admission = BodyAdmission {
            limiters: limiters.clone(),
            client,
            memory: memory.clone(),
            message_type,
            is_read: false,
            is_gzip: true,
        };
        (
            admission.wrap_body(Body::new(StreamBody::new(futures::stream::iter(frames)))),
            memory,
        )
    }

    /// Sends a body in `frames`, and returns how much memory is reserved afterwards.
    fn reserved_bytes(limiters: &Arc<Limiters>, frames: Vec<Vec<u8>>) -> Result<usize, Status> {
        let input = frames.concat();
        let (body, _memory) = request(limiters, 1, IngestImagesRequest::NAME, frames);
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        assert_eq!(runtime.block_on(body.collect())?.to_bytes(), input);
        Ok(limiters.memory.used())
    }

    proptest! {
        #[test]
        fn memory_is_reserved_for_the_largest_message_regardless_of_frame_size(
            sizes in prop::collection::vec(prop_oneof![0usize..9, MIN_COUNTED_BYTES + 1..99_999], 1..9),
            frame_size in 1usize..70_000,
        ) {
            let input: Vec<u8> = sizes.iter().flat_map(|bytes| message(*bytes)).collect();
            let frames = input.chunks(frame_size).map(<[u8]>::to_vec).collect();
            let actual = reserved_bytes(&limiters(), frames).unwrap();
            let largest = sizes.into_iter().max().unwrap();
            prop_assert!(actual <= largest && actual + MIN_COUNTED_BYTES >= largest, "{actual} for {largest}");
        }
    }

    #[test]
    fn a_message_that_exceeds_the_memory_is_rejected_before_it_arrives() {
        let limiters = limiters();
        let header = message(600 << 10)[..HEADER_BYTES].to_vec();
        assert_eq!(reserved_bytes(&limiters, vec![header.clone()]).unwrap(), 600 << 10);
        let _other = limiters.memory.try_reserve(2, 500 << 10).unwrap();
        let status = reserved_bytes(&limiters, vec![header]).unwrap_err();
        assert_eq!(omma_common::error::reason_of(&status), Some(Reason::Overloaded));
        assert_eq!(
            limiters.memory.used(),
            500 << 10,
            "completed requests must release their memory"
        );
    }

    async fn admit_body(input: Vec<u8>) -> Result<Bytes, Option<Reason>> {
        let collected = request(&limiters(), 1, "UpsertImagesRequest", vec![input])
            .0
            .collect()
            .await;
        collected
            .map(|body| body.to_bytes())
            .map_err(|status| omma_common::error::reason_of(&status))
    }

    #[tokio::test]
    async fn a_unary_rpc_rejects_a_second_message() {
        assert_eq!(
            admit_body(message(0).repeat(2)).await,
            Err(Some(Reason::InvalidArgument))
        );
    }

    #[tokio::test]
    async fn a_compressed_message_counts_with_its_inflated_size() {
        let framed = |payload: Vec<u8>| [&[1][..], &(payload.len() as u32).to_be_bytes(), &payload].concat();
        let compressed = |bytes| framed(gzip::tests::gzip(&vec![7; bytes]));
        assert_eq!(admit_body(compressed(99_999)).await.unwrap(), message(99_999));
        assert_eq!(admit_body(compressed(2 << 20)).await, Err(Some(Reason::Overloaded)));
        // The gzip trailer declares 0x08080808 bytes (135 MB). The longer input could inflate to that size, so it is
        // passed on as oversized. The shorter input could not, so it is rejected as corrupt.
        assert_eq!(admit_body(framed(vec![8; 140_000])).await.unwrap(), [0, 8, 8, 8, 8][..]);
        assert_eq!(
            admit_body(framed(vec![8; 20])).await,
            Err(Some(Reason::InvalidArgument))
        );
    }

    #[tokio::test]
    async fn a_client_that_exhausts_its_field_permits_does_not_block_other_clients() {
        let limiters = limiters();
        // Each pair of bytes encodes one empty entry of `images`: the field's tag, and a length of 0.
        let empty_images = [0x12, 0].repeat(8192);
        let input = [&message(empty_images.len())[..HEADER_BYTES], &empty_images].concat();
        let admit = |client| {
            let (body, memory) = request(&limiters, client, "UpsertImagesRequest", vec![input.clone()]);
            body.collect().now_or_never().map(|_| memory)
        };
        let mut running_requests: Vec<_> = (0..99).map_while(|_| admit(1)).collect();
        // Each request needs slightly more than 1/16 of a client's permits.
        assert!(running_requests.len() == 15 && admit(2).is_some());
        running_requests.pop();
        assert!(admit(1).is_some());
    }
}
