//! The builder of the route table. The path and documentation of each RPC are looked up in the protobuf descriptors, by
//! the types of its messages.

use std::marker::PhantomData;
use std::sync::LazyLock;

use axum::http::Method;
use omma_coordinator::RpcAccess;
use prost::{Message, Name};
use prost_types::{FileDescriptorProto, FileDescriptorSet};
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::endpoint::{Endpoint, Route, SchemaFn};

static DESCRIPTORS: LazyLock<FileDescriptorSet> =
    LazyLock::new(|| FileDescriptorSet::decode(omma_proto::DESCRIPTORS).unwrap_or_default());

/// An entry of the coordinator's RPC table.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rpc {
    /// The gRPC path, such as `/omma.v1.SearchService/Search`.
    path: &'static str,
    /// The RPC's comment in its proto file.
    description: &'static str,
    is_read: bool,
}

impl Rpc {
    /// Returns the RPC that takes a `Req` and returns a `Res`. Panics if the RPC table has no such RPC, so that a
    /// server with such a route does not start.
    pub(super) fn from_messages<Req: Name, Res: Name>() -> Self {
        Self::from_message_names(&Req::full_name(), &Res::full_name())
    }

    fn from_message_names(request_type: &str, response_type: &str) -> Self {
        let mut files = DESCRIPTORS.file.iter();
        files
            .find_map(|file| find_method(file, request_type, response_type))
            .unwrap_or_else(|| panic!("no public RPC takes {request_type} and returns {response_type}"))
    }

    /// Returns a route to this RPC. `request_schema` is the schema of the RPC's request.
    pub(super) fn route(
        self,
        method: Method,
        path: &'static str,
        request_schema: SchemaFn,
        endpoint: Endpoint,
    ) -> Route {
        Route {
            method,
            path,
            rpc: self.path,
            description: self.description,
            is_read: self.is_read,
            request_schema,
            endpoint,
        }
    }
}

#[derive(Default)]
pub(super) struct RouteTable(Vec<Route>);

impl RouteTable {
    /// Selects the RPC that takes a `Req` and returns a `Res`, to add routes to it.
    pub(super) fn rpc<Req: Name, Res: Name>(&mut self) -> RpcRoutes<'_, Req, Res> {
        RpcRoutes {
            routes: &mut self.0,
            rpc: Rpc::from_messages::<Req, Res>(),
            messages: PhantomData,
        }
    }

    pub(super) fn into_routes(self) -> Vec<Route> {
        self.0
    }
}

/// Adds routes to one RPC.
pub(super) struct RpcRoutes<'a, Req, Res> {
    routes: &'a mut Vec<Route>,
    rpc: Rpc,
    messages: PhantomData<(Req, Res)>,
}

impl<Req: JsonSchema, Res> RpcRoutes<'_, Req, Res> {
    /// Adds a route with a custom endpoint.
    pub(super) fn route(self, method: Method, path: &'static str, endpoint: Endpoint) -> Self {
        self.routes
            .push(self.rpc.route(method, path, Req::json_schema, endpoint));
        self
    }

    /// Adds a route that maps JSON directly to the RPC's messages. Each path parameter sets the field of that name.
    pub(super) fn json_route(self, method: Method, path: &'static str) -> Self
    where
        Req: Message + Default + DeserializeOwned + 'static,
        Res: Message + Name + Default + Serialize + JsonSchema + 'static,
    {
        let endpoint = Endpoint::from_rpc::<Req, Res>(&method);
        self.route(method, path, endpoint)
    }
}

/// Returns the RPC in `file` that takes `request_type` and returns `response_type`.
fn find_method(file: &FileDescriptorProto, request_type: &str, response_type: &str) -> Option<Rpc> {
    let (service_index, service, method_index, method) =
        (0..).zip(&file.service).find_map(|(service_index, service)| {
            // In descriptors, fully qualified type names start with a dot.
            let (method_index, method) = (0..).zip(&service.method).find(|(_, method)| {
                method.input_type().strip_prefix('.') == Some(request_type)
                    && method.output_type().strip_prefix('.') == Some(response_type)
            })?;
            Some((service_index, service, method_index, method))
        })?;

    // A descriptor stores each comment under a path of field numbers and list indexes that leads to the commented item.
    // 6 and 2 are the field numbers of `FileDescriptorProto.service` and `ServiceDescriptorProto.method`.
    let location = file
        .source_code_info
        .iter()
        .flat_map(|info| &info.location)
        .find(|location| location.path == [6, service_index, 2, method_index]);
    let lines: Vec<_> = location
        .iter()
        .flat_map(|location| location.leading_comments().lines())
        .map(str::trim)
        .collect();
    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
    Some(Rpc {
        is_read: RpcAccess::from_path(&path)?.is_read,
        // Leaking is fine, because the routes are built once and live as long as the process.
        path: path.leak(),
        description: lines.join(" ").leak(),
    })
}
