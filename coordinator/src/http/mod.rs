//! The REST API and the web UI, served over HTTP/1.1 on a separate port.
//!
//! Each route maps to one RPC, as listed in `api/routes.rs`. The RPC runs with the caller's credentials and address, and
//! passes the same checks as on the gRPC port. Most routes need no custom handler: see [`Endpoint`].

pub(crate) mod activities;
mod assets;
mod boxes;
pub(crate) mod cluster;
mod conditions;
pub(crate) mod duplicates;
mod endpoint;
mod error;
pub(crate) mod events;
mod facets;
mod form;
mod gateway;
mod id_path;
pub(crate) mod images;
pub(crate) mod ingest;
mod json_input;
pub(crate) mod lists;
mod openapi;
mod origin;
pub(crate) mod originals;
pub(crate) mod playback;
mod request;
mod response;
mod router;
pub(crate) mod search;
mod serve;
#[cfg(test)]
mod tests;
pub(crate) mod update;
mod versions;
mod web_ui;
mod whole_file;

pub(crate) use endpoint::{Endpoint, Route};
pub(crate) use gateway::Gateway;
pub(crate) use serve::serve;
pub(crate) use web_ui::WebUiConfig;
