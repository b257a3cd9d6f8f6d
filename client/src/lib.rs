//! Rust client of Omma, an image-search engine that finds the stored images which look most like a given picture.
//!
//! ```no_run
//! # async fn example() -> Result<(), omma_client::ClientError> {
//! use omma_client::{Omma, SearchOptions, query};
//!
//! let omma = Omma::connect("http://127.0.0.1:7700").await?;
//! let picture = std::fs::read("cat.jpg").unwrap_or_default();
//! let answer = omma.search("photos", query::picture(picture, 10), &SearchOptions::default()).await?;
//! for hit in answer.hits {
//!     println!("{:.3} {}", hit.score, hit.id);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Every call has a deadline that includes its retries: 30 s, unless [`Builder::timeout`] sets another. Calls are
//! retried if the connection broke or the server says that it helps. Writes can be retried because each carries a
//! request id. [`Omma::ingest`] stores many images, and survives broken connections.
//!
//! With the feature `trace`, each call is a `tracing` span and sends its W3C context. So the traces of a program with
//! OpenTelemetry's layer include Omma.

#![forbid(unsafe_code)]

mod aliases;
mod backup;
mod call;
mod cluster;
mod collections;
mod connect;
mod duplicates;
mod error;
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
    ReadOptions, UpsertOutcome, embedding_update, image_from_content, image_from_embedding, with_embedding,
};
pub use ingest::{IngestOptions, Ingested};
pub use list::ListOptions;
pub use models::ModelFolder;
pub use omma_common::filter;
pub use omma_proto::attributes;
/// The messages of the public API.
pub use omma_proto::v1 as proto;
pub use search::SearchOptions;
pub use session::Session;
pub use updates::attribute_update;
