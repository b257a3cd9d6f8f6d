//! Routes that an application adds to the REST API.
//!
//! An extra route cannot skip authorization. It names an RPC, which the gateway calls with the caller's credentials.
//! The route's handler runs only if that call succeeds, and its argument, an [`AuthorizedCall`], exists only then.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderValue, Method, Response, header};
use bytes::Bytes;
use futures::future::BoxFuture;
use omma_common::error::ApiError;
use omma_coordinator::access::ClientId;
use omma_proto::codec::decode;
use omma_proto::stubs::AnyMessage;
use omma_server::serve::ConnectInfo;
use prost::{Message, Name};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use super::endpoint::{Endpoint, Route, SchemaFn};
use super::error::{RestError, RestResult};
use super::gateway::{Gateway, RestCall};
use super::request::RestRequest;
use super::route_table::Rpc;

/// Reads credentials from a request that cannot have an `Authorization` header, and returns a value for that header.
pub type CredentialsFn = fn(&RestRequest) -> Result<Option<HeaderValue>, ApiError>;

type Handler = dyn Fn(AuthorizedCall, Bytes) -> Result<BoxFuture<'static, RestResult>, RestError> + Send + Sync;
type MessageFn = fn(&RestRequest) -> Result<AnyMessage, ApiError>;

/// The path of an extra route, what it accepts, and its entry in the OpenAPI document.
#[derive(Debug, Clone, Copy)]
pub struct RouteSpec {
    /// The path template, such as `/v1/collections/{collection}/statistics`.
    pub path: &'static str,
    /// The OpenAPI operation ID.
    pub operation_id: &'static str,
    /// The OpenAPI description.
    pub description: &'static str,
    /// The schema of the route's own query parameters.
    pub parameters: Option<SchemaFn>,
    /// The format of a successful response.
    pub response: ResponseFormat,
    /// Another source of credentials. They are checked like any others.
    pub credentials: Option<CredentialsFn>,
}

/// The format of a response body.
#[derive(Debug, Clone, Copy)]
pub enum ResponseFormat {
    /// JSON with this schema.
    Json(SchemaFn),
    /// A file of this media type.
    File(&'static str),
}

/// A route that an application adds. It requires what the RPC table requires for its RPC. Callers that are restricted
/// to a namespace cannot use it.
pub struct ExtraRoute(pub(super) Route);

impl ExtraRoute {
    /// Creates a GET route that calls the RPC from `Req` to `Res`, and then `handler` with the response. Each path
    /// parameter sets the request field of that name.
    ///
    /// # Panics
    /// Panics if the RPC table has no such RPC.
    pub fn get<Req, Res>(
        spec: RouteSpec,
        handler: impl Fn(AuthorizedCall, Res) -> BoxFuture<'static, RestResult> + Send + Sync + 'static,
    ) -> Self
    where
        Req: Message + Name + DeserializeOwned + JsonSchema + 'static,
        Res: Message + Name + Default + 'static,
    {
        let endpoint = endpoint(
            spec,
            |request| request.parse_parameters::<Req>().map(AnyMessage::new),
            Arc::new(move |call, response| Ok(handler(call, decode(response)?))),
        );
        let rpc = Rpc::from_messages::<Req, Res>();
        Self(rpc.route(Method::GET, spec.path, Req::json_schema, endpoint))
    }
}

fn endpoint(spec: RouteSpec, build_message: MessageFn, handler: Arc<Handler>) -> Endpoint {
    let serve = move |call| -> BoxFuture<'static, _> {
        Box::pin(serve(call, spec.credentials, build_message, handler.clone()))
    };
    let endpoint = Endpoint {
        extra_parameters: spec.parameters,
        ..Endpoint::new::<()>(serve)
    };
    let endpoint = match spec.response {
        ResponseFormat::Json(schema) => Endpoint {
            response_schema: Some(schema),
            ..endpoint
        },
        ResponseFormat::File(media_type) => Endpoint {
            response_schema: None,
            response_file_type: media_type,
            ..endpoint
        },
    };
    endpoint
        .with_operation_id(spec.operation_id)
        .with_description(spec.description)
}

async fn serve(
    mut call: RestCall,
    credentials: Option<CredentialsFn>,
    build_message: MessageFn,
    handler: Arc<Handler>,
) -> RestResult {
    if let Some(credentials) = credentials
        && let Some(authorization) = credentials(&call.rest_request)?
    {
        call.rest_request.headers.insert(header::AUTHORIZATION, authorization);
    }
    let gateway = call.gateway.clone();
    let connection = call.connection.clone();
    let request = call.rest_request.clone();

    let response = call.send(Box::new(build_message)).await?;

    let call = AuthorizedCall {
        client: gateway.api.client_id(&request.headers, connection.as_ref()),
        gateway,
        connection,
        request,
    };
    handler(call, response)?.await
}

/// A request to an [`ExtraRoute`] whose RPC has succeeded.
pub struct AuthorizedCall {
    gateway: Gateway,
    client: ClientId,
    connection: Option<ConnectInfo>,
    request: RestRequest,
}

impl AuthorizedCall {
    /// Returns the HTTP request.
    pub fn request(&self) -> &RestRequest {
        &self.request
    }

    /// Returns the client whose limits apply.
    pub fn client(&self) -> ClientId {
        self.client
    }

    /// Returns the name of the collection in the path, or of its target if it is an alias.
    pub fn collection_name(&self) -> String {
        self.gateway
            .api
            .resolve_alias(self.request.path_parameter("collection"))
    }

    /// Calls the unary RPC at the gRPC path `rpc`, with the caller's credentials.
    ///
    /// # Errors
    /// Returns the RPC's error.
    pub async fn call_rpc<Res: Message + Name + Default>(
        &self,
        rpc: &'static str,
        message: impl Message + 'static,
    ) -> Result<Res, RestError> {
        let connection = self.connection.clone();
        let response = self
            .gateway
            .unary_rpc(rpc, &self.request.headers, connection, AnyMessage::new(message));
        Ok(decode(response.await?)?)
    }

    /// Counts the response body against the client's memory budget until the body has been sent.
    ///
    /// # Errors
    /// Fails with `OVERLOADED` if the client has used up its share.
    pub fn reserve_memory_until_sent(&self, response: Response<Body>) -> Result<Response<Body>, ApiError> {
        self.gateway.reserve_memory_until_sent(self.client, response)
    }
}
