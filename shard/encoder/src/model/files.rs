//! Lists the files of a folder that belong to its model.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use omma_common::error::ApiError;

use super::layout::{self, TextFiles};
use super::{integrity, weights};
use crate::error::unusable_model;
use crate::transformer::weight_files;

/// Files with settings, which may be in the model's folder and in those of its text tower.
const SETTINGS: [&str; 8] = [
    "1_Pooling/config.json",
    "calibration.json",
    "config.json",
    "config_sentence_transformers.json",
    "preprocessor_config.json",
    "tokenizer.json",
    "tokenizer_config.json",
    "visual/preprocess_cfg.json",
];

/// The files that an encoder reads of the model in `folder`, each as a path that begins with `folder`. A copy of just
/// these is the same model. Blocks.
///
/// # Errors
/// If the folder has no model, or the model names files that are missing or outside it, or a fetched file is damaged.
pub fn model_files(folder: &Path) -> Result<BTreeSet<PathBuf>, ApiError> {
    check_intact(folder)?;
    list(folder)
}

/// Checks the files whose digests are known. What else is wrong with the model is left to its reader. Blocks.
pub(super) fn check_intact(folder: &Path) -> Result<(), ApiError> {
    integrity::check_fetched_model(folder)?;
    list(folder)
        .iter()
        .flatten()
        .try_for_each(|file| integrity::check_blob(file))
}

fn list(folder: &Path) -> Result<BTreeSet<PathBuf>, ApiError> {
    let mut files = match layout::graph(folder) {
        Ok(graph) => weights::files(&graph)?,
        Err(no_export) => {
            let files = weight_files(folder).map_err(|e| unusable_model(&folder.display().to_string(), e))?;
            files.ok_or(no_export)?
        }
    };
    layout::preprocessing(folder)?;
    let mut folders = vec![folder.to_owned()];
    if let Some(text) = TextFiles::find(folder) {
        files.extend(weights::files(&text.graph)?);
        folders.extend(text.folders);
    }
    // A graph with both towers may have its tokenizer beside it.
    folders.extend(
        layout::graph(folder)
            .ok()
            .and_then(|graph| Some(graph.parent()?.to_owned())),
    );
    let settings = folders.iter().flat_map(|folder| SETTINGS.map(|name| folder.join(name)));
    files.extend(settings.filter(|path| path.is_file()));
    Ok(files)
}
