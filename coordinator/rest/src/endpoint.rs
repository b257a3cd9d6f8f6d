//! Route definitions, from which both the router and the OpenAPI document are generated.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::Method;
use futures::future::BoxFuture;
use omma_common::error::ApiError;
use prost::{Message, Name};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Value, json};

use super::error::RestResult;
use super::form::QUERY_FILE_PART;
use super::gateway::RestCall;
use super::request::{COMMON_PARAMETERS, RestRequest};

/// A function that generates the JSON schema of a type, such as `T::json_schema`.
pub(super) type SchemaFn = fn(&mut SchemaGenerator) -> Schema;

/// Request fields that the gateway fills in from headers, or from the line number in an NDJSON body.
const IMPLICIT_FIELDS: [&str; 3] = ["request_id", "session_tokens", "sequence"];

/// The format of a request body, with the schema of its JSON form.
#[derive(Debug, Clone, Copy)]
pub(super) enum BodyKind {
    Empty,
    Json(SchemaFn),
    /// The fields of the RPC's request that are not in the path or in headers, as JSON.
    Request,
    /// An image file, a multipart form with one file, or JSON.
    ImageFile(SchemaFn),
    /// A multipart form with several image files, or JSON.
    ImageFiles(SchemaFn),
    /// Newline-delimited JSON. The response has the same format.
    Ndjson(SchemaFn),
}

/// A route's handler, with the formats of its request and response.
#[derive(Clone)]
pub(super) struct Endpoint {
    /// The OpenAPI operation ID. Defaults to the name of the RPC.
    pub(super) operation_id: Option<&'static str>,
    /// The OpenAPI description. Defaults to the RPC's comment in its proto file.
    pub(super) description: Option<&'static str>,
    /// Whether all fields of the RPC's request may be set in the query string. If not, the query string can only
    /// set the fields in [`COMMON_PARAMETERS`].
    pub(super) has_fields_in_query: bool,
    /// The schema of additional query parameters.
    pub(super) extra_parameters: Option<SchemaFn>,
    /// Whether unknown query parameters are stored as image attributes instead of being rejected.
    pub(super) has_attributes_in_query: bool,
    pub(super) body: BodyKind,
    /// The name of the multipart form part that holds the image file.
    pub(super) file_part: &'static str,
    /// Whether the response is a stream of server-sent events.
    pub(super) is_stream: bool,
    /// The schema of the response, or `None` if the response is a file.
    pub(super) response_schema: Option<SchemaFn>,
    /// The media type of the response, if it is a file.
    pub(super) response_file_type: &'static str,
    pub(super) serve: Arc<dyn Fn(RestCall) -> BoxFuture<'static, RestResult> + Send + Sync>,
}

impl Endpoint {
    /// Creates an endpoint that takes no parameters and no body, and responds with a `Res`.
    pub(super) fn new<Res: JsonSchema>(
        serve: impl Fn(RestCall) -> BoxFuture<'static, RestResult> + Send + Sync + 'static,
    ) -> Self {
        Self {
            operation_id: None,
            description: None,
            has_fields_in_query: false,
            extra_parameters: None,
            has_attributes_in_query: false,
            is_stream: false,
            body: BodyKind::Empty,
            file_part: QUERY_FILE_PART,
            response_schema: Some(SchemaGenerator::subschema_for::<Res>),
            response_file_type: "image/jpeg",
            serve: Arc::new(serve),
        }
    }

    /// Sets the OpenAPI operation ID, which distinguishes several routes to the same RPC.
    pub(super) fn with_operation_id(self, operation_id: &'static str) -> Self {
        Self {
            operation_id: Some(operation_id),
            ..self
        }
    }

    pub(super) fn with_description(self, description: &'static str) -> Self {
        Self {
            description: Some(description),
            ..self
        }
    }

    /// Creates an endpoint that maps JSON directly to an RPC. Request fields that are not in the path or in headers
    /// come from the query string for GET and DELETE, and from the body for other methods.
    pub(super) fn from_rpc<Req, Res>(method: &Method) -> Self
    where
        Req: Message + Default + DeserializeOwned + 'static,
        Res: Message + Name + Default + Serialize + JsonSchema + 'static,
    {
        match *method {
            Method::GET | Method::DELETE => Self {
                has_fields_in_query: true,
                ..Self::new::<Res>(|call| call.respond_json::<Req, Res>(RestRequest::parse_parameters))
            },
            _ => Self {
                body: BodyKind::Request,
                ..Self::new::<Res>(|call| call.respond_json::<Req, Res>(parse_message))
            },
        }
    }
}

/// Parses the body as a gRPC message, and merges in the fields from the path, query string and headers.
fn parse_message<Req: Message + Default + DeserializeOwned>(rest_request: &RestRequest) -> Result<Req, ApiError> {
    let mut message = rest_request.parse_json_body::<Req>()?;
    let parameters = rest_request.parse_parameters::<Req>()?;

    // Reject body fields that belong in the path or in headers, since they would be silently overwritten.
    let body_fields: BTreeMap<String, IgnoredAny> = rest_request.parse_json_body()?;
    if let Some(name) = body_fields
        .keys()
        .find(|name| !rest_request.schema.body.contains_key(*name))
    {
        return Err(ApiError::invalid_field(
            name,
            "does not belong in the body of this request",
        ));
    }

    // Protobuf does not encode unset fields, so this merge only changes the fields that the parameters set.
    message
        .merge(parameters.encode_to_vec().as_slice())
        .map_err(|e| ApiError::invalid_field("body", e))?;
    Ok(message)
}

/// Maps an HTTP method and path to an RPC.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) method: Method,
    pub(super) path: &'static str,
    /// The RPC's gRPC path.
    pub(super) rpc: &'static str,
    /// The RPC's comment in its proto file.
    pub(super) description: &'static str,
    pub(super) is_read: bool,
    /// The schema of the RPC's request.
    pub(super) request_schema: SchemaFn,
    pub(super) endpoint: Endpoint,
}

impl Route {
    /// Returns the names of the path parameters.
    pub(super) fn path_parameters(&self) -> impl Iterator<Item = &'static str> {
        self.path
            .split('/')
            .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
    }

    /// Returns the schemas of the path parameters. Each is a string, unless the matching request field is an integer.
    pub(super) fn path_schemas(&self, generator: &mut SchemaGenerator) -> Map<String, Value> {
        let fields = schema_properties((self.request_schema)(generator));
        let is_number = |name| fields.get(name).is_some_and(|field| field["type"] == "integer");
        let schema = |name| json!({ "type": if is_number(name) { "integer" } else { "string" } });
        self.path_parameters()
            .map(|name| (name.to_owned(), schema(name)))
            .collect()
    }

    /// Returns the schemas of the request fields that come from neither the path nor the headers.
    fn field_schemas(&self, generator: &mut SchemaGenerator) -> Map<String, Value> {
        let mut fields = schema_properties((self.request_schema)(generator));
        for name in self.path_parameters() {
            fields.remove(name);
        }
        fields.retain(|name, _| !IMPLICIT_FIELDS.contains(&name.as_str()));
        fields
    }

    /// Returns the schemas of the fields of a [`BodyKind::Request`] body.
    pub(super) fn body_schemas(&self, generator: &mut SchemaGenerator) -> Map<String, Value> {
        let mut fields = self.field_schemas(generator);
        fields.retain(|name, _| !COMMON_PARAMETERS.contains(&name.as_str()));
        fields
    }

    /// Returns the schemas of the query parameters.
    pub(super) fn query_schemas(&self, generator: &mut SchemaGenerator) -> Map<String, Value> {
        let mut schemas = self.field_schemas(generator);
        schemas.retain(|name, _| self.endpoint.has_fields_in_query || COMMON_PARAMETERS.contains(&name.as_str()));
        if let Some(schema) = self.endpoint.extra_parameters {
            schemas.extend(schema_properties(schema(generator)));
        }
        if let Some(filter) = schemas.get_mut("filter") {
            let description =
                "A filter expression, such as `color = 'red' and price < 10`, or a filter object as JSON.";
            *filter = json!({ "type": "string", "description": description });
        }

        // Image files, embeddings and lists of objects can only be sent in a body. So drop lists of anything but
        // strings, and base64 fields, which have a `contentEncoding` in their schema.
        let fits_query_string = |schema: &Value| schema.get("items").is_none_or(|items| items["type"] == "string");
        schemas.retain(|_, schema| fits_query_string(schema) && schema.get("contentEncoding").is_none());
        schemas
    }
}

/// Returns the `properties` of an object's JSON schema: the schema of each field, by name.
pub(super) fn schema_properties(schema: Schema) -> Map<String, Value> {
    schema
        .get("properties")
        .and_then(Value::as_object)
        .cloned()
        .unwrap_or_default()
}
