//! The REST API: JSON over HTTP/1.1 on a port of its own, and the web page that uses it.
//!
//! Each route is one RPC ([`routes`]). It passes the same checks as on the gRPC port, with the caller's credentials and
//! address, and has no rights of its own.

mod aliases;
mod attributes;
mod bounded;
mod call;
mod cluster;
mod collections;
mod conditions;
mod examples;
mod failure;
mod form;
mod id_path;
mod images;
mod ingest;
mod list;
mod openapi;
mod origin;
mod page;
mod request;
mod response;
mod rest_names;
mod routes;
mod schema;
mod search;
mod serve;
#[cfg(test)]
mod tests;
mod unknown_attributes;

pub(crate) use call::Gateway;
pub(crate) use page::PageConfig;
pub(crate) use serve::serve;
