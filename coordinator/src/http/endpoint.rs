//! What a route takes and answers. The router and the OpenAPI document follow from it.

use std::collections::BTreeMap;

use axum::http::Method;
use futures::future::BoxFuture;
use omma_common::error::ApiError;
use prost::Message;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Value, json};

use super::call::Call;
use super::request::{COMMON_PARAMETERS, RestRequest};
use super::response::Answer;

/// Makes the schema of a type, which is `T::json_schema`.
pub(super) type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

/// Fields of requests that come from headers, or from the number of a line.
const NO_PARAMETERS: [&str; 3] = ["request_id", "session_tokens", "sequence"];

/// The kind of a route's body, with the schema of its JSON.
#[derive(Debug, Clone, Copy)]
pub(super) enum BodyKind {
    Nothing,
    Json(SchemaOf),
    /// The fields of the RPC's request that are not in the path or in headers, as JSON.
    Request,
    /// A picture's bytes, a form with one picture, or JSON.
    Picture(SchemaOf),
    /// A form with pictures, or JSON.
    Pictures(SchemaOf),
    /// JSON in each line, also of the answer.
    Lines(SchemaOf),
}

/// How an HTTP request becomes an RPC, and its answer an HTTP answer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Endpoint {
    /// The name of the operation; empty for that of the RPC.
    pub(super) name: &'static str,
    /// What the operation does, if the RPC's comment does not fit it.
    pub(super) description: Option<&'static str>,
    /// Whether the query string takes the fields of the RPC's request, besides [`COMMON_PARAMETERS`].
    pub(super) takes_fields: bool,
    /// A type with more parameters of the query string.
    pub(super) more_parameters: Option<SchemaOf>,
    /// Whether all other parameters are attributes.
    pub(super) takes_attributes: bool,
    pub(super) body: BodyKind,
    /// Whether the answer is a stream of server-sent events.
    pub(super) is_stream: bool,
    /// `None`: a JPEG.
    pub(super) answer: Option<SchemaOf>,
    pub(super) serve: fn(Call) -> BoxFuture<'static, Answer>,
}

impl Endpoint {
    /// An endpoint without parameters and body.
    pub(super) fn new<A: JsonSchema>(name: &'static str, serve: fn(Call) -> BoxFuture<'static, Answer>) -> Self {
        let body = BodyKind::Nothing;
        let answer = Some(SchemaGenerator::subschema_for::<A> as SchemaOf);
        Self {
            name,
            description: None,
            takes_fields: false,
            more_parameters: None,
            takes_attributes: false,
            is_stream: false,
            body,
            answer,
            serve,
        }
    }

    pub(super) fn described(self, description: &'static str) -> Self {
        Self {
            description: Some(description),
            ..self
        }
    }

    /// An RPC in its JSON form. The fields of the request that are not in the path or in headers are the query string of
    /// a GET or DELETE, and else the body.
    pub(crate) fn plain<Req, Res>(method: &Method) -> Self
    where
        Req: Message + Default + DeserializeOwned + 'static,
        Res: Message + Default + Serialize + JsonSchema + 'static,
    {
        match *method {
            Method::GET | Method::DELETE => Self {
                takes_fields: true,
                ..Self::new::<Res>("", |call| Box::pin(serve::<Req, Res>(call, RestRequest::parameters)))
            },
            _ => Self {
                body: BodyKind::Request,
                ..Self::new::<Res>("", |call| Box::pin(serve::<Req, Res>(call, message)))
            },
        }
    }
}

async fn serve<Req: Message + 'static, Res: Message + Default + Serialize + 'static>(
    call: Call,
    make: fn(&RestRequest) -> Result<Req, ApiError>,
) -> Answer {
    call.answer_json::<Req, Res>(make).await
}

/// Reads the body as a message, and adds the fields from the rest of the request.
fn message<Req: Message + Default + DeserializeOwned>(rest_request: &RestRequest) -> Result<Req, ApiError> {
    let mut message = rest_request.json::<Req>()?;
    let others = rest_request.parameters::<Req>()?;
    // The message has more fields than the body may have. One that contradicts the path must not be ignored.
    let given: BTreeMap<String, IgnoredAny> = rest_request.json()?;
    if let Some(name) = given.keys().find(|name| !rest_request.known.body.contains_key(*name)) {
        return Err(ApiError::field(name, "does not belong in the body of this call"));
    }
    message
        .merge(others.encode_to_vec().as_slice())
        .map_err(|e| ApiError::field("body", e))?;
    Ok(message)
}

/// A method and a path, with their RPC.
#[derive(Debug)]
pub(crate) struct Route {
    pub(super) method: Method,
    pub(super) path: &'static str,
    /// The RPC's gRPC path, and its comment in the protocol.
    pub(super) rpc: &'static str,
    pub(super) description: &'static str,
    pub(super) is_read: bool,
    /// The schema of the RPC's request.
    pub(super) request: SchemaOf,
    pub(super) endpoint: Endpoint,
}

impl Route {
    pub(crate) fn new<Req: JsonSchema>(
        method: Method,
        path: &'static str,
        (rpc, description): (&'static str, &'static str),
        is_read: bool,
        endpoint: Endpoint,
    ) -> Self {
        Self {
            method,
            path,
            rpc,
            description,
            is_read,
            request: Req::json_schema,
            endpoint,
        }
    }

    /// The names of the parts of the path.
    pub(super) fn path_parameters(&self) -> impl Iterator<Item = &'static str> {
        self.path
            .split('/')
            .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
    }

    /// The schemas of the parts of the path: texts, unless the RPC's request has a number of that name.
    pub(super) fn path_schemas(&self, generator: &mut SchemaGenerator) -> Map<String, Value> {
        let fields = properties((self.request)(generator));
        let is_number = |name| fields.get(name).is_some_and(|field| field["type"] == "integer");
        let schema = |name| json!({ "type": if is_number(name) { "integer" } else { "string" } });
        self.path_parameters()
            .map(|name| (name.to_owned(), schema(name)))
            .collect()
    }

    /// The schemas of those fields of the RPC's request that are neither in the path nor in headers.
    fn fields(&self, generator: &mut SchemaGenerator) -> Map<String, Value> {
        let mut fields = properties((self.request)(generator));
        for name in self.path_parameters() {
            fields.remove(name);
        }
        fields.retain(|name, _| !NO_PARAMETERS.contains(&name.as_str()));
        fields
    }

    /// The schemas of the fields of a [`BodyKind::Request`].
    pub(super) fn body_fields(&self, generator: &mut SchemaGenerator) -> Map<String, Value> {
        let mut fields = self.fields(generator);
        fields.retain(|name, _| !COMMON_PARAMETERS.contains(&name.as_str()));
        fields
    }

    /// The schemas of the parameters of the query string.
    pub(super) fn parameters(&self, generator: &mut SchemaGenerator) -> Map<String, Value> {
        let mut all = self.fields(generator);
        all.retain(|name, _| self.endpoint.takes_fields || COMMON_PARAMETERS.contains(&name.as_str()));
        all.extend(
            self.endpoint
                .more_parameters
                .into_iter()
                .flat_map(|more| properties(more(generator))),
        );
        if let Some(filter) = all.get_mut("filter") {
            let description = "A filter: its text, such as `color = 'red' and price < 10`, or its object as JSON.";
            *filter = json!({ "type": "string", "description": description });
        }
        // Pictures, embeddings and lists of objects need a body.
        let is_text = |schema: &Value| schema.get("items").is_none_or(|items| items["type"] == "string");
        all.retain(|_, schema| is_text(schema) && schema.get("contentEncoding").is_none());
        all
    }
}

pub(super) fn properties(schema: Schema) -> Map<String, Value> {
    schema
        .get("properties")
        .and_then(Value::as_object)
        .cloned()
        .unwrap_or_default()
}
