//! The types that coordinators and shard nodes share, and that clients never see: slots, schemas with their stored
//! values, and search plans. This crate does no I/O. It may use `omma-common` and both protocol crates.
//!
//! | Purpose | Modules |
//! |---|---|
//! | Stored data | [`schema`], [`embeddings`], [`duplicates`], [`file_parts`], [`reports`], [`model_files`] |
//! | Search | [`plan`], [`attribute_order`] |
//! | Cluster | [`uid`], [`slot`], [`generation`], [`tenant`], [`job_counts`], [`metadata_records`] |
//!
//! # Example
//!
//! ```
//! use omma_cluster::slot;
//!
//! assert!(slot::slot_of("photos/2024/beach.jpg") < slot::SLOT_COUNT);
//! ```

#![forbid(unsafe_code)]

pub mod attribute_order;
pub mod attribute_schema;
pub mod duplicates;
pub mod embeddings;
pub mod file_parts;
pub mod generation;
pub mod job_counts;
pub mod metadata_records;
pub mod model_files;
pub mod plan;
pub mod reports;
pub mod schema;
pub mod slot;
pub mod tenant;
pub mod uid;
