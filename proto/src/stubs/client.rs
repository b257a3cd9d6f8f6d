//! Sends the RPCs of the generated clients.

use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use prost::{Message, Name};
use tonic::client::{Grpc, GrpcService};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::tokio_stream::Stream;
use tonic::codegen::{Body, StdError};
use tonic::{Request, Response, Status, Streaming};

use super::{AnyCodec, AnyMessage};
use crate::codec::{self, CheckedCodec};

/// A connection that a client can use, such as a [`tonic::transport::Channel`].
pub trait Transport:
    GrpcService<
        tonic::body::Body,
        Error: Into<StdError>,
        Future: Send,
        ResponseBody: Body<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static,
    > + Send
{
}

impl<T> Transport for T where
    T: GrpcService<
            tonic::body::Body,
            Error: Into<StdError>,
            Future: Send,
            ResponseBody: Body<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static,
        > + Send
{
}

/// A running call, whose response has the body `M`.
pub type Call<'a, M> = Pin<Box<dyn Future<Output = Result<Response<M>, Status>> + Send + 'a>>;

/// A running call that decodes its single response as `M`.
#[must_use = "a call does nothing unless it is awaited"]
pub struct UnaryCall<'a, M> {
    encoded: Call<'a, Bytes>,
    message: PhantomData<fn() -> M>,
}

impl<M: Message + Name + Default> Future for UnaryCall<'_, M> {
    type Output = Result<Response<M>, Status>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let (metadata, bytes, extensions) = ready!(self.encoded.as_mut().poll(context))?.into_parts();
        Poll::Ready(Ok(Response::from_parts(metadata, codec::decode(bytes)?, extensions)))
    }
}

/// Sends one message to the RPC at `path`, and receives one.
pub fn unary<'a, T: Transport, Req: Message + 'static, Res>(
    grpc: &'a mut Grpc<T>,
    path: &'static str,
    request: Request<Req>,
) -> UnaryCall<'a, Res> {
    UnaryCall {
        encoded: send_any(grpc, path, request.map(AnyMessage::new)),
        message: PhantomData,
    }
}

#[inline(never)]
fn send_any<'a, T: Transport>(
    grpc: &'a mut Grpc<T>,
    path: &'static str,
    request: Request<AnyMessage>,
) -> Call<'a, Bytes> {
    Box::pin(async move {
        wait_until_ready(grpc).await?;
        grpc.unary(request, PathAndQuery::from_static(path), AnyCodec).await
    })
}

/// Sends one message to the RPC at `path`, and receives a stream.
pub fn server_streaming<'a, T: Transport, Req: Message + 'static, Res: Message + Name + Default + 'static>(
    grpc: &'a mut Grpc<T>,
    path: &'static str,
    request: Request<Req>,
) -> Call<'a, Streaming<Res>> {
    streaming(grpc, path, request.map(tonic::codegen::tokio_stream::once))
}

/// Sends a stream to the RPC at `path`, and receives one message.
pub fn client_streaming<'a, T: Transport, Req: Message + 'static, Res: Message + Name + Default + 'static>(
    grpc: &'a mut Grpc<T>,
    path: &'static str,
    request: Request<impl Stream<Item = Req> + Send + 'static>,
) -> Call<'a, Res> {
    Box::pin(async move {
        wait_until_ready(grpc).await?;
        grpc.client_streaming(request, PathAndQuery::from_static(path), CheckedCodec::default())
            .await
    })
}

/// Sends a stream to the RPC at `path`, and receives a stream.
pub fn streaming<'a, T: Transport, Req: Message + 'static, Res: Message + Name + Default + 'static>(
    grpc: &'a mut Grpc<T>,
    path: &'static str,
    request: Request<impl Stream<Item = Req> + Send + 'static>,
) -> Call<'a, Streaming<Res>> {
    Box::pin(async move {
        wait_until_ready(grpc).await?;
        grpc.streaming(request, PathAndQuery::from_static(path), CheckedCodec::default())
            .await
    })
}

async fn wait_until_ready<T: Transport>(grpc: &mut Grpc<T>) -> Result<(), Status> {
    let result = grpc.ready().await;
    result.map_err(|error| Status::unknown(format!("Service was not ready: {}", error.into())))
}

/// Defines a client type with its constructors and settings. The generated code adds a method for each RPC.
#[macro_export]
macro_rules! client_type {
    ($(#[$doc:meta])* $client:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone)]
        pub struct $client<T>(tonic::client::Grpc<T>);

        impl<T> $client<T> {
            /// Creates a client that sends its requests through `transport`.
            pub fn new(transport: T) -> Self {
                Self(tonic::client::Grpc::new(transport))
            }

            /// Creates a client whose requests pass through `interceptor`.
            pub fn with_interceptor<F>(
                transport: T,
                interceptor: F,
            ) -> $client<tonic::codegen::InterceptedService<T, F>> {
                $client::new(tonic::codegen::InterceptedService::new(transport, interceptor))
            }

            /// Compresses requests.
            #[must_use]
            pub fn send_compressed(self, encoding: tonic::codec::CompressionEncoding) -> Self {
                Self(self.0.send_compressed(encoding))
            }

            /// Limits the size of a response message. The default is 4 MiB.
            #[must_use]
            pub fn max_decoding_message_size(self, bytes: usize) -> Self {
                Self(self.0.max_decoding_message_size(bytes))
            }

            /// Limits the size of a request message. There is no limit by default.
            #[must_use]
            pub fn max_encoding_message_size(self, bytes: usize) -> Self {
                Self(self.0.max_encoding_message_size(bytes))
            }
        }
    };
}
