//! The public API, [`v1`], as `scripts/generate-protos` writes it, with its [`codec`] and its [`json`] form. This crate
//! uses no other crate of Omma.
//!
//! ```
//! use omma_proto::v1::{Query, filter::Condition, query::Target};
//!
//! let query = Query {
//!     target: Some(Target::Text("a red bicycle".into())),
//!     filter: Some(Condition::Text("price < 500".into()).into()),
//!     k: 20,
//!     ..Query::default()
//! };
//! ```

#![forbid(unsafe_code)]
#![allow(missing_docs, clippy::all, clippy::missing_errors_doc)]

pub mod attributes;
pub mod codec;
mod conversions;
mod field;
pub mod json;
pub mod stubs;

/// The public API, package `omma.v1`.
pub mod v1 {
    include!("generated/omma.v1.rs");
}

/// The public .proto files and their imports as an encoded `google.protobuf.FileDescriptorSet`, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

pub use tonic_types::Status as RpcStatus;
