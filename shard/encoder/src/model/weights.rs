//! The digest of an ONNX graph and of the files in which it keeps weights.

mod onnx;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Component, Path, PathBuf};

use omma_common::error::ApiError;

use crate::error::{unreadable, unusable_model};

/// BLAKE3 over the graph and its external weights. Without external weights it is the plain digest of the graph, so that
/// a copy of the built-in model has the same vector space. Blocks.
///
/// # Errors
/// If the file is no ONNX graph, or names a file that is missing or outside its folder.
pub(crate) fn digest(graph: &Path) -> Result<blake3::Hash, ApiError> {
    let bytes = fs::read(graph).map_err(unreadable(graph))?;
    let named = named_files(graph, &bytes)?;
    let conventional = conventional_files(graph)?;
    let mut hasher = blake3::Hasher::new();
    hasher.update(&bytes);
    // The ids of existing vector spaces depend on these files coming first, whether or not the graph names them.
    for path in &conventional {
        add_file(&mut hasher, path)?;
    }
    for path in named.difference(&conventional) {
        // Each has a digest of its own, so that it is clear where one file ends.
        let mut of_file = blake3::Hasher::new();
        add_file(&mut of_file, path)?;
        hasher.update(of_file.finalize().as_bytes());
    }
    Ok(hasher.finalize())
}

/// The graph and the files that [`digest`] reads with it.
pub(crate) fn files(graph: &Path) -> Result<BTreeSet<PathBuf>, ApiError> {
    let named = named_files(graph, &fs::read(graph).map_err(unreadable(graph))?)?;
    Ok(named
        .into_iter()
        .chain(conventional_files(graph)?)
        .chain([graph.to_owned()])
        .collect())
}

/// Bytes of a graph and its external weights. A large graph is not read: only its files with the usual names count.
pub(crate) fn size(graph: &Path) -> Result<u64, ApiError> {
    const MAX_READ_BYTES: u64 = 64 << 20;
    let size = |path: &Path| path.metadata().map(|file| file.len()).map_err(unreadable(path));
    let mut all = if size(graph)? <= MAX_READ_BYTES {
        files(graph)?
    } else {
        conventional_files(graph)?
    };
    all.insert(graph.to_owned());
    all.iter().map(|path| size(path)).sum()
}

fn add_file(hasher: &mut blake3::Hasher, path: &Path) -> Result<(), ApiError> {
    File::open(path)
        .and_then(|file| hasher.update_reader(file).map(drop))
        .map_err(unreadable(path))
}

/// The files that the tensors of a graph name. Links are followed, as the hub's cache consists of them: the digest covers
/// what they lead to.
fn named_files(graph: &Path, bytes: &[u8]) -> Result<BTreeSet<PathBuf>, ApiError> {
    let unusable = |problem: String| unusable_model(&graph.display().to_string(), problem);
    let names = onnx::external_files(bytes).map_err(|error| unusable(format!("it is no ONNX graph: {error}")))?;
    let file = |name: String| {
        if !Path::new(&name)
            .components()
            .all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
        {
            return Err(unusable(format!(
                "it keeps weights in {name:?}; only paths within the graph's folder are allowed, without \"..\""
            )));
        }
        let path = graph.with_file_name(&name);
        match path.is_file() {
            true => Ok(path),
            false => Err(unusable(format!(
                "it keeps weights in {name:?}, but there is no file {}",
                path.display()
            ))),
        }
    };
    names.into_iter().map(file).collect()
}

/// The files beside a graph that have the usual names of its weights: `model.onnx_data`, `model.onnx.data` …
fn conventional_files(graph: &Path) -> Result<BTreeSet<PathBuf>, ApiError> {
    let mut files = BTreeSet::new();
    if let (Some(folder), Some(name)) = (graph.parent(), graph.file_name().and_then(|n| n.to_str())) {
        for entry in fs::read_dir(folder).map_err(unreadable(folder))? {
            let path = entry.map_err(unreadable(folder))?.path();
            let rest = path
                .file_name()
                .and_then(|n| n.to_str())
                .and_then(|n| n.strip_prefix(name));
            if rest.is_some_and(|rest| rest.starts_with("_data") || rest.starts_with(".data")) && path.is_file() {
                files.insert(path);
            }
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests;
