//! Lists the files of a folder that belong to its model.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use omma_common::error::ApiError;

use super::layout::{self, TextEncoderFiles};
use super::{integrity, weights};
use crate::error::unusable_model;
use crate::transformer::weight_files;

/// Configuration files, which may be in the model's folder or in the folders of its text encoder.
const CONFIG_FILES: [&str; 10] = [
    "1_Pooling/config.json",
    "calibration.json",
    "config.json",
    "config_sentence_transformers.json",
    "merges.txt",
    "preprocessor_config.json",
    "tokenizer.json",
    "tokenizer_config.json",
    "visual/preprocess_cfg.json",
    "vocab.json",
];

/// Returns the paths of all files that the encoder reads for the model. Each path has `folder` as its prefix. These
/// files are sufficient for a complete copy of the model. Performs blocking I/O.
///
/// # Errors
/// Fails if the folder has no model, or the model names files that are missing or outside it, or a fetched file is
/// damaged.
pub fn model_files(folder: &Path) -> Result<BTreeSet<PathBuf>, ApiError> {
    verify_digests(folder)?;
    list_files(folder)
}

/// Verifies the files whose digests are known, either from the manifest that `omma model get` writes or from their blob
/// names in the Hugging Face cache. Performs blocking I/O.
pub(super) fn verify_digests(folder: &Path) -> Result<(), ApiError> {
    integrity::check_fetched_model(folder)?;
    // Ignore a failure to list the files here. Its cause is reported when the model is read.
    for file in list_files(folder).unwrap_or_default() {
        integrity::check_hub_cache_link(&file)?;
    }
    Ok(())
}

fn list_files(folder: &Path) -> Result<BTreeSet<PathBuf>, ApiError> {
    let mut files = match layout::find_image_graph(folder) {
        Ok(graph) => weights::list_files(&graph)?,
        // There is no ONNX graph, so look for safetensors files.
        Err(missing_graph_error) => {
            let files = weight_files(folder).map_err(|error| unusable_model(&folder.display().to_string(), error))?;
            files.ok_or(missing_graph_error)?
        }
    };
    // Fail if the model has no usable preprocessing configuration.
    layout::read_preprocessing(folder)?;

    let mut folders = vec![folder.to_owned()];
    if let Some(text) = TextEncoderFiles::find(folder) {
        files.extend(weights::list_files(&text.graph)?);
        folders.extend(text.folders);
    }
    // If one graph contains both the image and the text encoder, the tokenizer may be in that graph's folder.
    if let Ok(graph) = layout::find_image_graph(folder)
        && let Some(graph_folder) = graph.parent()
    {
        folders.push(graph_folder.to_owned());
    }

    let config_paths = folders
        .iter()
        .flat_map(|folder| CONFIG_FILES.map(|name| folder.join(name)));
    files.extend(config_paths.filter(|path| path.is_file()));
    Ok(files)
}
