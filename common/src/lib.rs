//! Code that all Omma processes share.
//!
//! Pure: [`ids`], [`schema`], [`plan`], [`filter`], [`slot`], [`vector`], [`embeddings`], [`boxes`], [`topk`], [`session`], [`cache`], [`models`].
//! With side effects: [`error`],
//! [`deadline`], [`retry`], [`shutdown`], [`log_limit`], [`rpc_span`]. The feature `tls` adds `tls`, `trace` adds `telemetry`, `fetch` adds `fetch`, and
//! `server` also adds `serve`, `metrics`, `rpc` and `admin`.

#![forbid(unsafe_code)]

#[cfg(feature = "server")]
pub mod admin;
pub mod attribute_keys;
pub mod boxes;
pub mod cache;
pub mod deadline;
pub mod duplicates;
pub mod embeddings;
pub mod error;
#[cfg(feature = "server")]
pub mod fair;
#[cfg(feature = "fetch")]
pub mod fetch;
pub mod file_attributes;
pub mod filter;
pub mod ids;
pub mod limits;
pub mod log_limit;
#[cfg(feature = "server")]
pub mod metrics;
pub mod model_files;
pub mod models;
pub mod panics;
pub mod plan;
pub mod retry;
#[cfg(feature = "server")]
pub mod rpc;
pub mod rpc_span;
pub mod schema;
#[cfg(feature = "server")]
pub mod serve;
pub mod session;
pub mod shutdown;
pub mod slot;
#[cfg(feature = "trace")]
pub mod telemetry;
pub mod tenant;
#[cfg(feature = "tls")]
pub mod tls;
pub mod topk;
pub mod vector;
pub mod words;
