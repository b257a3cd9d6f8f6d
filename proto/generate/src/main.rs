//! Writes `proto/src/generated` and `proto/internal/src/generated` from the .proto files: run `scripts/generate-protos`
//! after a change of the protocol.

mod json;
mod stubs;

use std::fs;
use std::path::{Path, PathBuf};

use stubs::Stubs;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The repeated fields of `Metadata` that are a `SharedList` instead of a `Vec`.
const SHARED_LISTS: [&str; 7] = [
    "aliases",
    "collections",
    "deleted_collections",
    "jobs",
    "recent_requests",
    "saved_responses",
    "subscriptions",
];

fn main() -> Result<()> {
    let proto_dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    std::env::set_current_dir(&proto_dir)?;
    let public_dir = Path::new("src/generated");
    let internal_dir = Path::new("internal/src/generated");

    let public = compile(&["omma", "details"])?;
    fs::write(public_dir.join("descriptors.bin"), public.encode_file_descriptor_set())?;
    let mut prost = prost_config();
    json::derive(&mut prost, &public.file_descriptor_set());
    prost
        .service_generator(Box::new(Stubs {
            package: "omma.v1",
            runtime: "crate",
        }))
        .out_dir(public_dir)
        .compile_fds(public.file_descriptor_set())?;

    let mut internal = compile(&["internal"])?;
    prost_config()
        .extern_path(".omma.v1", "::omma_proto::v1")
        .service_generator(Box::new(Stubs {
            package: "omma.internal.v1",
            runtime: "omma_proto",
        }))
        .out_dir(internal_dir)
        .compile_fds(internal.file_descriptor_set())?;
    let code_path = internal_dir.join("omma.internal.v1.rs");
    fs::write(&code_path, with_shared_lists(&fs::read_to_string(&code_path)?)?)?;
    let descriptors = internal.include_imports(false).encode_file_descriptor_set();
    fs::write(internal_dir.join("descriptors.bin"), descriptors)?;

    // Record a digest of the .proto files. A test recomputes it to detect outdated generated code.
    let mut digest = blake3::Hasher::new();
    for file in find_proto_files(".")? {
        digest.update(&fs::read(file)?);
    }
    fs::write(internal_dir.join("digest"), digest.finalize().to_hex().as_str())?;
    Ok(())
}

/// Changes the types of the [`SHARED_LISTS`] in the generated `code`. prost has no setting for that.
fn with_shared_lists(code: &str) -> Result<String> {
    let start = code
        .find("pub struct Metadata {")
        .ok_or("there is no message Metadata")?;
    let end = start + code[start..].find("\n}").ok_or("the message Metadata does not end")?;
    let mut fields = code[start..end].to_owned();
    for name in SHARED_LISTS {
        let declaration = format!("pub {name}: ::prost::alloc::vec::Vec<");
        if !fields.contains(&declaration) {
            return Err(format!("Metadata has no repeated field {name}").into());
        }
        fields = fields.replace(&declaration, &format!("pub {name}: crate::SharedList<"));
    }
    Ok([&code[..start], fields.as_str(), &code[end..]].concat())
}

/// Parses the .proto files in `folders`, and their imports.
fn compile(folders: &[&str]) -> Result<protox::Compiler> {
    // The folder `details` holds a copy of Google's error details, `google/rpc/error_details.proto`.
    let mut compiler = protox::Compiler::new(["details", "."])?;
    compiler.include_imports(true).include_source_info(true);
    for folder in folders {
        compiler.open_files(find_proto_files(folder)?)?;
    }
    Ok(compiler)
}

/// Returns the settings that both packages share.
fn prost_config() -> prost_build::Config {
    let mut prost = prost_build::Config::new();
    prost.extern_path(".google.rpc", "::tonic_types::pb");
    prost.extern_path(".omma.v1.Status", "::tonic_types::Status");
    // Use `Bytes` for image files and embeddings, so that they are not copied out of the received frame.
    prost.bytes([
        ".omma.v1.AttributesValue",
        ".omma.v1.BackupValue",
        ".omma.v1.CreateSubscriptionRequest.image",
        ".omma.v1.EmbedInput.image",
        ".omma.v1.EmbeddingsValue",
        ".omma.v1.NewImage.content",
        ".omma.v1.PartEmbedding",
        ".omma.v1.Weights.data",
        ".omma.v1.Query.image",
        ".omma.v1.SearchDuplicatesRequest.image",
        ".omma.v1.WeightedTarget.image",
        ".omma.internal.v1",
    ]);
    // The message `Field` describes a field of a collection. These settings are rarely set, so box them to keep the
    // struct small.
    for settings in ["projection", "tags", "map", "objects", "regions"] {
        prost.boxed(format!(".omma.v1.Field.{settings}"));
    }
    prost.boxed(".omma.v1.Query.objects");
    // Replicas compare digests of encoded attribute maps, so the encoding must have a deterministic order.
    prost.btree_map(["."]);
    // `CheckedCodec` needs the name of a message type to find its descriptor.
    prost.enable_type_names();
    prost
}

/// All .proto files below `folder`, sorted.
fn find_proto_files(folder: impl AsRef<Path>) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(find_proto_files(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "proto") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}
