//! Admits the messages of a request body before they are decoded.
//!
//! A message reserves its bytes as soon as its length is known. But the time and the memory that it takes afterwards, here and on the
//! shard nodes, follow from its fields. So it stays encoded until its client has few enough of those under way.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use omma_common::error::{ApiError, Reason};
use omma_proto::codec::weight;
use omma_proto::v1::IngestImagesRequest;
use prost::Name;
use tonic::Status;
use tonic::body::Body;

use super::caller::ClientId;
use super::gzip;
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
    /// The name of their type; `None` for health checks and reflection, whose messages are small.
    pub(super) message: Option<Arc<str>>,
    pub(super) is_read: bool,
    /// Compressed messages are gzip, and are passed on inflated.
    pub(super) is_gzip: bool,
}

impl Admission {
    /// The same body, with a frame for each admitted message.
    pub(super) fn of_body(self, body: Body) -> Body {
        let start = (self, body, BytesMut::new(), true);
        let frames = futures::stream::try_unfold(start, |(own, mut body, mut arrived, is_first)| async move {
            let message = own.next(&mut body, &mut arrived, is_first).await?;
            Ok::<_, Status>((!message.is_empty()).then(|| (Frame::data(message), (own, body, arrived, false))))
        });
        Body::new(StreamBody::new(frames))
    }

    fn is_stream(&self) -> bool {
        self.message
            .as_deref()
            .is_none_or(|name| name == IngestImagesRequest::NAME)
    }

    fn largest(&self) -> usize {
        if self.message.is_some() {
            self.limits.largest_message
        } else {
            MIN_COUNTED_BYTES
        }
    }

    /// The next message with its header; empty at the end. What is too large or incomplete is passed on, for the transport to refuse.
    async fn next(&self, body: &mut Body, arrived: &mut BytesMut, is_first: bool) -> Result<Bytes, Status> {
        loop {
            if let Some([_, length @ ..]) = arrived.first_chunk::<HEADER_BYTES>() {
                let length = u32::from_be_bytes(*length) as usize;
                // The transport would decode all further ones, and drop them.
                if !is_first && !self.is_stream() {
                    return Err(ApiError::new(Reason::InvalidArgument, "this call takes only one message").into());
                }
                if length > self.largest() {
                    break;
                }
                self.memory.reserve_message(length)?;
                if arrived.len() >= HEADER_BYTES + length {
                    let message = arrived.split_to(HEADER_BYTES + length).freeze();
                    // The rest would keep the whole buffer.
                    if length > MIN_COUNTED_BYTES {
                        *arrived = BytesMut::from(&arrived[..]);
                    }
                    let message = self.inflated(message).await?;
                    self.wait_for_turn(message.slice(HEADER_BYTES..)).await?;
                    return Ok(message);
                }
                arrived.reserve(HEADER_BYTES + length - arrived.len());
            }
            let Some(frame) = body.frame().await.transpose()? else {
                break;
            };
            arrived.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
        Ok(arrived.split().freeze())
    }

    /// The message without compression. Of one that would be too large, only the header is passed on.
    async fn inflated(&self, message: Bytes) -> Result<Bytes, ApiError> {
        if !self.is_gzip || message[0] != 1 {
            return Ok(message);
        }
        let size = gzip::declared_size(&message[HEADER_BYTES..]);
        let header = [&[0][..], &(size as u32).to_be_bytes()].concat();
        if size > self.largest() {
            return Ok(header.into());
        }
        self.memory.reserve_message(size)?;
        let inflate = move || gzip::inflate(&message[HEADER_BYTES..], header);
        Ok(self.limits.compute(self.client, inflate).await??.into())
    }

    async fn wait_for_turn(&self, message: Bytes) -> Result<(), ApiError> {
        let (bytes, Some(name)) = (message.len(), self.message.clone()) else {
            return Ok(());
        };
        let count = move || weight(&name, &message).unwrap_or(bytes);
        let fields = if bytes <= MIN_COUNTED_BYTES {
            count()
        } else {
            self.limits.compute(self.client, count).await?
        };
        // A stream may be idle for long, so each of its writes has permits of its own.
        if fields > FEW_FIELDS && !self.is_stream() {
            self.memory
                .hold_fields(self.limits.admit_fields(self.client, self.is_read, fields).await);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use proptest::prelude::*;

    use super::*;
    use crate::config::Limits;

    fn limits() -> Arc<ClientLimits> {
        ClientLimits::new(&Limits {
            request_memory_mib: 1,
            ..Limits::default()
        })
    }

    fn message(bytes: usize) -> Vec<u8> {
        [&[0][..], &(bytes as u32).to_be_bytes(), &vec![7; bytes]].concat()
    }

    fn request(limits: &Arc<ClientLimits>, client: u64, name: &str, pieces: Vec<Vec<u8>>) -> (Body, RequestMemory) {
        let client = ClientId(client);
        let message = Some(name.into());
        let memory = RequestMemory::new(limits, client);
        let pieces = pieces
            .into_iter()
            .map(|piece| Ok::<_, Status>(Frame::data(Bytes::from(piece))));
        let admission = Admission {
            limits: limits.clone(),
            client,
            memory: memory.clone(),
            message,
            is_read: false,
            is_gzip: true,
        };
        (
            admission.of_body(Body::new(StreamBody::new(futures::stream::iter(pieces)))),
            memory,
        )
    }

    /// The memory that is reserved after a client has sent these pieces.
    fn reserved(limits: &Arc<ClientLimits>, pieces: Vec<Vec<u8>>) -> Result<usize, Status> {
        let sent = pieces.concat();
        let (body, _memory) = request(limits, 1, IngestImagesRequest::NAME, pieces);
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

    async fn passed_on(sent: Vec<u8>) -> Result<Bytes, Option<Reason>> {
        let collected = request(&limits(), 1, "UpsertImagesRequest", vec![sent])
            .0
            .collect()
            .await;
        collected
            .map(|body| body.to_bytes())
            .map_err(|status| omma_common::error::reason_of(&status))
    }

    #[tokio::test]
    async fn a_call_with_one_message_refuses_a_second() {
        assert_eq!(
            passed_on(message(0).repeat(2)).await,
            Err(Some(Reason::InvalidArgument))
        );
    }

    #[tokio::test]
    async fn a_compressed_message_counts_with_its_inflated_size() {
        let framed = |packed: Vec<u8>| [&[1][..], &(packed.len() as u32).to_be_bytes(), &packed].concat();
        let compressed = |bytes| framed(gzip::tests::gzip(&vec![7; bytes]));
        assert_eq!(passed_on(compressed(99_999)).await.unwrap(), message(99_999));
        assert_eq!(passed_on(compressed(2 << 20)).await, Err(Some(Reason::Overloaded)));
        // The last four bytes declare 135 MB, which only the longer one could hold.
        assert_eq!(passed_on(framed(vec![8; 140_000])).await.unwrap(), [0, 8, 8, 8, 8][..]);
        assert_eq!(passed_on(framed(vec![8; 20])).await, Err(Some(Reason::InvalidArgument)));
    }

    #[tokio::test]
    async fn messages_with_many_fields_wait_for_those_of_their_own_client() {
        let limits = limits();
        let empty_images = [0x12, 0].repeat(8192);
        let sent = [&message(empty_images.len())[..HEADER_BYTES], &empty_images].concat();
        let admit = |client| {
            let (body, memory) = request(&limits, client, "UpsertImagesRequest", vec![sent.clone()]);
            body.collect().now_or_never().map(|_| memory)
        };
        let mut running = Vec::from_iter((0..99).map_while(|_| admit(1)));
        assert!(running.len() == 15 && admit(2).is_some());
        running.pop();
        assert!(admit(1).is_some());
    }
}
