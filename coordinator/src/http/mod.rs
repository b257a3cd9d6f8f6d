//! The REST API: JSON over HTTP/1.1 on a port of its own, and the web page that uses it.
//!
//! Each route is one RPC; `api/calls.rs` lists them. It passes the same checks as on the gRPC port, with the caller's
//! credentials and address, and has no rights of its own. Most routes need no code: see [`Endpoint::plain`].

mod assets;
mod boxes;
mod call;
pub(crate) mod cluster;
mod conditions;
pub(crate) mod duplicates;
mod endpoint;
pub(crate) mod events;
mod failure;
mod form;
mod id_path;
pub(crate) mod images;
pub(crate) mod ingest;
pub(crate) mod lists;
mod openapi;
mod origin;
pub(crate) mod originals;
mod page;
mod request;
mod response;
mod router;
pub(crate) mod search;
mod serve;
#[cfg(test)]
mod tests;
pub(crate) mod update;

pub(crate) use call::Gateway;
pub(crate) use endpoint::{Endpoint, Route};
pub(crate) use page::PageConfig;
pub(crate) use serve::serve;
