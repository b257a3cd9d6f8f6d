//! A gRPC codec for messages of any type, so that tonic's client is compiled once instead of once for each RPC.

use bytes::{Buf, Bytes};
use prost::{EncodeError, Message};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// A request message of any type.
pub(super) struct AnyMessage(Box<dyn Encode>);

impl AnyMessage {
    pub(super) fn new(message: impl Message + 'static) -> Self {
        Self(Box::new(message))
    }
}

trait Encode: Send + Sync {
    fn encode_into(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), EncodeError>;
}

impl<M: Message> Encode for M {
    fn encode_into(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), EncodeError> {
        self.encode(buffer)
    }
}

/// Encodes an [`AnyMessage`], and leaves responses to [`decode`].
pub(super) struct AnyCodec;

impl Codec for AnyCodec {
    type Encode = AnyMessage;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for AnyCodec {
    type Item = AnyMessage;
    type Error = Status;

    fn encode(&mut self, message: AnyMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message
            .0
            .encode_into(buffer)
            .map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for AnyCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        // This splits the buffer without copying it.
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// Decodes a response message.
pub(super) fn decode<Res: Message + Default>(message: Bytes) -> Result<Res, Status> {
    Res::decode(message).map_err(|error| Status::internal(error.to_string()))
}
