//! Downloads the OCR model, whose detection and recognition networks are in separate repositories.

use std::path::{Path, PathBuf};

use omma_terminal::exit::{CliError, run_blocking};

use super::Repository;

/// The model's name on the command line.
pub const NAME: &str = "ocr";
/// The note about supported languages that is shown when the model is added to a collection.
pub const LANGUAGE_NOTE: &str = "This OCR model reads Chinese, Japanese and most languages in the Latin script. \
    It drops or misreads other characters, including most Vietnamese vowels with tone marks.";
const FILES_PER_NETWORK: [&str; 2] = ["inference.yml", "inference.onnx"];

/// Returns the model's default folder, which may not exist.
pub(crate) fn folder() -> Option<PathBuf> {
    Some(omma_common::cache::folder()?.join("models/PaddlePaddle").join(NAME))
}

/// Downloads the networks that are missing from `folder`, and verifies the networks that are already there. `hub` is
/// the URL of the Hugging Face Hub, and `cache` is the local Hugging Face cache.
pub(crate) async fn fetch(hub: &str, cache: Option<&Path>, folder: &Path) -> Result<(), CliError> {
    for source in omma_ocr::DEFAULT_MODEL_SOURCES {
        let subfolder = folder.join(source.subfolder);
        if subfolder.exists() {
            let check =
                move || omma_encoder::check_fetched_model(&subfolder).map_err(|error| CliError::Failed(error.message));
            run_blocking("checking the model's files", check).await??;
        } else {
            Repository::new(hub, source.repository, cache)?
                .with_files(&FILES_PER_NETWORK)
                .fetch(source.commit, &subfolder)
                .await?;
        }
    }
    Ok(())
}
