//! The code behind the generated clients and servers.
//!
//! tonic's own stubs compile its whole request pipeline once for each RPC, which took a quarter of the servers' build
//! time. Here, a unary RPC hands tonic a boxed message and gets bytes back, so that all of them share one pipeline.

pub mod client;
pub mod server;

use bytes::{Buf, Bytes};
use prost::Message;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// A message to send, whose type has been erased.
pub struct AnyMessage(Box<dyn Encode>);

impl AnyMessage {
    /// Erases the type of `message`.
    pub fn new<M: Message + 'static>(message: M) -> Self {
        Self(Box::new(message))
    }
}

trait Encode: Send + Sync {
    fn encode_to(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), prost::EncodeError>;
}

impl<M: Message> Encode for M {
    fn encode_to(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), prost::EncodeError> {
        self.encode(buffer)
    }
}

/// A codec that sends any message, and receives the bytes of a message without copying them. Decode those with
/// [`crate::codec::decode`].
#[derive(Debug, Clone, Copy)]
pub struct AnyCodec;

impl Codec for AnyCodec {
    type Encode = AnyMessage;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    #[inline]
    fn encoder(&mut self) -> Self {
        Self
    }

    #[inline]
    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for AnyCodec {
    type Item = AnyMessage;
    type Error = Status;

    #[inline]
    fn encode(&mut self, message: AnyMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        let result = message.0.encode_to(buffer);
        result.map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for AnyCodec {
    type Item = Bytes;
    type Error = Status;

    #[inline]
    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
