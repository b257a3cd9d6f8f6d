//! Omma's coordinator: the public API, routing, fan-out and merge. It keeps no state: any number of coordinators can
//! serve one cluster, and each can stop at any time.
//!
//! Imports go one way: `server → api → search → reads → validate → router → context → scatter → cluster_map → node_client →
//! error`. Only `cluster_map` also asks the metadata leader through `router`. `api` takes its REST routes from `http`, which calls it over gRPC.

#![forbid(unsafe_code)]

pub mod access;
mod api;
mod cluster_map;
mod config;
mod context;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod http;
mod metrics;
mod node_client;
mod probes;
mod reads;
mod router;
mod scatter;
mod search;
mod server;
mod validate;

pub use config::{AccessArgs, Args, HttpArgs, Limits};
pub use http::originals::Originals;
pub use server::run;
