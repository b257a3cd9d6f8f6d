//! The REST API, its OpenAPI document and the web UI, served over HTTP/1.1 on a separate port. This crate owns the
//! translation between HTTP with JSON and the coordinator's RPCs, and the files of the web UI. It may use
//! `omma-coordinator`, the public protocol and the crates in `common`.
//!
//! Each route maps to one RPC, as listed in `routes.rs`. The RPC runs with the caller's credentials and address, and
//! passes the same checks as on the gRPC port. Most routes need no custom handler. An application adds routes of its
//! own with [`ExtraRoute`].
//!
//! # Example
//!
//! ```no_run
//! use omma_common::shutdown::Shutdown;
//! use tokio::net::TcpListener;
//!
//! async fn serve(args: omma_coordinator::Args) -> Result<(), tower::BoxError> {
//!     let grpc = TcpListener::bind(&args.listen).await?;
//!     let http = omma_rest::server(TcpListener::bind("127.0.0.1:8080").await?, Vec::new());
//!     omma_coordinator::run(grpc, Some(http), args, Shutdown::on_signals()).await
//! }
//! ```

#![forbid(unsafe_code)]

mod assets;
mod boxes;
mod cluster;
mod conditions;
mod duplicates;
mod endpoint;
mod error;
mod events;
mod extra_route;
mod facets;
mod form;
mod gateway;
mod id_path;
mod images;
mod ingest;
mod json_input;
mod lists;
mod openapi;
mod origin;
mod request;
mod response;
mod route_table;
mod router;
mod routes;
mod search;
mod serve;
#[cfg(test)]
mod tests;
mod update;
mod versions;
mod web_ui;

pub use error::{RestError, RestResult};
pub use extra_route::{AuthorizedCall, CredentialsFn, ExtraRoute, ResponseFormat, RouteSpec};
pub use request::RestRequest;
pub use response::json_response;
pub use router::router;
pub use serve::server;
