//! Lists the files of a folder that belong to its model.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use omma_common::error::ApiError;

use super::layout::{self, TextEncoderFiles};
use super::{integrity, weights};
use crate::error::unusable_model;
use crate::transformer::weight_files;

/// Configuration files, which may be in the model's folder or in the folders of its text encoder.
const CONFIG_FILES: [&str; 8] = [
    "1_Pooling/config.json",
    "calibration.json",
    "config.json",
    "config_sentence_transformers.json",
    "preprocessor_config.json",
    "tokenizer.json",
    "tokenizer_config.json",
    "visual/preprocess_cfg.json",
];

/// Returns the paths, starting with `folder`, of all files that the encoder reads for the model. Copying just these
/// files copies the model. Blocks.
///
/// # Errors
/// Fails if the folder has no model, or the model names files that are missing or outside it, or a fetched file is
/// damaged.
pub fn model_files(folder: &Path) -> Result<BTreeSet<PathBuf>, ApiError> {
    verify_digests(folder)?;
    list_files(folder)
}

/// Verifies the files whose digests are known. Other errors are reported when the model is read. Blocks.
pub(super) fn verify_digests(folder: &Path) -> Result<(), ApiError> {
    integrity::check_fetched_model(folder)?;
    list_files(folder)
        .iter()
        .flatten()
        .try_for_each(|file| integrity::check_blob(file))
}

fn list_files(folder: &Path) -> Result<BTreeSet<PathBuf>, ApiError> {
    let mut files = match layout::find_image_graph(folder) {
        Ok(graph) => weights::list_files(&graph)?,
        Err(missing_graph_error) => {
            let files = weight_files(folder).map_err(|error| unusable_model(&folder.display().to_string(), error))?;
            files.ok_or(missing_graph_error)?
        }
    };
    layout::read_preprocessing(folder)?;

    let mut folders = vec![folder.to_owned()];
    if let Some(text) = TextEncoderFiles::find(folder) {
        files.extend(weights::list_files(&text.graph)?);
        folders.extend(text.folders);
    }
    // If one graph contains both the image and the text encoder, the tokenizer may be in that graph's folder.
    folders.extend(
        layout::find_image_graph(folder)
            .ok()
            .and_then(|graph| Some(graph.parent()?.to_owned())),
    );

    let config_paths = folders
        .iter()
        .flat_map(|folder| CONFIG_FILES.map(|name| folder.join(name)));
    files.extend(config_paths.filter(|path| path.is_file()));
    Ok(files)
}
