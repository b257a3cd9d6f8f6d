//! Generated code for Omma's protocol, written by `scripts/generate-protos`, with its [`codec`] and its [`json`] form.
//!
//! [`v1`] is the public API. [`internal::v1`] has the messages between nodes, and the formats of replicated commands
//! and stored log entries.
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

/// The public API, package `omma.v1`.
pub mod v1 {
    include!("generated/omma.v1.rs");
}

/// The protocol between nodes, package `omma.internal.v1`.
pub mod internal {
    /// Version 1.
    pub mod v1 {
        include!("generated/omma.internal.v1.rs");
    }
}

/// All .proto files as an encoded `google.protobuf.FileDescriptorSet`, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

pub use tonic_types::Status as RpcStatus;

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    /// All .proto files below `folder`, sorted.
    fn find_proto_files(folder: &Path) -> Vec<PathBuf> {
        let mut files = Vec::new();
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            match path.extension() {
                _ if path.is_dir() => files.extend(find_proto_files(&path)),
                Some(extension) if extension == "proto" => files.push(path),
                _ => {}
            }
        }
        files.sort();
        files
    }

    #[test]
    fn the_code_was_generated_from_these_protos() {
        let mut digest = blake3::Hasher::new();
        for file in find_proto_files(Path::new(env!("CARGO_MANIFEST_DIR"))) {
            digest.update(&std::fs::read(file).unwrap());
        }
        let hint = "the protocol has changed: run scripts/generate-protos";
        assert_eq!(
            digest.finalize().to_hex().as_str(),
            include_str!("generated/digest"),
            "{hint}"
        );
    }
}
