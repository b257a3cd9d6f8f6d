//! Admits the messages of a request body before they are decoded.
//!
//! A message reserves its bytes as soon as its length is known. But the time and the memory that it takes afterwards, here and on the
//! shard nodes, follow from its fields. So it stays encoded until its client has few enough of those under way.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use omma_common::error::ApiError;
use omma_proto::codec::field_count;
use omma_proto::v1::IngestImagesRequest;
use prost::Name;
use tonic::Status;
use tonic::body::Body;

use super::caller::ClientId;
use super::limits::{ClientLimits, MIN_COUNTED_BYTES, RequestMemory};

/// Bytes of the header of each gRPC message: a compression flag and the length.
const HEADER_BYTES: usize = 5;
/// A message with so few fields never waits.
const FEW_FIELDS: usize = 256;

/// Admits the messages of one request.
pub(super) struct Admission {
    pub(super) limits: Arc<ClientLimits>,
    pub(super) client: ClientId,
    pub(super) memory: RequestMemory,
    /// The name of their type.
    pub(super) message: Arc<str>,
    pub(super) is_read: bool,
}

impl Admission {
    /// The same body, with a frame for each admitted message.
    pub(super) fn of_body(self, body: Body) -> Body {
        let frames =
            futures::stream::try_unfold((self, body, BytesMut::new()), |(own, mut body, mut arrived)| async move {
                let message = own.next(&mut body, &mut arrived).await?;
                Ok::<_, Status>((!message.is_empty()).then(|| (Frame::data(message), (own, body, arrived))))
            });
        Body::new(StreamBody::new(frames))
    }

    /// The next message with its header; empty at the end. What is too large or incomplete is passed on, for the transport to refuse.
    async fn next(&self, body: &mut Body, arrived: &mut BytesMut) -> Result<Bytes, Status> {
        loop {
            if let Some([_, length @ ..]) = arrived.first_chunk::<HEADER_BYTES>() {
                let length = u32::from_be_bytes(*length) as usize;
                if length > self.limits.largest_message {
                    break;
                }
                self.memory.reserve_message(length)?;
                if arrived.len() >= HEADER_BYTES + length {
                    let message = arrived.split_to(HEADER_BYTES + length).freeze();
                    // The rest would keep the whole buffer.
                    if length > MIN_COUNTED_BYTES {
                        *arrived = BytesMut::from(&arrived[..]);
                    }
                    self.wait_for_turn(message.slice(HEADER_BYTES..)).await?;
                    return Ok(message);
                }
                arrived.reserve(HEADER_BYTES + length - arrived.len());
            }
            let Some(frame) = body.frame().await.transpose()? else { break };
            arrived.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
        Ok(arrived.split().freeze())
    }

    async fn wait_for_turn(&self, message: Bytes) -> Result<(), ApiError> {
        let (bytes, name) = (message.len(), self.message.clone());
        let count = move || field_count(&name, &message).unwrap_or(bytes);
        let fields = if bytes <= MIN_COUNTED_BYTES { count() } else { self.limits.compute(self.client, count).await? };
        // A stream may be idle for long, so each of its writes has permits of its own.
        if fields > FEW_FIELDS && *self.message != *IngestImagesRequest::NAME && !self.memory.holds_fields() {
            self.memory.hold_fields(self.limits.admit_fields(self.client, self.is_read, fields).await);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use omma_common::error::Reason;
    use proptest::prelude::*;

    use super::*;
    use crate::config::Limits;

    fn limits() -> Arc<ClientLimits> {
        ClientLimits::new(&Limits { request_memory_mib: 1, ..Limits::default() })
    }

    fn message(bytes: usize) -> Vec<u8> {
        [&[0][..], &(bytes as u32).to_be_bytes(), &vec![7; bytes]].concat()
    }

    fn request(limits: &Arc<ClientLimits>, client: u64, pieces: Vec<Vec<u8>>) -> (Body, RequestMemory) {
        let (client, message) = (ClientId(client), "PutImagesRequest".into());
        let memory = RequestMemory::new(limits, client);
        let pieces = pieces.into_iter().map(|piece| Ok::<_, Status>(Frame::data(Bytes::from(piece))));
        let admission = Admission { limits: limits.clone(), client, memory: memory.clone(), message, is_read: false };
        (admission.of_body(Body::new(StreamBody::new(futures::stream::iter(pieces)))), memory)
    }

    /// The memory that is reserved after a client has sent these pieces.
    fn reserved(limits: &Arc<ClientLimits>, pieces: Vec<Vec<u8>>) -> Result<usize, Status> {
        let (sent, (body, _memory)) = (pieces.concat(), request(limits, 1, pieces));
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        assert_eq!(runtime.block_on(body.collect())?.to_bytes(), sent);
        Ok(limits.memory.used())
    }

    proptest! {
        #[test]
        fn the_largest_message_counts_for_any_frame_sizes(
            sizes in prop::collection::vec(prop_oneof![0usize..9, MIN_COUNTED_BYTES + 1..99_999], 1..9), piece in 1usize..70_000,
        ) {
            let sent: Vec<u8> = sizes.iter().flat_map(|bytes| message(*bytes)).collect();
            let got = reserved(&limits(), sent.chunks(piece).map(<[u8]>::to_vec).collect()).unwrap();
            let largest = sizes.into_iter().max().unwrap();
            prop_assert!(got <= largest && got + MIN_COUNTED_BYTES >= largest, "{got} for {largest}");
        }
    }

    #[test]
    fn a_message_that_exceeds_the_memory_is_refused_before_it_arrives() {
        let limits = limits();
        let header = message(600 << 10)[..HEADER_BYTES].to_vec();
        assert_eq!(reserved(&limits, vec![header.clone()]).unwrap(), 600 << 10);
        let _other = limits.memory.take(2, 500 << 10).unwrap();
        let refused = reserved(&limits, vec![header]).unwrap_err();
        assert_eq!(omma_common::error::reason_of(&refused), Some(Reason::Overloaded));
        assert_eq!(limits.memory.used(), 500 << 10, "what ended gave its part back");
    }

    #[tokio::test]
    async fn messages_with_many_fields_wait_for_those_of_their_own_client() {
        let (limits, empty_images) = (limits(), [0x12, 0].repeat(8192));
        // A second message does not return the permits of the first.
        let sent = [&message(empty_images.len())[..HEADER_BYTES], &empty_images, &message(0)].concat();
        let admit = |client| {
            let (body, memory) = request(&limits, client, vec![sent.clone()]);
            body.collect().now_or_never().map(|_| memory)
        };
        let mut running = Vec::from_iter((0..99).map_while(|_| admit(1)));
        assert!(running.len() == 16 && admit(2).is_some());
        running.pop();
        assert!(admit(1).is_some());
    }
}
