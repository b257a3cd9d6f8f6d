//! What Omma's clients share with its servers: IDs, limits, filters, errors and connections. Of Omma's crates, it may
//! use only the public protocol, `omma-proto`.
//!
//! | Purpose | Modules |
//! |---|---|
//! | Data model | [`ids`], [`file_attributes`], [`frames`], [`vector`], [`boxes`], [`models`], [`source`], [`backup`] |
//! | Search | [`filter`], [`topk`], [`attribute_keys`], [`attribute_types`] |
//! | Requests | [`error`], [`limits`], [`deadline`], [`retry`], [`session`], [`ingest_batch`], [`rpc_span`], [`tls`] |
//! | Process | [`shutdown`], [`cache`], [`cpu`] |
//!
//! The feature `trace` enables `telemetry`.
//!
//! # Example
//!
//! ```
//! assert!(omma_common::ids::check_image_id("photos/2024/beach.jpg").is_ok());
//! ```

#![forbid(unsafe_code)]

pub mod attribute_keys;
pub mod attribute_types;
pub mod backup;
pub mod boxes;
pub mod cache;
pub mod cpu;
pub mod deadline;
pub mod error;
pub mod file_attributes;
pub mod filter;
pub mod frames;
pub mod ids;
pub mod ingest_batch;
pub mod limits;
pub mod models;
pub mod retry;
pub mod rpc_span;
pub mod session;
pub mod shutdown;
pub mod source;
#[cfg(feature = "trace")]
pub mod telemetry;
pub mod tls;
pub mod topk;
pub mod vector;
