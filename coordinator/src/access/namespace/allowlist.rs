//! The RPCs and REST routes that a caller with a namespace may use.
//!
//! An RPC belongs here only if it reads images through `GroupReader` alone, and [`super::writes`] checks what it
//! changes. A route belongs here only if it returns nothing but the response of its RPC. That excludes the routes that
//! an application adds, because they may serve data that all namespaces share, such as files on disk.

use omma_common::error::ApiError;
use tonic::codegen::http::Request;

use super::Namespace;

/// The header in which the REST gateway passes the path template of its route. A gRPC client that sets it gains
/// nothing, because the RPC must be allowed too.
pub const REST_ROUTE_HEADER: &str = "omma-rest-route";

const RPCS: &[&str] = &[
    "/omma.v1.CollectionService/GetAlias",
    "/omma.v1.CollectionService/GetCollection",
    "/omma.v1.CollectionService/ListAliases",
    "/omma.v1.CollectionService/ListCollections",
    "/omma.v1.ImageService/BatchGetImages",
    "/omma.v1.ImageService/CountImages",
    "/omma.v1.ImageService/DeleteImages",
    "/omma.v1.ImageService/GetImage",
    "/omma.v1.ImageService/IngestImages",
    "/omma.v1.ImageService/ListImages",
    "/omma.v1.ImageService/UpdateAttributes",
    "/omma.v1.ImageService/UpsertImages",
    "/omma.v1.SearchService/BatchSearch",
    "/omma.v1.SearchService/Embed",
    "/omma.v1.SearchService/Recommend",
    "/omma.v1.SearchService/Search",
];

const ROUTES: &[&str] = &[
    "/v1/aliases",
    "/v1/aliases/{alias}",
    "/v1/collections",
    "/v1/collections/{collection}",
    "/v1/collections/{collection}/count",
    "/v1/collections/{collection}/delete",
    "/v1/collections/{collection}/embed",
    "/v1/collections/{collection}/get",
    "/v1/collections/{collection}/images",
    "/v1/collections/{collection}/images/{id}",
    "/v1/collections/{collection}/images/{id}/thumbnail",
    "/v1/collections/{collection}/ingest",
    "/v1/collections/{collection}/list",
    "/v1/collections/{collection}/recommend",
    "/v1/collections/{collection}/search",
    "/v1/collections/{collection}/search/batch",
    "/v1/collections/{collection}/update",
];

impl Namespace {
    /// Checks that the RPC of `request` is allowed, and also its REST route if it has one.
    pub(in crate::access) fn check_method<B>(&self, request: &Request<B>) -> Result<(), ApiError> {
        let route = request.headers().get(REST_ROUTE_HEADER);
        let is_allowed_route = route.is_none_or(|route| ROUTES.iter().any(|allowed| route == *allowed));
        if is_allowed_route && RPCS.contains(&request.uri().path()) {
            return Ok(());
        }
        Err(self.permission_error("they can only search, get, list and count its images, and change them by ID"))
    }
}
