//! Code that all Omma processes share.
//!
//! | Purpose | Modules |
//! |---|---|
//! | Data model | [`ids`], [`schema`], [`file_attributes`], [`embeddings`], [`vector`], [`boxes`], [`duplicates`] |
//! | Search | [`plan`], [`filter`], [`topk`] |
//! | Cluster | [`slot`], [`session`], [`generation`], [`tenant`], [`models`] |
//! | Requests | [`error`], [`limits`], [`deadline`], [`retry`], [`rpc_span`], [`ingest_batch`] |
//! | Process | [`shutdown`], [`log_limit`], [`panics`], [`cache`], [`cpu`] |
//!
//! The features `tls` and `fetch` enable the modules of the same name, and `trace` enables `telemetry`. The feature
//! `server` adds `serve`, `metrics`, `rpc`, `admin` and `fair`.
//!
//! # Example
//!
//! ```
//! use omma_common::{ids, slot};
//!
//! let id = "photos/2024/beach.jpg";
//! assert!(ids::check_image_id(id).is_ok());
//! assert!(slot::slot_of(id) < slot::SLOT_COUNT);
//! ```

#![forbid(unsafe_code)]

#[cfg(feature = "server")]
pub mod admin;
pub mod attribute_keys;
pub mod attribute_order;
pub mod attribute_types;
pub mod backup;
pub mod boxes;
pub mod cache;
pub mod cpu;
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
pub mod frames;
pub mod generation;
pub mod ids;
pub mod ingest_batch;
pub mod limits;
pub mod log_limit;
#[cfg(feature = "server")]
pub mod metrics;
pub mod model_files;
pub mod models;
pub mod objects;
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
