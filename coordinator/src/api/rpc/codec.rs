//! The one gRPC codec of all unary RPCs, so that tonic's generic server code is compiled once.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use omma_proto::codec;
use prost::{Message, Name};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use super::call::Call;

type DecodeFn = dyn Fn(Bytes) -> Result<DecodedCall, Status> + Send + Sync;

/// A decoded request. The wrapper hides the lifetime of the trait object, with which the compiler cannot prove that
/// tonic's future is `Send`.
pub(super) struct DecodedCall(pub(super) Box<dyn Call>);

/// Decodes the requests of one RPC into [`Call`]s. Its responses are already encoded.
#[derive(Clone)]
pub(super) struct UnaryCodec(Arc<DecodeFn>);

impl UnaryCodec {
    /// Creates a codec that decodes messages of the type `Req`, and passes them to `bind`.
    pub(super) fn new<Req: Message + Name + Default + 'static>(
        bind: impl Fn(Req) -> Box<dyn Call> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(move |bytes| Ok(DecodedCall(bind(codec::decode(bytes)?)))))
    }
}

impl Codec for UnaryCodec {
    type Encode = Vec<u8>;
    type Decode = DecodedCall;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Decoder for UnaryCodec {
    type Item = DecodedCall;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Self::Item>, Status> {
        (self.0)(buffer.copy_to_bytes(buffer.remaining())).map(Some)
    }
}

impl Encoder for UnaryCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, response: Self::Item, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&response);
        Ok(())
    }
}
