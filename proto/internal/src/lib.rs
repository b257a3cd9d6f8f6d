//! The messages between nodes, and the formats of replicated commands and stored records, as `scripts/generate-protos`
//! writes them. Of Omma's crates, it may use only the public protocol, `omma-proto`. Clients must not use it.

#![forbid(unsafe_code)]
#![allow(missing_docs, clippy::all, clippy::missing_errors_doc)]

mod shared;

pub use shared::{Messages, Shared, SharedList};

/// The package `omma.internal.v1`.
pub mod v1 {
    include!("generated/omma.internal.v1.rs");
}

/// The internal .proto files as an encoded `google.protobuf.FileDescriptorSet`. Their imports are in
/// [`omma_proto::DESCRIPTORS`].
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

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
        for file in find_proto_files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..")) {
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
