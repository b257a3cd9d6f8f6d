//! The Rust client for Omma, a distributed image search engine. It owns connections, retries and sessions. Of Omma's
//! crates, it may use only `omma-common` and the public protocol.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use omma_client::{Omma, SearchOptions, query};
//!
//! let omma = Omma::connect("http://127.0.0.1:7700").await?;
//! let query = query::text("a red bicycle", 10);
//! let response = omma.search("photos", query, &SearchOptions::default()).await?;
//! for hit in response.hits {
//!     println!("{:.3} {}", hit.score, hit.id);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Every request has a timeout that includes its retries. It defaults to 30 s, and can be set with
//! [`Builder::timeout`]. Requests are retried after connection failures and transient server errors. This is safe for
//! writes, because each carries a request ID by which the server recognizes a retry. To store many images, use
//! [`Omma::ingest`], which streams them and reconnects automatically.
//!
//! With the `trace` feature, each RPC creates a `tracing` span and propagates its W3C trace context, so Omma's spans
//! appear in your program's OpenTelemetry traces.

#![forbid(unsafe_code)]

mod aliases;
mod backup;
pub mod boost;
mod call;
mod cluster;
mod collections;
mod connect;
mod deletion;
mod duplicates;
mod error;
pub mod facet;
mod fields;
mod images;
mod ingest;
mod jobs;
mod list;
mod models;
pub mod query;
mod retry;
mod search;
mod session;
mod subscriptions;
mod updates;

pub use call::Omma;
pub use collections::{CollectionChanges, CollectionOptions};
pub use connect::Builder;
pub use error::{ClientError, FieldProblem, Origin};
pub use images::{
    DeleteOutcome, ReadOptions, UpsertOutcome, embedding_update, image_from_content, image_from_content_and_embedding,
    image_from_embedding, with_embedding,
};
pub use ingest::{IngestOptions, IngestOutcome};
pub use list::ListOptions;
pub use models::ModelFolder;
pub use omma_common::filter;
pub use omma_proto::attributes;
/// The messages of the public API.
pub use omma_proto::v1 as proto;
pub use search::SearchOptions;
pub use session::Session;
pub use updates::attribute_update;

/// Compiles the README's program along with the documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
