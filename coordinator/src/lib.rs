//! Omma's coordinator serves the public API: it validates requests, routes them to shard nodes, and merges the results.
//! It is stateless, so any number of coordinators can serve one cluster, and each can stop at any time.
//!
//! The modules are layered, without import cycles. `ARCHITECTURE.md` lists the layers.
//!
//! # Example
//!
//! ```no_run
//! use omma_common::shutdown::Shutdown;
//! use tokio::net::TcpListener;
//!
//! async fn serve(args: omma_coordinator::Args) -> Result<(), tower::BoxError> {
//!     let grpc = TcpListener::bind(&args.listen).await?;
//!     omma_coordinator::run(grpc, None, args, Shutdown::on_signals()).await
//! }
//! ```

// Proving that a handler's future is `Send` visits every future that it awaits.
#![recursion_limit = "256"]
#![forbid(unsafe_code)]

pub mod access;
mod activities;
mod api;
mod cluster_map;
mod config;
mod context;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod http;
mod log_format;
mod metrics;
mod node_client;
mod node_latency;
mod originals;
mod probes;
mod reads;
mod router;
mod scatter;
mod search;
mod server;
mod validate;

pub use activities::{Activities, ActivityKind};
pub use config::{AccessArgs, Args, HttpArgs, Limits};
pub use originals::{OriginalFile, OriginalVideo, Originals};
pub use server::run;
