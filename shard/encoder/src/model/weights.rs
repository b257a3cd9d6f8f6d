//! Computes the digest of an ONNX graph and its external weight files.
//!
//! The digest is part of the ID of the model's vector space, which decides whether stored embeddings are compatible
//! with the model. Weight files are found in two ways: the graph's tensors refer to them, or they have a conventional
//! name such as `model.onnx_data`.

mod onnx;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Component, Path, PathBuf};

use omma_common::error::ApiError;

use crate::error::{read_error, unusable_model};

/// Returns the BLAKE3 digest of the graph and its external weights. Without external weights, this is the plain digest
/// of the graph, so a copy of the built-in model has the same vector space. Blocks.
///
/// # Errors
/// Fails if the file is not an ONNX graph, or refers to a file that is missing or outside its folder.
pub(crate) fn digest(graph: &Path) -> Result<blake3::Hash, ApiError> {
    let bytes = fs::read(graph).map_err(read_error(graph))?;
    let referenced_paths = referenced_files(graph, &bytes)?;
    let conventional_paths = conventionally_named_files(graph)?;

    let mut hasher = blake3::Hasher::new();
    hasher.update(&bytes);
    // Hash the conventionally named files first, even if the graph does not refer to them. Changing this order would
    // change the vector space IDs of existing collections.
    for path in &conventional_paths {
        add_file(&mut hasher, path)?;
    }
    for path in referenced_paths.difference(&conventional_paths) {
        // Hash each file separately, so that the file boundaries affect the digest.
        let mut file_hasher = blake3::Hasher::new();
        add_file(&mut file_hasher, path)?;
        hasher.update(file_hasher.finalize().as_bytes());
    }
    Ok(hasher.finalize())
}

/// Returns all files that [`digest`] reads, including the graph.
pub(crate) fn list_files(graph: &Path) -> Result<BTreeSet<PathBuf>, ApiError> {
    let referenced_paths = referenced_files(graph, &fs::read(graph).map_err(read_error(graph))?)?;
    Ok(referenced_paths
        .into_iter()
        .chain(conventionally_named_files(graph)?)
        .chain([graph.to_owned()])
        .collect())
}

/// Returns the total size of a graph and its external weights. A large graph is not parsed, so only its conventionally
/// named weight files count.
pub(crate) fn total_bytes(graph: &Path) -> Result<u64, ApiError> {
    const MAX_PARSED_GRAPH_BYTES: u64 = 64 << 20;
    let size = |path: &Path| path.metadata().map(|file| file.len()).map_err(read_error(path));
    let mut paths = if size(graph)? <= MAX_PARSED_GRAPH_BYTES {
        list_files(graph)?
    } else {
        conventionally_named_files(graph)?
    };
    paths.insert(graph.to_owned());
    paths.iter().map(|path| size(path)).sum()
}

fn add_file(hasher: &mut blake3::Hasher, path: &Path) -> Result<(), ApiError> {
    File::open(path)
        .and_then(|file| hasher.update_reader(file).map(drop))
        .map_err(read_error(path))
}

/// Returns the files that a graph's tensors refer to. Symbolic links are followed, because the Hugging Face cache
/// consists of them. The digest covers their targets.
fn referenced_files(graph: &Path, bytes: &[u8]) -> Result<BTreeSet<PathBuf>, ApiError> {
    let model_error = |error: String| unusable_model(&graph.display().to_string(), error);
    let names =
        onnx::external_files(bytes).map_err(|error| model_error(format!("it is not an ONNX graph: {error}")))?;
    let file = |name: String| {
        if !Path::new(&name)
            .components()
            .all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
        {
            return Err(model_error(format!(
                "it keeps weights in {name:?}; only paths within the graph's folder are allowed, without \"..\""
            )));
        }
        let path = graph.with_file_name(&name);
        if path.is_file() {
            Ok(path)
        } else {
            Err(model_error(format!(
                "it keeps weights in {name:?}, but there is no file {}",
                path.display()
            )))
        }
    };
    names.into_iter().map(file).collect()
}

/// Returns the conventionally named weight files next to a graph, such as `model.onnx_data` or `model.onnx.data`.
fn conventionally_named_files(graph: &Path) -> Result<BTreeSet<PathBuf>, ApiError> {
    let mut files = BTreeSet::new();
    if let (Some(folder), Some(name)) = (
        graph.parent(),
        graph.file_name().and_then(|file_name| file_name.to_str()),
    ) {
        for entry in fs::read_dir(folder).map_err(read_error(folder))? {
            let path = entry.map_err(read_error(folder))?.path();
            let suffix = path
                .file_name()
                .and_then(|file_name| file_name.to_str())
                .and_then(|file_name| file_name.strip_prefix(name));
            if suffix.is_some_and(|suffix| suffix.starts_with("_data") || suffix.starts_with(".data")) && path.is_file()
            {
                files.insert(path);
            }
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests;
