//! Omma's coordinator serves the public API: it validates requests, routes them to shard nodes, and merges the results.
//! It is stateless, so any number of coordinators can serve one cluster, and each can stop at any time. This crate owns
//! the gRPC port, the RPC table with its authorization, and the execution of searches. It may use the protocol crates,
//! the crates in `common`, and the libraries below it in `coordinator`. `omma-rest` builds on it, through [`LocalApi`].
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
mod api;
mod config;
mod context;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod local_api;
mod log_format;
mod metrics;
mod probes;
mod reads;
mod router;
mod search;
mod server;

pub use config::{AccessArgs, Args, HttpArgs};
pub use local_api::{LocalApi, RpcAccess, RpcService};
pub use router::to_outcome_unknown;
pub use server::{HttpPort, HttpServer, run};
