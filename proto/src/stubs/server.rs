//! Serves the RPCs of the generated servers.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use prost::{Message, Name};
use tonic::body::Body;
use tonic::codec::Codec;
use tonic::codegen::http;
use tonic::codegen::tokio_stream::Stream;
use tonic::server::Grpc;
use tonic::{Request, Response, Status, Streaming};
use tower::service_fn;

use super::{AnyCodec, AnyMessage};
use crate::codec::{self, CheckedCodec};

/// The future of a method of a service trait.
pub type Handling<'a, M> = Pin<Box<dyn Future<Output = Result<Response<M>, Status>> + Send + 'a>>;
/// A method of the service `S`.
pub type Method<S, Req, Res> = fn(&S, Request<Req>) -> Handling<'_, Res>;
/// The future of an HTTP response.
pub type Responding = Pin<Box<dyn Future<Output = Result<http::Response<Body>, Infallible>> + Send>>;

/// A server's limits on the sizes of messages, in bytes. `None` selects tonic's default.
#[derive(Debug, Clone, Copy, Default)]
pub struct MessageLimits {
    /// The limit of a request.
    pub decoding: Option<usize>,
    /// The limit of a response.
    pub encoding: Option<usize>,
}

impl MessageLimits {
    fn grpc<C: Codec>(self, codec: C) -> Grpc<C> {
        Grpc::new(codec).apply_max_message_size_config(self.decoding, self.encoding)
    }
}

/// Serves an RPC that receives one message and sends one.
pub fn unary<S: Send + Sync + 'static, Req: Message + Name + Default + 'static, Res: Message + 'static>(
    service: Arc<S>,
    limits: MessageLimits,
    request: http::Request<Body>,
    method: Method<S, Req, Res>,
) -> Responding {
    let handle = move |request: Request<Bytes>| -> Handling<'static, AnyMessage> {
        let service = service.clone();
        Box::pin(async move {
            let (metadata, extensions, bytes) = request.into_parts();
            let request = Request::from_parts(metadata, extensions, codec::decode(bytes)?);
            Ok(method(&service, request).await?.map(AnyMessage::new))
        })
    };
    serve_any(limits, request, Box::new(handle))
}

// Inlined, so that it is compiled in the server's crate, which is optimized more than this one.
#[inline]
fn serve_any(
    limits: MessageLimits,
    request: http::Request<Body>,
    handle: Box<dyn Fn(Request<Bytes>) -> Handling<'static, AnyMessage> + Send>,
) -> Responding {
    Box::pin(async move { Ok(limits.grpc(AnyCodec).unary(service_fn(handle), request).await) })
}

/// Serves an RPC that receives one message and sends a stream.
pub fn server_streaming<S: Send + Sync + 'static, Req: Message + Name + Default + 'static, Res: Message + 'static>(
    service: Arc<S>,
    limits: MessageLimits,
    request: http::Request<Body>,
    method: Method<S, Req, impl Stream<Item = Result<Res, Status>> + Send + 'static>,
) -> Responding {
    let handle = service_fn(bind(service, method));
    Box::pin(async move {
        Ok(limits
            .grpc(CheckedCodec::default())
            .server_streaming(handle, request)
            .await)
    })
}

/// Serves an RPC that receives a stream and sends one message.
pub fn client_streaming<S: Send + Sync + 'static, Req: Message + Name + Default + 'static, Res: Message + 'static>(
    service: Arc<S>,
    limits: MessageLimits,
    request: http::Request<Body>,
    method: Method<S, Streaming<Req>, Res>,
) -> Responding {
    let handle = service_fn(bind(service, method));
    Box::pin(async move {
        Ok(limits
            .grpc(CheckedCodec::default())
            .client_streaming(handle, request)
            .await)
    })
}

/// Serves an RPC that receives a stream and sends a stream.
pub fn streaming<S: Send + Sync + 'static, Req: Message + Name + Default + 'static, Res: Message + 'static>(
    service: Arc<S>,
    limits: MessageLimits,
    request: http::Request<Body>,
    method: Method<S, Streaming<Req>, impl Stream<Item = Result<Res, Status>> + Send + 'static>,
) -> Responding {
    let handle = service_fn(bind(service, method));
    Box::pin(async move { Ok(limits.grpc(CheckedCodec::default()).streaming(handle, request).await) })
}

/// Turns `method` into a function whose futures own the service.
fn bind<S: Send + Sync + 'static, Req: Send + 'static, Res: 'static>(
    service: Arc<S>,
    method: Method<S, Req, Res>,
) -> Box<dyn Fn(Request<Req>) -> Handling<'static, Res> + Send> {
    Box::new(move |request| {
        let service = service.clone();
        Box::pin(async move { method(&service, request).await })
    })
}

/// Responds to a request for a method that the service does not have.
pub fn unimplemented() -> Responding {
    Box::pin(async { Ok(Status::unimplemented("").into_http()) })
}

/// Defines a server type with its constructors and settings. The generated code adds its method `route`.
#[macro_export]
macro_rules! server_type {
    ($(#[$doc:meta])* $server:ident, $service:ident, $name:literal) => {
        $(#[$doc])*
        #[derive(Debug)]
        pub struct $server<S> {
            service: std::sync::Arc<S>,
            limits: $crate::stubs::server::MessageLimits,
        }

        impl<S> $server<S> {
            /// Creates a server for `service`.
            pub fn new(service: S) -> Self {
                Self::from_arc(std::sync::Arc::new(service))
            }

            /// Creates a server for a shared `service`.
            pub fn from_arc(service: std::sync::Arc<S>) -> Self {
                Self { service, limits: Default::default() }
            }

            /// Limits the size of a request message. The default is 4 MiB.
            #[must_use]
            pub fn max_decoding_message_size(mut self, bytes: usize) -> Self {
                self.limits.decoding = Some(bytes);
                self
            }

            /// Limits the size of a response message. There is no limit by default.
            #[must_use]
            pub fn max_encoding_message_size(mut self, bytes: usize) -> Self {
                self.limits.encoding = Some(bytes);
                self
            }
        }

        impl<S> Clone for $server<S> {
            fn clone(&self) -> Self {
                Self { service: self.service.clone(), limits: self.limits }
            }
        }

        impl<S> tonic::server::NamedService for $server<S> {
            const NAME: &'static str = $name;
        }

        impl<S: $service> tonic::codegen::Service<tonic::codegen::http::Request<tonic::body::Body>> for $server<S> {
            type Response = tonic::codegen::http::Response<tonic::body::Body>;
            type Error = std::convert::Infallible;
            type Future = $crate::stubs::server::Responding;

            fn poll_ready(&mut self, _: &mut std::task::Context<'_>) -> std::task::Poll<Result<(), Self::Error>> {
                std::task::Poll::Ready(Ok(()))
            }

            fn call(&mut self, request: tonic::codegen::http::Request<tonic::body::Body>) -> Self::Future {
                self.route(request)
            }
        }
    };
}
